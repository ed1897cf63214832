//! Expressions have the results of PostgreSQL, and a request cannot choose another dialect.

use axum::http::Request;
use sextant_proto::{InstantQuery, QueryClient, QueryLanguage};

use crate::{api::Api, repairs::check};

/// Statements for which DataFusion alone has other results.
const DIFFERENCES: &[(&str, &str)] = &[
    ("SELECT cast(599 / 100.0 AS int), 6 ^ 3, 2 * 3 ^ 2", "6,216.0,18.0"),
    (
        "SELECT extract(minute FROM x) / 8, extract(second FROM x) FROM (SELECT to_timestamp(2641.5) x)",
        "5.5,1.5",
    ),
    ("SELECT to_timestamp(0)::text, to_char(to_timestamp(0), 'YYYY')", "1970-01-01 00:00:00+00,1970"),
    ("SELECT (timestamptz '2026-01-01 02:00:00+02')::text", "2026-01-01 00:00:00+00"),
    ("SELECT date '2026-01-01' + interval '1 day'", "2026-01-02T00:00:00"),
    ("SELECT 'abc' SIMILAR TO 'b', regexp_replace('a', 'a', '$0$$')", "false,$0$$"),
    ("SELECT 'abcd'::varchar(3), CAST(1234 AS char(2)), 'äöü'::char", "abc,12,ä"),
    (
        "SELECT 1.005::numeric(4,2), CAST(-1.005 AS decimal(4,2)), (1005e-3)::numeric(4,2), '1.005'::numeric(4,2)",
        "1.01,-1.01,1.01,1.01",
    ),
    ("SELECT 12345678901234567.891::numeric(30,3)", "12345678901234567.891"),
    ("SELECT (ARRAY[1.005, 2]::numeric(4,2)[])[1]", "1.01"),
    ("SELECT round(1.005, 2), round('1.005', 2), trunc(0.29, 2), round(2.004, 2)", "1.01,1.01,0.29,2.0"),
    ("SELECT (ARRAY['abcd']::varchar(3)[])[1]", "abc"),
    ("SELECT -m AS m FROM t ORDER BY m + 0", "-1;-2;-3"),
    ("SELECT rank() OVER (ORDER BY n) / 2 FROM busy", "0"),
    (
        "SELECT avg(coalesce(r, 0)) FROM (SELECT rank() OVER (ORDER BY m / 3) r FROM t) q",
        "1.6666666666666667",
    ),
    ("SELECT DISTINCT median(nullif(r, 3)) OVER () FROM (SELECT rank() OVER (ORDER BY m) r FROM t) q", "1.5"),
    ("SELECT max(j->0) FROM (VALUES ('[9]'), ('[10]')) v(j)", "10"),
    ("SELECT s, s / 2, max(s) OVER () / 4 FROM (SELECT sum(n) s FROM busy)", "3,1.5,0.75"),
    ("SELECT round(count(*)) / 2 FROM t", "1.5"),
    ("SELECT sum(n) s FROM busy HAVING s / 2 > 1", "3"),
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
    ("SELECT n, * FROM busy ORDER BY n", "3,a,3"),
    ("SELECT *, b.*, n + 1 AS n FROM busy b", "a,3,a,3,4"),
    ("SELECT pod, * FROM (SELECT 1 AS x, 2 AS x, pod, * FROM busy) q", "a,1,2,a,a,3"),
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
fn statements_have_the_results_of_postgres() {
    let keys = Vec::from_iter((0..40).map(|n| format!("{n} - m"))).join(", ");
    let api = Api::start("");
    check(&api, &[DIFFERENCES, COMMON].concat());
    check(&api, &[(&format!("SELECT m + 1 AS m FROM t ORDER BY {keys}"), "4;3;2")]);
}

#[test]
fn rules_and_requests_have_one_dialect() {
    const SQL: &str = "SELECT 1.9::int AS value";
    let api = Api::start("");
    let rule = InstantQuery { language: QueryLanguage::Sql, text: SQL, time: 0, window: 0 };
    let samples =
        api.runtime.block_on(QueryClient::query(&api.stack.querier, &api.tenants[0], rule)).unwrap();
    assert_eq!(samples[0].value, 2.0);
    assert_eq!(api.sql("", SQL), (200, r#"[{"value":2}]"#.to_owned()));
    for (name, expected_status, expected_text) in [
        ("postgres", 200, r#"[{"value":2}]"#),
        ("datafusion", 400, "the SQL dialect datafusion was removed"),
        ("mysql", 400, "expected postgres"),
    ] {
        let by_parameter = api.sql(&format!("dialect={name}"), SQL);
        let by_header = api.send(Request::post("/sql").header("X-Sextant-SQL-Dialect", name), SQL.to_owned());
        for (status, body) in [by_parameter, by_header] {
            assert!(status == expected_status && body.contains(expected_text), "{name}: {body}");
        }
    }
}
