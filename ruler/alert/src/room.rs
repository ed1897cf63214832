//! A team's share of `max_alerting_state_bytes`.

use sextant_kv::{STORE_BYTES_MAX, Table};
use sextant_model::TenantId;
use sextant_teams::shares;

/// A tenant cannot use more than this for entries of every priority, whatever its limit is.
const USABLE_BYTES: u64 = STORE_BYTES_MAX / 4 * 3;

/// The limit for one write.
#[derive(Clone, Copy, Debug)]
pub struct ByteShare {
    /// For [`sextant_kv::Transaction::limit_growth`].
    pub max: u64,
    limit: u64,
}

impl ByteShare {
    /// For about `added` bytes of `team`, which is empty for the tenant's own. `held` sums up the team's entries of the same kind.
    pub fn new(
        table: &Table,
        tenant: &TenantId,
        limit: u64,
        team: &str,
        added: usize,
        held: impl FnOnce() -> usize,
    ) -> Self {
        let usable = if limit == 0 { USABLE_BYTES } else { limit.min(USABLE_BYTES) };
        let is_crowded = || {
            let own = table.scopes().find(|(scope, _)| *scope == tenant.as_str());
            let used = own.map_or(0, |(_, bytes)| bytes) + added as u64;
            used > shares::bytes_max(usable, used) / 4 * 3
        };
        match !team.is_empty() && is_crowded() {
            true => Self { max: shares::bytes_max(usable, (held() + added) as u64), limit },
            false => Self { max: limit, limit },
        }
    }

    /// Puts the configured limit into the store's error.
    pub fn explain(&self, reason: &str) -> String {
        let name = |max| format!("limit max_alerting_state_bytes ({max})");
        match self.max == self.limit {
            true => reason.to_owned(),
            false => reason.replace(&name(self.max), &format!("the team's share of {}", name(self.limit))),
        }
    }
}
