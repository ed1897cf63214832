//! A scoped caller gets the traces of a server that holds only the scope's spans.

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_model::ScopedTenant;
use sextant_querier_engine::{DataSource, Querier, QuerierConfig};
use sextant_storage::BlockCache;
use sextant_traceql::{Attribute, Field, Scope};
use sextant_traceql_eval::reader::{MetricsRequest, SearchRequest, TraceReader};

use super::{
    data::{SECOND, Span, T0, Value, get, text},
    property::{self, ALWAYS},
    pruning::add_released_block,
    random::{self, LENGTH},
    tenant, write,
};
use crate::{
    shared::sql_of,
    stack::{Stack, counter, sharing},
};

fn within(scope: &str) -> [ScopedTenant; 1] {
    [tenant().with_scope(scope.parse().unwrap())]
}

/// The results of each kind of read.
async fn results(querier: &Querier, tenants: &[ScopedTenant], spans: &[Span]) -> Vec<String> {
    let (rng, mut results) = (&mut StdRng::seed_from_u64(property::seed()), Vec::new());
    let fixed = ["{} >> {}", r#"{ rootName = "a" }"#, "{ traceDuration > 5s }", "{ .secret != nil }"];
    for text in fixed.map(String::from).into_iter().chain((0..8).map(|_| random::query(rng, "search"))) {
        let request =
            SearchRequest { query: property::parse(&text), range: ALWAYS, limit: 9, spans_per_spanset: 99 };
        let answer = querier.search(tenants, request).await.unwrap();
        assert!(tenants[0].scope().is_none() || answer.inspected_bytes == 0);
        results.push(format!("{text}: {:?}", answer.value));
    }
    for text in [
        "{} | rate() by (resource.namespace)",
        "{} > {} | count_over_time()",
        "{} | compare({ status = error })",
    ] {
        let request = MetricsRequest {
            query: property::parse(text),
            range: T0..=T0 + LENGTH,
            step: None,
            exemplars: 5,
        };
        results.push(format!(
            "{text}: {:?}",
            TraceReader::metrics(querier, tenants, request).await.unwrap().value
        ));
    }
    let ids = Vec::from_iter(spans.iter().map(|span| span.trace.to_be_bytes()));
    let field = Field::Attribute(Attribute { scope: None, name: "namespace".into() });
    results.extend([
        format!("{:?}", querier.traces(tenants, ids, ALWAYS).await.unwrap()),
        format!(
            "{:?}",
            querier.tag_names(tenants, vec![Scope::Span, Scope::Resource], None, ALWAYS).await.unwrap()
        ),
        format!("{:?}", querier.tag_values(tenants, field, None, ALWAYS, None).await.unwrap()),
        format!("{:?}", querier.dependencies(tenants, ALWAYS).await.unwrap().value),
    ]);
    results
}

#[tokio::test(flavor = "multi_thread")]
async fn every_read_equals_that_of_the_scopes_spans() {
    let rng = &mut StdRng::seed_from_u64(property::seed());
    let mut spans = Vec::from_iter(random::traces(rng, 30).into_iter().flat_map(|trace| trace.0));
    for span in &mut spans {
        let places = [("eu", "shop-a"), ("us", "cart"), ("us", "shop-b"), ("eu", "cart")];
        let place = rng.random_range(0..=places.len());
        if let Some((cluster, namespace)) = places.get(place) {
            span.resource.extend([("k8s.cluster.name", text(cluster)), ("namespace", text(namespace))]);
        }
        span.attributes.extend((place > 1).then(|| ("secret", text("yes"))));
    }
    let (all, own) = (Stack::start(1).await, Stack::start(1).await);
    let inside = spans.iter().filter(|span| get(&span.attributes, "secret").is_none());
    write(&own, &Vec::from_iter(inside.cloned())).await;
    let third = |first| Vec::from_iter(spans.iter().skip(first).step_by(3).cloned());
    write(&all, &third(0)).await;
    all.ingester.flush_now().await.unwrap();
    write(&all, &third(1)).await;
    Box::pin(add_released_block(&all, &third(2))).await;

    let expected = results(&own.querier, &[tenant()], &spans).await;
    // This also fills the caches with all rows.
    assert_ne!(results(&all.querier, &[tenant()], &spans).await, expected);
    let two = sharing(2, &all.source, &all.limits, &[]).await;
    for querier in [&all.querier, &two] {
        for (found, expected) in
            results(querier, &within("eu/shop-*,us/cart"), &spans).await.iter().zip(&expected)
        {
            assert_eq!(found, expected);
        }
    }
    assert!(counter(&two, "queries_shared") > 0 && counter(&two, "queries_unshared") == 0);
}

fn span(trace: u128, namespace: &str, second: u64) -> Span {
    let (start, resource) = (T0 + second as i64 * SECOND, vec![("k8s.namespace.name", text(namespace))]);
    Span { trace, id: 1 + second, start, end: start + 1, resource, ..Span::default() }
}

#[tokio::test]
async fn a_lookup_says_only_that_other_spans_exist() {
    let stack = Stack::start(1).await;
    // The range of the request must not tell when they ran.
    write(&stack, &[span(1, "shop", 0), span(2, "shop", 0), span(2, "bank", 90_000), span(3, "bank", 0)])
        .await;
    let ids = Vec::from([1, 2, 3].map(u128::to_be_bytes));
    for place in ["head", "block"] {
        let mut found = stack.querier.lookup(&within("/shop"), ids.clone(), T0..=T0).await.unwrap();
        let notices =
            Vec::from_iter(found.iter_mut().map(|trace| trace.truncated.take().unwrap_or_default()));
        assert_eq!(notices, ["", "the trace has spans outside your scope; they are not shown"], "{place}");
        assert_eq!(found, stack.querier.lookup(&[tenant()], ids[..2].into(), T0..=T0).await.unwrap());
        stack.ingester.flush_now().await.unwrap();
    }
}

#[tokio::test]
async fn a_scope_reads_no_more_than_its_condition() {
    let stack = Stack::start(1).await;
    for (trace, namespace) in [(1, "shop"), (2, "bank")] {
        write(&stack, &[span(trace, namespace, 0)]).await;
        stack.ingester.flush_now().await.unwrap();
    }
    let cached = async |tenants: [ScopedTenant; 1], condition: &str| {
        let source = DataSource { cache: BlockCache::new(64 << 20), ..stack.source.clone() };
        let querier = Querier::new(source, stack.limits.clone(), QuerierConfig::default()).unwrap();
        let sql = format!("SELECT count(*) FROM spans WHERE {condition}");
        assert_eq!(sql_of(&querier, &tenants, &sql).await.unwrap(), "1\n");
        querier.cache().snapshot().memory_bytes
    };
    let scoped = cached(within("/shop"), "true").await;
    assert_eq!(scoped, cached([tenant()], "namespace = 'shop'").await);
    assert!(scoped < cached([tenant()], "namespace != 'bank'").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filter_on_the_cluster_finds_all_its_recent_spans() {
    const KEY: &str = "k8s.cluster.name";
    let resources = [
        vec![(KEY, text("eu"))],
        vec![(KEY, text("us"))],
        vec![("cluster", text("eu"))],
        vec![(KEY, Value::Array(vec![text("us"), text("eu")]))],
        vec![(KEY, text(""))],
        vec![(KEY, text("e*"))],
        vec![],
    ];
    let span = |(resource, trace)| Span { trace, id: 1, start: T0, end: T0, resource, ..Span::default() };
    let stack = Stack::start(1).await;
    write(&stack, &Vec::from_iter(resources.into_iter().zip(1..).map(span))).await;
    for (condition, count) in [
        ("cluster = 'eu'", 2),
        ("cluster = 'e*'", 1),
        ("cluster IN ('us', '')", 2),
        ("cluster = 'eu' OR cluster IS NULL", 3),
        ("cluster IS NULL", 1),
        ("cluster = 'us' OR duration_ns = 0", 7),
        ("cluster <> 'eu'", 4),
    ] {
        let sql = format!("SELECT count(*) FROM spans WHERE {condition}");
        assert_eq!(sql_of(&stack.querier, &[tenant()], &sql).await.unwrap(), format!("{count}\n"), "{sql}");
    }
    let foreign =
        sql_of(&stack.querier, &within("us/"), "SELECT count(*) FROM spans WHERE cluster = 'eu'").await;
    assert_eq!(foreign.unwrap(), "0\n");
    for (test, count) in [(r#"= "eu""#, 2), (r#"=~ "eu|us""#, 3), (r#"= """#, 1), (r#"= "e*""#, 1)] {
        let query = format!("{{ resource.{KEY} {test} }}");
        assert_eq!(
            property::search(&stack.querier, &query, ALWAYS, 9, 9).await.unwrap().len(),
            count,
            "{query}"
        );
    }
}
