//! An edit: a manifest version that is stored as its difference from an earlier one.
//!
//! An edit states the new value of every entry that changed, never the steps that led there. So it can be applied to its
//! last parent or to any later version, and consecutive edits merge into one.

use std::{cmp::Ordering, collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{Announcement, BlockId, BlockMeta, Manifest, RetiredBlock, Tombstone, envelope};
use crate::{Result, StorageError};

/// The key of an edit in its envelope. Readers of format 1 reject it.
pub(super) const KEY: &str = "edit";
/// Bounds the requests that a stored edit can cause. Writers stay far below it.
const PARENTS_MAX: usize = 256;

/// New values by block ID; `None` removes the entry.
type Changes<T> = BTreeMap<BlockId, Option<T>>;

/// The changes that lead to one version. Fields without a comment replace those of [`Manifest`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Edit {
    pub tenant: String,
    pub signal: String,
    pub version: u64,
    pub commit: String,
    /// The versions to apply first, ascending: a checkpoint, then edits.
    pub parents: Vec<u64>,
    /// The commit ID of the last parent, which tells it from the same version of another history.
    pub parent_commit: String,
    /// Changed live blocks.
    pub blocks: Changes<BlockMeta>,
    pub covered: BTreeMap<u32, u64>,
    /// Changed retired blocks.
    pub retired: Changes<RetiredBlock>,
    /// All tombstones, if any of them changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tombstones: Option<Tombstones>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub announced: Vec<Announcement>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Tombstones(#[serde(with = "super::tombstone::shared")] pub Vec<Arc<Tombstone>>);

impl Edit {
    /// An edit with the version, commit, positions and announcements of `manifest`, and no other change.
    fn with_header_of(manifest: &Manifest) -> Self {
        Self {
            tenant: manifest.tenant.clone(),
            signal: manifest.signal.clone(),
            version: manifest.version,
            commit: manifest.commit.clone(),
            parents: Vec::new(),
            parent_commit: String::new(),
            blocks: Changes::new(),
            covered: manifest.covered.clone(),
            retired: Changes::new(),
            tombstones: None,
            announced: manifest.announced.clone(),
        }
    }

    /// The edit from `base` to `next`, or `None` if they are equal. The lists of both must be [sorted](Manifest::sort).
    pub fn between(base: &Manifest, next: &Manifest) -> Option<Self> {
        let edit = Self {
            blocks: diff(&base.blocks, &next.blocks),
            retired: diff(&base.retired, &next.retired),
            tombstones: (base.tombstones != next.tombstones).then(|| Tombstones(next.tombstones.clone())),
            ..Self::with_header_of(next)
        };
        (edit != Self::with_header_of(base)).then_some(edit)
    }

    /// The edit that restores `base` after this one was applied to it.
    pub fn inverse(&self, base: &Manifest) -> Self {
        Self {
            blocks: self.blocks.keys().map(|&id| (id, find(&base.blocks, id).cloned())).collect(),
            retired: self.retired.keys().map(|&id| (id, find(&base.retired, id).copied())).collect(),
            tombstones: self.tombstones.as_ref().map(|_| Tombstones(base.tombstones.clone())),
            ..Self::with_header_of(base)
        }
    }

    /// Adds the changes of the edits before this one, which are given oldest first.
    pub fn absorb(&mut self, earlier: &[Arc<Self>]) {
        for edit in earlier.iter().rev() {
            for (id, block) in &edit.blocks {
                self.blocks.entry(*id).or_insert_with(|| block.clone());
            }
            for (id, block) in &edit.retired {
                self.retired.entry(*id).or_insert(*block);
            }
            if self.tombstones.is_none() {
                self.tombstones.clone_from(&edit.tombstones);
            }
        }
    }

    /// Makes `manifest` this edit's version. Moves only the entries after the first changed one, which is usually near the end.
    pub fn apply(self, manifest: &mut Manifest) {
        (manifest.version, manifest.commit) = (self.version, self.commit);
        (manifest.covered, manifest.announced) = (self.covered, self.announced);
        if let Some(Tombstones(all)) = self.tombstones {
            manifest.tombstones = all;
        }
        apply(&mut manifest.blocks, self.blocks);
        apply(&mut manifest.retired, self.retired);
    }

    /// The number of changed entries.
    pub fn size(&self) -> usize {
        self.blocks.len() + self.retired.len()
    }

    pub fn encode(&self) -> Result<Vec<u8>> {
        envelope::encode(KEY, self)
    }

    /// Parses and verifies a stored edit. `object` is the name used in errors. Safe on any input.
    pub fn decode(object: &str, bytes: &[u8]) -> Result<Self> {
        let edit: Self = envelope::decode(KEY, object, bytes)?;
        let ascending = edit.parents.iter().chain([&edit.version]).is_sorted_by(|a, b| a < b);
        if !ascending || !(1..=PARENTS_MAX).contains(&edit.parents.len()) {
            let reason = format!("an edit needs 1 to {PARENTS_MAX} earlier parents in ascending order");
            return Err(StorageError::corrupt(object, reason));
        }
        if !has_own_ids(&edit.blocks) || !has_own_ids(&edit.retired) {
            return Err(StorageError::corrupt(object, "a block is listed under another ID"));
        }
        Ok(edit)
    }
}

/// An entry of a list that is sorted by block ID.
pub(super) trait Entry: Clone + PartialEq {
    fn id(&self) -> BlockId;
}

impl Entry for BlockMeta {
    fn id(&self) -> BlockId {
        self.id
    }
}

impl Entry for RetiredBlock {
    fn id(&self) -> BlockId {
        self.id
    }
}

pub(super) fn find<T: Entry>(list: &[T], id: BlockId) -> Option<&T> {
    list.binary_search_by_key(&id, T::id).ok().map(|at| &list[at])
}

fn has_own_ids<T: Entry>(changes: &Changes<T>) -> bool {
    changes.iter().all(|(id, entry)| entry.as_ref().is_none_or(|entry| entry.id() == *id))
}

fn diff<T: Entry>(mut old: &[T], mut new: &[T]) -> Changes<T> {
    let mut changes = Changes::new();
    loop {
        let order = match (old.first(), new.first()) {
            (None, None) => return changes,
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some(a), Some(b)) => a.id().cmp(&b.id()),
        };
        if order.is_lt() {
            changes.insert(old[0].id(), None);
        } else if order.is_gt() || old[0] != new[0] {
            changes.insert(new[0].id(), Some(new[0].clone()));
        }
        old = &old[usize::from(order.is_le())..];
        new = &new[usize::from(order.is_ge())..];
    }
}

fn apply<T: Entry>(list: &mut Vec<T>, changes: Changes<T>) {
    let Some(&first) = changes.keys().next() else { return };
    let mut rest = list.split_off(list.partition_point(|entry| entry.id() < first)).into_iter();
    for (id, entry) in changes {
        let unchanged = rest.as_slice().partition_point(|entry| entry.id() < id);
        list.extend(rest.by_ref().take(unchanged));
        if rest.as_slice().first().is_some_and(|entry| entry.id() == id) {
            rest.next();
        }
        list.extend(entry);
    }
    list.extend(rest);
}
