//! Admits writes to the head, slowing only the tenant and signal that fill it.
//!
//! Lines arrive faster than blocks are written, so a partition buffers two flushes: one being written and one filling. If its flushes
//! fail it may grow further, because the object store can be down for long.

use std::{sync::atomic::Ordering, time::Duration};

use sextant_runtime::memory::Reservation;
use sextant_shard::{ShardError, WriteBatchView};
use sextant_tables::Signal;
use tokio::time::{Instant, timeout_at};

use super::Flusher;
use crate::head::signal_of;
use crate::shard::Shard;

/// A partition may hold this many times the free memory. One alone stops at 80% of the limit, which leaves room for the others.
const FREE_MEMORY_FACTOR: usize = 4;

/// Batches below this size may use more: 92% of the memory, and a third flush. Shippers that send in bulk can retry for long, but SDKs
/// that send a few lines give up within seconds.
const SMALL_BYTES: usize = 128 << 10;
const SMALL_FREE_MEMORY_FACTOR: usize = 12;

/// Smaller batches of samples are cheap to resend, so they are rejected instead of waiting.
const WAITING_BYTES_MIN: usize = 64 << 10;

/// While delta totals are over the limit, one batch passes this often: totals expire by the clocks of new batches.
const DELTA_PROBE_INTERVAL: Duration = Duration::from_secs(120);

/// What one tenant and signal hold in a shard.
#[derive(Default)]
struct Usage {
    memory: usize,
    unflushed: usize,
    is_failing: bool,
}

fn usage(shard: &Shard, key: &str) -> Usage {
    let mut usage = Usage::default();
    for generation in shard.head().after(0) {
        let Some(partition) = generation.partition(key) else { continue };
        usage.memory += partition.memory();
        if generation.released().is_none() && !partition.is_flushed() {
            usage.unflushed += partition.buffered();
            usage.is_failing |= partition.failed.load(Ordering::Acquire);
        }
    }
    usage
}

impl Flusher {
    /// Waits until a partition has room for a batch of `bytes` that starts with `batch`. The result is held until the batch is applied.
    pub(crate) async fn admit(
        &self,
        shard: &Shard,
        key: &str,
        batch: &[u8],
        bytes: usize,
    ) -> Result<Reservation, ShardError> {
        self.admit_deltas(shard, batch)?;
        let deadline = Instant::now() + self.config.flush_wait_max;
        let may_wait = signal_of(batch) != Signal::Metrics || bytes >= WAITING_BYTES_MIN;
        // Followers skip admission, so that the proposal fails with the leader's address.
        while shard.group.is_leader() {
            // Created before the check, so that progress in between is not missed.
            let progress = self.progress.notified();
            let own = usage(shard, key);
            let Some(reason) = self.overload(shard, key, &own, bytes) else { break };
            self.shards.all().iter().for_each(|s| s.wake.notify_one());
            if !may_wait || own.is_failing || timeout_at(deadline, progress).await.is_err() {
                return Err(ShardError::Overloaded(reason));
            }
        }
        let admitted = shard.in_flight.reservation();
        admitted.try_grow(bytes).map_err(|e| ShardError::Overloaded(e.to_string()))?;
        Ok(admitted)
    }

    /// Bounds the running totals of delta series, which no flush frees.
    fn admit_deltas(&self, shard: &Shard, batch: &[u8]) -> Result<(), ShardError> {
        let (shards, max) = self.memory_scope(shard);
        let state: usize = shards.iter().map(|s| s.head().state_memory()).sum();
        if state <= max || !WriteBatchView::has_deltas(batch) {
            return Ok(());
        }
        let mut probed = shard.delta_probe.lock();
        if probed.elapsed() >= DELTA_PROBE_INTERVAL {
            *probed = Instant::now();
            return Ok(());
        }
        Err(ShardError::Overloaded(format!(
            "the totals of delta series take {state} bytes of memory, the limit is {max} (ingester.head_memory_max, \
             within --memory-limit); send fewer delta series or raise the limit"
        )))
    }

    fn overload(&self, shard: &Shard, key: &str, own: &Usage, bytes: usize) -> Option<String> {
        let is_small = bytes < SMALL_BYTES.min(self.config.flush_log_bytes / 16);
        let (factor, flushes) =
            if is_small { (SMALL_FREE_MEMORY_FACTOR, 3) } else { (FREE_MEMORY_FACTOR, 2) };
        let (shards, max) = self.memory_scope(shard);
        let memory: usize = shards.iter().map(|s| s.head().memory_estimate() + s.in_flight.used()).sum();
        let is_short = |held: usize| held / factor >= max.saturating_sub(memory);
        // Checkpoint state survives flushes and expires only as new batches arrive, so it must not block writes by itself.
        let flushable = || memory.saturating_sub(shards.iter().map(|s| s.head().state_memory()).sum());
        if is_short(memory)
            && is_short(shards.iter().map(|s| usage(s, key).memory).sum())
            && flushable() > max / 4
        {
            return Some(format!(
                "recent data takes {memory} bytes of memory, the limit is {max} (ingester.head_memory_max, within \
                 --memory-limit); retry after the next flush"
            ));
        }
        let (unflushed, max) = (own.unflushed, self.config.flush_log_bytes.saturating_mul(flushes).max(1));
        (unflushed >= max && !own.is_failing).then(|| {
            format!("{unflushed} bytes of lines or rows wait for a flush, the limit is {max} ({flushes} times ingester.flush_log_size)")
        })
    }

    /// Ends an admission, and starts a flush at once if the batch filled its partition.
    pub(crate) fn applied(&self, shard: &Shard, key: &str, admitted: Reservation) {
        let is_large = admitted.bytes() >= WAITING_BYTES_MIN;
        drop(admitted);
        if is_large {
            self.progress.notify_waiters();
        }
        if shard.head().active().partition(key).is_some_and(|p| self.is_full(&p)) {
            shard.wake.notify_one();
        }
    }
}
