//! Runs one task per target, starting and stopping them as jobs and discovered targets change.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use sextant_model::{Matcher, MetricMetadata, clock, is_stale_nan};
use sextant_proto::WriteRequest;
use tokio::{
    sync::{Semaphore, watch},
    task::JoinHandle,
};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    config::{JobConfig, format_duration},
    fetch::{Failure, FetchError, Fetched, Fetcher},
    job::{Found, Job, JobTargets},
    metadata::SharedMetadata,
    overlap::{Claims, shares_up},
    report::{DroppedTarget, Health, TargetMetadata, TargetReport, TargetState},
    session::{ScrapeCounts, Session},
    target::Target,
};
use crate::{
    discovery::Discoverer,
    host::host_name,
    metrics::{AgentMetrics, add, set},
    queue::WriteQueue,
    replicas::Share,
    target_errors,
};

/// A scrape that starts within this tolerance of its schedule gets the scheduled timestamp. Regular intervals compress
/// better, but timers fire about a millisecond late, and targets with the same offset start one after another.
fn align_tolerance_ms(interval: Duration) -> i64 {
    (interval.as_millis() / 100).clamp(2, 25) as i64
}

/// Tells a target's task whether to run or why to stop.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Control {
    Run,
    /// The target is gone, so its series get staleness markers.
    Removed,
    /// Another task or process will take over, so the series get no staleness markers.
    Shutdown,
    /// Another replica takes over, which does not know the series. One more scrape ends those that have vanished meanwhile.
    Moved,
}

/// The running scrape tasks of a configuration.
pub(crate) struct ScrapePool {
    origin: Option<Arc<str>>,
    created: super::Created,
    queue: Arc<WriteQueue>,
    metrics: Arc<AgentMetrics>,
    bodies: Arc<Semaphore>,
    host: String,
    host_seed: u64,
    jobs: Vec<JobTargets>,
    share: Option<Share>,
    /// That of the share, for the tasks.
    is_cut_off: Arc<AtomicBool>,
    targets: HashMap<u64, Running>,
    /// The targets that have moved to another replica, until their last scrape.
    moved: Vec<(u64, Running)>,
    /// Whether a monitor has yet to find its targets. New annotated ones wait, since it may override them.
    is_pending: bool,
    registry: Arc<Mutex<Registry>>,
}

struct Running {
    control: watch::Sender<Control>,
    task: JoinHandle<()>,
    generation: Generation,
}

/// What restarts a target when it changes: its job, its interval and timeout, which labels can override, and the error of a job
/// with too many targets.
#[derive(PartialEq)]
struct Generation(u64, Duration, Duration, Option<String>);

/// The state that target reports are built from.
#[derive(Default)]
pub(crate) struct Registry {
    jobs: Vec<Arc<JobConfig>>,
    states: BTreeMap<u64, Watched>,
    dropped: Vec<DroppedTarget>,
    dropped_counts: BTreeMap<String, u64>,
}

/// The state that a target's task publishes.
#[derive(Clone)]
struct Watched {
    state: Arc<Mutex<TargetState>>,
    metadata: SharedMetadata,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Registry {
    pub(crate) fn report(&self) -> TargetReport {
        let mut active: Vec<TargetState> = self.states.values().map(|w| locked(&w.state).clone()).collect();
        active.sort_by(|a, b| {
            (&a.scrape_pool, &a.scrape_url, &a.labels).cmp(&(&b.scrape_pool, &b.scrape_url, &b.labels))
        });
        TargetReport {
            active_targets: active,
            dropped_targets: self.dropped.clone(),
            dropped_target_counts: Some(self.dropped_counts.clone()),
        }
    }

    /// The URLs of the targets that are down, by job.
    pub(crate) fn failing_targets(&self) -> BTreeMap<String, Vec<String>> {
        let mut failing = BTreeMap::<_, Vec<_>>::new();
        for state in self.states.values().map(|watched| locked(&watched.state)) {
            if state.health == Health::Down {
                failing.entry(state.scrape_pool.clone()).or_default().push(state.scrape_url.clone());
            }
        }
        failing
    }

    /// The names of the jobs, in order.
    pub(crate) fn scrape_pools(&self) -> Vec<String> {
        self.dropped_counts.keys().cloned().collect()
    }

    /// A job by its name.
    pub(crate) fn job(&self, name: &str) -> Option<Arc<JobConfig>> {
        self.jobs.iter().find(|j| j.job_name == name).cloned()
    }

    /// The metric metadata of the matching targets. As in Prometheus, no further targets are added once there are
    /// `limit` entries.
    pub(crate) fn metadata(
        &self,
        matchers: &[Matcher],
        metric: Option<&str>,
        limit: Option<usize>,
    ) -> Vec<TargetMetadata> {
        let place = |w: &Watched| {
            let state = locked(&w.state);
            (state.scrape_pool.clone(), state.scrape_url.clone(), state.labels.clone())
        };
        let mut targets: Vec<_> = self.states.values().map(|w| (place(w), &w.metadata)).collect();
        targets.sort_by(|(a, _), (b, _)| a.cmp(b));
        let mut found = Vec::new();
        for ((_, _, labels), known) in targets {
            if limit.is_some_and(|limit| found.len() >= limit) {
                break;
            }
            if !matchers.iter().all(|m| m.matches(labels.get(&m.name).unwrap_or(""))) {
                continue;
            }
            let known = locked(known);
            match metric {
                Some(name) => {
                    found.extend(known.get(name).map(|(m, _)| TargetMetadata::new(labels, None, m)));
                }
                None => {
                    let mut names: Vec<_> = known.iter().collect();
                    names.sort_by_key(|(name, _)| *name);
                    let entry = |(name, (m, _)): (&String, &(MetricMetadata, u64))| {
                        TargetMetadata::new(labels.clone(), Some(name.clone()), m)
                    };
                    found.extend(names.into_iter().map(entry));
                }
            }
        }
        found
    }
}

impl ScrapePool {
    pub(crate) fn new(
        queue: Arc<WriteQueue>,
        metrics: Arc<AgentMetrics>,
        concurrent_max: usize,
        registry: Arc<Mutex<Registry>>,
        origin: Option<Arc<str>>,
        created: super::Created,
    ) -> Self {
        let bodies = Arc::new(Semaphore::new(concurrent_max.max(1)));
        let host = host_name();
        let host_seed = xxh3_64(host.as_bytes());
        Self {
            origin,
            created,
            queue,
            metrics,
            bodies,
            host,
            host_seed,
            jobs: Vec::new(),
            share: None,
            is_cut_off: Arc::default(),
            is_pending: false,
            targets: HashMap::new(),
            moved: Vec::new(),
            registry,
        }
    }

    /// Replaces the jobs. Targets that are gone end as `removed` says.
    pub(crate) async fn set_jobs(
        &mut self,
        jobs: Vec<Arc<Job>>,
        share: Option<Share>,
        discoverer: &Discoverer,
        removed: Control,
    ) {
        let is_cut_off = share.as_ref().is_some_and(|share| share.is_cut_off);
        if !self.is_cut_off.swap(is_cut_off, Relaxed) && is_cut_off {
            tracing::warn!("this agent is cut off, so it leaves unreachable targets to the other replicas");
        }
        self.share = share;
        let name = |job: &Job| job.config.job_name.clone();
        let mut before: HashMap<_, _> = self.jobs.drain(..).map(|job| (name(&job.job), job)).collect();
        self.is_pending = false;
        for job in jobs {
            let mut targets = match before.remove(&name(&job)) {
                Some(same) if Arc::ptr_eq(&same.job, &job) => same,
                other => JobTargets::new(job, other, discoverer),
            };
            self.is_pending |= may_override(&targets);
            targets.refresh();
            self.jobs.push(targets);
        }
        self.apply(removed).await;
    }

    /// Takes up what the discoveries have found since.
    pub(crate) async fn refresh(&mut self) {
        let was_pending = self.is_pending;
        self.is_pending = was_pending && self.jobs.iter().any(may_override);
        let changed = self.jobs.iter_mut().map(JobTargets::refresh).filter(|is_changed| *is_changed).count();
        if changed > 0 || was_pending != self.is_pending {
            self.apply(Control::Removed).await;
        }
    }

    /// Starts new targets, stops removed ones, and restarts those whose job changed.
    async fn apply(&mut self, removed: Control) {
        let mut wanted = HashMap::new();
        let mut registry = Registry::default();
        let found = || self.jobs.iter().filter_map(|job| job.found.as_ref());
        let claims = Claims::of(found());
        for Found { job, active, dropped, dropped_count } in
            found().filter(|found| found.job.overlap.precedence.is_scraped())
        {
            let pool = &job.config.job_name;
            registry.jobs.push(job.config.clone());
            let dropped_count = registry.dropped_counts.entry(pool.clone()).or_insert(*dropped_count);
            let report = |labels| DroppedTarget { discovered_labels: labels, scrape_pool: pool.clone() };
            registry.dropped.extend(dropped.iter().cloned().map(report));
            let waits = self.is_pending && job.overlap.precedence.yields();
            for (key, whole) in active {
                let Some(target) = claims.remainder(&job.overlap, whole) else {
                    *dropped_count += 1;
                    continue;
                };
                // A narrowed target is another one, so that the series that it loses get staleness markers.
                let is_narrowed = !Arc::ptr_eq(&target, whole);
                let key = if is_narrowed { !*key } else { *key };
                if waits && !self.targets.contains_key(&key) {
                    continue;
                }
                let generation =
                    Generation(job.generation, target.interval, target.timeout, job.excess(active.len()));
                wanted.insert(key, (target, job.clone(), generation, is_narrowed));
            }
        }
        // The other replica may never see a target that is removed now.
        for (_, running) in self.moved.iter().filter(|(key, _)| !wanted.contains_key(key)) {
            running.control.send_replace(removed);
        }
        self.end(|key, _| !wanted.contains_key(key), removed).await;
        wanted.retain(|key, _| self.share.as_ref().is_none_or(|share| share.has(*key)));
        self.moved.retain(|(_, running)| !running.task.is_finished());
        for (key, running) in self.targets.extract_if(|key, _| !wanted.contains_key(key)) {
            running.control.send_replace(Control::Moved);
            self.moved.push((key, running));
        }
        // Targets continue under their changed job, so their series get no staleness markers.
        let changed =
            |key: &u64, running: &Running| wanted.get(key).is_none_or(|w| w.2 != running.generation);
        self.end(changed, Control::Shutdown).await;
        let old = self.lock().states.clone();
        for (key, (target, job, generation, is_narrowed)) in wanted {
            let before = old.get(&key);
            if let Some(before) = before.filter(|_| self.targets.contains_key(&key)) {
                locked(&before.state).discovered_labels = target.discovered.clone();
                registry.states.insert(key, before.clone());
                continue;
            }
            let mut state = first_state(&target, &self.host);
            if let Some(before) = before {
                state.take_last_scrape(locked(&before.state).clone());
            }
            let state = Arc::new(Mutex::new(state));
            let mut session = Session::of_job(Arc::clone(&target), &job, self.origin.clone(), self.created);
            if is_narrowed && shares_up(&target) {
                session.hide_healthy_up();
            }
            registry.states.insert(key, Watched { state: Arc::clone(&state), metadata: session.metadata() });
            let running = self.start(target, job.fetcher.clone(), session, state, generation);
            self.targets.insert(key, running);
        }
        *self.lock() = registry;
        set(&self.metrics.targets, self.targets.len() as u64);
    }

    fn lock(&self) -> MutexGuard<'_, Registry> {
        locked(&self.registry)
    }

    fn start(
        &self,
        target: Arc<Target>,
        fetcher: Fetcher,
        session: Session,
        state: Arc<Mutex<TargetState>>,
        generation: Generation,
    ) -> Running {
        let (control, receiver) = watch::channel(Control::Run);
        let task = TargetTask {
            session,
            target,
            fetcher,
            excess: generation.3.clone(),
            state,
            queue: Arc::clone(&self.queue),
            metrics: Arc::clone(&self.metrics),
            bodies: Arc::clone(&self.bodies),
            is_cut_off: Arc::clone(&self.is_cut_off),
            // A target keeps its schedule when it moves to another replica.
            host_seed: if self.share.is_some() { 0 } else { self.host_seed },
        };
        Running { control, task: tokio::spawn(task.run(receiver)), generation }
    }

    /// Stops all scrapes without emitting staleness markers.
    pub(crate) async fn shutdown(&mut self) {
        self.moved.clear();
        self.end(|_, _| true, Control::Shutdown).await;
    }

    async fn end(&mut self, which: impl Fn(&u64, &Running) -> bool, how: Control) {
        let keys: Vec<u64> = self.targets.iter().filter(|(k, r)| which(k, r)).map(|(k, _)| *k).collect();
        let ended: Vec<Running> = keys.iter().filter_map(|k| self.targets.remove(k)).collect();
        for running in &ended {
            // A task that has already exited has no receiver.
            let _ = running.control.send(how);
        }
        for running in ended {
            if let Err(error) = running.task.await {
                tracing::error!(%error, "a scrape task failed");
            }
        }
    }
}

fn may_override(job: &JobTargets) -> bool {
    job.job.overlap.precedence.overrides() && job.is_pending()
}

fn first_state(target: &Target, host: &str) -> TargetState {
    TargetState {
        discovered_labels: target.discovered.clone(),
        labels: target.labels.clone(),
        scrape_pool: target.job.job_name.clone(),
        scrape_url: target.url.to_string(),
        global_url: target.global_url(host),
        last_error: String::new(),
        last_scrape: 0,
        last_scrape_duration: 0.0,
        health: Health::Unknown,
        scrape_interval: format_duration(target.interval),
        scrape_timeout: format_duration(target.timeout),
    }
}

struct TargetTask {
    target: Arc<Target>,
    fetcher: Fetcher,
    /// Fails every scrape, because the job has too many targets.
    excess: Option<String>,
    session: Session,
    state: Arc<Mutex<TargetState>>,
    queue: Arc<WriteQueue>,
    metrics: Arc<AgentMetrics>,
    bodies: Arc<Semaphore>,
    is_cut_off: Arc<AtomicBool>,
    host_seed: u64,
}

impl TargetTask {
    async fn run(mut self, mut control: watch::Receiver<Control>) {
        let mut last = clock::now_ms();
        loop {
            // The pool holds the sender. If it is gone, shut down.
            let state = if control.has_changed().is_err() { Control::Shutdown } else { *control.borrow() };
            match state {
                Control::Moved if !self.session.has_series() => return,
                Control::Run | Control::Moved => {}
                Control::Removed => {
                    let request = self.session.end(clock::now_ms().max(last));
                    self.queue.push(request.into());
                    return;
                }
                Control::Shutdown => return,
            }
            // Scrapes must not wait for the time of a clock that was ahead.
            if last - clock::now_ms() > self.target.interval.as_millis() as i64 {
                last = clock::now_ms();
            }
            let scheduled = self.target.next_scrape_ms(self.host_seed, last.max(clock::now_ms() - 1));
            let wait = u64::try_from(scheduled - clock::now_ms()).unwrap_or(0);
            tokio::select! {
                () = tokio::time::sleep(Duration::from_millis(wait)) => {}
                _ = control.changed() => continue,
            }
            let now = clock::now_ms();
            let t = if (now - scheduled).abs() <= align_tolerance_ms(self.target.interval) {
                scheduled
            } else {
                now
            };
            let (start, was_cut_off) = (Instant::now(), self.is_cut_off.load(Relaxed));
            let fetch = async {
                match &self.excess {
                    Some(error) => Err(FetchError::Request(error.clone()).into()),
                    None => self.fetcher.fetch_or_explain(&self.target, &self.bodies).await,
                }
            };
            let fetched = tokio::select! {
                fetched = fetch => fetched,
                // A hanging target must not delay a reload or shutdown.
                _ = control.changed() => continue,
            };
            match fetched {
                Err(Failure(error @ (FetchError::Request(_) | FetchError::Timeout), _))
                    if was_cut_off || self.is_cut_off.load(Relaxed) =>
                {
                    add(&self.metrics.scrapes_failed, 1);
                    let error = format!("{error}; not recorded, because this agent is cut off");
                    self.note(t, start.elapsed().as_secs_f64(), Some(error), None);
                }
                // The markers must not replace the other replica's samples.
                fetched if state == Control::Moved => self.end_vanished(scheduled - 1, fetched),
                fetched => self.take(t, start, fetched),
            }
            if state == Control::Moved {
                return;
            }
            last = t;
        }
    }

    /// Queues only the staleness markers of a scrape.
    fn end_vanished(&mut self, t: i64, fetched: Result<Fetched, Failure>) {
        let WriteRequest { mut series, .. } = match fetched {
            Ok(fetched) => self.session.ingest(&fetched.body, fetched.format, t).0,
            Err(_) => self.session.fail(t),
        };
        series.retain(|series| {
            series
                .samples
                .iter()
                .map(|s| s.v)
                .chain(series.histograms.iter().map(|s| s.h.sum))
                .any(is_stale_nan)
        });
        if !series.is_empty() {
            self.queue.push(WriteRequest { series, ..WriteRequest::default() }.into());
        }
    }

    /// Converts a scrape result to samples at time `t` and queues them.
    fn take(&mut self, t: i64, start: Instant, fetched: Result<Fetched, Failure>) {
        let (mut batch, counts, error) = match &fetched {
            Ok(fetched) => {
                let (batch, counts, result) = self.session.ingest_batch(&fetched.body, fetched.format, t);
                (batch, counts, result.err().map(|e| e.to_string()))
            }
            Err(Failure(e, _)) => (self.session.fail(t).into(), ScrapeCounts::default(), Some(e.to_string())),
        };
        let seconds = start.elapsed().as_secs_f64();
        let mut report = WriteRequest::default();
        self.session.report(t, error.is_none(), seconds, counts, &mut report);
        batch.rows.extend(report.series.into_iter().map(Into::into));
        add(&self.metrics.scraped_samples, counts.scraped);
        add(if error.is_none() { &self.metrics.scrapes_ok } else { &self.metrics.scrapes_failed }, 1);
        self.note(t, seconds, error, fetched.as_ref().err().and_then(|failure| failure.1));
        self.queue.push(batch);
    }

    fn note(&self, t: i64, seconds: f64, error: Option<String>, denial: Option<target_errors::Denial>) {
        let mut state = locked(&self.state);
        if let Some(error) = &error {
            target_errors::log(&self.target, error, denial, state.health != Health::Down);
        }
        state.health = if error.is_none() { Health::Up } else { Health::Down };
        state.last_error = error.unwrap_or_default();
        state.last_scrape = t;
        state.last_scrape_duration = seconds;
    }
}
