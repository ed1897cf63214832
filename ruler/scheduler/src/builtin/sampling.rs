//! Leaves out what the service rules do about sampled traces, for the many tenants that have none.

use sextant_promql::{VectorSelector, parse_expr};

use super::{prune::prune, reach::name_of};

/// What those parts read and record. A recording lasts for as long as its range has samples.
const METRICS: [&str; 11] = [
    "traces_span_metrics_calls_total",
    "traces_spanmetrics_unsampled_total",
    "sextant:collector_calls:irate",
    "sextant:collector_calls:rate5m",
    "sextant:collector_requests:rate5m",
    "sextant:collector_latency_seconds:p95_5m",
    "sextant:collector_outcomes:rate5m",
    "sextant:collector_outcomes:increase1h",
    "sextant:collector_served:rate5m",
    "sextant:collector_served:increase1h",
    "sextant:service_unsampled:rate30m",
];

/// What is left of an expression without [`METRICS`].
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Remainder {
    All,
    Part(String),
    Nothing,
}

/// A query that has a result if any of the metrics has a series.
pub(super) fn probe() -> String {
    format!(r#"group({{__name__=~"{}"}})"#, METRICS.join("|"))
}

pub(crate) fn remainder(text: &str) -> Remainder {
    let Some(Ok(mut expr)) = METRICS.iter().any(|name| text.contains(name)).then(|| parse_expr(text)) else {
        return Remainder::All;
    };
    let is_listed =
        |selector: &VectorSelector| name_of(selector).is_some_and(|name| METRICS.contains(&&*name.value));
    match prune(&mut expr, &is_listed).then(|| expr.to_string()) {
        Some(part) if part == text => Remainder::All,
        Some(part) => Remainder::Part(part),
        None => Remainder::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builtin::PACK;

    #[test]
    fn only_the_listed_recordings_vanish() {
        for rule in PACK.iter().flat_map(|group| &group.rules) {
            assert_eq!(
                remainder(&rule.expr) == Remainder::Nothing,
                METRICS.contains(&&*rule.name),
                "{}",
                rule.name
            );
        }
        for (text, expected) in [
            ("abs(X or a) unless b < sum(rate(X[1m]))", "abs(a)"),
            ("X unless a or b unless c or d and X", "b unless c"),
            ("(X or a + b) * c", "(a + b) * c"),
        ] {
            assert_eq!(remainder(&text.replace('X', METRICS[0])), Remainder::Part(expected.to_owned()));
        }
    }
}
