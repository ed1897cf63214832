//! Hides the samples that `retention_series` has expired, whether or not the compactor has deleted them yet.

use std::{
    hash::{BuildHasher, RandomState},
    sync::{Arc, LazyLock},
};

use sextant_limits::{RetentionRules, TenantNaming};
use sextant_model::Matcher;
use sextant_proto::SelectRequest;
use sextant_storage::{BlockMeta, Tombstone, TombstoneId};

static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

/// A tenant's rules at the time of one query.
#[derive(Clone, Default)]
pub(super) struct Expiry {
    pub keys: Arc<TenantNaming>,
    /// The period of series that match no rule.
    pub default_ms: Option<i64>,
    pub now_ms: i64,
}

impl Expiry {
    fn rules(&self) -> &RetentionRules {
        &self.keys.retention_series
    }

    fn cutoff(&self, period_ms: Option<i64>) -> i64 {
        period_ms.map_or(i64::MIN, |ms| self.now_ms.saturating_sub(ms))
    }

    /// All earlier samples have expired.
    pub fn retained_from(&self) -> i64 {
        self.cutoff(self.rules().longest_ms(self.default_ms))
    }

    /// The series whose samples begin later than that, and when.
    pub fn cutoffs(&self) -> impl Iterator<Item = (&[Vec<Matcher>], i64)> {
        self.rules().shorter(self.default_ms).map(|(selectors, ms)| (selectors, self.cutoff(Some(ms))))
    }

    /// Tombstones that are in no manifest. Readers cache a tombstone's series by its id, so that depends only on the selectors.
    pub fn tombstones(&self, block: &BlockMeta) -> impl Iterator<Item = Arc<Tombstone>> {
        self.cutoffs().filter(|(_, cutoff)| block.min_t < *cutoff).map(|(selectors, cutoff)| {
            let (id, selectors) =
                (TombstoneId(u128::from(HASHER.hash_one(selectors)).into()), selectors.to_vec());
            Arc::new(Tombstone {
                id,
                selectors,
                start: i64::MIN,
                end: cutoff - 1,
                shards: Default::default(),
                version: 0,
            })
        })
    }

    /// Requests for the unexpired part of `whole`. No two have a series in common.
    pub fn split(&self, whole: &SelectRequest) -> Vec<SelectRequest> {
        let mut parts = Vec::new();
        for (selectors, period_ms) in self.rules().periods(self.default_ms) {
            let start = whole.start.max(self.cutoff(period_ms));
            for selector in selectors.iter().filter(|_| start <= whole.end) {
                parts.push(SelectRequest {
                    matchers: [&whole.matchers[..], selector].concat(),
                    start,
                    ..whole.clone()
                });
            }
        }
        parts
    }
}
