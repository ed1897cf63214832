//! Reads how many messages wait for each consumer.

use std::collections::{BTreeMap, BTreeSet};

use sextant_checks::{Backlog, Directory, Name, Results};

use super::{
    WINDOW,
    ends::{self, SCRAPE_INTERVAL_MAX},
    flows::{HISTORY_STEP, matchers},
    metrics::{LOOKBACK, STEP},
    scope::{Scope, queried},
};
use crate::{
    Result, SECOND,
    sources::{Kind, Selection, Source},
};

/// Of one source. Brokers do not know the namespaces of their consumers, so all queues of the cluster are candidates.
const QUEUES_MAX: usize = 200;

#[derive(Default)]
struct Queue {
    points: BTreeMap<i64, f64>,
    labels: BTreeMap<String, BTreeSet<String>>,
}

pub async fn read(
    scope: &Scope<'_>,
    directory: &Directory<'_>,
    reduced: &mut Vec<String>,
) -> Result<Results<Backlog>> {
    let mut backlogs = BTreeMap::new();
    for source in scope.sources.iter().filter(|source| source.side == Kind::Backlog) {
        for (key, Queue { points, labels }) in queues(scope, directory, source, reduced).await? {
            let query =
                source.levels(&Selection { by: String::new(), alternatives: vec![matchers(scope, &labels)] });
            let backlog = Backlog::new(key.0.clone(), key.1.clone(), points.into_iter().collect());
            backlogs.entry(key).or_insert(queried("promql", query, vec![backlog]));
        }
    }
    Ok(backlogs.into_values().collect())
}

/// The longest ones, by consumer and name.
async fn queues(
    scope: &Scope<'_>,
    directory: &Directory<'_>,
    source: &Source,
    reduced: &mut Vec<String>,
) -> Result<BTreeMap<(Name, String), Queue>> {
    let (label, mut by) = (source.dimensions.get("queue").map(String::as_str), source.labels());
    by.extend(label);
    let namespaces = (!scope.namespace.is_empty()).then(|| scope.namespace_pattern(&[]));
    let alternatives = source.places(&scope.cluster_pattern(), namespaces.as_deref());
    let levels = source.levels(&Selection { by: crate::sources::listed(by.iter().copied()), alternatives });
    let (window, now) = (WINDOW / SECOND, scope.at / SECOND);
    let query =
        format!("({levels}) and topk({QUEUES_MAX}, max_over_time(({levels})[{window}s:30s] @ {now}))");
    let history = scope.at - LOOKBACK..=scope.at - WINDOW - HISTORY_STEP;
    let mut queues = BTreeMap::<_, Queue>::new();
    for (range, step) in [(scope.last(WINDOW), 2 * STEP), (history, HISTORY_STEP)] {
        let found = ends::read(scope, source, &query, range, step, SCRAPE_INTERVAL_MAX).await?;
        if found.len() >= QUEUES_MAX {
            reduced.push(format!("only the {QUEUES_MAX} longest queues of {} were checked", source.name));
        }
        for (labels, points) in found {
            let consumer = ends::identify(scope, directory, source, &labels).server;
            let name = label.and_then(|label| labels.get(label)).unwrap_or("");
            let queue = queues.entry((consumer, name.to_owned())).or_default();
            for (name, value) in labels.iter().filter(|(name, _)| by.contains(name)) {
                queue.labels.entry(name.to_owned()).or_default().insert(value.to_owned());
            }
            // Kafka reports -1 for a partition without a committed offset.
            for (time, count) in points.into_iter().filter(|(_, count)| count.is_finite()) {
                *queue.points.entry(time).or_default() += count.max(0.0);
            }
        }
    }
    Ok(queues)
}
