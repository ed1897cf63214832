//! Requests that are stored under several trace ids read as if their context had been propagated.

use std::collections::BTreeSet;

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
use sextant_model::ScopedTenant;
use sextant_proto::{InstantQuery, QueryClient, QueryLanguage};
use sextant_traceql_eval::reader::{MetricsRequest, SearchRequest, Trace, TraceReader};

use super::{
    data::{MS, SECOND, Span, T0, Value, text},
    property::{self, ALWAYS, Evaluator},
    tenant, write,
};
use crate::stack::Stack;

fn span(trace: u128, id: u64, name: &'static str, [start, end]: [i64; 2]) -> Span {
    let resource = vec![
        ("service.name", text(name)),
        ("k8s.namespace.name", text(name)),
        ("k8s.cluster.name", text("eu")),
    ];
    Span { trace, id, name, start: T0 + start, end: T0 + end, resource, ..Span::default() }
}

fn call(port: i64, span: Span) -> Span {
    let attributes = vec![
        ("sextant.edge.source", text("10.0.0.1")),
        ("network.local.port", Value::Int(port)),
        ("http.request.method", text("GET")),
    ];
    Span { kind: 3, scope: "sextant-ebpf", attributes, ..span }
}

fn request(port: i64, span: Span) -> Span {
    let attributes = match port % 2 {
        0 => vec![("net.peer.ip", text("::ffff:10.0.0.1")), ("net.peer.port", Value::Int(port))],
        _ => vec![("network.peer.address", text("10.0.0.1")), ("network.peer.port", Value::Int(port))],
    };
    Span { kind: 2, attributes, ..span }
}

/// Appends calls that follow each other closely on one connection, and all that they lead to. Each span has its true parent.
fn add_calls(rng: &mut StdRng, spans: &mut Vec<Span>, parent: &Span, port: i64, depth: usize) {
    let count = rng.random_range(0..3);
    for index in 0..count {
        let (id, length) = (spans.len() as u64 + 1, parent.duration() / count);
        let start = parent.start - T0 + index * length;
        let client = call(port, span(parent.trace, id, parent.name, [start + 1, start + length - 1]));
        // The server's clock is off, and rounded.
        let start = (start + rng.random_range(-MS..3 * MS)) / MS * MS;
        let name = ["a", "b", "c"][rng.random_range(0..3)];
        let server = request(port, span(id.into(), id + 1, name, [start, start + length - 5 * MS]));
        spans.extend([Span { parent: parent.id, ..client }, Span { parent: id, ..server.clone() }]);
        if depth > 0 {
            add_calls(rng, spans, &server, port + 1, depth - 1);
        }
    }
}

async fn lookup(stack: &Stack, tenant: ScopedTenant, id: u128) -> Trace {
    stack.querier.lookup(&[tenant], vec![id.to_be_bytes()], ALWAYS).await.unwrap().remove(0)
}

/// The id and the parent of each span.
fn tree(trace: &Trace) -> Vec<[Vec<u8>; 2]> {
    let spans = trace.resource_spans.iter().flat_map(|all| &all.scope_spans).flat_map(|all| &all.spans);
    assert!(spans.clone().all(|span| span.trace_id == trace.id));
    let mut tree = Vec::from_iter(spans.map(|span| [span.span_id.clone(), span.parent_span_id.clone()]));
    tree.sort();
    tree
}

fn search(query: &str, limit: usize) -> SearchRequest {
    SearchRequest { query: property::parse(query), range: ALWAYS, limit, spans_per_spanset: 100 }
}

#[tokio::test(flavor = "multi_thread")]
async fn fragments_read_like_propagated_traces() {
    let seed = property::seed();
    let (rng, mut spans, mut whole) = (&mut StdRng::seed_from_u64(seed), Vec::new(), Vec::new());
    for index in 0..30 {
        let (id, client) = (spans.len() as u64 + 1, index % 3);
        let start = index / 3 * 2 * SECOND + client * 20 * MS;
        let root = span(id.into(), id, "front", [start, start + 2 * SECOND]);
        spans.push(root.clone());
        add_calls(rng, &mut spans, &root, 4000 + 10 * client, 2);
        whole.extend(spans[whole.len()..].iter().map(|span| Span { trace: root.trace, ..span.clone() }));
    }
    let ids: BTreeSet<_> = spans.iter().zip(&whole).map(|(span, whole)| (span.trace, whole.trace)).collect();
    spans.iter_mut().filter(|span| span.kind == 2).for_each(|span| span.parent = 0);
    spans.shuffle(rng);
    let (stack, oracle) = (Stack::start_with(4, 2).await, Stack::start(1).await);
    write(&oracle, &whole).await;
    // A third is sent twice.
    write(&stack, &spans[..spans.len() * 2 / 3]).await;
    stack.ingester.flush_now().await.unwrap();
    write(&stack, &spans[spans.len() / 3..]).await;

    for &(id, root) in ids.iter().step_by(3) {
        let found = lookup(&stack, tenant(), id).await;
        assert_eq!(
            (tree(&found), found.truncated),
            (tree(&lookup(&oracle, tenant(), root).await), None),
            "seed {seed}"
        );
        let by_id = stack.querier.find(search(&format!(r#"{{ trace:id = "{id:x}" }}"#), 5)).await.unwrap();
        assert!(matches!(&by_id[..], [one] if one.id == found.id && one.services.contains_key("front")));
    }
    for query in [
        "{}",
        r#"{ name = "b" }"#,
        r#"{ name = "front" } >> { name = "c" }"#,
        r#"{ name = "a" } > { name = "b" }"#,
        r#"{ name = "front" } !>> { name = "b" }"#,
        r#"({ name = "a" } && { name = "b" }) || ({ name = "c" } < { name = "front" })"#,
        r#"{ rootName = "front" && name = "a" }"#,
        "{ nestedSetParent < 0 }",
        "{ kind = server } | count() > 2",
        "{ traceDuration < 1s }",
    ] {
        for limit in [2, 100] {
            let mut found = stack.querier.find(search(query, limit)).await.unwrap();
            for trace in &mut found {
                trace.id = ids.iter().find(|(id, _)| id.to_be_bytes() == trace.id).unwrap().1.to_be_bytes();
            }
            assert_eq!(
                found,
                oracle.querier.find(search(query, limit)).await.unwrap(),
                "seed {seed}: {query}"
            );
        }
    }
}

#[tokio::test]
async fn only_the_one_request_that_fits_is_stitched() {
    type Change = fn(&mut Vec<Span>);
    let cases: [(&str, Change, usize); 10] = [
        ("within the call", |_| {}, 2),
        ("after the client gave up", |spans| spans[1].end += 60 * SECOND, 2),
        ("rounded down", |spans| (spans[1].start, spans[1].end) = (T0, T0 + MS / 10), 2),
        ("the next request", |spans| (spans[1].start, spans[1].end) = (T0 + 99 * MS, T0 + SECOND), 1),
        ("another address", |spans| spans[1].attributes[0].1 = text("10.0.0.2"), 1),
        ("another cluster", |spans| spans[1].resource[2].1 = text("us"), 1),
        ("another method", |spans| spans[1].attributes.push(("http.method", text("PUT"))), 1),
        ("with a parent", |spans| spans[1].parent = 9, 1),
        ("two calls", |spans| spans.push(Span { trace: 1, ..spans[0].clone() }), 1),
        ("two requests", |spans| spans.push(Span { trace: 2, ..spans[1].clone() }), 1),
    ];
    let stack = Stack::start(2).await;
    for (port, (case, change, expected)) in (1..).zip(cases) {
        let ids = [100, 200].map(|base| base + port as u128);
        let mut spans = vec![
            call(port, span(ids[0], 1, "front", [MS / 2, 100 * MS])),
            request(port, span(ids[1], 2, "bank", [30 * MS, 90 * MS])),
        ];
        change(&mut spans);
        write(&stack, &spans).await;
        for id in ids {
            assert_eq!(tree(&lookup(&stack, tenant(), id).await).len(), expected, "{case}");
        }
    }
    let team = tenant().with_scope("/front".parse().unwrap());
    assert_eq!(tree(&lookup(&stack, team.clone(), 101).await).len(), 1);
    let found = stack.querier.search(&[team], search("{}", 100)).await.unwrap().value;
    assert!(found.iter().all(|trace| trace.services.len() == 1 && u128::from_be_bytes(trace.id) < 200));
}

#[tokio::test]
async fn a_trace_with_too_many_fragments_says_so() {
    let stack = Stack::start(1).await;
    let pair = |port: i64, caller| {
        let (id, time) = (2 * port as u64, [0, SECOND]);
        [call(port, span(caller, id, "a", time)), request(port, span(port as u128, id + 1, "b", time))]
    };
    let (wide, deep) =
        ((2..300).map(|port| pair(port, 1)), (501..530).map(|port| pair(port, port as u128 - 1)));
    write(&stack, &Vec::from_iter(wide.chain(deep).flatten())).await;
    for (id, reason) in [(1, "more than 256 ids"), (500, "more than 16 times")] {
        assert!(lookup(&stack, tenant(), id).await.truncated.unwrap().contains(reason));
    }
}

#[tokio::test]
async fn metrics_and_sql_warn_that_they_do_not_stitch() {
    const DESCENDANTS: &str = r#"{ name = "front" } >> {}"#;
    let (stack, tenants) = (Stack::start(1).await, [tenant()]);
    let check = async |spans: &str, warns: bool| {
        let text = format!("{spans} | count_over_time()");
        let request = MetricsRequest {
            query: property::parse(&text),
            range: T0..=T0 + SECOND,
            step: None,
            exemplars: 0,
        };
        let answer = TraceReader::metrics(&stack.querier, &tenants, request).await.unwrap();
        assert_eq!(answer.warning.is_some(), warns, "{text}");
        let range = format!("to_timestamp_nanos({T0}), to_timestamp_nanos({})", T0 + SECOND);
        for arguments in [format!("'{spans}'"), format!("'{text}', {range}")] {
            let mut stream =
                stack.querier.sql_stream(&tenants, &format!("SELECT * FROM traceql({arguments})"));
            stream.start().await.unwrap();
            assert_eq!(stream.warnings().concat().contains("do not stitch"), warns, "{arguments}");
        }
        let rule = InstantQuery {
            language: QueryLanguage::TraceQl,
            text: &text,
            time: (T0 + SECOND) / MS,
            window: 1000,
        };
        QueryClient::query(&stack.querier, &tenant(), rule).await.expect("the warning fails no rule");
    };
    write(&stack, &[call(1, span(1, 1, "front", [MS, 100 * MS]))]).await;
    check(DESCENDANTS, false).await;
    write(&stack, &[request(1, span(2, 2, "bank", [30 * MS, 90 * MS]))]).await;
    for _ in ["head", "block"] {
        check(DESCENDANTS, true).await;
        check(r#"{ rootName = "front" }"#, true).await;
        check(r#"{ name = "bank" }"#, false).await;
        stack.ingester.flush_now().await.unwrap();
    }
}
