//! Tells the replicas of different pairs apart when they send the same cluster label.
//!
//! Prometheus adds an external label only to the series that lack it. So an exporter's own `cluster="search"` may arrive from several
//! pairs, which are no copies of each other. A replica that loses such an election is stored anyway if it leads a cluster that the winner
//! does not write. Many sites call their replicas alike, such as `prometheus-0` and `prometheus-1`, so names like these need more evidence.

use hashbrown::HashMap;
use parking_lot::Mutex;
use prost::Message;
use sextant_kv::Table;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    election::{FORGET_MS, Record, Verdict},
    origins::Origin,
};

/// Of one cluster. The replica that has been silent for longest makes room.
const REPLICAS_MAX: usize = 256;

/// The replicas that this distributor has seen in each of a tenant's clusters.
#[derive(Debug, Default)]
pub(super) struct Pairs(Mutex<Seen>);

#[derive(Debug, Default)]
struct Seen {
    /// The hash of each replica's name, and the time of its last write.
    replicas: HashMap<String, Vec<(u64, i64)>>,
    swept_ms: i64,
}

impl Pairs {
    /// Changes the verdicts of the origins that lost to a replica of another pair. The tenant's keys start with `prefix`.
    pub(super) fn keep_apart(
        &self,
        table: &Table,
        prefix: &str,
        origins: &[Origin],
        verdicts: &mut [Verdict],
        now_ms: i64,
    ) {
        let mut seen = self.0.lock();
        for (origin, verdict) in origins.iter().zip(&*verdicts) {
            if matches!(verdict, Verdict::Store | Verdict::Duplicate) {
                seen.add(origin, now_ms);
            }
        }
        for (origin, verdict) in origins.iter().zip(verdicts) {
            if *verdict == Verdict::Duplicate && seen.is_of_other_pair(table, prefix, origin, origins, now_ms)
            {
                *verdict = Verdict::Store;
            }
        }
    }
}

impl Seen {
    fn add(&mut self, origin: &Origin, now_ms: i64) {
        if now_ms.abs_diff(self.swept_ms) >= 60_000 {
            self.swept_ms = now_ms;
            self.replicas.retain(|_, replicas| {
                replicas.retain(|(_, seen_ms)| now_ms.saturating_sub(*seen_ms) < FORGET_MS);
                !replicas.is_empty()
            });
        }
        let name = xxh3_64(origin.replica.as_bytes());
        let replicas = self.replicas.entry_ref(origin.cluster.as_str()).or_default();
        replicas.retain(|(known, _)| *known != name);
        if replicas.len() == REPLICAS_MAX {
            replicas.remove(0);
        }
        replicas.push((name, now_ms));
    }

    fn names(&self, cluster: &str) -> impl Iterator<Item = u64> {
        self.replicas.get(cluster).into_iter().flatten().map(|(name, _)| *name)
    }

    fn is_of_other_pair(
        &self,
        table: &Table,
        prefix: &str,
        loser: &Origin,
        request: &[Origin],
        now_ms: i64,
    ) -> bool {
        let record = table.get(&format!("{prefix}{}", loser.cluster));
        let Some(winner) = record.and_then(|value| Record::read(value, now_ms)) else { return false };
        // A record starts with its replica, so a standby's request decodes no others.
        let identify = |replica: &str| {
            let record = Record { replica: replica.to_owned(), ..Record::default() };
            (xxh3_64(replica.as_bytes()), record.encode_to_vec())
        };
        let [(own, own_record), (rival, rival_record)] = [&*loser.replica, &*winner.replica].map(identify);
        let has = |cluster: &str, name| self.names(cluster).any(|known| known == name);
        let others = || {
            let all = table.scan(prefix).map(|(key, value)| (&key[prefix.len()..], value));
            all.filter(|(cluster, _)| *cluster != loser.cluster)
        };
        let mut own_clusters = others()
            .filter(|(cluster, value)| value.starts_with(&own_record) && !has(cluster, rival))
            .filter(|(_, value)| Record::read(value, now_ms).is_some())
            .map(|(cluster, _)| cluster)
            .peekable();
        if own_clusters.peek().is_none() {
            return false;
        }
        if stem(&loser.replica).zip(stem(&winner.replica)).is_some_and(|(own, rival)| own != rival) {
            return true;
        }
        // Two sites that have each lost one of two common names look the same so far. They have no third name, and no request for both.
        let has_third = |cluster: &str| self.names(cluster).any(|name| name != own && name != rival);
        let is_requested =
            |cluster: &str| request.iter().any(|o| o.cluster == cluster && o.replica == loser.replica);
        let is_evident = own_clusters.any(|cluster| has_third(cluster) || is_requested(cluster));
        others().any(|(cluster, value)| {
            let is_rivals = value.starts_with(&rival_record) || has(cluster, rival);
            is_rivals
                && !value.starts_with(&own_record)
                && !has(cluster, own)
                && (is_evident || has_third(cluster))
        })
    }
}

/// What the replicas of a pair have in common: a name without its last word or its ordinal.
fn stem(replica: &str) -> Option<&str> {
    match replica.rsplit_once(['-', '_', '.']) {
        Some((stem, _)) => Some(stem),
        None => Some(replica.trim_end_matches(|c: char| c.is_ascii_digit())).filter(|stem| *stem != replica),
    }
}
