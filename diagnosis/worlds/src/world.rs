//! The description of a system. Times are seconds relative to the diagnosis, so the past is negative.

use std::ops::Range;

use sextant_checks::{EXTERNAL, Object};

use crate::{fault::Fault, random::Random};

pub const MINUTE: f64 = 60.0;
pub const HOUR: f64 = 3600.0;
pub const WEEKS_AGO: f64 = -21.0 * 24.0 * HOUR;

/// The diagnosis is requested for the first cluster and for [`NAMESPACE`].
pub const CLUSTERS: [&str; 2] = ["east", "west"];
pub const NAMESPACE: &str = "shop";
pub const ROUTES: [&str; 4] = ["/items/{id}", "/search", "/summary", "/export"];
/// Each request has one value of each attribute.
pub const ATTRIBUTES: [(&str, &[&str]); 2] = [
    ("customer.plan", &["free", "team", "enterprise"]),
    ("app.platform", &["browser", "android", "ios", "kiosk", "television"]),
];
pub const CHATTER: &str = "ERROR failed to refresh the thumbnail cache, using the old one";
/// The seconds between those lines in each pod.
const CHATTER_STEP: usize = 2;
/// The time between the pods of a rollout.
const ROLLOUT_STEP: f64 = 12.0;
/// The backend notices this late that an agent is silent.
pub const SILENCE_NOTICED: f64 = MINUTE;

/// A system, what happens to it, and how it is observed.
#[derive(Clone, Debug)]
pub struct World {
    pub(crate) seed: u64,
    /// The calls have no cycle.
    pub(crate) services: Vec<Service>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) faults: Vec<Fault>,
    pub(crate) traffic: Traffic,
    /// When the telemetry begins.
    pub(crate) start: f64,
    pub(crate) source: Source,
    pub(crate) sampling: Sampling,
    pub(crate) scrape_interval: f64,
    /// A service that begins to log errors which harm no request, and when.
    pub(crate) chatter: Option<(usize, f64)>,
    /// A node whose telemetry stops arriving, and when.
    pub(crate) silence: Option<(usize, f64)>,
    /// Whether pods and nodes are unknown, as in a recording of a mesh's metrics.
    pub(crate) is_bare: bool,
    /// Whether every service has some steady trouble.
    pub(crate) is_ailing: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Traffic {
    /// Requests a second.
    pub rate: f64,
    /// The relative amplitude of the daily shape, and its phase in radians.
    pub daily: (f64, f64),
    /// The relative variation from minute to minute.
    pub noise: f64,
    /// When the rate changes without harm, and by which factor.
    pub shift: Option<(f64, f64)>,
}

/// What measures the requests. Only the first has traces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Spans,
    Istio,
    Linkerd,
    Micrometer,
    OpenTelemetry,
    Ingress,
}

/// Which traces are kept. A sampler that is `stated` writes its threshold into the `tracestate`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Sampling {
    All,
    Head {
        share: f64,
        stated: bool,
    },
    /// Keeps all traces with an error, and a share of the rest.
    Tail {
        share: f64,
        stated: bool,
    },
}

#[derive(Clone, Debug)]
pub struct Node {
    pub name: String,
    pub cluster: usize,
    pub zone: usize,
    /// Machines differ, so work takes this many times as long here.
    pub slowness: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Server,
    Consumer,
    Database,
    External,
    /// These serve nothing, and each of their pods makes calls at its own pace.
    Worker,
    Job,
}

#[derive(Clone, Debug)]
pub struct Service {
    pub name: String,
    pub namespace: &'static str,
    pub cluster: usize,
    pub role: Role,
    /// The requests that it gets from users, or the tasks of each pod of a worker or a Job, relative to the traffic's rate.
    pub users: f64,
    /// For each route, the median seconds of its own work.
    pub routes: Vec<f64>,
    /// The standard deviation of their logarithm: between requests, and over minutes.
    pub spread: f64,
    pub wander: f64,
    /// The share of requests that it always fails.
    pub errors: f64,
    pub calls: Vec<Call>,
    pub pods: Vec<Pod>,
    pub change: Option<(f64, Edit)>,
    /// The new version's work takes this many times as long, which harms nobody.
    pub new_slowness: f64,
    /// Whether its Deployment has a version in its name, so that none is named after its Service.
    pub is_versioned: bool,
}

#[derive(Clone, Debug)]
pub struct Call {
    pub callee: usize,
    pub probability: f64,
    /// If set, only this route of the caller makes the call.
    pub route: Option<usize>,
    /// Whether it starts together with the previous call.
    pub is_parallel: bool,
    /// Whether the caller ignores its errors.
    pub is_optional: bool,
    pub retries: usize,
    pub timeout: f64,
}

#[derive(Clone, Debug)]
pub struct Pod {
    pub node: usize,
    /// Whether it runs the version of a release or a canary.
    pub is_new: bool,
    pub life: Range<f64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edit {
    Release,
    /// A second Deployment with the same service name.
    Canary,
    ScaleUp,
    /// Half of the pods go.
    ScaleDown,
    /// A text in its ConfigMap.
    Setting,
    /// A limit in its ConfigMap, which it reloads.
    Limit,
    /// Its DestinationRule is deleted.
    Removal,
    /// The creation of a Job.
    Start,
}

impl World {
    /// Has nodes in three zones of each cluster, and no service yet.
    pub(crate) fn new(seed: u64, rate: f64, history: f64, nodes: usize) -> Self {
        let node = |index| Node {
            name: format!("node-{index}"),
            cluster: usize::from(index >= nodes),
            zone: index % 3,
            slowness: Random::new(seed).keyed(index).between(0.93, 1.07),
        };
        Self {
            seed,
            services: Vec::new(),
            nodes: (0..nodes + 3).map(node).collect(),
            faults: Vec::new(),
            traffic: Traffic { rate, ..Traffic::default() },
            start: -history,
            source: Source::Spans,
            sampling: Sampling::All,
            scrape_interval: 10.0,
            chatter: None,
            silence: None,
            is_bare: false,
            is_ailing: false,
        }
    }

    /// Returns the service's index.
    pub(crate) fn add(&mut self, service: Service, replicas: usize) -> usize {
        let index = self.services.len();
        self.services.push(service);
        (0..replicas).for_each(|_| self.schedule(index, false, WEEKS_AGO));
        index
    }

    /// Prefers a node without a replica of the same version.
    fn schedule(&mut self, index: usize, is_new: bool, time: f64) {
        let service = &mut self.services[index];
        let random = Random::new(self.seed).keyed(index).keyed(service.pods.len());
        let replicas =
            |node| service.pods.iter().filter(|pod| (pod.node, pod.is_new) == (node, is_new)).count();
        let nodes = (0..self.nodes.len()).filter(|node| self.nodes[*node].cluster == service.cluster);
        let node = nodes.min_by_key(|node| (replicas(*node), random.keyed(*node).bits()));
        service.pods.extend(node.map(|node| Pod { node, is_new, life: time..f64::INFINITY }));
    }

    /// Replaces the service's change, if it had one.
    pub(crate) fn edit(&mut self, index: usize, time: f64, edit: Edit) {
        let service = &mut self.services[index];
        service.change = Some((time, edit));
        service.pods.retain(|pod| pod.life.start == WEEKS_AGO);
        service.pods.iter_mut().for_each(|pod| pod.life.end = f64::INFINITY);
        match edit {
            Edit::Release => {
                for old in 0..service.pods.len() {
                    let replaced = time + ROLLOUT_STEP * (old + 1) as f64;
                    self.services[index].pods[old].life.end = replaced;
                    self.schedule(index, true, replaced);
                }
            }
            Edit::Canary | Edit::Start => {
                // Traffic may be shifted to a canary well after its creation.
                let wait = Random::new(self.seed).keyed(index).pick(&[1.0, 1.0, 3.0, 8.0]) * ROLLOUT_STEP;
                self.schedule(index, true, time + if edit == Edit::Canary { wait } else { ROLLOUT_STEP });
            }
            Edit::ScaleUp => {
                for _ in 0..if service.role == Role::Worker { 4 } else { 1 } {
                    self.schedule(index, false, time + ROLLOUT_STEP);
                }
            }
            Edit::ScaleDown => {
                let kept = (service.pods.len() / 2).max(1);
                service.pods[kept..].iter_mut().for_each(|pod| pod.life.end = time);
            }
            Edit::Setting | Edit::Limit | Edit::Removal => {}
        }
    }

    /// Adds a Job that starts at a time, or a worker that is scaled up then. It calls `callee`, if there is one.
    pub(crate) fn add_client(&mut self, role: Role, callee: Option<usize>, rate: f64, time: f64) -> usize {
        let mut client = Service::new(&format!("batch{}", self.services.len()), role, 0.01);
        client.users = rate;
        client.calls.extend(callee.map(Call::to));
        let index = self.add(client, usize::from(role == Role::Worker));
        self.edit(index, time, if role == Role::Worker { Edit::ScaleUp } else { Edit::Start });
        index
    }

    /// Whether what a pod measures at a time reaches the backend.
    pub(crate) fn is_heard(&self, (service, pod): (usize, usize), time: f64) -> bool {
        let node = self.services[service].pods.get(pod).map(|pod| pod.node);
        self.silence.is_none_or(|(silent, since)| node != Some(silent) || time < since)
    }

    pub(crate) fn indexes(&self, condition: impl Fn(&Service) -> bool) -> impl Iterator<Item = usize> {
        (0..self.services.len()).filter(move |index| condition(&self.services[*index]))
    }

    pub(crate) fn callers(&self, callee: usize) -> impl Iterator<Item = usize> {
        self.indexes(move |service| service.calls.iter().any(|call| call.callee == callee))
    }

    /// Each pod that logs [`CHATTER`], with the times.
    pub(crate) fn error_lines(&self) -> Vec<(&Service, usize, Vec<f64>)> {
        let Some((service, start)) = self.chatter else { return Vec::new() };
        let (service, times) =
            (&self.services[service], (start as i32..0).step_by(CHATTER_STEP).map(f64::from));
        let lines = |pod: &Pod| Vec::from_iter(times.clone().filter(|time| pod.life.contains(time)));
        let pods = service.pods.iter().enumerate().map(|(index, pod)| (service, index, lines(pod)));
        pods.filter(|(.., times)| !times.is_empty()).collect()
    }

    /// Roughly how long a healthy request takes.
    pub(crate) fn usual_seconds(&self, index: usize) -> f64 {
        let service = &self.services[index];
        let awaited = service.calls.iter().filter(|call| self.services[call.callee].role != Role::Consumer);
        service.routes.iter().sum::<f64>() / service.routes.len() as f64
            + awaited.map(|call| call.probability * self.usual_seconds(call.callee)).sum::<f64>()
    }
}

impl Sampling {
    /// Of the traces without an error.
    pub(crate) fn share(self) -> f64 {
        match self {
            Self::All => 1.0,
            Self::Head { share, .. } | Self::Tail { share, .. } => share,
        }
    }
}

pub fn zone_name(cluster: usize, zone: usize) -> String {
    format!("{}-1{}", CLUSTERS[cluster], ["a", "b", "c"][zone])
}

pub fn version(is_new: bool) -> &'static str {
    if is_new { "1.5.0" } else { "1.4.2" }
}

impl Service {
    pub fn new(name: &str, role: Role, seconds: f64) -> Self {
        Self {
            name: role.name(name),
            namespace: if role == Role::External { "" } else { NAMESPACE },
            cluster: 0,
            role,
            users: 0.0,
            routes: vec![seconds],
            spread: 0.3,
            wander: 0.03,
            errors: 0.0,
            calls: Vec::new(),
            pods: Vec::new(),
            change: None,
            new_slowness: 1.0,
            is_versioned: false,
        }
    }

    /// Whether it reports its own requests.
    pub fn is_instrumented(&self) -> bool {
        matches!(self.role, Role::Server | Role::Consumer)
    }

    pub fn is_client(&self) -> bool {
        matches!(self.role, Role::Worker | Role::Job)
    }

    /// The object that its change is made to.
    pub fn changed_object(&self) -> Object {
        match self.change {
            Some((_, Edit::Setting | Edit::Limit)) => {
                Object::new("ConfigMap", self.namespace, &format!("{}-settings", self.name))
            }
            Some((_, Edit::Removal)) => Object::new("DestinationRule", self.namespace, &self.name),
            _ => self.workload(true),
        }
    }

    pub fn has_canary(&self) -> bool {
        matches!(self.change, Some((_, Edit::Canary)))
    }

    pub fn workload(&self, is_new: bool) -> Object {
        let kind = match self.role {
            Role::Server | Role::Consumer | Role::Worker => "Deployment",
            Role::Job => "Job",
            Role::Database => "StatefulSet",
            Role::External => EXTERNAL,
        };
        let suffix = match (is_new && self.has_canary(), self.is_versioned) {
            (true, true) => "-v2",
            (false, true) => "-v1",
            (true, false) => "-next",
            (false, false) => "",
        };
        Object::new(kind, self.namespace, &format!("{}{suffix}", self.name))
    }

    pub fn template_hash(&self, is_new: bool) -> String {
        self.name
            .bytes()
            .fold(Random::new(is_new.into()), |random, byte| random.keyed(byte.into()))
            .suffix(10)
    }

    pub fn pod_name(&self, pod: usize) -> String {
        if self.role == Role::Database {
            return format!("{}-{pod}", self.name);
        }
        let is_new = self.pods[pod].is_new;
        let suffix = Random::new(self.routes[0].to_bits()).keyed(pod).suffix(5);
        format!("{}-{}-{suffix}", self.workload(is_new).name, self.template_hash(is_new))
    }

    pub fn host(&self) -> String {
        match (self.role, self.cluster) {
            (Role::External, _) => self.name.clone(),
            (_, 0) => format!("{}.{}.svc.cluster.local", self.name, self.namespace),
            (_, cluster) => format!("{}.{}.example.net", self.name, CLUSTERS[cluster]),
        }
    }

    pub fn topic(&self) -> String {
        format!("{}-jobs", self.name)
    }

    /// The name of its own span.
    pub fn operation(&self, route: usize) -> String {
        match self.role {
            Role::Consumer => format!("process {}", self.topic()),
            _ => format!("GET {}", ROUTES[route]),
        }
    }
}

impl Role {
    pub fn name(self, word: &str) -> String {
        if self == Self::External { format!("{word}.example.com") } else { word.to_owned() }
    }
}

impl Call {
    pub fn to(callee: usize) -> Self {
        Self {
            callee,
            probability: 1.0,
            route: None,
            is_parallel: false,
            is_optional: false,
            retries: 0,
            timeout: 30.0,
        }
    }

    pub fn optional(callee: usize) -> Self {
        Self { is_optional: true, ..Self::to(callee) }
    }
}
