//! The tools that need no query: diagnoses, alerts, changes and objects.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use sextant_changes::{is_kind, sort_fairly};
use sextant_incidents::severity;
use sextant_kubernetes::text;

use super::{Arguments, Call, DETAIL, Kind, Output, Parameter, Tool, limit, take, without};
use crate::output::place;

const CLUSTER: Parameter = Parameter("cluster", Kind::Text, "Default: all.");
const NAMESPACE: Parameter = Parameter("namespace", Kind::Text, "Default: all.");
const WORKLOAD: Parameter = Parameter(
    "workload",
    Kind::Text,
    "The workload with the symptom, as name or kind/name. pod/NAME also works.",
);
const SUBJECT: &[&str] = &["cluster", "namespace", "workload"];
const STANDING_MAX: usize = 10;

/// These may be spelled as for kubectl.
const KINDS: &str = "ConfigMap CronJob DaemonSet Deployment Ingress Job Namespace Node Pod ReplicaSet Secret Service StatefulSet";

pub const DIAGNOSE: Tool = Tool {
    name: "diagnose",
    description: "Find what is broken and why, from all signals at once. Start here in an incident. Without `cluster`, it checks \
        the most troubled ones. Returns findings, best first, each with the object to fix, the change that caused it if any, and evidence with \
        queries for the tools promql, logql and sql. A confidence of 0.7 or more is a likely cause; otherwise weigh its `rivals`. \
        `explains` is its share of the symptom, and `standing` lists old problems that explain nothing new. No findings means little if \
        there are warnings or `missing` names signals, and nothing if `known` is false. The category outside_scope means that the user may not see the cause, only the callee or node that it acts through.",
    parameters: &[
        CLUSTER,
        NAMESPACE,
        WORKLOAD,
        Parameter("time", Kind::Time, "A time during the incident. Default: now."),
        Parameter("measure", Kind::Text, "What has worsened: failures, latency or backlog. Default: any."),
        Parameter("since", Kind::Time, "When the symptom or its alert began."),
        limit(10),
        DETAIL,
    ],
    narrowing: "Name a cluster, namespace and workload.",
    request: |given| {
        let call = Call::get("/api/v1/diagnosis").pass(given, SUBJECT).pass(given, &["measure"]);
        Ok(call.time("at", given.time("time")).time("since", given.time("since")))
    },
    output: |_, mut body| {
        let mut standing = take(&mut body, "/data/standing");
        let brief = |one: Value| json!({"cluster": one["cluster"], "object": one["object"], "summary": one["summary"]});
        body["data"]["standing"] = standing.by_ref().take(STANDING_MAX).map(brief).collect();
        body["data"]["more_standing"] = json!(Some(standing.count()).filter(|count| *count > 0));
        Output {
            results: take(&mut body, "/data/findings").map(finding).collect(),
            facts: without(body["data"].take(), &["checked", "signals", "clusters"]),
            ..Output::default()
        }
    },
};

pub const ALERTS: Tool = Tool {
    name: "alerts",
    description: "List the alerts that are firing or pending now, also `suppressed` ones, such as silenced. Firing ones come first. \
        Their annotations may name the likely cause. For past alerts, query the SQL table `alerts`.",
    parameters: &[CLUSTER, NAMESPACE, limit(50), DETAIL],
    narrowing: "Name a cluster and namespace, or count the metric ALERTS with promql.",
    request: |_| Ok(Call::get("/api/v1/alerts").also("/alertmanager/api/v2/alerts")),
    output: alerts,
};

pub const CHANGES: Tool = Tool {
    name: "changes",
    description: "List what changed in Kubernetes around a time, such as releases, configuration edits and scaling, with diffs and who did it. \
        The likeliest cause of trouble in the given workload or namespace comes first. Being listed does not prove that a change did harm.",
    parameters: &[
        CLUSTER,
        NAMESPACE,
        WORKLOAD,
        Parameter("time", Kind::Time, "When the trouble began. Default: now."),
        Parameter("window", Kind::Text, "How far to search before and after that time. Default: 1h."),
        limit(20),
        DETAIL,
    ],
    narrowing: "Name a workload, or shorten `window`.",
    request: |given| {
        let call = Call::get("/api/v1/changes").pass(given, SUBJECT).pass(given, &["window"]);
        Ok(call.time("around", given.time("time")).limit(given))
    },
    output: |_, mut body| {
        take(&mut body, "/data").map(|c| without(change(c), &["manager", "audit_user"])).collect()
    },
};

pub const RESOURCES: Tool = Tool {
    name: "resources",
    description: "Get Kubernetes objects as they are or were, like kubectl get. With `name` it returns whole objects, and otherwise a list with \
        a short status. With `start` it returns each edit from then until `time` as a diff, oldest first. For events, query the SQL table `events`.",
    parameters: &[
        CLUSTER,
        NAMESPACE,
        Parameter("kind", Kind::Text, "As in a manifest, such as Pod or NetworkPolicy. Default: all."),
        Parameter("name", Kind::Text, "The object's exact name."),
        Parameter("time", Kind::Time, "Default: now."),
        Parameter("start", Kind::Time, "Return the edits since then."),
        limit(100),
        DETAIL,
    ],
    narrowing: "Give a namespace, kind and name, or select fields with sql from resources_at(now()).",
    request: |given| {
        let call = match given.time("start") {
            Some(start) => {
                Call::get("/api/v1/resources/history").range([start, given.time("time").unwrap_or(given.now)])
            }
            None => Call::get("/api/v1/resources").time("time", given.time("time")),
        };
        let kind = given.text("kind");
        let kind = KINDS.split(' ').find(|known| is_kind(kind, known)).unwrap_or(kind);
        Ok(call.pass(given, &["cluster", "namespace", "name"]).with("kind", kind).limit(given))
    },
    output: |given, mut body| {
        let mut output: Output = take(&mut body, "/data").map(|found| version(given, found)).collect();
        if output.results.is_empty() && !given.text("kind").is_empty() {
            output.facts =
                json!({"note": "Check that `kind` is as in a manifest: PersistentVolumeClaim, not pvc."});
        }
        output
    },
};

fn finding(mut finding: Value) -> Value {
    // All evidence has the same range.
    for bound in ["start", "end"] {
        finding[format!("evidence_{bound}")] = json!(text(&finding, &format!("/evidence/0/{bound}")));
    }
    finding["evidence"] =
        take(&mut finding, "/evidence").map(|e| without(e, &["url", "start", "end"])).collect();
    finding["change"] = change(finding["change"].take());
    finding["nearby_changes"] =
        take(&mut finding, "/nearby_changes").map(|one| without(one, &["uid", "diff"])).collect();
    finding["symptom"] = without(finding["symptom"]["evidence"].take(), &["url", "start", "end"]);
    // Its query is among the evidence.
    finding["decisive"] = json!(text(&finding, "/decisive/claim"));
    without(finding, &[])
}

fn alerts(given: &Arguments, mut body: Value) -> Output {
    let wanted = ["cluster", "namespace"].map(|name| given.text(name));
    let is_wanted = |alert: &Value| {
        wanted.iter().zip(place(&alert["labels"])).all(|(name, own)| ["", own].contains(name))
    };
    // Only rules have pending alerts. Only the Alertmanager has posted ones, and causes that were found in the caller's scope.
    let of_rules = take(&mut body, "/data/alerts").map(|alert| (alert["labels"].to_string(), alert));
    let mut all = BTreeMap::from_iter(of_rules);
    for mut sent in take(&mut body, "/also") {
        let new = || json!({"labels": sent["labels"], "activeAt": sent["startsAt"]});
        let alert = all.entry(sent["labels"].to_string()).or_insert_with(new);
        alert["state"] = json!("firing");
        alert["annotations"] = sent["annotations"].take();
        alert["suppressed"] = json!(sent["status"]["state"] == "suppressed");
    }
    let mut output: Output = all.into_values().filter(is_wanted).collect();
    output.results.sort_by(|a, b| text(b, "/activeAt").cmp(text(a, "/activeAt")));
    sort_fairly(&mut output.results, 0, |_, alert| {
        let state = if alert["state"] == "firing" { u8::from(alert["suppressed"] == true) } else { 2 };
        let (rank, _) = severity(|name| alert["labels"][name].as_str());
        (2 * state + u8::from(rank > 0), place(&alert["labels"]))
    });
    output
}

fn version(given: &Arguments, version: Value) -> Value {
    let mut version = without(change(version), &["api_version", "resource_version"]);
    if given.time("start").is_some() {
        return without(version, &["object"]);
    }
    if given.text("name").is_empty()
        && let Some(status) = version["object"].take().get("status").and_then(Value::as_object)
    {
        let conditions = status.get("conditions").and_then(Value::as_array).into_iter().flatten();
        let ready = conditions.filter(|c| c["type"] == "Ready").map(|c| ("Ready", &c["status"]));
        let plain = status
            .iter()
            .filter(|(name, value)| value.is_number() || matches!(name.as_str(), "phase" | "reason"));
        let shown = plain.map(|(name, value)| (name.as_str(), value)).chain(ready);
        version["status"] = shown.map(|(name, value)| (name, value.clone())).collect();
    }
    without(version, &["action", "diff", "manager", "audit_user"])
}

fn change(mut change: Value) -> Value {
    change["diff"] = take(&mut change, "/diff").map(changed_lines).collect();
    without(change, &["uid"])
}

/// Reduces an edited file to the part that differs, which truncation might otherwise remove.
fn changed_lines(field: Value) -> Value {
    const CONTEXT: usize = 3;
    let [old, new] = ["/old", "/new"].map(|side| Vec::from_iter(text(&field, side).split_inclusive('\n')));
    let before = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
    let after =
        old[before..].iter().rev().zip(new[before..].iter().rev()).take_while(|(a, b)| a == b).count();
    let [before, after] = [before, after].map(|equal| equal.saturating_sub(CONTEXT));
    if before + after == 0 {
        return field;
    }
    let [old, new] = [old, new].map(|lines| lines[before..lines.len() - after].concat());
    json!({"path": field["path"], "excerpt_from_line": before + 1, "old": old, "new": new})
}
