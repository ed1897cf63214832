//! The roles that run in this process.

use std::sync::Arc;

use anyhow::Result;
use async_trait::async_trait;
use sextant_agent::Builtin;
use sextant_compactor::Compactor;
use sextant_distributor::{Distributor, LimitsFileMetrics};
use sextant_generator::GeneratorMetrics;
use sextant_member::{OtherRoles, Shards};
use sextant_model::TenantId;
use sextant_querier_engine::Querier;
use sextant_security::SecurityMetrics;
use sextant_server::latency::Latency;
use sextant_storage::StoreMetrics;

/// The components that report metrics.
pub struct Roles {
    /// The shards, which hold recent data.
    pub shards: Shards,
    /// Object store request metrics.
    pub store_metrics: Arc<StoreMetrics>,
    /// The distributor, if this process runs one.
    pub distributor: Option<Arc<Distributor>>,
    /// The querier, if this process runs one.
    pub querier: Option<Querier>,
    /// The compactor.
    pub compactor: Arc<Compactor>,
    /// The metrics of the generator, if this process runs one.
    pub generator: Option<Arc<GeneratorMetrics>>,
    /// The ruler, if this process runs one.
    pub ruler: Option<sextant_ruler::Ruler>,
    /// `None` if this role's certificate gives no access to the alerting state.
    pub backup: Option<Arc<sextant_ruler::Backup>>,
    /// The agent, if this process runs one.
    pub agent: Option<Arc<Builtin>>,
    /// Metrics of TLS handshakes, authentication and file reloads.
    pub security: Arc<SecurityMetrics>,
    /// Request durations.
    pub latency: Arc<Latency>,
    /// The state of the limits file, if there is one.
    pub limits_file: Option<Arc<LimitsFileMetrics>>,
    /// When the process started, Unix seconds.
    pub started_s: f64,
}

#[async_trait]
impl OtherRoles for Roles {
    fn limits_problems(&self) -> Vec<String> {
        self.limits_file.as_ref().map(|file| file.problems()).unwrap_or_default()
    }

    async fn back_up_alerting(&self, only: Option<&TenantId>) -> Result<()> {
        if let Some(backup) = &self.backup {
            backup.sync(only).await?;
        }
        Ok(())
    }

    async fn hand_over_alerts(&self) -> Result<()> {
        if let Some(backup) = &self.backup {
            backup.hand_over().await?;
        }
        Ok(())
    }
}
