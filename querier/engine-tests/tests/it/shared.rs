//! Distributed queries return the same results as a single querier, report the causes of errors, and survive the loss
//! of a querier. `conformance` runs the PromQL scripts over several queriers.

mod cold;
pub mod data;
pub mod gate;
mod languages;
mod planning;

use std::fmt::Write;

use sextant_limits::{Limits, LimitsHandle, TenantLimits};
use sextant_model::{Labels, Sample, ScopedTenant, TenantId};
use sextant_promql_eval::QueryKind;
use sextant_proto::{SeriesWrite, WriteRequest, WriteSink};
use sextant_querier_engine::{PromQuery, Querier, QuerierConfig};

use crate::stack::{Stack, counter, sharing};

fn tenant() -> ScopedTenant {
    TenantId::new("shared").unwrap().unrestricted()
}

/// Sixty series of two metrics; the first half of each is in blocks, the rest in memory.
async fn filled(queriers: usize) -> Stack {
    let stack = Stack::start_with(2, queriers).await;
    for half in 0..2i64 {
        let series = |i: i64| SeriesWrite {
            labels: Labels::from_pairs([
                ("__name__", if i % 2 == 0 { "requests_total" } else { "temperature" }.to_owned()),
                ("job", format!("job-{}", i % 3)),
                ("pod", format!("pod-{i:02}")),
            ])
            .unwrap(),
            samples: (half * 60..half * 60 + 60)
                .map(|k| Sample { t: k * 15_000, v: (k * (i + 1)) as f64, start: 0 })
                .collect(),
            ..SeriesWrite::default()
        };
        let request = WriteRequest { series: (0..60).map(series).collect(), ..WriteRequest::default() };
        stack.distributor.write(&tenant(), request).await.unwrap();
        if half == 0 {
            stack.ingester.flush_now().await.unwrap();
        }
    }
    stack
}

fn range(query: &str) -> PromQuery {
    PromQuery {
        query: query.to_owned(),
        kind: QueryKind::Range,
        start: 600_000,
        end: 1_800_000,
        step: 60_000,
        timeout: None,
        lookback: None,
        partial: false,
    }
}

async fn sql(querier: &Querier, statement: &str) -> Result<String, String> {
    sql_of(querier, &[tenant()], statement).await
}

pub async fn sql_of(querier: &Querier, tenants: &[ScopedTenant], statement: &str) -> Result<String, String> {
    let answer = querier.sql(tenants, statement).await.map_err(|e| e.to_string())?;
    let mut text = String::new();
    for batch in &answer.batches {
        for row in 0..batch.num_rows() {
            let cell = |c| arrow_cast::display::array_value_to_string(c, row).unwrap();
            writeln!(text, "{}", batch.columns().iter().map(|c| cell(c)).collect::<Vec<_>>().join(","))
                .unwrap();
        }
    }
    Ok(text)
}

const STATEMENTS: [&str; 8] = [
    "select count(*), sum(value) from samples",
    "select name, job, count(*), min(value), max(value) from samples group by name, job order by name, job",
    "select pod, max(value) as v from samples where name = 'temperature' group by pod order by v desc limit 5",
    "select count(*) from metrics",
    "select m.pod, count(*) from metrics m join samples s on m.pod = s.pod where s.time > '1970-01-01T00:20:00Z' group by m.pod order by m.pod",
    "select s.pod, s.value from samples s join promql('max(temperature)', '1970-01-01T00:10:00Z') p on s.time = p.time order by s.pod, s.value limit 7",
    "select labels->>'job', count(*) from samples where labels->>'pod' like 'pod-1%' and labels ? 'job' group by 1 order by 1",
    "select j->'a', max(j #>> '{a,0}'), sum((j->'v')::double), max(json_keys(j)[2]), count(json_get_array(j, 'a'))
     from (select concat('{\"a\": [\"', job, '\"], \"v\": ', value, '}') j from samples) where j ? 'v' group by 1 order by 1",
];

#[tokio::test(flavor = "multi_thread")]
async fn sql_over_several_queriers_says_the_same() {
    let stack = filled(3).await;
    let alone =
        Querier::new(stack.source.clone(), LimitsHandle::default(), QuerierConfig::default()).unwrap();
    for statement in STATEMENTS {
        let expected = sql(&alone, statement).await.unwrap();
        assert!(!expected.is_empty(), "{statement}");
        assert_eq!(sql(&stack.querier, statement).await.unwrap(), expected, "{statement}");
    }
    assert_eq!(counter(&stack.querier, "queries_unshared"), 0);
    for (statement, part) in [(1, "SeriesTableExec"), (6, "pod=~"), (7, "json_get_float")] {
        let plan = sql(&stack.querier, &format!("explain {}", STATEMENTS[statement])).await.unwrap();
        assert!(plan.split_once("Stage 1").is_some_and(|(_, stages)| stages.contains(part)), "{plan}");
    }
    let error = sql(&stack.querier, "select 1 / (count(*) - count(*)) from samples").await.unwrap_err();
    assert!(error.to_lowercase().contains("divide by zero"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shared_query_shows_its_stages_and_keeps_its_limits() {
    let stack = filled(3).await;
    let query = "sum by (job) (rate(requests_total[5m])) > 0";
    let plan = stack.querier.explain(&[tenant()], range(query), false).await.unwrap();
    for part in
        ["DistributedExec", "Stage 1", "tasks=3", "GatherExec: Aggregate sum by (job)", "FragmentExec"]
    {
        assert!(plan.contains(part), "{part}: {plan}");
    }
    let ran = stack.querier.explain(&[tenant()], range(query), true).await.unwrap();
    assert!(ran.contains("Stage 1"), "{ran}");
    let answer = stack.querier.promql_counted(&[tenant()], range(query), true).await.unwrap();
    let alone =
        Querier::new(stack.source.clone(), LimitsHandle::default(), QuerierConfig::default()).unwrap();
    let expected = alone.promql_counted(&[tenant()], range(query), true).await.unwrap();
    assert_eq!(format!("{:?}", answer.result), format!("{:?}", expected.result));
    assert_eq!(answer.stats.total_samples, expected.stats.total_samples);
    assert_eq!(answer.stats.samples_per_step, expected.stats.samples_per_step);

    let limits = TenantLimits { max_query_samples_read: 2_000, ..TenantLimits::default() };
    let bounded = sharing(3, &stack.source, &LimitsHandle::new(Limits::new(limits)), &[]).await;
    let error = bounded.promql(&[tenant()], range(query)).await.unwrap_err();
    assert!(error.to_string().contains("max_query_samples_read"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn workers_keep_the_memory_limit() {
    let stack = filled(1).await;
    let limits = TenantLimits { max_query_memory_bytes: 32 << 20, ..TenantLimits::default() };
    let bounded = sharing(3, &stack.source, &LimitsHandle::new(Limits::new(limits)), &[]).await;
    // The strings are built below the partial aggregate, which runs on the workers.
    let statement = |n| format!("select job, max(length(repeat(pod, {n}))) from samples group by job");
    assert_eq!(sql(&bounded, &statement(10)).await.unwrap().lines().count(), 3);
    for _ in 0..4 {
        let error = sql(&bounded, &statement(100_000_000)).await.unwrap_err();
        assert!(error.contains("max_query_memory_bytes"), "{error}");
    }
    // These fit once the batches are smaller.
    assert_eq!(sql(&bounded, &statement(2000)).await.unwrap().lines().count(), 3);
    assert_eq!(counter(&bounded, "queries_unshared"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_querier_that_is_gone_costs_no_answer() {
    let stack = filled(1).await;
    let gone = sextant_testkit::free_address();
    let sharing = sharing(2, &stack.source, &LimitsHandle::default(), &[&gone]).await;
    let query = "sum(rate(requests_total[5m]))";
    let expected = stack.querier.promql(&[tenant()], range(query)).await.unwrap();
    let answer = sharing.promql(&[tenant()], range(query)).await.unwrap();
    assert_eq!(format!("{:?}", answer.result), format!("{:?}", expected.result));
    assert_eq!(sql(&sharing, STATEMENTS[0]).await, sql(&stack.querier, STATEMENTS[0]).await);
}
