//! Confirms the cached manifests from the changes that the shards and other processes report, so that queries need not list the bucket (ADR 30).

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use sextant_kv::{KvError, Store};
use sextant_model::TenantId;
use sextant_process::Process;
use sextant_storage::{ChangeFeed, Manifests, TenantDirectory};

use crate::{role::Role, shards::Shards};

/// Followed by `<tenant>/<signal>`. Each deletion writes its key again.
pub const DELETIONS: &str = "/deletions/";
/// Well below the age at which a manifest is revalidated.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Once nothing has changed for this long, shards are asked for flushes less often. A query that misses one learns of it from the shard.
const QUIET_AFTER: Duration = Duration::from_secs(60);
const QUIET_POLL_INTERVAL: Duration = Duration::from_secs(10);

pub fn start(process: &mut Process, role: Role, manifests: Arc<Manifests>, shards: Shards) {
    let store = shards.kv(DELETIONS);
    if shards.cluster().is_some() {
        let store = store.clone();
        manifests.changes().publish_deletions_with(move |directory| publish(store.clone(), directory));
    }
    if role.queries() || role.rules() || role.distributes() {
        let shutdown = process.until_shutdown();
        process.add_task(async move {
            tokio::select! {
                () = shutdown => {}
                () = Box::pin(run(manifests, shards, store)) => {}
            }
        });
    }
}

async fn publish(store: Store, (tenant, signal): TenantDirectory) -> Result<(), String> {
    let published = store.update(|_, transaction| {
        transaction.put(format!("{DELETIONS}{tenant}/{signal}"), "");
        Ok::<_, KvError>(())
    });
    published.await.map_err(|error| error.to_string())
}

async fn run(manifests: Arc<Manifests>, shards: Shards, store: Store) {
    let (mut feed, mut seen) = (ChangeFeed::new(shards.client(), &manifests), 0);
    let (mut changed_at, mut asked_at) = (Instant::now(), Instant::now());
    loop {
        let begun = Instant::now();
        // Nothing reports the writes of another single process.
        if shards.ingester().is_some_and(|own| own.is_guest()) {
            manifests.changes().confirm(begun, None);
        } else if store.sync().await.is_ok() {
            let changed = if changed_at.elapsed() < QUIET_AFTER || asked_at.elapsed() >= QUIET_POLL_INTERVAL {
                asked_at = begun;
                feed.poll().await
            } else {
                feed.announced()
            };
            if changed.as_ref().is_none_or(|changed| !changed.is_empty()) {
                changed_at = begun;
            }
            let both = deleted(&store, &mut seen).zip(changed);
            manifests.changes().confirm(begun, both.map(|(deleted, changed)| &deleted | &changed));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The deletions after revision `seen`, or `None` if they are unknown.
fn deleted(store: &Store, seen: &mut u64) -> Option<BTreeSet<TenantDirectory>> {
    let table = store.view();
    let parse = |(key, _): (&str, _)| {
        let (tenant, signal) = key.strip_prefix(DELETIONS)?.split_once('/')?;
        Some((TenantId::new(tenant).ok()?, signal.to_owned()))
    };
    table.changed_since(std::mem::replace(seen, table.revision()))?.map(parse).collect()
}
