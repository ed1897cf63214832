//! Limits a job of the cluster agent to the pods of one node.
//!
//! Node agents must not watch all Endpoints. Those of a DaemonSet list every node and change with each of its pods, so the traffic
//! of a rollout would grow with the cube of the nodes.

use std::collections::{BTreeMap, BTreeSet};

use sextant_agent_source::Selector;
use sextant_model::Labels;

use super::ClusterJobs;
use crate::{
    discovery::{
        Discovery,
        kubernetes::{Filter, Kind, KubernetesSd, Store, Watch, selected_pods},
    },
    scrape::JobSpec,
};

/// Namespaces, each with the Services whose endpoints must be watched because they have no selector.
pub(super) type Places = BTreeMap<String, Vec<String>>;

/// The Services that may lead to a pod of this node.
#[derive(Default)]
pub(super) struct Services {
    /// The node's pods, and then the Services of each namespace.
    stores: Vec<Store>,
    /// The namespace and labels of each, and its name if it has no selector.
    local: Vec<(String, Labels, Option<String>)>,
}

impl Services {
    pub async fn find(jobs: &ClusterJobs, namespaces: BTreeSet<&String>) -> Self {
        let Some(node) = jobs.settings.own_node().filter(|_| !namespaces.is_empty()) else {
            return Self::default();
        };
        let services = namespaces.into_iter().map(|namespace| {
            let selector = Selector { namespace: namespace.clone(), ..Selector::default() };
            Watch { selector, ..Watch::all(Kind::Service) }
        });
        let watches = [Watch::all(Kind::Pod).on_node(Some(node))].into_iter().chain(services);
        let stores = watches.map(|watch| jobs.agent.discoverer().watch(watch)).collect();
        let mut found = Self { stores, local: Vec::new() };
        jobs.settled(|| found.stores.iter().map(|store| store.status()).collect()).await;
        for store in &found.stores[1..] {
            let (services, pods) = (store.value(), found.stores[0].value());
            for ((namespace, name), service) in services.iter() {
                // The operator's Service for kubelets lists every node, and no pod.
                let is_manual = service.selector().is_none() && !service.is_of_kubelets();
                let has_node = service.is_of_kubelets() && jobs.settings.prefers_monitors();
                if is_manual || has_node || selected_pods(service, &pods).next().is_some() {
                    found.local.push((
                        namespace.clone(),
                        service.labels.clone(),
                        is_manual.then(|| name.clone()),
                    ));
                }
            }
        }
        found
    }

    pub fn places(&self, namespaces: &BTreeSet<String>, filter: &Filter) -> Places {
        let mut places = Places::new();
        for (namespace, labels, manual) in &self.local {
            if namespaces.contains(namespace) && filter.matches(labels) {
                places.entry(namespace.clone()).or_default().extend(manual.clone());
            }
        }
        places
    }
}

/// It changes nothing on the cluster's side.
pub(super) fn confine(jobs: &ClusterJobs, spec: &mut JobSpec, places: &Places) {
    let Some(node) = jobs.settings.own_node() else { return };
    let mut local = Vec::new();
    for discovery in spec.discoveries.drain(..) {
        let Discovery::Kubernetes(mut sd) = discovery else { continue };
        sd.node = Some(node.to_owned());
        if matches!(sd.role, Kind::Pod | Kind::Node) {
            local.push(*sd);
            continue;
        }
        let chosen = sd.namespaces(Some(&jobs.cluster));
        for (namespace, manual) in places.iter().filter(|(name, _)| chosen == [""] || chosen.contains(name)) {
            let sd =
                KubernetesSd { namespaces: vec![namespace.clone()], own_namespace: false, ..*sd.clone() };
            local.extend(manual.iter().map(|service| of_service(sd.clone(), service)));
            local.push(KubernetesSd { is_derived: true, ..sd });
        }
    }
    spec.discoveries.extend(local.into_iter().map(|sd| Discovery::Kubernetes(Box::new(sd))));
}

fn of_service(mut sd: KubernetesSd, service: &str) -> KubernetesSd {
    sd.lists_kubelets = false;
    let given = sd.selectors.iter().position(|(kind, _)| *kind == sd.role);
    let mut selector = given.map(|index| sd.selectors.remove(index).1).unwrap_or_default();
    let (conditions, key) = match sd.role {
        Kind::Endpoints => (&mut selector.fields, "metadata.name"),
        _ => (&mut selector.labels, "kubernetes.io/service-name"),
    };
    *conditions = format!("{key}={service},{conditions}").trim_end_matches(',').to_owned();
    sd.selectors.push((sd.role, selector));
    sd
}
