//! The shards that a query with a partial result did without.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use sextant_proto::{ShardError, ShardId};

/// Timeout for a shard if partial results are allowed.
const PARTIAL_PATIENCE: Duration = Duration::from_secs(5);

/// Shards that did not respond, with the reason.
#[derive(Debug, Default)]
pub struct MissingShards(Mutex<BTreeMap<u32, String>>);

impl MissingShards {
    /// Returns one warning per missing shard.
    pub fn warnings(&self) -> Vec<String> {
        let warning = |(shard, why): (&u32, &String)| {
            format!("partial result: recent data of shard {shard} is missing: {why}")
        };
        self.0.lock().iter().map(warning).collect()
    }

    /// Awaits a response, and records the shards as missing if it is unavailable or times out. Other errors are
    /// returned.
    pub(super) async fn tolerate<T>(
        &self,
        shards: impl IntoIterator<Item = ShardId>,
        asked: impl Future<Output = Result<T, ShardError>>,
    ) -> Result<Option<T>, ShardError> {
        let why = match tokio::time::timeout(PARTIAL_PATIENCE, asked).await {
            Ok(Ok(answer)) => return Ok(Some(answer)),
            Ok(Err(ShardError::Unavailable(why))) => why,
            Ok(Err(e)) => return Err(e),
            Err(_) => format!("no response within {PARTIAL_PATIENCE:?}"),
        };
        self.0.lock().extend(shards.into_iter().map(|shard| (shard.0, why.clone())));
        Ok(None)
    }
}
