//! A query that cannot fit its limits gets an error that names the limit, and any other succeeds.

use serde_json::{Value, json};
use sextant_model::{Labels, Sample};
use sextant_proto::SeriesWrite;
use sextant_testkit_fixtures::statements::{ctes, nested};

use crate::api::Api;

impl Api {
    fn with_memory(mib: usize) -> Self {
        Self::start(&format!("max_query_memory_bytes: {}", mib << 20))
    }

    fn write(&self, name: &str, series: usize, samples: &[(i64, f64)]) {
        let one = |i| SeriesWrite {
            labels: Labels::from_pairs([("__name__", name), ("pod", &format!("{i:05}"))]).unwrap(),
            samples: samples.iter().map(|&(t, v)| Sample { t, v, start: 0 }).collect(),
            ..SeriesWrite::default()
        };
        self.write_series((0..series).map(one).collect());
    }

    fn rows(&self, sql: &str) -> Value {
        let (status, body) = self.sql("", sql);
        assert_eq!(status, 200, "{sql:.200}: {body:.300}");
        serde_json::from_str(&body).unwrap()
    }

    fn rejects(&self, sql: &str, status: u16, reason: &str) {
        let (got, body) = self.sql("", sql);
        assert!(got == status && body.contains(reason), "{sql:.200}: {got} {body:.300}");
    }

    fn promql(&self, query: &str) -> (u16, String) {
        self.call("/query?time=1000", &[("query", query)])
    }
}

#[test]
fn generated_values_are_bounded() {
    let api = Api::with_memory(32);
    for sql in [
        "select length(repeat('x', 2000000000))",
        "select length(lpad('x', 2000000000 + value, 'y')) from range(3)",
        "select replace(repeat('x', 50000), 'x', repeat('y', 50000))",
        "select regexp_replace(repeat('x', 50000), '', repeat('y', 50000), 'g')",
        "select range(2000000000)",
        "select json_get_array('[' || repeat('1,', 1000000) || '1]')",
        "select generate_series(timestamp '2000-01-01', timestamp '2100-01-01', interval '1 second')",
        "select array_repeat(range(50000), 50000)",
        "select array_resize([1], 2000000000, 0)",
        "select array_to_string(range(50000), repeat('x', 50000))",
        "select unnest(range(100000)), s from (select repeat('x', 100000 + value) s from range(1))",
        "select sum(value) over () from range(2000000000)",
        "select array_agg(value) over (order by value) from range(100000)",
        "with recursive t as (select 'x' s union all select s || s from t) select max(length(s)) from t",
        &ctes(
            "select value::text s from range(9)",
            "select concat(s, s) s from @",
            40,
            "select length(s) from @",
        ),
        &format!("select concat_ws(repeat('x', 500000){})", ", 'a'".repeat(5000)),
    ] {
        api.rejects(sql, 422, "max_query_memory_bytes");
    }
    // Each row fits, a full batch of them does not.
    for wide in [
        "select repeat('x', 50000) || value s from range(3000)",
        "select repeat(value::text, 12501) s from range(3000)",
        "select (select max(repeat('x', 50000 + value)) from range(1)) || value s from range(3000)",
        "select w || value s from (select repeat('x', 50000 + value) w from range(1)), range(3000)",
    ] {
        assert_eq!(api.rows(&format!("select max(octet_length(s)) n from ({wide})"))[0]["n"], 50_004);
    }
}

#[test]
fn one_wide_row_is_not_charged_for_every_row() {
    let api = Api::with_memory(64);
    let lines = "with l as (select value n, value % 2 pod, to_timestamp(value) t,
        repeat(case when value = 15001 then 'a' else 'b' end, case when value = 15001 then 100000 else 90 end) line from range(20000))";
    for (window, longest) in [
        ("lag(line) over (order by t)", 100_000),
        ("lead(line, 2, '') over (order by t)", 100_000),
        ("first_value(line) over (partition by pod order by t)", 90),
        ("max(line) over (partition by pod)", 90),
        ("min(line) over (partition by n / 10)", 100_000),
        ("min(line) over (order by t rows 2 preceding)", 100_000),
        ("array_to_string(array_agg(pod) over (order by t range interval '4 seconds' preceding), '')", 5),
    ] {
        let sql = format!("{lines} select max(length(w)) n from (select {window} w from l)");
        assert_eq!(api.rows(&sql)[0]["n"], longest, "{window}");
    }
    // The wide row comes after the response has started.
    for (select, rows) in [
        ("select line, unnest([n, pod]) from l", 40_000),
        ("select line, p from (values (1)) v(p) join l on pod = p", 10_000),
        ("select line, value from range(1000) join l on n % 1000 = value", 20_000),
    ] {
        let (status, csv) = api.sql("format=csv", &format!("{lines} {select}"));
        assert_eq!((status, csv.lines().count()), (200, 1 + rows), "{select}: {csv:.300}");
    }
    for window in ["min(line) over (partition by pod)", "array_agg(n) over (order by pod range current row)"]
    {
        let sql = format!("{lines} select count(w) from (select {window} w from l)");
        api.rejects(&sql, 422, "max_query_memory_bytes");
    }
}

#[test]
fn promql_is_bounded() {
    let api = Api::with_memory(32);
    api.write("m", 100, &[(1_000_000, 1.0)]);
    for query in [
        nested("label_join(", "m", r#", "pod", "", "pod", "pod")"#, 40),
        nested("label_replace(", "m", r#", "pod", "$0$0$0$0$0$0$0$0$0$0$0$0$0$0$0$0", "pod", ".*")"#, 40),
        format!("count_values('{}', last_over_time(m[1h]) * time())[1h:1s] @ 5000", "x".repeat(100_000)),
        "max_over_time(m[30m:1ms])".to_owned(),
        "absent(none)[30m:1ms]".to_owned(),
        "vector(1)[100y:1ms]".to_owned(),
        format!("m{{{}}}", r"a=~`\pL{20}`,".repeat(2000)),
    ] {
        let (status, body) = api.promql(&query);
        assert!(
            [400, 422].contains(&status) && body.contains("max_query_memory_bytes"),
            "{query:.80}: {body:.300}"
        );
    }
}

#[test]
fn samples_held_and_samples_read_have_separate_limits() {
    let api = Api::start("max_query_samples: 20000, max_query_samples_read: 150000");
    let samples: Vec<_> = (1..=1000).map(|i| (i * 1000, 1.0)).collect();
    api.write("a", 100, &samples);
    api.write("b", 200, &samples);
    for _ in ["head", "block"] {
        assert_eq!(
            api.data("/query?time=1000", &[("query", "sum(count_over_time(a[1h]))")])["result"][0]["value"]
                [1],
            "100000"
        );
        assert_eq!(api.rows("select count(*) n from samples where name = 'a'")[0]["n"], 100_000);
        assert_eq!(api.rows("select * from samples where name = 'b' limit 5").as_array().unwrap().len(), 5);
        api.rejects("select count(*) from samples", 422, "max_query_samples_read");
        assert!(api.promql("a[1h]").1.contains("max_query_samples,"));
        assert!(api.promql("count_over_time(b[1h])").1.contains("max_query_samples_read"));
        let (_, series) = api.call("/series?match[]=b&match[]=a&limit=2", &[]);
        assert!(series.contains(r#"{"__name__":"a","pod":"00001"}],"warnings""#), "{series}");
        api.flush();
    }
}

#[test]
fn a_statement_without_tables_opens_no_block() {
    fn corrupt(path: &std::path::Path) {
        if let Ok(entries) = std::fs::read_dir(path) {
            entries.for_each(|entry| corrupt(&entry.unwrap().path()));
        } else if path.extension().is_some_and(|extension| extension == "parquet") {
            std::fs::write(path, "").unwrap();
        }
    }
    let api = Api::start("");
    api.write("m", 1, &[(1000, 1.0)]);
    api.flush();
    corrupt(api.dir.path());
    assert_eq!(api.rows("select 1 as samples"), json!([{"samples": 1}]));
    assert!(api.sql("", "select * from samples").0 >= 500);
}
