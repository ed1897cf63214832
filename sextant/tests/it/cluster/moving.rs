//! `sextant move` from a single process to a cluster, whose queriers then serve everything.

use std::process::Command;

use serde_json::json;

use super::*;
use crate::signals;

const FLAGS: [&str; 3] =
    ["--agent.host-metrics=false", "--ruler.evaluation-interval=1s", "--ingester.usage-interval=0s"];
const ALERTMANAGER: &str = "/alertmanager/api/v2";

fn post(process: &Sextant, path: &str, body: &Value) -> (u16, String) {
    process.post(path, "application/json", body.to_string().into()).unwrap()
}

fn silence(process: &Sextant, name: &str) -> u16 {
    let silence = json!({
        "matchers": [{"name": "alertname", "value": name, "isRegex": false}], "createdBy": "a", "comment": name,
        "startsAt": "2020-01-01T00:00:00Z", "endsAt": "2100-01-01T00:00:00Z",
    });
    post(process, &format!("{ALERTMANAGER}/silences"), &silence).0
}

fn accepts_rows(process: &Sextant) -> bool {
    let time = format!("{}000000", sextant_model::clock::now_ms());
    let line = json!({"streams": [{"stream": {"app": "probe"}, "values": [[time, "a"]]}]});
    // It goes to a tenant of its own.
    let request =
        process.client.post(format!("{}/loki/api/v1/push", process.url)).header("X-Scope-OrgID", "probe");
    let response = request.header("content-type", "application/json").body(line.to_string()).send().unwrap();
    assert!([204, 503].contains(&response.status().as_u16()), "{}", response.text().unwrap());
    response.status() == 204
}

/// Whether the command succeeded, and what it said.
fn run_move(single: &Sextant, bucket: &Path, flags: &[&str], fault: &str) -> (bool, String) {
    let mut command = Command::new(binary());
    command.args(["move", &format!("--object-store=file://{}", bucket.display()), "--url", &single.url]);
    let output = command.args(flags).env("SEXTANT_FAULT", fault).output().unwrap();
    (output.status.success(), String::from_utf8([output.stderr, output.stdout].concat()).unwrap())
}

fn firing_since(process: &Sextant) -> Value {
    eventually("the alert fires", || {
        let alerts = process.json("/api/v1/alerts");
        let alert = alerts["data"]["alerts"]
            .as_array()
            .unwrap()
            .iter()
            .find(|a| a["labels"]["alertname"] == "Always");
        alert.map(|alert| alert["activeAt"].clone()).ok_or_else(|| alerts.to_string())
    })
}

#[test]
fn a_move_that_is_killed_at_each_step_keeps_every_row_and_the_alerting_state() {
    let (folder, mut cluster) = (tempfile::tempdir().unwrap(), Cluster::new(3, &FLAGS));
    let (bucket, time) = (cluster.bucket(), sextant_model::clock::now_ms() / 1000 - 120);
    let mut single = Sextant::start(folder.path(), &FLAGS, None);
    let group = json!({"name": "own", "rules": [{"alert": "Always", "expr": "vector(1)"}]});
    assert_eq!(post(&single, "/prometheus/config/v1/rules/own", &group).0, 202);
    assert_eq!(
        post(&single, "/api/v1/dashboards", &json!({"dashboard": {"uid": "own", "title": "Own"}})).0,
        200
    );
    let (since, mut places) = (firing_since(&single), 0);
    let mut write = |process: &Sextant| {
        signals::write(process, places, time);
        assert_eq!(silence(process, &format!("A{places}")), 200);
        places += 1;
    };

    for fault in
        ["backup.copy=abort@3", "backup.before_commit=abort", "move.paused=abort", "move.copied=abort"]
    {
        // That one finds the rows of the first still to be copied.
        if fault != "backup.before_commit=abort" {
            write(&single);
        }
        single.flush(true);
        assert!(!run_move(&single, &bucket, &[], fault).0, "{fault}");
        let is_paused = fault.starts_with("move");
        assert_eq!(
            (accepts_rows(&single), silence(&single, "A") == 200),
            (!is_paused, !is_paused),
            "{fault}"
        );
        // A restart ends a pause, as its time limit would.
        drop(single);
        single = Sextant::start(folder.path(), &FLAGS, None);
    }
    write(&single);
    let (is_done, said) = run_move(&single, &bucket, &["--copy-only"], "");
    assert!(is_done && said.contains("100%") && accepts_rows(&single), "{said}");
    write(&single);
    std::fs::write(bucket.join("foreign"), "").unwrap();
    assert!(!run_move(&single, &bucket, &[], "move.finished=abort").0);
    drop(single);
    let single = Sextant::start(folder.path(), &FLAGS, None);
    assert!(!accepts_rows(&single) && single.get("/ready").1.contains("has moved"));
    let elsewhere = run_move(&single, &folder.path().join("elsewhere"), &[], "");
    assert!(!elsewhere.0 && elsewhere.1.contains("--cancel"), "{elsewhere:?}");
    for _ in 0..2 {
        let (is_done, said) = run_move(&single, &bucket, &[], "");
        assert!(is_done && said.contains("already moved"), "{said}");
    }
    assert!(bucket.join("foreign").exists());
    assert!(!bucket.join("data").exists() && !bucket.join("index").exists());

    let file = cluster.folder.path().join("alertmanager.yml");
    let receiver = json!({"name": "pager", "webhook_configs": [{"url": "http://127.0.0.1:1/hidden"}]});
    std::fs::write(&file, json!({"route": {"receiver": "pager"}, "receivers": [receiver]}).to_string())
        .unwrap();
    cluster.add("ruler", "ruler", vec![format!("--alertmanager.config-file={}", file.display())]);
    cluster.start_all_but(&["distributor-0", "distributor-1", "querier-1"]);
    let (querier, ruler) = (cluster.get("querier-0"), cluster.get("ruler"));
    write(querier);
    signals::check(querier, places, time);
    assert_eq!(firing_since(querier), since);
    assert_eq!(querier.json("/api/v1/dashboards/own")["data"]["dashboard"]["title"], "Own");
    // Each place has one, and two others were made while the writes went on.
    assert_eq!(querier.json(&format!("{ALERTMANAGER}/silences")).as_array().unwrap().len(), places + 2);
    for path in ["alerts/groups", "receivers", "silences"] {
        eventually(path, || {
            let texts = [querier, ruler].map(|process| {
                let text = process.get(&format!("{ALERTMANAGER}/{path}")).1;
                regex::Regex::new(r#""(updated|ends)At":"[^"]*""#)
                    .unwrap()
                    .replace_all(&text, "")
                    .into_owned()
            });
            (texts[0] == texts[1] && texts[0].len() > 2).then_some(()).ok_or(format!("{texts:?}"))
        });
    }
    let status = querier.get(&format!("{ALERTMANAGER}/status")).1;
    assert!(status.contains("pager") && !status.contains("hidden"), "{status}");
    assert!(post(querier, "/alertmanager/api/v1/routes/test", &json!([{"a": "b"}])).1.contains("webhook"));
    assert_eq!(post(querier, "/prometheus/config/v1/rules/other", &group).0, 202);

    assert!(run_move(&single, &bucket, &["--cancel"], "").0 && accepts_rows(&single));
    let again = run_move(&single, &bucket, &[], "");
    assert!(!again.0 && again.1.contains("not empty") && accepts_rows(&single), "{again:?}");
}

#[test]
fn a_single_process_moves_to_a_bucket_and_later_leaves_that_to_a_cluster() {
    let (folder, mut cluster) = (tempfile::tempdir().unwrap(), Cluster::new(1, &["--cluster.replication=1"]));
    let (bucket, time) = (cluster.bucket(), sextant_model::clock::now_ms() / 1000 - 120);
    let single = Sextant::start(folder.path(), &FLAGS, None);
    signals::write(&single, 0, time);
    assert!(run_move(&single, &bucket, &["--stay-single"], "").0);
    drop(single);
    let store = format!("--object-store=file://{}", bucket.display());
    let single = Sextant::start(folder.path(), &[&FLAGS[..], &[&store]].concat(), None);
    assert!(run_move(&single, &bucket, &["--stay-single"], "").0);
    signals::write(&single, 1, time);
    signals::check(&single, 2, time);
    assert!(run_move(&single, &bucket, &[], "").0 && !accepts_rows(&single));
    drop(single);
    cluster.start_all_but(&["distributor-0", "distributor-1", "querier-1"]);
    signals::check(cluster.get("querier-0"), 2, time);
}
