//! Routes metric metadata to shards and skips what they already have.
//!
//! Remote write 2.0 repeats metadata with every series of every request. A per-tenant cache holds hashes of what each
//! shard has accepted in its current epoch, and metadata is resent when a shard starts a new epoch. Targets may
//! describe a family differently. All descriptions of a family go to one shard, which keeps the newest
//! [`sextant_model::DESCRIPTIONS_MAX`] for each [`Author`].

use hashbrown::HashMap;
use parking_lot::RwLock;
use sextant_model::{
    MetadataTable, MetricMetadata, MetricType, Scope, ScopeEntry, ScopedTenant, place::Part,
};
use xxhash_rust::xxh3::Xxh3;

use crate::{
    Distributor,
    canonical::shard_at,
    identity::Epochs,
    rows::{RowMetadata, Rows},
};

/// Maximum entries per tenant, 40 bytes each. When full, the cache is cleared and everything is resent.
const REMEMBERED_MAX: usize = 100_000;

/// What a distributor remembers of a tenant's metadata.
#[derive(Debug, Default)]
pub(crate) struct MetadataMemory {
    /// What the shards have: maps a hash of family, owner and content to shard and epoch.
    sent: RwLock<HashMap<u128, (u32, u64)>>,
    /// Maps a hash of a family to that of its common description.
    common: RwLock<HashMap<u64, u128>>,
}

/// Whose descriptions a request has.
#[derive(Debug)]
pub(crate) enum Author {
    /// No reader has a scope, or some member cannot read owners yet.
    Tenant,
    /// A writer that has only namespaces, with the text of its scope.
    Team(String),
    /// An agent or a collector. Most families are described alike everywhere, so the first description is common to all. One that
    /// differs belongs to the namespace of its series.
    Shared,
}

impl Distributor {
    pub(crate) fn author(&self, tenant: &ScopedTenant) -> Author {
        if !self.has_scoped_readers(tenant) {
            return Author::Tenant;
        }
        let team = tenant.scope().filter(|scope| scope.entries().iter().all(|e| e.namespace.is_some()));
        team.map_or(Author::Shared, |scope| Author::Team(scope.owned().to_string()))
    }
}

/// The text of the scope that is a series' namespace.
fn place<'a>(label: impl Fn(&str) -> Option<&'a str>) -> Option<String> {
    let [cluster, namespace] = [Part::Cluster, Part::Namespace].map(|part| part.own(&label));
    Some(Scope::from_entries(vec![ScopeEntry::new(cluster, Some(namespace?)).ok()?])?.to_string())
}

impl MetadataMemory {
    fn knows(&self, key: u128, epochs: &Epochs) -> bool {
        let known = self.sent.read().get(&key).copied();
        known.is_some_and(|(shard, epoch)| epochs.get(shard as usize) == Some(&epoch))
    }

    fn is_common(&self, family: u64, key: u128) -> bool {
        let mut common = self.common.write();
        if common.len() >= REMEMBERED_MAX {
            common.clear();
        }
        *common.entry(family).or_insert(key) == key
    }

    /// Records the metadata that a shard has accepted.
    pub(crate) fn record(&self, keys: impl Iterator<Item = u128>, shard: u32, epoch: u64) {
        let mut known = self.sent.write();
        if known.len() >= REMEMBERED_MAX {
            known.clear();
        }
        known.extend(keys.map(|k| (k, (shard, epoch))));
    }
}

/// Adds a family's metadata to a request's rows, unless its shard or the request already has it. `label` looks up a label of the series
/// that it came with. Returns whether the result depends on that.
pub(crate) fn push<'a>(
    memory: &MetadataMemory,
    (tenant, author): (&str, &Author),
    epochs: &Epochs,
    family: &[u8],
    (metric_type, help, unit): (MetricType, &[u8], &[u8]),
    label: impl Fn(&str) -> Option<&'a str>,
    rows: &mut Rows,
) -> bool {
    if family.is_empty() || epochs.is_empty() {
        return false;
    }
    let family = base_name(family, metric_type);
    let key_of = |owner: Option<&str>| {
        let mut hash = Xxh3::new();
        for part in [family, &[metric_type as u8], help, unit] {
            hash.update(&(part.len() as u64).to_le_bytes());
            hash.update(part);
        }
        hash.update(owner.unwrap_or("").as_bytes());
        hash.digest128()
    };
    let team = if let Author::Team(scope) = author { Some(scope.as_str()) } else { None };
    let key = key_of(team);
    if memory.knows(key, epochs) {
        return false;
    }
    let mut hash = Xxh3::new();
    hash.update(tenant.as_bytes());
    hash.update(&[0xfd]);
    hash.update(family);
    let differs = matches!(author, Author::Shared) && !memory.is_common(hash.digest(), key);
    let namespace = if differs { place(label) } else { None };
    let (owner, key) = namespace.as_deref().map_or((team, key), |own| (Some(own), key_of(Some(own))));
    if differs && memory.knows(key, epochs) || !rows.metadata_seen.insert(key) {
        return differs;
    }
    let text = |b: &[u8]| String::from_utf8_lossy(b).into_owned();
    // A sender must not name an owner itself.
    let mut family = text(family).replace(MetadataTable::OWNER_MARK, "\u{fffd}");
    family.extend(owner.map(|owner| format!("{}{owner}", MetadataTable::OWNER_MARK)));
    rows.text_bytes += family.len() + help.len() + unit.len();
    let shard = shard_at((hash.digest() >> 32) as u32, epochs.len() as u32);
    let metadata = MetricMetadata { metric_type, help: text(help), unit: text(unit) };
    rows.metadata.push(RowMetadata { family, metadata, shard, key });
    differs
}

/// The families that a series with this name may belong to.
pub(crate) fn families_of(name: &[u8]) -> [&[u8]; 3] {
    [name, base_name(name, MetricType::Histogram), base_name(name, MetricType::GaugeHistogram)]
}

/// The family name of a classic histogram or summary series. Remote write 2.0 attaches the metadata to each series.
fn base_name(name: &[u8], metric_type: MetricType) -> &[u8] {
    let suffixes: &[&[u8]] = match metric_type {
        MetricType::Histogram => &[b"_bucket", b"_count", b"_sum"],
        MetricType::GaugeHistogram => &[b"_bucket", b"_gcount", b"_gsum"],
        MetricType::Summary => &[b"_count", b"_sum"],
        _ => &[],
    };
    let base = suffixes.iter().find_map(|s| name.strip_suffix(*s));
    base.filter(|b| !b.is_empty()).unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_family_is_sent_once_an_epoch() {
        let memory = MetadataMemory::default();
        let mut rows = Rows::default();
        let push_all = |rows: &mut Rows, epoch: u64| {
            rows.clear();
            for name in ["h_bucket", "h_sum", "h_count"] {
                let content = (MetricType::Histogram, &b"help"[..], &b"s"[..]);
                push(&memory, ("t", &Author::Tenant), &[epoch], name.as_bytes(), content, |_| None, rows);
            }
            let keys: Vec<u128> = rows.metadata.iter().map(|m| m.key).collect();
            memory.record(keys.into_iter(), 0, epoch);
            rows.metadata.len()
        };
        assert_eq!(push_all(&mut rows, 1), 1);
        assert_eq!(rows.metadata[0].family, "h");
        assert_eq!(push_all(&mut rows, 1), 0);
        assert_eq!(push_all(&mut rows, 2), 1);
    }

    #[test]
    fn each_description_of_a_family_is_sent_once_to_one_shard() {
        let memory = MetadataMemory::default();
        let mut rows = Rows::default();
        for (help, unit) in [("a", ""), ("b", ""), ("a", ""), ("a", "s"), ("b", "")] {
            let content = (MetricType::Gauge, help.as_bytes(), unit.as_bytes());
            push(&memory, ("t", &Author::Tenant), &[1; 16], b"m", content, |_| None, &mut rows);
        }
        let sent: Vec<_> = rows.metadata.iter().map(|m| (&*m.metadata.help, &*m.metadata.unit)).collect();
        assert_eq!(sent, [("a", ""), ("b", ""), ("a", "s")]);
        assert!(rows.metadata.iter().all(|m| m.family == "m" && m.shard == rows.metadata[0].shard));
    }
}
