//! The controllers of long-running pods, autoscalers and disruption budgets.

use serde_json::Value;

use super::{
    ANNOTATIONS, CONDITIONS, CREATED, DELETION, GENERATION, LABELS, NAME, OBSERVED, OWNER, UID,
    objectives::OBJECTIVE, owners,
};
use crate::{
    quantity,
    rule::{Family, Kind, Output, Rule::*, at, each, text},
};

const DESIRED: Family = Family("_spec_replicas", Optional("spec.replicas"), "Desired pods.");
const REPLICAS: Family = Family("_status_replicas", Count("status.replicas"), "Existing pods.");
const READY: Family = Family("_status_replicas_ready", Count("status.readyReplicas"), "Ready pods.");
const AVAILABLE: Family =
    Family("_status_replicas_available", Count("status.availableReplicas"), "Available pods.");
const UPDATED: Family =
    Family("_status_replicas_updated", Count("status.updatedReplicas"), "Pods with the latest template.");
const TERMINATING: Family =
    Family("_status_terminating_replicas", Optional("status.terminatingReplicas"), "Terminating pods.");
const FULLY_LABELED: Family = Family(
    "_status_fully_labeled_replicas",
    Count("status.fullyLabeledReplicas"),
    "Pods with all labels of the template.",
);

#[rustfmt::skip]
pub const DEPLOYMENT: Kind = Kind {
    api_version: "apps/v1", kind: "Deployment", plural: "deployments", prefix: "kube_deployment", identity: &[("deployment", NAME)],
    families: &[
        LABELS, ANNOTATIONS, CREATED, DELETION, GENERATION, OBJECTIVE, OBSERVED, DESIRED, REPLICAS, READY, AVAILABLE, UPDATED, TERMINATING,
        Family("_owner", Custom(|deployment, out| owners(deployment, out, false)), "The object's owners."),
        Family("_status_replicas_unavailable", Count("status.unavailableReplicas"), "Desired pods that are not available."),
        Family("_status_condition", Each("status.conditions", &[("condition", "type")], &Custom(rollout_condition)), "The status and reason of each condition."),
        Family("_spec_paused", Count("spec.paused"), "Whether rollouts are paused."),
        Family("_spec_strategy_rollingupdate_max_unavailable", Custom(|d, out| out.add(&[], rollout_limit(d, "maxUnavailable", f64::floor))), "Pods that a rollout may make unavailable."),
        Family("_spec_strategy_rollingupdate_max_surge", Custom(|d, out| out.add(&[], rollout_limit(d, "maxSurge", f64::ceil))), "Extra pods that a rollout may create."),
    ],
};

#[rustfmt::skip]
pub const STATEFUL_SET: Kind = Kind {
    api_version: "apps/v1", kind: "StatefulSet", plural: "statefulsets", prefix: "kube_statefulset", identity: &[("statefulset", NAME)],
    families: &[
        LABELS, ANNOTATIONS, CREATED, DELETION, GENERATION, OBJECTIVE, OBSERVED, REPLICAS, READY, AVAILABLE, UPDATED,
        Family("_replicas", Optional("spec.replicas"), "Desired pods."),
        Family("_ordinals_start", Each("spec.ordinals", &[], &Count("start")), "The number of the first pod."),
        Family("_status_replicas_current", Count("status.currentReplicas"), "Pods of the current revision."),
        Family("_status_current_revision", Info("", &[("revision", "status.currentRevision")]), "The revision before the rollout."),
        Family("_status_update_revision", Info("", &[("revision", "status.updateRevision")]), "The revision after the rollout."),
        Family("_persistentvolumeclaim_retention_policy", Info("", &[
            ("when_deleted", "spec.persistentVolumeClaimRetentionPolicy.whenDeleted"), ("when_scaled", "spec.persistentVolumeClaimRetentionPolicy.whenScaled"),
        ]), "What happens to the claims of removed pods."),
    ],
};

#[rustfmt::skip]
pub const DAEMON_SET: Kind = Kind {
    api_version: "apps/v1", kind: "DaemonSet", plural: "daemonsets", prefix: "kube_daemonset", identity: &[("daemonset", NAME)],
    families: &[
        LABELS, ANNOTATIONS, CREATED, DELETION, GENERATION, OBJECTIVE, OBSERVED,
        Family("_status_desired_number_scheduled", Count("status.desiredNumberScheduled"), "Nodes that should have the pod."),
        Family("_status_current_number_scheduled", Count("status.currentNumberScheduled"), "Nodes that have the pod and should."),
        Family("_status_number_misscheduled", Count("status.numberMisscheduled"), "Nodes that have the pod and should not."),
        Family("_status_number_ready", Count("status.numberReady"), "Nodes with a ready pod."),
        Family("_status_number_available", Count("status.numberAvailable"), "Nodes with an available pod."),
        Family("_status_number_unavailable", Count("status.numberUnavailable"), "Nodes that lack an available pod."),
        Family("_status_updated_number_scheduled", Count("status.updatedNumberScheduled"), "Nodes whose pod has the latest template."),
    ],
};

/// kube-state-metrics has no such kind. Nothing else shows that a DaemonSet was rolled back.
#[rustfmt::skip]
pub const CONTROLLER_REVISION: Kind = Kind {
    api_version: "apps/v1", kind: "ControllerRevision", plural: "controllerrevisions", prefix: "kube_controllerrevision", identity: &[("controllerrevision", NAME), UID],
    families: &[Family("_number", Custom(revision_number), "The place of a pod template in its workload's history. A rollback to it raises this.")],
};

fn revision_number(revision: &Value, out: &mut Output<'_>) {
    for owner in each(revision, "metadata.ownerReferences").iter().filter(|owner| owner["controller"] == true)
    {
        out.add(
            &[("owner_kind", &text(owner, "kind")), ("workload", &text(owner, "name"))],
            revision["revision"].as_f64(),
        );
    }
}

#[rustfmt::skip]
pub const REPLICA_SET: Kind = Kind {
    api_version: "apps/v1", kind: "ReplicaSet", plural: "replicasets", prefix: "kube_replicaset", identity: &[("replicaset", NAME)],
    families: &[
        LABELS, ANNOTATIONS, CREATED, GENERATION, OBSERVED, OWNER, DESIRED, REPLICAS, FULLY_LABELED, TERMINATING,
        Family("_status_ready_replicas", Count("status.readyReplicas"), "Ready pods."),
    ],
};

#[rustfmt::skip]
pub const REPLICATION_CONTROLLER: Kind = Kind {
    api_version: "v1", kind: "ReplicationController", plural: "replicationcontrollers", prefix: "kube_replicationcontroller", identity: &[("replicationcontroller", NAME)],
    families: &[
        CREATED, GENERATION, OBSERVED, OWNER, DESIRED, REPLICAS, FULLY_LABELED,
        Family("_status_ready_replicas", Count("status.readyReplicas"), "Ready pods."),
        Family("_status_available_replicas", Count("status.availableReplicas"), "Available pods."),
    ],
};

#[rustfmt::skip]
pub const AUTOSCALER: Kind = Kind {
    api_version: "autoscaling/v2", kind: "HorizontalPodAutoscaler", plural: "horizontalpodautoscalers", prefix: "kube_horizontalpodautoscaler", identity: &[("horizontalpodautoscaler", NAME)],
    families: &[
        LABELS, ANNOTATIONS, CREATED, DELETION, GENERATION, CONDITIONS,
        Family("_info", Info("spec.scaleTargetRef", &[("scaletargetref_api_version", "apiVersion"), ("scaletargetref_kind", "kind"), ("scaletargetref_name", "name")]), "What the autoscaler scales."),
        Family("_spec_min_replicas", Optional("spec.minReplicas"), "The minimum number of pods."),
        Family("_spec_max_replicas", Count("spec.maxReplicas"), "The maximum number of pods."),
        Family("_spec_target_metric", Each("spec.metrics", &[], &Custom(|metric, out| scaling_metric(metric, out, "target"))), "The target of each metric."),
        Family("_status_target_metric", Each("status.currentMetrics", &[], &Custom(|metric, out| scaling_metric(metric, out, "current"))), "The current value of each metric."),
        Family("_status_current_replicas", Count("status.currentReplicas"), "Pods that the autoscaler last saw."),
        Family("_status_desired_replicas", Count("status.desiredReplicas"), "Pods that the autoscaler last asked for."),
    ],
};

#[rustfmt::skip]
pub const DISRUPTION_BUDGET: Kind = Kind {
    api_version: "policy/v1", kind: "PodDisruptionBudget", plural: "poddisruptionbudgets", prefix: "kube_poddisruptionbudget", identity: &[("poddisruptionbudget", NAME)],
    families: &[
        LABELS, ANNOTATIONS, CREATED, DELETION, OBSERVED,
        Family("_status_current_healthy", Count("status.currentHealthy"), "Healthy pods."),
        Family("_status_desired_healthy", Count("status.desiredHealthy"), "Pods that must stay healthy."),
        Family("_status_expected_pods", Count("status.expectedPods"), "Pods that the budget covers."),
        Family("_status_pod_disruptions_allowed", Count("status.disruptionsAllowed"), "Pods that may be evicted now."),
    ],
};

fn rollout_condition(condition: &Value, out: &mut Output<'_>) {
    const KNOWN: &[&str] = &[
        "",
        "DeploymentPaused",
        "DeploymentResumed",
        "FoundNewReplicaSet",
        "MinimumReplicasAvailable",
        "MinimumReplicasUnavailable",
        "NewReplicaSetAvailable",
        "NewReplicaSetCreated",
        "ProgressDeadlineExceeded",
        "ReplicaSetCreateError",
        "ReplicaSetUpdated",
    ];
    let reason = condition["reason"].as_str().unwrap_or("");
    let reason = if KNOWN.contains(&reason) { reason } else { "unknown" };
    out.with(&[("reason", reason)], |out| out.apply(&Status("status"), condition));
}

/// A number of pods, or a percentage of the replicas.
fn rollout_limit(deployment: &Value, field: &str, round: fn(f64) -> f64) -> Option<f64> {
    let replicas = at(deployment, "spec.replicas").as_f64()?;
    match &at(deployment, "spec.strategy.rollingUpdate")[field] {
        Value::String(text) => {
            Some(round(f64::from(text.strip_suffix('%')?.parse::<u32>().ok()?) * replicas / 100.0))
        }
        other => other.as_f64(),
    }
}

fn scaling_metric(metric: &Value, out: &mut Output<'_>, field: &str) {
    let sources = ["resource", "containerResource", "pods", "object", "external"];
    for source in sources.iter().flat_map(|name| each(metric, name)) {
        let name = source["name"].as_str().or_else(|| at(source, "metric.name").as_str()).unwrap_or("");
        let container = text(source, "container");
        for (kind, key) in
            [("value", "value"), ("average", "averageValue"), ("utilization", "averageUtilization")]
        {
            let labels = [("metric_name", name), ("metric_target_type", kind), ("container", &container)];
            out.add(&labels, quantity::parse(&text(&source[field], key)));
        }
    }
}
