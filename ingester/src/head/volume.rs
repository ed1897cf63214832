//! Counts a tenant's rows by signal, cluster and namespace, from format 4 on (ADR 44).
//!
//! Constraint: the counters are a function of the WAL and part of its checkpoints. Rows are counted after deduplication, so retries,
//! replays and new leaders give the same totals. Partitions refer to counters by index, so counters are removed only while no
//! partition is active.
//!
//! Format (`v` varint, `z` zigzag varint):
//! ```text
//! v tenants { text id; z deleted; v counters { 4 × text; z touched; 9 × v }; v seals { see `sealed` } }
//! ```

mod samples;
mod sealed;
mod survey;
mod tally;

use std::{collections::BTreeMap, hash::BuildHasher, sync::Arc};

use foldhash::fast::RandomState;
use hashbrown::{HashMap, HashTable};
use sextant_model::METRIC_NAME;
use sextant_shard::{
    NEW_SERIES_BASE, WriteBatchView,
    volume::{NAME_BYTES_MAX, OTHER},
};
use sextant_tables::Signal;

use self::sealed::Sealed;
pub(crate) use self::tally::Tally;
use super::{
    Head,
    bits::{self, put_varint, put_zigzag, varint, zigzag},
    matching::value_of,
};

/// Counters of a tenant in a shard. Further namespaces share one for each cluster.
const COUNTERS_MAX: usize = 20_000;
const CLUSTER_COUNTERS_MAX: usize = 5_000;
/// Room for those shared counters. Further clusters share one too.
const OVERFLOW_COUNTERS_MAX: usize = 2_000;
const COUNTER_BYTES: usize = 384;
/// A counter is published this many times after its last change. Then an idle tenant causes no more writes.
const PUBLICATIONS: u64 = 5;
const IDLE_MS_MAX: i64 = 24 * 3_600_000;

/// The labels that identify a counter. Stored rows have no reason.
pub(crate) const KEY_LABELS: [&str; 4] = ["signal", "cluster", "namespace", "reason"];
/// The end of the name of a counter's first series.
const ROWS_SUFFIX: &str = "_rows_total";
pub(crate) const BYTES: &str = "sextant_usage_bytes_total";
/// The series of the reason [`sextant_shard::volume::DROPPED`], which has no label for it.
pub(crate) const DROPPED_ROWS: &str = "sextant_usage_dropped_rows_total";

#[derive(Clone, Debug, Default)]
pub(crate) struct Counter {
    /// The values of [`KEY_LABELS`].
    key: Arc<[Box<str>; 4]>,
    /// Rows and bytes.
    pub total: [u64; 2],
    /// The total from before a pause, until it is published. Without it, `increase` would miss the first rows.
    pub base: Option<[u64; 2]>,
    publications_left: u64,
    /// Series or streams in the active partition.
    series: u64,
    /// Those of the last sealed partition. They stand in for a few publications, while the active one fills.
    sealed_series: u64,
    sealed_publications_left: u64,
    touched_ms: i64,
}

impl Counter {
    pub(crate) fn key(&self) -> [&str; 4] {
        self.key.each_ref().map(|name| &**name)
    }

    pub(crate) fn active_series(&self) -> u64 {
        self.series.max(if self.sealed_publications_left > 0 { self.sealed_series } else { 0 })
    }

    #[inline]
    fn add(&mut self, rows: u64, bytes: u64, now_ms: i64) {
        if self.publications_left == 0 {
            self.base = Some(self.total);
        }
        self.total = [self.total[0].saturating_add(rows), self.total[1].saturating_add(bytes)];
        (self.publications_left, self.touched_ms) = (PUBLICATIONS, now_ms);
    }

    fn encode(&self, out: &mut Vec<u8>) {
        self.key.iter().for_each(|name| put_text(out, name));
        put_zigzag(out, self.touched_ms);
        let state = [
            self.base.is_some().into(),
            self.publications_left,
            self.series,
            self.sealed_series,
            self.sealed_publications_left,
        ];
        self.total
            .into_iter()
            .chain(self.base.unwrap_or_default())
            .chain(state)
            .for_each(|number| put_varint(out, number));
    }

    fn decode(rest: &mut &[u8]) -> Option<Self> {
        Some(Self {
            key: Arc::new([text(rest)?, text(rest)?, text(rest)?, text(rest)?]),
            touched_ms: zigzag(rest)?,
            total: [varint(rest)?, varint(rest)?],
            base: {
                let base = [varint(rest)?, varint(rest)?];
                (varint(rest)? > 0).then_some(base)
            },
            publications_left: varint(rest)?,
            series: varint(rest)?,
            sealed_series: varint(rest)?,
            sealed_publications_left: varint(rest)?,
        })
    }
}

/// The counters of one tenant.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counters {
    all: Vec<Counter>,
    by_key: HashTable<u32>,
    hasher: RandomState,
    per_cluster: HashMap<Box<str>, usize, RandomState>,
    /// When the tenant was last deleted.
    deleted_ms: i64,
    /// The newest first.
    sealed: Arc<Vec<Arc<Sealed>>>,
}

impl Counters {
    fn find(&self, key: [&str; 4]) -> Option<u32> {
        self.by_key.find(self.hasher.hash_one(key), |&index| self.all[index as usize].key() == key).copied()
    }

    fn push(&mut self, counter: Counter) -> u32 {
        let Self { all, by_key, hasher, per_cluster, .. } = self;
        let index = all.len() as u32;
        *per_cluster.entry(counter.key[1].clone()).or_default() += 1;
        all.push(counter);
        let hash = |index: &u32| hasher.hash_one(all[*index as usize].key());
        by_key.insert_unique(hash(&index), index, hash);
        index
    }

    /// The index of a key's counter, or of the one that it shares beyond the limits.
    fn index(&mut self, key: [&str; 4]) -> u32 {
        let key @ [signal, cluster, namespace, reason] =
            key.map(|name| if name.len() > NAME_BYTES_MAX { OTHER } else { name });
        self.find(key).unwrap_or_else(|| {
            let in_cluster = self.per_cluster.get(cluster).copied().unwrap_or(0);
            if namespace != OTHER && (self.all.len() >= COUNTERS_MAX || in_cluster >= CLUSTER_COUNTERS_MAX) {
                self.index([signal, cluster, OTHER, reason])
            } else if cluster != OTHER && self.all.len() >= COUNTERS_MAX + OVERFLOW_COUNTERS_MAX {
                self.index([signal, OTHER, OTHER, reason])
            } else {
                self.push(Counter { key: Arc::new(key.map(Box::from)), ..Counter::default() })
            }
        })
    }

    /// Adds a distributor's report of rejected and dropped rows. What it saw before the tenant's deletion must not revive the tenant.
    pub(crate) fn add_report(&mut self, batch: &WriteBatchView<'_>) {
        let times = batch.runs.iter().flat_map(|run| std::iter::repeat_n(run.t, run.count as usize));
        for ((series, rows), since_ms) in batch.new_series.iter().zip(batch.values()).zip(times) {
            if since_ms > self.deleted_ms {
                let index = self.index(KEY_LABELS.map(|name| label(series.labels, name)));
                self.all[index as usize].add(rows as u64, 0, batch.header.now_ms);
            }
        }
    }

    /// Notes the counters that a batch of usage series has published.
    pub(crate) fn published(&mut self, batch: &WriteBatchView<'_>) {
        self.catch_up(batch);
        for series in &batch.new_series {
            let metric = label(series.labels, METRIC_NAME);
            if !metric.ends_with(ROWS_SUFFIX) {
                continue;
            }
            let mut key = KEY_LABELS.map(|name| label(series.labels, name));
            if metric == DROPPED_ROWS {
                key[3] = sextant_shard::volume::DROPPED;
            }
            let Some(index) = self.find(key) else { continue };
            let counter = &mut self.all[index as usize];
            counter.base = None;
            for left in [&mut counter.publications_left, &mut counter.sealed_publications_left] {
                *left = left.saturating_sub(1);
            }
        }
    }

    /// Raises the bytes to those that the leader has published. 0.4.0 does not count the metadata of lines, so a replica that was
    /// upgraded later has less, and would cause a counter reset as the next leader.
    fn catch_up(&mut self, batch: &WriteBatchView<'_>) {
        let refs = batch.runs.iter().flat_map(|run| run.first..run.first + run.count);
        for (series, bytes) in refs.zip(batch.values()) {
            if let Some(series) = batch.new_series.get(series.wrapping_sub(NEW_SERIES_BASE) as usize)
                && label(series.labels, METRIC_NAME) == BYTES
                && let Some(index) = self.find(KEY_LABELS.map(|name| label(series.labels, name)))
            {
                let total = &mut self.all[index as usize].total[1];
                *total = (*total).max(bytes as u64);
            }
        }
    }

    /// Forgets everything about a deleted tenant. The next checkpoint drops the keys.
    pub(crate) fn delete(&mut self, now_ms: i64) {
        (self.deleted_ms, self.sealed) = (now_ms, Arc::default());
        for counter in &mut self.all {
            *counter = Counter { key: counter.key.clone(), ..Counter::default() };
        }
    }
}

/// The counters of all tenants of a shard.
#[derive(Clone, Debug, Default)]
pub(crate) struct Volume(BTreeMap<Box<str>, Counters>);

impl Volume {
    pub(crate) fn of(&mut self, tenant: &str) -> &mut Counters {
        self.0.entry(tenant.into()).or_default()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn memory(&self) -> usize {
        let sealed = self.0.values().flat_map(|counters| counters.sealed.iter()).map(|sealed| sealed.memory);
        self.0.values().map(|counters| counters.all.len() * COUNTER_BYTES).chain(sealed).sum()
    }

    /// Notes that a partition was sealed.
    pub(crate) fn seal(&mut self, tenant: &str, signal: Signal) {
        let all = self.0.get_mut(tenant).into_iter().flat_map(|counters| &mut counters.all);
        for counter in all.filter(|counter| counter.series > 0 && *counter.key[0] == *signal.name()) {
            counter.sealed_series = std::mem::take(&mut counter.series);
            counter.sealed_publications_left = PUBLICATIONS;
        }
    }

    /// Drops idle counters. No partition may be active.
    pub(crate) fn expire(&mut self, now_ms: i64) {
        let oldest = now_ms.saturating_sub(IDLE_MS_MAX);
        let is_kept = |counter: &Counter| counter.touched_ms >= oldest;
        self.0.retain(|_, counters| {
            if !counters.all.iter().all(is_kept) {
                let old = std::mem::replace(
                    counters,
                    Counters {
                        deleted_ms: counters.deleted_ms,
                        sealed: counters.sealed.clone(),
                        ..Counters::default()
                    },
                );
                for counter in old.all.into_iter().filter(is_kept) {
                    counters.push(counter);
                }
            }
            !counters.all.is_empty() || counters.deleted_ms >= oldest
        });
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.0.len() as u64);
        for (tenant, counters) in &self.0 {
            put_text(out, tenant);
            put_zigzag(out, counters.deleted_ms);
            put_varint(out, counters.all.len() as u64);
            counters.all.iter().for_each(|counter| counter.encode(out));
            put_varint(out, counters.sealed.len() as u64);
            counters.sealed.iter().for_each(|sealed| sealed.encode(out));
        }
    }

    pub(crate) fn decode(rest: &mut &[u8]) -> Option<Self> {
        let mut volume = Self::default();
        for _ in 0..varint(rest)? {
            let counters = volume.of(&text(rest)?);
            counters.deleted_ms = zigzag(rest)?;
            for _ in 0..varint(rest)? {
                counters.push(Counter::decode(rest)?);
            }
            for _ in 0..varint(rest)? {
                Arc::make_mut(&mut counters.sealed).push(Arc::new(Sealed::decode(rest)?));
            }
        }
        Some(volume)
    }
}

impl Head {
    /// The tenants that have rows with a cluster or a namespace.
    pub(crate) fn placed_tenants(&self) -> Vec<Box<str>> {
        self.tenants_with(|counter| counter.touched_ms != 0 && !matches!(counter.key(), [_, "", "", _]))
    }

    /// The tenants that have counters to publish.
    pub(crate) fn due_tenants(&self) -> Vec<Box<str>> {
        self.tenants_with(|counter| counter.publications_left > 0)
    }

    fn tenants_with(&self, test: impl Fn(&Counter) -> bool) -> Vec<Box<str>> {
        let writer = self.writer.lock();
        writer
            .carry
            .volume
            .0
            .iter()
            .filter(|(_, counters)| counters.all.iter().any(&test))
            .map(|(id, _)| id.clone())
            .collect()
    }

    pub(crate) fn due_counters(&self, tenant: &str) -> Vec<Counter> {
        let writer = self.writer.lock();
        let all = writer.carry.volume.0.get(tenant).into_iter().flat_map(|counters| &counters.all);
        all.filter(|counter| counter.publications_left > 0).cloned().collect()
    }
}

fn label<'a>(labels: &'a [u8], wanted: &str) -> &'a str {
    std::str::from_utf8(value_of(labels, wanted.as_bytes())).unwrap_or_default()
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    put_varint(out, text.len() as u64);
    out.extend_from_slice(text.as_bytes());
}

fn text(rest: &mut &[u8]) -> Option<Box<str>> {
    std::str::from_utf8(bits::text(rest)?).ok().map(Box::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_bounded_and_no_row_is_lost() {
        let mut volume = Volume::default();
        let counters = volume.of("a");
        let mut add = |cluster: &str, namespace: &str| {
            let index = counters.index(["logs", cluster, namespace, ""]) as usize;
            counters.all[index].add(1, 1, 1);
            counters.all[index].key()[1..3].join("/")
        };
        (0..30_000).for_each(|n| drop(add("eu", &n.to_string())));
        assert_eq!([add("eu", "7"), add("eu", "new"), add("us", "new")], ["eu/7", "eu/__other__", "us/new"]);
        (0..30_000).for_each(|n| drop(add(&n.to_string(), "x")));
        assert_eq!(counters.all.len(), COUNTERS_MAX + OVERFLOW_COUNTERS_MAX + 1);
        assert_eq!(counters.all.iter().map(|counter| counter.total[0]).sum::<u64>(), 60_003);

        counters.all[7].add(1, 1, IDLE_MS_MAX);
        volume.expire(2 * IDLE_MS_MAX);
        assert_eq!(volume.of("a").find(["logs", "eu", "7", ""]), Some(0));
        let (mut bytes, mut again) = (Vec::new(), Vec::new());
        volume.encode(&mut bytes);
        Volume::decode(&mut &bytes[..]).unwrap().encode(&mut again);
        assert_eq!(bytes, again);
        assert!((0..bytes.len()).all(|cut| Volume::decode(&mut &bytes[..cut]).is_none()));
    }
}
