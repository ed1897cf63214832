//! A new tenant starts on one shard, and gets more with its load.

use serde_json::{Value, json};
use sextant_model::clock::now_ms;

use super::Cluster;
use crate::{
    binary::{Sextant, encode, remote_write},
    ledger::{ask, eventually, flush, promql, sql},
};

/// Enough series, streams and traces to reach every shard.
const N: usize = 50;

fn send(sextant: &Sextant, tenant: &str, path: &str, content_type: &str, body: Vec<u8>) {
    eventually(path, || match ask(sextant, Some(tenant), path, content_type, body.clone()).unwrap() {
        (200..300, _) => Ok(()),
        (_, text) => Err(text),
    });
}

fn write_lines(sextant: &Sextant, tenant: &str, app: &str, t: i64, line: &str) {
    let stream = |n: usize| json!({"stream": {"app": app, "n": n.to_string()}, "values": [[format!("{t}000000"), line]]});
    let body = json!({"streams": Vec::from_iter((0..N).map(stream))});
    send(sextant, tenant, "/loki/api/v1/push", "application/json", body.to_string().into());
}

fn write(sextant: &Sextant, tenant: &str, t: i64) {
    write_lines(sextant, tenant, "a", t, "line");
    let series = |n: usize| (vec![("__name__", "m".to_owned()), ("n", n.to_string())], vec![(t, 1.0)]);
    let body = remote_write(&Vec::from_iter((0..N).map(series)));
    send(sextant, tenant, "/api/v1/push", "application/x-protobuf", body);
    let span = |n: usize| {
        json!({"traceId": format!("{:032x}", n + 1), "spanId": format!("{t:016x}"), "name": "pay",
            "startTimeUnixNano": format!("{t}000000"), "endTimeUnixNano": format!("{t}000001")})
    };
    let body = json!({"resourceSpans": [{"scopeSpans": [{"spans": Vec::from_iter((0..N).map(span))}]}]});
    send(sextant, tenant, "/v1/traces", "application/json", body.to_string().into());
}

/// Checks that each signal has `rows` up to a time. Returns the number of calls to shards for each.
fn read(sextant: &Sextant, tenant: &str, end_ms: i64, rows: usize) -> [u64; 3] {
    let calls = || {
        let (_, text) = sextant.get("/metrics");
        ["find", "log_", "scan_table"].map(|method| {
            let prefix = format!("sextant_shard_client_requests_total{{method=\"{method}");
            let lines = text.lines().filter(|line| line.starts_with(&prefix));
            lines.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap() as u64).sum::<u64>()
        })
    };
    let (before, tenant, end_s) = (calls(), Some(tenant), end_ms / 1000 + 1);
    let form = format!("query={}&time={end_s}", encode(r#"sum(count_over_time({app="a"}[1h]))"#));
    let spans = format!("select count(*)::text from spans where time <= to_timestamp({end_s})");
    for (_, body) in [
        promql(sextant, tenant, "sum(count_over_time(m[1h]))", end_s),
        ask(sextant, tenant, "/loki/api/v1/query", "application/x-www-form-urlencoded", form.into()).unwrap(),
        sql(sextant, tenant, &spans),
    ] {
        assert!(body.contains(&format!("\"{rows}\"")), "{body}");
    }
    let after = calls();
    std::array::from_fn(|i| after[i] - before[i])
}

#[test]
fn a_busy_tenant_widens_and_queries_ask_the_shards_of_their_time() {
    let mut cluster = Cluster::new(3, &["--multi-tenancy"]);
    cluster.start_all_but(&["compactor", "querier-1", "distributor-1"]);
    let (writer, reader, before_ms) = (cluster.get("distributor-0"), cluster.get("querier-0"), now_ms());
    for tenant in ["quiet", "busy"] {
        write(writer, tenant, before_ms);
    }
    for t in before_ms..before_ms + 30 {
        write_lines(writer, "busy", "heavy", t, &"x".repeat(20_000));
    }
    let layout: Value = eventually("the tenant is widened", || {
        write_lines(writer, "busy", "heavy", now_ms(), &"x".repeat(200));
        let layout = reader.json("/api/v1/admin/shards");
        if layout["from_ms"].is_null() { Err(layout.to_string()) } else { Ok(layout) }
    });
    assert_eq!((&layout["shards_per_tenant"], &layout["tenants"]), (&json!(1), &json!({"busy": 2})));

    let from_ms = layout["from_ms"].as_i64().unwrap();
    for (tenant, t) in [("quiet", from_ms), ("busy", from_ms), ("busy", before_ms)] {
        write(writer, tenant, t);
    }
    let of_one_shard = read(reader, "quiet", from_ms, 2 * N);
    assert!(!of_one_shard.contains(&0), "{of_one_shard:?}");
    assert_eq!(read(reader, "busy", before_ms, N), of_one_shard);
    assert_eq!(read(reader, "busy", from_ms, 2 * N), of_one_shard.map(|calls| 2 * calls));

    assert_eq!(flush(reader, Some("busy")).0, 204);
    for (tenant, shards) in [("quiet", 1), ("busy", 2)] {
        let blocks = cluster.bucket().join("tenants").join(tenant).join("metrics/blocks");
        assert_eq!(blocks.read_dir().unwrap().count(), shards, "{tenant}");
        read(reader, tenant, from_ms, 2 * N);
    }
}
