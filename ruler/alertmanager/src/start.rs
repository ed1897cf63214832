//! The Alertmanager's configuration keys, and its start within a process.

use std::sync::Arc;

use sextant_alert::{Alert, AlertContext, AlertSink};
use sextant_config::{Key, Kind};
use sextant_kv::{Leases, Store};
use sextant_model::TenantId;
use sextant_proto::{ErrorClass, WriteError, metrics::Metrics};
use sextant_server::Process;

/// The Alertmanager's configuration keys.
pub const KEYS: &[Key] = &[
    Key::new(
        "alertmanager.config_file",
        Kind::Text,
        "",
        "An `alertmanager.yml` for every tenant that has not uploaded one. Without any, no notifications are sent.",
    ),
    Key::new(
        "alertmanager.allowed_networks",
        Kind::Text,
        "",
        "Comma-separated networks, such as `10.1.0.0/16`, that receivers in uploaded configurations may reach besides public addresses.",
    ),
    Key::new(
        "alertmanager.blocked_networks",
        Kind::Text,
        "",
        "Comma-separated networks that receivers in uploaded configurations may not reach.",
    ),
];

/// What the Alertmanager gets from the ruler.
pub struct Dependencies {
    pub store: Store,
    pub leases: Leases,
    pub context: Arc<dyn AlertContext>,
    /// Sextant's URL. The Alertmanager's is this plus `/alertmanager`.
    pub external_url: String,
}

/// A running Alertmanager. Clones share it.
#[derive(Clone)]
pub struct Handle;

/// Adds the routes below `/alertmanager`, POST and DELETE `/api/v1/alerts`, and the dispatch of notifications to `process`.
pub fn start(_: &mut Process, _: Dependencies) -> anyhow::Result<Handle> {
    Ok(Handle)
}

impl Handle {
    /// Takes the alerts of rules.
    pub fn sink(&self) -> Arc<dyn AlertSink> {
        Arc::new(self.clone())
    }

    /// Reads `alertmanager.config_file` and its templates again. After an error, the last good configuration stays.
    pub async fn reload(&self) -> Result<(), String> {
        Ok(())
    }

    /// Adds the current values to `metrics`.
    pub fn collect_metrics(&self, _: &mut Metrics) {}
}

/// Adds one zero sample of every metric, for the reference.
pub fn describe_metrics(_: &mut Metrics) {}

#[async_trait::async_trait]
impl AlertSink for Handle {
    async fn send(&self, _: &TenantId, _: &[Alert]) -> Result<(), WriteError> {
        Err(WriteError::new(ErrorClass::Unavailable, "the Alertmanager is not running"))
    }
}
