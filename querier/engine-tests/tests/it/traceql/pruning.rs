//! Indexes save reads, and never change a result.

use std::sync::Arc;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_limits::LimitsHandle;
use sextant_querier_engine::{DataSource, Querier, QuerierConfig};
use sextant_storage::{BlockCache, METRICS, Manifests};
use sextant_tables::spans;
use sextant_traceql_eval::reader::{SearchRequest, TimeRange, TraceReader};

use super::{
    data::{MS, SECOND, Span, T0, Value, text},
    property::{self, ALWAYS, metrics, search},
    random::{self, LENGTH},
    tenant, write,
};
use crate::{
    shared::{
        gate::{GatedStore, ran_alone},
        sql_of,
    },
    stack::{Stack, counter},
};

const CONDITIONS: [&str; 8] = [
    "service_name = 'web' AND name IN ('a', 'b', 'c', 'd') AND status = 'error'",
    "duration_ns >= 1000000000 OR duration_ns < 0",
    "attributes['mixed'] = '2'",
    "attributes['mixed'] IN ('2.0', 'true')",
    r#"attributes['words'] = '["a","b"]'"#,
    "attributes['rare'] IS NOT NULL",
    "attributes['word'] = '' AND status_message = ''",
    "resource['replicas'] = '3' AND pod = 'ab' AND kind != 'server'",
];

/// Stores spans in a block without an index, as earlier releases did.
pub(super) async fn add_released_block(stack: &Stack, spans: &[Span]) {
    let other = Stack::start(1).await;
    write(&other, spans).await;
    stack.add_released_block(&other, &tenant(), spans::table()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pruned_blocks_answer_like_heads() {
    let seed = property::seed();
    let rng = &mut StdRng::seed_from_u64(seed);
    let mut spans = Vec::from_iter(random::traces(rng, 30).into_iter().flat_map(|trace| trace.0));
    // Some traces have gaps that are longer than a range.
    for span in spans.iter_mut().filter(|_| rng.random_bool(0.05)) {
        (span.start, span.end) = (span.start + LENGTH / 3, span.end + LENGTH / 3);
    }
    spans.sort_by_key(|span| span.start);
    let [released, recent] =
        [0.1, 0.15].map(|share| Vec::from_iter(spans.extract_if(.., |_| rng.random_bool(share))));
    let (whole, pruned) = (Stack::start(1).await, Stack::start(1).await);
    write(&whole, &[&spans[..], &recent].concat()).await;
    // Small blocks lack many values, and the large one has promoted attributes.
    for block in spans[40..].chunks(7).chain([&spans[..40]]) {
        write(&pruned, block).await;
        pruned.ingester.flush_now().await.unwrap();
    }
    write(&pruned, &recent).await;
    let mut with_results = 0;
    for round in 0..100 {
        if round == 80 {
            write(&whole, &released).await;
            Box::pin(add_released_block(&pruned, &released)).await;
        }
        let (query, start) = (random::query(rng, "search"), T0 + rng.random_range(0..LENGTH));
        let range = if round % 3 == 0 { ALWAYS } else { start..=start + rng.random_range(0..30 * SECOND) };
        let limit = [2, 100][round % 2];
        let expected = search(&whole.querier, &query, range.clone(), limit, 100).await.unwrap();
        let found = search(&pruned.querier, &query, range.clone(), limit, 100).await.unwrap();
        assert_eq!(format!("{found:?}"), format!("{expected:?}"), "seed {seed}: {query} in {range:?}");
        with_results += expected.len().min(1);
    }
    assert!(with_results >= 25, "{with_results}");
    for condition in CONDITIONS {
        let statement = format!("SELECT trace_id, span_id FROM spans WHERE {condition} ORDER BY 1, 2");
        let expected = sql_of(&whole.querier, &[tenant()], &statement).await.unwrap();
        assert!(!expected.is_empty(), "{condition}");
        assert_eq!(
            sql_of(&pruned.querier, &[tenant()], &statement).await,
            Ok(expected),
            "seed {seed}: {condition}"
        );
    }
}

/// Ten spans a second, in traces of twenty. One span differs from all others.
fn steady(number: u64) -> Span {
    let (start, is_odd) = (T0 + number as i64 * 100 * MS, number == 10_001);
    Span {
        trace: (1 + number / 20).into(),
        id: 1 + number % 20,
        parent: number % 20,
        name: if is_odd { "odd" } else { "work" },
        status: if is_odd { 2 } else { 0 },
        start,
        end: start + if is_odd { SECOND } else { MS },
        attributes: vec![
            ("user", Value::Int(is_odd.into())),
            ("order", Value::Int(if is_odd { 81_212_786 } else { 0 })),
            ("path", text(if is_odd { "/carts/Ab12x" } else { "/carts" })),
        ],
        resource: vec![("service.name", text(if is_odd { "odd" } else { "web" }))],
        ..Span::default()
    }
}

#[tokio::test]
async fn pages_without_indexed_words_are_searched() {
    let stack = Stack::start(1).await;
    let span = |number, value| Span { attributes: vec![("note", text(value))], ..steady(number) };
    // The Kelvin sign keeps the words of its page out of the index.
    for (number, value) in [(0, "a Kiosk"), (20, "\u{212a}iosk"), (40, "kiosks")] {
        write(&stack, &[span(number, value)]).await;
        stack.ingester.flush_now().await.unwrap();
    }
    Box::pin(add_released_block(&stack, &[span(60, "kiosk")])).await;
    for query in [r"{ .* =~ `(?is).*\bkiosk\b.*` }", "{ .* =~ `(?i)kiosk` }"] {
        assert_eq!(search(&stack.querier, query, ALWAYS, 9, 1).await.unwrap().len(), 2, "{query}");
    }
}

#[tokio::test]
async fn selective_queries_read_few_pages_in_few_rounds() {
    if ran_alone() {
        return;
    }
    let stack = Stack::start(1).await;
    write(&stack, &Vec::from_iter((0..32_000).map(steady))).await;
    stack.ingester.flush_now().await.unwrap();
    // The cache keeps each decoded page, so its growth shows how many were read.
    let cold = async |query: &str, range: TimeRange, limit| {
        let store = GatedStore::new(stack.source.store.clone());
        let manifests = Arc::new(Manifests::new(store.clone(), METRICS, Default::default()));
        let source = DataSource {
            store: store.clone(),
            manifests,
            cache: BlockCache::new(64 << 20),
            ..stack.source.clone()
        };
        let querier = Querier::new(source, LimitsHandle::default(), QuerierConfig::default()).unwrap();
        let (found, rounds) = match query.strip_prefix("where ") {
            Some(condition) => {
                let statement = format!("SELECT time, span_id, trace_id FROM spans WHERE {condition}");
                let (rows, rounds) = store.run(Box::pin(sql_of(&querier, &[tenant()], &statement))).await;
                (rows.unwrap().lines().count(), rounds)
            }
            None => {
                let (found, rounds) = store.run(search(&querier, query, range, limit, 1)).await;
                (found.unwrap().len(), rounds)
            }
        };
        assert!(rounds <= 8, "{query}: {rounds} rounds");
        (found, querier.cache().snapshot().memory_bytes)
    };
    // The second of each pair means the same, but no index can decide it.
    for (query, opaque) in [
        (r#"{ resource.service.name = "odd" }"#, r#"{ resource.service.name =~ "o.d" }"#),
        (r#"{ name = "odd" }"#, r#"{ name != "work" }"#),
        // The columns of `.*` are not cached for one row, so the durations show its pages.
        (
            r"{ .* =~ `(?is).*\b81212786\b.*` && duration != 1ms }",
            "{ .* =~ `.*81212786.*` && duration != 1ms }",
        ),
        (r"{ .* =~ `(?is).*\baB12X\b.*` && duration != 1ms }", "{ .* =~ `.*Ab12x` && duration != 1ms }"),
        ("{ .* = `/carts/Ab12x` && duration != 1ms }", "{ .* =~ `.*Ab12x` && duration != 1ms }"),
        (r"{ .path =~ `(?is)/carts/ab12x(:?\s.*)?` }", "{ .path =~ `.*Ab12x` }"),
        ("{ status = error }", "{ status != unset }"),
        ("{ duration > 1ms }", "{ duration != 1ms }"),
        ("{ .user = 1.0 }", "{ .user != 0 }"),
        ("where service_name = 'odd'", "where service_name != 'web'"),
        ("where attributes['user'] = '1'", "where attributes['user'] != '0'"),
        ("where duration_ns > 2000000", "where duration_ns != 1000000"),
    ] {
        let (pruned, scanned) = (cold(query, ALWAYS, 20).await, cold(opaque, ALWAYS, 20).await);
        // The other seven pages take at least two bytes a row.
        assert!(
            (pruned.0, scanned.0) == (1, 1) && pruned.1 + 50_000 < scanned.1,
            "{query}: {pruned:?}, {scanned:?}"
        );
    }
    let slow = |op| format!(r#"{{ resource.service.name {op} && duration >= 2ms }}"#);
    let (pruned, scanned) =
        (cold(&slow(r#"= "web""#), ALWAYS, 20).await, cold(&slow(r#"=~ "w.b""#), ALWAYS, 20).await);
    assert!(
        pruned.0 == 0 && pruned.1 + 4096 * 8 < scanned.1,
        "another service is slow: {pruned:?}, {scanned:?}"
    );
    assert_eq!(cold(&slow(r#"= "odd""#), ALWAYS, 20).await.0, 1);
    // A few rows of every page share a batch.
    assert_eq!(cold(r#"{ span:id = "0000000000000002" && name = "work" }"#, ALWAYS, 10_000).await.0, 1599);
    let (query, minute) = ("{ duration != 1ms }", T0 + 990 * SECOND..=T0 + 1050 * SECOND);
    let (short, long) = (cold(query, minute, 20).await, cold(query, ALWAYS, 20).await);
    assert!(short.0 == 1 && short.1 + 4 * 4096 * 8 < long.1, "the margin is skipped: {short:?}, {long:?}");
    assert_eq!(cold("{} > {}", ALWAYS, 10_000).await.0, 1600);

    let request =
        SearchRequest { query: property::parse("{}"), range: ALWAYS, limit: 20, spans_per_spanset: 1 };
    assert!(stack.querier.search(&[tenant()], request).await.unwrap().inspected_traces <= 40);
}

#[tokio::test(flavor = "multi_thread")]
async fn structural_queries_are_evaluated_on_all_queriers() {
    let stack = Stack::start_with(1, 3).await;
    write(&stack, &Vec::from_iter((9_900..10_100).map(steady))).await;
    let shared = || counter(&stack.querier, "queries_shared");
    assert_eq!(search(&stack.querier, "{ duration > 0 }", ALWAYS, 3, 1).await.unwrap().len(), 3);
    // Finding the candidates takes these plans, and evaluating them one more.
    let finding = shared();
    assert_eq!(search(&stack.querier, "{ duration > 0 } >> {}", ALWAYS, 3, 1).await.unwrap().len(), 3);
    assert_eq!(shared(), 2 * finding + 1);
    let series = metrics(
        &stack.querier,
        "{ duration > 0 } > {} | count_over_time()",
        T0..=T0 + 2000 * SECOND,
        None,
        0,
    );
    assert_eq!(series.await.unwrap()[0].samples[0].1, 190.0);
    assert_eq!((shared(), counter(&stack.querier, "queries_unshared")), (3 * finding + 2, 0));
}
