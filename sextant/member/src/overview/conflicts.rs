//! Names the metrics that have several writers, from the gauges that the shards publish. This needs neither a ruler nor a querier.

use std::{collections::BTreeSet, time::Duration};

use anyhow::Result;
use futures::{StreamExt, future::try_join_all, stream};
use sextant_model::{METRIC_NAME, Matcher, ScopedTenant, clock::now_ms};
use sextant_proto::SelectLimits;
use sextant_shard::{SelectRequest, ShardId};
use sextant_storage::Heads;

use super::Overview;

const GAUGE: &str = "sextant_usage_conflicting_series";
/// As long as PromQL shows a sample.
const LOOKBACK_MS: i64 = 300_000;
/// The status must also answer while shards or the bucket do not.
const TIMEOUT: Duration = Duration::from_secs(2);
const CONCURRENT_TENANTS: usize = 16;
const NAMED_METRICS_MAX: usize = 10;

impl Overview {
    /// One problem for each tenant with such metrics, as far as the shards answer in time.
    pub(crate) async fn conflicts(&self) -> Vec<String> {
        let mut problems = Vec::new();
        let search = async {
            self.statistics.sync().await;
            let shards = self.shards.client();
            let lists = Vec::from_iter((0..shards.shard_count()).map(|shard| shards.tenants(ShardId(shard))));
            let tenants = BTreeSet::from_iter(try_join_all(lists).await.unwrap_or_default().concat());
            let reads =
                Vec::from_iter(tenants.into_iter().map(|tenant| self.conflicts_of(tenant.unrestricted())));
            let mut reads = stream::iter(reads).buffered(CONCURRENT_TENANTS);
            while let Some(read) = reads.next().await {
                match read {
                    Ok(Some(problem)) => problems.push(problem),
                    Ok(None) => {}
                    Err(error) => tracing::debug!(%error, "cannot read the series with several writers"),
                }
            }
        };
        let _ = tokio::time::timeout(TIMEOUT, Box::pin(search)).await;
        problems
    }

    async fn conflicts_of(&self, tenant: ScopedTenant) -> Result<Option<String>> {
        let (manifests, shards) = (self.statistics.manifests(&tenant), self.shards.client());
        let manifest = manifests.load(&tenant).await?;
        let ask = |shard, after| {
            let request = SelectRequest {
                tenant: tenant.clone(),
                matchers: vec![Matcher::equal(METRIC_NAME, GAUGE)],
                start: now_ms() - LOOKBACK_MS,
                end: i64::MAX,
                after,
                limits: SelectLimits::default(),
            };
            shards.series(shard, request)
        };
        let heads = Heads::new(&*shards, &manifests, &tenant, &manifest);
        let (gauges, _) = heads.read(shards.shards_of(&tenant).collect(), ask).await?;
        let metrics = BTreeSet::from_iter(gauges.iter().flatten().filter_map(|gauge| gauge.get("metric")));
        if metrics.is_empty() {
            return Ok(None);
        }
        // A name may hold a terminal's control characters.
        let names = metrics.iter().take(NAMED_METRICS_MAX).map(|name| name.escape_debug().to_string());
        let names = Vec::from_iter(names).join(", ");
        let more = if metrics.len() > NAMED_METRICS_MAX { " and more" } else { "" };
        Ok(Some(format!(
            "tenant {}: series of {names}{more} have several writers; give each writer a label of its own (see {GAUGE})",
            tenant.id()
        )))
    }
}
