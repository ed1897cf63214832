//! Identifies the coordinator's view of the data, so that all tasks of a query open the same one.

use std::sync::Arc;

use prost::Message;
use sextant_logql_engine::{LogView, Slice};
use sextant_model::ScopedTenant;
use sextant_promql_eval::QueryMemory;
use sextant_shard::ShardId;

use crate::{
    dataset::Dataset,
    engine::{Engine, expiry_time_ns},
    error::QueryError,
};

/// The tenants of a query, in its order.
#[derive(Clone, PartialEq, Message)]
pub struct Views {
    #[prost(message, repeated, tag = "1")]
    tenants: Vec<TenantView>,
    /// The time from which the retention of lines counts.
    #[prost(sint64, tag = "2")]
    now_ns: i64,
}

#[derive(Clone, PartialEq, Message)]
struct TenantView {
    /// With its scope.
    #[prost(string, tag = "1")]
    tenant: String,
    #[prost(uint64, tag = "2")]
    manifest: u64,
    /// A tenant can get more shards, which queriers learn at different times.
    #[prost(uint32, repeated, tag = "3")]
    shards: Vec<u32>,
}

impl Views {
    /// Takes each tenant with its manifest version.
    pub fn new<'a>(engine: &Engine, versions: impl IntoIterator<Item = (&'a ScopedTenant, u64)>) -> Self {
        let view = |(tenant, manifest): (&ScopedTenant, u64)| TenantView {
            tenant: tenant.qualified(),
            manifest,
            shards: engine.source().shards.shards_of(tenant).map(|shard| shard.0).collect(),
        };
        Self { tenants: versions.into_iter().map(view).collect(), now_ns: expiry_time_ns() }
    }

    /// Each tenant with its manifest version and shards.
    pub fn decoded(&self) -> Result<Vec<(ScopedTenant, u64, Vec<ShardId>)>, QueryError> {
        if self.tenants.is_empty() || self.tenants.iter().any(|view| view.shards.is_empty()) {
            return Err(QueryError::Worker("a task names no tenant or no shard".to_owned()));
        }
        let decode = |view: &TenantView| {
            let tenant =
                ScopedTenant::from_qualified(&view.tenant).map_err(|e| QueryError::Worker(e.to_string()))?;
            Ok((tenant, view.manifest, view.shards.iter().copied().map(ShardId).collect()))
        };
        self.tenants.iter().map(decode).collect()
    }

    /// A new account within the tenants' limit.
    pub fn memory(&self, engine: &Engine) -> Result<QueryMemory, QueryError> {
        Ok(engine.query_memory(&Vec::from_iter(self.decoded()?.into_iter().map(|(tenant, ..)| tenant))))
    }

    /// Opens the series. Every task reads from all shards, and finds them itself.
    pub async fn series(&self, engine: &Engine, memory: QueryMemory) -> Result<Dataset, QueryError> {
        let versions = self.decoded()?.into_iter().map(|(tenant, manifest, _)| (tenant, manifest)).collect();
        Ok(Dataset::open_versions(engine.source(), versions).await?.limited(engine.policy(), memory))
    }

    /// Opens a slice of the lines.
    pub async fn lines(
        &self,
        engine: &Engine,
        slice: Slice,
        memory: QueryMemory,
    ) -> Result<LogView, QueryError> {
        let (source, versions) = (engine.log_source(), self.decoded()?);
        source.shards.confirm_layout().await?;
        for (tenant, _, shards) in &versions {
            // No task would read such a shard.
            if let Some(ShardId(added)) =
                source.shards.shards_of(tenant).find(|shard| !shards.contains(shard))
            {
                return Err(QueryError::Worker(format!("tenant {} has the new shard {added}", tenant.id())));
            }
        }
        let view = LogView::open_slice(&source, versions, slice).await?;
        let view = view.with_retention(|tenant| engine.limits(std::slice::from_ref(tenant)), self.now_ns);
        Ok(view.with_memory(Arc::new(memory.charge())))
    }
}
