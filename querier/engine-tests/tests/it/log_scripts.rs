//! LogQL's conformance scripts through the write path and the plans, on one querier and distributed over three.

use axum::http::{HeaderMap, HeaderValue, header::CONTENT_TYPE};
use serde_json::{Value, json};
use sextant_distributor::{Distributor, DistributorConfig};
use sextant_limits::{LimitDuration, Limits, LimitsHandle, TenantLimits};
use sextant_logql::{
    parse_expr,
    testing::{Command, Entry, EvalKind, Expect, Script},
};
use sextant_logql_eval::{EvalOptions, testing::check_answer};
use sextant_model::{ScopedTenant, TenantId};
use sextant_promql_eval::QueryResult;
use sextant_querier_engine::Querier;

use crate::stack::{Stack, counter, sharing};

/// Writes lines as they are: the scripts expect no detected labels.
async fn push(stack: &Stack, tenant: &ScopedTenant, entries: &[Entry]) {
    let object = |pairs: &[(String, String)]| pairs.iter().rev().cloned().collect::<Value>();
    let stream = |e: &Entry| json!({"stream": object(&e.labels), "values": [[e.timestamp_ns.to_string(), e.line, object(&e.metadata)]]});
    let body = json!({"streams": entries.iter().map(stream).collect::<Value>()}).to_string();
    let limits =
        TenantLimits { discover_log_levels: false, discover_service_name: false, ..TenantLimits::default() };
    // The scripts are dated 1970.
    let limits = TenantLimits { reject_old_lines: LimitDuration::from_secs(200 * 365 * 86_400), ..limits };
    let limits = LimitsHandle::new(Limits::new(limits));
    let distributor = Distributor::new(DistributorConfig::default(), limits, stack.ingester.clone());
    let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
    let answer = distributor.loki_push(tenant.into(), &headers, body.into()).await;
    assert_eq!(answer.status, 204, "{answer:?}");
}

async fn ask(
    querier: &Querier,
    tenant: &ScopedTenant,
    query: &str,
    kind: EvalKind,
) -> Result<QueryResult, String> {
    let expr = parse_expr(query).map_err(|e| e.to_string())?;
    let options = match kind {
        EvalKind::Range { start_ns, end_ns, step_ns } => EvalOptions::range(start_ns, end_ns, step_ns),
        EvalKind::Instant { at_ns } => EvalOptions::instant(at_ns),
    };
    let answer =
        querier.log_samples_in(&querier.log_scope(std::slice::from_ref(tenant)), expr, options).await;
    answer.map(|answer| answer.value).map_err(|e| e.to_string())
}

fn expects_empty(expect: &Expect, metadata: &[(String, String)]) -> bool {
    matches!(expect, Expect::Series(all) if all.iter().flat_map(|s| &s.labels).any(|l| metadata.contains(l)))
}

async fn run(dir: &std::path::Path, is_flushed: bool) {
    let stack = Stack::start(4).await;
    let shared = sharing(3, &stack.source, &LimitsHandle::default(), &[]).await;
    let mut tenants = (0..).map(|n| TenantId::new(&format!("t{n}")).unwrap().unrestricted());
    let (mut passed, mut failed, mut skipped) = ([0; 2], [0; 2], 0);
    for file in sextant_testkit::files(dir, "logqltest") {
        let (mut tenant, mut dropped) = (tenants.next().unwrap(), Vec::new());
        for command in Script::parse(&std::fs::read_to_string(&file).unwrap()).unwrap().commands {
            match command {
                Command::Clear => (tenant, dropped) = (tenants.next().unwrap(), Vec::new()),
                Command::Load(entries) => {
                    push(&stack, &tenant, &entries).await;
                    dropped.extend(
                        entries.into_iter().flat_map(|e| e.metadata).filter(|(_, value)| value.is_empty()),
                    );
                    if is_flushed {
                        stack.flush_and_compact(&tenant).await;
                    }
                }
                // A push drops metadata with an empty value, as Loki's does. The runner of `sextant-logql-engine` has these cases.
                Command::Eval(eval) if expects_empty(&eval.expect, &dropped) => skipped += 1,
                Command::Eval(eval) => {
                    for (i, querier) in [&stack.querier, &shared].into_iter().enumerate() {
                        match check_answer(&eval, ask(querier, &tenant, &eval.query, eval.kind).await) {
                            Ok(()) => passed[i] += 1,
                            Err(e) => {
                                println!("{}:{}: {}\n  {e}", file.display(), eval.line_number, eval.query);
                                failed[i] += 1;
                            }
                        }
                    }
                }
            }
        }
    }
    for (i, by) in ["one querier", "three queriers"].iter().enumerate() {
        println!("{by}: {} passed, {} failed, {skipped} skipped", passed[i], failed[i]);
    }
    assert_eq!((failed, counter(&shared, "queries_unshared")), ([0; 2], 0));
    assert!(counter(&shared, "queries_shared") > passed[1] / 2);
}

#[sextant_testkit::needs(suite = "logql")]
#[tokio::test(flavor = "multi_thread")]
async fn logql_scripts_from_the_head() {
    run(&sextant_testkit::suite("logql"), false).await;
}

#[sextant_testkit::needs(suite = "logql")]
#[tokio::test(flavor = "multi_thread")]
async fn logql_scripts_after_flush_and_compaction() {
    run(&sextant_testkit::suite("logql"), true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn logql_corpus() {
    for is_flushed in [false, true] {
        run(&sextant_testkit::corpus("logql"), is_flushed).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_line_counts_once_whoever_helps_or_is_gone() {
    let (stack, tenant) = (Stack::start(4).await, TenantId::anonymous().unrestricted());
    let entry = |i: i64| Entry {
        labels: vec![("pod".to_owned(), format!("p{}", i % 9))],
        timestamp_ns: i * 1_000_000_000,
        line: format!("n={i}"),
        metadata: Vec::new(),
    };
    for part in [1..20, 20..61, 61..101] {
        stack.ingester.flush_now().await.unwrap();
        push(&stack, &tenant, &part.map(entry).collect::<Vec<_>>()).await;
    }
    let gone = sextant_testkit::free_address();
    for others in [&[][..], &[gone.as_str()]] {
        let querier = sharing(3, &stack.source, &LimitsHandle::default(), others).await;
        let query = "sum(sum_over_time({pod=~`.+`} | logfmt | unwrap n [1h]))";
        let answer = ask(&querier, &tenant, query, EvalKind::Instant { at_ns: 200_000_000_000 }).await;
        assert!(matches!(&answer, Ok(QueryResult::Vector(sum)) if sum.values == [5050.0]), "{answer:?}");
        assert_eq!(counter(&querier, "queries_unshared"), others.len() as u64);
    }
}
