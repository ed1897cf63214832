//! Checks the alerts, their notifications, the kept incidents and the diagnosis: each must name the release, and nothing else.

use std::{collections::BTreeSet, process::Command};

use chrono::DateTime;
use serde_json::{Value, json};
use sextant_e2e::{Api, binary, now};
use sextant_testkit::kube::output;

use super::{
    cluster::{Cluster, Notification},
    items,
    scene::{BROKEN, Scene, VERSION},
    text,
};

const INCIDENTS: &str = "FROM incidents_during(now() - INTERVAL '1 hour', now())";

/// The notifications of the webhook about a scene.
fn notified(scene: &Scene, cluster: &Cluster) -> Vec<Notification> {
    let is_about = |one: &Notification| {
        items(&one.body["alerts"]).iter().any(|alert| alert["labels"]["namespace"] == scene.name)
    };
    cluster.notifications().into_iter().filter(is_about).collect()
}

pub fn all_are_notified(scenes: &[Scene], cluster: &Cluster) -> bool {
    scenes.iter().all(|scene| scene.onset.is_none() || !notified(scene, cluster).is_empty())
}

fn seconds(time: &Value) -> f64 {
    DateTime::parse_from_rfc3339(text(time)).map_or(f64::NAN, |time| time.timestamp_millis() as f64 / 1e3)
}

pub fn print_waits(scenes: &[Scene], cluster: &Cluster, api: &Api) {
    println!(
        "| conventions | first alert fires, s | first notification, s | the first with the cause, s |\n|---|--:|--:|--:|"
    );
    let firing = api.json("/alertmanager/api/v2/alerts", &[("filter", "severity=critical")]).unwrap();
    for scene in scenes {
        let Some(onset) = scene.onset else { continue };
        let own = items(&firing).iter().filter(|alert| alert["labels"]["namespace"] == scene.name);
        let fired = own.map(|alert| seconds(&alert["startsAt"])).min_by(f64::total_cmp);
        let all = notified(scene, cluster);
        let explained = all.iter().find(|one| one.body["commonAnnotations"]["cause_object"] == scene.cause());
        let waits = [fired, all.first().map(|one| one.time), explained.map(|one| one.time)];
        let waits = waits.map(|time| time.map_or("none".to_owned(), |time| format!("{:.0}", time - onset)));
        println!("| {} | {} |", scene.name, waits.join(" | "));
    }
}

pub fn check(scenes: &[Scene], cluster: &Cluster, api: &Api) -> Vec<String> {
    let firing = api.json("/api/v1/alerts", &[]).unwrap();
    let firing =
        Vec::from_iter(items(&firing["data"]["alerts"]).iter().filter(|alert| alert["state"] == "firing"));
    let (incidents, mut faults) = (api.sql(&format!("SELECT * {INCIDENTS}")), Vec::new());
    for scene in scenes {
        let own = Vec::from_iter(
            firing
                .iter()
                .copied()
                .filter(|alert| text(&alert["labels"]["namespace"]).trim_end_matches("-edge") == scene.name),
        );
        let results = [
            ("alerts", alerts(scene, &own)),
            ("notifications", notifications(scene, cluster)),
            ("incident", incidents.clone().and_then(|all| incident(scene, &all, &own))),
            (
                "diagnosis",
                api.json("/api/v1/diagnosis", &[("namespace", scene.name), ("timeout", "90s")])
                    .and_then(|found| diagnosis(scene, &found)),
            ),
        ];
        faults
            .extend(results.into_iter().filter_map(|(view, result)| Some(scene.fault(view, result.err()?))));
    }
    // They only pass the request on, so one convention is enough.
    let scene = &scenes[0];
    let printed = command(api, &["diagnose", "-n", scene.name]).and_then(|found| diagnosis(scene, &found));
    faults.extend(printed.err().map(|error| scene.fault("sextant diagnose", error)));
    let found = tool(api, "diagnose", &json!({"namespace": scene.name}));
    if !found.as_ref().is_ok_and(|found| {
        [BROKEN, VERSION].iter().all(|part| found["results"][0].to_string().contains(part))
    }) {
        faults.push(scene.fault("MCP's diagnose", format!("{found:?}")));
    }
    faults
}

/// What a restart must not change.
pub fn kept(api: &Api) -> Result<Vec<Value>, String> {
    api.sql(&format!(
        "SELECT id, time, state, cause_object {INCIDENTS} WHERE cause_object IS NOT NULL ORDER BY id"
    ))
}

pub fn command(api: &Api, arguments: &[&str]) -> Result<Value, String> {
    let printed =
        output(Command::new(binary("sextant")).args(arguments).args(["--json", "--url", &api.0]), "")?;
    printed.parse().map_err(|_| printed)
}

pub fn tool(api: &Api, name: &str, arguments: &Value) -> Result<Value, String> {
    let call = json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": name, "arguments": arguments}});
    let flags = [
        "-sS",
        "--fail-with-body",
        "--noproxy",
        "*",
        "--json",
        "@-",
        "-HAccept: application/json, text/event-stream",
    ];
    let printed =
        output(Command::new("curl").args(flags).arg(format!("{}/api/mcp", api.0)), &call.to_string())?;
    let response: Value = printed.parse().map_err(|_| printed.clone())?;
    text(&response["result"]["content"][0]["text"]).parse().map_err(|_| printed)
}

/// The first percentage in a text, as a ratio.
pub fn share_in(text: &str) -> Option<f64> {
    let before = text.split_once('%')?.0;
    before
        .rsplit(|c: char| !c.is_ascii_digit() && c != '.')
        .next()?
        .parse::<f64>()
        .ok()
        .map(|percent| percent / 100.0)
}

fn require(holds: bool, what: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(what()) }
}

/// Each failing workload has one page, and no other workload has an alert.
fn alerts(scene: &Scene, firing: &[&Value]) -> Result<(), String> {
    let brief = || format!("{:?}", Vec::from_iter(firing.iter().map(|alert| alert["labels"].to_string())));
    let about = |alert: &&Value| {
        format!("{} {}", text(&alert["labels"]["workload"]), text(&alert["labels"]["severity"]))
    };
    let mut found =
        Vec::from_iter(firing.iter().filter(|alert| alert["labels"]["severity"] != "info").map(about));
    found.sort();
    let failing = scene.servers().filter(|workload| scene.fails(&workload.name));
    let expected = BTreeSet::from_iter(failing.map(|workload| format!("{} critical", workload.name)));
    require(found.iter().eq(&expected), || format!("expected {expected:?}, found {}", brief()))?;
    firing
        .iter()
        .filter(|alert| alert["labels"]["severity"] == "critical")
        .try_for_each(|alert| page(scene, alert))
}

/// An alert says how badly its workload fails, and why.
fn page(scene: &Scene, alert: &Value) -> Result<(), String> {
    let (annotations, workload) = (&alert["annotations"], text(&alert["labels"]["workload"]));
    let onset =
        scene.onset.filter(|_| scene.fails(workload)).ok_or_else(|| format!("nothing fails: {alert}"))?;
    let truth = scene.truth(workload, onset..now() - 5.0);
    // The figure may be that of a recent half minute, whose 300 requests can differ much from the rest.
    let halves =
        (1..10).map(|lag| now() - 10.0 * f64::from(lag)).map(|end| scene.truth(workload, end - 30.0..end));
    let mut shares = halves.map(|half| half.failures / half.rate).chain([truth.failures / truth.rate]);
    let is_true = share_in(text(&annotations["description"]))
        .is_some_and(|share| shares.any(|true_share| (share - true_share).abs() < 0.1));
    require(is_true, || format!("{truth:.2?} is not {}", annotations["description"]))?;
    let names_release =
        annotations["cause_object"] == scene.cause() && text(&annotations["likely_cause"]).contains(VERSION);
    require(names_release, || format!("{workload} does not blame the release: {annotations}"))
}

/// All are of one group, so only an alert that fires later sends another.
fn notifications(scene: &Scene, cluster: &Cluster) -> Result<(), String> {
    let all = notified(scene, cluster);
    require(all.is_empty() == scene.onset.is_none(), || format!("there are {}", all.len()))?;
    let groups = BTreeSet::from_iter(all.iter().map(|one| one.body["groupLabels"].to_string()));
    require(groups.len() <= 1, || format!("one incident has the groups {groups:?}"))?;
    all.iter().flat_map(|one| items(&one.body["alerts"])).try_for_each(|alert| page(scene, alert))?;
    if scene.onset.is_none() {
        return Ok(());
    }
    let messages =
        cluster.notifications().into_iter().filter(|one| one.is_slack).map(|one| one.body.to_string());
    let mut messages = messages.filter(|message| {
        ["\\u0026", "&", "&amp;", "\""]
            .iter()
            .any(|end| message.contains(&format!("namespace={}{end}", scene.name)))
    });
    let first = messages.next().unwrap_or_default();
    require(["%", BROKEN, VERSION, "/ui/incident?"].iter().all(|part| first.contains(part)), || {
        format!("Slack got {first:?}")
    })
}

fn incident(scene: &Scene, all: &[Value], firing: &[&Value]) -> Result<(), String> {
    let own = Vec::from_iter(all.iter().filter(|row| row["namespace"] == scene.name));
    require(own.len() == usize::from(scene.onset.is_some()), || {
        format!("there are {}: {}", own.len(), json!(own))
    })?;
    let (Some(row), Some(onset)) = (own.first(), scene.onset) else { return Ok(()) };
    let is_right = row["state"] == "ongoing"
        && row["severity"] == "critical"
        && row["end_time"].is_null()
        && row["cause_object"] == scene.cause()
        && text(&row["likely_cause"]).contains(VERSION)
        && (onset..now()).contains(&seconds(&row["time"]));
    require(is_right, || row.to_string())?;
    let kept: Value = text(&row["alerts"]).parse().map_err(|_| row.to_string())?;
    let is_kept = |alert: &&&Value| items(&kept).iter().any(|one| one["labels"] == alert["labels"]);
    let lost =
        firing.iter().filter(|alert| alert["labels"]["severity"] == "critical").find(|alert| !is_kept(alert));
    require(lost.is_none(), || format!("it lacks {}", json!(lost)))
}

fn diagnosis(scene: &Scene, response: &Value) -> Result<(), String> {
    let findings = items(&response["data"]["findings"]);
    let brief = || {
        json!([
            Vec::from_iter(findings.iter().map(|one| [&one["confidence"], &one["summary"]])),
            response["warnings"]
        ])
        .to_string()
    };
    let likely = Vec::from_iter(findings.iter().filter(|one| one["confidence"].as_f64() >= Some(0.7)));
    require(response["warnings"].is_null() && likely.len() == usize::from(scene.onset.is_some()), brief)?;
    let (Some(first), Some(onset)) = (likely.first(), scene.onset) else { return Ok(()) };
    let object = json!({"kind": "Deployment", "namespace": scene.name, "name": BROKEN});
    require(first["object"] == object && first["change"].to_string().contains(VERSION), brief)?;
    let affected = Vec::from_iter(items(&first["affected"]).iter().map(|one| text(&one["name"])));
    require(!affected.contains(&"cart") && (scene.caller().is_none() || affected.contains(&"web")), || {
        format!("it affects {affected:?}")
    })?;
    require((seconds(&first["since"]) - onset).abs() <= 90.0, || {
        format!("it began at {onset}, not {}", first["since"])
    })
}
