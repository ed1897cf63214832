//! Pods and their containers.

use serde_json::Value;

use super::{ANNOTATIONS, CREATED, DELETION, LABELS, NAME, OWNER, UID};
use crate::rule::{
    Family, Kind, LabelPaths, Output,
    Rule::{self, *},
    at, each, seconds, text,
};

const CONTAINER: LabelPaths = &[("container", "name")];
const REASON: LabelPaths = &[("reason", "reason")];
const WAITING_REASON: Rule = Info("state.waiting.reason", &[("reason", "")]);
const STARTED: Rule = Custom(|status, out| {
    out.apply(&Time("state.running.startedAt"), status);
    out.apply(&Time("state.terminated.startedAt"), status);
});
const TRUE_SINCE: Rule = Custom(|condition, out| {
    if condition["status"] == "True" {
        out.apply(&Time("lastTransitionTime"), condition);
    }
});

const fn containers(rule: &'static Rule) -> Rule {
    Each("status.containerStatuses", CONTAINER, rule)
}

const fn init_containers(rule: &'static Rule) -> Rule {
    Each("status.initContainerStatuses", CONTAINER, rule)
}

const fn on_node(rule: &'static Rule) -> Rule {
    Each("spec", &[("node", "nodeName")], rule)
}

#[rustfmt::skip]
pub const POD: Kind = Kind {
    api_version: "v1", kind: "Pod", plural: "pods", prefix: "kube_pod", identity: &[("pod", NAME), UID],
    families: &[
        LABELS, ANNOTATIONS, CREATED, DELETION, OWNER,
        Family("_info", Custom(info), "The pod's node, addresses and controller."),
        Family("_ips", Custom(ips), "The pod's addresses."),
        Family("_probe_path", Custom(probe_paths), "The paths that the kubelet's HTTP probes request."),
        Family("_start_time", Time("status.startTime"), "When the kubelet accepted the pod."),
        Family("_completion_time", Custom(completion_time), "When the last of the terminated containers ended."),
        Family("_restart_policy", Info("", &[("type", "spec.restartPolicy")]), "The restart policy."),
        Family("_service_account", Info("", &[("service_account", "spec.serviceAccountName")]), "The service account."),
        Family("_scheduler", Info("", &[("name", "spec.schedulerName")]), "The scheduler."),
        Family("_runtimeclass_name_info", Info("spec.runtimeClassName", &[("runtimeclass_name", "")]), "The runtime class."),
        Family("_overhead_cpu_cores", Quantity("spec.overhead.cpu"), "CPU overhead of the runtime."),
        Family("_overhead_memory_bytes", Quantity("spec.overhead.memory"), "Memory overhead of the runtime."),
        Family("_tolerations", Info("spec.tolerations", &[
            ("key", "key"), ("operator", "operator"), ("value", "value"), ("effect", "effect"), ("toleration_seconds", "tolerationSeconds"),
        ]), "The taints that the pod tolerates."),
        Family("_spec_volumes_persistentvolumeclaims_info", Custom(|pod, out| claims(pod, out, &One)), "The claims that the pod mounts."),
        Family("_spec_volumes_persistentvolumeclaims_readonly", Custom(|pod, out| claims(pod, out, &Count("persistentVolumeClaim.readOnly"))), "Whether a claim is mounted read-only."),

        Family("_status_phase", States("phase", "status.phase", &["Pending", "Running", "Succeeded", "Failed", "Unknown"]), "The phase."),
        Family("_status_qos_class", States("qos_class", "status.qosClass", &["BestEffort", "Burstable", "Guaranteed"]), "The quality of service class."),
        Family("_status_reason", Custom(reasons), "Why the pod was stopped or is held back."),
        Family("_status_disruption_reason", Condition("DisruptionTarget", &Custom(disruption)), "Why the pod is being disrupted."),
        Family("_status_ready", Condition("Ready", &Status("condition")), "Whether the pod is ready."),
        Family("_status_scheduled", Condition("PodScheduled", &Status("condition")), "Whether the pod has a node."),
        Family("_status_ready_time", Condition("Ready", &TRUE_SINCE), "When the pod became ready."),
        Family("_status_container_ready_time", Condition("ContainersReady", &TRUE_SINCE), "When all containers became ready."),
        Family("_status_initialized_time", Condition("Initialized", &TRUE_SINCE), "When the init containers finished."),
        Family("_status_scheduled_time", Condition("PodScheduled", &TRUE_SINCE), "When the pod got a node."),
        Family("_status_unschedulable", Condition("PodScheduled", &Custom(|c, out| if_false(c, out, &One))), "The scheduler found no node."),
        Family("_status_unscheduled_time", Condition("PodScheduled", &Custom(|c, out| if_false(c, out, &Time("lastTransitionTime")))), "When the scheduler first found no node."),

        Family("_container_info", Custom(|pod, out| images(pod, out, false)), "A container's image and ID."),
        Family("_container_resource_requests", on_node(&Each("containers", CONTAINER, &Resources("resources.requests"))), "A container's resource requests."),
        Family("_container_resource_limits", on_node(&Each("containers", CONTAINER, &Resources("resources.limits"))), "A container's resource limits."),
        Family("_container_state_started", containers(&STARTED), "When a container started."),
        Family("_container_status_ready", containers(&Count("ready")), "Whether a container is ready."),
        Family("_container_status_restarts_total", containers(&Count("restartCount")), "Restarts of a container."),
        Family("_container_status_running", containers(&Has("state.running")), "Whether a container is running."),
        Family("_container_status_waiting", containers(&Has("state.waiting")), "Whether a container is waiting."),
        Family("_container_status_waiting_reason", containers(&WAITING_REASON), "Why a container is waiting."),
        Family("_container_status_terminated", containers(&Has("state.terminated")), "Whether a container has ended."),
        Family("_container_status_terminated_reason", containers(&Info("state.terminated", REASON)), "Why a container ended."),
        Family("_container_status_last_terminated_reason", containers(&Info("lastState.terminated", REASON)), "Why a container's previous run ended."),
        Family("_container_status_last_terminated_exitcode", containers(&Optional("lastState.terminated.exitCode")), "The exit code of a container's previous run."),
        Family("_container_status_last_terminated_timestamp", containers(&Time("lastState.terminated.finishedAt")), "When a container's previous run ended."),

        Family("_init_container_info", Custom(|pod, out| images(pod, out, true)), "An init container's image and ID."),
        Family("_init_container_resource_requests", on_node(&Each("initContainers", CONTAINER, &Resources("resources.requests"))), "An init container's resource requests."),
        Family("_init_container_resource_limits", on_node(&Each("initContainers", CONTAINER, &Resources("resources.limits"))), "An init container's resource limits."),
        Family("_init_container_state_started", init_containers(&STARTED), "When an init container started."),
        Family("_init_container_status_ready", init_containers(&Count("ready")), "Whether an init container is ready."),
        Family("_init_container_status_restarts_total", init_containers(&Count("restartCount")), "Restarts of an init container."),
        Family("_init_container_status_running", init_containers(&Has("state.running")), "Whether an init container is running."),
        Family("_init_container_status_waiting", init_containers(&Has("state.waiting")), "Whether an init container is waiting."),
        Family("_init_container_status_waiting_reason", init_containers(&WAITING_REASON), "Why an init container is waiting."),
        Family("_init_container_status_terminated", init_containers(&Has("state.terminated")), "Whether an init container has ended."),
        Family("_init_container_status_terminated_reason", init_containers(&Info("state.terminated", REASON)), "Why an init container ended."),
        Family("_init_container_status_last_terminated_reason", init_containers(&Info("lastState.terminated", REASON)), "Why an init container's previous run ended."),
        Family("_init_container_status_last_terminated_exitcode", init_containers(&Optional("lastState.terminated.exitCode")), "The exit code of an init container's previous run."),
        Family("_init_container_status_last_terminated_timestamp", init_containers(&Time("lastState.terminated.finishedAt")), "When an init container's previous run ended."),
    ],
};

fn info(pod: &Value, out: &mut Output<'_>) {
    const FIELDS: LabelPaths = &[
        ("host_ip", "status.hostIP"),
        ("pod_ip", "status.podIP"),
        ("node", "spec.nodeName"),
        ("priority_class", "spec.priorityClassName"),
    ];
    let controller = each(pod, "metadata.ownerReferences").iter().find(|owner| owner["controller"] == true);
    let of_controller = |field| controller.map(|owner| text(owner, field)).unwrap_or_default();
    let labels = [
        ("created_by_kind", of_controller("kind")),
        ("created_by_name", of_controller("name")),
        ("host_network", (pod["spec"]["hostNetwork"] == true).to_string()),
    ];
    out.with(&labels, |out| out.apply(&Info("", FIELDS), pod));
}

fn probe_paths(pod: &Value, out: &mut Output<'_>) {
    for container in each(pod, "spec.containers").iter().chain(each(pod, "spec.initContainers")) {
        for probe in ["livenessProbe", "readinessProbe", "startupProbe"] {
            if let Some(path) = at(&container[probe], "httpGet.path").as_str() {
                // A query may hold a secret.
                out.add(&[("path", path.split_once('?').map_or(path, |(path, _)| path))], 1.0);
            }
        }
    }
}

fn ips(pod: &Value, out: &mut Output<'_>) {
    for ip in each(pod, "status.podIPs").iter().map(|entry| text(entry, "ip")) {
        out.add(&[("ip", &ip), ("ip_family", if ip.contains(':') { "6" } else { "4" })], 1.0);
    }
}

fn completion_time(pod: &Value, out: &mut Output<'_>) {
    let statuses = each(pod, "status.containerStatuses").iter();
    let last = statuses.filter_map(|status| seconds(status, "state.terminated.finishedAt")).max();
    out.add(&[], last.filter(|last| *last > 0).map(|last| last as f64));
}

fn claims(pod: &Value, out: &mut Output<'_>, rule: &Rule) {
    for volume in each(pod, "spec.volumes") {
        let (name, is_ephemeral) = (text(volume, "name"), volume["ephemeral"].is_object());
        let claim = match is_ephemeral {
            true => format!("{}-{name}", text(pod, NAME)),
            false => text(volume, "persistentVolumeClaim.claimName"),
        };
        if !claim.is_empty() {
            let labels =
                [("volume", name), ("persistentvolumeclaim", claim), ("ephemeral", is_ephemeral.to_string())];
            out.with(&labels, |out| out.apply(rule, volume));
        }
    }
}

fn reasons(pod: &Value, out: &mut Output<'_>) {
    const KNOWN: &[&str] = &[
        "Evicted",
        "NodeAffinity",
        "NodeLost",
        "PreemptionByScheduler",
        "SchedulingGated",
        "Shutdown",
        "TerminationByKubelet",
        "UnexpectedAdmissionError",
    ];
    if let Some(reason) = at(pod, "status.reason").as_str() {
        out.add(&[("reason", if KNOWN.contains(&reason) { reason } else { "Other" })], 1.0);
    }
    let conditions = each(pod, "status.conditions").iter().map(|condition| &condition["reason"]);
    let ends = each(pod, "status.containerStatuses").iter().map(|c| at(c, "state.terminated.reason"));
    for reason in conditions.chain(ends).filter_map(Value::as_str).filter(|reason| KNOWN.contains(reason)) {
        out.add(&[("reason", reason)], 1.0);
    }
}

fn disruption(condition: &Value, out: &mut Output<'_>) {
    const KNOWN: &[&str] = &[
        "DeletionByPodGC",
        "DeletionByTaintManager",
        "EvictionByEvictionAPI",
        "PreemptionByScheduler",
        "TerminationByKubelet",
    ];
    let reason = condition["reason"].as_str().filter(|reason| KNOWN.contains(reason));
    out.add(&[("reason", reason.unwrap_or("Other"))], 1.0);
}

fn if_false(condition: &Value, out: &mut Output<'_>, rule: &Rule) {
    if condition["status"] == "False" {
        out.apply(rule, condition);
    }
}

fn images(pod: &Value, out: &mut Output<'_>, is_init: bool) {
    const FIELDS: LabelPaths = &[
        ("container", "name"),
        ("image", "image"),
        ("image_id", "imageID"),
        ("container_id", "containerID"),
    ];
    let (specs, statuses) = match is_init {
        true => (each(pod, "spec.initContainers"), each(pod, "status.initContainerStatuses")),
        false => (each(pod, "spec.containers"), each(pod, "status.containerStatuses")),
    };
    for status in statuses {
        if let Some(spec) = specs.iter().find(|spec| spec["name"] == status["name"]) {
            let policy = if is_init { text(spec, "restartPolicy") } else { String::new() };
            let labels = [("image_spec", text(spec, "image")), ("restart_policy", policy)];
            out.with(&labels, |out| out.apply(&Info("", FIELDS), status));
        }
    }
}
