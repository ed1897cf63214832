//! The Alertmanager's configuration keys, and its start within a process.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use sextant_alert::{Alert, AlertContext, AlertSink, Clock, owner::PLATFORM_KEY};
use sextant_alert_receivers::AddressPolicy;
use sextant_config::{Key, Kind};
use sextant_kv::{Incarnation, Leases, Store};
use sextant_model::{ScopedTenant, TenantId};
use sextant_process::Process;
use sextant_proto::WriteError;
use sextant_runtime::metrics::Metrics;
use sextant_teams::Directory;
use tokio_util::sync::CancellationToken;

use crate::{
    alerts::{Incoming, Origin, Rejections},
    api,
    config_file::ConfigFile,
    dispatch::{self, Network},
    manager::{Manager, store_error},
    metrics::{self, Gauges},
    standby::Standby,
    teams::TeamLoader,
};

const POLL_INTERVAL: Duration = Duration::from_secs(2);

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
    )
    .list_of_words()
    .checked_by(AddressPolicy::check_networks),
    Key::new(
        "alertmanager.blocked_networks",
        Kind::Text,
        "",
        "Comma-separated networks that receivers in uploaded configurations may not reach, even if they are public or allowed.",
    )
    .list_of_words()
    .checked_by(AddressPolicy::check_networks),
    Key::new(
        "alertmanager.share_global",
        Kind::Bool,
        "false",
        "Let teams' configurations and AlertmanagerConfig objects inherit the section `global` of their tenant's configuration. Their authors can then obtain its credentials.",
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
pub struct Handle {
    manager: Arc<Manager>,
    standby: Standby,
    file: Option<Arc<Mutex<ConfigFile>>>,
    /// What queriers get of the last good file.
    published: Arc<Mutex<Bytes>>,
    /// Why the last reload failed.
    failure: Arc<Mutex<Option<String>>>,
}

/// Adds the routes below `/alertmanager`, POST and DELETE `/api/v1/alerts`, and the dispatch of notifications to `process`.
pub fn start(process: &mut Process, dependencies: Dependencies) -> anyhow::Result<Handle> {
    let (config, manager) = (&process.config, manager(process, dependencies)?);
    let handle = Handle::new(manager.clone(), config.optional("alertmanager.config_file"))
        .map_err(|reason| config.invalid("alertmanager.config_file", reason))?;

    let body_max = process.body_max();
    process.routes.root.push(api::routes(&manager, process.tenancy(), body_max));
    process.routes.prometheus.push(api::upload_routes(&manager, body_max));
    let (stop, shutdown, polled) = (CancellationToken::new(), process.until_shutdown(), handle.clone());
    process.add_task(manager.run(stop.clone()));
    process.add_task(handle.standby.manager.clone().run(stop.clone()));
    process.add_task(async move {
        tokio::select! {
            () = shutdown => {}
            () = crate::reader::publish(&polled.manager, || polled.published.lock().clone()), if polled.manager.leases.is_shared() => {}
            () = polled.poll(), if polled.file.is_some() => {}
        }
        stop.cancel();
    });
    Ok(handle)
}

pub(crate) fn manager(process: &Process, dependencies: Dependencies) -> anyhow::Result<Arc<Manager>> {
    let config = &process.config;
    // The key is the scheduler's, which a process may lack.
    let has_key = config.flags().any(|(flag, _)| flag == PLATFORM_KEY.replace('_', "-"));
    let platform = if has_key { config.list(PLATFORM_KEY) } else { Vec::new() };
    let directory = Directory::new(process.authenticator.clone()).with_platform(&platform);
    Ok(Arc::new(Manager::new(
        dependencies,
        process.limits.clone(),
        Clock::System,
        TeamLoader { directory, ..TeamLoader::new(config).map_err(anyhow::Error::msg)? },
        Arc::new(Network),
        process.tenancy(),
    )))
}

impl Handle {
    pub(crate) fn new(manager: Arc<Manager>, path: Option<&str>) -> Result<Self, String> {
        let file = path.map(|path| Arc::new(Mutex::new(ConfigFile::new(path))));
        let handle = Self {
            standby: Standby::new(&manager),
            manager,
            file,
            published: Arc::default(),
            failure: Arc::default(),
        };
        handle.load().map(|()| handle)
    }

    /// Takes the alerts of rules.
    pub fn sink(&self) -> Arc<dyn AlertSink> {
        self.manager.clone()
    }

    /// Notifies without the alerting state, by the configuration and silences that were last known when the alert began. It fires
    /// until it is sent with an end, or the process stops.
    pub async fn send_without_state(&self, tenant: &ScopedTenant, alert: Alert) -> Result<(), WriteError> {
        self.standby.send(tenant, alert).await
    }

    /// The unit of work whose holder sends a tenant's notifications.
    pub fn dispatch_unit(tenant: &TenantId) -> String {
        dispatch::unit(tenant)
    }

    /// A receiver of the tenant's own configuration for which firing alerts have waited longer than `limit`. Only the holder of
    /// [`Self::dispatch_unit`] knows.
    pub fn stuck_receiver(&self, tenant: &TenantId, limit: Duration) -> Option<String> {
        self.manager.stuck_receiver(tenant, limit)
    }

    /// Reads `alertmanager.config_file` and its templates again. After an error, the last good configuration stays.
    pub async fn reload(&self) -> Result<(), String> {
        let handle = self.clone();
        let result = tokio::task::spawn_blocking(move || handle.load()).await.map_err(|e| e.to_string())?;
        let before = std::mem::replace(&mut *self.failure.lock(), result.clone().err());
        if let Err(error) = &result
            && before.as_ref() != Some(error)
        {
            metrics::add(&self.manager.counters.config_failures, 1);
            tracing::error!(error, "cannot reload the Alertmanager's configuration; the last good one stays");
        }
        result
    }

    /// Adds the current values to `metrics`.
    pub fn collect_metrics(&self, metrics: &mut Metrics) {
        let is_config_good = self.failure.lock().is_none();
        self.manager.counters.collect(&Gauges { is_config_good, ..self.manager.gauges() }, metrics);
    }

    fn load(&self) -> Result<(), String> {
        let Some(mut file) = self.file.as_ref().map(|file| file.lock()) else { return Ok(()) };
        if let Some(setup) = file.read(&self.manager.courier)? {
            tracing::info!(
                receivers = setup.config.receivers.len(),
                "loaded the Alertmanager's configuration"
            );
            *self.published.lock() =
                crate::reader::public_part(&setup, file.upload(), self.manager.teams.shares_global);
            let setup = Arc::new(setup);
            self.standby.manager.set_default(setup.clone());
            self.manager.set_default(setup);
        }
        Ok(())
    }

    async fn poll(&self) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            // `reload` has logged the error.
            let _ = self.reload().await;
        }
    }
}

#[async_trait::async_trait]
impl AlertSink for Manager {
    async fn send(
        &self,
        tenant: &ScopedTenant,
        alerts: &[Alert],
        incarnation: &Incarnation,
    ) -> Result<(), WriteError> {
        let alerts = alerts.iter().map(|alert| Incoming::new(alert.clone(), false)).collect();
        self.store.sync().await.map_err(store_error)?;
        self.put_alerts(tenant, Origin::Rule, alerts, Rejections::default(), Some(incarnation)).await
    }
}
