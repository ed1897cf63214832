//! Deletes all of a tenant's rows of a signal (ADR 24).
//!
//! The entry drops the partition from every generation, and seals an empty one in its place. The flush of that one empties the manifest,
//! so a deletion that is in the WAL completes after a crash or a change of leader. Once it is released, readers of an older manifest get
//! [`sextant_shard::ShardError::StaleManifest`].
//!
//! ```text
//! 8 delete signal   u128 id, i64 clock, the partition's key
//! ```

use std::sync::atomic::Ordering;

use bytes::Bytes;
use sextant_model::{Matcher, TenantId};
use sextant_shard::{DeleteOutcome, DeleteRequest, SignalDeletion};
use sextant_tables::Signal;

use super::{Applied, Generation, Head, bits::array, carry::TenantCarry, partition_key, split_key};

const TAG: u8 = 8;

pub(crate) fn encode_delete_signal(deletion: &SignalDeletion) -> Bytes {
    let key = partition_key(deletion.tenant.as_str(), deletion.signal);
    [&[TAG][..], &deletion.id.to_le_bytes(), &deletion.now_ms.to_le_bytes(), key.as_bytes()].concat().into()
}

/// Returns `None` for another payload, and for an unknown signal.
pub(super) fn decode_delete_signal(payload: &[u8]) -> Option<SignalDeletion> {
    let rest = &mut payload.strip_prefix(&[TAG])?;
    let (id, now_ms) = (u128::from_le_bytes(array(rest)?), i64::from_le_bytes(array(rest)?));
    let (tenant, signal) = split_key(std::str::from_utf8(rest).ok()?)?;
    Some(SignalDeletion { tenant: TenantId::new(tenant).ok()?, signal, id, now_ms })
}

impl Head {
    pub(super) fn delete_signal(&self, position: u64, index: u64, deletion: SignalDeletion) -> Applied {
        let SignalDeletion { tenant, signal, id, now_ms } = deletion;
        let key = partition_key(tenant.as_str(), signal);
        let applied = Applied::Deleted(Ok(DeleteOutcome { position, pending: position }));
        {
            let carry = &mut self.writer.lock().carry;
            if carry.recent.contains(id) {
                return applied;
            }
            carry.recent.insert(id, now_ms);
            if let Signal::Table(_) = signal {
                carry.rows.forget(&key, id);
            }
            if !super::old_formats::lacks_volume(self.format()) {
                carry.volume.of(tenant.as_str()).delete(now_ms);
            }
            *carry.tenant(&key) = TenantCarry { salt: id, touched_ms: now_ms, ..TenantCarry::default() };
        }
        self.journal.lock().record(&key, position, (i64::MIN, i64::MAX));
        // A checkpoint may count rows as flushed that this entry dropped before their flush. They are not missing from the bucket.
        self.dropped.write().remove(&key);
        // An earlier deletion stays, because its caller waits for it.
        self.after(0).iter().filter(|g| g.deletion().is_none()).for_each(|g| g.remove(&key));
        let active = self.active();
        active.add_tenant(tenant.clone(), signal, position);
        if let Some(partition) = active.partition(&key) {
            partition.deletes.store(true, Ordering::Release);
        }
        // No label has an empty name, so this matches every line that is remembered as a duplicate.
        let selectors = vec![vec![Matcher::equal("", "")]];
        let lines = signal == Signal::Logs;
        let all = DeleteRequest { tenant, id, now_ms, lines, selectors, start: i64::MIN, end: i64::MAX };
        self.seal(position, index, Some(&key), Some(&all));
        applied
    }

    /// Called when a generation is released. Unlike rows, a deletion is not kept for readers of older manifests.
    pub(super) fn finish_deletion(&self, generation: &Generation, end: u64) {
        if let Some(deletion) = generation.deletion() {
            // A result that was cached since the entry has the rows of the blocks.
            self.journal.lock().record(&deletion.key, self.position(), (i64::MIN, i64::MAX));
            self.dropped.write().insert(deletion.key.clone(), end);
            generation.remove(&deletion.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;

    #[test]
    fn entries_round_trip_and_damaged_ones_do_not_panic() {
        let mut random = StdRng::seed_from_u64(1);
        for signal in Signal::all() {
            let tenant = TenantId::new("a").unwrap();
            let deletion = SignalDeletion { tenant, signal, id: random.random(), now_ms: random.random() };
            let mut entry = encode_delete_signal(&deletion).to_vec();
            assert_eq!(decode_delete_signal(&entry), Some(deletion));
            assert!((0..=25).all(|len| decode_delete_signal(&entry[..len]).is_none()));
            assert_eq!(decode_delete_signal(&[&entry[..], b"/unknown"].concat()), None);
            for _ in 0..100 {
                let at = random.random_range(1..entry.len());
                entry[at] = random.random();
                let _ = decode_delete_signal(&entry);
            }
        }
    }
}
