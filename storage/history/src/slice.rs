//! Reads in slices of the heads and blocks, so that several queriers can share them. The records of all slices,
//! concatenated in slice order and merged, equal those of one read.

use std::{
    collections::{HashMap, HashSet},
    ops::RangeInclusive,
};

use sextant_compile_once::compile_once;
use sextant_kubernetes::{Action, Event, ObjectFilter, Version};
use sextant_shard::ShardId;
use sextant_storage_table::TableView;
use sextant_tables::{Table, kubernetes};

use crate::{
    History,
    read::{Result, Rows},
};

/// One of `count` parts of a view. The first has the heads.
#[derive(Clone, Debug)]
pub struct Slice {
    /// The version of the table's manifest.
    pub manifest: u64,
    /// All shards of the tenant.
    pub shards: Vec<ShardId>,
    pub index: usize,
    pub count: usize,
}

impl History<'_> {
    pub(crate) async fn open_slice(
        &self,
        table: Table,
        filter: &ObjectFilter,
        time: RangeInclusive<i64>,
        slice: &Slice,
    ) -> Result<(TableView, Rows)> {
        let view = self.source.view(self.tenant, table, Some(slice.manifest)).await?;
        let mut rows = Rows::of(table, filter, time);
        let all: u64 = view.blocks(&rows.selection).map(|block| block.samples).sum();
        let (mut own, mut before) = (HashSet::new(), 0);
        for block in view.blocks(&rows.selection) {
            let middle = before + block.samples / 2;
            own.extend((middle * slice.count as u64 / (all + 1) == slice.index as u64).then_some(block.id));
            before += block.samples;
        }
        rows.only = Some((if slice.index == 0 { slice.shards.clone() } else { Vec::new() }, own));
        Ok((view, rows))
    }

    /// A slice's input of [`merge_states`]: its latest version of each object, also if that is a deletion.
    #[compile_once]
    pub async fn state_slice(&self, filter: &ObjectFilter, at: i64, slice: &Slice) -> Result<Vec<Version>> {
        let (view, rows) = self.open_slice(kubernetes::resources(), filter, i64::MIN..=at, slice).await?;
        self.full_versions(&view, &self.latest(&view, rows, true).await?).await
    }

    /// A slice's input of [`Self::merge_versions`].
    #[compile_once]
    pub async fn versions_slice(
        &self,
        filter: &ObjectFilter,
        range: RangeInclusive<i64>,
        slice: &Slice,
    ) -> Result<Vec<Version>> {
        let (view, rows) = self.open_slice(kubernetes::resources(), filter, range, slice).await?;
        self.full_versions(&view, &rows).await
    }

    /// A slice's input of [`merge_events`].
    #[compile_once]
    pub async fn events_slice(
        &self,
        filter: &ObjectFilter,
        range: RangeInclusive<i64>,
        slice: &Slice,
    ) -> Result<Vec<Event>> {
        let (view, rows) = self.open_slice(kubernetes::events(), filter, range, slice).await?;
        self.full_events(&view, &rows).await
    }

    /// Sorts versions, drops copies and adds the audit users.
    pub async fn merge_versions(&self, mut versions: Vec<Version>) -> Result<Vec<Version>> {
        sort_distinct(&mut versions);
        self.add_audit_users(&mut versions).await?;
        Ok(versions)
    }
}

/// Sorts versions by time and drops copies.
pub(crate) fn sort_distinct(versions: &mut Vec<Version>) {
    versions.sort_by(|a, b| (a.time, &a.id).cmp(&(b.time, &b.id)));
    let mut seen = HashSet::new();
    let is_first = versions.iter().map(|v| {
        // An object that has returned can be deleted again.
        if v.action == Action::Created {
            seen.remove(&(&v.id, "", Action::Deleted.name()));
        }
        seen.insert((&v.id, v.resource_version.as_str(), v.action.name()))
    });
    let mut is_first = is_first.collect::<Vec<_>>().into_iter();
    versions.retain(|_| is_first.next() == Some(true));
}

/// Keeps the latest version of each object that exists, ordered by identity.
pub fn merge_states(mut versions: Vec<Version>) -> Vec<Version> {
    let place = |version: &Version| (version.time, version.action == Action::Deleted);
    let mut latest = HashMap::new();
    for version in &versions {
        let known = latest.entry((&version.id.cluster, &version.id.uid)).or_insert_with(|| place(version));
        *known = place(version).max(*known);
    }
    let holds = |v: &Version| v.action != Action::Deleted && latest[&(&v.id.cluster, &v.id.uid)] == place(v);
    let mut kept = versions.iter().map(holds).collect::<Vec<_>>().into_iter();
    versions.retain(|_| kept.next() == Some(true));
    versions.sort_by(|a, b| a.id.cmp(&b.id));
    versions.dedup_by(|a, b| a.id == b.id);
    versions
}

/// Sorts events and drops copies.
pub fn merge_events(mut events: Vec<Event>) -> Vec<Event> {
    events.sort_by(|a, b| (a.time, &a.event_uid, a.count).cmp(&(b.time, &b.event_uid, b.count)));
    let mut seen = HashSet::new();
    events.retain(|e| {
        seen.insert((e.id.cluster.clone(), e.id.namespace.clone(), e.event_uid.clone(), e.count))
    });
    events
}
