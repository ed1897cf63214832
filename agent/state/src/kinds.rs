//! The supported kinds, and the families that several of them have. Names, labels and values follow kube-state-metrics 2.20.

mod batch;
mod cluster;
mod network;
mod objectives;
mod pod;
mod storage;
mod workloads;

use serde_json::Value;

use crate::rule::{Family, Kind, Output, Rule::*, each, text};

pub const KINDS: &[Kind] = &[
    cluster::SIGNING_REQUEST,
    storage::CONFIG_MAP,
    workloads::CONTROLLER_REVISION,
    batch::CRON_JOB,
    workloads::DAEMON_SET,
    workloads::DEPLOYMENT,
    network::ENDPOINTS,
    network::ENDPOINT_SLICE,
    workloads::AUTOSCALER,
    network::INGRESS,
    batch::JOB,
    cluster::LEASE,
    cluster::LIMIT_RANGE,
    cluster::NAMESPACE,
    network::NETWORK_POLICY,
    cluster::NODE,
    storage::CLAIM,
    storage::VOLUME,
    workloads::DISRUPTION_BUDGET,
    pod::POD,
    workloads::REPLICA_SET,
    workloads::REPLICATION_CONTROLLER,
    cluster::QUOTA,
    storage::SECRET,
    network::SERVICE,
    workloads::STATEFUL_SET,
    storage::STORAGE_CLASS,
    storage::ATTACHMENT,
];

const NAME: &str = "metadata.name";
const UID: (&str, &str) = ("uid", "metadata.uid");

const INFO: Family = Family("_info", One, "The object exists.");
const LABELS: Family = Family("_labels", AllowedLabels, "The object's allowed labels.");
const ANNOTATIONS: Family = Family("_annotations", AllowedAnnotations, "The object's allowed annotations.");
const CREATED: Family = Family("_created", Time("metadata.creationTimestamp"), "Creation time.");
const DELETION: Family = Family(
    "_deletion_timestamp",
    Time("metadata.deletionTimestamp"),
    "When the object is due to be deleted.",
);
const VERSION: Family =
    Family("_metadata_resource_version", Optional("metadata.resourceVersion"), "The resource version.");
const GENERATION: Family =
    Family("_metadata_generation", Count("metadata.generation"), "The generation of the spec.");
const OBSERVED: Family = Family(
    "_status_observed_generation",
    Count("status.observedGeneration"),
    "The last generation that the controller has seen.",
);
const CONDITIONS: Family = Family(
    "_status_condition",
    Each("status.conditions", &[("condition", "type")], &Status("status")),
    "The status of each condition.",
);
const OWNER: Family = Family("_owner", Custom(owners_and_controller), "The object's owners.");

/// Requires a supported resource, or `*`.
pub fn check_name(name: &str) -> Result<(), String> {
    let names: Vec<_> = KINDS.iter().map(|kind| kind.plural).collect();
    match name == "*" || names.contains(&name) {
        true => Ok(()),
        false => Err(format!("unknown resource {name:?}; the resources are {}", names.join(", "))),
    }
}

/// The kinds in a list such as `pods,nodes` or `*,-secrets`. Exclusions alone imply `*`.
pub fn select(list: &str) -> Result<Vec<&'static Kind>, String> {
    let names: Vec<_> = list.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
    names.iter().try_for_each(|name| check_name(name.strip_prefix('-').unwrap_or(name)))?;
    let is_all = names.contains(&"*") || names.iter().all(|name| name.starts_with('-'));
    let is_excluded = |plural| names.iter().any(|name| name.strip_prefix('-') == Some(plural));
    Ok(KINDS.iter().filter(|k| (is_all || names.contains(&k.plural)) && !is_excluded(k.plural)).collect())
}

fn owners_and_controller(object: &Value, out: &mut Output<'_>) {
    owners(object, out, true);
}

/// An object without owners has one series without their labels.
fn owners(object: &Value, out: &mut Output<'_>, with_controller: bool) {
    let owners = each(object, "metadata.ownerReferences");
    out.add(&[], owners.is_empty().then_some(1.0));
    for owner in owners {
        let flag = if with_controller { (owner["controller"] == true).to_string() } else { String::new() };
        let (kind, name) = (text(owner, "kind"), text(owner, "name"));
        out.add(&[("owner_kind", &kind), ("owner_name", &name), ("owner_is_controller", &flag)], 1.0);
    }
}
