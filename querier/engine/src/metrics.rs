//! The querier's own metrics.

mod result_cache;

use std::{
    iter::zip,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use sextant_runtime::metrics::{Durations, Metrics, append_text};

pub(crate) use self::result_cache::{Outcome, ResultCacheMetrics};

/// The label values of [`Language`], in its order.
const LANGUAGES: [&str; 5] = ["promql", "sql", "logql", "traceql", "profiles"];

/// A query language.
#[derive(Clone, Copy, Debug)]
pub enum Language {
    /// PromQL.
    PromQl,
    /// SQL.
    Sql,
    /// LogQL.
    LogQl,
    /// TraceQL.
    TraceQl,
    /// Queries of profiles.
    Profiles,
}

/// The querier's counters and gauges.
#[derive(Debug, Default)]
pub struct QuerierMetrics {
    queries: [AtomicU64; 5],
    failed: [AtomicU64; 5],
    seconds_micros: [AtomicU64; 5],
    durations: Durations<1>,
    running: AtomicU64,
    waiting: AtomicU64,
    shared: AtomicU64,
    unshared: AtomicU64,
    restarts: AtomicU64,
    tasks: AtomicU64,
    pub(crate) result_cache: ResultCacheMetrics,
}

/// Counts a query as waiting for admission until it is dropped.
pub struct Waiting<'a>(&'a QuerierMetrics);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

impl QuerierMetrics {
    /// Counts a query that waits for admission.
    pub fn wait(&self) -> Waiting<'_> {
        self.waiting.fetch_add(1, Ordering::Relaxed);
        Waiting(self)
    }

    /// Counts a distributed query.
    pub(crate) fn share(&self) {
        self.shared.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a read that runs again with newer manifests.
    pub(crate) fn restart(&self) {
        self.restarts.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a distributed query that was restarted locally.
    pub(crate) fn unshare(&self) {
        self.unshared.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a task of a distributed query.
    pub(crate) fn take_task(&self) {
        self.tasks.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a query that starts.
    pub fn begin(&self) {
        self.running.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a query that has finished.
    pub fn end(&self, language: Language, took: Duration, ok: bool) {
        let i = language as usize;
        self.running.fetch_sub(1, Ordering::Relaxed);
        self.queries[i].fetch_add(1, Ordering::Relaxed);
        self.seconds_micros[i].fetch_add(took.as_micros() as u64, Ordering::Relaxed);
        self.durations.observe([LANGUAGES[i]], took);
        if !ok {
            self.failed[i].fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Appends the metrics in the Prometheus text format.
    pub fn render(&self, out: &mut String) {
        append_text(out, |metrics| self.collect(metrics));
    }

    /// Adds the current values to `metrics`.
    pub fn collect(&self, metrics: &mut Metrics) {
        let mut m = metrics.group("sextant_querier");
        m.add_by("queries_total", "Queries finished.", "language", zip(LANGUAGES, &self.queries));
        m.add_by(
            "queries_failed_total",
            "Queries that failed or were canceled.",
            "language",
            zip(LANGUAGES, &self.failed),
        );
        let seconds = self.seconds_micros.iter().map(|micros| micros.load(Ordering::Relaxed) as f64 / 1e6);
        let help = "Time spent in queries, including the wait for admission.";
        m.add_by("query_seconds_total", help, "language", zip(LANGUAGES, seconds));
        let help =
            "Duration of queries over HTTP, Flight SQL and PostgreSQL, including the wait for admission.";
        m.add_durations("query_duration_seconds", help, ["language"], &self.durations);
        m.add("queries_running", "Queries running or waiting for admission.", &self.running);
        m.add("queries_waiting", "Queries waiting for admission.", &self.waiting);
        m.add("queries_shared_total", "Queries distributed over several queriers.", &self.shared);
        m.add(
            "queries_unshared_total",
            "Distributed queries restarted locally after a failure.",
            &self.unshared,
        );
        m.add(
            "restarts_total",
            "Reads restarted with newer manifests, as after a block was deleted.",
            &self.restarts,
        );
        m.add("tasks_total", "Tasks run for distributed queries of any querier.", &self.tasks);
        self.result_cache.collect(metrics);
    }
}
