//! The cluster's shard [`Layout`], as a value of the metadata. The metadata leader completes the changes that are requested here.

use std::time::Duration;

use sextant_model::ErrorClass;
use sextant_proto::WriteError;
use sextant_replication::metadata::{Command, State};
use sextant_shard::{Layout, LayoutChange};
use tokio::time::{Instant, timeout, timeout_at};

use crate::{ClusterClient, Discovery};

const NAMESPACE: &str = "shards";
const KEY: &str = "layout";

/// The timeout for a request, and for one attempt at it.
const PATIENCE: Duration = Duration::from_secs(15);
const ATTEMPT_PATIENCE: Duration = Duration::from_secs(5);
const BACKOFF: Duration = Duration::from_millis(200);

/// The layout in a state.
pub fn of(state: &State) -> serde_json::Result<Layout> {
    match state.value(NAMESPACE, KEY) {
        Some(value) => serde_json::from_str(&value.text),
        None => Ok(Layout::of_cluster(state.cluster.map_or(0, |cluster| cluster.shards))),
    }
}

/// The revision at which the layout last changed, or 0.
pub fn revision(state: &State) -> u64 {
    state.value(NAMESPACE, KEY).map_or(0, |value| value.revision)
}

/// Replaces the layout, unless it has changed since the revision `expected`.
pub fn replace(expected: u64, layout: &Layout) -> serde_json::Result<Command> {
    let (namespace, key) = (NAMESPACE.to_owned(), KEY.to_owned());
    Ok(Command::Put { namespace, key, expected: Some(expected), value: Some(serde_json::to_string(layout)?) })
}

fn unavailable(reason: impl ToString) -> WriteError {
    WriteError::new(ErrorClass::Unavailable, reason.to_string())
}

/// Requests a change. Returns once this process sees it as pending or complete.
pub async fn request(
    discovery: &Discovery,
    client: &ClusterClient,
    change: &LayoutChange,
    delay: Duration,
) -> Result<(), WriteError> {
    discovery.check_admitted().map_err(unavailable)?;
    let (deadline, mut states) = (Instant::now() + PATIENCE, discovery.watch());
    loop {
        let state = states.borrow_and_update().clone();
        let known = of(&state).map_err(unavailable)?;
        let next =
            known.requested(change, delay).map_err(|why| WriteError::new(ErrorClass::BadRequest, why))?;
        if next == known {
            return Ok(());
        }
        let command = replace(revision(&state), &next).map_err(unavailable)?;
        match client.propose(&discovery.addresses(), &command, ATTEMPT_PATIENCE).await {
            Ok(revision) => {
                let _ =
                    timeout_at(deadline, states.wait_for(|state| state.revision >= revision)).await.map(drop);
                return Ok(());
            }
            Err(error) if Instant::now() >= deadline => return Err(unavailable(error)),
            // Most likely a conflict, which a newer state resolves.
            Err(_) => drop(timeout(BACKOFF, states.changed()).await),
        }
    }
}
