//! Follows recording rules to their sources, which say more about an alert's measure than the name of a recording does.

use std::collections::HashMap;

use sextant_diagnosis::Sources;
use sextant_model::TenantId;
use sextant_proto::QueryLanguage;
use sextant_rule_scheduler::Catalog;
use sextant_rules::RuleKind;

use super::Measure;

/// A longer chain of recordings is judged by the name at this depth.
const DEPTH_MAX: usize = 8;

/// The recording rules of a tenant.
#[derive(Default)]
pub(super) struct Recordings {
    /// By the recorded name, until that is followed. So each is parsed once, and a cycle ends.
    expressions: HashMap<String, Vec<String>>,
    measures: HashMap<String, Option<Measure>>,
    sources: Sources,
}

impl Recordings {
    /// The caller must not hold the store's view.
    pub(super) fn read(catalog: &Catalog, tenant: &TenantId, sources: Sources) -> Self {
        let mut recordings = Self { sources, ..Self::default() };
        for rule in catalog.groups(tenant).iter().flat_map(|stored| &stored.group.rules) {
            if rule.kind == RuleKind::Recording && rule.language == QueryLanguage::PromQl {
                recordings.add(&rule.name, &rule.expr);
            }
        }
        recordings
    }

    fn add(&mut self, name: &str, expression: &str) {
        self.expressions.entry(name.to_owned()).or_default().push(expression.to_owned());
    }

    /// `None` unless all rules that record the metric have the same definite measure.
    pub(super) fn measure(&mut self, metric: &str) -> Option<Measure> {
        self.follow(metric, DEPTH_MAX)
    }

    fn follow(&mut self, metric: &str, depth: usize) -> Option<Measure> {
        let depth = depth.checked_sub(1)?;
        if let Some(expressions) = self.expressions.remove(metric) {
            let mut each = expressions.iter().map(|text| {
                let (by_name, source) = Measure::of_expression(text, &self.sources);
                source.and_then(|source| self.follow(&source, depth)).unwrap_or(by_name)
            });
            let definite =
                each.next().filter(|first| matches!(first, Measure::Requests(_) | Measure::Usage(_)));
            let agreed = definite.filter(|first| each.all(|other| other == *first));
            self.measures.insert(metric.to_owned(), agreed);
        }
        *self.measures.get(metric)?
    }
}

#[cfg(test)]
mod tests {
    use sextant_diagnosis::{Category, Harm};

    use super::*;

    #[test]
    fn a_recording_measures_what_its_sources_do() {
        let mut recordings = Recordings::default();
        for (name, expression) in [
            ("team:burn", "team:anteil / 0.001"),
            ("team:anteil", r#"rate(istio_requests_total{response_code=~"5.."}[5m])"#),
            ("team:error_burn", r#"1 - rate(checkout_seconds_bucket{le="1"}[5m])"#),
            ("speicher", "container_memory_rss"),
            ("team:mixed", "team:burn"),
            ("team:mixed", "team:error_burn"),
            ("team:orders", "rate(orders_total[5m])"),
            ("team:a", "team:b"),
            ("team:b", "team:a"),
        ] {
            recordings.add(name, expression);
        }
        assert_eq!(recordings.measure("team:burn"), Some(Measure::Requests(Harm::Failures)));
        assert_eq!(recordings.measure("team:error_burn"), Some(Measure::Requests(Harm::Latency)));
        assert_eq!(recordings.measure("speicher"), Some(Measure::Usage(Category::Memory)));
        for metric in ["team:mixed", "team:orders", "team:a", "team:absent"] {
            assert_eq!(recordings.measure(metric), None, "{metric}");
        }
    }
}
