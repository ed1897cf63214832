//! DuckDB gets the rows of Sextant's SQL from the printed views, and from the manual's export.

use std::process::Command;

use serde_json::{Value, json};
use sextant_model::{STALE_NAN_BITS, clock::now_s};
use sextant_testkit::{manual, needs};

use crate::binary::{Sextant, binary, encode, remote_write};

const QUERIES: [&str; 4] = [
    "SELECT trace_id, span_id, name, duration_ns FROM spans ORDER BY time",
    "SELECT line, labels['app'] AS app, metadata['n'] AS n FROM logs ORDER BY time",
    "SELECT name, labels['pod'] AS pod, value::int AS v FROM samples WHERE name = 'load' ORDER BY time",
    "SELECT count(*) AS n FROM logs JOIN spans USING (time) JOIN samples m ON m.time = spans.time AND m.name = 'load'",
];
const SCRIPT: &str = "import duckdb, json, sys
duckdb.execute(\"SET TimeZone = 'UTC';\" + open('views.sql').read())
print(json.dumps([[dict(zip(r.columns, row)) for row in r.fetchall()] for r in map(duckdb.sql, sys.argv[1:])]))";

/// Sends a row of each signal for each of these seconds, and then a staleness marker.
fn write(sextant: &Sextant, seconds: std::ops::Range<i64>) {
    let ns = |second: i64| format!("{second}000000000");
    let spans = Value::from_iter(seconds.clone().map(|s| {
        json!({"traceId": format!("{s:032x}"), "spanId": format!("{s:016x}"), "name": format!("s{}", s % 2),
            "startTimeUnixNano": ns(s), "endTimeUnixNano": ns(s + s % 3)})
    }));
    let lines =
        Value::from_iter(seconds.clone().map(|s| json!([ns(s), format!("it's {s}"), {"n": ns(s % 3)}])));
    for (path, body) in [
        ("/v1/traces", json!({"resourceSpans": [{"scopeSpans": [{"spans": spans}]}]})),
        ("/loki/api/v1/push", json!({"streams": [{"stream": {"app": "shop"}, "values": lines}]})),
    ] {
        assert!(sextant.post(path, "application/json", body.to_string().into()).unwrap().0 < 300);
    }
    let marker = (seconds.end * 1000, f64::from_bits(STALE_NAN_BITS));
    let samples = seconds.clone().map(|s| (s * 1000, (s - seconds.start) as f64)).chain([marker]).collect();
    let body = remote_write(&[(vec![("__name__", "load".into()), ("pod", "a".into())], samples)]);
    assert_eq!(sextant.post("/api/v1/push", "application/x-protobuf", body).unwrap().0, 204);
}

#[needs(python = "duckdb", python = "pyarrow")]
#[test]
fn duckdb_sees_each_live_row_once() {
    let dir = tempfile::tempdir().unwrap();
    let sextant = Sextant::start(dir.path(), &["--agent.host-metrics=false", "--http.admin-api=true"], None);
    let run = |command: &mut Command| {
        let output = command.current_dir(dir.path()).output().unwrap();
        output
            .status
            .success()
            .then_some(output.stdout)
            .ok_or_else(|| String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let duckdb = |queries: &[&str]| {
        let views = run(Command::new(binary()).env_clear().args(["views", "--data-dir=data"]))?;
        std::fs::write(dir.path().join("views.sql"), views).unwrap();
        let rows = run(Command::new("python3").args(["-c", SCRIPT]).args(queries))?;
        Ok::<Value, String>(serde_json::from_slice(&rows).unwrap())
    };
    let compare = || assert_eq!(duckdb(&QUERIES), Ok(json!(QUERIES.map(|sql| sextant.sql(sql)))));
    assert!(duckdb(&[]).unwrap_err().contains("has no blocks"));
    let start = now_s() - 100;
    for seconds in [start..start + 20, start + 10..start + 30] {
        write(&sextant, seconds);
        sextant.flush(false);
    }
    compare();
    sextant.flush(true);
    let post = |path: &str| {
        assert_eq!(sextant.post(&format!("/api/v1/admin/{path}"), "", Vec::new()).unwrap().0, 204)
    };
    post(&format!("tables/spans/delete?match[]={}", encode(r#"{name="s1"}"#)));
    // The compactor may have rewritten the block already.
    match duckdb(&["SELECT count(*) AS n FROM spans"]) {
        Ok(rows) => assert_eq!(rows[0][0]["n"], 15),
        Err(error) => assert!(error.contains("still hold deleted rows"), "{error}"),
    }
    post("tsdb/clean_tombstones");
    compare();

    let export = manual::code("docs/query/bucket.md", "Export a result as Parquet");
    run(Command::new("python3").args(["-c", &export.replace("http://127.0.0.1:9009", &sextant.url)]))
        .unwrap();
    assert_eq!(
        duckdb(&[&QUERIES[0].replace("spans", "'spans.parquet'")]).unwrap()[0],
        sextant.sql(QUERIES[0])
    );
}
