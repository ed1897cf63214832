//! Finds the workload behind the address of a pod or a Service.
//!
//! Each node watches the Services, as kube-proxy does. Watching all pods would cost nodes × pods, so those of other nodes are looked up
//! when they are first seen, at a limited rate.

use std::{
    collections::{BTreeSet, HashMap},
    future::pending,
    net::IpAddr,
    task::Poll,
    time::{Duration, Instant},
};

use futures::StreamExt;
use kube::{api::ListParams, core::Request};
use parking_lot::Mutex;
use serde_json::{Value, json};
use sextant_agent_source::{Cluster, Context, PodInfo, Pods, Resource, Selector, WatchEvent, within};
use sextant_kubernetes::{items, text};
use tokio::sync::Notify;

use crate::identity::{service_of_pod, service_of_spec};

const ADDRESSES_MAX: usize = 16_384;
const LOOKUP_PAUSE: Duration = Duration::from_millis(200);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// An address may pass to another pod.
const KEPT: Duration = Duration::from_secs(300);
/// A pod runs before its address is reported. So requests wait for this many lookups, which start a second apart and back off.
const FIRST_LOOKUPS: u32 = 3;

/// A namespace and a service name.
type Name = (String, String);

struct Service {
    name: Name,
    /// Of its pods. It may be empty.
    selector: String,
}

struct Address {
    name: Option<Name>,
    misses: u32,
    expires: Instant,
}

#[derive(Default)]
struct State {
    services: HashMap<IpAddr, Service>,
    addresses: HashMap<IpAddr, Address>,
    wanted: BTreeSet<IpAddr>,
}

pub(super) struct Peers {
    cluster: Option<Cluster>,
    pods: Option<Pods>,
    state: Mutex<State>,
    wakeup: Notify,
}

impl Peers {
    pub fn new(context: &Context) -> Self {
        let (cluster, pods) = (context.cluster.clone(), context.pods.clone());
        Self { cluster, pods, state: Mutex::default(), wakeup: Notify::new() }
    }

    /// `Pending` while the API server is being asked.
    pub fn at(&self, ip: IpAddr) -> Poll<Option<Name>> {
        let Some(pods) = self.pods.as_ref().filter(|_| !ip.is_loopback()) else { return Poll::Ready(None) };
        if let Some(pod) = pods.find(|pod| pod.is_active && pod.ips.contains(&ip)) {
            return Poll::Ready(Some(name_of(&pod)));
        }
        let state = &mut *self.state.lock();
        // Clients on the internet must not use up the lookups.
        let may_be_pod =
            || is_private(ip) || pods.find(|pod| pod.ips.iter().any(|own| are_near(*own, ip))).is_some();
        if self.cluster.is_none() || !(state.services.contains_key(&ip) || may_be_pod()) {
            return Poll::Ready(None);
        }
        let known = state.addresses.get(&ip);
        if known.is_none_or(|known| known.expires <= Instant::now()) && state.wanted.len() < ADDRESSES_MAX {
            state.wanted.insert(ip);
            self.wakeup.notify_one();
        }
        match known {
            // A connection keeps its peer's name, so an outdated one is worse than none.
            Some(known) if known.name.is_some() && known.expires > Instant::now() => {
                Poll::Ready(known.name.clone())
            }
            Some(known) if known.misses >= FIRST_LOOKUPS => Poll::Ready(None),
            _ => Poll::Pending,
        }
    }

    /// Never returns.
    pub async fn run(&self) {
        let Some(cluster) = &self.cluster else { return pending().await };
        tokio::join!(self.watch_services(cluster), self.look_up_wanted(cluster));
    }

    async fn watch_services(&self, cluster: &Cluster) {
        let mut events = cluster.watch(&Resource::new("v1", "Service", "services"), &Selector::default());
        let mut listed = HashMap::new();
        while let Some(event) = events.next().await {
            let state = &mut *self.state.lock();
            match event {
                WatchEvent::Listing => listed.clear(),
                WatchEvent::Listed(service) => listed.extend(addresses_of(&service)),
                WatchEvent::ListDone => state.services = std::mem::take(&mut listed),
                WatchEvent::Applied(service) => {
                    for (ip, service) in addresses_of(&service) {
                        state.addresses.remove(&ip);
                        state.services.insert(ip, service);
                    }
                }
                WatchEvent::Deleted(service) => {
                    addresses_of(&service).for_each(|(ip, _)| _ = state.services.remove(&ip));
                }
                WatchEvent::Failed(error) => tracing::warn!(error.message, "cannot watch Services"),
            }
        }
    }

    async fn look_up_wanted(&self, cluster: &Cluster) {
        loop {
            let wanted: Vec<_> = self.state.lock().wanted.iter().copied().collect();
            if wanted.is_empty() {
                self.wakeup.notified().await;
            }
            for ip in wanted {
                let name = self.look_up(cluster, ip).await;
                self.remember(ip, name);
                tokio::time::sleep(LOOKUP_PAUSE).await;
            }
        }
    }

    fn remember(&self, ip: IpAddr, name: Option<Name>) {
        let (state, now) = (&mut *self.state.lock(), Instant::now());
        let misses =
            if name.is_some() { 0 } else { state.addresses.get(&ip).map_or(0, |known| known.misses) + 1 };
        let kept = if name.is_some() { KEPT } else { KEPT.min(Duration::from_millis(500 << misses.min(16))) };
        if state.addresses.len() >= ADDRESSES_MAX {
            state.addresses.retain(|_, known| known.expires > now);
        }
        state.addresses.insert(ip, Address { name, misses, expires: now + kept });
        state.wanted.remove(&ip);
    }

    /// A Service gets the name of its pods, which is the name of their own spans.
    async fn look_up(&self, cluster: &Cluster, ip: IpAddr) -> Option<Name> {
        let service =
            self.state.lock().services.get(&ip).map(|found| (found.name.clone(), found.selector.clone()));
        match service {
            Some((name, selector)) if selector.is_empty() => Some(name),
            Some((name, selector)) => {
                let path = format!("/api/v1/namespaces/{}/pods", name.0);
                let pods = list(cluster, path, ListParams::default().labels(&selector).limit(1)).await;
                Some(pods.first().map_or(name, name_of))
            }
            None => {
                // Any version will do, so the API server answers from its cache.
                let params = ListParams::default().fields(&format!("status.podIP={ip}")).match_any();
                let pods = list(cluster, "/api/v1/pods".into(), params).await;
                pods.iter().filter(|pod| pod.ips.contains(&ip)).max_by_key(|pod| pod.is_active).map(name_of)
            }
        }
    }
}

async fn list(cluster: &Cluster, path: String, params: ListParams) -> Vec<PodInfo> {
    let Ok(request) = Request::new(path).list(&params) else { return Vec::new() };
    match within(LOOKUP_TIMEOUT, cluster.client.request::<Value>(request)).await {
        Ok(list) => {
            let pod = |item: &Value| {
                // The items of a list lack their kind.
                let (metadata, spec, status) = (&item["metadata"], &item["spec"], &item["status"]);
                PodInfo::of(&json!({"kind": "Pod", "metadata": metadata, "spec": spec, "status": status}))
            };
            items(&list, "/items").iter().map(pod).collect()
        }
        Err(error) => {
            tracing::warn!(error.message, "cannot look up the pod of a peer");
            Vec::new()
        }
    }
}

fn name_of(pod: &PodInfo) -> Name {
    let specified = pod.containers.iter().find_map(|container| service_of_spec(pod, container));
    (pod.namespace.clone(), specified.unwrap_or_else(|| service_of_pod(pod)).to_owned())
}

fn addresses_of(service: &Value) -> impl Iterator<Item = (IpAddr, Service)> {
    let labels = service["spec"]["selector"].as_object().into_iter().flatten();
    let labels: Vec<_> =
        labels.map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or(""))).collect();
    let name = (text(service, "/metadata/namespace").to_owned(), text(service, "/metadata/name").to_owned());
    let ips = items(service, "/spec/clusterIPs").iter().filter_map(|ip| ip.as_str()?.parse().ok());
    ips.map(move |ip| (ip, Service { name: name.clone(), selector: labels.join(",") }))
}

fn is_private(ip: IpAddr) -> bool {
    match ip {
        // The second is the shared address space, 100.64.0.0/10.
        IpAddr::V4(ip) => ip.is_private() || ip.to_bits() >> 22 == 0x191,
        IpAddr::V6(ip) => ip.is_unique_local(),
    }
}

fn are_near(first: IpAddr, second: IpAddr) -> bool {
    match (first, second) {
        (IpAddr::V4(first), IpAddr::V4(second)) => first.octets()[0] == second.octets()[0],
        (IpAddr::V6(first), IpAddr::V6(second)) => first.octets()[..4] == second.octets()[..4],
        _ => false,
    }
}
