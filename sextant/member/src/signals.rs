//! Runs the tasks of a process until a signal, and then stops them.
//!
//! A shutdown closes the listeners, waits for requests in flight and then stops the roles, each step within
//! `shutdown_timeout`. Acknowledged writes are on disk whether or not the steps complete.

use std::sync::Arc;

use anyhow::{Context, Result};
use sextant_compile_once::compile_once;
use sextant_process::Process;
use sextant_storage::BlockCache;
use tokio::task::JoinSet;

use crate::shards::Shards;

/// Fails if a task has failed.
#[compile_once]
pub async fn serve_until_signal(
    process: Process,
    shards: &Shards,
    cache: Option<Arc<BlockCache>>,
) -> Result<()> {
    let timeout = process.config.duration("shutdown_timeout");
    let trail = process.authenticator.trail();
    let (mut tasks, shutdown) = process.spawn();
    let signal = wait_for_signal(&mut tasks).await;
    tracing::info!("stopping");
    if let Some(cluster) = shards.cluster() {
        cluster.hand_over().await;
    }
    shutdown.send_replace(true);
    if tokio::time::timeout(timeout, async { while tasks.join_next().await.is_some() {} }).await.is_err() {
        tracing::warn!(?timeout, "aborting requests that are still running; acknowledged writes are on disk");
    }
    trail.close().await;
    let end = async {
        match shards {
            Shards::Here(ingester, alerting) => {
                alerting.shutdown().await;
                ingester.shutdown().await;
            }
            Shards::Cluster(cluster) => cluster.shutdown().await,
        }
    };
    if tokio::time::timeout(timeout, end).await.is_err() {
        tracing::warn!("the ingester did not stop in time; its WAL is replayed at the next start");
    }
    if let Some(cache) = cache {
        cache.close().await;
    }
    tracing::info!("stopped");
    signal
}

/// Waits for SIGTERM, SIGINT or a listener failure.
async fn wait_for_signal(tasks: &mut JoinSet<Result<()>>) -> Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    loop {
        tokio::select! {
            _ = terminate.recv() => return Ok(()),
            _ = interrupt.recv() => return Ok(()),
            Some(ended) = tasks.join_next() => ended.context("a task failed")??,
        }
    }
}
