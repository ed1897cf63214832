//! Finds what monitors and annotations collect, so that agents leave it to them (ADR 63).
//!
//! Each side runs the same discoveries and relabelings as the agent that scrapes, but only where an exporter or a component may be.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, LazyLock},
};

use regex::bytes::Regex;
use sextant_agent_state::Exported;
use sextant_model::{LabelsBuilder, METRIC_NAME};
use tokio::sync::watch;

use super::{
    CHECK_TIMEOUT, ClusterJobs, Side,
    delegation::Delegation,
    exporters::{self, NODE_EXPORTER, STATE_METRICS},
    operator::Monitor,
    trials::{Candidate, Trials},
    unusable::LeadersList,
};
use crate::{
    discovery::{
        Discovery, Provider,
        kubernetes::{Connection, Kind, Store, Watch, meta},
    },
    scrape::{Discovered, Job, Target, Trusted},
};
use sextant_relabel::relabel;

const NODE_EXPORTER_PORT: u16 = 9100;
/// An exporter whose monitor drops all of these is scraped for something else, such as text files.
const HOST_SERIES: &str = "node_cpu_seconds_total node_memory_MemAvailable_bytes node_load1 node_filesystem_avail_bytes \
    node_disk_io_time_seconds_total node_network_receive_bytes_total";
const OBJECT_SERIES: &str = "kube_pod_info kube_pod_status_phase kube_pod_container_status_restarts_total kube_node_info \
    kube_node_status_condition kube_deployment_spec_replicas kube_deployment_status_replicas_available";
/// Some label has one of these in each target that can cover the cluster agent's work.
const CLUSTER_WORDS: [&str; 3] = [STATE_METRICS, "kube-dns", "coredns"];

static HOST_NAMES: LazyLock<Regex> = LazyLock::new(|| names(&HOST_SERIES.replace(' ', "|")));
/// Any but `kube_state_metrics_*`, which it serves on another port.
static OBJECT_NAMES: LazyLock<Regex> = LazyLock::new(|| names("kube_(?:[a-z]{1,4}|[a-z]{6,}|lease)_"));

fn names(pattern: &str) -> Regex {
    Regex::new(pattern).expect("it is a valid constant")
}

/// What an agent's own collection yields to.
#[derive(Default)]
pub(crate) struct Covered {
    /// A side is missing until it has looked.
    sides: watch::Sender<BTreeMap<Side, Coverage>>,
    pub objects: watch::Sender<Option<Exported>>,
}

#[derive(Default, PartialEq)]
pub(super) struct Coverage {
    has_host: bool,
    objects: Exported,
    claims: Vec<Claim>,
}

/// A target that may be a component.
#[derive(Clone)]
pub(super) struct Claim {
    pub job: Arc<Job>,
    pub target: Arc<Target>,
    /// The component for whose monitor an agent stands in.
    pub delegated: Option<&'static str>,
    /// Whether this side cannot read its credentials.
    pub is_untried: bool,
}

impl Claim {
    pub fn candidate(&self, names: Option<&'static Regex>) -> Candidate {
        Candidate { job: self.job.clone(), target: self.target.clone(), names }
    }
}

impl PartialEq for Claim {
    fn eq(&self, other: &Self) -> bool {
        let parts = |Self { job, target, delegated, .. }: &Self| {
            (job.generation, target.key(), target.interval, target.timeout, *delegated)
        };
        parts(self) == parts(other)
    }
}

impl Covered {
    pub(super) fn set(&self, side: Side, coverage: Option<Coverage>) {
        if side == Side::Cluster {
            let objects = coverage.as_ref().map(|coverage| coverage.objects.clone());
            self.objects.send_if_modified(|current| std::mem::replace(current, objects) != *current);
        }
        self.sides.send_if_modified(|sides| {
            let before = match coverage {
                Some(coverage) => sides.insert(side, coverage),
                None => sides.remove(&side),
            };
            before.as_ref() != sides.get(&side)
        });
    }

    /// Waits for a side's first result, so that a restart writes no series that end at once.
    pub async fn known(&self, side: Side) {
        let mut sides = self.sides.subscribe();
        let _ = tokio::time::timeout(CHECK_TIMEOUT, sides.wait_for(|sides| sides.contains_key(&side))).await;
    }

    /// Waits for a change after the call.
    pub fn changed(&self) -> impl Future<Output = ()> + use<> {
        let mut sides = self.sides.subscribe();
        async move {
            // The agent holds the sender.
            let _ = sides.changed().await;
        }
    }

    /// Whether a node-exporter of this agent's node is scraped.
    pub fn has_host(&self) -> bool {
        self.sides.borrow().values().any(|coverage| coverage.has_host)
    }

    /// Those of one side, or of both.
    pub(super) fn claims(&self, side: Option<Side>) -> Vec<Claim> {
        let sides = self.sides.borrow();
        let chosen = sides.iter().filter(|(of, _)| side.is_none_or(|side| side == **of));
        chosen.flat_map(|(_, coverage)| coverage.claims.clone()).collect()
    }
}

/// The watches from which a side finds its [`Coverage`].
pub(super) struct Survey<'a> {
    jobs: &'a ClusterJobs,
    trusted: Trusted,
    pub pods: Store,
    own_node: Option<Store>,
    kubelet_services: Option<Store>,
    service_monitors: Option<Store>,
    /// Kept so that their watches last until the next round.
    providers: Vec<Provider>,
    unusable: LeadersList,
    host_trials: Trials,
    object_trials: Trials,
}

impl<'a> Survey<'a> {
    pub fn new(jobs: &'a ClusterJobs) -> Result<Self, String> {
        let (settings, discoverer) = (&jobs.settings, jobs.agent.discoverer());
        let has_monitors = settings.config.flag("agent.scrape.service_monitors");
        let mut kubelet_services = Watch::all(Kind::Service);
        "k8s-app=kubelet".clone_into(&mut kubelet_services.selector.labels);
        let own_node = |name: &str| discoverer.watch(Watch::all(Kind::Node).on_node(Some(name)));
        Ok(Self {
            jobs,
            trusted: Trusted::of(&settings.config)?,
            pods: discoverer.watch(Watch::all(Kind::Pod).on_node(settings.own_node())),
            own_node: settings.node.as_deref().map(own_node),
            kubelet_services: has_monitors.then(|| discoverer.watch(kubelet_services)),
            service_monitors: has_monitors.then(|| discoverer.watch(Watch::all(Kind::ServiceMonitor))),
            providers: Vec::new(),
            unusable: LeadersList::default(),
            host_trials: Trials::default(),
            object_trials: Trials::default(),
        })
    }

    /// Whether this side looks for the components and the exporter of a node.
    fn has_nodes(&self) -> bool {
        self.jobs.settings.side == Side::Node || self.jobs.settings.is_alone
    }

    /// Where exporters and components are.
    pub async fn namespaces(&self) -> BTreeSet<String> {
        let optional = [&self.own_node, &self.kubelet_services, &self.service_monitors];
        let stores = || optional.into_iter().flatten().chain([&self.pods]);
        self.jobs.settled(|| stores().map(|store| store.status()).collect()).await;
        let mut namespaces = BTreeSet::from(["kube-system".to_owned()]);
        let mut wanted = Vec::from_iter(self.has_nodes().then_some(NODE_EXPORTER));
        if self.jobs.settings.side == Side::Cluster {
            namespaces.insert("default".to_owned());
            wanted.push(STATE_METRICS);
        }
        for ((namespace, _), pod) in self.pods.value().iter() {
            let labels = || pod.parts.iter().map(|part| &part.labels).chain([&pod.labels]);
            if wanted.iter().any(|exporter| labels().any(|labels| exporters::has_name(labels, exporter))) {
                namespaces.insert(namespace.clone());
            }
        }
        if let Some(services) = &self.kubelet_services {
            namespaces.extend(services.value().keys().map(|(namespace, _)| namespace.clone()));
        }
        // An exporter that is no pod has a Service with hand-written endpoints.
        if let Some(monitors) = &self.service_monitors {
            for ((namespace, name), object) in monitors.value().iter() {
                let monitor = Monitor { kind: Kind::ServiceMonitor, namespace, name, spec: &object.detail };
                let names = || monitor.selected_values().chain([name.as_str()]);
                if wanted.iter().any(|exporter| names().any(|name| name.ends_with(exporter))) {
                    let chosen = monitor.namespaces(monitor.spec);
                    namespaces.extend(chosen.unwrap_or_else(|| vec![namespace.clone()]));
                }
            }
        }
        namespaces
    }

    /// What the targets of `jobs` in these namespaces cover. This side cannot read the credentials of those in `assumed`.
    pub async fn coverage(
        &mut self,
        jobs: &[Arc<Job>],
        assumed: &[&Arc<Job>],
        namespaces: &BTreeSet<String>,
        delegation: &Delegation,
    ) -> Coverage {
        let providers = Vec::from_iter(jobs.iter().map(|job| self.start(job, namespaces)));
        self.jobs.settled(|| providers.iter().flatten().flat_map(Provider::statuses).collect()).await;
        let mut coverage = Coverage::default();
        for (job, providers) in jobs.iter().zip(&providers) {
            let is_untried = assumed.iter().any(|assumed| Arc::ptr_eq(assumed, job));
            let mut add = |labels: LabelsBuilder, is_discovered: bool| {
                if (!is_discovered || self.is_relevant(&labels))
                    && let Ok(Discovered::Kept(target)) = Target::discover(&job.config, labels)
                {
                    // A static target can have any meta labels.
                    let may_delegate = is_discovered && job.overlap.precedence.overrides();
                    let delegated = delegation.component(&target).filter(|_| may_delegate);
                    coverage.claims.push(Claim {
                        job: job.clone(),
                        target: Arc::new(target),
                        delegated,
                        is_untried,
                    });
                }
            };
            job.static_targets().for_each(|labels| add(labels, false));
            providers.iter().for_each(|provider| provider.targets(&mut |labels| add(labels, true)));
        }
        self.providers = providers.into_iter().flatten().collect();
        let (untried, tried): (Vec<_>, Vec<_>) = coverage.claims.iter().partition(|claim| claim.is_untried);
        let (has_host, objects) =
            (self.has_host(&tried, &untried).await, self.objects(&tried, &untried, delegation).await);
        Coverage { has_host, objects, ..coverage }
    }

    fn start(&self, job: &Job, namespaces: &BTreeSet<String>) -> Vec<Provider> {
        let mut providers = Vec::new();
        for discovery in &job.discoveries {
            let Discovery::Kubernetes(sd) = discovery else { continue };
            let mut sd = sd.clone();
            if sd.role != Kind::Node {
                sd.filter.require(meta("namespace"), namespaces.iter().cloned().collect(), false);
            }
            if sd.connection == Connection::Own && sd.filter.is_satisfiable() {
                providers.extend(self.jobs.agent.discoverer().start(&Discovery::Kubernetes(sd)));
            }
        }
        providers
    }

    /// Spares the cluster agent the relabelings of targets that exist on every node.
    fn is_relevant(&self, labels: &LabelsBuilder) -> bool {
        self.has_nodes()
            || labels.get("__meta_kubernetes_service_name") == Some("kubernetes")
            || labels.iter().any(|(_, value)| CLUSTER_WORDS.iter().any(|word| value.contains(word)))
    }

    fn may_cover(&self, target: &Target, exporter: &str, series: &str) -> bool {
        exporters::is_of_platform(&self.trusted, target)
            && !exporters::is_always_replaced(&self.jobs.settings, exporter)
            && keeps_any(target, series)
    }

    /// This side lacks the credentials for the `untried` targets.
    async fn has_host(&mut self, tried: &[&Claim], untried: &[&Claim]) -> bool {
        let is_named = |target: &Target| exporters::is_exporter(target, NODE_EXPORTER);
        let has_own_port = |target: &Target| {
            target.url.port() == Some(NODE_EXPORTER_PORT) && self.is_own_address(target.host())
        };
        let fits = |target: &Target| {
            self.is_on_own_node(target) && self.may_cover(target, NODE_EXPORTER, HOST_SERIES)
        };
        let candidates = tried
            .iter()
            .filter(|claim| (is_named(&claim.target) || has_own_port(&claim.target)) && fits(&claim.target));
        let candidates = Vec::from_iter(candidates.map(|claim| claim.candidate(Some(&HOST_NAMES))));
        let others =
            Vec::from_iter(untried.iter().filter(|claim| is_named(&claim.target) && fits(&claim.target)));
        let mut has_host = self.host_trials.answered(&candidates).await.contains(&true);
        for claim in others {
            has_host = has_host || !self.unusable.has(self.jobs, &claim.job, claim.target.url.as_str()).await;
        }
        has_host
    }

    async fn objects(&mut self, tried: &[&Claim], untried: &[&Claim], delegation: &Delegation) -> Exported {
        let fits = |Claim { job, target, .. }: &Claim| {
            // A pod's own annotations and PodMonitors need a node agent.
            let is_scraped = job.overlap.precedence.is_scraped_here()
                || self.jobs.settings.side == Side::Node
                || delegation.has_agent(target);
            exporters::is_exporter(target, STATE_METRICS)
                && is_scraped
                && self.may_cover(target, STATE_METRICS, OBJECT_SERIES)
        };
        let [tried, untried] =
            [tried, untried].map(|claims| Vec::from_iter(claims.iter().copied().filter(|claim| fits(claim))));
        let candidates = Vec::from_iter(tried.iter().map(|claim| claim.candidate(Some(&OBJECT_NAMES))));
        let answered = self.object_trials.answered(&candidates).await;
        let pod =
            |claim: &Claim| format!("{}/{}", claim.target.meta("namespace"), claim.target.meta("pod_name"));
        let serving = tried.iter().zip(answered).filter_map(|(claim, has)| has.then_some(claim));
        let serving = BTreeSet::from_iter(serving.chain(&untried).map(|claim| pod(claim)));
        let mut objects = Exported::default();
        for claim in tried.iter().chain(&untried).filter(|_| !serving.is_empty()) {
            let conditions = ["pod_ready", "endpoint_ready", "endpointslice_endpoint_conditions_ready"];
            let is_ready = conditions.iter().all(|name| claim.target.meta(name) != "false");
            let (arguments, namespace) = (self.arguments(&claim.target), claim.target.meta("namespace"));
            objects.add(&pod(claim), &arguments, is_ready && serving.contains(&pod(claim)));
            for name in self.unready_pods(namespace, &arguments) {
                objects.add(&format!("{namespace}/{name}"), &arguments, false);
            }
        }
        objects
    }

    /// Automatic shards have the same arguments. One that is evicted from a dead node, or has no address yet, is no target.
    fn unready_pods(&self, namespace: &str, arguments: &[String]) -> Vec<String> {
        let mut names = Vec::new();
        for ((of, name), pod) in self.pods.value().iter() {
            if !arguments.is_empty()
                && of == namespace
                && *pod.exporter_arguments == *arguments
                && pod.get("pod_ready") != "true"
                // A Deployment leaves these behind after it has replaced them.
                && !["Failed", "Succeeded"].contains(&pod.get("pod_phase"))
            {
                names.push(name.clone());
            }
        }
        names
    }

    fn is_on_own_node(&self, target: &Target) -> bool {
        match target.node() {
            Some(node) => self.jobs.settings.node.as_deref() == Some(node),
            None => self.is_own_address(target.host()),
        }
    }

    fn is_own_address(&self, host: &str) -> bool {
        let (Some(name), Some(store)) = (&self.jobs.settings.node, &self.own_node) else { return false };
        let nodes = store.value();
        let parts = nodes.get(&(String::new(), name.clone())).into_iter().flat_map(|node| &node.parts);
        let mut labels = parts.flat_map(|part| part.labels.iter());
        host == name
            || labels
                .any(|(label, value)| label.starts_with("__meta_kubernetes_node_address_") && value == host)
    }

    fn arguments(&self, target: &Target) -> Vec<String> {
        let key = (target.meta("namespace").to_owned(), target.meta("pod_name").to_owned());
        self.pods.value().get(&key).map(|pod| pod.exporter_arguments.to_vec()).unwrap_or_default()
    }
}

/// Whether the target's metric relabelings keep one of these names.
fn keeps_any(target: &Target, names: &str) -> bool {
    names.split_whitespace().any(|name| {
        let mut labels = target.labels.to_builder();
        labels.set(METRIC_NAME, name);
        relabel(&target.job.metric_relabel_configs, &mut labels)
    })
}
