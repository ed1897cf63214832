//! The scrape jobs that an agent derives from a Kubernetes cluster.
//!
//! ```text
//! components   Kubernetes' own processes
//! annotations  `prometheus.io/*` on pods and Services
//! monitors     follows PodMonitors, ServiceMonitors, Probes and ScrapeConfigs
//! local        limits a job of the cluster agent to one node
//! translate    turns a monitor into jobs and a verdict
//! fields       what each field of a monitor means
//! convert      applies those meanings
//! credentials  resolves a monitor's references to Secrets, ConfigMaps and files
//! operator     selects and labels targets, as the Prometheus operator does
//! coverage     finds what monitors and annotations collect in place of the agents
//! trials       finds out whether an exporter answers
//! unusable     tells node agents which monitors with Secrets do not work
//! delegation   leaves a monitor's secured components to the agents that have them
//! duplicates   recognises the monitors of components, and drops their targets where agents win
//! exporters    recognises exporters, and drops the families that agents write where agents win
//! settings     the configuration of a side
//! rules        relabelling rules as JSON
//! ```
//!
//! A node agent takes what belongs to its node, and the cluster agent what belongs to a Service, so that no target has both.

mod annotations;
mod components;
mod convert;
mod coverage;
mod credentials;
mod delegation;
mod duplicates;
mod exporters;
mod fields;
mod local;
mod monitors;
mod operator;
mod rules;
mod settings;
mod translate;
mod trials;
mod unusable;

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use async_trait::async_trait;
use sextant_agent_source::{Cluster, Context, Finding, Permission, Source, Stop, stopped};
use sextant_kubernetes::api_group;
use sextant_runtime::metrics::Metrics;

use self::{components::Components, monitors::Monitors, settings::Settings};
pub(crate) use self::{
    components::check_names,
    coverage::Covered,
    credentials::{Credentials, Origin, Unresolved, data},
    translate::judge,
    unusable::UnusableJobs,
};
use crate::{
    Agent,
    discovery::{Status, kubernetes::Kind},
    scrape::Job,
    service::Work,
};

/// The pause after a change, in which further ones accumulate.
const PAUSE: Duration = Duration::from_millis(300);
/// How long `check` waits for the API server.
pub(crate) const CHECK_TIMEOUT: Duration = Duration::from_secs(20);

/// Whose work is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    Node,
    Cluster,
}

/// Finds the jobs of a node or of the cluster, and passes them to the agent.
pub(crate) struct ClusterJobs {
    agent: Arc<Agent>,
    cluster: Cluster,
    settings: Settings,
}

impl ClusterJobs {
    /// Returns `None` on a plain host.
    pub fn new(agent: Arc<Agent>, context: &Context, side: Side) -> Option<Self> {
        let cluster = context.cluster.clone()?;
        agent.work().send_modify(|work| work.is_elected |= side == Side::Cluster);
        let node = context.pods.as_ref().map(|_| context.node_name.clone());
        let is_alone = !cluster.is_inside && context.config.text("agent.mode") == "host";
        let settings = Settings { config: context.config.clone(), side, node, is_alone };
        Some(Self { agent, cluster, settings })
    }

    fn publish(&self, origin: &'static str, jobs: Vec<Arc<Job>>) {
        self.agent.work().send_if_modified(|work| {
            let current = work.jobs.entry((self.settings.side, origin)).or_default();
            let is_changed = !current.iter().map(Arc::as_ptr).eq(jobs.iter().map(Arc::as_ptr));
            *current = jobs;
            is_changed
        });
    }

    /// Publishes this side's jobs until it is dropped.
    async fn follow(&self) -> Result<()> {
        let _term = Term(self);
        self.agent.work().send_modify(|work| work.is_active |= self.settings.side == Side::Cluster);
        tokio::try_join!(Components::new(self).run(), Monitors::new(self).run())
            .map(drop)
            .map_err(anyhow::Error::msg)
    }

    /// Waits until this side has targets to scrape, or until it has none.
    async fn until_needed(&self, is_needed: bool) {
        let is_reached =
            |work: &Work| (self.settings.side == Side::Node || work.has_cluster_targets()) == is_needed;
        // The agent holds the sender.
        let _ = self.agent.work().subscribe().wait_for(is_reached).await;
    }

    async fn settled(&self, statuses: impl Fn() -> Vec<Status>) {
        let _ = tokio::time::timeout(CHECK_TIMEOUT, self.agent.discoverer().settled(statuses)).await;
    }

    async fn may_watch(&self, kind: Kind) -> Finding {
        let resource = kind.resource();
        let (group, resource) = (api_group(&resource.api_version), &resource.plural);
        self.cluster.check(Permission { verbs: &["list", "watch"], group, resource }).await
    }
}

/// Withdraws a side's jobs, however its work ends.
struct Term<'a>(&'a ClusterJobs);

impl Drop for Term<'_> {
    fn drop(&mut self) {
        // A node's work ends only with the process, and its series continue in the next one.
        if self.0.settings.side == Side::Cluster {
            self.0.agent.covered.set(Side::Cluster, None);
            self.0.agent.work().send_modify(|Work { is_active, jobs, .. }| {
                *is_active = false;
                jobs.retain(|(side, _), _| *side == Side::Node);
            });
        }
    }
}

#[async_trait]
impl Source for ClusterJobs {
    async fn run(&self, stop: Stop) -> Result<()> {
        let work = async {
            loop {
                self.until_needed(true).await;
                tokio::select! {
                    result = self.follow() => return result,
                    () = self.until_needed(false) => {}
                }
            }
        };
        tokio::select! {
            () = stopped(stop) => Ok(()),
            result = work => result,
        }
    }

    async fn check(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        let joins =
            self.settings.has_annotations(Side::Cluster) || self.settings.scrapes(Kind::ServiceMonitor);
        if self.settings.side == Side::Cluster && joins {
            for kind in [Kind::Service, Kind::Endpoints, Kind::Pod] {
                findings.push(self.may_watch(kind).await);
            }
        }
        let (components, monitors) = tokio::join!(Components::new(self).check(), Monitors::new(self).check());
        [findings, components, monitors].concat()
    }

    fn collect_metrics(&self, _: &mut Metrics) {}
}
