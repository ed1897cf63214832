//! Counts the lines of a retention rule. Only streams whose labels do not decide are read.

use std::sync::Arc;

use parking_lot::Mutex;
use sextant_model::{Labels, Matcher, ScopedTenant};
use sextant_querier_engine::{LogScope, Querier, QueryError, Selection, Visit};
use sextant_relabel::Condition;
use sextant_shard::LineDeletion;
use sextant_tables::Signal;

use super::{Rule, Tally};

/// How much is read. Each stream takes a query of its own.
const LINES_MAX: u64 = 200_000;
const STREAMS_MAX: usize = 200;

pub(super) async fn count(
    querier: &Querier,
    tenants: &[ScopedTenant],
    rule: Rule,
) -> Result<Tally, QueryError> {
    let (rule, mut tally) = (Arc::new(rule), Tally::default());
    let (mut lines_left, mut streams_left) = (LINES_MAX, STREAMS_MAX);
    let cutoff = rule.cutoff.max(rule.start);
    let old = (rule.start < cutoff).then(|| (rule.start, cutoff - 1));
    for (start, end) in old.into_iter().chain([(cutoff, i64::MAX)]) {
        let selectors = LineDeletion::cover(&rule.kept);
        let range = (start.saturating_mul(1_000_000), end.saturating_mul(1_000_000).saturating_add(999_999));
        let scope = LogScope::new(tenants, &querier.query_memory(tenants));
        let streams = querier.logs(&scope, move |view| {
            let selectors = selectors.clone();
            async move { Ok(view.streams(&selectors, range).await?) }
        });
        for stream in streams.await?.value {
            let [matching, expiring] =
                match [&rule.kept, &rule.expired].map(|rules| decide(rules, &stream.labels)) {
                    [Some(is_kept), Some(expires)] => {
                        [is_kept, expires].map(|is_met| u64::from(is_met) * stream.rows)
                    }
                    _ if lines_left == 0 || streams_left == 0 => {
                        tally.is_partial = true;
                        continue;
                    }
                    _ => {
                        let counts = read(
                            querier,
                            &tenants[0],
                            rule.clone(),
                            stream.labels.clone(),
                            (start, end),
                            lines_left,
                        )
                        .await?;
                        tally.is_partial |= stream.rows > lines_left;
                        lines_left = lines_left.saturating_sub(stream.rows);
                        streams_left -= 1;
                        counts
                    }
                };
            if matching > 0 {
                tally.add(&stream.labels, matching, if end < cutoff { expiring } else { 0 });
            }
        }
    }
    Ok(tally)
}

/// Whether a stream's lines match, or `None` if that depends on the line.
fn decide(rules: &Condition, labels: &Labels) -> Option<bool> {
    match LineDeletion::for_stream(rules, labels) {
        Condition::Always(outcome) => Some(outcome),
        _ => None,
    }
}

/// How many lines of a stream the rule keeps, and how many it can expire.
async fn read(
    querier: &Querier,
    tenant: &ScopedTenant,
    rule: Arc<Rule>,
    stream: Labels,
    (start, end): (i64, i64),
    lines_max: u64,
) -> Result<[u64; 2], QueryError> {
    let matchers = stream.iter().map(|(name, value)| Matcher::equal(name, value)).collect();
    let state = Arc::new(Mutex::new((0_u64, [0_u64; 2])));
    let shared = state.clone();
    let visitor = move |visit: Visit<'_>| {
        let (lines, counts) = &mut *shared.lock();
        match visit {
            Visit::Start => {
                *lines = 0;
                *counts = [0; 2];
            }
            Visit::Line(labels, line, metadata) if *labels == stream => {
                *lines += 1;
                for (count, rules) in counts.iter_mut().zip([&rule.kept, &rule.expired]) {
                    let open = LineDeletion::of_rules(rules, (0, 0), labels);
                    *count += u64::from(open.is_some_and(|one| one.has(0, line, metadata.iter().copied())));
                }
            }
            _ => {}
        }
        *lines < lines_max
    };
    let selection = Selection { matchers, start, end, limits: Default::default() };
    querier.visit(tenant.clone(), Signal::Logs, selection, Arc::new(visitor)).await?;
    Ok(state.lock().1)
}
