//! The description of an application. Times are Unix seconds.

use std::ops::Range;

use crate::Convention;

pub const CLUSTER: &str = "eu";
/// The usual interval of scrapes and exports.
pub(crate) const INTERVAL: f64 = 30.0;
/// Prometheus' remote write and the SDKs' span processors wait up to this long for a batch.
const DELIVERY: f64 = 5.0;

/// The services of one namespace, and what measures their requests.
#[derive(Clone, Debug)]
pub struct App {
    pub namespace: String,
    pub conventions: Vec<Convention>,
    pub services: Vec<Service>,
    /// Makes all requests, unless they come from outside or from a queue.
    pub caller: Option<Workload>,
    /// Whether the caller makes each request for one of its own, which has the same outcome.
    pub caller_serves: bool,
    /// The ingress controller or the waypoint.
    pub proxy: Option<Workload>,
    /// The second of the interval at which all processes report. Without it, each has its own.
    pub phase: Option<f64>,
    pub timing: Timing,
}

/// When the samples of an application are taken and stored.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// The seconds between scrapes or exports.
    pub interval: f64,
    /// The seconds until a sample can be read.
    pub delivery: f64,
}

impl Default for Timing {
    fn default() -> Self {
        Self { interval: INTERVAL, delivery: DELIVERY }
    }
}

/// A Deployment.
#[derive(Clone, Debug)]
pub struct Workload {
    pub namespace: String,
    pub name: String,
    /// The name of its Service, and its `service.name`.
    pub service: String,
    pub pods: Vec<Pod>,
}

#[derive(Clone, Debug)]
pub struct Pod {
    pub name: String,
    pub address: String,
    /// Counts the releases before it.
    pub revision: usize,
    /// When it serves.
    pub life: Range<f64>,
}

#[derive(Clone, Debug)]
pub struct Service {
    pub workload: Workload,
    /// Requests a second.
    pub rate: f64,
    /// The share of requests that always fails.
    pub failing: f64,
    /// Of the latency, in seconds.
    pub median: f64,
    /// The length of a day, if the traffic has a daily shape.
    pub day: Option<f64>,
    pub events: Vec<Event>,
    /// The times of single further requests, which fail.
    pub failures: Vec<f64>,
    /// Single further requests, such as streams, each from its start to its end.
    pub long_requests: Vec<Range<f64>>,
    /// The target of its annotation `sextant.io/objective-availability`.
    pub objective: Option<f64>,
}

#[derive(Clone, Debug)]
pub struct Event {
    pub during: Range<f64>,
    /// The only pod that it affects.
    pub pod: Option<usize>,
    pub effect: Effect,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Effect {
    /// This share of the requests fails.
    Failing(f64),
    /// Requests take this many times as long.
    Slower(f64),
    /// There are this many times as many requests.
    Busier(f64),
}

impl App {
    /// Has the caller and the proxy that the conventions need, and no service yet.
    pub fn new(namespace: &str, conventions: &[Convention]) -> Self {
        let has = |convention| conventions.contains(&convention);
        let proxy = if has(Convention::Ingress) {
            Some(Workload::new(&format!("{namespace}-edge"), "ingress-nginx-controller", "ingress-nginx", 1))
        } else {
            has(Convention::IstioWaypoint).then(|| Workload::new(namespace, "waypoint", "waypoint", 1))
        };
        let has_caller = !has(Convention::Ingress) && !has(Convention::Messaging);
        Self {
            namespace: namespace.to_owned(),
            conventions: conventions.to_vec(),
            services: Vec::new(),
            timing: Timing::default(),
            caller: has_caller.then(|| Workload::new(namespace, "web", "web", 1)),
            // Nothing else would count the requests of the namespace.
            caller_serves: has(Convention::Database),
            proxy,
            phase: None,
        }
    }

    pub fn workloads(&self) -> impl Iterator<Item = &Workload> {
        self.services.iter().map(|service| &service.workload).chain(&self.caller).chain(&self.proxy)
    }
}

impl Workload {
    pub fn new(namespace: &str, name: &str, service: &str, replicas: usize) -> Self {
        let mut workload = Self {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            service: service.to_owned(),
            pods: Vec::new(),
        };
        for _ in 0..replicas {
            workload.add_pod(0, 0.0);
        }
        workload
    }

    /// Replaces the pods, `step` seconds apart. Returns the index of each old pod with that of its successor.
    pub fn release(&mut self, time: f64, step: f64) -> Vec<(usize, usize)> {
        let running =
            Vec::from_iter((0..self.pods.len()).filter(|pod| self.pods[*pod].life.end.is_infinite()));
        let mut replaced = Vec::new();
        for (turn, old) in running.into_iter().enumerate() {
            let time = time + step * turn as f64;
            self.pods[old].life.end = time;
            replaced.push((old, self.pods.len()));
            self.add_pod(self.pods[old].revision + 1, time);
        }
        replaced
    }

    fn add_pod(&mut self, revision: usize, start: f64) {
        let seed = hash(&format!("{}/{}/{}", self.namespace, self.name, self.pods.len()));
        let [a, b, c, ..] = seed.to_le_bytes();
        self.pods.push(Pod {
            name: format!(
                "{}-{}",
                self.replica_set(revision),
                suffix(seed, b"bcdfghjklmnpqrstvwxz2456789", 5)
            ),
            address: format!("10.{a}.{b}.{c}"),
            revision,
            life: start..f64::INFINITY,
        });
    }

    pub fn template_hash(&self, revision: usize) -> String {
        suffix(hash(&format!("{}/{revision}", self.name)), b"456789bcdf", 10)
    }

    pub fn replica_set(&self, revision: usize) -> String {
        format!("{}-{}", self.name, self.template_hash(revision))
    }

    pub fn host(&self) -> String {
        format!("{}.{}.svc.cluster.local", self.service, self.namespace)
    }
}

impl Pod {
    /// The tag of its image.
    pub fn version(&self) -> String {
        format!("1.{}.0", self.revision)
    }

    pub fn node(&self) -> String {
        format!("node-{}", hash(&self.name) % 3)
    }
}

impl Service {
    pub fn new(workload: Workload, rate: f64, median: f64) -> Self {
        Self {
            workload,
            rate,
            failing: 0.0,
            median,
            day: None,
            events: Vec::new(),
            failures: Vec::new(),
            long_requests: Vec::new(),
            objective: None,
        }
    }

    /// Adds an event that affects all pods.
    pub fn suffer(&mut self, during: Range<f64>, effect: Effect) {
        self.events.push(Event { during, pod: None, effect });
    }
}

pub(crate) fn hash(text: &str) -> u64 {
    xxhash_rust::xxh3::xxh3_64(text.as_bytes())
}

fn suffix(seed: u64, alphabet: &[u8], length: u32) -> String {
    let base = alphabet.len() as u64;
    (0..length).map(|place| char::from(alphabet[(seed / base.pow(place) % base) as usize])).collect()
}
