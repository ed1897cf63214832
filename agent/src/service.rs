//! The agent's main loops. Host metrics and scrapes feed one queue, which is written to the sink.

mod host;

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

use serde::Serialize;
use serde_json::Value;
use sextant_agent_source::{Cluster, Finding, stopped};
use sextant_config::Config;
use sextant_model::{Matcher, clock};
use sextant_proto::WriteSink;
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{Instant, MissedTickBehavior},
};

use crate::{
    cluster_jobs::{Covered, Side, UnusableJobs},
    config::AgentConfig,
    discovery::{
        Discoverer, Discovery,
        kubernetes::{Connection, Kind},
    },
    error::AgentError,
    host::host_name,
    metrics::{AgentMetrics, get, set},
    queue::{Destination, WriteQueue},
    replicas::Share,
    scrape::{
        Control, Created, ExportedClusters, Job, Plan, Registry, RelabelSteps, RelabelStepsError, ScrapeFile,
        ScrapePool, TargetReport, TargetStates,
    },
    verdicts,
};

/// How long the agent tries to write queued samples on shutdown.
const DRAIN: Duration = Duration::from_secs(5);

/// How long a shutdown waits for a collection of host metrics, which a file system may block.
const HOST_WAIT: Duration = Duration::from_secs(1);

/// The minimum polling interval of the scrape configuration file.
const LOOK_MIN: Duration = Duration::from_millis(10);

/// The least pause after discovered targets are applied, in which further changes accumulate.
const REFRESH_PAUSE: Duration = Duration::from_millis(500);

/// In verdicts, the kind of a job of the scrape configuration.
const JOB_KIND: &str = "ScrapeJob";

/// A request to read the file, as the channel for its result.
type Reload = oneshot::Sender<Result<(), AgentError>>;

/// The outcome of the last configuration load, whether at startup, by polling or on request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastReload {
    /// Whether it was applied. If not, the previous configuration is still active.
    pub successful: bool,
    /// The time of the last successful load, to the second, or `None` before the first.
    pub taken: Option<SystemTime>,
}

/// Where in Kubernetes an agent runs.
#[derive(Default)]
pub(crate) struct Placement {
    pub cluster: Option<Cluster>,
    /// The node whose work it does.
    pub node: Option<String>,
    /// The namespace and the pod that host metrics are labelled with.
    pub pod: Option<(String, String)>,
    pub trims: bool,
    /// The name to record on series that have their own `cluster`.
    pub origin: Option<Arc<str>>,
    /// For the jobs of the scrape configuration.
    pub exported_clusters: ExportedClusters,
    pub created: Created,
}

impl Placement {
    /// With the settings that also apply outside Kubernetes.
    pub fn of(config: &Config) -> Self {
        Self { created: Created::of(config), ..Self::default() }
    }
}

/// The jobs that the agent finds in Kubernetes.
#[derive(Clone, Default)]
pub(crate) struct Work {
    /// Whether the process may do the cluster's work. Its configured jobs then run only while it does, so that a standby repeats nothing.
    pub is_elected: bool,
    /// Whether it does that work now.
    pub is_active: bool,
    /// Whether it waits for the Lease.
    pub is_follower: bool,
    /// Its part of the targets. Without one, the leader has all.
    pub share: Option<Share>,
    /// By their origin.
    pub jobs: BTreeMap<(Side, &'static str), Vec<Arc<Job>>>,
}

impl Work {
    pub fn has_cluster_targets(&self) -> bool {
        !self.is_follower || self.share.is_some()
    }
}

/// Collects host metrics, scrapes targets and writes the samples to a sink.
pub struct Agent {
    config: AgentConfig,
    sink: Destination,
    instance: String,
    metrics: Arc<AgentMetrics>,
    queue: Arc<WriteQueue>,
    pub(crate) placement: Placement,
    pub(crate) covered: Covered,
    pub(crate) unusable: UnusableJobs,
    discoverer: Discoverer,
    work: watch::Sender<Work>,
    scrapes: Option<Plan>,
    file: tokio::sync::Mutex<Option<ScrapeFile>>,
    registry: Arc<Mutex<Registry>>,
    /// Held while host metrics are collected, whose last write must precede the end of the queue.
    collecting: tokio::sync::Mutex<()>,
    reload: mpsc::Sender<Reload>,
    reloads: tokio::sync::Mutex<mpsc::Receiver<Reload>>,
}

impl Agent {
    /// Creates an agent and loads `scrape_config_file`, failing if it is invalid. If the file becomes invalid later,
    /// the error is reported and the previous configuration stays active.
    pub async fn open(config: AgentConfig, sink: Arc<dyn WriteSink>) -> Result<Self, AgentError> {
        Self::new(config, sink).loaded()
    }

    /// Loads `scrape_config_file`, if there is one.
    pub(crate) fn loaded(mut self) -> Result<Self, AgentError> {
        if let Some(file) = self.file.get_mut() {
            let plan = file.read_now()?;
            Job::all(plan.clone())?;
            self.scrapes = Some(plan);
        }
        Ok(self)
    }

    /// Creates an agent that loads `scrape_config_file` only when it runs. An invalid file is then reported, and
    /// nothing is scraped until it is fixed.
    pub fn new(config: AgentConfig, sink: Arc<dyn WriteSink>) -> Self {
        Self::placed(config, Destination::Sink(sink), Placement::default())
    }

    pub(crate) fn placed(config: AgentConfig, sink: Destination, placement: Placement) -> Self {
        let instance = config.host_instance.clone().unwrap_or_else(host_name);
        let metrics = Arc::new(AgentMetrics::default());
        let queue = Arc::new(WriteQueue::new(config.queue_samples_max, metrics.clone()));
        // Configurations are applied one at a time. Further callers wait.
        let (reload, reloads) = mpsc::channel(1);
        let reloads = tokio::sync::Mutex::new(reloads);
        let registry = Arc::default();
        let file = tokio::sync::Mutex::new(config.scrape_config_file.clone().map(ScrapeFile::new));
        let discoverer = Discoverer::new(placement.cluster.clone(), &metrics);
        let work = watch::Sender::default();
        Self {
            config,
            sink,
            instance,
            metrics,
            queue,
            placement,
            covered: Covered::default(),
            unusable: UnusableJobs::default(),
            discoverer,
            work,
            scrapes: None,
            file,
            registry,
            collecting: Default::default(),
            reload,
            reloads,
        }
    }

    pub(crate) fn discoverer(&self) -> &Discoverer {
        &self.discoverer
    }

    pub(crate) fn work(&self) -> &watch::Sender<Work> {
        &self.work
    }

    /// The discoveries of the configuration that the agent starts with.
    pub(crate) fn discoveries(&self) -> Vec<Discovery> {
        let jobs = self.scrapes.clone().map(|plan| self.confine(plan).jobs).unwrap_or_default();
        jobs.into_iter().flat_map(|job| job.discoveries).collect()
    }

    /// What the agent skips of that configuration.
    pub(crate) fn skipped_jobs(&self) -> impl Iterator<Item = Finding> {
        let skipped = self.scrapes.iter().flat_map(|plan| &plan.skipped);
        skipped.map(|(job, verdict)| verdicts::finding(JOB_KIND, "", job, verdict))
    }

    /// Reloads `scrape_config_file`, whether or not it has changed, like Prometheus' `POST /-/reload`. On error,
    /// nothing changes. Returns [`AgentError::NoConfigFile`] if no file is in use. Waits until the agent is running,
    /// and fails if it has stopped.
    pub async fn reload(&self) -> Result<(), AgentError> {
        let (answer, result) = oneshot::channel();
        self.reload.send(answer).await.map_err(|_| AgentError::NotRunning)?;
        result.await.map_err(|_| AgentError::NotRunning)?
    }

    /// The outcome of the last configuration load: `reloadConfigSuccess` and `lastConfigTime` of Prometheus' `GET
    /// /api/v1/status/runtimeinfo`.
    pub fn last_reload(&self) -> LastReload {
        let seconds = get(&self.metrics.config_reload_success_seconds);
        LastReload {
            successful: get(&self.metrics.config_reload_successful) == 1,
            taken: (seconds > 0).then(|| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)),
        }
    }

    /// The targets and the results of their last scrapes.
    pub fn targets(&self) -> TargetReport {
        self.registry().report()
    }

    /// `data` of Prometheus' `GET /api/v1/targets`: the targets in these states, limited to one job if it is given.
    pub fn targets_json(&self, states: TargetStates, scrape_pool: Option<&str>) -> Value {
        json(&self.targets().only(states, scrape_pool))
    }

    /// The names of the jobs, in order: `scrapePools` of Prometheus' `GET /api/v1/scrape_pools`.
    pub fn scrape_pools(&self) -> Vec<String> {
        self.registry().scrape_pools()
    }

    /// `data` of Prometheus' `GET /api/v1/targets/metadata`: the metadata of all metrics, or of one, from the matching
    /// targets. No further targets are added once there are `limit` entries.
    pub fn targets_metadata_json(
        &self,
        matchers: &[Matcher],
        metric: Option<&str>,
        limit: Option<usize>,
    ) -> Value {
        json(&self.registry().metadata(matchers, metric, limit))
    }

    /// `data` of Prometheus' `GET /api/v1/targets/relabel_steps`: the result of each of a job's rules for `labels`, a
    /// JSON object of strings. Any error is a bad request.
    pub fn relabel_steps_json(&self, scrape_pool: &str, labels: &str) -> Result<Value, RelabelStepsError> {
        if scrape_pool.is_empty() {
            return Err(RelabelStepsError::NoPool);
        }
        if labels.is_empty() {
            return Err(RelabelStepsError::NoLabels);
        }
        let job = self.registry().job(scrape_pool);
        let job = job.ok_or_else(|| RelabelStepsError::UnknownPool(scrape_pool.to_owned()))?;
        Ok(json(&RelabelSteps::new(&job, labels)?))
    }

    pub(crate) fn failing_targets(&self) -> BTreeMap<String, Vec<String>> {
        self.registry().failing_targets()
    }

    fn registry(&self) -> MutexGuard<'_, Registry> {
        self.registry.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The agent's own metrics.
    pub fn metrics(&self) -> &AgentMetrics {
        &self.metrics
    }

    /// Runs until `stop` becomes true, then stops collecting and drains the queue for a few seconds at most.
    pub async fn run(&self, stop: watch::Receiver<bool>) {
        let (closed, is_closed) = oneshot::channel();
        let collect = async {
            let host = async {
                if self.config.host_metrics {
                    self.collect_host(stop.clone()).await;
                }
            };
            tokio::join!(host, self.scrape(stop.clone()));
            let _ = tokio::time::timeout(HOST_WAIT, self.collecting.lock()).await;
            self.queue.close(Instant::now() + DRAIN);
            // The receiver waits below until this is sent.
            let _ = closed.send(());
        };
        let write = async {
            let tenant = self.config.tenant.unrestricted();
            let writer = self.queue.run(&tenant, &self.sink);
            let overdue = async {
                let _ = is_closed.await;
                tokio::time::sleep(DRAIN).await;
            };
            tokio::select! {
                () = writer => {}
                // An unresponsive sink must not block shutdown.
                () = overdue => tracing::warn!("timed out writing the remaining samples on shutdown"),
            }
        };
        tokio::join!(collect, write);
    }

    async fn scrape(&self, stop: watch::Receiver<bool>) {
        let (queue, metrics) = (self.queue.clone(), self.metrics.clone());
        let pool = ScrapePool::new(
            queue,
            metrics,
            self.config.concurrent_scrapes_max,
            self.registry.clone(),
            self.placement.origin.clone(),
            self.placement.created,
        );
        let mut jobs = Jobs { pool, configured: Vec::new() };
        let (mut work, mut changes) = (self.work.subscribe(), self.discoverer.changes());
        work.mark_changed();
        let mut file = self.file.lock().await;
        if let Some(plan) = self.scrapes.clone().or_else(|| file.is_none().then(Plan::default)) {
            // Errors are already logged and reflected in the metrics.
            let _ = self.apply(&mut jobs, plan).await;
        }
        let mut reloads = self.reloads.lock().await;
        let mut looks = tokio::time::interval(self.config.scrape_config_poll.max(LOOK_MIN));
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut next_refresh = Instant::now();
        loop {
            let discovered = async {
                tokio::time::sleep_until(next_refresh).await;
                changes.changed().await
            };
            tokio::select! {
                () = stopped(stop.clone()) => break,
                Some(answer) = reloads.recv() => {
                    let result = match file.as_mut() {
                        Some(file) => self.take(file.read().await, file.path(), &mut jobs).await,
                        None => Err(AgentError::NoConfigFile),
                    };
                    // The caller may have gone away.
                    let _ = answer.send(result);
                }
                _ = looks.tick(), if file.is_some() => {
                    if let Some(file) = file.as_mut()
                        && let Some(found) = file.look().await
                    {
                        // Errors are already logged and reflected in the metrics.
                        let _ = self.take(found, file.path(), &mut jobs).await;
                    }
                }
                _ = work.changed() => self.assign(&mut jobs).await,
                _ = discovered => {
                    let start = Instant::now();
                    jobs.pool.refresh().await;
                    // A large, busy cluster takes at most a tenth of a core.
                    next_refresh = Instant::now() + (start.elapsed() * 9).clamp(REFRESH_PAUSE, REFRESH_PAUSE * 20);
                }
            }
        }
        // Make later reload requests fail instead of waiting.
        reloads.close();
        jobs.pool.shutdown().await;
    }

    /// Applies the result of reading the file.
    async fn take(
        &self,
        found: Result<Plan, AgentError>,
        path: &Path,
        jobs: &mut Jobs,
    ) -> Result<(), AgentError> {
        let plan = found.inspect_err(|e| self.refused(e))?;
        self.apply(jobs, plan).await?;
        tracing::info!(path = %path.display(), "loaded the scrape configuration");
        Ok(())
    }

    async fn apply(&self, jobs: &mut Jobs, mut plan: Plan) -> Result<(), AgentError> {
        for job in &mut plan.jobs {
            job.exported_clusters = self.placement.exported_clusters;
        }
        let skipped = plan.skipped.clone().into_iter().map(|(job, verdict)| ((String::new(), job), verdict));
        let checked = Job::all(self.confine(plan))
            .and_then(|all| all.iter().try_for_each(|job| job.check_limit()).map(|()| all));
        jobs.configured = checked.inspect_err(|e| self.refused(e))?;
        self.metrics.verdicts.set(JOB_KIND, skipped);
        self.assign(jobs).await;
        set(&self.metrics.config_reload_success_seconds, clock::since_epoch().as_secs());
        set(&self.metrics.config_reload_successful, 1);
        Ok(())
    }

    /// Gives the pool the jobs that are now this agent's.
    async fn assign(&self, jobs: &mut Jobs) {
        let work = self.work.borrow().clone();
        let is_standby = work.is_elected && !(work.is_active && work.has_cluster_targets());
        let found = work.jobs.into_iter().filter(|((side, _), _)| !is_standby || *side == Side::Node);
        let configured = jobs.configured.iter().filter(|_| !is_standby).cloned();
        // The next leader continues the series.
        let removed = if is_standby { Control::Shutdown } else { Control::Removed };
        let all = found.flat_map(|(_, jobs)| jobs).chain(configured).collect();
        jobs.pool.set_jobs(all, work.share, &self.discoverer, removed).await;
    }

    /// Limits a node agent to its node, since all node agents have the same configuration.
    fn confine(&self, mut plan: Plan) -> Plan {
        let Some(node) = self.placement.node.as_ref().filter(|_| !self.work.borrow().is_elected) else {
            return plan;
        };
        for job in &mut plan.jobs {
            job.discoveries.retain_mut(|discovery| match discovery {
                Discovery::Kubernetes(sd) if sd.connection == Connection::Own => {
                    sd.node = Some(node.clone());
                    let is_local = matches!(sd.role, Kind::Pod | Kind::Node);
                    if !is_local {
                        let (job, role) = (&job.config.job_name, sd.role.role());
                        tracing::warn!(
                            job,
                            role,
                            "a node agent skips this role; give the job to the cluster agent"
                        );
                    }
                    is_local
                }
                _ => true,
            });
        }
        plan
    }

    fn refused(&self, error: &AgentError) {
        set(&self.metrics.config_reload_successful, 0);
        tracing::error!(%error, "cannot apply the scrape configuration; keeping the previous one");
    }
}

/// The state of the scrape loop.
struct Jobs {
    pool: ScrapePool,
    /// Those of the scrape configuration.
    configured: Vec<Arc<Job>>,
}

/// Serializes one of our own types. This cannot fail, because all their map keys are strings.
fn json(value: &impl Serialize) -> Value {
    serde_json::to_value(value).unwrap_or(Value::Null)
}
