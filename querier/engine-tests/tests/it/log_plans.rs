//! Log query plans: what is pushed down to the scan, and that partitioned execution gives the same result as a single
//! partition.

use serde_json::{Value, json};
use sextant_storage_compaction::{Compaction, CompactionJob, CompactionOptions, JobKind, apply_job};

use crate::api::Api;

const SECOND: i64 = 1_000_000_000;
const START: i64 = 1_700_000_000;
const TIMES: [(&str, &str); 2] = [("start", "1700000000"), ("end", "1700000300")];

/// A line each second, in turn in two blocks and the head.
fn filled() -> Api {
    let api = Api::start("");
    for part in 0..3 {
        api.flush();
        let line = |i: i64| {
            let text = json!({"n": i, "trace_id": format!("{:032x}", 0xabc000 + i), "msg": "Paid in full"});
            ((START + i) * SECOND, text.to_string())
        };
        api.push_lines(&json!({"app": "shop"}), &(part..300).step_by(3).map(line).collect::<Vec<_>>());
    }
    api
}

#[test]
fn filters_reach_the_scan() {
    let api = filled();
    for (query, parts) in [
        (
            "{app=`shop`} |= `Paid` | json | n=`7`",
            [
                "SortPreservingMergeExec",
                "LineScanExec",
                r#"contains=["Paid"], fields=[n="7"]"#,
                "output_rows=1,",
            ],
        ),
        (
            "topk(2, sum by (n) (rate({app=`shop`} | json [1m])))",
            ["SeriesExec", "WindowsExec: Count by (n)", "SampleScanExec", "from_columns=true"],
        ),
    ] {
        let answer = api.data("/loki/explain", &[("query", query), TIMES[0], TIMES[1]]);
        let plan = answer["plan"].as_str().unwrap();
        assert!(parts.iter().all(|part| plan.contains(part)), "{plan}");
    }
    let sql = |text: String| api.sql("format=csv", &text).1;
    for (condition, in_plan, count) in [
        ("metadata['trace_id'] = '00000000000000000000000000abc007'", "fields=[trace_id=", 1),
        ("labels['app'] = 'shop'", "streams={app=", 300),
        ("metadata->>'trace_id' = '00000000000000000000000000abc007'", "fields=[trace_id=", 1),
        ("labels::json->>'app' = 'shop' AND line->>'n' = '7'", "streams={app=", 1),
        ("labels ? 'pod'", "streams={pod!=", 0),
        ("line ILIKE '%PAID%'", "contains_in_any_case=", 300),
        ("line ~ 'abc00[0-3]'", "contains=", 4),
        ("contains(line, 'abc01')", "contains=", 16),
    ] {
        let select = format!("SELECT count(*) AS n FROM logs WHERE {condition}");
        let plan = sql(format!("EXPLAIN {select}"));
        assert!(plan.contains(in_plan), "{plan}");
        assert_eq!(sql(select), format!("n\n{count}\n"), "{condition}");
    }
}

#[test]
fn the_first_lines_of_all_partitions_are_the_answer() {
    let api = filled();
    for (stages, direction, interval, expected) in [
        ("", "forward", "0", vec![0, 1, 2, 3]),
        ("", "backward", "0", vec![299, 298, 297, 296]),
        ("| json | n < 100", "backward", "0", vec![99, 98, 97, 96]),
        ("", "forward", "70s", vec![0, 70, 140, 210]),
        ("| json | n != 179", "backward", "2m", vec![299, 178, 58]),
    ] {
        let query = format!("{{app=`shop`}} {stages} | keep app");
        let params = [("query", &*query), ("direction", direction), ("interval", interval), ("limit", "4")];
        let answer = api.data("/loki/query_range", &[&params[..], &TIMES].concat());
        let second = |value: &Value| value[0].as_str().unwrap().parse::<i64>().unwrap() / SECOND - START;
        let found: Vec<i64> = answer["result"][0]["values"].as_array().unwrap().iter().map(second).collect();
        assert_eq!(found, expected, "{params:?}");
    }
}

/// Lays out all blocks by place, in several outputs.
async fn lay_out(api: &Api) {
    let (source, tenant) = (&api.stack.source, &api.tenants[0]);
    let manifests = source.manifests.logs();
    let inputs = manifests.refresh(tenant).await.unwrap().blocks.iter().map(|block| block.id).collect();
    let job = CompactionJob { inputs, kind: JobKind::Layout { window_ms: i64::MAX, cutoff_ms: None } };
    let options = CompactionOptions { log_block_bytes_max: 8 << 10, ..CompactionOptions::default() };
    let compaction = Compaction::new(source.store.clone(), manifests.clone());
    assert!(apply_job(&compaction, tenant, &job, &options).await.unwrap().outputs.len() > 1);
}

#[test]
fn sql_returns_the_same_rows_from_mixed_layouts() {
    let api = Api::start("");
    let place = |i: i64| (format!("c{}", i % 3), format!("n{}", i % 2));
    let text = |i: i64| format!("order {i} {}", if i % 5 == 0 { "lost" } else { "paid" });
    // Three parts are laid out, one is flushed and one stays in the head. They all cover the same time.
    for part in 0..5 {
        for first in 0..6 {
            let numbers = (first..600).step_by(6).filter(|i| i / 6 % 5 == part);
            let ((cluster, namespace), lines) =
                (place(first), numbers.map(|i| ((START + i) * SECOND, text(i))));
            api.push_lines(&json!({"cluster": cluster, "namespace": namespace}), &Vec::from_iter(lines));
        }
        if part < 4 {
            api.flush();
        }
        if part == 2 {
            api.runtime.block_on(lay_out(&api));
        }
    }
    let minute = format!("time >= to_timestamp({}) AND time < to_timestamp({})", START + 200, START + 260);
    let conditions: [(&str, fn(i64) -> bool); 5] = [
        ("true", |_| true),
        ("cluster = 'c1'", |i| i % 3 == 1),
        ("cluster IN ('c0', 'c2') AND namespace = 'n1'", |i| i % 3 != 1 && i % 2 == 1),
        ("namespace = 'n0' AND line LIKE '%lost'", |i| i % 10 == 0),
        (minute.as_str(), |i| (200..260).contains(&i)),
    ];
    for (condition, is_selected) in conditions {
        for limit in [7, 1000] {
            let row =
                |i: i64| format!("{},{},{},{}\n", (START + i) * SECOND, place(i).0, place(i).1, text(i));
            let rows: String = (0..600).rev().filter(|i| is_selected(*i)).take(limit).map(row).collect();
            let select = "SELECT time::bigint AS t, cluster, namespace, line FROM logs";
            let found = api
                .sql("format=csv", &format!("{select} WHERE {condition} ORDER BY time DESC LIMIT {limit}"));
            assert_eq!(found.1, format!("t,cluster,namespace,line\n{rows}"), "{condition}");
        }
    }
}

#[test]
fn the_first_rows_by_time_need_few_units() {
    let api = Api::start("");
    // Each partition reads some before the sort has enough rows.
    let n = 30 * std::thread::available_parallelism().unwrap().get() as i64;
    for i in 0..n {
        api.push_lines(&json!({"app": "shop"}), &[((START + i / 2) * SECOND, format!("line {i}"))]);
    }
    let sql = |text: String| api.sql("format=csv", &text).1;
    for (order, expected) in [("time DESC, line", [n - 2, n - 1, n - 4]), ("time, line DESC", [1, 0, 3])] {
        let select = format!("SELECT line FROM logs ORDER BY {order} LIMIT 3");
        let plan = sql(format!("EXPLAIN ANALYZE {select}"));
        let scan = plan.lines().find(|line| line.contains("LogTableExec")).unwrap();
        assert!(
            scan.contains(&format!("units={n},")) && !scan.contains(&format!("output_rows={n},")),
            "{plan}"
        );
        assert_eq!(sql(select), format!("line\n{}", expected.map(|i| format!("line {i}\n")).concat()));
    }
}
