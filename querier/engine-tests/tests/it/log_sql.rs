//! What SQL pushes into the scans of `logs` changes the cost of a statement, and never its result.

use axum::http::{HeaderMap, HeaderValue, header::CONTENT_TYPE};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Map, Value, json};
use sextant_limits::{Limits, LimitsHandle, TenantLimits};
use sextant_model::{ScopedTenant, TenantId};
use sextant_querier_engine::{Querier, QuerierConfig};

use crate::{
    shared::sql_of,
    stack::{Stack, counter, sharing},
};

const SECOND: i64 = 1_000_000_000;
/// 2023-11-14T22:00:00Z.
const START: i64 = 1_699_999_200 * SECOND;
/// The same rows as `logs`. Nothing is pushed through a limit.
const PLAIN: &str = "(SELECT * FROM logs LIMIT 100000000) logs";

const WORDS: [&str; 14] = [
    "paid",
    "Paid",
    "50%_off",
    "50x off",
    "a\\b",
    "one\ntwo",
    "\u{212a}elvin",
    "kelvin",
    "Ärger",
    "ärger",
    "a.c",
    "abc",
    "٤٢",
    "42",
];
const VALUES: [&str; 7] = ["a", "b", "A", "a.b", "x\ny", "é", "500"];

fn tenant(name: &str) -> ScopedTenant {
    TenantId::new(name).unwrap().unrestricted()
}

async fn push(stack: &Stack, tenant: &ScopedTenant, streams: &[Value]) {
    let body = json!({"streams": streams}).to_string();
    let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
    let answer = stack.distributor.loki_push(tenant.into(), &headers, body.into()).await;
    assert_eq!(answer.status, 204, "{answer:?}");
}

/// Each of the names, or not, with some value.
fn pairs(rng: &mut StdRng, names: &[&str], values: &[&str]) -> Map<String, Value> {
    let pair = |name: &&str| rng.random_bool(0.6).then(|| ((*name).to_owned(), json!(values.choose(rng))));
    names.iter().filter_map(pair).collect()
}

/// Two tenants with lines in three blocks and the head, which all cover four hours and repeat some lines. No two have the same
/// time. `pod` and `user` are both labels and metadata.
async fn filled() -> Stack {
    let stack = Stack::start(2).await;
    for part in 0..4 {
        stack.ingester.flush_now().await.unwrap();
        for (number, name) in [(0, "a"), (1, "b")] {
            let line = |rng: &mut StdRng, i: i64| {
                let mut labels = pairs(rng, &["pod", "user"], &VALUES[..2]);
                labels.insert("namespace".to_owned(), json!(["shop", "bank"].choose(rng)));
                let (word, other) = (WORDS.choose(rng).unwrap(), WORDS.choose(rng).unwrap());
                let text = match i % 4 {
                    0 => json!({"n": i, "msg": word}).to_string(),
                    1 => (*word).to_owned(),
                    _ => format!("order {i} {word} and {other}"),
                };
                let metadata = pairs(rng, &["pod", "user", "status", "pod_extracted"], &VALUES);
                let time = START + i * 12 * SECOND - number;
                json!({"stream": labels, "values": [[time.to_string(), text, metadata]]})
            };
            let own = (0..1200).filter(|i| i / 4 % 4 == part || i % 50 == 0);
            let lines = own.map(|i| line(&mut StdRng::seed_from_u64((2 * i + number) as u64), i));
            push(&stack, &tenant(name), &Vec::from_iter(lines)).await;
        }
    }
    stack
}

fn pick(rng: &mut StdRng, choices: &[&str]) -> String {
    (*choices.choose(rng).unwrap()).to_owned()
}

fn field(rng: &mut StdRng) -> String {
    let fields = [
        "pod",
        "namespace",
        "labels['user']",
        "labels['none']",
        "labels['__tenant_id__']",
        "metadata['pod']",
        "metadata['user']",
        "metadata['status']",
        "metadata->>'status'",
        "metadata['pod_extracted']",
        "metadata['namespace']",
    ];
    pick(rng, &fields)
}

/// `@` is the subject.
const OF_FIELDS: [&str; 23] = [
    "'a' <> @",
    "@ = 'a'",
    "@ = 'a.b'",
    "@ = ''",
    "@ <> 'a'",
    "@ <> ''",
    "@ IN ('a', 'shop')",
    "@ IN ('a', 'A', 'é', '', '500')",
    "@ NOT IN ('b', 'a.b')",
    "@ NOT IN ('a', NULL)",
    "@ IS NULL",
    "@ IS NOT NULL",
    "@ LIKE 'a%'",
    "@ NOT LIKE '_'",
    "@ LIKE 'x_y'",
    "@ ILIKE 'É'",
    "@ ~ '^\\w$'",
    "@ !~ 'x.y|b'",
    "@ ~* '^a'",
    "(@ = 'b' OR @ LIKE '%.%')",
    "(@ = 'b' OR @ IS NULL)",
    "@ > 'a'",
    "upper(@) = 'A'",
];
const OF_LINES: [&str; 32] = [
    "@ LIKE '%paid%'",
    "@ ILIKE '%PAID%'",
    "@ NOT LIKE '%paid%'",
    "@ NOT ILIKE '%paid%'",
    "@ LIKE '%50\\%\\_off%'",
    "@ LIKE '%50%_off%'",
    "@ LIKE '%a\\\\b%'",
    "@ LIKE '%one_two'",
    "@ LIKE 'order%two%'",
    "@ ILIKE '%kelvin%'",
    "@ ILIKE '%ärger%'",
    "@ LIKE '%a.c%'",
    "@ LIKE '%b%'",
    "@ = 'paid'",
    "@ <> 'one\ntwo'",
    "@ IN ('abc', 'a.c', '42', 'Paid')",
    "@ ~ 'one.two'",
    "@ ~ 'a.c'",
    "@ ~ '^\\d+$'",
    "@ !~ '\\s\\w+r$'",
    "@ ~ '\\brger'",
    "@ ~* 'PAID|kelvin'",
    "@ !~* 'ärger|abc'",
    "@ ~ '(?m)^two'",
    "contains(@, '%_')",
    "NOT contains(@, 'order')",
    "starts_with(@, '50%')",
    "ends_with(@, 'one')",
    "(@ LIKE '%abc%' OR @ LIKE '%paid%')",
    "(@ LIKE '%abc%' OR @ ILIKE 'paid')",
    "@->>'msg' = 'Ärger'",
    "length(@) < 6",
];
const OF_TIMES: [&str; 7] = [
    "time >= '2023-11-14T23:00:00Z'",
    "time > '2023-11-14T23:00:00Z'",
    "time < '2023-11-15T01:00:00Z'",
    "'2023-11-15T01:00:00Z' >= time",
    "time BETWEEN '2023-11-14T22:10:12Z' AND '2023-11-15T00:30:24Z'",
    "time = '2023-11-14T23:00:00Z'",
    "time NOT BETWEEN '2023-11-14T23:00:00Z' AND '2023-11-15T00:00:00Z'",
];
const BUCKETS: [&str; 7] = [
    "date_trunc('hour', time)",
    "date_trunc('minute', time)",
    "date_trunc('second', time)",
    "date_trunc('month', time)",
    "date_bin(INTERVAL '7 minutes', time)",
    "date_bin(INTERVAL '1 hour', time, '2030-01-01T00:20:12Z')",
    "date_trunc('day', time, 'Asia/Kathmandu')",
];

/// `$logs` is the table.
fn statement(rng: &mut StdRng) -> String {
    let mut conditions = vec!["true".to_owned()];
    for _ in 0..rng.random_range(0..4) {
        conditions.push(match rng.random_range(0..5) {
            0 => pick(rng, &OF_TIMES),
            1 | 2 => pick(rng, &OF_LINES).replace('@', "line"),
            _ => pick(rng, &OF_FIELDS).replace('@', &field(rng)),
        });
    }
    let from = format!("FROM $logs WHERE {}", conditions.join(" AND "));
    let (one, other, bucket) = (field(rng), field(rng), pick(rng, &BUCKETS));
    match rng.random_range(0..10) {
        0 => format!("SELECT count(*) {from}"),
        1 => format!("SELECT {one}, count(*) {from} GROUP BY 1"),
        2 => format!("SELECT {bucket}, count(*) {from} GROUP BY 1"),
        3 => format!(
            "SELECT {bucket} b, {one} k, lower({other}) l, count(*) {from} GROUP BY 1, 2, 3 HAVING count(*) > 1"
        ),
        4 => format!(
            "SELECT count({one}) a, count(*) FILTER (WHERE {other} = 'a') b, count(DISTINCT {other}) c, max({one}) d {from}"
        ),
        5 => format!("SELECT DISTINCT k FROM (SELECT {one} k {from})"),
        6 => format!("SELECT time, line, labels, metadata {from} ORDER BY time DESC LIMIT 7"),
        7 => format!("SELECT time t, line, {one} {from} ORDER BY t LIMIT 90 OFFSET 2"),
        8 => format!("SELECT count(time) FROM (SELECT time {from} LIMIT 20)"),
        _ => format!("SELECT time, {} {from}", pick(rng, &["pod", "line", "metadata"])),
    }
}

async fn rows(querier: &Querier, tenants: &[ScopedTenant], sql: &str) -> Vec<String> {
    let rows = sql_of(querier, tenants, sql).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    let mut rows = Vec::from_iter(rows.lines().map(str::to_owned));
    if !sql.contains("ORDER BY") && !sql.starts_with("EXPLAIN") {
        rows.sort_unstable();
    }
    rows
}

#[tokio::test(flavor = "multi_thread")]
async fn pushdown_changes_no_result() {
    let (stack, rng) = (filled().await, &mut StdRng::seed_from_u64(2));
    let two = sharing(2, &stack.source, &stack.limits, &[]).await;
    let scoped = tenant("a").with_scope("/shop".parse().unwrap());
    let callers = [vec![tenant("a")], vec![tenant("a"), tenant("b")], vec![scoped]];
    let of_lines = OF_LINES.map(|test| test.replace('@', "line"));
    let of_fields = ["pod", "metadata['pod']"]
        .into_iter()
        .flat_map(|field| OF_FIELDS.map(|test| test.replace('@', field)));
    let each =
        of_lines.into_iter().chain(of_fields).map(|test| format!("SELECT count(*) FROM $logs WHERE {test}"));
    let statements = Vec::from_iter(each.chain((0..240).map(|_| statement(rng))));
    let mut wrong = Vec::new();
    for (number, sql) in statements.iter().enumerate() {
        let (tenants, querier) = (&callers[number % 3], if number % 4 == 0 { &two } else { &stack.querier });
        let expected = rows(&stack.querier, tenants, &sql.replace("$logs", PLAIN)).await;
        let found = rows(querier, tenants, &sql.replace("$logs", "logs")).await;
        if found != expected {
            let first = found.iter().zip(&expected).find(|(found, expected)| found != expected);
            wrong.push(format!("{number}: {sql}: {} rows for {}, {first:?}", found.len(), expected.len()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(counter(&two, "queries_shared") > 0);
    assert_eq!(counter(&two, "queries_unshared"), 0);
}

/// `#` is a number and `@` a text. Many are invalid for only some of those.
const JSON_LINES: [&str; 23] = [
    r#"{"a":"@","n":#}"#,
    r#"{"n":#,"a":"@"}"#,
    r#"{"n":-#, "a": #, "b":"@"}"#,
    r#"{"msg":"it took # ms for @","a":"@","b":#}"#,
    r#"{"msg":"@","b":#,"a":null}"#,
    r#"{"n":#e#,"a":"x"}"#,
    r#"{"n":#.#,"a":"x","a":"@"}"#,
    r#"{"msg":"\@","a":"b"}"#,
    r#"{"msg":"\u#","a":"b"}"#,
    r#"{"n":@,"a":"x"}"#,
    r#"{"a":@}"#,
    r#"{"@":#,"a":"x"}"#,
    r#"{"\u0061":"@"}"#,
    r#"{"b":{"a":"@","c":[#,"@"]},"a":#}"#,
    r#"{"b":{"a":"x","n":#},"a":true}"#,
    r#"{"a":"@"#,
    r#"{"a":#"#,
    r#"{"a":"@",,"b":"@"}"#,
    r#"{"b":"@","a":"x"} took #"#,
    r#" {"a":"@"}"#,
    r#"[{"a":"@"},#]"#,
    r#"a=@ n=#"#,
    "@",
];
const JSON_NUMBERS: [&str; 7] = ["0", "7", "42", "007", "0041", "1.50", "123456789012"];
const JSON_TEXTS: [&str; 16] = [
    "x",
    "b",
    "",
    "n",
    "true",
    "api-7c9d8",
    "two words",
    "tab\there",
    "\\u0078",
    "\\u0000",
    "1},\"a\":2",
    "é",
    "42ab00c0ffee42ab00c0ffee42ab0011",
    "42ab00c0ff",
    "1.50.2.3",
    "2026-01-02T03:04:05Z",
];

#[tokio::test(flavor = "multi_thread")]
async fn values_of_json_are_pushed_down_whatever_is_wrong_with_a_line() {
    let (stack, tenants) = (Stack::start(1).await, [tenant("a")]);
    // The first block has only valid lines of few templates, which are counted by their dictionaries.
    for (part, forms) in [&JSON_LINES[..2], &JSON_LINES, &JSON_LINES, &JSON_LINES].into_iter().enumerate() {
        stack.ingester.flush_now().await.unwrap();
        let rng = &mut StdRng::seed_from_u64(part as u64);
        let (numbers, texts) = if part == 0 {
            (&JSON_NUMBERS[..3], &JSON_TEXTS[..2])
        } else {
            (&JSON_NUMBERS[..], &JSON_TEXTS[..])
        };
        let line = |i: i64| {
            let form = pick(rng, forms);
            let text = form.chars().map(|c| match c {
                '#' => pick(rng, numbers),
                '@' => pick(rng, texts),
                _ => c.to_string(),
            });
            json!([(START + i * SECOND + part as i64).to_string(), String::from_iter(text)])
        };
        let values = Vec::from_iter((0..2500).map(line).filter(|line| line[1] != ""));
        push(&stack, &tenants[0], &[json!({"stream": {"app": "shop"}, "values": values})]).await;
    }
    let two = sharing(2, &stack.source, &stack.limits, &[]).await;
    let shapes = [
        "SELECT '<' || @ || '>', count(*) FROM $logs GROUP BY 1",
        "SELECT @, line->>'b', line->>'n', count(*) FROM $logs GROUP BY 1, 2, 3",
        "SELECT count(*) FROM $logs WHERE @ = 'x'",
        "SELECT count(*) FROM $logs WHERE @ = '42'",
        "SELECT count(*) FROM $logs WHERE @ = '2026'",
        "SELECT count(*) FROM $logs WHERE @ = '1.50'",
        "SELECT count(*) FROM $logs WHERE @ = ''",
        "SELECT count(*) FROM $logs WHERE @ <> 'x' AND line LIKE '%api%'",
        "SELECT count(*) FROM $logs WHERE @ LIKE '_'",
        "SELECT date_trunc('hour', time), count(*) FROM $logs WHERE @ IS NULL GROUP BY 1",
        "SELECT count(*) FROM $logs WHERE @ IN ('true', 'two words', 'api-7c9d8', '1.50')",
        "SELECT time, line FROM $logs WHERE @ = 'api-7c9d8' ORDER BY time LIMIT 70",
        "SELECT time FROM $logs WHERE @ IN ('b', 'é', '7', 'n')",
    ];
    let values = ["(line->>'a')", "(line->>'b')", "(line->'b'->>'a')", "(line #>> '{b,a}')"];
    for (number, sql) in
        values.iter().flat_map(|value| shapes.map(|shape| shape.replace('@', value))).enumerate()
    {
        let (querier, pushed) =
            (if number % 4 == 3 { &two } else { &stack.querier }, sql.replace("$logs", "logs"));
        let expected = rows(&stack.querier, &tenants, &sql.replace("$logs", PLAIN)).await;
        assert!(rows(querier, &tenants, &pushed).await == expected, "{sql}");
        let plan = rows(&stack.querier, &tenants, &format!("EXPLAIN {pushed}")).await.join("\n");
        assert!(plan.contains("$count") || !plan.contains("FilterExec") && !sql.contains("count"), "{plan}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_that_an_unquoted_date_begins_with_is_found() {
    let (stack, tenants) = (Stack::start(1).await, [tenant("a")]);
    for (sign, year) in [("", "2023"), ("-", "-2023")] {
        let line = |i: i64| format!(r#"{{"a":  {sign}2023-11-14T22:{:02}:{:02}Z}}"#, i / 60, i % 60);
        let values = Vec::from_iter((0..500).map(|i| json!([(START + i * SECOND).to_string(), line(i)])));
        push(&stack, &tenants[0], &[json!({"stream": {"app": year}, "values": values})]).await;
        stack.ingester.flush_now().await.unwrap();
        let sql = format!("SELECT time FROM logs WHERE line->>'a' = '{year}'");
        let expected = rows(&stack.querier, &tenants, &sql.replace("logs", PLAIN)).await;
        assert!(expected.len() >= 500 && rows(&stack.querier, &tenants, &sql).await == expected, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_scan_filters_counts_and_finds_the_first_rows() {
    let (stack, mut wrong) = (filled().await, Vec::new());
    let range = "time >= '2023-11-14T22:00:00Z' AND time < '2023-11-15T04:00:00Z'";
    for (select, condition, rest, in_scan) in [
        ("count(*)", "true", "", "columns=[$count]"),
        (
            "count(*)",
            "line LIKE '%50\\%\\_off%'",
            "",
            r#"contains=["50%_off"], text=false, filters=1, columns=[$count]"#,
        ),
        ("count(*)", "line ILIKE '%PAID%' AND line NOT LIKE '%abc%'", "", "filters=2, columns=[$count]"),
        (
            "count(*)",
            "line ~ '\\d+ paid' AND contains(line, 'order') AND line ~* 'a|b'",
            "",
            "filters=3, columns=[$count]",
        ),
        (
            "count(*)",
            "metadata['user'] = 'a'",
            "",
            r#"fields=[user="a"], text=false, filters=1, columns=[$count]"#,
        ),
        (
            "count(*)",
            "pod IN ('a', 'b') AND labels['user'] LIKE 'a%' AND namespace ~ 'o.'",
            "",
            "columns=[$count]",
        ),
        ("date_trunc('hour', time) k, count(*)", "true", "GROUP BY 1 ORDER BY 1", "bucket_ns=3600000000000"),
        ("date_bin('5 minutes', time), count(*)", "true", "GROUP BY 1", "bucket_ns=300000000000"),
        (
            "floor(extract(epoch FROM time) / 300) * 300, count(*)",
            "true",
            "GROUP BY 1",
            "bucket_ns=300000000000",
        ),
        ("time_bucket('5 minutes', time), count(*)", "true", "GROUP BY 1", "bucket_ns=300000000000"),
        (
            "date_trunc('day', time, 'Asia/Kathmandu'), count(*)",
            "true",
            "GROUP BY 1",
            "bucket_ns=60000000000",
        ),
        (
            "pod, metadata['pod'], count(*) n",
            "true",
            "GROUP BY 1, 2 ORDER BY n DESC LIMIT 5",
            "[pod, $metadata.pod, $count]",
        ),
        ("DISTINCT labels['user']", "true", "", "[$labels.user, $count]"),
        (
            "time, line, labels, metadata",
            "metadata['user'] = 'a'",
            "ORDER BY time DESC LIMIT 5",
            "first=Backward, limit=5",
        ),
        ("line", "line LIKE '%paid%'", "ORDER BY time LIMIT 5 OFFSET 1", "first=Forward, limit=6"),
        ("count(*)", "'a' = metadata['user']", "", "filters=1, columns=[$count]"),
        ("time", "line LIKE '%paid%' AND metadata['user'] = 'a'", "", "filters=2, columns=[time]"),
    ] {
        let sql = format!("EXPLAIN ANALYZE SELECT {select} FROM logs WHERE {condition} AND {range} {rest}");
        let plan = rows(&stack.querier, &[tenant("a")], &sql).await.join("\n");
        if !plan.contains(in_scan) || plan.contains("FilterExec") {
            wrong.push(format!("{sql}\n{plan}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    let two = sharing(2, &stack.source, &stack.limits, &[]).await;
    let plan =
        rows(&two, &[tenant("a")], "EXPLAIN SELECT pod, count(*) FROM logs GROUP BY 1").await.join("\n");
    assert!(plan.split_once("Stage 1").is_some_and(|(_, stages)| stages.contains("$count")), "{plan}");
}

#[tokio::test(flavor = "multi_thread")]
async fn pushdown_survives_other_rewrites_and_repeated_runs() {
    let stack = filled().await;
    for sql in [
        // The condition is simplified after the scan has seen it.
        "SELECT count(*) FROM (SELECT metadata['user'] u, '%' p FROM $logs) WHERE u LIKE p",
        "SELECT floor(extract(epoch FROM time) / 60) * 60, count(*) FROM $logs WHERE time > '2023-11-14T23:00:01Z' GROUP BY 1",
        "SELECT date_trunc('hour', time, 'Asia/Kathmandu'), count(*) FROM (SELECT time FROM $logs) l WHERE l.time > '2023-11-14T23:00:01Z' GROUP BY 1",
        "SELECT (SELECT count(*) FROM $logs WHERE pod = 'a') a, (SELECT count(*) FROM $logs WHERE pod = 'b') b",
        "SELECT p, n FROM (VALUES ('a')) v(p) JOIN (SELECT pod, count(*) n FROM $logs GROUP BY 1) ON p = pod",
        "SELECT count(*) FROM $logs WHERE time > '2030-01-01T00:00:00Z' AND time < '2020-01-01T00:00:00Z'",
        "WITH RECURSIVE r(i, n) AS (SELECT 0, 0 UNION ALL SELECT i + 1, c FROM r, (SELECT count(*) c FROM $logs) WHERE i < 3) SELECT * FROM r",
    ] {
        let expected = rows(&stack.querier, &[tenant("a")], &sql.replace("$logs", PLAIN)).await;
        assert_eq!(
            rows(&stack.querier, &[tenant("a")], &sql.replace("$logs", "logs")).await,
            expected,
            "{sql}"
        );
    }
}

fn with_32_mib(stack: &Stack) -> Querier {
    let strict = TenantLimits { max_query_memory_bytes: 32 << 20, ..TenantLimits::default() };
    let limits = LimitsHandle::new(Limits::default().with_override(tenant("a").id().clone(), strict));
    Querier::new(stack.source.clone(), limits, QuerierConfig::default()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_times_take_no_memory_for_their_lines() {
    let (stack, tenants) = (Stack::start(1).await, [tenant("a")]);
    let text = "paid ".repeat(20_000);
    for part in 0..20 {
        let values = Vec::from_iter((0..10).map(|i| json!([(START + part * 10 + i).to_string(), text])));
        push(&stack, &tenants[0], &[json!({"stream": {"pod": "a"}, "values": values})]).await;
    }
    stack.ingester.flush_now().await.unwrap();
    let sql = "SELECT time, pod FROM logs ORDER BY time DESC LIMIT 500";
    assert_eq!(rows(&with_32_mib(&stack), &tenants, sql).await.len(), 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_regular_expressions_of_matchers_are_charged() {
    let (stack, tenants) = (Stack::start(1).await, [tenant("a")]);
    for field in ["labels['pod']", "metadata['pod']"] {
        let sql = format!("SELECT count(*) FROM logs WHERE {field} ~ '\\pL{{60}}'");
        assert_eq!(rows(&stack.querier, &tenants, &sql).await, ["0"]);
        let error = sql_of(&with_32_mib(&stack), &tenants, &sql).await.unwrap_err();
        assert!(error.contains("regular expressions together exceed"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn counts_of_many_values_leave_the_scan_in_parts() {
    let (stack, tenants) = (Stack::start(1).await, [tenant("a")]);
    let id = |i: i64| format!("{i:01000}");
    for part in 0..12 {
        let line =
            |i: i64| json!([(START + part * 1000 + i).to_string(), "a", {"id": id(part % 11 * 1000 + i)}]);
        let values = Vec::from_iter((0..1000).map(line));
        push(&stack, &tenants[0], &[json!({"stream": {"pod": "a"}, "values": values})]).await;
        stack.ingester.flush_now().await.unwrap();
    }
    let counts = "(SELECT metadata['id'] id, count(*) n FROM logs GROUP BY 1)";
    let sql = format!("SELECT n, count(*) FROM {counts} GROUP BY 1");
    assert_eq!(rows(&stack.querier, &tenants, &sql).await, ["1,10000", "2,1000"]);
    let sql =
        format!("SELECT n FROM (VALUES ('{}'), ('{}')) v(id) JOIN {counts} c USING (id)", id(7), id(1007));
    assert_eq!(rows(&stack.querier, &tenants, &sql).await, ["1", "2"]);
}
