//! Configures the object store, and verifies it before a role writes to it.

pub mod confirm;
pub mod prefetch;

use std::{path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use sextant_compile_once::compile_once;
use sextant_config::Config;
use sextant_process::Process;
use sextant_storage::{METRICS, ManifestOptions, Manifests, StoreMetrics, StoreOptions, open_store};
use tokio::sync::watch;

use crate::role::Role;

/// How long an unreachable store delays the start.
const STARTUP_WAIT: Duration = Duration::from_secs(10);
const PROBE_BACKOFF: Duration = Duration::from_secs(2);

/// Opens the object store and its manifests, without a request.
pub fn open(config: &Config, role: Role, metrics: Arc<StoreMetrics>) -> Result<Arc<Manifests>> {
    let store = open_store(&url(config, role)?, &options(config, metrics)?)?;
    Ok(Arc::new(Manifests::with_probe(store, METRICS, ManifestOptions::default())))
}

pub(crate) fn writes_blocks(role: Role) -> bool {
    role == Role::Ingester || role.compacts()
}

/// Verifies the store if the role writes blocks. This writes a probe.
#[compile_once]
pub async fn verify(process: &mut Process, role: Role, manifests: &Arc<Manifests>) -> Result<()> {
    if writes_blocks(role) {
        verify_at_startup(manifests).await?;
        process.add_service(verify_when_reachable(manifests.clone(), process.shutdown()));
    }
    Ok(())
}

/// Why the store keeps the process from being ready. A querier can serve nothing before it has read manifests, but serves recent
/// data through later outages. Other roles have work that needs no store.
pub fn obstacle(
    process: &mut Process,
    role: Role,
    manifests: Arc<Manifests>,
) -> watch::Receiver<Option<String>> {
    const UNREACHED: &str = "the object store has not been reached since the start";
    if role != Role::Querier {
        return watch::channel(None).1;
    }
    let (sender, obstacle) = watch::channel(Some(UNREACHED.to_owned()));
    let reach = async move {
        while let Err(error) = manifests.tenants().await {
            // Not in the reason, which needs no credential to read.
            tracing::warn!(%error, "not ready until the object store responds");
            tokio::time::sleep(PROBE_BACKOFF).await;
        }
        sender.send_replace(None);
    };
    let shutdown = process.until_shutdown();
    process.add_task(async move {
        tokio::select! {
            () = shutdown => {}
            () = reach => {}
        }
    });
    obstacle
}

pub(crate) fn url(config: &Config, role: Role) -> Result<String> {
    if let Some(url) = config.optional("object_store") {
        return Ok(url.to_owned());
    }
    ensure!(role == Role::All, "object_store is required: the roles of a cluster share one");
    let dir = Path::new(config.text("data_dir")).join("objects");
    sextant_runtime::file::create_private_dir(&dir).with_context(|| dir.display().to_string())?;
    let dir = dir.canonicalize().with_context(|| dir.display().to_string())?;
    Ok(format!("file://{}", dir.display()))
}

/// Checks the store's URL and settings without a request.
pub fn check(config: &Config) -> Result<()> {
    let options = options(config, Arc::default())?;
    // Opening a directory would create it.
    if let Some(url) = config.optional("object_store").filter(|url| !url.starts_with("file:///")) {
        open_store(url, &options)?;
    }
    Ok(())
}

/// The settings of the object store's client.
pub fn options(config: &Config, metrics: Arc<StoreMetrics>) -> Result<StoreOptions> {
    let text = |key| config.optional(key).map(str::to_owned);
    let call_timeout = config.duration("store.call_timeout");
    ensure!(!call_timeout.is_zero(), "store.call_timeout must be greater than 0");
    let mut options = StoreOptions {
        endpoint: text("s3.endpoint"),
        region: text("s3.region"),
        access_key_id: text("s3.access_key_id"),
        secret_access_key: text("s3.secret_access_key"),
        allow_http: config.flag("s3.allow_http"),
        virtual_hosted_style: config.flag("s3.virtual_hosted_style"),
        retries_max: config.integer("store.max_retries") as usize,
        // Leaves time for the last retry to finish.
        retry_time_max: call_timeout / 3 * 2,
        call_timeout,
        metrics,
        ..StoreOptions::default()
    };
    for item in config.text("store.options").split(',').filter(|item| !item.trim().is_empty()) {
        let (key, value) =
            item.split_once('=').context("store.options must have the form key=value,key=value")?;
        options.config.insert(key.trim().to_ascii_lowercase(), value.trim().to_owned());
    }
    let timeout = config.duration("store.timeout");
    if !timeout.is_zero() {
        options.config.insert("timeout".to_owned(), format!("{}ms", timeout.as_millis()));
    }
    Ok(options)
}

/// Fails if the store is unsuitable. An outage is not an error, because the WAL accepts writes meanwhile.
async fn verify_at_startup(manifests: &Manifests) -> Result<()> {
    let error = match tokio::time::timeout(STARTUP_WAIT, manifests.verify_store()).await {
        Ok(Err(error)) if error.is_transient() => error.to_string(),
        Ok(done) => return Ok(done?),
        Err(_) => format!("no response within {STARTUP_WAIT:?}"),
    };
    tracing::warn!(
        error,
        "the object store is unavailable; nothing is committed to it until it has been verified"
    );
    Ok(())
}

/// Completes a verification that an outage postponed. An error stops the process, as it would have at startup.
async fn verify_when_reachable(manifests: Arc<Manifests>, mut stop: watch::Receiver<bool>) -> Result<()> {
    let verified = async {
        loop {
            match manifests.verify_store().await {
                Err(error) if error.is_transient() => tokio::time::sleep(PROBE_BACKOFF).await,
                done => return done,
            }
        }
    };
    tokio::select! {
        done = verified => Ok(done?),
        _ = stop.wait_for(|stop| *stop) => Ok(()),
    }
}
