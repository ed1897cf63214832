//! Alerting through restores, deletions, a store outage and a full disk.

use std::{collections::BTreeSet, fs};

use serde_json::{Value, json};
use sextant_e2e::{Api, Process, now};
use sextant_testkit::eventually;
use tempfile::TempDir;

use super::{
    context::{upload, version, wait_for},
    crash::{fire, webhook},
};

const RULES: &str = "/prometheus/config/v1/rules/team";
const SILENCES: &str = "/alertmanager/api/v2/silences";

fn backend(bucket: &TempDir, flags: &[&str]) -> Process {
    let store = format!("--object-store=file://{}", bucket.path().display());
    Process::backend(&[&[&store, "--alertmanager.allowed-networks=127.0.0.1/32"], flags].concat())
}

fn group(alert: &str) -> Value {
    json!({"name": alert, "interval": "1s", "rules": [{"alert": alert, "expr": "vector(1)", "labels": {"instance": alert}}]})
}

fn object(age_s: i64, action: &str, alert: &str) -> Value {
    version(
        age_s,
        action,
        "monitoring.coreos.com/v1",
        "PrometheusRule",
        alert,
        json!({"spec": {"groups": [group(alert)]}}),
    )
}

fn configure(api: &Api, url: &str) {
    let route = json!({"receiver": "own", "group_by": ["..."], "group_wait": "0s"});
    let config = json!({"route": route, "receivers": [{"name": "own", "webhook_configs": [{"url": url}]}]});
    api.post("/api/v1/alerts", &config.to_string()).unwrap();
}

fn silence(api: &Api, alert: &str) {
    let silence = json!({"matchers": [{"name": "alertname", "value": alert, "isRegex": false}], "createdBy": "a", "comment": "b",
        "startsAt": "2020-01-01T00:00:00Z", "endsAt": "2200-01-01T00:00:00Z"});
    api.post(SILENCES, &silence.to_string()).unwrap();
}

fn wait_for_alerts(api: &Api, names: &str) {
    wait_for(names.to_owned(), || {
        let alerts = api.json("/alertmanager/api/v2/alerts", &[])?;
        let names =
            alerts.as_array().unwrap().iter().filter_map(|alert| alert["labels"]["alertname"].as_str());
        Ok(Vec::from_iter(BTreeSet::from_iter(names)).join(" "))
    });
}

/// Kills the process. Without `owner`, the next one does not wait for it.
fn lose(process: Process, bucket: &TempDir) {
    drop(process);
    fs::remove_file(bucket.path().join("owner")).unwrap();
}

#[test]
fn an_empty_directory_pages_again_until_the_tenant_is_deleted() {
    let (bucket, (url, deliveries)) = (TempDir::new().unwrap(), webhook());
    let first = backend(&bucket, &[]);
    configure(&first.api(), &url);
    silence(&first.api(), "Muted");
    for alert in ["Muted", "Loud"] {
        first.api().post(RULES, &group(alert).to_string()).unwrap();
    }
    first.api().flush();
    wait_for(Some("Loud:firing".to_owned()), || Ok(deliveries.try_recv().ok().map(|(_, alerts)| alerts)));
    assert_eq!(
        backend(&bucket, &[]).api().get(SILENCES, &[]).unwrap(),
        "[]",
        "a second process loads nothing"
    );
    lose(first, &bucket);

    let second = backend(&bucket, &[]);
    assert!(second.api().get(SILENCES, &[]).unwrap().contains("Muted"));
    wait_for_alerts(&second.api(), "Loud Muted");
    assert_eq!(eventually(|| deliveries.try_recv().map_err(|e| e.to_string())).1, "Loud:firing");
    second.api().post("/api/v1/admin/delete_tenant", "").unwrap();
    lose(second, &bucket);

    let third = backend(&bucket, &[]);
    assert_eq!(third.api().get(SILENCES, &[]).unwrap(), "[]");
    assert_eq!(third.api().json("/api/v1/rules", &[]).unwrap()["data"]["groups"], json!([]));
    assert_eq!(deliveries.try_recv().ok(), None);
}

#[test]
fn a_change_is_saved_without_a_flush_and_a_crash_in_a_save_brings_nothing_back() {
    let bucket = TempDir::new().unwrap();
    let mut first = backend(&bucket, &[]);
    first.start_with_fault("ruler.backup.after_put=abort");
    first.wait_until_ready();
    // The crash may cut off the response.
    let _ = first.api().post(RULES, &group("Deleted").to_string());
    wait_for(true, || Ok(first.log().contains("fault point ruler.backup.after_put")));
    first.start();
    eventually(|| first.api().request("DELETE", RULES, &[]));
    first.api().post(RULES, &group("Kept").to_string()).unwrap();
    first.api().flush();
    lose(first, &bucket);
    let groups = backend(&bucket, &[]).api().get(RULES, &[]).unwrap();
    assert!(groups.contains("Kept") && !groups.contains("Deleted"), "{groups}");
}

#[test]
fn rules_of_stored_objects_load_at_the_start_and_follow_their_deletion() {
    let bucket = TempDir::new().unwrap();
    let first = backend(&bucket, &[]);
    upload(&first.api(), "eu", &[object(30, "created", "Flushed")]);
    upload(&first.api(), "us", &[object(30, "created", "Other")]);
    wait_for_alerts(&first.api(), "Flushed Other");
    first.api().flush();
    lose(first, &bucket);
    // As in the backup of an earlier release.
    fs::remove_dir_all(bucket.path().join("alerting")).unwrap();

    let second = backend(&bucket, &[]);
    let api = second.api();
    wait_for_alerts(&api, "Flushed Other");
    wait_for(true, || Ok(api.get("/api/v1/rules", &[])?.contains("\"builtin/")));
    api.request("POST", "/api/v1/admin/tables/resources/delete", &[("match[]", "{cluster=\"eu\"}")]).unwrap();
    wait_for_alerts(&api, "Other");
}

#[test]
fn a_store_outage_raises_an_alert_and_rules_still_follow_their_objects() {
    let bucket = TempDir::new().unwrap();
    let process = backend(&bucket, &["--ruler.failure-delay=2s", "--ruler.builtin-rules=off"]);
    let api = process.api();
    upload(&api, "eu", &[object(30, "created", "Kept"), object(30, "created", "Removed")]);
    api.flush();
    wait_for_alerts(&api, "Kept Removed");
    let elsewhere = TempDir::new().unwrap();
    fs::rename(&bucket, &elsewhere).unwrap();
    // Every path below a link to itself is an error.
    std::os::unix::fs::symlink(&bucket, &bucket).unwrap();
    // Dated ahead, because an upload that seems late is compared with the blocks.
    upload(&api, "eu", &[object(-20, "created", "Added"), object(-20, "deleted", "Removed")]);
    wait_for_alerts(&api, "Added Kept SextantObjectStoreUnavailable");
}

#[test]
fn a_full_disk_takes_silences_and_sends_notifications() {
    let (bucket, (url, deliveries)) = (TempDir::new().unwrap(), webhook());
    let mut process = backend(&bucket, &["--ingester.wal-segment-size=1MiB"]);
    process.start_with_fault("log.allocate=error");
    process.wait_until_ready();
    let (api, mut number) = (process.api(), 0u64);
    for words in [4000, 500, 60, 8, 1] {
        let error = loop {
            let line = String::from_iter(
                (number..number + words).map(|n| format!("{:x}", n.wrapping_mul(0x9e37_79b9_7f4a_7c15))),
            );
            number += words;
            let push = json!({"streams": [{"stream": {"a": "b"}, "values": [[format!("{:.0}", now() * 1e9), line]]}]});
            if let Err(error) = api.post("/loki/api/v1/push", &push.to_string()) {
                break error;
            }
            assert!(number < 1_000_000, "the disk does not fill");
        };
        assert!(error.contains("no disk space"), "{error}");
    }
    configure(&api, &url);
    silence(&api, "Muted");
    fire(&process, "1");
    assert_eq!(eventually(|| deliveries.try_recv().map_err(|e| e.to_string())).1, "1:firing");
}
