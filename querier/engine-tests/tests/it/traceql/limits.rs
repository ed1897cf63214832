//! Huge and malformed traces get correct answers or a clear error.

use sextant_limits::{Limits, LimitsHandle, TenantLimits};
use sextant_querier_engine::{Querier, QuerierConfig};
use sextant_traceql::parse_query;
use sextant_traceql_eval::reader::{SearchRequest, TraceReader};

use super::{
    data::{SECOND, Span, T0, text},
    property::{ALWAYS, metrics, search},
    tenant, write,
};
use crate::stack::Stack;

/// `SEXTANT_TRACE_SPANS` overrides it.
const MANY: u64 = 200_000;

/// A span of trace 1 that starts `at` nanoseconds after [`T0`]. Odd ids belong to the service `odd`.
fn span(id: u64, parent: u64, at: u64) -> Span {
    let (start, service) = (T0 + at as i64, if id % 2 == 1 { "odd" } else { "even" });
    let resource = vec![("service.name", text(service))];
    Span { trace: 1, id, parent, name: "work", start, end: start + SECOND, resource, ..Span::default() }
}

async fn filled(spans: impl IntoIterator<Item = Span>) -> Stack {
    let stack = Stack::start(1).await;
    let mut spans = Vec::from_iter(spans);
    // Runs of one resource are cheaper to encode.
    spans.sort_by_key(|span| span.id % 2);
    let (stored, recent) = spans.split_at(spans.len() / 2);
    write(&stack, stored).await;
    stack.ingester.flush_now().await.unwrap();
    write(&stack, recent).await;
    stack
}

/// Checks the number of spans that each search matches.
async fn expect(stack: &Stack, cases: &[(&str, u64)]) {
    for &(query, expected) in cases {
        let found = search(&stack.querier, query, ALWAYS, 10, 3).await.unwrap();
        let matched: usize = found.iter().flat_map(|trace| &trace.spansets).map(|set| set.matched).sum();
        assert_eq!(matched as u64, expected, "{query}");
    }
}

/// The number of spans of trace 1, and why it is partial.
async fn by_id(stack: &Stack) -> (usize, Option<String>) {
    let trace = stack.querier.traces(&[tenant()], vec![1u128.to_be_bytes()], ALWAYS).await.unwrap().remove(0);
    let scopes = trace.resource_spans.iter().flat_map(|resource| &resource.scope_spans);
    (scopes.map(|scope| scope.spans.len()).sum(), trace.truncated)
}

async fn count(stack: &Stack, pipeline: &str) -> u64 {
    let query = format!("{pipeline} | count_over_time()");
    metrics(&stack.querier, &query, T0..=T0 + SECOND, None, 10).await.unwrap()[0].samples[0].1 as u64
}

/// The calls from `even` to `odd`, and from `odd` to `even`.
async fn calls(stack: &Stack) -> [u64; 2] {
    let found = stack.querier.dependencies(&[tenant()], ALWAYS).await.unwrap().value;
    ["even", "odd"]
        .map(|parent| found.iter().filter(|edge| edge.parent == parent).map(|edge| edge.calls).sum())
}

fn many() -> u64 {
    std::env::var("SEXTANT_TRACE_SPANS").map_or(MANY, |spans| spans.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_huge_chain() {
    let n = many();
    let stack = filled((1..=n).map(|id| span(id, id - 1, id))).await;
    let (spans, reason) = by_id(&stack).await;
    assert_eq!(spans, TenantLimits::default().max_spans_per_trace);
    assert!(reason.unwrap().contains("max_spans_per_trace"));
    expect(
        &stack,
        &[("{} >> {}", n - 1), ("{} !<< {}", 1), ("{} | by(span:id) | count() = 1 | coalesce()", n)],
    )
    .await;
    assert_eq!(count(&stack, "{ nestedSetParent < 0 } &>> {}").await, n);
    assert_eq!(calls(&stack).await, [n / 2 - 1, n / 2]);

    let limits = Limits::new(TenantLimits { max_query_memory_bytes: 4 << 20, ..TenantLimits::default() });
    let small =
        Querier::new(stack.source.clone(), LimitsHandle::new(limits), QuerierConfig::default()).unwrap();
    let id = format!("{:032x}", 1);
    let request = SearchRequest {
        query: parse_query("{} >> {}").unwrap(),
        range: ALWAYS,
        limit: 10,
        spans_per_spanset: 3,
    };
    let found = small.search(&[tenant()], request).await.unwrap();
    let edges = small.dependencies(&[tenant()], ALWAYS).await.unwrap();
    assert_eq!((found.value.len(), edges.value.len()), (1, 2));
    let by_id = small.traces(&[tenant()], vec![1u128.to_be_bytes()], ALWAYS).await.unwrap().remove(0);
    assert!(by_id.truncated.unwrap().contains("max_query_memory_bytes"));
    // Counts must be exact.
    let error = metrics(&small, "{} >> {} | rate()", T0..=T0 + SECOND, None, 0).await.unwrap_err();
    for text in [found.warning.unwrap(), edges.warning.unwrap(), error.message] {
        assert!(text.contains(&id) && text.contains("max_query_memory_bytes"), "{text}");
    }
    let error = metrics(&small, "{} | rate() by (span:id)", T0..=T0 + SECOND, None, 0).await.unwrap_err();
    assert!(error.message.contains("max_query_memory_bytes"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_huge_star() {
    let n = many();
    let stack = filled((1..=n).map(|id| span(id, u64::from(id > 1), id))).await;
    assert!(by_id(&stack).await.1.is_some());
    let per_service = "{} | by(resource.service.name) | {} &< { span:childCount > 1 }";
    expect(
        &stack,
        &[("{} ~ {}", n - 1), (per_service, n / 2), ("{} | by(span:id) | {} !>> {} | coalesce()", n)],
    )
    .await;
    assert_eq!(count(&stack, "{}").await, n);
    assert_eq!(calls(&stack).await, [0, n / 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cycle_is_cut_at_its_earliest_span() {
    const N: u64 = 5000;
    let stack = filled((1..=N).map(|id| span(id, if id == 1 { N } else { id - 1 }, id))).await;
    assert_eq!(by_id(&stack).await, (N as usize, None));
    let first = r#"{ span:id = "0000000000000001" }"#;
    let (below, above) = (format!("{first} >> {{}}"), format!("{first} << {{}}"));
    expect(&stack, &[(&below, N - 1), (&above, 0), ("{} > {}", N - 1), ("{} ~ {}", 0)]).await;
    assert_eq!(count(&stack, "{} << {}").await, N - 1);
    assert_eq!(calls(&stack).await, [N / 2 - 1, N / 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_span_is_not_its_own_parent() {
    let stack = filled([span(1, 1, 1), span(2, 1, 2), span(3, 3, 3)]).await;
    assert_eq!(by_id(&stack).await, (3, None));
    expect(&stack, &[("{} > {}", 1), ("{} << {}", 1), ("{ span:childCount = 1 }", 1), ("{} ~ {}", 0)]).await;
    assert_eq!(calls(&stack).await, [0, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn spans_may_share_an_id() {
    const N: u64 = 5000;
    let shared = (0..N).flat_map(|n| [span(2, 1, 2 + n), span(3, 2, 2 + N + n)]);
    // Spans with the same id, start, kind and name are one span.
    let stack = filled(shared.chain(vec![span(1, 0, 1); 1000])).await;
    assert_eq!(by_id(&stack).await, (2 * N as usize + 1, None));
    let cases =
        [("{} | by(span:id)", 2 * N + 1), ("{ nestedSetParent < 0 } >> {}", 2 * N), ("{} > {}", 2 * N)];
    expect(&stack, &cases).await;
    assert_eq!(count(&stack, "{}").await, 2 * N + 1);
    assert_eq!(calls(&stack).await, [N, N]);
}

#[tokio::test(flavor = "multi_thread")]
async fn timestamps_may_be_zero() {
    let timed = |id, start, end| Span { start, end, ..span(id, id - 1, 0) };
    let stack =
        filled([timed(1, 0, 0), timed(2, 0, T0), timed(3, T0 + 1, 0), timed(4, T0 + 2, T0 + 3)]).await;
    assert_eq!(by_id(&stack).await, (4, None));
    expect(&stack, &[("{} >> {}", 3), ("{ duration = 0s }", 2), ("{ duration > 1h }", 1)]).await;
    assert_eq!(count(&stack, "{}").await, 2);
    assert_eq!(calls(&stack).await, [1, 2]);
    let series =
        metrics(&stack.querier, "{} | count_over_time()", 0..=SECOND, Some(SECOND), 10).await.unwrap();
    assert_eq!(series[0].samples, [(0, 2.0), (SECOND, 0.0)]);
    let error = metrics(&stack.querier, "{} | rate()", 0..=T0, Some(SECOND), 0).await.unwrap_err();
    assert!(error.message.contains("steps"), "{error}");
}
