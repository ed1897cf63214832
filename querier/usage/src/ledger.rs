//! A tenant's read counts in the object store. Each querier adds its own by creating the next version, which fails if another was first.

use std::collections::{BTreeMap, HashMap};

use futures::TryStreamExt;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode, path::Path};
use serde::{Deserialize, Serialize};
use sextant_model::{Glob, Scope, ScopeEntry, TenantId, clock::now_ms};
use sextant_storage::{Result, StorageError, paths};

/// A larger ledger is [trimmed](Ledger::trim).
pub(crate) const BYTES_MAX: usize = 8 << 20;
/// A monthly report reads its metrics within this time.
pub(crate) const UNUSED_AFTER_MS: i64 = 31 * 86_400_000;
const RECORD_BYTES: usize = 48;
/// Older versions stay for a few saves, so that a reader or a backup that has just listed one still finds it.
const VERSIONS_KEPT: u64 = 4;
/// The key of readers without a scope.
const UNSCOPED: &str = "";

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub count: u64,
    pub last_ms: i64,
}

impl Record {
    /// The count, or 0 if the last read is too long ago.
    pub fn count_at(self, now_ms: i64) -> u64 {
        if now_ms.saturating_sub(self.last_ms) > UNUSED_AFTER_MS { 0 } else { self.count }
    }

    fn add(&mut self, other: Self) {
        *self =
            Self { count: self.count.saturating_add(other.count), last_ms: self.last_ms.max(other.last_ms) };
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Ledger {
    /// 0 if none is stored.
    #[serde(skip)]
    pub version: u64,
    pub since_ms: i64,
    /// By the reader's scope, and then by metric name.
    reads: BTreeMap<String, BTreeMap<String, Record>>,
}

impl Ledger {
    /// The key of a reader's records.
    pub fn key(scope: Option<&Scope>) -> String {
        scope.and_then(places).map_or_else(|| UNSCOPED.to_owned(), |scope| scope.to_string())
    }

    pub fn add(&mut self, key: &str, records: impl IntoIterator<Item = (String, Record)>) {
        let names = self.reads.entry(key.to_owned()).or_default();
        records.into_iter().for_each(|(name, record)| names.entry(name).or_default().add(record));
    }

    pub fn merge(&mut self, other: &Self) {
        other.reads.iter().for_each(|(key, names)| self.add(key, names.clone()));
    }

    /// The key and the metric name of each record.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &str)> {
        self.entries_since(i64::MIN)
    }

    /// The entries that have been read since a time.
    pub fn entries_since(&self, since_ms: i64) -> impl Iterator<Item = (&str, &str)> {
        self.reads.iter().flat_map(move |(key, names)| {
            let recent = names.iter().filter(move |(_, record)| record.last_ms >= since_ms);
            recent.map(move |(name, _)| (&**key, &**name))
        })
    }

    pub fn bytes(&self) -> usize {
        self.reads
            .keys()
            .map(String::len)
            .chain(self.entries().map(|(_, name)| RECORD_BYTES + name.len()))
            .sum()
    }

    /// The reads of those whose scope may share a series with `scope`.
    pub fn within(&self, scope: Option<&Scope>) -> HashMap<&str, Record> {
        let (mut sums, scope) = (HashMap::<_, Record>::new(), scope.and_then(places));
        for (key, names) in &self.reads {
            if scope.as_ref().zip(key.parse::<Scope>().ok()).is_none_or(|(own, other)| overlap(own, &other)) {
                names.iter().for_each(|(name, record)| sums.entry(&**name).or_default().add(*record));
            }
        }
        sums
    }

    /// Keeps the records of `existing` (sorted) metrics. If those are too many, it forgets who read them, the longest idle scopes first.
    pub fn trim(&mut self, existing: &[String]) {
        self.reads
            .values_mut()
            .for_each(|names| names.retain(|name, _| existing.binary_search(name).is_ok()));
        let mut keys = Vec::from_iter(self.reads.keys().filter(|key| *key != UNSCOPED).cloned());
        keys.sort_by_cached_key(|key| self.reads[key].values().map(|record| record.last_ms).max());
        for some in keys.chunks(keys.len() / 8 + 1) {
            if self.bytes() <= BYTES_MAX / 4 * 3 {
                break;
            }
            for key in some {
                let names = self.reads.remove(key).unwrap_or_default();
                self.add(UNSCOPED, names);
            }
        }
    }

    /// The newest version, or else an empty ledger that begins at `since_ms`.
    pub async fn load(store: &dyn ObjectStore, tenant: &TenantId, since_ms: i64) -> Result<Self> {
        let Some(version) = versions(store, tenant).await?.into_iter().max() else {
            return Ok(Self { since_ms, ..Self::default() });
        };
        let path = path(tenant, version);
        let read = async { store.get(&path).await?.bytes().await };
        let bytes = read.await.map_err(|e| StorageError::store("get", path.as_ref(), e))?;
        let stored = serde_json::from_slice(&bytes).unwrap_or_else(|error| {
            tracing::warn!(%path, %error, "the read counts are corrupt; counting starts again");
            Self { since_ms: now_ms(), ..Self::default() }
        });
        Ok(Self { version, ..stored })
    }

    /// Stores the next version. Returns false if another querier may have been first.
    pub async fn store(&self, store: &dyn ObjectStore, tenant: &TenantId) -> Result<bool> {
        let own = self.version.saturating_add(1);
        let (object, text) = (path(tenant, own), serde_json::to_vec(self));
        let text = text.map_err(|e| StorageError::Invalid(e.to_string()))?;
        match store.put_opts(&object, text.into(), PutMode::Create.into()).await {
            Err(Error::AlreadyExists { .. }) => return Ok(false),
            put => put.map_err(|e| StorageError::store("put", object.as_ref(), e))?,
        };
        let versions = versions(store, tenant).await?;
        for old in versions.iter().filter(|old| own.saturating_sub(**old) >= VERSIONS_KEPT) {
            // After a failure, the next save removes it.
            let _ = store.delete(&path(tenant, *old)).await;
        }
        // A slow writer can create a version that others have already used and removed.
        Ok(versions.iter().all(|other| other.saturating_sub(own) < VERSIONS_KEPT))
    }
}

fn path(tenant: &TenantId, version: u64) -> Path {
    paths::metric_reads(tenant).join(format!("{version:020}"))
}

async fn versions(store: &dyn ObjectStore, tenant: &TenantId) -> Result<Vec<u64>> {
    let directory = paths::metric_reads(tenant);
    let listed = store.list(Some(&directory)).try_collect::<Vec<_>>().await;
    let listed = listed.map_err(|e| StorageError::store("list", directory.as_ref(), e))?;
    Ok(listed.iter().filter_map(|object| object.location.filename()?.parse().ok()).collect())
}

/// The clusters and namespaces of a scope, with those from which it is given some series.
fn places(scope: &Scope) -> Option<Scope> {
    let place = |entry: &ScopeEntry| {
        ScopeEntry::new(entry.cluster.as_ref().map(Glob::as_str), entry.namespace.as_ref().map(Glob::as_str))
            .ok()
    };
    Scope::from_entries(scope.entries().iter().chain(scope.given()).filter_map(place).collect())
}

/// Whether some cluster and namespace is in both scopes.
fn overlap(a: &Scope, b: &Scope) -> bool {
    fn ends(glob: &Glob) -> Option<(&str, &str)> {
        Some((glob.as_str().split_once('*')?.0, glob.as_str().rsplit_once('*')?.1))
    }
    let meet = |a: &Option<Glob>, b: &Option<Glob>| {
        a.as_ref().zip(b.as_ref()).is_none_or(|(a, b)| match ends(a).zip(ends(b)) {
            Some((a, b)) => {
                (a.0.starts_with(b.0) || b.0.starts_with(a.0)) && (a.1.ends_with(b.1) || b.1.ends_with(a.1))
            }
            None => a.matches(b.as_str()) || b.matches(a.as_str()),
        })
    };
    let meets = |a: &ScopeEntry| {
        b.entries().iter().any(|b| meet(&a.namespace, &b.namespace) && meet(&a.cluster, &b.cluster))
    };
    a.entries().iter().any(meets)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONCE: Record = Record { count: 1, last_ms: 1 };

    #[test]
    fn scopes_overlap_if_they_share_a_name() {
        let scopes = ["/", "/a", "/b", "/ab", "/a*", "/b*", "/*a", "/*b", "/a*a", "/*b*"]
            .map(|text| text.parse::<Scope>().unwrap());
        for (a, b) in scopes.iter().flat_map(|a| scopes.iter().map(move |b| (a, b))) {
            let shared =
                ["a", "b", "ab", "ba", "aba"].iter().any(|name| a.contains("", name) && b.contains("", name));
            assert_eq!(overlap(a, b), shared, "{a} {b}");
        }
    }

    #[test]
    fn trimming_keeps_every_read_of_an_existing_metric() {
        let (mut ledger, names) = (Ledger::default(), Vec::from_iter((0..200).map(|n| format!("{n:01000}"))));
        (0..100)
            .for_each(|team| ledger.add(&format!("/{team}"), names.iter().map(|name| (name.clone(), ONCE))));
        ledger.trim(&names[..100]);
        assert!(ledger.bytes() < BYTES_MAX);
        assert_eq!(Vec::from_iter(ledger.within(None).values().map(|record| record.count)), [100; 100]);
        assert_eq!(ledger.within(Some(&"/0".parse().unwrap())).len(), 100);
    }

    #[tokio::test]
    async fn a_writer_that_fell_behind_is_told_so() {
        let (store, tenant) = (object_store::memory::InMemory::new(), TenantId::anonymous());
        let slow = Ledger::load(&store, &tenant, 0).await.unwrap();
        for round in 1..10 {
            let mut ledger = Ledger::load(&store, &tenant, round).await.unwrap();
            ledger.add(UNSCOPED, [("up".to_owned(), ONCE)]);
            assert_eq!((ledger.since_ms, ledger.within(None)["up"].count), (1, round as u64));
            assert!(ledger.store(&store, &tenant).await.unwrap());
            assert!(!slow.store(&store, &tenant).await.unwrap());
        }
        store.put(&path(&tenant, 9), "{\"since".into()).await.unwrap();
        let restarted = Ledger::load(&store, &tenant, 0).await.unwrap();
        assert!(restarted.since_ms > 1 && restarted.store(&store, &tenant).await.unwrap());
    }
}
