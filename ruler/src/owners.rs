//! Rewrites the owners in the alerting state when their teams change. One ruler does this for all.
//!
//! Whatever evaluates, mutes or routes uses the stored scope. It so needs neither the credentials nor the labels of namespaces.

use std::time::Duration;

use sextant_kv::{COMMIT_BYTES_MAX, KvError, Lease, Store};
use sextant_teams::Directory;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The keys that are checked while the store's view is held.
const BATCH_KEYS: usize = 256;

/// Never returns.
pub(crate) async fn follow(store: &Store, directory: &Directory, lease: Lease) {
    // The revisions of the teams and of the store up to which owners are current.
    let (mut done, mut is_failing) = (None, false);
    while let Some(teams) = directory.revision() {
        let (revision, keys): (_, Vec<_>) = {
            let table = store.view();
            // A restored copy, or a member with an earlier file, may have stored an owner since.
            let keys =
                match done.filter(|(known, _)| *known == teams).and_then(|(_, at)| table.changed_since(at)) {
                    Some(changed) => changed.map(|(key, _)| key.to_owned()).collect(),
                    None => table.scan("").map(|(key, _)| key.to_owned()).collect(),
                };
            (table.revision(), keys)
        };
        let result = rewrite(store, directory, &lease, &keys).await;
        match &result {
            Ok(()) => done = Some((teams, revision)),
            Err(_) if is_failing => {}
            Err(error) => tracing::warn!(%error, "some owners keep their last scope; retrying"),
        }
        is_failing = result.is_err();
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    std::future::pending().await
}

async fn rewrite(
    store: &Store,
    directory: &Directory,
    lease: &Lease,
    mut keys: &[String],
) -> Result<(), KvError> {
    let mut result = Ok(());
    while !keys.is_empty() {
        let mut taken = 0;
        let written = store.update(|table, transaction| {
            transaction.fence(lease);
            taken = 0;
            while taken < keys.len().min(BATCH_KEYS) && transaction.bytes() < COMMIT_BYTES_MAX / 8 {
                let key = &keys[taken];
                let kinds = [sextant_rule_scheduler::follow_teams, sextant_alertmanager::follow_teams];
                if let Some(value) = kinds.iter().find_map(|follow| follow(directory, key, table.get(key)?)) {
                    transaction.put(key, value);
                }
                taken += 1;
            }
            Ok::<_, KvError>(())
        });
        // What does not fit must not hold up the rest.
        result = result.and(written.await);
        keys = &keys[taken..];
        tokio::task::yield_now().await;
    }
    result
}
