//! Rules count each span once, however long it is.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use async_trait::async_trait;
use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_limits::{Limits, TenantLimits};
use sextant_model::{Labels, ScopedTenant, SeriesSet, TenantId};
use sextant_proto::{InstantQuery, QueryClient, QueryLanguage};
use sextant_querier_engine::{DataSource, Querier, QuerierConfig};
use sextant_shard::{
    AppendOutcome, ExemplarSeries, MetadataEntry, SelectRequest, ShardClient, ShardError, ShardId,
    ShardStats, TableRows, TableScan,
};

use super::{
    data::{MS, SECOND, Span, T0, text},
    tenant, write,
};
use crate::stack::Stack;

const MINUTE: i64 = 60 * SECOND;
/// A scan, a query of whole traces, and the manual's statement.
const RULES: [(QueryLanguage, &str); 3] = [
    (QueryLanguage::TraceQl, r#"{ name = "job" } | count_over_time()"#),
    (QueryLanguage::TraceQl, r#"{ name = "job" } | count() > 0 | count_over_time()"#),
    (
        QueryLanguage::Sql,
        "SELECT count(*) FROM spans WHERE name = 'job' AND time > now() - INTERVAL '1 day' \
         AND extract(epoch FROM now() - time) - duration_ns / 1e9 BETWEEN 0 AND 60",
    ),
];

#[tokio::test(flavor = "multi_thread")]
async fn a_span_counts_in_the_interval_of_its_end() {
    let (mut random, stack) = (StdRng::seed_from_u64(1), Stack::start_with(2, 2).await);
    let spans = Vec::from_iter((1..200).map(|id| {
        let longest = [SECOND, 2 * MINUTE, 180 * MINUTE][random.random_range(0..3)];
        let (end, name) =
            (T0 + random.random_range(0..3 * MINUTE), ["job", "other"][random.random_range(0..2)]);
        let start = end - random.random_range(0..longest);
        Span { trace: random.random_range(1..80), id, name, start, end, ..Span::default() }
    }));
    write(&stack, &spans[..100]).await;
    stack.ingester.flush_now().await.unwrap();
    write(&stack, &spans[100..]).await;
    for (allowance, rules) in [(15, &RULES[..]), (0, &RULES[..2])] {
        let file = format!("defaults: {{late_data_allowance: {allowance}s}}");
        stack.limits.replace(Limits::from_yaml(&file, &TenantLimits::default()).unwrap());
        for time in (0..=3).map(|minute| T0 + minute * MINUTE) {
            let times = spans
                .iter()
                .filter(|span| span.name == "job")
                .map(|span| if allowance > 0 { span.end } else { span.start });
            let expected = times.filter(|at| (time - MINUTE + 1..=time).contains(at)).count();
            for &(language, text) in rules {
                let rule = InstantQuery { language, text, time: time / MS, window: MINUTE / MS };
                let found = QueryClient::query(&stack.querier, &tenant(), rule).await.unwrap();
                assert_eq!(found[0].value, expected as f64, "{text} at {time}, allowing {allowance} s");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn heads_send_a_rule_no_older_spans_of_other_clusters() {
    let stack = Stack::start(1).await;
    // Only the first two last into the rule's interval.
    let spans = Vec::from_iter((1..=200).map(|id| {
        let resource = vec![("k8s.cluster.name", text(if id == 1 { "eu" } else { "us" }))];
        let end = if id <= 2 { T0 + 10 * MINUTE } else { T0 + SECOND };
        Span { trace: id.into(), id, name: "job", start: T0, end, resource, ..Span::default() }
    }));
    write(&stack, &spans).await;
    let limits = Limits::from_yaml("defaults: {late_data_allowance: 15s}", &TenantLimits::default());
    stack.limits.replace(limits.unwrap());
    let heads = Arc::new(CountedHeads { shards: stack.source.shards.clone(), rows: AtomicUsize::new(0) });
    let source = DataSource { shards: heads.clone(), ..stack.source.clone() };
    let querier = Querier::new(source, stack.limits.clone(), QuerierConfig::default()).unwrap();
    for (filter, expected, rows_max) in [
        (r#"name = "job" && resource.k8s.cluster.name = "eu""#, 1.0, 2),
        (r#"trace:id = "00000000000000000000000000000002""#, 1.0, 2),
        (r#"name = "job" || resource.k8s.cluster.name = "eu""#, 2.0, 202),
    ] {
        let (text, time) = (&format!("{{ {filter} }} | count_over_time()"), (T0 + 10 * MINUTE) / MS);
        let rule = InstantQuery { language: QueryLanguage::TraceQl, text, time, window: MINUTE / MS };
        let found = QueryClient::query(&querier, &tenant(), rule).await.unwrap();
        let rows = heads.rows.swap(0, Relaxed);
        assert_eq!(found[0].value, expected, "{filter}");
        assert!(rows <= rows_max, "{filter}: {rows} rows");
    }
}

/// Counts the rows of tables that shards send.
struct CountedHeads {
    shards: Arc<dyn ShardClient>,
    rows: AtomicUsize,
}

type Found<T> = Result<Vec<T>, ShardError>;

#[async_trait]
impl ShardClient for CountedHeads {
    fn shard_count(&self) -> u32 {
        self.shards.shard_count()
    }

    fn epoch(&self, shard: ShardId) -> u64 {
        self.shards.epoch(shard)
    }

    async fn scan_table(&self, shard: ShardId, scan: TableScan) -> Result<TableRows, ShardError> {
        let found = self.shards.scan_table(shard, scan).await?;
        self.rows.fetch_add(found.batches.iter().map(|batch| batch.num_rows()).sum(), Relaxed);
        Ok(found)
    }

    async fn append(&self, _: ShardId, _: Bytes) -> Result<AppendOutcome, ShardError> {
        unreachable!()
    }

    async fn select(&self, _: ShardId, _: SelectRequest) -> Result<SeriesSet, ShardError> {
        unreachable!()
    }

    async fn series(&self, _: ShardId, _: SelectRequest) -> Found<Labels> {
        unreachable!()
    }

    async fn label_values(&self, _: ShardId, _: SelectRequest, _: Option<String>) -> Found<String> {
        unreachable!()
    }

    async fn exemplars(&self, _: ShardId, _: SelectRequest) -> Found<ExemplarSeries> {
        unreachable!()
    }

    async fn metadata(&self, _: ShardId, _: TenantId, _: u64) -> Found<MetadataEntry> {
        unreachable!()
    }

    async fn stats(&self, _: ShardId, _: ScopedTenant, _: u64) -> Result<ShardStats, ShardError> {
        unreachable!()
    }

    async fn tenants(&self, _: ShardId) -> Found<TenantId> {
        unreachable!()
    }
}
