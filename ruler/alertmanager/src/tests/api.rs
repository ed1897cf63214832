//! The HTTP API and the configuration file.

use std::fs;

use super::*;
use crate::{Handle, fuzz::fuzz_bodies};

/// The value at a JSON pointer in each item, sorted.
pub fn each(list: &Value, pointer: &str) -> String {
    let texts = list.as_array().unwrap().iter().map(|item| item.pointer(pointer).unwrap().as_str().unwrap());
    let mut texts: Vec<_> = texts.collect();
    texts.sort();
    texts.join(" ")
}

#[tokio::test(start_paused = true)]
async fn bad_input_is_named_and_the_rest_is_kept() {
    let ruler = World::new().single("");
    let with = |field: &str, value: Value| {
        let mut silence = silence("a", "b", 0, 10);
        silence[field] = value;
        silence.to_string()
    };
    let good =
        posted("A/1", json!({"startsAt": "2025-12-31T23:00:00", "endsAt": "0001-01-01T00:00:00.000Z"}));
    let backwards = posted("A/2", json!({"startsAt": time(9), "endsAt": time(5)}));
    for (line, body, status, part) in [
        ("POST v2/alerts", String::new(), 422, "alerts in body is required"),
        ("POST v2/alerts", "[{".to_owned(), 400, "EOF"),
        ("POST v2/alerts", "[{}]".to_owned(), 422, "0.labels in body is required"),
        ("POST v2/alerts", json!([{"labels": {"a": "b"}, "endsAt": "soon"}]).to_string(), 400, "RFC 3339"),
        ("POST v2/alerts", json!([{"labels": {"a": ""}}, good]).to_string(), 400, "at least one label pair"),
        ("POST v2/alerts", json!([{"labels": {"": "b"}}]).to_string(), 400, "invalid name"),
        ("POST v2/alerts", json!([backwards]).to_string(), 400, "before end time"),
        ("POST v2/alerts", " ".repeat(2 << 20), 413, "max_request_bytes"),
        ("GET v2/alerts?filter=a=~%22(%22", String::new(), 400, "regular expression"),
        ("GET v2/alerts/groups?receiver=(", String::new(), 400, "receiver"),
        ("POST v2/silences", with("comment", Value::Null), 422, "comment in body is required"),
        ("POST v2/silences", with("matchers", json!([])), 422, "at least 1"),
        ("POST v2/silences", with("id", json!("none")), 404, "not found"),
        ("POST v2/silences", silence("a", ".*", 0, 10).to_string(), 400, "empty string"),
        ("POST v2/silences", silence("a", ".(", 0, 10).to_string(), 400, "regular expression"),
        ("POST v2/silences", silence("a", "b", -9, -5).to_string(), 400, "in the past"),
        ("DELETE v2/silence/none", String::new(), 422, "uuid"),
        ("GET v2/silence/00000000-0000-0000-0000-000000000000", String::new(), 404, "not found"),
    ] {
        let answer = ruler.call(line, body).await;
        assert!(answer.0 == status && answer.1.to_string().contains(part), "{line}, {part}: {answer:?}");
    }
    let alerts = ruler.get("v2/alerts").await;
    let times = [each(&alerts, "/startsAt"), each(&alerts, "/endsAt")];
    assert_eq!(times, ["2025-12-31T23:00:00.000Z", "2026-01-01T00:05:00.000Z"]);
    assert_eq!(ruler.call_as("b", "GET v2/alerts", vec![]).await, (200, json!([])));
    assert_eq!(ruler.call_as("a|b", "GET v2/alerts", vec![]).await.0, 400);
}

#[tokio::test(start_paused = true)]
async fn overlapping_alerts_merge_and_a_rule_keeps_its_own() {
    let world = World::new();
    let ruler = world.single("");
    ruler.rule(&["R/1"]).await;
    ruler.post("R/1", json!({"endsAt": time(-1)})).await;
    ruler.post("A/1", json!({"startsAt": time(-20), "endsAt": time(900), "annotations": {"old": "1"}})).await;
    ruler
        .post("A/1", json!({"startsAt": time(-10), "endsAt": time(60), "annotations": {"changes_url": ""}}))
        .await;
    let merged = &ruler.get("v2/alerts?filter=alertname=A").await[0];
    assert_eq!(
        [&merged["startsAt"], &merged["endsAt"]],
        ["2025-12-31T23:59:40.000Z", "2026-01-01T00:15:00.000Z"]
    );
    assert_eq!(merged["annotations"], json!({"changes_url": ""}));
    ruler.post("A/1", json!({"endsAt": time(0)})).await;
    assert_eq!(each(&ruler.get("v2/alerts").await, "/labels/alertname"), "R");
}

#[tokio::test(start_paused = true)]
async fn lists_are_filtered_on_any_ruler() {
    let routes = "routes: [{matchers: [alertname=Db], receiver: other, mute_time_intervals: [always]}]";
    let rest = "inhibit_rules: [{source_matchers: [alertname=Db], target_matchers: [alertname=Web], equal: [instance]}]
time_intervals: [{name: always, time_intervals: [{years: ['2026']}]}]";
    let (world, config) = (World::new(), config(routes, rest));
    let (writer, reader) = (world.member(&config), world.member(&config));
    writer.rule(&["Db/1", "Web/1", "Web/2", "Web/3"]).await;
    let id = writer.silence(silence("instance", "2", 0, 100)).await;
    for (query, instances) in [
        ("", "1 1 2 3"),
        ("active=false", "1 2"),
        ("active=false&silenced=false", "1"),
        ("inhibited=false&filter=alertname=%22Web%22", "2 3"),
        ("filter=instance!~%221%7C2%22&filter=x=%22%22", "3"),
        ("receiver=ho.*", "1 2 3"),
        ("receiver=ho", ""),
        ("receiver_matchers=team=db", "1"),
    ] {
        assert_eq!(
            each(&reader.get(&format!("v2/alerts?{query}")).await, "/labels/instance"),
            instances,
            "{query}"
        );
    }
    let groups = reader.get("v2/alerts/groups").await;
    let (db, web) = (&groups[0]["alerts"][0], &groups[1]["alerts"]);
    assert_eq!(
        db["status"],
        json!({"state": "suppressed", "mutedBy": ["always"], "silencedBy": [], "inhibitedBy": []})
    );
    assert_eq!(web[0]["status"]["inhibitedBy"], json!([db["fingerprint"]]));
    assert_eq!(web[1]["status"]["silencedBy"], json!([id]));
    assert_eq!(each(&reader.get("v2/alerts/groups?muted=false").await, "/receiver/name"), "hook");
    assert_eq!(each(&reader.get("v2/receivers?receiver_matchers=team!=db").await, "/name"), "hook quiet");
}

#[tokio::test(start_paused = true)]
async fn a_silence_keeps_its_id_unless_its_past_would_change() {
    let world = World::new();
    let ruler = world.single("");
    ruler.rule(&["A/1"]).await;
    let change = async |id: &str, mut silence: Value| {
        silence["id"] = json!(id);
        ruler.silence(silence).await
    };
    let first = ruler.silence(silence("instance", "1", -50, 100)).await;
    let pending = ruler.silence(silence("instance", "1", 500, 600)).await;
    world.until(10).await;
    assert_eq!(change(&first, silence("instance", "1", 0, 200)).await, first);
    assert_eq!(change(&pending, silence("instance", "1", 400, 600)).await, pending);
    world.until(150).await;
    assert_eq!(ruler.get("v2/alerts").await[0]["status"]["silencedBy"], json!([first]));
    let second = change(&first, silence("instance", "1|2", 0, 200)).await;
    assert_eq!(ruler.get("v2/alerts").await[0]["status"]["silencedBy"], json!([second]));
    let list = ruler.get("v2/silences").await;
    assert_eq!(
        [0, 1, 2].map(|index| &list[index]["id"]),
        [&second, &pending, &first].map(|id| json!(id)).each_ref()
    );
    assert_eq!(each(&ruler.get("v2/silences?filter=instance=1").await, "/status/state"), "expired pending");
    for id in [&first, &pending, &second] {
        ruler.ok(&format!("DELETE v2/silence/{id}"), "").await;
    }
    assert_eq!(ruler.get("v2/alerts").await[0]["status"]["state"], "active");
    world.until(5 * 86_400).await;
    assert_eq!(each(&ruler.get("v2/silences").await, "/status/state"), "expired expired expired");
    world.until(5 * 86_400 + 200).await;
    assert_eq!(ruler.get("v2/silences").await, json!([]));
}

#[tokio::test(start_paused = true)]
async fn limits_reject_what_is_new_and_let_the_rest_resolve() {
    let world = World::new();
    let ruler = world.single("");
    let rejects = async |line: &str, body: Value, limit: &str| {
        let answer = ruler.call(line, body).await;
        assert!(answer.0 == 429 && answer.1.to_string().contains(limit), "{answer:?}");
    };
    world.limit(TenantLimits { max_alerts: 2, max_silences: 1, ..TenantLimits::default() });
    rejects("POST v2/alerts", json!(["A/1", "A/2", "A/3"].map(|text| posted(text, json!({})))), "max_alerts")
        .await;
    ruler.silence(silence("a", "b", 0, 10)).await;
    rejects("POST v2/silences", silence("a", "c", 0, 10), "max_silences").await;
    world.limit(TenantLimits { max_alerting_state_bytes: 100, ..TenantLimits::default() });
    let alerts = json!([posted("A/4", json!({})), posted("A/1", json!({"endsAt": time(0)}))]);
    rejects("POST v2/alerts", alerts, "max_alerting_state_bytes").await;
    assert_eq!(each(&ruler.get("v2/alerts").await, "/labels/instance"), "2");
}

#[tokio::test(start_paused = true)]
async fn an_upload_replaces_the_operators_configuration_for_its_tenant() {
    let world = World::new();
    let ruler = world.single(&config("", ""));
    let own = "route: {receiver: own}\ntemplates: ['*.tmpl']\nreceivers:\n- name: own
  webhook_configs: [{url: 'http://127.0.0.1:9/hunter2'}]
  pushover_configs: [{api_url: 'http://127.0.0.1:9', user_key: hunter2, token: hunter2, title: '{{ end }}'}]\n";
    let envelope = |config: &str, template: &str| json!({"alertmanager_config": config, "template_files": {"a.tmpl": template}});
    let answer = ruler.ok("POST v1/config", envelope(own, "{{ define \"a\" }}{{ end }}")).await;
    assert!(answer["warnings"][0].as_str().unwrap().contains("pushover"), "{answer}");
    let shown = ruler.get("v1/config").await.as_str().unwrap().to_owned();
    assert!(
        shown.contains("a.tmpl") && !format!("{shown}{}", ruler.get("v2/status").await).contains("hunter2")
    );
    for (body, part) in [
        (shown, "placeholder"),
        (envelope(own, "{{ end }}").to_string(), "a.tmpl"),
        (own.replace("receiver: own", "receiver: nobody"), "nobody"),
        (own.replace("url: 'http://127.0.0.1:9/", "url_file: 'secrets/"), "url_file"),
        ("template_files: {}".to_owned(), "alertmanager_config"),
    ] {
        let answer = ruler.call("POST v1/config", body).await;
        assert!(answer.0 == 400 && answer.1.to_string().contains(part), "{part}: {answer:?}");
    }
    assert_eq!(each(&ruler.get("v2/receivers").await, "/name"), "own");
    assert_eq!(each(&ruler.call_as("b", "GET v2/receivers", vec![]).await.1, "/name"), "hook other quiet");

    let plain = "\u{feff}route: {receiver: own}\r\nreceivers: [{name: own, webhook_configs: [{url: 'http://127.0.0.1:9'}]}]";
    let utf16 = plain.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(ruler.call_as("anonymous", "POST v1/config", utf16).await.0, 201);
    ruler.rule(&["A/1"]).await;
    world.until(60).await;
    ruler.ok("DELETE v1/config", "").await;
    world.until(120).await;
    assert_eq!(world.summaries(), ["own +A/1", "hook +A/1"]);
    assert_eq!(ruler.call("GET v1/config", "").await.0, 404);
}

#[tokio::test(start_paused = true)]
async fn a_bad_file_is_fatal_at_first_and_ignored_later() {
    let (ruler, directory) =
        (World::new().single(""), tempfile::Builder::new().prefix("[a]").tempdir().unwrap());
    let (file, template) = (directory.path().join("am.yml"), directory.path().join("a.tmpl"));
    let write = |name: &str| {
        fs::write(
            &file,
            format!("route: {{receiver: {name}}}\nreceivers: [{{name: {name}}}]\ntemplates: ['*.tmpl']"),
        )
        .unwrap();
    };
    let open = || Handle::new(ruler.manager.clone(), file.to_str());
    assert!(open().err().unwrap().contains("am.yml"));
    write("first");
    let handle = open().unwrap();
    write("second");
    fs::write(&template, "{{ end }}").unwrap();
    for _ in 0..2 {
        assert!(handle.reload().await.unwrap_err().contains("a.tmpl"));
    }
    let mut text = String::new();
    sextant_runtime::metrics::append_text(&mut text, |metrics| handle.collect_metrics(metrics));
    assert!(text.contains("config_failures_total 1\n") && text.contains("reload_successful 0\n"), "{text}");
    assert_eq!(each(&ruler.get("v2/receivers").await, "/name"), "first");
    fs::write(&template, "").unwrap();
    handle.reload().await.unwrap();
    assert_eq!(each(&ruler.get("v2/receivers").await, "/name"), "second");
}

#[test]
fn mutated_bodies_cause_no_panic() {
    let alert = posted("A/1", json!({"startsAt": time(0), "endsAt": "2026-01-01T01:00:00.5+0100"}));
    let upload = json!({"alertmanager_config": config("", ""), "template_files": {"a": "{{ . }}"}});
    for seed in [json!([alert]), silence("a", "b|c", 0, 10), upload] {
        sextant_testkit::mutations(seed.to_string(), 300).for_each(|input| fuzz_bodies(&input));
    }
}

#[tokio::test(start_paused = true)]
async fn storms_in_one_request_share_exactly_the_limit() {
    let world = World::new();
    world.limit(TenantLimits { max_alerts: 4, ..TenantLimits::default() });
    let ruler = world.single("");
    let storms = Value::from_iter((0..12).map(|n| posted(&format!("A/{n} namespace={}", n / 6), json!({}))));
    for _ in 0..2 {
        assert_eq!(ruler.call("POST v2/alerts", &storms).await.0, 429);
        let namespaces = each(&ruler.get("v2/alerts").await, "/labels/namespace");
        assert_eq!(['0', '1'].map(|name| namespaces.matches(name).count()), [2, 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_posted_storm_stays_within_memory_and_hides_no_other_alert() {
    let mut world = World::new();
    // Half of it has room for 256 alerts.
    world.alert_memory = AlertMemory::with_capacity(3 << 20);
    let ruler = world.single("");
    let storm = Value::from_iter((0..400).map(|n| posted(&format!("A/{n}"), json!({}))));
    for _ in 0..2 {
        assert_eq!(ruler.call("POST v2/alerts", &storm).await.0, 429);
        assert_eq!(ruler.get("v2/alerts").await.as_array().unwrap().len(), 256);
    }
    for other in ["B/1", "A/1 namespace=z"] {
        assert_eq!(ruler.call("POST v2/alerts", &json!([posted(other, json!({}))])).await.0, 200, "{other}");
    }
}
