//! Traces that cross clusters stay whole in blocks that are laid out by cluster, beside heads and other layouts.

use std::collections::BTreeMap;

use rand::{
    SeedableRng,
    rngs::StdRng,
    seq::{IndexedRandom, SliceRandom},
};
use sextant_querier_engine::DataSource;
use sextant_storage_compaction::{SeriesDeletion, delete_rows};
use sextant_storage_table::TableSource;
use sextant_tables::spans;
use sextant_traceql_eval::reader::TraceReader;

use super::{
    data::{MS, Span, T0, get, text},
    property::{self, ALWAYS, Check},
    pruning::add_released_block,
    random, tenant, write,
};
use crate::{shared::sql_of, stack::Stack};

const CLUSTER: &str = "k8s.cluster.name";
const CLUSTERS: [&str; 4] = ["eu-1", "eu-2", "us-1", "us-2"];
/// Two flushes with this many spans of a cluster give it a row group.
const FILLER_SPANS: u64 = 4200;

/// Spans of two clusters, which are deleted before the queries.
fn filler(flush: u64) -> Vec<Span> {
    let span = |number: u64| Span {
        trace: u128::MAX - u128::from(number / 20),
        id: 1 + number,
        start: T0 + number as i64 * MS,
        end: T0 + number as i64 * MS,
        name: "filler",
        resource: vec![(CLUSTER, text(CLUSTERS[(number / FILLER_SPANS % 2) as usize]))],
        ..Span::default()
    };
    (2 * FILLER_SPANS * flush..2 * FILLER_SPANS * (flush + 1)).map(span).collect()
}

async fn row_groups_max(stack: &Stack) -> usize {
    let DataSource { manifests, shards, cache, .. } = stack.source.clone();
    manifests.of(sextant_tables::Signal::Table(spans::table())).refresh(&tenant()).await.unwrap();
    let view = TableSource { manifests, shards, cache }.view(&tenant(), spans::table(), None).await.unwrap();
    let largest = view.manifest.blocks.iter().max_by_key(|block| block.samples).unwrap();
    view.open(largest).await.unwrap().footer().num_row_groups()
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_across_clusters_agree_with_the_naive_evaluator() {
    let seed = property::seed();
    let rng = &mut StdRng::seed_from_u64(seed);
    let mut traces = random::traces(rng, 90);
    for span in traces.iter_mut().flat_map(|trace| &mut trace.0) {
        span.resource.push((CLUSTER, text(CLUSTERS.choose(rng).unwrap())));
    }
    let mut all = Vec::from_iter(traces.iter().flat_map(|trace| trace.0.clone()));
    all.shuffle(rng);
    let parts = Vec::from_iter(all.chunks(all.len().div_ceil(5)));
    let stack = Stack::start(1).await;
    for (flush, part) in (0..).zip(&parts[..2]) {
        write(&stack, &[*part, &filler(flush)].concat()).await;
        stack.ingester.flush_now().await.unwrap();
    }
    stack.flush_and_compact(&tenant()).await;
    assert!(row_groups_max(&stack).await >= 3);
    let selectors = vec![sextant_promql::parse_metric_selector(r#"{name="filler"}"#).unwrap()];
    let deletion =
        SeriesDeletion { tenant: tenant().id().clone(), selectors, start: i64::MIN, end: i64::MAX };
    delete_rows(&*stack.ingester, &stack.source.manifests, spans::table(), &deletion).await.unwrap();
    Box::pin(add_released_block(&stack, parts[2])).await;
    write(&stack, parts[3]).await;
    stack.ingester.flush_now().await.unwrap();
    write(&stack, parts[4]).await;

    let differences = Box::pin(Check { evaluator: &stack.querier, traces: &traces }.all(rng)).await;
    assert!(differences.is_empty(), "seed {seed}:\n{}", differences.join("\n"));
    let ids = Vec::from_iter(traces.iter().map(|trace| trace.0[0].trace.to_be_bytes()));
    let found = stack.querier.traces(&[tenant()], ids, ALWAYS).await.unwrap();
    let sizes = found.iter().map(|trace| {
        trace.resource_spans.iter().flat_map(|group| &group.scope_spans).map(|scope| scope.spans.len()).sum()
    });
    assert_eq!(sizes.collect::<Vec<usize>>(), Vec::from_iter(traces.iter().map(|trace| trace.0.len())));
    for cluster in CLUSTERS {
        let own =
            Vec::from_iter(all.iter().filter(|span| get(&span.resource, CLUSTER) == Some(text(cluster))));
        let statement = format!(
            "SELECT trace_id, span_id, time::bigint, name, cluster FROM spans WHERE cluster = '{cluster}'"
        );
        let rows = sql_of(&stack.querier, &[tenant()], &statement).await.unwrap();
        let row = |span: &&Span| {
            format!("{:032x},{:016x},{},{},{cluster}", span.trace, span.id, span.start, span.name)
        };
        let (mut rows, mut expected) = (Vec::from_iter(rows.lines()), Vec::from_iter(own.iter().map(row)));
        rows.sort_unstable();
        expected.sort_unstable();
        assert_eq!(rows, expected, "seed {seed}: {cluster}");
        let mut failed = BTreeMap::<_, usize>::new();
        for span in own.iter().filter(|span| span.status == 2) {
            *failed.entry(span.trace.to_be_bytes()).or_default() += 1;
        }
        let query = format!(r#"{{ resource.{CLUSTER} = "{cluster}" && status = error }}"#);
        let found = property::search(&stack.querier, &query, ALWAYS, 1000, 100).await.unwrap();
        let found = BTreeMap::from_iter(found.iter().map(|trace| (trace.id, trace.spansets[0].spans.len())));
        assert_eq!(found, failed, "seed {seed}: {cluster}");
    }
}
