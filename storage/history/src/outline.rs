//! Reads in two steps, so that memory follows the result: first *outlines*, which are versions without their object and diff,
//! then the whole versions of a few outlines at a time.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use arrow_array::{RecordBatch, cast::AsArray, types::TimestampNanosecondType};
use sextant_compile_once::compile_once;
use sextant_kubernetes::{Action, ObjectFilter, ObjectRef, Version};
use sextant_storage::StateSnapshot;
use sextant_storage_table::TableView;
use sextant_tables::{Filter, kubernetes, texts};

use crate::{
    History, Slice, merge_states,
    read::{Result, Rows, columns, columns_except, scan},
    slice::sort_distinct,
    versions_of,
};

/// Which of the versions in a range to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pick {
    All,
    /// The last of each object.
    Last,
    /// The last of each object, unless that is its deletion.
    Existing,
}

impl Pick {
    /// Merges the outlines of slices. For `Last`, earlier versions may remain.
    pub fn merge(self, mut outlines: Vec<Version>) -> Vec<Version> {
        match self {
            Self::All => sort_distinct(&mut outlines),
            Self::Last => {}
            Self::Existing => return merge_states(outlines),
        }
        outlines
    }

    fn keep_first(self, outlines: &mut Vec<Version>, limit: usize) {
        fn by_name(id: &ObjectRef) -> ([&str; 4], &ObjectRef) {
            ([&id.cluster, &id.kind, &id.namespace, &id.name], id)
        }
        if self == Self::All {
            // Possible copies stay, because a version that is still unread may show that they are none.
            outlines.sort_by(|a, b| (a.time, &a.id).cmp(&(b.time, &b.id)));
            let mut seen = HashSet::new();
            let end = outlines.iter().position(|v| {
                seen.insert((&v.id, &v.resource_version, v.action.name())) && seen.len() > limit
            });
            outlines.truncate(end.unwrap_or(usize::MAX));
        } else {
            outlines.sort_by(|a, b| by_name(&a.id).cmp(&by_name(&b.id)));
            outlines.dedup_by(|a, b| a.id == b.id);
            outlines.truncate(limit);
        }
    }
}

/// The whole versions of the first outlines of a list: as many as fit a size, and at least one.
pub struct Bodies {
    /// By their index in the list.
    found: BTreeMap<usize, Version>,
    /// The first index that is known not to fit. Scans skip it and later ones.
    end: Arc<AtomicUsize>,
    bytes: usize,
    bytes_max: usize,
}

impl Bodies {
    pub fn new(outlines: usize, bytes_max: usize) -> Self {
        Self { found: BTreeMap::new(), end: Arc::new(outlines.into()), bytes: 0, bytes_max }
    }

    fn lacks(&self, index: usize) -> bool {
        index < self.end.load(Relaxed) && !self.found.contains_key(&index)
    }

    fn add(&mut self, index: usize, version: &Version) {
        if !self.lacks(index) {
            return;
        }
        self.bytes += self.found.entry(index).or_insert_with(|| version.clone()).memory();
        while self.bytes > self.bytes_max
            && let Some(last) = self.found.last_entry().filter(|last| *last.key() > 0)
        {
            self.end.store(*last.key(), Relaxed);
            self.bytes -= last.remove().memory();
        }
    }

    /// `None` if a row has been deleted since its outline was read.
    pub fn finish(self) -> Option<Vec<Version>> {
        (self.found.len() == self.end.load(Relaxed)).then(|| self.found.into_values().collect())
    }
}

impl History<'_> {
    /// At least the first `limit` outlines: the oldest for [`Pick::All`], and otherwise by cluster, kind, namespace and name.
    #[compile_once]
    pub async fn outlines(
        &self,
        filter: &ObjectFilter,
        (pick, time): (Pick, RangeInclusive<i64>),
        limit: usize,
        slice: Option<&Slice>,
    ) -> Result<Vec<Version>> {
        let table = kubernetes::resources();
        let (view, mut rows) = match slice {
            Some(slice) => self.open_slice(table, filter, time, slice).await?,
            None => (self.view(table).await?, Rows::of(table, filter, time)),
        };
        if pick != Pick::All {
            rows = self.latest(&view, rows, pick == Pick::Last).await?;
        } else {
            rows = rows.without_departures();
        }
        let (mut outlines, mut bytes, mut charged) = (Vec::new(), 0, 0);
        let add = |batch: RecordBatch| {
            for outline in versions_of(&batch)? {
                bytes += outline.memory();
                outlines.push(outline);
            }
            if outlines.len() / 2 > limit {
                pick.keep_first(&mut outlines, limit);
                bytes = outlines.iter().map(Version::memory).sum();
            }
            self.charge_up_to(&mut charged, bytes)
        };
        scan(&view, &columns_except(table, &["labels", "changed_paths", "diff", "object"]), &rows, add)
            .await?;
        if outlines.len() > limit {
            pick.keep_first(&mut outlines, limit);
        }
        Ok(if slice.is_some() { outlines } else { pick.merge(outlines) })
    }

    /// Adds the versions of this tenant's outlines, which are keyed by their index in the list. They have no audit users.
    #[compile_once]
    pub async fn read_bodies(&self, outlines: &BTreeMap<usize, &Version>, bodies: &mut Bodies) -> Result<()> {
        if outlines.is_empty() {
            return Ok(());
        }
        let view = self.view(kubernetes::resources()).await?;
        let mut unread = outlines.clone();
        // Most outlines are of the current state. Those of an earlier one all held at the time of their last.
        for is_current in [true, false] {
            let times = || unread.values().map(|outline| outline.time);
            let Some((first, last)) = times().min().zip(times().max()) else { return Ok(()) };
            let snapshot = view.manifest.snapshot_until(if is_current { i64::MAX } else { last });
            if snapshot.as_ref().is_some_and(|snapshot| first < snapshot.end_ns()) {
                self.find_bodies(&view, snapshot, &unread, bodies).await?;
                unread.retain(|index, _| bodies.lacks(*index));
            }
        }
        self.find_bodies(&view, None, &unread, bodies).await
    }

    async fn find_bodies(
        &self,
        view: &TableView,
        snapshot: Option<StateSnapshot>,
        outlines: &BTreeMap<usize, &Version>,
        bodies: &mut Bodies,
    ) -> Result<()> {
        let times = || outlines.values().map(|outline| outline.time);
        let Some((first, last)) = times().min().zip(times().max()) else { return Ok(()) };
        let mut indexes = HashMap::<String, HashMap<i64, Vec<usize>>>::new();
        for (index, outline) in outlines {
            indexes.entry(outline.id.uid.clone()).or_default().entry(outline.time).or_default().push(*index);
        }
        // UIDs are random, so only the clusters prune the pages of a row group.
        let clusters = BTreeSet::from_iter(outlines.values().map(|outline| &outline.id.cluster));
        let filter = ObjectFilter {
            clusters: clusters.into_iter().cloned().collect(),
            uids: indexes.keys().cloned().collect(),
            ..ObjectFilter::default()
        };
        let (mut rows, indexes) = (Rows::of(view.table, &filter, first..=last), Arc::new(indexes));
        rows.snapshot = snapshot;
        let (wanted, end) = (indexes.clone(), bodies.end.clone());
        rows.filters.push(Filter::new(columns(view.table, &["uid", "time"]), move |arrays| {
            let (uids, times) = (texts(&arrays[0])?, arrays[1].as_primitive::<TimestampNanosecondType>());
            let indexes =
                uids.iter().zip(times.values()).map(|(uid, time)| wanted.get(uid?)?.get(time)?.first());
            Ok(indexes.map(|index| index.is_some_and(|index| *index < end.load(Relaxed))).collect())
        }));
        fn identity(version: &Version) -> (&ObjectRef, &str, bool) {
            (&version.id, &version.resource_version, version.action == Action::Deleted)
        }
        let mut charged = bodies.bytes;
        let add = |batch: RecordBatch| {
            for version in versions_of(&batch)? {
                let alike = indexes.get(&version.id.uid).and_then(|by_time| by_time.get(&version.time));
                for index in alike
                    .into_iter()
                    .flatten()
                    .filter(|index| identity(outlines[*index]) == identity(&version))
                {
                    bodies.add(*index, &version);
                }
            }
            self.charge_up_to(&mut charged, bodies.bytes)
        };
        scan(view, &columns_except(view.table, &["labels", "changed_paths"]), &rows, add).await
    }

    fn charge_up_to(&self, charged: &mut usize, bytes: usize) -> Result<()> {
        let more = bytes.saturating_sub(*charged);
        *charged += more;
        self.charge(more)
    }
}
