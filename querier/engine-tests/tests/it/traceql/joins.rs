//! SQL that joins spans with lines and samples. Pruning changes its cost, and never its result.

use arrow_cast::pretty::pretty_format_batches;
use axum::http::{HeaderMap, HeaderValue, header::CONTENT_TYPE};
use futures::TryStreamExt;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};
use sextant_limits::{Limits, LimitsHandle, TenantLimits};
use sextant_querier_engine::{Querier, QuerierConfig};

use super::{
    data::{MS, SECOND, Span, text},
    tenant, write,
};
use crate::{
    shared::{
        data::{now_s, over_flight, over_postgres, postgres_rows, write_samples},
        sql_of,
    },
    stack::{Stack, counter, sharing},
};

pub(super) const SPANS: u64 = 1800;

/// Traces of six spans with a line each, in five blocks and the head. Lines are up to a minute later than their spans.
pub(super) async fn filled() -> (Stack, Vec<Span>) {
    let (stack, rng, first) = (Stack::start(1).await, &mut StdRng::seed_from_u64(7), now_s() - 600);
    let span = |n: u64| {
        let (start, pod) = (first * SECOND + n as i64 * 100 * MS, format!("pod-{:02}", n % 20));
        Span {
            trace: u128::from(1 + n / 6).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835),
            id: 1 + n,
            parent: if n.is_multiple_of(6) { 0 } else { n },
            status: if rng.random_bool(0.3) { 2 } else { 0 },
            start,
            end: start + rng.random_range(0..1000) * MS,
            attributes: [("user", format!("u{}", n % 97)), ("code", n.to_string())]
                [..if n.is_multiple_of(7) { 2 } else { 1 }]
                .iter()
                .map(|(key, value)| (*key, text(value)))
                .collect(),
            resource: vec![
                ("k8s.pod.name", text(&pod)),
                ("namespace", text(["shop", "bank"][n as usize % 2])),
            ],
            ..Span::default()
        }
    };
    let spans = Vec::from_iter((0..SPANS).map(span));
    write_samples(&stack, &tenant(), first..first + 100, "namespace").await;
    for part in spans.chunks(300) {
        stack.ingester.flush_now().await.unwrap();
        write(&stack, part).await;
        let stream = |span: &Span| {
            let (n, level) = (span.id - 1, if span.status == 2 { "error" } else { "info" });
            let prefix = ["u", "u", r"\u0075", r"a\/"][n as usize % 4];
            let line = format!(r#"{{"level":"{level}","n":{n},"user":{{"id":"{prefix}{}"}}}}"#, n % 97);
            let metadata =
                if n % 11 == 0 { json!({}) } else { json!({"trace_id": format!("{:032x}", span.trace)}) };
            let labels =
                json!({"pod": format!("pod-{:02}", n % 20), "namespace": (["shop", "bank"][n as usize % 2])});
            json!({"stream": labels, "values": [[line_time(span).to_string(), line, metadata]]})
        };
        let body = json!({"streams": part.iter().map(stream).collect::<Value>()}).to_string();
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        assert_eq!(stack.distributor.loki_push((&tenant()).into(), &headers, body.into()).await.status, 204);
    }
    (stack, spans)
}

fn line_time(span: &Span) -> i64 {
    span.start + 60 * (span.end - span.start)
}

pub(super) async fn rows(querier: &Querier, sql: &str) -> String {
    sql_of(querier, &[tenant()], sql).await.unwrap_or_else(|e| panic!("{sql}: {e}"))
}

fn sorted(rows: &str) -> Vec<&str> {
    let mut rows = Vec::from_iter(rows.lines());
    rows.sort_unstable();
    rows
}

pub(super) fn with_threads(stack: &Stack, threads: usize, limits: LimitsHandle) -> Querier {
    Querier::new(stack.source.clone(), limits, QuerierConfig { threads, ..QuerierConfig::default() }).unwrap()
}

/// The rows that the operators with this name have returned.
async fn output_rows(querier: &Querier, sql: &str, operator: &str) -> f64 {
    let count = |line: &str| {
        let count = line.split_once("output_rows=").unwrap().1.split(',').next().unwrap();
        count.replace(" K", "e3").parse::<f64>().unwrap()
    };
    rows(querier, &format!("EXPLAIN ANALYZE {sql}"))
        .await
        .lines()
        .filter(|line| line.contains(operator))
        .map(count)
        .sum()
}

/// Statements, with the operator whose output pruning must reduce. `$text`, `$number` and `$plain` become calls that prevent it.
const PRUNED: [(&str, &str); 27] = [
    ("TableScanExec", "SELECT span_id FROM spans WHERE $text(trace_id) = (SELECT max(trace_id) FROM slow)"),
    (
        "LogTableExec",
        "SELECT line FROM logs WHERE $text(metadata['trace_id']) IN (SELECT trace_id FROM slow)",
    ),
    (
        "LogTableExec",
        "SELECT line FROM logs JOIN spans ON $text(metadata['trace_id']) = trace_id WHERE duration_ns > 960000000",
    ),
    (
        "LogTableExec",
        "SELECT line FROM slow s LEFT JOIN logs l ON $text(l.pod) = s.pod AND $text(metadata['trace_id']) = trace_id",
    ),
    ("LogTableExec", "SELECT line FROM logs WHERE $text(line->'user'->>'id') IN ('u77', 'u78', 'a/77')"),
    ("LogTableExec", "SELECT line FROM logs WHERE $text(line->>'n') = '1234'"),
    ("TableScanExec", "SELECT span_id FROM spans WHERE $text(trace_id) IN (SELECT trace_id FROM slow)"),
    (
        "TableScanExec",
        "SELECT n FROM slow JOIN (SELECT $text(pod) p, count(*) n FROM spans GROUP BY 1) ON p = pod",
    ),
    (
        "TableScanExec",
        "SELECT span_id FROM spans JOIN (VALUES ('u3'), (NULL)) v(u) ON $text(attributes['user']) = u",
    ),
    ("TableScanExec", "SELECT * FROM spans ORDER BY $number(time) DESC LIMIT 5"),
    (
        "TableScanExec",
        "SELECT span_id FROM spans ORDER BY $number(duration_ns), span_id DESC LIMIT 5 OFFSET 2",
    ),
    ("SeriesTableExec", "SELECT count(*), sum(value) FROM samples m JOIN slow s ON $text(m.pod) = s.pod"),
    (
        "SortExec",
        "SELECT span_id, n FROM (SELECT *, rank() OVER (PARTITION BY pod ORDER BY duration_ns DESC) n FROM spans) WHERE $number(n) <= 3",
    ),
    (
        "SortExec",
        "SELECT span_id FROM (SELECT *, row_number() OVER (ORDER BY pod, time DESC) n FROM spans) WHERE $number(n) = 2",
    ),
    ("TableScanExec", "SELECT span_id FROM spans WHERE $text(attributes['code'])::int >= 500"),
    // Labels are grouped by their dictionary keys.
    ("", "SELECT $plain(pod), median(duration_ns), count(DISTINCT flags), count(*) FROM spans GROUP BY 1"),
    (
        "",
        "SELECT $plain(pod), $plain(status), $plain(node), count(*) FILTER (WHERE duration_ns > 5e8), max(span_id) FROM spans GROUP BY 1, 2, 3",
    ),
    (
        "",
        "SELECT $plain(s.pod), $plain(l.namespace), count(*) FROM logs l LEFT JOIN slow s USING (pod) GROUP BY 1, 2",
    ),
    // A nested-loop join stays on the coordinator.
    ("", "SELECT count(*) FROM spans a JOIN slow s ON $number(a.time) > s.time"),
    // These need the rows without a match, or have columns of the same name.
    (
        "",
        "SELECT count(*), count(s.pod) FROM slow s FULL JOIN logs ON $text(metadata['trace_id']) = trace_id",
    ),
    ("", "SELECT count(*), count(s.pod) FROM spans a LEFT JOIN slow s ON $text(a.trace_id) = s.trace_id"),
    ("", "SELECT count(*) FROM logs WHERE $text(metadata['trace_id']) NOT IN (SELECT trace_id FROM slow)"),
    (
        "",
        "SELECT count(*) FROM logs JOIN (VALUES ('x'), (NULL)) v(u) ON $text(metadata['trace_id']) IS NOT DISTINCT FROM u",
    ),
    (
        "",
        "SELECT count(*) FROM slow JOIN (SELECT pod p FROM spans ORDER BY time LIMIT 900) ON $text(p) = pod",
    ),
    (
        "",
        "SELECT l.time, s.time FROM logs l JOIN spans s ON metadata['trace_id'] = trace_id ORDER BY $number(s.time), 1 LIMIT 9",
    ),
    (
        "",
        "SELECT c.span_id FROM spans c LEFT JOIN spans p ON c.parent_span_id = p.span_id ORDER BY $number(p.time) DESC, 1 LIMIT 310",
    ),
    (
        "",
        "SELECT count(*) FROM slow s JOIN (spans c JOIN spans p ON c.parent_span_id = p.span_id) ON $text(p.pod) = s.pod",
    ),
];

#[tokio::test(flavor = "multi_thread")]
async fn pruning_reads_less_for_the_same_result() {
    let (stack, _) = filled().await;
    let [one, three] = [1, 3].map(|threads| with_threads(&stack, threads, LimitsHandle::default()));
    let two = sharing(2, &stack.source, &stack.limits, &[]).await;
    let (scoped, mut unpruned) = ([tenant().with_scope("/shop,/yes".parse().unwrap())], Vec::new());
    for (operator, select) in PRUNED {
        let sql = format!("WITH slow AS (SELECT * FROM spans WHERE duration_ns > 994000000) {select}");
        let [pruned, whole] = [["", "", ""], ["lower", "greatest", "'' || "]]
            .map(|[a, b, c]| sql.replace("$text", a).replace("$number", b).replace("$plain", c));
        let expected = rows(&one, &whole).await;
        assert!(!expected.is_empty(), "{select}");
        for querier in [&one, &three, &two] {
            assert_eq!(sorted(&rows(querier, &pruned).await), sorted(&expected), "{select}");
        }
        let (found, expected) = (sql_of(&two, &scoped, &pruned).await, sql_of(&one, &scoped, &whole).await);
        assert_eq!(sorted(&found.unwrap()), sorted(&expected.unwrap()), "scoped: {select}");
        assert_eq!(counter(&two, "queries_unshared"), 0, "{select}");
        if !operator.is_empty() {
            let counts =
                (output_rows(&one, &pruned, operator).await, output_rows(&one, &whole, operator).await);
            unpruned.extend((counts.0 > 0.6 * counts.1).then_some((select, counts)));
        }
    }
    assert_eq!(unpruned, []);
    assert!(counter(&two, "queries_shared") > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_error_lines_of_slow_traces_get_the_sample_before() {
    let (stack, spans) = filled().await;
    let is_slow =
        |trace| spans.iter().any(|s| s.trace == trace && s.parent == 0 && s.end - s.start > 900 * MS);
    let lines = spans.iter().filter(|s| s.status == 2 && (s.id - 1) % 11 != 0 && is_slow(s.trace));
    let expected = Vec::from_iter(lines.map(|span| {
        let (n, second) = (span.id as i64 - 1, (line_time(span) / SECOND).min(spans[0].start / SECOND + 99));
        format!("{n},{}", if n % 2 == 0 { (second % 1000 * (n % 4)).to_string() } else { String::new() })
    }));
    assert!(expected.len() > 10);
    let two = sharing(2, &stack.source, &stack.limits, &[]).await;
    let (postgres, mut flight) =
        (over_postgres(&two, &[tenant()]).await, over_flight(&two, &[tenant()]).await);
    let on = "m.name = 'load' AND m.pod = l.pod AND m.time <= l.time";
    for (tables, before) in [
        ("logs l JOIN spans s", format!("ASOF LEFT JOIN samples m ON {on}")),
        ("spans s JOIN logs l", format!("ASOF LEFT JOIN samples m ON {on}")),
        (
            "logs l JOIN spans s",
            format!(
                "LEFT JOIN LATERAL (SELECT value FROM samples m WHERE {on} ORDER BY time DESC LIMIT 1) m ON true"
            ),
        ),
    ] {
        let sql = format!(
            "SELECT (line->>'n')::int n, m.value::bigint v FROM {tables} ON l.metadata['trace_id'] = s.trace_id {before}
             WHERE s.parent_span_id IS NULL AND s.duration_ns > 900000000 AND line->>'level' = 'error' ORDER BY 1"
        );
        assert_eq!(Vec::from_iter(rows(&stack.querier, &sql).await.lines()), expected);
        assert_eq!(postgres_rows(&postgres, &sql).await, expected);
        let ticket = flight.execute(sql.clone(), None).await.unwrap().endpoint.remove(0).ticket.unwrap();
        let batches: Vec<_> = flight.do_get(ticket).await.unwrap().try_collect().await.unwrap();
        let [found, own] = [batches, two.sql(&[tenant()], &sql).await.unwrap().batches];
        assert_eq!(
            pretty_format_batches(&found).unwrap().to_string(),
            pretty_format_batches(&own).unwrap().to_string()
        );
    }
}

pub(super) fn within_mib(mib: u64) -> LimitsHandle {
    LimitsHandle::new(Limits::new(TenantLimits {
        max_query_memory_bytes: mib << 20,
        ..TenantLimits::default()
    }))
}

#[tokio::test(flavor = "multi_thread")]
async fn asof_joins_agree_with_a_search_of_all_rows() {
    let stack = Stack::start(1).await;
    // This limit makes batches of 256 rows.
    let querier = with_threads(&stack, 2, within_mib(32));
    // A key or a time of 0 is NULL.
    let table = |keys: i64, step: i64| {
        let sql = format!(
            "(SELECT value n, nullif(value % {keys}, 0) k, nullif(value * {step} % 401, 0) t FROM range(900))"
        );
        (sql, Vec::from_iter((0..900).map(|n| (n % keys, n * step % 401))))
    };
    let ((a, lefts), (b, rights)) = (table(7, 37), table(5, 91));
    for (op, sign, gap) in [(">=", 1, 0), (">", 1, 1), ("<=", -1, 0), ("<", -1, 1)] {
        for (kind, keys) in [("", "b.k = a.k AND"), ("LEFT", "a.k = b.k AND"), ("LEFT", "")] {
            let nearest = |&(key, time): &(i64, i64)| {
                let same = rights.iter().filter(|b| keys.is_empty() || key != 0 && b.0 == key).map(|b| b.1);
                same.filter(|t| time * t != 0 && t % 3 != 1 && sign * (time - t) >= gap)
                    .max_by_key(|t| sign * t)
            };
            let kept = lefts
                .iter()
                .map(nearest)
                .enumerate()
                .skip(9)
                .filter(|(_, t)| t.map_or(kind == "LEFT", |t| t % 2 == 0));
            let expected = Vec::from_iter(kept.map(|(n, t)| format!("{n},{}", t.unwrap_or(0))));
            let (on, order) =
                (format!("{keys} a.t {op} b.t AND b.t % 3 != 1"), if sign > 0 { "DESC" } else { "" });
            for join in [
                format!("ASOF {kind} JOIN {b} b ON {on}"),
                format!(
                    "{kind} JOIN LATERAL (SELECT t FROM {b} b WHERE {on} ORDER BY b.t {order} LIMIT 1) b ON true"
                ),
            ] {
                let sql = format!(
                    "SELECT a.n, coalesce(b.t, 0) FROM {a} a {join} WHERE a.n >= 9 AND coalesce(b.t, 0) % 2 = 0 ORDER BY 1"
                );
                assert_eq!(Vec::from_iter(rows(&querier, &sql).await.lines()), expected, "{join}");
            }
        }
    }
    let first = format!(
        "SELECT x.n FROM {a} a, LATERAL (SELECT n FROM {b} b WHERE b.k = a.k ORDER BY -n LIMIT 2) x WHERE a.n < 2"
    );
    assert_eq!(sorted(&rows(&querier, &first).await), ["891", "896"]);
    // Rows that these make equally near differ in their order.
    for near in ["least(b.t, 5)", "b.t::real"] {
        let sql = format!(
            "SELECT 1 FROM {a} a, LATERAL (SELECT n FROM {b} b WHERE {near} <= a.t ORDER BY b.t DESC LIMIT 1) x"
        );
        let error = sql_of(&querier, &[tenant()], &sql).await;
        assert!(error.as_ref().is_err_and(|e| e.contains("nearest first")), "{near}: {error:?}");
    }
    let sampled =
        format!("SELECT max(a.n - b.n) FROM {a} a ASOF JOIN {b} b ON a.n >= b.n WHERE random() < 0.5");
    assert_eq!(rows(&querier, &sampled).await, "0\n");
    for on in ["ON a.k = b.k", "ON a.t > b.t AND a.n > b.n", "ON a.t > b.t OR a.k = b.k", "USING (t)"] {
        let error = sql_of(&querier, &[tenant()], &format!("SELECT 1 FROM {a} a ASOF JOIN {b} b {on}")).await;
        assert!(error.as_ref().is_err_and(|e| e.contains("exactly one inequality")), "{on}: {error:?}");
    }
}
