//! Finds the workloads that a request names: by their own name, or by that of a service, a pod, a ReplicaSet or a Job.

use std::collections::BTreeSet;

use sextant_changes::is_kind;
use sextant_server::{BadParameter, Params};

use super::{
    filter::{Filter, fits},
    inventory::{Detail, Entry, Inventory},
    names,
    owners::{self, Id, Pod},
    traffic,
};
use crate::{Result, sources::Requests};

/// These may be spelled as for kubectl.
const KINDS: [&str; 9] =
    ["Deployment", "StatefulSet", "DaemonSet", "CronJob", "Job", "ReplicaSet", "Pod", "Node", "Service"];

pub(super) struct Subject {
    /// That of the only match. Otherwise it has what the matches share, and what was requested.
    pub id: Id,
    /// The pod that the request is narrowed to, or empty.
    pub pod: String,
    /// The pods of the matches during the range.
    pub pods: BTreeSet<String>,
    pub inventory: Inventory,
    /// Each has an entry in the inventory.
    matches: BTreeSet<Id>,
}

impl Subject {
    pub(super) async fn find(filter: &Filter<'_>, params: &Params, detail: Detail) -> Result<Self> {
        let wanted = requested(filter, params)?;
        let mut inventory = Inventory::read(filter, detail).await?;
        let mut matches = in_inventory(filter, &inventory, &wanted);
        if matches.is_empty() && wanted.kind.is_empty() && wanted.environment.is_empty() {
            let sending = names::sending(filter, &inventory, &wanted.name).await;
            matches = inventory.for_figures(sending, "the pods that send spans");
        }
        let names = matches.iter().chain([&wanted]).map(|id| &*id.name);
        let pods = owners::during(filter, &owners::starting_with(names)).await;
        let mut pods = inventory.for_figures(pods, "the pods of the range");
        let mut pod = params.get("pod").unwrap_or("").to_owned();
        if matches.iter().all(|id| id.kind.is_empty()) {
            // It is a part of a workload, or its pods are gone.
            let found = BTreeSet::from_iter(
                pods.iter().filter(|pod| is_part(&wanted, pod)).map(|pod| pod.workload.clone()),
            );
            if !found.is_empty() && matches.is_empty() {
                if found.iter().any(|id| id.name != wanted.name) {
                    let all =
                        owners::during(filter, &owners::starting_with(found.iter().map(|id| &*id.name)))
                            .await;
                    pods = inventory.for_figures(all, "the pods of the range");
                }
                matches = found;
            } else if let ([service], [workload]) =
                (&Vec::from_iter(matches.clone())[..], &Vec::from_iter(found)[..])
                && !inventory.entries.contains_key(workload)
                && let Some(entry) = inventory.entries.remove(service)
            {
                inventory.entries.insert(workload.clone(), entry);
                matches = BTreeSet::from([workload.clone()]);
            }
        }
        if wanted.kind == "Pod" && matches.iter().all(|id| id.name != wanted.name) {
            pod.clone_from(&wanted.name);
        }
        for id in &matches {
            inventory.entries.entry(id.clone()).or_default();
        }
        // The name of a Job that was started by hand need not begin with its CronJob's.
        let current =
            inventory.pods.iter().filter(|(_, owners)| owners.iter().any(|id| matches.contains(id)));
        let earlier = pods.into_iter().filter(|pod| matches.contains(&pod.workload)).map(|pod| pod.name);
        let pods = earlier.chain(current.map(|(name, _)| name.clone())).collect();
        Ok(Self { id: shared(&matches, wanted), pod, pods, inventory, matches })
    }

    pub(super) fn matches(&self) -> Vec<(&Id, &Entry)> {
        self.matches.iter().filter_map(|id| self.inventory.entries.get_key_value(id)).collect()
    }

    /// The requests of the range, each once.
    pub(super) fn counted(&self) -> Vec<&Requests> {
        self.matches().into_iter().flat_map(|(_, entry)| traffic::counted(&entry.requests)).collect()
    }
}

fn requested(filter: &Filter<'_>, params: &Params) -> std::result::Result<Id, BadParameter> {
    let [workload, name, kind, environment] =
        ["workload", "name", "kind", "environment"].map(|name| params.get(name).unwrap_or(""));
    let (kind, name) = match (workload, name) {
        ("", "") => return Err(BadParameter::invalid("workload", "it is required")),
        ("", _) => (kind, name),
        (_, "") if kind.is_empty() => workload.split_once('/').unwrap_or(("", workload)),
        _ => return Err(BadParameter::invalid("workload", "it cannot be given with `name` or `kind`")),
    };
    let kind = match KINDS.into_iter().find(|known| !kind.is_empty() && is_kind(kind, known)).unwrap_or(kind)
    {
        "Node" => return Err(BadParameter::invalid("workload", "a node is no workload")),
        "Service" => "",
        other => other,
    };
    let [name, cluster, namespace, kind, environment] =
        [name, &filter.cluster, &filter.namespace, kind, environment].map(str::to_owned);
    Ok(Id { name, cluster, namespace, kind, environment })
}

/// The link of a row in the list must lead to that row alone, so an exact match is the only one.
fn in_inventory(filter: &Filter<'_>, inventory: &Inventory, wanted: &Id) -> BTreeSet<Id> {
    if inventory.entries.get(wanted).is_some_and(|entry| entry.is_listed(wanted)) {
        return BTreeSet::from([wanted.clone()]);
    }
    let named = inventory.entries.iter().filter(|(id, entry)| {
        let is_named = match &*wanted.kind {
            "" => id.name == wanted.name || entry.services().contains(&*wanted.name),
            "Pod" | "ReplicaSet" | "Job" => id.name == wanted.name && id.kind == wanted.kind,
            // Without a series about the owners of ReplicaSets, a Rollout looks like a Deployment.
            "Rollout" | "Deployment" if ["Rollout", "Deployment"].contains(&&*id.kind) => {
                id.name == wanted.name
            }
            kind => id.name == wanted.name && (id.kind.is_empty() || id.kind.eq_ignore_ascii_case(kind)),
        };
        is_named && (!id.kind.is_empty() || fits(&wanted.environment, &id.environment))
    });
    // A mere callee, a service that names no place, and a workload without an environment count only if nothing fits better.
    let ranked = Vec::from_iter(named.map(|(id, entry)| {
        let is_other_kind = !wanted.kind.is_empty() && id.kind.is_empty();
        let is_inside =
            filter.contains(&id.cluster, &id.namespace) && fits(&wanted.environment, &id.environment);
        ((!entry.is_listed(id), is_other_kind, !is_inside), id)
    }));
    let best = ranked.iter().map(|(rank, _)| *rank).min();
    ranked.into_iter().filter(|(rank, _)| Some(*rank) == best).map(|(_, id)| id.clone()).collect()
}

fn is_part(wanted: &Id, pod: &Pod) -> bool {
    let names: [[&str; 2]; 3] = [
        ["Pod", &pod.name],
        pod.controller.each_ref().map(String::as_str),
        [&pod.workload.kind, &pod.workload.name],
    ];
    let is_wanted = |[kind, name]: &[&str; 2]| *name == wanted.name && fits(&wanted.kind, kind);
    wanted.environment.is_empty() && names.iter().any(is_wanted)
}

fn shared(matches: &BTreeSet<Id>, wanted: Id) -> Id {
    let Some(first) = matches.first() else { return wanted };
    let common = |part: fn(&Id) -> &String| {
        let is_shared = matches.iter().all(|id| part(id) == part(first));
        part(if is_shared { first } else { &wanted }).clone()
    };
    Id {
        name: common(|id| &id.name),
        cluster: common(|id| &id.cluster),
        namespace: common(|id| &id.namespace),
        kind: common(|id| &id.kind),
        environment: common(|id| &id.environment),
    }
}
