//! The fuzz entry point for SQL text.

use std::sync::{Arc, LazyLock};

use async_trait::async_trait;
use bytes::Bytes;
use sextant_limits::{Limits, LimitsHandle, TenantLimits};
use sextant_model::{Labels, ScopedTenant, SeriesSet, TenantId};
use sextant_shard::{
    AppendOutcome, ExemplarSeries, MetadataEntry, SelectRequest, ShardClient, ShardError, ShardId, ShardStats,
};
use sextant_storage::{BlockCache, METRICS, ManifestOptions, Manifests, StoreOptions, open_store};

use crate::{config::QuerierConfig, dataset::DataSource, error::QueryError, querier::Querier, sql::Attempt};

/// Checks, parses, plans and optimizes `data` as a statement, which includes constant folding. Panics only on a defect.
#[doc(hidden)]
pub fn fuzz_sql(data: &[u8]) {
    let _ = plan(&String::from_utf8_lossy(data));
}

fn plan(sql: &str) -> Result<(), QueryError> {
    static QUERIER: LazyLock<Querier> = LazyLock::new(empty_querier);
    let sql = sql.to_owned();
    let task = QUERIER.spawn(async move {
        let tenant = TenantId::new("fuzz").expect("a valid tenant id").unrestricted();
        let planned = QUERIER.sql_runner().plan_text(&[tenant], &sql, None, Attempt::default()).await?;
        planned.context.state().create_physical_plan(&planned.plan).await?;
        Ok(())
    });
    futures::executor::block_on(task).expect("planning does not panic")
}

/// A querier without data, whose queries have 64 MiB each.
pub fn empty_querier() -> Querier {
    let store = open_store("memory://", &StoreOptions::default()).expect("an in-memory store");
    let manifests = Arc::new(Manifests::new(store.clone(), METRICS, ManifestOptions::default()));
    let source =
        DataSource { store, manifests, shards: Arc::new(EmptyShard), cache: BlockCache::new(1 << 20) };
    let limits = Limits::new(TenantLimits { max_query_memory_bytes: 64 << 20, ..TenantLimits::default() });
    let config = QuerierConfig { threads: 2, ..QuerierConfig::default() };
    Querier::new(source, LimitsHandle::new(limits), config).expect("the query threads start")
}

struct EmptyShard;

type Found<T> = Result<Vec<T>, ShardError>;

#[async_trait]
impl ShardClient for EmptyShard {
    fn shard_count(&self) -> u32 {
        1
    }

    fn epoch(&self, _: ShardId) -> u64 {
        0
    }

    async fn append(&self, _: ShardId, _: Bytes) -> Result<AppendOutcome, ShardError> {
        Err(ShardError::Unavailable("the shard is read-only".to_owned()))
    }

    async fn select(&self, _: ShardId, _: SelectRequest) -> Result<SeriesSet, ShardError> {
        Ok(SeriesSet::new())
    }

    async fn log_lines(&self, _: ShardId, _: sextant_shard::LogSelect) -> Found<sextant_shard::LogPart> {
        Ok(Vec::new())
    }

    async fn log_streams(
        &self,
        _: ShardId,
        _: sextant_shard::LogSelect,
    ) -> Found<sextant_shard::LogStreamStats> {
        Ok(Vec::new())
    }

    async fn series(&self, _: ShardId, _: SelectRequest) -> Found<Labels> {
        Ok(Vec::new())
    }

    async fn label_values(&self, _: ShardId, _: SelectRequest, _: Option<String>) -> Found<String> {
        Ok(Vec::new())
    }

    async fn exemplars(&self, _: ShardId, _: SelectRequest) -> Found<ExemplarSeries> {
        Ok(Vec::new())
    }

    async fn metadata(&self, _: ShardId, _: TenantId, _: u64) -> Found<MetadataEntry> {
        Ok(Vec::new())
    }

    async fn stats(&self, _: ShardId, _: ScopedTenant, _: u64) -> Result<ShardStats, ShardError> {
        Ok(ShardStats::default())
    }

    async fn tenants(&self, _: ShardId) -> Found<TenantId> {
        Ok(Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;

    const SEEDS: [&str; 6] = [
        "select ( line :: json -> 'a' -> 0 ) :: int , line #>> '{a,0}' , json_keys ( line ) from logs where line ? 'a'",
        "select name , max ( value ) from samples where labels ->> 'job' = 'a' group by cube ( name ) limit 3",
        "with recursive t as ( select 1 as n union all select n + 1 from t where n < 9 ) select * from t",
        "select repeat ( 'x' , 2000000000 ) || lpad ( line , 9 ) , [ 1 , 2 ] from logs order by time desc",
        "explain select sum ( value ) over ( order by time ) from promql ( 'up' , 0 , 60 , 15 )",
        "select case when 1 in ( 1 , 2 ) then range ( 9 ) end from metrics a join samples b on a.name = b.name",
    ];

    #[test]
    fn mutated_statements_are_planned_or_rejected() {
        SEEDS.iter().for_each(|seed| plan(seed).unwrap());
        let vocabulary: Vec<&str> = SEEDS.iter().flat_map(|seed| seed.split(' ')).collect();
        let mut random = StdRng::seed_from_u64(1);
        for seed in SEEDS.iter().cycle().take(1000) {
            let mut words: Vec<&str> = seed.split(' ').collect();
            let (at, from) =
                (random.random_range(0..words.len()), random.random_range(0..vocabulary.len() - 2));
            let inserted = vocabulary[from..from + random.random_range(0..3)].repeat([1, 1, 1, 5000][at % 4]);
            words.splice(at..at + random.random_range(0..2), inserted);
            let sql = words.join(" ");
            assert!(!matches!(plan(&sql), Err(QueryError::Internal(_))), "{sql}");
        }
    }
}
