//! A cluster's election, and the timeouts.
//!
//! `/ha/TENANT/CLUSTER` holds a [`Record`]. It counts against `ha_max_clusters`, and decides about the targets that have no lease.

use bytes::Bytes;
use prost::Message;
use sextant_limits::TenantLimits;
use sextant_model::TenantId;

use super::{gaps::Standing, origins::Origin};

/// The start of the keys of all HA elections in the key-value store.
pub const HA_PREFIX: &str = "/ha/";
/// A cluster or a target is forgotten this long after its failover timeout.
pub(super) const FORGET_MS: i64 = 30 * 60_000;
/// The longest name of a cluster or a replica.
pub(super) const NAME_BYTES_MAX: usize = 1024;

/// The elected replica of a cluster. Times are Unix milliseconds.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Record {
    #[prost(string, tag = "1")]
    pub replica: String,
    #[prost(int64, tag = "2")]
    pub elected_ms: i64,
    /// When the replica last wrote, up to the update timeout.
    #[prost(int64, tag = "3")]
    pub seen_ms: i64,
    #[prost(int64, tag = "4")]
    pub forget_ms: i64,
    /// Always written as 0, and never read. Without it, a distributor of 0.5.0 would give no lease to a standby during a rolling
    /// upgrade. Stored records may also have the tags 5 to 9, which must not be reused.
    #[prost(int64, optional, tag = "10")]
    pub leased_from_ms: Option<i64>,
    #[prost(bool, tag = "11")]
    pub has_failed_over: bool,
}

impl Record {
    /// `None` if the cluster is forgotten.
    pub(super) fn read(value: &Bytes, now_ms: i64) -> Option<Self> {
        Self::decode(&value[..]).ok().filter(|record| now_ms < record.forget_ms)
    }

    pub(super) fn passed_to(&self, replica: &str, now_ms: i64) -> Self {
        Self { replica: replica.to_owned(), elected_ms: now_ms, has_failed_over: true, ..self.clone() }
    }

    /// The standing of a replica with a target that has no lease.
    pub(super) fn standing(&self, replica: &str) -> Standing {
        Standing {
            is_holder: self.replica == replica,
            handed_over_ms: self.has_failed_over.then_some(self.elected_ms),
            resumed_ms: Some(self.elected_ms),
            holder_newest_ms: Some(self.seen_ms),
            ..Standing::default()
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Timeouts {
    pub failover_ms: i64,
    pub update_ms: i64,
}

impl Timeouts {
    pub(super) fn of(limits: &TenantLimits) -> Self {
        let failover_ms = limits.ha_tracker_failover_timeout.get_ms().unwrap_or(0);
        Self {
            failover_ms,
            update_ms: limits.ha_tracker_update_timeout.get_ms().unwrap_or(0).min(failover_ms),
        }
    }

    /// The silence that ends the lease of a replica whose requests are `pause_ms` apart.
    pub(super) fn after_pause_ms(self, pause_ms: i64) -> i64 {
        self.failover_ms.max(pause_ms.saturating_add(self.update_ms))
    }

    /// The silence after which a failover is likely, so that a standby should keep its samples itself.
    pub(super) fn overdue_ms(self, pause_ms: i64) -> i64 {
        (self.failover_ms / 2).max(pause_ms.saturating_add(self.update_ms / 2))
    }

    /// Near the end of its lease, a holder's progress cannot wait for the next commit of notes.
    pub(super) fn need_of_holder(self, silence_ms: i64, pause_ms: Option<i64>) -> Need {
        match self.after_pause_ms(pause_ms.unwrap_or(0)) - silence_ms {
            ..=0 => Need::Confirmation,
            left_ms if left_ms <= self.update_ms / 2 => Need::Renewal,
            _ => Need::Nothing,
        }
    }

    /// If the holder is overdue and the store is the cause, the standby's samples may be needed.
    pub(super) fn need_of_standby(self, silence_ms: i64, pause_ms: Option<i64>) -> Need {
        if silence_ms < self.update_ms.max(pause_ms.unwrap_or(0)) { Need::Nothing } else { Need::Reading }
    }
}

/// A time far ahead counts as old, or a wrong clock would block the failover.
pub(super) fn age_ms(time_ms: i64, now_ms: i64) -> i64 {
    now_ms.saturating_sub(time_ms).saturating_abs()
}

/// The start of a tenant's keys.
pub(super) fn prefix(tenant: &TenantId) -> String {
    format!("{HA_PREFIX}{tenant}/")
}

/// Why the samples of an origin are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rejection {
    TooManyClusters,
    NameTooLong,
}

impl Rejection {
    /// The error for the client.
    pub(super) fn reason(self, origin: &Origin, limits: &TenantLimits) -> String {
        match self {
            Self::TooManyClusters => format!(
                "limit ha_max_clusters ({}) exceeded by {}; raise it with limits key ha_max_clusters",
                limits.ha_max_clusters,
                origin.show(limits)
            ),
            Self::NameTooLong => format!(
                "the name of an HA cluster or replica exceeds {NAME_BYTES_MAX} bytes: {}",
                origin.show(limits)
            ),
        }
    }
}

/// What a plan needs from the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    #[default]
    Nothing,
    /// The decisions hold even if the writes fail.
    Renewal,
    /// The decisions hold only if the records are current.
    Reading,
    /// The decisions hold only if the records are current and the writes succeed.
    Confirmation,
}
