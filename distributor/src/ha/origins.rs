//! Groups a request's rows by cluster and replica, without parsing the labels of every known series.
//!
//! Each entry of the series cache gets a *tag*, the hash of its cluster and replica. A request parses one series per distinct tag.

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use parking_lot::RwLock;
use sextant_proto::{TenantLimits, WriteRequest};

use super::origin_of;
use crate::{
    canonical::show_pairs,
    identity::{Form, KeyedHash},
    memory::{CacheReservation, IngestMemory},
    rows::{LabelForm, NO_ENTRY, REFUSED},
    workspace::Workspace,
};

/// The tag of an entry that has not been parsed.
const UNKNOWN: u64 = 0;
/// The tag of a series that lacks one of the labels.
const NO_ORIGIN: u64 = 1;

/// A replica of a cluster.
#[derive(Debug)]
pub(crate) struct Origin {
    pub cluster: String,
    pub replica: String,
}

impl Origin {
    /// Formats it as labels.
    pub(super) fn show(&self, limits: &TenantLimits) -> String {
        let pairs = [(&limits.ha_cluster_label, &self.cluster), (&limits.ha_replica_label, &self.replica)];
        show_pairs(&pairs.map(|(name, value)| (name.as_bytes(), value.as_bytes())).to_vec())
    }
}

#[derive(Debug, Default)]
struct Tags {
    /// The generation of the series cache whose entries index `of_entry`.
    generation: u64,
    of_entry: Vec<u64>,
    reservation: Option<CacheReservation>,
}

/// The tags of one tenant.
#[derive(Debug, Default)]
pub(super) struct OriginCache(RwLock<Tags>);

fn tag_of(cluster: &[u8], replica: &[u8]) -> u64 {
    let hash = KeyedHash::of(Form::Canonical);
    (hash.hash(cluster) as u64 ^ (hash.hash(replica) >> 64) as u64).max(NO_ORIGIN + 1)
}

impl OriginCache {
    /// Returns the distinct origins, and for each row the index of its origin.
    pub(super) fn group(
        &self,
        workspace: &Workspace,
        decoded: Option<&WriteRequest>,
        limits: &TenantLimits,
        memory: &IngestMemory,
    ) -> (Vec<Origin>, Vec<Option<u32>>) {
        let rows = &workspace.rows;
        let (mut origins, mut learned) = (Vec::new(), Vec::new());
        let mut by_tag = HashMap::<u64, u32, RandomState>::default();
        let mut of_row = Vec::with_capacity(rows.series.len());
        let tags = self.0.read();
        let of_entry = if tags.generation == rows.generation { &tags.of_entry[..] } else { &[] };
        for (index, row) in rows.series.iter().enumerate() {
            // A decoded series is cached by its stored labels, which all replicas share.
            let entry = if row.form == LabelForm::Model { NO_ENTRY } else { row.raw };
            let known = of_entry.get(entry as usize).copied().unwrap_or(UNKNOWN);
            let origin = by_tag.get(&known).copied();
            if origin.is_some() || known == NO_ORIGIN || row.sent == REFUSED {
                of_row.push(origin);
                continue;
            }
            // Malformed labels are rejected later.
            let pairs = workspace.pairs(index as u32, decoded).unwrap_or_default();
            let names = origin_of(&pairs, limits);
            let tag = names.map_or(NO_ORIGIN, |(cluster, replica)| tag_of(cluster, replica));
            if known == UNKNOWN && entry != NO_ENTRY {
                learned.push((entry as usize, tag));
            }
            of_row.push(names.map(|(cluster, replica)| {
                *by_tag.entry(tag).or_insert_with(|| {
                    let [cluster, replica] =
                        [cluster, replica].map(|name| String::from_utf8_lossy(name).into_owned());
                    origins.push(Origin { cluster, replica });
                    origins.len() as u32 - 1
                })
            }));
        }
        drop(tags);
        self.learn(rows.generation, &learned, memory);
        (origins, of_row)
    }

    fn learn(&self, generation: u64, learned: &[(usize, u64)], memory: &IngestMemory) {
        let Some(len) = learned.iter().map(|(entry, _)| entry + 1).max() else { return };
        let tags = &mut *self.0.write();
        if tags.generation < generation {
            *tags = Tags { generation, ..Tags::default() };
        }
        let len = len.next_power_of_two().max(tags.of_entry.len());
        let reservation = tags.reservation.get_or_insert_with(|| memory.for_identities());
        if tags.generation == generation && reservation.resize(len * size_of::<u64>()) {
            tags.of_entry.resize(len, UNKNOWN);
            learned.iter().for_each(|&(entry, tag)| tags.of_entry[entry] = tag);
        }
    }
}
