//! Runs a task for each endpoint.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use sextant_agent_source::{Outbox, Request, now_ns};
use sextant_runtime::metrics::Metrics;
use tokio::{
    sync::Semaphore,
    task::{AbortHandle, JoinSet},
    time::{Instant, MissedTickBehavior, interval_at},
};

use super::endpoint::{Endpoint, Series};

/// Responses that are read and decoded at once.
const BODIES_MAX: usize = 2;

#[derive(Default)]
pub(super) struct Counts {
    endpoints: AtomicU64,
    scrapes: AtomicU64,
    failures: AtomicU64,
}

impl Counts {
    pub fn collect(&self, metrics: &mut Metrics) {
        let mut m = metrics.group("sextant_agent_profiles");
        m.add(
            "endpoints",
            "Endpoints that are scraped, one for each process and kind of profile.",
            &self.endpoints,
        );
        m.add("scrapes_total", "Scrapes of profiles.", &self.scrapes);
        m.add("scrape_failures_total", "Scrapes that gave no profile.", &self.failures);
    }
}

/// Its tasks end when it is dropped.
pub(super) struct Scraper {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
    running: HashMap<(u64, u64), AbortHandle>,
}

struct Shared {
    outbox: Arc<dyn Outbox>,
    counts: Arc<Counts>,
    bodies: Arc<Semaphore>,
}

impl Scraper {
    pub fn new(outbox: Arc<dyn Outbox>, counts: Arc<Counts>) -> Self {
        let shared = Arc::new(Shared { outbox, counts, bodies: Arc::new(Semaphore::new(BODIES_MAX)) });
        Self { shared, tasks: JoinSet::new(), running: HashMap::new() }
    }

    /// Scrapes exactly these endpoints from now on. Those that stay keep their state.
    pub fn set(&mut self, endpoints: impl IntoIterator<Item = Endpoint>) {
        let mut before = std::mem::take(&mut self.running);
        self.shared.counts.endpoints.fetch_sub(before.len() as u64, Relaxed);
        for endpoint in endpoints {
            let key = (endpoint.target.key(), endpoint.generation);
            self.running.entry(key).or_insert_with(|| {
                before.remove(&key).unwrap_or_else(|| self.tasks.spawn(self.shared.clone().run(endpoint)))
            });
        }
        self.shared.counts.endpoints.fetch_add(self.running.len() as u64, Relaxed);
        before.values().for_each(AbortHandle::abort);
        while self.tasks.try_join_next().is_some() {}
    }
}

impl Shared {
    async fn run(self: Arc<Self>, endpoint: Endpoint) {
        let (target, series) = (&endpoint.target, Arc::new(Mutex::new(endpoint.series())));
        let offset = Duration::from_millis(target.offset_ms(0) as u64);
        let mut ticks = interval_at(Instant::now() + offset, target.interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut is_failing = false;
        loop {
            ticks.tick().await;
            let result = self.scrape(&endpoint, series.clone()).await;
            self.counts.scrapes.fetch_add(1, Relaxed);
            self.counts.failures.fetch_add(result.is_err().into(), Relaxed);
            if let (Err(error), false) = (&result, is_failing) {
                let (labels, kind) = (target.labels.to_string(), endpoint.kind.name);
                // The query string may hold a secret.
                let error = error.to_string().replace(target.url.as_str(), target.url.path());
                tracing::warn!(labels, kind, error, "cannot scrape a profile");
            }
            is_failing = result.is_err();
        }
    }

    async fn scrape(&self, endpoint: &Endpoint, series: Arc<Mutex<Series>>) -> anyhow::Result<()> {
        let time_ns = now_ns();
        let fetched = endpoint.fetcher.fetch(&endpoint.target, &self.bodies).await?;
        let encode = move || -> anyhow::Result<_> {
            let _permit = fetched.permit;
            let profile = series.lock().next(&fetched.body, time_ns)?;
            Ok((!profile.samples.is_empty()).then(|| Request::profiles(&[profile])).transpose()?)
        };
        if let Some(request) = tokio::task::spawn_blocking(encode).await?? {
            self.outbox.push(Some(request), Vec::new()).await?;
        }
        Ok(())
    }
}
