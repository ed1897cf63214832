//! Runs beside distributors of 0.4.0 and earlier, which know no leases and store the elected replica.
//!
//! They drop [`Record::leased_from_ms`] whenever they renew a record. While they do, only the replicas that they store get leases.

use prost::Message;

use super::election::Record;

/// How long these replicas have to send each of their targets once.
const HEAD_START_MS: i64 = 2 * 60_000;

/// The fields that we read of 0.4.0's claims and guests: the replicas that it stores besides the elected one.
#[derive(Message)]
struct Exception {
    #[prost(string, tag = "1")]
    replica: String,
    #[prost(bool, tag = "5")]
    is_admitted_guest: bool,
}

impl Record {
    pub(super) fn is_upgrading(&self, now_ms: i64) -> bool {
        self.leased_from_ms
            .is_none_or(|from_ms| (1..=2 * HEAD_START_MS).contains(&from_ms.saturating_sub(now_ms)))
    }

    pub(super) fn has_exception(&self, replica: &str) -> bool {
        let of_replica =
            |bytes: &Vec<u8>| Exception::decode(&bytes[..]).ok().filter(|one| one.replica == replica);
        self.claims.iter().any(|claim| of_replica(claim).is_some())
            || self.guests.iter().filter_map(of_replica).any(|guest| guest.is_admitted_guest)
    }

    pub(super) fn continue_upgrade(&mut self, now_ms: i64) {
        self.leased_from_ms.get_or_insert(now_ms.saturating_add(HEAD_START_MS));
        if !self.is_upgrading(now_ms) {
            self.claims.clear();
            self.guests.clear();
        }
    }
}
