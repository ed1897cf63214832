//! The stored objects that make up one version: a checkpoint and the edits after it. Decides how the next version is stored.
//!
//! Counted from the checkpoint, every 16th edit absorbs the 15 before it, every 256th all since the previous 256th, and so
//! on. A chain therefore has at most 60 edits, and a change is rewritten at most three times. The next checkpoint is due when
//! the edits have half as many entries as the last one, so its cost per change does not depend on the manifest's size.
//!
//! Invariant: if a version needs an object, so does every version between the two. Readers rely on it to fetch only newer
//! objects, and the cleaner to find all that is needed in the oldest version that it keeps.

use std::sync::Arc;

use super::{Manifest, edit::Edit, history::commit_id, versions::Listed};

/// A manifest with fewer entries is always stored whole. That costs little, and a reader needs one object.
const EDITS_FROM: usize = 256;
const FAN_IN: u64 = 16;
/// The most versions from one checkpoint to the next.
const INTERVAL_MAX: u64 = FAN_IN.pow(4);
/// A smaller checkpoint rarely has [`EDITS_FROM`] entries.
const EDITS_FROM_BYTES: u64 = 32 << 10;

/// The number of versions that the edit at this distance from its checkpoint stands for.
fn span(distance: u64) -> u64 {
    FAN_IN.pow(distance.trailing_zeros() / FAN_IN.ilog2())
}

/// Guesses the parents of the newest version from a whole listing: its checkpoint is usually the last large object.
pub(super) fn likely_parents(listed: &[Listed]) -> Vec<u64> {
    let large = (listed.iter().map(|v| v.bytes).max().unwrap_or(0) / 3 * 2).max(EDITS_FROM_BYTES);
    let mut parents = Vec::new();
    if let (Some(checkpoint), Some(newest)) = (listed.iter().rfind(|v| v.bytes >= large), listed.last()) {
        let mut distance = newest.version - checkpoint.version;
        while (1..INTERVAL_MAX).contains(&distance) {
            distance -= span(distance);
            parents.push(checkpoint.version + distance);
        }
        // Edits add up to less than their checkpoint, so these are whole versions of a manifest that has shrunk.
        let bytes: u64 = listed.iter().filter(|v| parents.contains(&v.version)).map(|v| v.bytes).sum();
        if bytes > 2 * checkpoint.bytes {
            parents.clear();
        }
    }
    parents
}

/// A version's checkpoint, without its contents, and its edits.
#[derive(Clone)]
pub(super) struct Chain {
    checkpoint: u64,
    checkpoint_commit: Arc<str>,
    checkpoint_size: usize,
    edits: Vec<Arc<Edit>>,
}

impl Chain {
    pub fn new(checkpoint: &Manifest) -> Self {
        Self {
            checkpoint: checkpoint.version,
            checkpoint_commit: commit_id(&checkpoint.commit).into(),
            checkpoint_size: checkpoint.blocks.len() + checkpoint.retired.len(),
            edits: Vec::new(),
        }
    }

    pub fn version(&self) -> u64 {
        self.edits.last().map_or(self.checkpoint, |edit| edit.version)
    }

    /// The versions of all its objects, ascending.
    pub fn versions(&self) -> impl Iterator<Item = u64> {
        std::iter::once(self.checkpoint).chain(self.edits.iter().map(|edit| edit.version))
    }

    /// The edits that are newer than `version`, oldest first.
    pub fn edits_after(&self, version: u64) -> &[Arc<Edit>] {
        &self.edits[self.count_until(version)..]
    }

    /// The next version as it is to be stored, or `None` if it is to be a checkpoint.
    pub fn next_edit(&self, change: &Edit) -> Option<Edit> {
        let distance = change.version - self.checkpoint;
        let size = self.edits.iter().map(|edit| edit.size()).sum::<usize>() + change.size();
        let is_due =
            self.checkpoint_size < EDITS_FROM || 2 * size >= self.checkpoint_size || distance >= INTERVAL_MAX;
        if is_due {
            return None;
        }
        let kept = self.count_until(change.version - span(distance));
        let mut edit = change.clone();
        edit.absorb(&self.edits[kept..]);
        edit.parents = self.versions().take(kept + 1).collect();
        edit.parent_commit = self.commit_after(kept).to_owned();
        Some(edit)
    }

    /// Adds an edit, and drops those that it has absorbed. Returns `false` and changes nothing if the chain lacks its parents.
    #[must_use]
    pub fn push(&mut self, edit: Arc<Edit>) -> bool {
        let kept = self.count_until(edit.parents.last().copied().unwrap_or(0));
        let fits = self.versions().take(kept + 1).eq(edit.parents.iter().copied())
            && self.commit_after(kept) == edit.parent_commit;
        if fits {
            self.edits.truncate(kept);
            self.edits.push(edit);
        }
        fits
    }

    fn count_until(&self, version: u64) -> usize {
        self.edits.partition_point(|edit| edit.version <= version)
    }

    /// The commit ID of the version that the first `edits` edits lead to.
    fn commit_after(&self, edits: usize) -> &str {
        self.edits[..edits].last().map_or(&*self.checkpoint_commit, |edit| commit_id(&edit.commit))
    }
}
