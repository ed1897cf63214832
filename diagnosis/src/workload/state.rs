//! Reads the readiness, the restarts and the usage of workloads from the metrics of Kubernetes.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use serde::Serialize;
use sextant_changes::params::rfc3339;
use sextant_model::Labels;
use sextant_sources::MUTED_WORKLOADS;

use super::{
    filter::{Filter, label, union},
    inventory::{Detail, Inventory},
    owners::{Id, OWNED, controller_of},
};
use crate::{Result, SECOND};

const POD: &str = "cluster, namespace, pod";
const CONTAINERS: &str = r#"container!~"|POD""#;
/// The kind, its label, and the metrics of its desired and its ready pods.
const CONTROLLERS: [(&str, &str, [&str; 2]); 3] = [
    ("Deployment", "deployment", ["spec_replicas", "status_replicas_available"]),
    ("StatefulSet", "statefulset", ["replicas", "status_replicas_ready"]),
    ("DaemonSet", "daemonset", ["status_desired_number_scheduled", "status_number_ready"]),
];

/// As of the end of the range.
#[derive(Clone, Default)]
pub(super) struct State {
    pub desired: Option<f64>,
    pub ready: Option<f64>,
    /// In the last 15 minutes.
    pub restarts: f64,
    /// Why containers will not start by themselves, and `Failed` for such a pod without a controller.
    pub reasons: BTreeSet<String>,
    /// What is not known of it because an agent is silent.
    pub unknown: Option<String>,
    pub cpu: Option<f64>,
    pub memory: Option<f64>,
    pub schedule: Option<Schedule>,
    /// Whether its pages are turned off.
    pub is_muted: bool,
}

/// Of a CronJob.
#[derive(Clone, Default, Serialize)]
pub(super) struct Schedule {
    cron: String,
    pub suspended: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_success: Option<String>,
}

type Samples = Result<Vec<(Labels, f64)>>;

pub(super) struct States {
    pods: Samples,
    controllers: Samples,
    usage: Samples,
}

pub(super) async fn read(filter: &Filter<'_>, detail: Detail) -> States {
    let per_pod = |vector: String| format!("sum by ({POD}) (max by ({POD}, container) ({vector}))");
    let waiting =
        ["kube_pod_container_status_waiting_reason", "kube_pod_init_container_status_waiting_reason"]
            .map(|metric| filter.select(metric, r#"reason!~"ContainerCreating|PodInitializing""#) + " == 1");
    let restarts =
        ["kube_pod_container_status_restarts_total", "kube_pod_init_container_status_restarts_total"]
            .map(|metric| format!("round(increase({}[15m]) > 0)", filter.select(metric, "")));
    let ready = filter.select("kube_pod_status_ready", r#"condition="true""#);
    let silent = |scopes: &str| {
        let of_cluster = Filter { namespace: String::new(), ..filter.clone() };
        of_cluster.select("sextant_silent_since_seconds", &format!(r#"scope=~"{scopes}""#))
    };
    let on_silent_node =
        format!("{} and on (cluster, node) {}", filter.select("kube_pod_info", ""), silent("node"));
    let pods = union([
        ("phase", format!("group by ({POD}, phase) ({} == 1)", filter.select("kube_pod_status_phase", ""))),
        ("unready", format!("max by ({POD}) ({ready}) == 0")),
        ("waiting", format!("group by ({POD}, reason) ({})", waiting.join(" or "))),
        ("restarts", per_pod(restarts.join(" or "))),
        ("silent", format!("group by ({POD}, node) ({on_silent_node})")),
        ("unwatched", format!("group by (cluster) ({})", silent("objects|cluster"))),
    ]);
    let of = |name: &str, metric: &str| {
        format!(
            "max by (cluster, namespace, {name}) ({})",
            filter.select(&format!("kube_{name}_{metric}"), "")
        )
    };
    let mut controllers = Vec::new();
    for (_, name, [desired, ready]) in CONTROLLERS {
        controllers.extend([("desired", of(name, desired)), ("ready", of(name, ready))]);
    }
    for [_, name, _] in &OWNED[..2] {
        let desired = of(name, "spec_replicas") + " > 0";
        controllers.extend([
            ("ready", format!("{} and {desired}", of(name, "status_ready_replicas"))),
            ("desired", desired),
        ]);
    }
    controllers.extend([
        (
            "cron",
            format!(
                "group by (cluster, namespace, cronjob, schedule) ({})",
                filter.select("kube_cronjob_info", "")
            ),
        ),
        ("suspended", of("cronjob", "spec_suspend") + " == 1"),
        ("success", of("cronjob", "status_last_successful_time")),
        (
            "muted",
            format!("group by (cluster, namespace, workload) ({})", filter.select(MUTED_WORKLOADS, "")),
        ),
    ]);
    let controllers = union(controllers);
    let usage = union([
        (
            "cpu",
            per_pod(format!("rate({}[5m])", filter.select("container_cpu_usage_seconds_total", CONTAINERS))),
        ),
        ("memory", per_pod(filter.select("container_memory_working_set_bytes", CONTAINERS))),
    ]);
    States {
        pods: filter.instant(&pods).await,
        controllers: filter.instant(&controllers).await,
        usage: if detail == Detail::Usage { filter.instant(&usage).await } else { Ok(Vec::new()) },
    }
}

impl States {
    pub(super) fn add_to(self, inventory: &mut Inventory) {
        let pods = inventory.for_health(self.pods, "the state of the pods");
        let usage = inventory.for_figures(self.usage, "the usage of CPU and memory");
        let unready = pods.iter().filter(|(labels, _)| label(labels, "part") == "unready");
        let unready: HashSet<_> = unready.map(|(labels, _)| pod_of(labels)).collect();
        let unwatched = pods.iter().filter(|(labels, _)| label(labels, "part") == "unwatched");
        inventory.unwatched = unwatched.map(|(labels, _)| label(labels, "cluster").to_owned()).collect();
        let Inventory { entries, pods: owners, .. } = &mut *inventory;
        for (labels, value) in pods.iter().chain(&usage) {
            let pod @ [cluster, namespace, name] = pod_of(labels);
            let mut namesakes = owners.get(name).into_iter().flatten();
            let Some(id) = namesakes.find(|id| id.cluster == cluster && id.namespace == namespace) else {
                continue;
            };
            let Some(state) = entries.get_mut(id).map(|entry| &mut entry.state) else { continue };
            match label(labels, "part") {
                "phase" => {
                    let phase = label(labels, "phase");
                    *state.desired.get_or_insert(0.0) += f64::from(!matches!(phase, "Succeeded" | "Failed"));
                    *state.ready.get_or_insert(0.0) +=
                        f64::from(phase == "Running" && !unready.contains(&pod));
                    if phase == "Failed" && id.kind == "Pod" {
                        state.reasons.insert(phase.to_owned());
                    }
                }
                "waiting" => drop(state.reasons.insert(label(labels, "reason").to_owned())),
                "restarts" => state.restarts += value,
                "silent" => {
                    state.unknown = Some(format!("nothing is known of node {}", label(labels, "node")))
                }
                "cpu" => *state.cpu.get_or_insert(0.0) += value,
                "memory" => *state.memory.get_or_insert(0.0) += value,
                _ => {}
            }
        }
        let controllers = inventory.for_health(self.controllers, "the state of the controllers");
        add_controllers(inventory, &controllers);
    }
}

/// A controller's own counts replace those of its pods. A workload that states none has the sums of its ReplicaSets.
fn add_controllers(inventory: &mut Inventory, samples: &[(Labels, f64)]) {
    let (mut counts, mut muted) = (BTreeMap::<_, f64>::new(), Vec::new());
    for (labels, value) in samples {
        let part = label(labels, "part");
        let stated =
            CONTROLLERS.iter().find_map(|(kind, name, _)| Some(Id::at(labels, kind, labels.get(name)?)));
        let owner = || controller_of(labels).map(|controller| inventory.controllers.workload_of(&controller));
        if let Some(id) = stated.or_else(|| owner().filter(|id| id.kind != "Deployment")) {
            *counts.entry((id, part)).or_default() += value;
        } else if let Some(name) = labels.get("cronjob") {
            let entry = inventory.entries.entry(Id::at(labels, "CronJob", name)).or_default();
            let schedule = entry.state.schedule.get_or_insert_default();
            entry.runs_jobs = true;
            match part {
                "cron" => label(labels, "schedule").clone_into(&mut schedule.cron),
                "suspended" => schedule.suspended = true,
                _ => schedule.last_success = Some(rfc3339((*value as i64).saturating_mul(SECOND))),
            }
        } else if part == "muted" {
            muted.push(Id::at(labels, "", label(labels, "workload")));
        }
    }
    for ((id, part), count) in counts {
        let entry = inventory.entries.entry(id).or_default();
        entry.runs_jobs = false;
        *if part == "desired" { &mut entry.state.desired } else { &mut entry.state.ready } = Some(count);
    }
    let muted = HashSet::<_>::from_iter(muted.iter().map(|id| [&id.cluster, &id.namespace, &id.name]));
    for (id, entry) in &mut inventory.entries {
        entry.state.is_muted = muted.contains(&[&id.cluster, &id.namespace, &id.name]);
    }
}

fn pod_of(labels: &Labels) -> [&str; 3] {
    ["cluster", "namespace", "pod"].map(|name| label(labels, name))
}
