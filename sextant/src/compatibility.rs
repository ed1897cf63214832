//! Gives a process its compatibility level, and changes it (ADR 47).
//!
//! The bucket decides. A process reads a copy, in its data directory or in the cluster's metadata, so that it starts during an outage.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result};
use object_store::ObjectStore;
use serde::Deserialize;
use sextant_cluster_client::compatibility as metadata;
use sextant_compatibility::{Behaviour, Compatibility, Level, Record};
use sextant_config::Config;
use sextant_distributor::otlp::NEW_INSTALLATION_FILE;
use sextant_ingester::compatibility::{infer, read, read_copy, settle, write, write_copy};
use sextant_server::Process;
use tokio::sync::Mutex;

use crate::{cluster::Cluster, shards::Shards};

/// The file by which 0.3.0 and 0.4.0 marked a directory that ignores `upgraded_limits_file`.
const NEW_LIMITS_FILE: &str = "new-installation";
const RETRY: Duration = Duration::from_secs(10);
/// The timeout for a change to reach the metadata leader, and to come back.
const PATIENCE: Duration = Duration::from_secs(10);

/// Keeps the bucket's record and its copy equal.
pub struct Keeper {
    pub handle: Compatibility,
    store: Arc<dyn ObjectStore>,
    data_dir: PathBuf,
    cluster: Option<Arc<Cluster>>,
    changing: Mutex<()>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Change {
    Raise,
    Undo,
}

/// A change that must not be made now.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Refused(String);

/// Gives a single process's empty directory the bucket's level. It must precede the WAL, with which a directory looks upgraded.
pub async fn prepare_directory(config: &Config, store: &dyn ObjectStore) -> Result<()> {
    let data_dir = Path::new(config.text("data_dir"));
    if data_dir.join("log").try_exists()? {
        return Ok(());
    }
    if let Some(record) = read(store).await? {
        return write_copy(data_dir, &record);
    }
    let inferred = infer(store).await?;
    let record = if inferred.level() == Level::CURRENT {
        // That key promises to spare a directory that had data before it was set.
        inferred.with(Behaviour::ExpiringTables, config.optional("upgraded_limits_file").is_some())
    } else {
        // The restore of an earlier release's backup brings that release's markers.
        with_markers(inferred, data_dir)?
    };
    write_copy(data_dir, &settle(store, Some(record)).await?)
}

/// Sets `process.compatibility`.
pub fn start(process: &mut Process, shards: &Shards, store: Arc<dyn ObjectStore>) -> Result<Arc<Keeper>> {
    let keeper = Arc::new(Keeper {
        handle: process.compatibility.clone(),
        store,
        data_dir: process.config.text("data_dir").into(),
        cluster: shards.cluster().cloned(),
        changing: Mutex::default(),
    });
    match shards {
        // The metadata's leader compares this copy with the bucket.
        Shards::Cluster(cluster) => {
            let (discovery, _) = cluster.connection();
            keeper.handle.follow(move || metadata::in_force(&discovery.state()));
        }
        Shards::Here(ingester, _) => {
            let record = match read_copy(&keeper.data_dir)? {
                Some(copy) => copy,
                None => with_markers(metadata::of_format(ingester.replayed_format()), &keeper.data_dir)?,
            };
            // On a full volume, the task below reports the error and tries again.
            let _ = keeper.use_here(record);
            let (keeper, shutdown) = (keeper.clone(), process.until_shutdown());
            process.add_task(async move {
                tokio::select! {
                    () = shutdown => {}
                    () = keeper.agree_with_bucket() => {}
                }
            });
        }
    }
    Ok(keeper)
}

/// Adds what the files of an earlier release tell.
fn with_markers(mut record: Record, data_dir: &Path) -> Result<Record> {
    if data_dir.join(NEW_INSTALLATION_FILE).try_exists()? {
        record = Record::at(Level::V0_4).with(Behaviour::OtlpSection, true);
    }
    Ok(record.with(Behaviour::ExpiringTables, data_dir.join(NEW_LIMITS_FILE).try_exists()?))
}

impl Keeper {
    /// Starts from the copy, so that repeating a change that failed halfway completes it.
    pub async fn change(&self, change: Change) -> Result<Record> {
        let _one = self.changing.lock().await;
        let current = self.handle.record().context("no ingester of the cluster responds")?;
        let next = match change {
            Change::Raise => current.raised(),
            Change::Undo => {
                current.previous().cloned().ok_or(Refused("there is no raise to undo".to_owned()))?
            }
        };
        if let Some(cluster) = &self.cluster {
            let (discovery, client) = cluster.connection();
            let state = discovery.state();
            let older = metadata::older_members(&state);
            if matches!(change, Change::Raise) && !older.is_empty() {
                return Err(Refused(format!("upgrade these members first: {}", older.join(", "))).into());
            }
            write(&*self.store, &next).await?;
            let command = metadata::replace(&state, &next);
            let revision = (client.propose(&discovery.addresses(), &command, PATIENCE).await)
                .context("the bucket has the change, but the cluster may not; repeat the command")?;
            let mut states = discovery.watch();
            let _ = tokio::time::timeout(PATIENCE, states.wait_for(|state| state.revision >= revision)).await;
        } else {
            write(&*self.store, &next).await?;
            self.use_here(next.clone())?;
        }
        tracing::info!(from = %current.level(), to = %next.level(), "set the compatibility level");
        Ok(next)
    }

    fn use_here(&self, record: Record) -> Result<()> {
        self.handle.set(record.clone());
        write_copy(&self.data_dir, &record)
    }

    async fn agree_with_bucket(&self) {
        let attempt = || async {
            let _one = self.changing.lock().await;
            self.use_here(settle(&*self.store, self.handle.record()).await?)
        };
        while let Err(error) = attempt().await {
            tracing::warn!(error = format!("{error:#}"), "using the data directory's compatibility level");
            tokio::time::sleep(RETRY).await;
        }
    }
}
