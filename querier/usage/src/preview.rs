//! `/retention/preview`: what a rule would expire now if it came first. The response has the shape of the preview of drop rules.

mod lines;

use std::{cmp::Reverse, collections::BTreeMap};

use serde_json::{Value, json};
use sextant_limits::{LimitDuration, Limits, Retention, RetentionRules};
use sextant_model::{Labels, Matcher, ScopedTenant, clock::now_ms, place};
use sextant_proto::SelectLimits;
use sextant_querier_engine::{PART_SAMPLES, Querier, QueryError, Selection, memory::parsing};
use sextant_relabel::Condition;
use sextant_server::{BadParameter, Params};
use sextant_tables::Signal;

use crate::http::Failure;

const EXAMPLES_MAX: usize = 10;
const NAMESPACES_MAX: usize = 1000;

#[derive(Default)]
struct Tally {
    /// The matching and the expiring rows, by cluster and namespace.
    rows: BTreeMap<[String; 2], [u64; 2]>,
    examples: Vec<Value>,
    /// Whether some lines were not read.
    is_partial: bool,
}

/// A rule with conditions on stored names.
struct Rule {
    /// The rows that it would keep for its period.
    kept: Condition,
    /// Those of them that it would then expire.
    expired: Condition,
    start: i64,
    cutoff: i64,
}

impl Tally {
    fn add(&mut self, labels: &Labels, matching: u64, expiring: u64) {
        let place = place::counted(labels.as_bytes());
        let rows = self.rows.entry(place.map(str::to_owned)).or_default();
        *rows = [rows[0] + matching, rows[1] + expiring];
        if expiring > 0 && self.examples.len() < EXAMPLES_MAX {
            self.examples.push(json!({"cluster": place[0], "namespace": place[1], "before": labels.to_string(), "after": null}));
        }
    }
}

pub(crate) async fn preview(
    querier: &Querier,
    file: &Limits,
    tenant: ScopedTenant,
    params: &Params,
) -> Result<Value, Failure> {
    params.check_known(&["signal", "selector", "period", "start"])?;
    let (tenants, text) =
        (&[tenant], |name| params.get(name).ok_or_else(|| BadParameter::invalid(name, "it is required")));
    let (name, selector, signals) = (text("signal")?, text("selector")?, Signal::all());
    let signal = signals.iter().copied().find(|signal| signal.name() == name).ok_or_else(|| {
        let names = Vec::from_iter(signals.iter().map(|signal| signal.name()));
        BadParameter::invalid("signal", format!("expected one of {}", names.join(", ")))
    })?;
    let parsed = querier.query_memory(tenants).charge();
    let matchers = parsing(&parsed, selector.len(), || RetentionRules::parse_selector(signal, selector))?;
    let matchers = matchers.map_err(|reason| BadParameter::invalid("selector", reason))?;
    let period: LimitDuration =
        text("period")?.parse().map_err(|reason| BadParameter::invalid("period", reason))?;
    let (start, cutoff) = (
        params.time_or("start", i64::MIN)?,
        period.get_ms().map_or(i64::MIN, |ms| now_ms().saturating_sub(ms)),
    );
    // The tenant's rules name the namespaces of other teams.
    let policy = tenants[0]
        .scope()
        .is_none()
        .then(|| file.preview_retention_rule(&tenants[0], signal, &matchers, period));
    let (kept, expired) = (Retention::kept_by(signal, &matchers), Retention::expired_by(signal, &matchers));
    let rule = Rule { kept, expired, start, cutoff };
    let Tally { rows, examples, is_partial } = match signal {
        Signal::Metrics => Box::pin(samples(querier, tenants, rule)).await?,
        Signal::Logs => Box::pin(lines::count(querier, tenants, rule)).await?,
        Signal::Table(table) => {
            let rows = querier.count_expiring(&tenants[0], table, &rule.expired, start, cutoff).await?;
            Tally { rows, ..Tally::default() }
        }
    };
    let mut warnings = Limits::report_retention_rule(signal, &matchers).unresolved;
    if is_partial {
        warnings.push(
            "not all lines were searched for the selector's fields, so more may match; add a label to it"
                .to_owned(),
        );
    } else if rows.is_empty() {
        warnings.push("the selector matches no stored row".to_owned());
    }
    let [examined, dropped] = [0, 1].map(|index| rows.values().map(|rows| rows[index]).sum::<u64>());
    let mut places = Vec::from_iter(rows);
    places.sort_by_key(|(_, [_, expiring])| Reverse(*expiring));
    let namespaces = places.iter().take(NAMESPACES_MAX).map(|([cluster, namespace], [examined, dropped])| {
        json!({"cluster": cluster, "namespace": namespace, "examined": examined, "dropped": dropped})
    });
    let mut item = json!({
        "signal": name, "examined": examined, "dropped": dropped, "changed": 0, "truncated": places.len() > NAMESPACES_MAX,
        "examples": examples, "namespaces": Vec::from_iter(namespaces), "warnings": warnings,
    });
    match policy {
        Some(Ok(policy)) => item["policy"] = json!(policy),
        Some(Err(reason)) => item["policy_error"] = reason.into(),
        None => {}
    }
    Ok(json!({"status": "success", "data": [item]}))
}

async fn samples(querier: &Querier, tenants: &[ScopedTenant], rule: Rule) -> Result<Tally, QueryError> {
    let limits = SelectLimits { samples_max: usize::MAX, ..querier.select_limits(&querier.limits(tenants)) };
    let Rule { kept, expired, start, cutoff } = rule;
    let read = querier.read_metrics(tenants, move |dataset| async move {
        let mut tally = Tally::default();
        let cover = kept.cover();
        for (at, matchers) in cover.iter().enumerate() {
            let selection = Selection { matchers: matchers.clone(), start, end: i64::MAX, limits };
            let parts = dataset.select_parts(&selection, PART_SAMPLES, 1).await?;
            for part in 0..parts.len() {
                let set = parts.read(part).await?;
                for (index, labels) in set.labels.iter().enumerate() {
                    let matches = |m: &Matcher| m.matches(labels.get(&m.name).unwrap_or(""));
                    let is_counted = cover[..at].iter().any(|earlier| earlier.iter().all(matches));
                    if is_counted || !kept.holds_for(labels) {
                        continue;
                    }
                    let cutoff = if expired.holds_for(labels) { cutoff } else { i64::MIN };
                    let (floats, histograms) = (set.floats(index).0, set.histograms(index));
                    let expiring = floats.partition_point(|t| *t < cutoff)
                        + histograms.partition_point(|h| h.t < cutoff);
                    tally.add(labels, (floats.len() + histograms.len()) as u64, expiring as u64);
                }
                tokio::task::yield_now().await;
            }
        }
        Ok(tally)
    });
    read.await
}
