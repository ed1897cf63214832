//! Runs the sources and delivers their data.
//!
//! A shutdown stops the sources, sends what the backend takes in time, and only then releases the Lease, so that the successor's
//! records arrive after these.

use std::{collections::HashMap, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, anyhow};
use sextant_agent_buffer::{Backend, Buffer, Transport};
use sextant_agent_source::{Context, Scope, Source, SourceSpec, Stop, stopped};
use sextant_config::Config;
use sextant_model::{clock, duration::parse_prometheus};
use sextant_runtime::metrics::Metrics;
use tokio::{sync::watch, task::JoinSet, time::timeout};

use crate::{
    Agent,
    lease::Election,
    own_metrics,
    plan::{Node, Plan, sources},
    replicas::Replicas,
    scrape_source,
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Surroundings {
    OwnProcess,
    /// Within `sextant`, which reports the process's metrics.
    Backend,
}

type Opened = (&'static SourceSpec, Arc<dyn Source>);

pub(crate) struct Runtime {
    plan: Plan,
    context: Context,
    buffer: Buffer,
    sources: Vec<Opened>,
    election: Option<Election>,
    surroundings: Surroundings,
    started_s: f64,
}

impl Runtime {
    /// Opens the buffer and the sources. It succeeds even if the backend or the cluster is unreachable.
    pub async fn open(config: &Config, plan: Plan, surroundings: Surroundings) -> Result<Self> {
        let cluster = plan.connect(config).await?;
        let node = plan.node(config, cluster.as_ref()).await?;
        if matches!(node, Node::OtherMachine) {
            tracing::warn!(
                "this machine is not agent.node_name, so that node's host metrics and logs are missing"
            );
        }
        let (dir, limit) = (plan.buffer_dir.clone(), config.bytes("agent.buffer_bytes"));
        let buffer = tokio::task::spawn_blocking(move || Buffer::open(&dir, limit)).await?;
        let buffer =
            buffer.with_context(|| format!("cannot open the buffer {}", plan.buffer_dir.display()))?;
        let context = plan.context(config, cluster, &node, Arc::new(buffer.clone()));
        let mut opened = Vec::new();
        let is_opt_in = surroundings == Surroundings::Backend && !plan.in_kubernetes;
        for spec in sources().filter(|spec| plan.includes(spec) && (!is_opt_in || is_asked_for(spec, config)))
        {
            opened.extend((spec.open)(&context).context(spec.name)?.map(|source| (spec, source)));
        }
        let mut election = Election::of(&plan, &context).map(Election::with_lasting_identity).transpose()?;
        if let (Some(election), Some(agent)) = (&mut election, scrape_source::agent(&context)) {
            election.unusable = agent.unusable.clone();
        }
        Ok(Self {
            plan,
            context,
            buffer,
            sources: opened,
            election,
            surroundings,
            started_s: clock::since_epoch().as_secs_f64(),
        })
    }

    /// What scrapes, if anything does.
    pub fn scraper(&self) -> Option<Arc<Agent>> {
        scrape_source::agent(&self.context)
    }

    fn is_leader(&self) -> bool {
        self.plan.does_cluster && self.election.as_ref().is_none_or(Election::is_leader)
    }

    /// The targets whose `up` this agent writes.
    fn own_targets(&self) -> Vec<own_metrics::OwnTarget> {
        let runs = |name: &str| self.sources.iter().any(|(spec, _)| spec.name == name);
        let mut targets = Vec::new();
        if let Some(agent) = self.scraper() {
            for target in agent.targets().active_targets {
                let name = ["job", "instance"].map(|label| target.labels.get(label).unwrap_or("").to_owned());
                if let Ok(interval_ms) = parse_prometheus(&target.scrape_interval) {
                    targets.push((name, Duration::from_millis(interval_ms)));
                }
            }
            if runs("host metrics") {
                targets.push(agent.host_target());
            }
        }
        if runs("state") && self.is_leader() {
            let name = ["kube-state-metrics"; 2].map(str::to_owned);
            targets.push((name, self.context.config.duration("agent.state.interval")));
        }
        targets
    }

    pub fn collect_metrics(&self, metrics: &mut Metrics) {
        if self.surroundings == Surroundings::OwnProcess {
            own_metrics::collect_process_metrics(metrics, self.started_s);
        }
        own_metrics::collect_role(metrics, self.is_leader());
        self.buffer.collect_metrics(metrics);
        self.sources.iter().for_each(|(_, source)| source.collect_metrics(metrics));
    }

    /// Runs until `stop`, or until a source fails.
    pub async fn run(&self, transport: Arc<dyn Transport>, stop: Stop) -> Result<()> {
        let names: Vec<_> = self.sources.iter().map(|(spec, _)| spec.name).collect();
        tracing::info!(sources = names.join(","), buffered = self.buffer.pending(), "the agent has started");
        let (buffer, backend) =
            (self.buffer.clone(), Backend { transport: transport.clone(), tenant: self.plan.tenant.clone() });
        let mut background = JoinSet::new();
        background.spawn(async move { buffer.deliver(&backend).await });
        if let Context { cluster: Some(cluster), pods: Some(pods), node_name, .. } = self.context.clone() {
            background.spawn(async move { pods.watch(&cluster, &node_name).await });
        }
        // The sources and the drain each get this part, and the rest is for the disk and the Lease.
        let patience = self.context.config.duration("shutdown_timeout").mul_f64(0.4);
        let mut reporter = own_metrics::Reporter::new(&self.context);
        let report = |metrics: &mut Metrics| {
            self.collect_metrics(metrics);
            own_metrics::collect_targets(metrics, self.own_targets());
        };
        let result = tokio::select! {
            result = self.collect(&*transport, stop, patience) => result,
            () = reporter.run(report) => Ok(()),
            ended = background.join_next() => Err(anyhow!("a task of the agent has ended: {ended:?}")),
        };
        let deliver = async {
            // An agent that fails is not stopping on purpose.
            if result.is_ok() {
                reporter.end().await;
            }
            self.buffer.drained().await
        };
        let _ = timeout(patience, deliver).await;
        background.shutdown().await;
        let closed = self.buffer.close().await.context("cannot sync the buffer");
        if let Some(election) = &self.election {
            let _ = timeout(patience / 2, election.release()).await;
        }
        tracing::info!(buffered = self.buffer.pending(), "the agent has stopped");
        result.and(closed)
    }

    async fn collect(&self, backend: &dyn Transport, stop: Stop, patience: Duration) -> Result<()> {
        // A follower may have a share of the targets, so their source decides by itself when to work.
        let is_elected = |(spec, _): &&Opened| {
            self.election.is_some() && spec.scope == Scope::Cluster && !is_scraping(spec)
        };
        self.set_follower(self.election.is_some());
        let (elected, others): (Vec<_>, Vec<_>) = self.sources.iter().partition(is_elected);
        // A failure in either group stops the other.
        let failed = watch::Sender::new(false);
        let end = async || {
            tokio::select! {
                () = stopped(stop.clone()) => {}
                () = stopped(failed.subscribe()) => {}
            }
        };
        let lead = async {
            let Some(election) = &self.election else { return Ok(()) };
            loop {
                tokio::select! {
                    biased;
                    () = end() => return Ok(()),
                    () = election.acquire() => {}
                }
                self.set_follower(false);
                let term = async {
                    tokio::select! {
                        () = end() => {}
                        () = election.hold() => self.set_follower(true),
                    }
                };
                Box::pin(run_sources(&elected, term, patience.min(election.time_to_stop()), &failed)).await?;
            }
        };
        let share = Box::pin(self.share_targets(backend, end(), patience / 2));
        let (first, second, ()) = tokio::join!(run_sources(&others, end(), patience, &failed), lead, share);
        first.and(second)
    }

    fn set_follower(&self, is_follower: bool) {
        if let Some(agent) = self.scraper() {
            agent.work().send_modify(|work| work.is_follower = is_follower);
        }
    }

    /// Takes a share of the cluster's targets until `end`. Other kinds of agents have targets or storage that their peers lack.
    async fn share_targets(
        &self,
        backend: &dyn Transport,
        end: impl Future<Output = ()>,
        patience: Duration,
    ) {
        let is_replica = self.surroundings == Surroundings::OwnProcess
            && !self.plan.does_node
            && self.context.config.text("agent.mode") == "cluster"
            && self.context.config.flag("agent.scrape.share_targets");
        let (true, Some(election), Some(agent)) = (is_replica, &self.election, self.scraper()) else {
            return;
        };
        let mut replicas = Replicas::new(election);
        let report = |share| {
            agent.work().send_if_modified(|work| std::mem::replace(&mut work.share, share) != work.share);
        };
        tokio::select! {
            () = replicas.follow(backend, report) => {}
            () = end => {}
        }
        replicas.leave(patience).await;
    }
}

fn is_scraping(spec: &SourceSpec) -> bool {
    scrape_source::SOURCES.iter().any(|scraping| scraping.name == spec.name)
}

/// Whether a source is configured. Outside Kubernetes, `sextant` runs no others, and scrapes without a buffer.
pub(crate) fn is_asked_for(spec: &SourceSpec, config: &Config) -> bool {
    spec.scope != Scope::Cluster
        && !is_scraping(spec)
        && spec.keys.iter().any(|key| config.text(key.path) != key.default)
}

/// Runs sources until `end`, or until one fails, and then gives them `patience` to stop.
async fn run_sources(
    sources: &[&Opened],
    end: impl Future<Output = ()>,
    patience: Duration,
    failed: &watch::Sender<bool>,
) -> Result<()> {
    let (stop, mut tasks, mut names) = (watch::Sender::new(false), JoinSet::new(), HashMap::new());
    for (spec, source) in sources {
        let (source, stop) = (source.clone(), stop.subscribe());
        names.insert(tasks.spawn(async move { source.run(stop).await }).id(), spec.name);
    }
    let mut result = Ok(());
    let join = async {
        while let Some(ended) = tasks.join_next_with_id().await {
            let (id, outcome) = ended.unwrap_or_else(|panic| (panic.id(), Err(panic.into())));
            let name = names.remove(&id).unwrap_or_default();
            if outcome.is_err() && !failed.send_replace(true) {
                result = outcome.context(name);
            }
        }
        // A source may have nothing more to do.
        stopped(stop.subscribe()).await;
    };
    let overdue = async {
        end.await;
        stop.send_replace(true);
        tokio::time::sleep(patience).await;
    };
    tokio::select! {
        () = join => {}
        () = overdue => {}
    }
    if !names.is_empty() {
        tracing::warn!(sources = ?names.values(), "cancelling sources that did not stop in time");
    }
    tasks.shutdown().await;
    result
}
