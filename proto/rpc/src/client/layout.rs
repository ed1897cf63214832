//! Keeps a client from working with an outdated shard layout.
//!
//! Every shard records a layout's version before that layout is activated, and the activation then waits out [`LAYOUT_LEASE`]. So
//! a version that any shard has confirmed within the lease is at least the active one, even while the metadata is unreachable.

use std::{
    sync::atomic::{AtomicI64, Ordering},
    time::Duration,
};

use futures::{FutureExt as _, future::select_ok};
use parking_lot::Mutex;
use sextant_model::clock;
use sextant_shard::{RowsAhead, ShardClient as _, ShardError, ShardId};
use tokio::time::{Instant, sleep, timeout_at};

use super::RemoteShards;
use crate::{Method, wire};

/// How long a confirmation holds, counted from before it was requested.
pub const LAYOUT_LEASE: Duration = Duration::from_secs(1);

/// The next shard is asked too if the earlier ones have not responded after this long.
const HEDGE_AFTER: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Lease {
    until: Mutex<Option<Instant>>,
    /// The same time in Unix milliseconds. A change that this process does not know starts later.
    until_ms: AtomicI64,
    /// The shard that responded last. Locked by the one caller that renews the lease.
    renewal: tokio::sync::Mutex<u32>,
}

impl Lease {
    pub(super) fn until_ms(&self) -> i64 {
        self.until_ms.load(Ordering::Acquire)
    }
}

impl RemoteShards {
    /// Raises the layout version that a shard has recorded to at least `version`. Returns the recorded one, and the tenants that
    /// have rows dated `from_ms` or later. `i64::MAX` asks for none.
    pub async fn record_layout(
        &self,
        shard: ShardId,
        version: u64,
        from_ms: i64,
    ) -> Result<(u64, Vec<RowsAhead>), ShardError> {
        let body = wire::layout::encode_request(version, from_ms);
        self.write(Method::Layout, shard, body, wire::layout::decode_recorded).await
    }

    pub(super) async fn renew_layout_lease(&self) -> Result<(), ShardError> {
        let (Some(layout), lease, called) = (&self.inner.layout, &self.inner.lease, Instant::now()) else {
            return Ok(());
        };
        let is_valid = || lease.until.lock().is_some_and(|until| called < until);
        if is_valid() {
            return Ok(());
        }
        let unavailable = |reason: &str| ShardError::Unavailable(reason.to_owned());
        let count = self.shard_count();
        if count == 0 {
            return Err(unavailable("no ingester has been discovered yet; retry the request"));
        }
        let deadline = called + self.inner.options.write_timeout;
        let silent = |_| unavailable("no shard responded in time to confirm the shard layout");
        let mut first = timeout_at(deadline, lease.renewal.lock()).await.map_err(silent)?;
        if is_valid() {
            return Ok(());
        }
        let until_ms = (clock::since_epoch() + LAYOUT_LEASE).as_millis() as i64;
        let (asked, start) = (Instant::now(), *first);
        let ask = |i: u32| async move {
            if i > 0 {
                sleep(HEDGE_AFTER * i).await;
            }
            let shard = (start + i) % count;
            self.record_layout(ShardId(shard), 0, i64::MAX).await.map(|(version, _)| (shard, version))
        };
        let answer = timeout_at(deadline, select_ok((0..count).map(|i| ask(i).boxed()))).await;
        let (shard, version) = answer.map_err(silent)??.0;
        *first = shard;
        let mut layout = layout.clone();
        if !matches!(timeout_at(deadline, layout.wait_for(|l| l.version() >= version)).await, Ok(Ok(_))) {
            return Err(unavailable(
                "the shard layout has changed, and this process has not received it yet",
            ));
        }
        lease.until_ms.store(until_ms, Ordering::Release);
        *lease.until.lock() = Some(asked + LAYOUT_LEASE);
        Ok(())
    }
}
