//! The results that each SQL dialect promises. `load-tests/bench sql-release` compares many more with a release.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use axum::http::Request;
use sextant_proto::{InstantQuery, QueryClient, QueryLanguage};
use sextant_querier_engine::sql::Dialect;

use crate::{api::Api, repairs::check};

/// A statement, and its results in the dialects `datafusion` and `postgres`.
const DIFFERENCES: &[(&str, &str, &str)] = &[
    ("SELECT cast(599 / 100.0 AS int), 6 ^ 3, 2 * 3 ^ 2", "5,5,4", "6,216.0,18.0"),
    (
        "SELECT extract(minute FROM x) / 8, extract(second FROM x) FROM (SELECT to_timestamp(2641.5) x)",
        "5,1",
        "5.5,1.5",
    ),
    (
        "SELECT to_timestamp(0)::text, to_char(to_timestamp(0), 'YYYY')",
        "1970-01-01T00:00:00,YYYY",
        "1970-01-01 00:00:00,1970",
    ),
    ("SELECT date '2026-01-01' + interval '1 day'", "2026-01-02", "2026-01-02T00:00:00"),
    ("SELECT 'abc' SIMILAR TO 'b', regexp_replace('a', 'a', '$0$$')", "true,a$", "false,$0$$"),
    ("SELECT -m AS m FROM t ORDER BY m + 0", "-3;-2;-1", "-1;-2;-3"),
    ("SELECT rank() OVER (ORDER BY n) / 2 FROM busy", "0.5000", "0"),
    (
        "SELECT avg(coalesce(r, 0)) FROM (SELECT rank() OVER (ORDER BY m / 3) r FROM t) q",
        "1.6666",
        "1.6666666666666667",
    ),
    (
        "SELECT DISTINCT median(nullif(r, 3)) OVER () FROM (SELECT rank() OVER (ORDER BY m) r FROM t) q",
        "1",
        "1.5",
    ),
    ("SELECT max(j->0) FROM (VALUES ('[9]'), ('[10]')) v(j)", "9", "10"),
    ("SELECT s, s / 2, max(s) OVER () / 4 FROM (SELECT sum(n) s FROM busy)", "3,1,0", "3,1.5,0.75"),
    ("SELECT round(count(*)) / 2 FROM t", "1", "1.5"),
    ("SELECT sum(n) s FROM busy HAVING s / 2 > 1", "", "3"),
];

const COMMON: &[(&str, &str)] = &[
    (
        r"SELECT regexp_replace('web-7d9f-x2', '^(\w+)-.*', '$1'), regexp_replace('ab', '(?<x>a)', '$$${x}')",
        "web,$ab",
    ),
    (
        "SELECT t.pod, busy.pod, n + 1, m + 1 AS m FROM t JOIN busy USING (pod) ORDER BY 1 - m LIMIT 1",
        "a,a,4,4",
    ),
    ("SELECT length(code) AS code FROM t ORDER BY abs(code)", "3;7;"),
    ("SELECT sum(m) / 4, repeat('#', sum(m::bigint) / 4) FROM t", "1,#"),
    ("SELECT sum(DISTINCT m / 2) OVER (ORDER BY m ROWS 1 PRECEDING) FROM t ORDER BY m", "0;1;1"),
    ("SELECT pod FROM t EXCEPT ALL SELECT 'a'", "a;a"),
    ("SELECT count(*) FROM PromQL('vector(1)', now())", "1"),
    (
        "SELECT date(to_timestamp(0) + '1 day'), substring('a12' FROM '[0-9]'), 'A' ILIKE ANY ('{a%}')",
        "1970-01-02,1,true",
    ),
    ("SELECT key, value FROM busy, jsonb_each_text(map(['k'], make_array(pod)))", "k,a"),
    (
        "SELECT 1 = ANY (ARRAY[2, NULL]), n = ANY (ARRAY[2, NULL]), NULL::int = ANY (ARRAY[]::int[]) FROM busy",
        ",,false",
    ),
];

#[test]
fn each_dialect_has_its_results() {
    let keys = Vec::from_iter((0..40).map(|n| format!("{n} - m"))).join(", ");
    for dialect in [Dialect::DataFusion, Dialect::Postgres] {
        let api = Api::start("");
        api.stack.querier.choose_sql_dialect(move || dialect);
        let own = DIFFERENCES
            .iter()
            .map(|&(sql, old, new)| (sql, if dialect == Dialect::Postgres { new } else { old }));
        check(&api, &Vec::from_iter(own.chain(COMMON.iter().copied())));
        check(&api, &[(&format!("SELECT m + 1 AS m FROM t ORDER BY {keys}"), "4;3;2")]);
    }
}

#[test]
fn rules_follow_the_default_and_a_request_overrides_it() {
    const SQL: &str = "SELECT 1.9::int AS value";
    let (api, is_raised) = (Api::start(""), Arc::new(AtomicBool::new(false)));
    let level = is_raised.clone();
    api.stack.querier.choose_sql_dialect(move || {
        if level.load(Relaxed) { Dialect::Postgres } else { Dialect::DataFusion }
    });
    let row = |value| (200, format!(r#"[{{"value":{value}}}]"#));
    for default in [1, 2] {
        let rule = InstantQuery { language: QueryLanguage::Sql, text: SQL, time: 0, window: 0 };
        let samples =
            api.runtime.block_on(QueryClient::query(&api.stack.querier, &api.tenants[0], rule)).unwrap();
        assert_eq!(samples[0].value, f64::from(default));
        assert_eq!(api.sql("", SQL), row(default));
        for (name, value) in [("datafusion", 1), ("postgres", 2)] {
            assert_eq!(api.sql(&format!("dialect={name}"), SQL), row(value));
            assert_eq!(
                api.send(Request::post("/sql").header("X-Sextant-SQL-Dialect", name), SQL.to_owned()),
                row(value)
            );
        }
        is_raised.store(true, Relaxed);
    }
    let (status, body) = api.sql("dialect=mysql", SQL);
    assert!(status == 400 && body.contains("expected postgres or datafusion"), "{body}");
}
