//! The engine agrees with the naive TraceQL evaluator, wherever spans are stored and however many queriers read them.

mod extents;
mod joins;
mod layouts;
mod limits;
mod lists;
mod pruning;
mod rules;
mod scopes;
mod spills;
mod stitches;

use opentelemetry_proto::tonic::trace::v1::TracesData;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
use sextant_limits::LimitsHandle;
use sextant_querier_engine::{Querier, QuerierConfig};
use sextant_tables::spans;
use sextant_testkit_fixtures::traceql::{
    data::{self, Span},
    property::{self, Check, tenant},
    random,
};

use crate::stack::{Stack, counter};

async fn write(stack: &Stack, spans: &[Span]) {
    for part in spans.chunks(20_000) {
        let TracesData { resource_spans } = data::to_otlp(part);
        let rows = spans::from_otlp(&resource_spans).unwrap();
        let summary = stack.distributor.write_table(&tenant(), spans::table(), rows.batch).await.unwrap();
        assert_eq!(
            (rows.rejected, summary.rejected_rows),
            (0, 0),
            "{:?} {:?}",
            rows.examples,
            summary.reasons
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn random_queries_agree_with_the_naive_evaluator() {
    let seed = property::seed();
    let rng = &mut StdRng::seed_from_u64(seed);
    let traces = &random::traces(rng, 90);
    let stack = Stack::start_with(4, 3).await;
    let alone =
        Querier::new(stack.source.clone(), LimitsHandle::default(), QuerierConfig::default()).unwrap();

    let mut spans: Vec<_> = traces.iter().flat_map(|trace| trace.0.clone()).collect();
    spans.shuffle(rng);
    for (index, part) in spans.chunks(spans.len().div_ceil(3)).enumerate() {
        if index > 0 {
            stack.ingester.flush_now().await.unwrap();
        }
        write(&stack, part).await;
        // Retries, some of which arrive before their originals.
        let again: Vec<_> = spans.iter().filter(|_| rng.random_bool(0.1)).cloned().collect();
        write(&stack, &again).await;
    }
    for layout in ["head and blocks", "merged blocks"] {
        for (evaluator, queriers) in [(&alone, 1), (&stack.querier, 3)] {
            let differences = Box::pin(Check { evaluator, traces }.all(rng)).await;
            assert!(
                differences.is_empty(),
                "seed {seed}, {layout}, {queriers} queriers:\n{}",
                differences.join("\n")
            );
        }
        stack.flush_and_compact(&tenant()).await;
    }
    assert!(counter(&stack.querier, "queries_shared") > 0);
    assert_eq!(counter(&stack.querier, "queries_unshared"), 0);
}
