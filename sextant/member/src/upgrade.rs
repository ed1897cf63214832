//! Stops an upgrade that could cost rows or leak secrets, before it changes anything.
//!
//! An installation that began with an earlier release must pass [`objections`] once. The object `upgrade_checks` records that it has, or
//! that it began with this release. A process with a WAL keeps a copy beside it, so that it starts during an outage of the bucket.

mod replicas;
mod rules;
mod tenants;

use std::{future::pending, path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use futures::future::BoxFuture;
use object_store::{ObjectStore, ObjectStoreExt};
use sextant_cluster_client::format;
use sextant_compactor::StoredLevel;
use sextant_compile_once::compile_once;
use sextant_config::{Config, Key, Kind};
use sextant_limits::Limits;
use sextant_model::{TenantId, clock};
use sextant_process::Process;
use sextant_proto::FormatVersion;
use sextant_storage::{Manifests, StorageError};
use tokio::time::{sleep, timeout};

use crate::{
    cluster::{self, ClusterTls},
    role::Role,
    store,
};

const CONFIRM_RULES: &str = "upgrade.confirm_rules";
const UNSTATED_AUTH: &str = "upgrade.unstated_auth";

pub const KEYS: &[Key] = &[
    Key::new(
        CONFIRM_RULES,
        Kind::Bool,
        "false",
        "Continue an upgrade that has stopped because the rules that it lists may now drop more, mask less or miss a replica label. It is needed only once.",
    ),
    Key::new(
        UNSTATED_AUTH,
        Kind::Bool,
        "false",
        "Set by the chart and the manifests while `auth.file` is only their default. It stops the upgrade of an earlier release, whose senders may have no tokens.",
    ),
];

/// The name of the object and of its copy. For the checks, only their existence counts.
const RECORD: &str = "upgrade_checks";
const CONTENT: &str = r#"{"passed":"0.6"}"#;
/// The object's content if an earlier release has run.
const UPGRADED: &str = r#"{"passed":"0.6","upgraded":true}"#;
/// How long a rolling upgrade may take.
const ROLL_MS_MAX: i64 = 30 * 24 * 3_600_000;
/// How long an unreachable bucket delays a process that can start without it.
const PATIENCE: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Reads the tenant, the name and the text of each file or group of alerting and recording rules.
pub type RuleTexts = BoxFuture<'static, Result<Vec<(TenantId, String, String)>>>;

/// What an upgrade from `level` would endanger: one paragraph for each check that fails, which also says how to go on.
/// `tenants` are those in the bucket, as far as it could be read.
fn objections(config: &Config, limits: &Limits, level: &StoredLevel, tenants: &[TenantId]) -> Vec<String> {
    let mut objections = Vec::new();
    if tenants::may_change(config, tenants) {
        objections.push(tenants::OBJECTION.to_owned());
    }
    if replicas::are_relabelled(limits) {
        objections.push(replicas::OBJECTION.to_owned());
    }
    if config.flag(UNSTATED_AUTH) {
        objections.push(format!(
            "Credentials are now required by default, and senders do not retry a 401. With the chart, set auth.enabled=true once \
             your senders have tokens, or auth.enabled=false to stay open. With the plain manifests, remove `{UNSTATED_AUTH}` from \
             sextant.yaml, and also `auth.file` to stay open."
        ));
    }
    let rules = rules::changed(config, limits, level);
    if !rules.is_empty() && !config.flag(CONFIRM_RULES) {
        objections.push(format!(
            "These rules may drop more data or mask less than they did:\n  - {}\n\
             Change or remove the rules that should not do so. If the rest are as you want them, start once with \
             --upgrade.confirm-rules=true, SEXTANT_UPGRADE_CONFIRM_RULES=true or `{CONFIRM_RULES}: true`.\n{}",
            rules.join("\n  - "),
            rules::AGENTS
        ));
    }
    objections
}

/// What the bucket and the data directory say about the installation.
enum Past {
    Empty,
    Checked,
    EarlierRelease(StoredLevel, Vec<TenantId>),
}

/// What a process that may start has to record.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Outcome {
    NewInstallation,
    Passed,
    /// The bucket has not been read, so the start does not wait for it.
    PassedWithoutBucket,
    /// Another process decides.
    Undecided,
}

/// Fails if the upgrade must stop. It stores nothing, and does not join the cluster.
#[compile_once]
pub async fn check(
    config: &Config,
    limits: &Limits,
    role: Role,
    manifests: &Manifests,
    tls: &ClusterTls,
    rule_texts: RuleTexts,
) -> Result<Outcome> {
    let data_dir = Path::new(config.text("data_dir"));
    let has_wal = role.keeps_wal() && data_dir.join("log").try_exists()?;
    if has_wal && data_dir.join(RECORD).try_exists()? {
        return Ok(Outcome::PassedWithoutBucket);
    }
    // A process that was not given the rules must not pass them for the others.
    let decides =
        role.distributes() || config.optional("limits_file").is_some() || config.flag(CONFIRM_RULES);
    // A copy without its WAL may be left from another installation.
    let copied_level = if has_wal { StoredLevel::read_copy(data_dir) } else { StoredLevel::default() };
    // A new installation must be recognised before its first row, or that row gets a grace period.
    let may_be_new = role.keeps_wal() && !has_wal;
    let read = || read_past(manifests, has_wal, &copied_level);
    let past = match timeout(PATIENCE, read()).await {
        Ok(Ok(past)) => past,
        _ if !may_be_new && objections(config, limits, &copied_level, &[]).is_empty() => {
            return Ok(if decides { Outcome::PassedWithoutBucket } else { Outcome::Undecided });
        }
        _ => {
            tracing::warn!("waiting for the object store, which tells whether this start is an upgrade");
            let read_or_probe = || async {
                let past = read().await;
                // Only the probe tells an outage from wrong credentials or a missing bucket, which must end the start.
                if past.is_err() && store::writes_blocks(role) {
                    manifests.verify_store().await?;
                }
                past
            };
            tokio::select! {
                past = retrying("cannot read the object store", read_or_probe) => past?,
                upgraded = cluster_is_upgraded(config, role, tls) => return upgraded.map(|()| Outcome::Undecided),
            }
        }
    };
    match past {
        Past::Empty if role.keeps_wal() => Ok(Outcome::NewInstallation),
        // Only the ingesters know whether a WAL has rows.
        Past::Empty => Ok(Outcome::Undecided),
        Past::Checked => Ok(Outcome::Passed),
        Past::EarlierRelease(level, tenants) => {
            let mut objections = objections(config, limits, &level, &tenants);
            if !config.flag(CONFIRM_RULES) {
                let texts =
                    rule_texts.await.context("cannot read the alerting rules, which an upgrade checks")?;
                objections.extend(replicas::objection_to_rules(limits, &texts));
            }
            ensure!(
                objections.is_empty(),
                "the upgrade has stopped before changing anything, so the previous release still starts. {}",
                objections.join("\n\n")
            );
            if role.distributes() && !level.had_resolved_selectors() {
                tracing::warn!("{}", rules::AGENTS);
            }
            Ok(if decides { Outcome::Passed } else { Outcome::Undecided })
        }
    }
}

async fn read_past(
    manifests: &Manifests,
    has_wal: bool,
    copied_level: &StoredLevel,
) -> Result<Past, StorageError> {
    let store = &**manifests.store();
    let level = StoredLevel::read(store).await?;
    let is_used = has_wal
        || level.is_some()
        || exists(store, "cluster/record").await?
        || !manifests.tenants().await?.is_empty();
    // The record is read last, because a new installation writes it before any of those.
    Ok(if !is_used {
        Past::Empty
    } else if exists(store, RECORD).await? {
        Past::Checked
    } else {
        Past::EarlierRelease(level.unwrap_or_else(|| copied_level.clone()), manifests.tenants().await?)
    })
}

/// Completes once the cluster writes a format that earlier releases lack. That lets a process with an empty directory start in an outage.
async fn cluster_is_upgraded(config: &Config, role: Role, tls: &ClusterTls) -> Result<()> {
    if role == Role::All {
        return pending().await;
    }
    let discovery = cluster::observe(config, tls)?;
    let mut states = discovery.watch();
    states.wait_for(|state| format::active(state) >= FormatVersion::V5).await?;
    Ok(())
}

/// Records the outcome. Call this before the WAL is opened, with which a new installation would look like an earlier release's.
#[compile_once]
pub async fn record(process: &mut Process, role: Role, manifests: Arc<Manifests>, outcome: Outcome) {
    const FAILED: &str = "cannot record that the upgrade's checks have passed";
    if outcome == Outcome::Undecided {
        return;
    }
    let copy = Path::new(process.config.text("data_dir")).join(RECORD);
    // A full volume must not stop the start.
    if role.keeps_wal()
        && !copy.exists()
        && let Err(error) = sextant_runtime::file::replace(&copy, CONTENT.as_bytes())
    {
        tracing::warn!(%error, file = %copy.display(), "{FAILED}");
    }
    if outcome != Outcome::PassedWithoutBucket
        && matches!(timeout(PATIENCE, write_record(&manifests, outcome)).await, Ok(Ok(())))
    {
        return;
    }
    let shutdown = process.until_shutdown();
    process.add_task(async move {
        let written = tokio::select! {
            () = shutdown => return,
            written = retrying(FAILED, || write_record(&manifests, outcome)) => written,
        };
        if let Err(error) = written {
            tracing::warn!(%error, "{FAILED}");
        }
    });
}

async fn write_record(manifests: &Manifests, outcome: Outcome) -> Result<(), StorageError> {
    let store = &**manifests.store();
    if outcome == Outcome::NewInstallation {
        sextant_compactor::mark_new_installation(store).await?;
    }
    if !exists(store, RECORD).await? {
        // This refuses the target of an incomplete restore, which any other object would keep from continuing.
        manifests.verify_store().await?;
        let content = if outcome == Outcome::NewInstallation { CONTENT } else { UPGRADED };
        let stored = store.put(&RECORD.into(), content.into()).await;
        stored.map_err(|error| StorageError::store("put", RECORD, error))?;
    }
    Ok(())
}

/// Calls `follow` if senders may still continue series that an earlier release has stored. The start waits only briefly for the answer.
#[compile_once]
pub async fn if_recent(process: &mut Process, manifests: Arc<Manifests>, follow: Box<dyn FnOnce() + Send>) {
    if let Some(is_recent) = is_recent(&manifests).await {
        if is_recent {
            follow();
        }
        return;
    }
    let shutdown = process.until_shutdown();
    let answer = async move {
        loop {
            sleep(RETRY_INTERVAL).await;
            if let Some(is_recent) = is_recent(&manifests).await {
                return is_recent;
            }
        }
    };
    process.add_task(async move {
        tokio::select! {
            () = shutdown => {}
            true = answer => follow(),
        }
    });
}

/// `None` while the record cannot be read.
async fn is_recent(manifests: &Manifests) -> Option<bool> {
    let read = async {
        let record = manifests.store().get(&RECORD.into()).await.ok()?;
        let age_ms = clock::now_ms() - record.meta.last_modified.timestamp_millis();
        Some(age_ms < ROLL_MS_MAX && record.bytes().await.ok()? == UPGRADED)
    };
    timeout(PATIENCE / 2, read).await.ok()?
}

async fn exists(store: &dyn ObjectStore, path: &str) -> Result<bool, StorageError> {
    match store.get(&path.into()).await {
        Ok(_) => Ok(true),
        Err(object_store::Error::NotFound { .. }) => Ok(false),
        Err(error) => Err(StorageError::store("get", path, error)),
    }
}

/// Retries until an outage is over.
async fn retrying<T, F: Future<Output = Result<T, StorageError>>>(
    failed: &str,
    attempt: impl Fn() -> F,
) -> Result<T, StorageError> {
    loop {
        match attempt().await {
            Err(error) if error.is_transient() => tracing::warn!(%error, "{failed}; will retry"),
            done => return done,
        }
        sleep(RETRY_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests;
