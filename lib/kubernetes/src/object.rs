//! Reads common fields of an object.

use serde_json::Value;

/// The string at a JSON pointer, or an empty one.
pub fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    value_at(object, pointer).and_then(Value::as_str).unwrap_or("")
}

/// The array at a JSON pointer, or an empty one.
pub fn items<'a>(object: &'a Value, pointer: &str) -> &'a [Value] {
    value_at(object, pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// [`Value::pointer`] allocates twice for each step, which only escapes need.
fn value_at<'a>(object: &'a Value, pointer: &str) -> Option<&'a Value> {
    let Some(steps) = pointer.strip_prefix('/').filter(|steps| !steps.contains('~')) else {
        return object.pointer(pointer);
    };
    steps.split('/').try_fold(object, |value, step| match value {
        Value::Array(items) => items.get(step.parse::<usize>().ok()?),
        _ => value.get(step),
    })
}

/// `apps` for `apps/v1`, and nothing for `v1`.
pub fn api_group(api_version: &str) -> &str {
    api_version.split_once('/').map_or("", |(group, _)| group)
}

/// Unix nanoseconds of an RFC 3339 timestamp.
pub fn parse_time(text: &str) -> Option<i64> {
    chrono::DateTime::parse_from_rfc3339(text).ok()?.timestamp_nanos_opt()
}

/// The top-level object that runs pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Workload<'a> {
    pub kind: &'a str,
    pub name: &'a str,
}

/// The reference to the owner that manages an object.
pub fn controller(object: &Value) -> Option<&Value> {
    // Older versions of `kubectl create job --from` do not mark the CronJob as the controller.
    let owners = items(object, "/metadata/ownerReferences");
    owners
        .iter()
        .find(|owner| owner["controller"] == true)
        .or_else(|| owners.iter().find(|owner| owner["kind"] == "CronJob"))
}

/// The workload that an object is or belongs to. It follows from the object alone, so that a node needs no access to owners.
/// For a pod whose controller may have an owner, it is thus a guess.
pub fn workload(object: &Value) -> Option<Workload<'_>> {
    let own = Workload { kind: text(object, "/kind"), name: text(object, "/metadata/name") };
    let owner =
        controller(object).map(|owner| Workload { kind: text(owner, "/kind"), name: text(owner, "/name") });
    let label = |name: &str| object["metadata"]["labels"][name].as_str();
    match (own.kind, owner) {
        ("Pod", Some(owner @ Workload { kind: "ReplicaSet", name })) => {
            let of = |kind, hash| {
                Some(Workload { kind, name: name.strip_suffix(label(hash)?)?.strip_suffix('-')? })
            };
            let top = of("Deployment", "pod-template-hash");
            top.or_else(|| of("Rollout", "rollouts-pod-template-hash")).or(Some(owner))
        }
        ("Pod", Some(owner @ Workload { kind: "Job", name })) => {
            // A CronJob names its jobs by their scheduled time, in minutes since 1970.
            let is_minutes = |suffix: &str| suffix.len() == 8 && suffix.bytes().all(|b| b.is_ascii_digit());
            let cron_job = name.rsplit_once('-').filter(|(_, suffix)| is_minutes(suffix));
            Some(cron_job.map_or(owner, |(name, _)| Workload { kind: "CronJob", name }))
        }
        ("Pod", Some(Workload { kind: "Node", name: node })) => {
            let name = own.name.strip_suffix(node).and_then(|name| name.strip_suffix('-'));
            Some(Workload { name: name.unwrap_or(own.name), ..own })
        }
        ("Pod" | "ReplicaSet" | "ReplicationController" | "Job" | "ControllerRevision", Some(owner)) => {
            Some(owner)
        }
        (
            "Pod"
            | "ReplicaSet"
            | "Job"
            | "Deployment"
            | "StatefulSet"
            | "DaemonSet"
            | "CronJob"
            | "ReplicationController"
            | "Rollout",
            _,
        ) => Some(own),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn pods_belong_to_their_top_level_owner() {
        for (owner_kind, owner, expected) in [
            ("ReplicaSet", "shop-api-5d4f", ("Deployment", "shop-api")),
            ("ReplicaSet", "by-hand", ("ReplicaSet", "by-hand")),
            ("Job", "backup-29970741", ("CronJob", "backup")),
            ("Job", "migrate-2", ("Job", "migrate-2")),
            ("StatefulSet", "db", ("StatefulSet", "db")),
            ("Node", "node-1", ("Pod", "etcd")),
        ] {
            let pod = json!({"kind": "Pod", "metadata": {"name": "etcd-node-1", "labels": {"pod-template-hash": "5d4f"},
                "ownerReferences": [{"kind": "X", "name": "x"}, {"kind": owner_kind, "name": owner, "controller": true}]}});
            assert_eq!(workload(&pod).map(|w| (w.kind, w.name)), Some(expected));
        }
        assert_eq!(workload(&json!({"kind": "ConfigMap", "metadata": {"name": "a"}})), None);
    }
}
