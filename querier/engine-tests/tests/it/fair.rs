//! Fair admission of one tenant's heavy queries and another's light one, and which queries are rejected.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::SeqCst},
};

use sextant_model::{Labels, Sample, TenantId};
use sextant_promql_eval::QueryKind;
use sextant_proto::{QueryClient, SeriesWrite, Steps, WriteRequest, WriteSink};
use sextant_querier_engine::{PromQuery, QueryError};

use crate::stack::Stack;

const HEAVY: usize = 1000;
/// Query slots, of which one tenant may use three quarters.
const PLACES: usize = 20;

fn query(text: &str) -> PromQuery {
    PromQuery {
        query: text.to_owned(),
        kind: QueryKind::Instant,
        start: 3_600_000,
        end: 3_600_000,
        step: 0,
        timeout: None,
        lookback: None,
        partial: false,
    }
}

/// A light query starts at once, because the other tenant never has all slots. It only competes for cores with the
/// heavy queries that are running when it starts or resumes. So at most twice [`PLACES`] of the thousand finish before
/// it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_light_query_is_not_behind_a_thousand_heavy_ones() {
    let stack = Stack::start(1).await;
    let (heavy, light) =
        (TenantId::new("heavy").unwrap().unrestricted(), TenantId::new("light").unwrap().unrestricted());
    for tenant in [&heavy, &light] {
        let series = (0..20)
            .map(|i| SeriesWrite {
                labels: Labels::from_pairs([("__name__", "m"), ("i", &i.to_string())]).unwrap(),
                samples: (0..240).map(|t| Sample { t: t * 15_000, v: (t * i) as f64, start: 0 }).collect(),
                ..SeriesWrite::default()
            })
            .collect();
        stack.distributor.write(tenant, WriteRequest { series, ..WriteRequest::default() }).await.unwrap();
    }
    let (ended, refused) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..HEAVY {
        let (querier, heavy) = (stack.querier.clone(), heavy.clone());
        let (ended, refused) = (ended.clone(), refused.clone());
        tasks.spawn(async move {
            // Each starts again, so that the queue stays full however slow the light queries are.
            let refusal = loop {
                match querier
                    .promql(std::slice::from_ref(&heavy), query("sum(max_over_time(rate(m[5m])[50m:1s]))"))
                    .await
                {
                    Ok(_) => ended.fetch_add(1, SeqCst),
                    Err(QueryError::Overloaded(text)) => break text,
                    Err(e) => panic!("{e}"),
                };
            };
            assert!(refusal.contains("max_queued_queries (256)"), "{refusal}");
            refused.fetch_add(1, SeqCst);
        });
    }
    // All have arrived once those that exceed the queue are rejected.
    let taken = 256 + PLACES * 3 / 4;
    while refused.load(SeqCst) < HEAVY - taken {
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
    let mut between = Vec::new();
    for _ in 0..10 {
        let before = ended.load(SeqCst);
        stack.querier.promql(std::slice::from_ref(&light), query("m{i=\"3\"}")).await.unwrap();
        between.push(ended.load(SeqCst) - before);
    }
    // If this test's own tasks wait for a core, earlier completions are counted late and together, at most once or twice.
    between.sort_unstable();
    assert!(between[7] <= 2 * PLACES, "heavy queries that ended before light ones: {between:?}");
    // A ruler's range query does not wait behind its own tenant's queries either.
    let range =
        stack.querier.for_rules().query_range(&heavy, "m{i=\"3\"}", Steps::new(0, 60_000, 15_000)).await;
    assert_eq!(range.unwrap()[0].1.len(), 5);
    assert!(refused.load(SeqCst) <= HEAVY - taken + PLACES, "the heavy queries did not fill the queue");
    tasks.abort_all();
}
