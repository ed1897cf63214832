//! Spans and traces that are longer than the search margin, and spans that are stored in several versions.

use std::collections::BTreeSet;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_traceql_eval::reader::TraceReader;

use super::{
    data::{SECOND, Span, T0, text},
    property::{self, ALWAYS, metrics, search},
    pruning::add_released_block,
    tenant, write,
};
use crate::{
    shared::data::now_s,
    stack::{Stack, sharing},
};

const HOUR: i64 = 3600 * SECOND;

#[tokio::test(flavor = "multi_thread")]
async fn a_long_trace_is_whole_in_every_range_that_it_overlaps() {
    let (seed, now) = (property::seed(), now_s() * SECOND);
    let rng = &mut StdRng::seed_from_u64(seed);
    // A root with its first and last child, of which any one has failed.
    let job = |trace: u128| {
        let end = now - if trace <= 3 { 0 } else { rng.random_range(0..20 * HOUR) };
        let (start, failed) = (end - rng.random_range(SECOND..9 * HOUR), rng.random_range(1..=4));
        [(1, start, end), (2, start, start + SECOND), (3, end - SECOND, end)].map(|(id, start, end)| {
            let status = if id == failed { 2 } else { 0 };
            Span { trace, id, parent: (id > 1).into(), start, end, status, ..Span::default() }
        })
    };
    let (jobs, stack) = (Vec::from_iter((1..=30).map(job)), Stack::start(2).await);
    let third =
        |part: usize| Vec::from_iter(jobs.iter().enumerate().map(|(n, job)| job[(n + part) % 3].clone()));
    write(&stack, &third(0)).await;
    stack.ingester.flush_now().await.unwrap();
    write(&stack, &third(1)).await;
    Box::pin(add_released_block(&stack, &third(2))).await;
    let two = sharing(2, &stack.source, &stack.limits, &[]).await;
    for (end, querier) in (0..12).map(|n| now - 2 * n * HOUR).zip([&stack.querier, &two].into_iter().cycle())
    {
        let range = end - HOUR / 4..=end;
        let overlapping = jobs.iter().filter(|job| job[0].start <= end && *range.start() <= job[0].end);
        for (query, first) in [("{ status = error }", 0), ("{} > { status = error }", 1)] {
            let failed = overlapping.clone().filter(|job| job[first..].iter().any(|span| span.status == 2));
            let expected =
                BTreeSet::from_iter(failed.map(|job| (-job[0].start, job[0].trace.to_be_bytes(), true)));
            for limit in [2, 100] {
                let found = search(querier, query, range.clone(), limit, 1).await.unwrap();
                let found = Vec::from_iter(
                    found.iter().map(|trace| (-trace.start_ns, trace.id, trace.root.is_some())),
                );
                assert_eq!(
                    found,
                    Vec::from_iter(expected.iter().copied().take(limit)),
                    "seed {seed}: {query}"
                );
            }
        }
        for job in overlapping {
            let by_id = async |range| {
                querier.lookup(&[tenant()], vec![job[0].trace.to_be_bytes()], range).await.unwrap()
            };
            assert_eq!(by_id(range.clone()).await, by_id(ALWAYS).await, "seed {seed}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trace_is_judged_whole_at_the_time_of_any_of_its_parts() {
    let (now, stack) = (now_s() * SECOND, Stack::start(2).await);
    let (published, consumed) = (now - 50 * HOUR, now - 300 * SECOND);
    let span = |trace, id: u64, service, status, start: i64| Span {
        trace,
        id,
        parent: id - 1,
        status,
        start,
        end: start + SECOND,
        resource: vec![("service.name", text(service))],
        ..Span::default()
    };
    // The consumer of trace 1 fails, and that of trace 2 does not. Trace 3 has lost its root, and trace 4 is short.
    write(&stack, &[span(1, 1, "api", 0, published), span(2, 1, "api", 0, published + 1)]).await;
    stack.ingester.flush_now().await.unwrap();
    let recent = [
        span(1, 2, "worker", 2, consumed),
        span(2, 2, "worker", 0, consumed),
        span(3, 2, "worker", 2, consumed),
        span(4, 1, "api", 0, consumed + 1),
    ];
    write(&stack, &recent).await;
    let two = sharing(2, &stack.source, &stack.limits, &[]).await;
    let around = |time: i64| time - HOUR / 8..=time + HOUR / 8;
    let failed = r#"{ resource.service.name = "api" } >> { status = error }"#;
    for place in ["head", "block"] {
        for (query, at_start, at_end) in [
            (failed, &[1u8][..], &[1u8][..]),
            ("{ trace:duration > 1h }", &[2, 1], &[2, 1]),
            ("{} | count() > 1", &[2, 1], &[2, 1]),
            (r#"{ trace:rootService = "api" }"#, &[2, 1], &[4, 2, 1]),
            (r#"{ resource.service.name = "api" } !>> { status = error }"#, &[], &[3]),
            // Only a span of `api` selects a trace here, and that of trace 2 is not near its end.
            (r#"{ status = error } !<< { resource.service.name = "api" }"#, &[2], &[4]),
        ] {
            for querier in [&stack.querier, &two] {
                for (time, expected) in
                    [(published, at_start), (now - 25 * HOUR, &[][..]), (consumed, at_end)]
                {
                    for limit in [1, 10] {
                        let found = search(querier, query, around(time), limit, 1).await.unwrap();
                        let found = Vec::from_iter(found.iter().map(|trace| trace.id[15]));
                        assert_eq!(found, expected[..limit.min(expected.len())], "{place}, {time}: {query}");
                    }
                }
            }
        }
        let query = format!("{failed} | count_over_time()");
        let series = metrics(&stack.querier, &query, around(consumed), None, 0).await.unwrap();
        assert_eq!(series[0].samples[0].1, 1.0, "{place}");
        stack.ingester.flush_now().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_distant_child_prevents_a_match_by_absence() {
    let (time, stack) = (now_s() * SECOND - 10 * HOUR, Stack::start(1).await);
    let span = |trace, id: u64, start: i64| Span {
        trace,
        id,
        parent: id - 1,
        status: if id == 2 { 2 } else { 0 },
        start,
        end: start + 1,
        ..Span::default()
    };
    // The failed child starts hours before or after its root, and every third trace has none. They fill several chunks.
    let mut spans = Vec::from_iter((1..=3300).map(|trace| span(trace, 1, time + trace as i64)));
    for (first, start) in [(1, time - 5 * HOUR), (2, time + 5 * HOUR)] {
        spans.extend((first..=3300).step_by(3).map(|trace| span(trace, 2, start)));
    }
    write(&stack, &spans).await;
    let range = time - SECOND..=time + SECOND;
    for place in ["head", "block"] {
        for query in [
            "{ status = error } !< { status != error }",
            "{ status = error } !<< { status != error }",
            "{ status != error && span:childCount = 0 }",
            "{} | count() < 2",
        ] {
            let found = search(&stack.querier, query, range.clone(), 3, 1).await.unwrap();
            let found = Vec::from_iter(found.iter().map(|trace| u128::from_be_bytes(trace.id)));
            assert_eq!(found, [3300, 3297, 3294], "{place}: {query}");
            let query = format!("{query} | count_over_time()");
            let series = metrics(&stack.querier, &query, range.clone(), None, 0).await.unwrap();
            assert_eq!(series[0].samples[0].1, 1100.0, "{place}: {query}");
        }
        stack.ingester.flush_now().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn many_long_traces_are_whole_in_several_chunks() {
    let (now, stack) = (now_s() * SECOND, Stack::start(1).await);
    let span = |trace, id: u64, start: i64| Span {
        trace,
        id,
        parent: id - 1,
        start,
        end: start + 1,
        ..Span::default()
    };
    let (early, late) = (now - 9 * HOUR, now - 4 * HOUR);
    // Each part has more traces than the first chunk, and only the even ones have both.
    let ids = |skipped: u128| (1..=3000u128).filter(move |trace| trace % 4 != skipped);
    for (id, start, skipped) in [(1, early, 1), (2, late, 3)] {
        write(&stack, &Vec::from_iter(ids(skipped).map(|trace| span(trace, id, start)))).await;
        stack.ingester.flush_now().await.unwrap();
    }
    for time in [early, late] {
        let query = "{ trace:duration > 1h } | count_over_time()";
        let series = metrics(&stack.querier, query, time - SECOND..=time + SECOND, None, 0).await.unwrap();
        assert_eq!(series[0].samples[0].1, 1500.0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_range_in_pages_that_cover_a_long_time_has_its_latest_traces() {
    let seed = property::seed();
    let rng = &mut StdRng::seed_from_u64(seed);
    // Two short spans, of which any one has failed. A few traces last for minutes.
    let pair = |trace: u128| {
        let first = T0 + rng.random_range(0..HOUR);
        let last = first + rng.random_range(1..if trace.is_multiple_of(8) { 600 * SECOND } else { SECOND });
        let failed = rng.random_range(1..=3);
        [(1, first), (2, last)].map(|(id, start)| {
            let status = if id == failed { 2 } else { 0 };
            Span { trace, id, parent: id - 1, start, end: start + 1, status, ..Span::default() }
        })
    };
    let (traces, stack) = (Vec::from_iter((1..=600).map(pair)), Stack::start(1).await);
    for part in 0..2 {
        write(&stack, &Vec::from_iter(traces.iter().map(|spans| spans[part].clone()))).await;
        stack.ingester.flush_now().await.unwrap();
    }
    for _ in 0..8 {
        let start = T0 + rng.random_range(0..HOUR);
        let range = start..=start + rng.random_range(0..300 * SECOND);
        let overlapping = traces.iter().filter(|[a, b]| a.start <= *range.end() && start <= b.end);
        for (query, status) in [("{}", 0), ("{ status = error }", 2), ("{} | count() > 1", 0)] {
            let matching = overlapping.clone().filter(|spans| spans.iter().any(|span| span.status >= status));
            let expected = BTreeSet::from_iter(matching.map(|[a, _]| (-a.start, a.trace.to_be_bytes())));
            for limit in [3, 1000] {
                let found = search(&stack.querier, query, range.clone(), limit, 1).await.unwrap();
                let found = found.iter().map(|trace| (-trace.start_ns, trace.id));
                assert!(found.eq(expected.iter().copied().take(limit)), "seed {seed}: {query} in {range:?}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn searches_and_metrics_agree_on_the_versions_of_a_span() {
    let stack = Stack::start(1).await;
    let root = Span { trace: 1, id: 1, start: T0 + 1, end: T0 + 2, ..Span::default() };
    for via in ["x", "y", "y"] {
        let child = Span { id: 2, parent: 1, attributes: vec![("via", text(via))], ..root.clone() };
        write(&stack, &[root.clone(), child]).await;
    }
    for place in ["head", "block"] {
        for (spans, expected) in [
            ("{}", 3.0),
            ("{} | count() > 0", 3.0),
            (r#"{ span.via = "x" }"#, 1.0),
            (r#"{ span.via = "y" }"#, 1.0),
            ("{} > {}", 1.0),
            ("{ span:childCount = 1 }", 1.0),
        ] {
            let query = format!("{spans} | count_over_time()");
            let series = metrics(&stack.querier, &query, T0..=T0 + SECOND, None, 0).await.unwrap();
            let found = search(&stack.querier, spans, ALWAYS, 9, 9).await.unwrap();
            let counts = [series[0].samples[0].1, found[0].spansets[0].spans.len() as f64];
            assert_eq!(counts, [expected; 2], "{place}: {spans}");
        }
        stack.flush_and_compact(&tenant()).await;
    }
}
