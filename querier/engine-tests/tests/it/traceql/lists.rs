//! Lists of tags and values come from summaries, and equal those of the spans themselves.

use std::process::Command;

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use sextant_limits::LimitsHandle;
use sextant_model::ScopedTenant;
use sextant_querier_engine::{DataSource, Querier, QuerierConfig};
use sextant_storage::BlockCache;
use sextant_traceql::{Scope, parse_field, parse_partial_filter};
use sextant_traceql_eval::reader::{TimeRange, TraceReader};

use super::{
    data::{Event, Link, MS, SECOND, Span, T0, Value, text},
    property::{self, ALWAYS, search},
    tenant, write,
};
use crate::{shared::sql_of, stack::Stack};

const KEYS: [&str; 8] = ["a", "b", "c", "é", "http.route", "service.name", "x y", "z"];
const SCOPES: [Scope; 5] = [Scope::Span, Scope::Resource, Scope::Event, Scope::Link, Scope::Instrumentation];
const FIELDS: [&str; 8] = [
    "resource.service.name",
    ".service.name",
    "name",
    "kind",
    "resource.k8s.namespace.name",
    "resource.deployment.environment",
    "resource.k8s.pod.name",
    "span.a",
];
const FILTERS: [&str; 10] = [
    "{}",
    r#"{ resource.service.name = "web" }"#,
    r#"{ .service.name = "web" }"#,
    r#"{ resource.service.name =~ "c.*" && kind = server }"#,
    r#"{ resource.service.name != "web" || name = "b" }"#,
    r#"{ resource.k8s.namespace.name = "shop" }"#,
    r#"{ resource.deployment.environment = nil }"#,
    r#"{ name = "c" }"#,
    r#"{ resource.k8s.pod.name = "p1" }"#,
    "{ span.b > 0 }",
];
const STATEMENTS: [&str; 12] = [
    "SELECT DISTINCT service_name FROM spans WHERE $range ORDER BY 1",
    "SELECT service_name, name, kind FROM spans WHERE $range AND namespace = 'shop' GROUP BY 1, 2, 3 ORDER BY 1, 2, 3",
    "SELECT namespace, count(DISTINCT name), max(upper(service_name)) FROM spans WHERE $range GROUP BY 1 ORDER BY 1",
    "SELECT DISTINCT resource['deployment.environment'] FROM spans WHERE $range ORDER BY 1",
    "SELECT DISTINCT unnest(map_keys(attributes)) FROM spans WHERE $range ORDER BY 1",
    "SELECT DISTINCT key FROM (SELECT unnest(map_keys(resource)) AS key FROM spans WHERE $range AND service_name LIKE 'c%') ORDER BY 1",
    // These need the rows.
    "SELECT DISTINCT name, unnest(map_keys(attributes)) FROM spans WHERE $range ORDER BY 1, 2",
    "SELECT DISTINCT unnest(map_keys(attributes)) FROM spans WHERE $range AND length(name) = 1 ORDER BY 1",
    "SELECT DISTINCT unnest(map_keys(attributes)) FROM spans WHERE $range AND kind <> 'server' AND pod = 'p1' ORDER BY 1",
    "SELECT span_id, attributes, events FROM spans WHERE $range AND pod ~ '1$' AND resource['service.name'] ILIKE '%E%' ORDER BY 1",
    "SELECT service_name, count(*), min(time) FROM spans WHERE $range GROUP BY 1 ORDER BY 1",
    "SELECT DISTINCT service_name, name FROM spans WHERE $range AND extract(second FROM time) < 1 ORDER BY 1, 2",
];

/// Few spans have each key or name, so that short ranges lack most. The second third has enough for promoted columns.
/// Only the last third has `service.name` as its own attribute.
fn random_span(rng: &mut StdRng, number: u64) -> Span {
    let start = T0 + number as i64 * 100 * MS + rng.random_range(0..20 * SECOND);
    let some = |rng: &mut StdRng, share| {
        let keys = KEYS.into_iter().filter(|key| *key != "service.name" || number >= 1000);
        let value = [text("web"), Value::Int(1)][number as usize % 2].clone();
        Vec::from_iter(keys.filter(|_| rng.random_bool(share)).map(|key| (key, value.clone())))
    };
    let mut resource = some(rng, 0.002);
    resource.retain(|(key, _)| *key != "service.name");
    for (key, values) in [
        ("service.name", &["web", "web", "web", "cart", "cron", ""][..]),
        ("k8s.namespace.name", &["shop", "bank", ""]),
        ("k8s.pod.name", &["p1", "p2"]),
        ("deployment.environment", &["live", "live", "test", ""]),
    ] {
        resource.extend(values.choose(rng).filter(|value| !value.is_empty()).map(|value| (key, text(value))));
    }
    Span {
        trace: (1 + number / 4).into(),
        id: 1 + number,
        name: if rng.random_bool(0.03) { KEYS.choose(rng).unwrap() } else { "work" },
        kind: if rng.random_bool(0.05) { rng.random_range(0..6) } else { 2 },
        start,
        end: start + MS,
        attributes: some(rng, if number / 500 == 1 { 0.1 } else { 0.01 }),
        resource,
        events: vec![Event { time: start, name: "e", attributes: some(rng, 0.005) }; number as usize % 2],
        links: vec![Link { trace: 1, span: 1, attributes: some(rng, 0.005) }; number as usize % 3],
        ..Span::default()
    }
}

async fn lists(querier: &Querier, tenant: &ScopedTenant, round: usize, range: &TimeRange) -> [String; 3] {
    let (tenants, filter) = (std::slice::from_ref(tenant), || parse_partial_filter(FILTERS[round % 10]));
    let field = parse_field(FIELDS[round / 10 % 8]).unwrap();
    let bounds = format!(
        "time >= to_timestamp_nanos({}) AND time <= to_timestamp_nanos({})",
        range.start(),
        range.end()
    );
    [
        format!("{:?}", querier.tag_names(tenants, SCOPES.to_vec(), filter(), range.clone()).await.unwrap()),
        format!("{:?}", querier.tag_values(tenants, field, filter(), range.clone(), None).await.unwrap()),
        sql_of(querier, tenants, &STATEMENTS[round % 12].replace("$range", &bounds)).await.unwrap(),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_list_what_heads_list() {
    let seed = property::seed();
    let rng = &mut StdRng::seed_from_u64(seed);
    let spans = Vec::from_iter((0..1500).map(|number| random_span(rng, number)));
    let (head, blocks) = (Stack::start(1).await, Stack::start(1).await);
    write(&head, &spans).await;
    for block in spans.chunks(500) {
        write(&blocks, block).await;
        blocks.ingester.flush_now().await.unwrap();
    }
    for layout in ["flushed", "merged"] {
        for round in 0..80 {
            // A range begins and ends at a span, or just beside it.
            let mut ends = [0, 1].map(|_| spans.choose(rng).unwrap().start + rng.random_range(-1..2));
            ends.sort_unstable();
            let range = match rng.random_range(0..4) {
                0 => ALWAYS,
                1 => ends[0]..=ends[0] + rng.random_range(0..5 * SECOND),
                _ => ends[0]..=ends[1],
            };
            let tenant = match rng.random_bool(0.2) {
                true => tenant().with_scope("/bank".parse().unwrap()),
                false => tenant(),
            };
            assert_eq!(
                lists(&blocks.querier, &tenant, round, &range).await,
                lists(&head.querier, &tenant, round, &range).await,
                "seed {seed}, {layout}, round {round}, {range:?}"
            );
        }
        blocks.flush_and_compact(&tenant()).await;
    }
}

/// Twenty services in turn. Each span has a statement of its own, which does not compress.
fn wide(number: u64) -> Span {
    let (rng, start) = (&mut StdRng::seed_from_u64(number), T0 + number as i64 * MS);
    let noise = String::from_iter((0..16).map(|_| format!("{:016x}", rng.random::<u64>())));
    Span {
        trace: (1 + number).into(),
        id: 1,
        name: "query",
        start,
        end: start + MS,
        attributes: vec![("db.statement", text(&format!("{number} {noise}")))],
        resource: vec![("service.name", text(&format!("s{}", number % 20)))],
        ..Span::default()
    }
}

#[tokio::test]
async fn a_short_list_reads_little() {
    let stack = Stack::start(1).await;
    for block in 0..4 {
        write(&stack, &Vec::from_iter((block * 6000..(block + 1) * 6000).map(wide))).await;
        stack.ingester.flush_now().await.unwrap();
    }
    let (tenants, own) = (&[tenant()], || parse_partial_filter(r#"{ resource.service.name = "s3" }"#));
    let statement = || parse_field("span.db.statement").unwrap();
    let cold = || {
        let source = DataSource { cache: BlockCache::new(256 << 20), ..stack.source.clone() };
        let config = QuerierConfig { threads: 1, ..QuerierConfig::default() };
        Querier::new(source, LimitsHandle::default(), config).unwrap()
    };
    let [all, limited, names, services, sql, keys, found] = [(); 7].map(|()| cold());
    assert_eq!(all.tag_values(tenants, statement(), None, ALWAYS, None).await.unwrap().len(), 24_000);
    assert!(limited.tag_values(tenants, statement(), None, ALWAYS, Some(100)).await.unwrap().len() >= 100);
    let tags = names.tag_names(tenants, vec![Scope::Span], own(), ALWAYS).await.unwrap();
    assert_eq!(tags[&Scope::Span], ["db.statement"]);
    let service = parse_field("resource.service.name").unwrap();
    assert_eq!(services.tag_values(tenants, service, None, ALWAYS, None).await.unwrap().len(), 20);
    let statement = "SELECT DISTINCT service_name, name FROM spans";
    assert_eq!(sql_of(&sql, tenants, statement).await.unwrap().lines().count(), 20);
    let statement = "SELECT DISTINCT unnest(map_keys(attributes)) FROM spans";
    assert_eq!(sql_of(&keys, tenants, statement).await.unwrap(), "db.statement\n");
    assert_eq!(sql_of(&found, tenants, "SELECT * FROM spans WHERE name LIKE '%other%'").await.unwrap(), "");
    // A cache keeps what was read.
    let [all, limited, found, others @ ..] = [all, limited, found, names, services, sql, keys]
        .map(|querier| querier.cache().snapshot().memory_bytes);
    assert!(found < all / 5, "{all} {found}");
    assert!(limited < all / 2 && others.iter().all(|own| *own < all / 10), "{all} {limited} {others:?}");
}

#[sextant_testkit::needs(python = "duckdb", python = "pyarrow")]
#[test]
fn a_dictionary_in_several_frames_reads_whole_here_and_in_other_engines() {
    const SCRIPT: &str = r#"
import duckdb, glob, sys
from pyarrow import parquet
[file], column = glob.glob(sys.argv[1] + '/objects/tenants/*/spans/blocks/*/rows.parquet'), 'attributes.db.statement:string'
values = [value for value, in duckdb.execute(f'SELECT "{column}" FROM read_parquet(?)', [file]).fetchall()]
assert values == parquet.ParquetFile(file).read()[column].to_pylist()
print(*sorted(values), sep='\n')"#;
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let folder = tempfile::tempdir().unwrap();
        let (stack, spans) = (Stack::open(folder.path(), 1, 1).await, Vec::from_iter((0..6000).map(wide)));
        write(&stack, &spans).await;
        let statement =
            |condition| format!("SELECT attributes['db.statement'] FROM spans WHERE {condition} ORDER BY 1");
        let statements = ["true", "service_name = 's3'", "service_name IN ('s0', 's19')"].map(statement);
        let mut expected = Vec::new();
        for statement in &statements {
            expected.push(sql_of(&stack.querier, &[tenant()], statement).await.unwrap());
        }
        stack.ingester.flush_now().await.unwrap();
        for (statement, expected) in statements.iter().zip(&expected).rev() {
            assert!(
                sql_of(&stack.querier, &[tenant()], statement).await.unwrap() == *expected,
                "{statement}"
            );
        }
        let query = r#"{ resource.service.name = "s7" && span.db.statement =~ "5.*" }"#;
        let count =
            (0..6000).filter(|number| number % 20 == 7 && number.to_string().starts_with('5')).count();
        assert_eq!(search(&stack.querier, query, ALWAYS, 1000, 1).await.unwrap().len(), count);
        let output = Command::new("python3").args(["-c", SCRIPT]).arg(folder.path()).output().unwrap();
        assert!(output.stdout == expected[0].as_bytes(), "{}", String::from_utf8_lossy(&output.stderr));
    });
}

/// Scans test the values of a page together, whoever may see them.
#[tokio::test]
async fn a_pattern_that_fails_reveals_nothing_outside_a_scope() {
    let stack = Stack::start(1).await;
    let span = |number: u64| {
        let (name, namespace) = if number == 7 { ("secret", "bank") } else { ("work", "shop") };
        Span { name, resource: vec![("k8s.namespace.name", text(namespace))], ..wide(number) }
    };
    write(&stack, &Vec::from_iter((0..100).map(span))).await;
    stack.ingester.flush_now().await.unwrap();
    let tenants = [tenant().with_scope("/shop".parse().unwrap())];
    for failing in [r"name ~ '\p{L}{999}'", "name LIKE 'w#%' ESCAPE '#'"] {
        let count = async |guess| {
            let statement = format!("SELECT count(*) FROM spans WHERE name NOT LIKE '{guess}%' OR {failing}");
            sql_of(&stack.querier, &tenants, &statement).await
        };
        assert_eq!(count("sec").await, count("sea").await, "{failing}");
    }
}
