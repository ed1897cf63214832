//! A tenant's newest known version, in memory.
//!
//! Edits are applied when a reader wants the manifest, not when they are committed. That happens in place, unless an earlier
//! reader still holds the previous version. So a commit never copies the list of blocks, and a reader rarely does.

use std::{collections::VecDeque, sync::Arc};

use super::{
    BlockId, Manifest,
    chain::Chain,
    edit::{Edit, Tombstones, find},
};

/// How many times a manifest can be set back. A worker is at most a few refreshes ahead of its coordinator.
const UNDO_MAX: usize = 32;

pub(super) struct State {
    chain: Chain,
    /// A version from the chain's checkpoint to its last edit.
    applied: Arc<Manifest>,
    /// Edits that set `applied` back, newest first.
    undo: VecDeque<Edit>,
}

impl State {
    pub fn new(checkpoint: Manifest) -> Self {
        Self { chain: Chain::new(&checkpoint), applied: Arc::new(checkpoint), undo: VecDeque::new() }
    }

    pub fn chain(&self) -> &Chain {
        &self.chain
    }

    pub fn version(&self) -> u64 {
        self.chain.version()
    }

    /// Advances by the last edits of a version's chain, unless it has that version. If they belong to another history, returns
    /// the version of the first that does not fit, and changes nothing.
    pub fn extend(&mut self, edits: &[Arc<Edit>]) -> Result<(), u64> {
        let (mut chain, version) = (self.chain.clone(), self.version());
        for edit in edits.iter().filter(|edit| edit.version > version) {
            if !chain.push(edit.clone()) {
                return Err(edit.version);
            }
        }
        self.chain = chain;
        Ok(())
    }

    /// Takes the newest version from a caller that has built it anyway.
    pub fn offer(&mut self, manifest: Manifest) {
        if manifest.version == self.version() && manifest.version > self.applied.version {
            self.applied = Arc::new(manifest);
            self.undo.clear();
        }
    }

    /// The newest version.
    pub fn manifest(&mut self) -> Arc<Manifest> {
        if let Some((last, earlier)) = self.chain.edits_after(self.applied.version).split_last() {
            let mut edit = Edit::clone(last);
            edit.absorb(earlier);
            self.undo.truncate(UNDO_MAX - 1);
            self.undo.push_front(edit.inverse(&self.applied));
            edit.apply(Arc::make_mut(&mut self.applied));
        }
        self.applied.clone()
    }

    /// The newest version, with only those live and retired blocks that are in `ids`, which is sorted and unique.
    pub fn excerpt(&self, ids: &[BlockId]) -> Manifest {
        let (base, edits) = (&*self.applied, self.chain.edits_after(self.applied.version));
        let block = |id: &BlockId| match edits.iter().rev().find_map(|edit| edit.blocks.get(id)) {
            Some(changed) => changed.clone(),
            None => find(&base.blocks, *id).cloned(),
        };
        let retired = |id: &BlockId| match edits.iter().rev().find_map(|edit| edit.retired.get(id)) {
            Some(changed) => *changed,
            None => find(&base.retired, *id).copied(),
        };
        let tombstones = edits.iter().rev().find_map(|edit| edit.tombstones.as_ref());
        let last = edits.last();
        Manifest {
            tenant: base.tenant.clone(),
            signal: base.signal.clone(),
            version: self.version(),
            commit: last.map_or(&base.commit, |edit| &edit.commit).clone(),
            blocks: ids.iter().filter_map(block).collect(),
            covered: last.map_or(&base.covered, |edit| &edit.covered).clone(),
            retired: ids.iter().filter_map(retired).collect(),
            tombstones: tombstones.map_or(&base.tombstones, |Tombstones(all)| all).clone(),
            announced: last.map_or(&base.announced, |edit| &edit.announced).clone(),
        }
    }

    /// The newest version up to `version` that can be built without the store.
    pub fn rewind(&self, version: u64) -> Option<Manifest> {
        let steps = match self.applied.version <= version {
            true => 0,
            false => self.undo.iter().position(|edit| edit.version <= version)? + 1,
        };
        let mut manifest = Manifest::clone(&self.applied);
        self.undo.iter().take(steps).for_each(|edit| edit.clone().apply(&mut manifest));
        Some(manifest)
    }
}
