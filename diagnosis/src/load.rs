//! Loads the snapshot of one cluster with a number of queries that does not grow with its workloads. The history comes first, as it
//! decides which namespaces matter. The onsets of lasting trouble decide which times do. The other signals are then read concurrently.
//!
//! Rows are split into small groups, each with a narrow query that shows them. Findings quote these queries, which are not run here.

mod changes;
mod events;
pub mod logs;
pub mod metrics;
mod objects;
mod profiles;
pub mod rows;
pub mod scope;
mod spans;
mod statements;

use sextant_checks::{Results, Snapshot};
use tokio::time::Instant;

use self::scope::Scope;
use crate::{
    MINUTE, Request, SignalReader,
    coverage::{Coverage, share, until},
};

pub const SIGNALS: [&str; 6] = ["metrics", "logs", "traces", "profiles", "resources", "events"];

/// How far back metrics, logs and profiles are read.
pub const WINDOW: i64 = 30 * MINUTE;
/// The same for spans, which far outnumber the rest.
const SPANS_WINDOW: i64 = 15 * MINUTE;
/// The same for changes and events.
const HISTORY_WINDOW: i64 = 60 * MINUTE;

pub async fn load(
    reader: &dyn SignalReader,
    request: &Request,
    cluster: &str,
    deadline: Instant,
) -> (Snapshot, [Coverage; 6]) {
    let mut coverage = SIGNALS.map(|signal| Coverage::new(cluster, signal));
    let [of_metrics, of_logs, of_traces, of_profiles, of_resources, of_events] = &mut coverage;
    let mut scope = Scope::new(reader, request, cluster);

    let calls = until(share(deadline, 5), reader.calls_in(cluster, request.at..=request.at)).await;
    let calls = of_metrics.accept("the service graph", calls);
    let history = until(share(deadline, 3), changes::read(&mut scope, calls.clone(), of_resources)).await;
    let mut history = of_resources.accept("changes", history);
    let (objects, onsets) = tokio::join!(
        until(share(deadline, 2), objects::read(&scope, of_resources)),
        until(share(deadline, 3), metrics::onsets(&scope, &mut of_metrics.reduced)),
    );
    let (objects, workloads) = of_resources.accept("objects", objects);
    (scope.workloads, scope.onsets) = (workloads, of_metrics.accept("a metric", onsets));

    if calls.is_empty() && scope.onsets.is_empty() {
        // The main read of the logs reports their problems.
        scope.onsets =
            Vec::from_iter(until(share(deadline, 5), logs::onset(&scope)).await.unwrap_or_default());
    }

    let scope = &scope;
    let (events, series, log_patterns, (spans, statements), profiles, earlier) = tokio::join!(
        until(deadline, events::read(scope, &mut of_events.problems)),
        metrics::read(scope, deadline, of_metrics),
        until(deadline, logs::read(scope, &mut of_logs.problems)),
        async {
            let spans = until(deadline, spans::read(scope, &mut of_traces.reduced)).await;
            (spans, until(deadline, statements::read(scope, &mut of_traces.problems)).await)
        },
        until(deadline, profiles::read(scope)),
        until(deadline, changes::read_earlier(scope, &calls, &mut history)),
    );
    of_resources.accept("changes", earlier);
    let logs = of_logs.accept("log lines", log_patterns);
    let snapshot = Snapshot {
        at: request.at,
        namespace: request.namespace.clone(),
        workload: request.workload.clone(),
        objects,
        events: of_events.accept("events", events),
        series,
        spans: of_traces.accept("spans", spans),
        statements: of_traces.accept("database statements", statements),
        log_patterns: logs.patterns,
        logs_start: logs.start,
        log_gaps: logs.gaps,
        profiles: of_profiles.accept("profiles", profiles),
        changes: history.changes,
        crashes: history.crashes,
    };
    of_metrics.rows = count(&snapshot.series);
    of_logs.rows = logs.lines;
    of_traces.rows = count(&snapshot.spans);
    of_profiles.rows = count(&snapshot.profiles);
    of_resources.rows = count(&snapshot.objects);
    of_events.rows = count(&snapshot.events);
    (snapshot, coverage)
}

fn count<T>(results: &Results<T>) -> usize {
    results.iter().map(|group| group.rows.len()).sum()
}
