//! Adding shards, in a cluster and in one process: every signal is written on both sides of the change, and sent again.

use std::{process::Command, sync::Arc};

use serde_json::{Value, json};
use sextant_cluster_client::Discovery;
use sextant_model::clock::now_ms;
use sextant_rpc::{RemoteOptions, RemoteShards};
use sextant_shard::{Layout, Placement, PlacementView, ShardClient};
use tokio::sync::watch;

use super::{Cluster, SHARDS};
use crate::{
    binary::{Sextant, binary, encode, remote_write},
    ledger::{eventually, sql},
    span_metrics::{CALLS, CLIENT, EDGES, SERVER, expect},
};

/// The number of series, streams and traces: enough to reach every shard.
const N: usize = 100;
const TEN_YEARS_MS: i64 = 3650 * 86_400_000;
const ARGS: [&str; 3] = ["--http.admin-api=true", "--generator.interval=200ms", "--compactor.interval=24h"];

fn post(sextant: &Sextant, path: &str, content_type: &str, body: Vec<u8>) {
    eventually(path, || match sextant.post(path, content_type, body.clone()).unwrap() {
        (200..300, _) => Ok(()),
        (503, text) => Err(text),
        other => panic!("{path}: {other:?}"),
    });
}

fn ns(t: i64) -> String {
    format!("{t}000000")
}

fn write_samples_and_lines(sextant: &Sextant, times: &[i64], value: f64) {
    let samples: Vec<_> = times.iter().map(|t| (*t, value)).collect();
    let series = |n: usize| (vec![("__name__", "m".to_owned()), ("n", n.to_string())], samples.clone());
    let body = remote_write(&Vec::from_iter((0..N).map(series)));
    post(sextant, "/api/v1/push", "application/x-protobuf", body);

    let values = Vec::from_iter(times.iter().map(|t| [ns(*t), "line".to_owned()]));
    let streams = (0..N).map(|n| json!({"stream": {"app": "a", "n": n.to_string()}, "values": values}));
    let body = json!({"streams": Vec::from_iter(streams)});
    post(sextant, "/loki/api/v1/push", "application/json", body.to_string().into());
}

/// Writes every signal at each time, in one request per signal. A trace has its client span at the first time, and its server span
/// at the second.
fn write(sextant: &Sextant, times: &[i64], value: f64) {
    write_samples_and_lines(sextant, times, value);
    let send = |path, body: Value| post(sextant, path, "application/json", body.to_string().into());
    let service = |(t, (kind, name)): (&i64, (u8, &str))| {
        let parent = if kind == SERVER { format!("{CLIENT:016x}") } else { String::new() };
        let span = |n: usize| {
            json!({"traceId": format!("{:032x}", n + 1), "spanId": format!("{kind:016x}"), "parentSpanId": parent,
                "name": "pay", "kind": kind, "startTimeUnixNano": ns(*t), "endTimeUnixNano": ns(t + 1)})
        };
        json!({"resource": {"attributes": [{"key": "service.name", "value": {"stringValue": name}}]},
            "scopeSpans": [{"spans": Vec::from_iter((0..N).map(span))}]})
    };
    let services = times.iter().zip([(CLIENT, "web"), (SERVER, "cart")]).map(service);
    send("/v1/traces", json!({"resourceSpans": Vec::from_iter(services)}));

    let point = |t: &i64, n: usize| {
        json!({"attributes": [{"key": "n", "value": {"stringValue": n.to_string()}}],
            "startTimeUnixNano": ns(t - 1), "timeUnixNano": ns(*t), "asDouble": 1})
    };
    let points = Vec::from_iter(times.iter().flat_map(|t| (0..N).map(move |n| point(t, n))));
    let sum = json!({"name": "deltas", "sum": {"aggregationTemporality": 1, "isMonotonic": true, "dataPoints": points}});
    send("/v1/metrics", json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": [sum]}]}]}));

    // Their timestamp is the time of arrival.
    let documents =
        (0..N).map(|n| format!("{{\"index\":{{\"_id\":\"{n}\"}}}}\n{{\"message\":\"untimed\"}}\n"));
    post(sextant, "/documents/_bulk", "application/x-ndjson", documents.collect::<String>().into());
}

fn number(sextant: &Sextant, query: &str, at_ms: i64) -> usize {
    sextant.query(query, at_ms / 1000 + 1)[0]["value"][1].as_str().map_or(0, |text| text.parse().unwrap())
}

/// Checks that everything of two times is there once, with this value.
fn check(sextant: &Sextant, last_ms: i64, value: usize) {
    assert_eq!(number(sextant, "sum(count_over_time(m[1h]))", last_ms), 2 * N);
    assert_eq!(number(sextant, "sum(sum_over_time(m[1h]))", last_ms), 2 * N * value);
    assert_eq!(number(sextant, "sum(deltas_total)", last_ms), 2 * N);
    for (table, rows) in [("logs", 3 * N), ("spans", 2 * N)] {
        let (_, body) = sql(sextant, None, &format!("select 'rows ' || count(*) || '.' from {table}"));
        assert!(body.contains(&format!("rows {rows}.")), "{table}: {body}");
    }
}

/// Writes on both sides of a change after [`write`] at `before_ms`, and checks that `shards` of them took lines.
fn write_across(writers: [&Sextant; 2], reader: &Sextant, before_ms: i64, shards: usize) {
    let from_ms = reader.json("/api/v1/admin/shards")["from_ms"].as_i64().unwrap();
    let times = [before_ms, from_ms];
    write(writers[0], &times, 2.0);
    // From here on, distributors cache the refs of the new shards.
    eventually("the change applies", || (now_ms() > from_ms).then_some(()).ok_or_else(String::new));
    write(writers[1], &times, 3.0);
    write(writers[1], &times, 4.0);
    check(reader, from_ms, 4);

    post(reader, "/api/v1/admin/flush", "text/plain", Vec::new());
    let overview = reader.json("/api/v1/overview");
    assert_eq!(overview["tenants"][0]["logs"]["blocks"], shards, "{overview}");
    post(reader, "/api/v1/admin/flush?compact=true", "text/plain", Vec::new());
    check(reader, from_ms, 4);
    write(writers[0], &times, 5.0);
    check(reader, from_ms, 5);

    let path = format!("/api/v1/admin/tsdb/delete_series?match[]={}", encode(r#"m{n=~".*[02468]"}"#));
    post(reader, &path, "text/plain", Vec::new());
    assert_eq!(number(reader, "sum(count_over_time(m[1h]))", from_ms), N);
}

fn check_span_metrics(reader: &Sextant) {
    expect(reader, CALLS, &[("cart", N as f64), ("web", N as f64)]);
    expect(reader, EDGES, &[("web cart", N as f64)]);
}

/// Knows where the shards are, but never learns of another layout.
struct Stale(Arc<Discovery>, watch::Sender<Arc<Layout>>);

impl Placement for Stale {
    fn shards(&self) -> watch::Receiver<Arc<PlacementView>> {
        self.0.shards()
    }

    fn layout(&self) -> Option<watch::Receiver<Arc<Layout>>> {
        Some(self.1.subscribe())
    }
}

fn confirm_first_layout(cluster: &Cluster) -> Result<(), String> {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let (discovery, client) = cluster.discover();
        discovery.shards().wait_for(|view| view.shard_count > 0).await.map(drop).unwrap();
        let stale = Stale(discovery, watch::Sender::new(Arc::new(Layout::of_cluster(SHARDS))));
        let options = RemoteOptions {
            write_timeout: std::time::Duration::from_secs(1),
            ..RemoteOptions::new(client.cluster().0)
        };
        RemoteShards::new(&stale, options).confirm_layout().await.map_err(|e| e.to_string())
    })
}

#[test]
fn a_cluster_grows_although_its_metadata_leader_dies_midway() {
    let mut cluster = Cluster::new(3, &ARGS);
    cluster.start_all_but(&["compactor"]);
    let before_ms = now_ms();
    write(cluster.get("distributor-0"), &[before_ms], 1.0);
    eventually("the first layout is current", || confirm_first_layout(&cluster));
    let (done, text) = cluster.command(&["shards", "widen", "anonymous", "8"]);
    assert!(!done && text.contains("raise the shard count first"), "{text}");

    let status = cluster.status();
    let leader =
        status["members"].as_array().unwrap().iter().find(|m| m["node"] == status["metadata_leader"]);
    let leader = leader.unwrap()["name"].as_str().unwrap();
    post(cluster.get("querier-0"), "/api/v1/admin/shards?count=8&delay=0s", "text/plain", Vec::new());
    eventually("the shards exist", || cluster.leader(7).ok_or_else(String::new));
    cluster.kill(leader);
    cluster.start(leader);
    let (done, text) = cluster.command(&["shards", "widen", "anonymous", "8", "--delay=0s"]);
    assert!(done, "{text}");
    let (_, text) = cluster.command(&["status"]);
    assert!(text.contains("8 shards, 2 per tenant\ntenant anonymous: 8 shards\n"), "{text}");
    cluster.wait_ready(leader);

    eventually("the first layout is refused", || match confirm_first_layout(&cluster) {
        Err(text) if text.contains("the shard layout has changed") => Ok(()),
        Err(text) => Err(text),
        Ok(()) => panic!("an outdated layout was confirmed"),
    });
    let writers = ["distributor-0", "distributor-1"].map(|name| cluster.get(name));
    write_across(writers, cluster.get("querier-1"), before_ms, 8);
    // The generator finds the spans of all shards in merged blocks.
    cluster.start("compactor");
    check_span_metrics(cluster.get("querier-0"));
}

#[test]
fn one_process_grows_online_and_on_restart_and_after_a_crash() {
    let folder = tempfile::tempdir().unwrap();
    let args = |shards| [&ARGS[..], &["--agent.host-metrics=false", shards]].concat();
    let start = |shards, fault| Sextant::start(folder.path(), &args(shards), fault);
    let shards = |sextant: &Sextant, words: &[&str]| {
        let output =
            Command::new(binary()).arg("shards").args(words).args(["--url", &sextant.url]).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let (sextant, before_ms) = (start("--ingester.shards=1", None), now_ms());
    write(&sextant, &[before_ms], 1.0);
    assert!(shards(&sextant, &["grow", "3", "--delay=0s"]).starts_with("3 shards, 3 per tenant\n"));
    assert!(shards(&sextant, &["grow", "2"]).contains("is 3 and cannot be lowered"));
    assert_eq!(
        sextant.post("/api/v1/admin/shards?count=4&delay=soon", "text/plain", Vec::new()).unwrap().0,
        400
    );
    drop(sextant);
    let sextant = start("--ingester.shards=1", None);
    write_across([&sextant, &sextant], &sextant, before_ms, 3);
    check_span_metrics(&sextant);
    drop(sextant);

    for (flag, fault, count) in [
        ("--ingester.shards=4", "layout.requested=abort", 4),
        ("--ingester.shards=5", "layout.activated=abort", 5),
    ] {
        assert!(Sextant::try_start(folder.path(), &args(flag), Some(fault)).is_none());
        let sextant = start("--ingester.shards=1", None);
        assert!(shards(&sextant, &["show"]).starts_with(&format!("{count} shards")));
        assert_eq!(number(&sextant, "sum(count_over_time(m[1h]))", now_ms()), N);
    }
}

#[test]
fn a_series_in_two_heads_is_one_active_series() {
    let folder = tempfile::tempdir().unwrap();
    let sextant = Sextant::start(folder.path(), &["--agent.host-metrics=false"], None);
    post(&sextant, "/api/v1/admin/shards?count=4", "text/plain", Vec::new());
    let from_ms = sextant.json("/api/v1/admin/shards")["from_ms"].as_i64().unwrap();
    let samples = vec![(from_ms - 1, 1.0), (from_ms, 1.0)];
    let series = (0..N).map(|n| (vec![("__name__", "m".to_owned()), ("n", n.to_string())], samples.clone()));
    post(&sextant, "/api/v1/push", "application/x-protobuf", remote_write(&Vec::from_iter(series)));
    assert_eq!(sextant.json("/api/v1/overview")["tenants"][0]["head_series"], N);
    post(&sextant, "/api/v1/admin/flush", "text/plain", Vec::new());
    assert_eq!(sextant.json("/api/v1/overview")["tenants"][0]["blocks"], 4);
}

#[test]
fn rows_of_a_clock_that_is_ahead_count_once_if_they_are_sent_again() {
    let mut cluster = Cluster::new(1, &[&ARGS[..], &["--cluster.replication=1"]].concat());
    cluster.start_all_but(&["compactor", "distributor-1", "querier-1"]);
    let (writer, reader) = (cluster.get("distributor-0"), cluster.get("querier-0"));
    let times = [0, 1000].map(|ms| now_ms() + TEN_YEARS_MS + ms);
    write(writer, &times, 1.0);
    let (done, text) = cluster.command(&["shards", "widen", "anonymous", "6"]);
    write(writer, &times, 2.0);
    check(reader, times[1], 2);
    assert!(done && text.contains("postponed: tenant anonymous keeps its shards until 20"), "{text}");
}

#[test]
fn flushed_rows_postpone_a_change_only_if_they_are_of_a_table() {
    let folder = tempfile::tempdir().unwrap();
    let args = [&ARGS[..], &["--agent.host-metrics=false", "--ingester.drop-grace=1ms"]].concat();
    let grow = |sextant: &Sextant, count: u32| {
        post(sextant, &format!("/api/v1/admin/shards?count={count}"), "text/plain", Vec::new());
        sextant.json("/api/v1/admin/shards")["postponed"]["anonymous"].as_i64()
    };
    let sextant = Sextant::start(folder.path(), &args, None);
    let times = [0, 1000].map(|ms| now_ms() + TEN_YEARS_MS + ms);
    write_samples_and_lines(&sextant, &times, 1.0);
    assert_eq!(grow(&sextant, 3), Some(times[1] + 1));
    post(&sextant, "/api/v1/admin/flush", "text/plain", Vec::new());
    eventually("a repeated change applies", || grow(&sextant, 3).map_or(Ok(()), |ms| Err(ms.to_string())));
    write(&sextant, &times, 2.0);
    check(&sextant, times[1], 2);

    post(&sextant, "/api/v1/admin/flush", "text/plain", Vec::new());
    drop(sextant);
    let sextant = Sextant::start(folder.path(), &args, None);
    assert_eq!(grow(&sextant, 5), Some(times[1] + 1));
    write(&sextant, &times, 3.0);
    check(&sextant, times[1], 3);
}

#[test]
fn a_row_that_is_ahead_and_in_flight_during_a_change_is_stored_once() {
    let folder = tempfile::tempdir().unwrap();
    let args = ["--agent.host-metrics=false", "--ingester.shards=1"];
    let sextant = Sextant::start(folder.path(), &args, Some("distributor.batch=sleep:1500@1"));
    let times = [now_ms() + TEN_YEARS_MS];
    std::thread::scope(|scope| {
        scope.spawn(|| write_samples_and_lines(&sextant, &times, 1.0));
        // Any order must give the same result. By now, the samples are likely routed and held up.
        std::thread::sleep(std::time::Duration::from_millis(400));
        post(&sextant, "/api/v1/admin/shards?count=4", "text/plain", Vec::new());
    });
    write_samples_and_lines(&sextant, &times, 1.0);
    assert_eq!(sextant.json("/api/v1/overview")["tenants"][0]["head_samples"], N);
}
