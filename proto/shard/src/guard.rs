//! Conditions in front of a batch, by which a shard rejects a write that was delayed in flight. They need format version 2.
//!
//! ```text
//! u8 25 | u64 epoch | u64 layout version | the batch
//! ```
//! Integers are little-endian, and `u64::MAX` is no condition.
//!
//! From format version 4 on, the *terms* on which the batch's new series or streams are admitted may come between the two, also without
//! conditions. `sextant_shares::Terms` defines their content.
//!
//! ```text
//! u8 27 | u32 length | terms
//! ```

use bytes::Bytes;
use sextant_model::TenantId;
use sextant_proto::WriteFence;

use crate::{ShardClient, ShardError, ShardId};

const TAG: u8 = 25;
const TERMS_TAG: u8 = 27;
const ANY: u64 = u64::MAX;

/// What a shard must not have passed when it applies a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchGuard {
    /// The epoch for which a [`WriteFence`] was checked.
    pub epoch: Option<u64>,
    /// The version of the layout by which the batch was routed; see [`crate::Routes::guard`].
    pub layout: Option<u64>,
}

impl BatchGuard {
    /// Puts the conditions, if there are any, in front of a batch.
    pub fn wrap(self, batch: &Bytes) -> Bytes {
        if self == Self::default() {
            return batch.clone();
        }
        let [epoch, layout] = [self.epoch, self.layout].map(|number| number.unwrap_or(ANY).to_le_bytes());
        [&[TAG][..], &epoch[..], &layout[..], &batch[..]].concat().into()
    }

    /// Puts terms, unless they are empty, in front of a batch that has no conditions yet.
    pub fn with_terms(terms: &[u8], batch: Bytes) -> Bytes {
        if terms.is_empty() {
            return batch;
        }
        [&[TERMS_TAG][..], &(terms.len() as u32).to_le_bytes()[..], terms, &batch[..]].concat().into()
    }

    /// The inverse of [`Self::wrap`]. It skips the terms.
    pub fn split(bytes: &[u8]) -> (Self, &[u8]) {
        let (guard, _, batch) = Self::split_terms(bytes);
        (guard, batch)
    }

    /// The conditions, the terms and the batch.
    pub fn split_terms(bytes: &[u8]) -> (Self, &[u8], &[u8]) {
        let (guard, bytes) = Self::split_conditions(bytes);
        if let [TERMS_TAG, rest @ ..] = bytes
            && let Some((length, rest)) = rest.split_first_chunk()
            && let Some((terms, batch)) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)
        {
            return (guard, terms, batch);
        }
        (guard, &[], bytes)
    }

    fn split_conditions(bytes: &[u8]) -> (Self, &[u8]) {
        let number = |bytes: &[u8; 8]| Some(u64::from_le_bytes(*bytes)).filter(|number| *number != ANY);
        if let [TAG, rest @ ..] = bytes
            && let Some((epoch, rest)) = rest.split_first_chunk()
            && let Some((layout, batch)) = rest.split_first_chunk()
        {
            return (Self { epoch: number(epoch), layout: number(layout) }, batch);
        }
        (Self::default(), bytes)
    }

    /// Checks the conditions against a shard's epoch, and the layout version that it has recorded.
    pub fn check(self, epoch: u64, layout: u64) -> Result<(), ShardError> {
        if self.epoch.is_some_and(|required| required != epoch) {
            return Err(ShardError::StaleEpoch { current: epoch });
        }
        if self.layout.is_some_and(|routed| routed < layout) {
            // Not `Unavailable`, after which a client would send the same batch again.
            let reason = "the shard layout changed during the write; retry the request";
            return Err(ShardError::StaleManifest(reason.to_owned()));
        }
        Ok(())
    }
}

/// The epoch in which the shard may apply a batch that must pass `fence`.
pub async fn fenced_epoch(
    fence: &WriteFence,
    shards: &dyn ShardClient,
    tenant: &TenantId,
    shard: ShardId,
) -> Result<u64, ShardError> {
    let tenant_shards = || shards.shards_of(tenant).map(|shard| shard.0).collect();
    fence.epoch(shard.0, tenant_shards, |id| shards.epoch(ShardId(id))).await.map_err(ShardError::Unavailable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guards_round_trip_and_reject_only_what_is_outdated() {
        let batch = Bytes::from_static(b"\x01batch");
        for (epoch, layout, passes) in [
            (None, None, true),
            (Some(3), Some(7), true),
            (None, Some(8), true),
            (Some(2), None, false),
            (None, Some(6), false),
        ] {
            let guard = BatchGuard { epoch, layout };
            let wrapped = guard.wrap(&batch);
            assert_eq!(BatchGuard::split(&wrapped), (guard, &batch[..]));
            let with_terms = guard.wrap(&BatchGuard::with_terms(b"terms", batch.clone()));
            assert_eq!(BatchGuard::split_terms(&with_terms), (guard, &b"terms"[..], &batch[..]));
            assert_eq!(guard.check(3, 7).is_ok(), passes, "{guard:?}");
            for cut in (0..wrapped.len() - batch.len()).map(|len| &wrapped[..len]) {
                assert_eq!(BatchGuard::split(cut), (BatchGuard::default(), cut));
            }
        }
    }
}
