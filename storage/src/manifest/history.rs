//! Which WAL history a manifest covers.
//!
//! A position alone does not identify WAL entries: a restored or second data directory reuses positions. So a flush also records the
//! random id of the *run* that wrote the covered entry. The ids follow the commit id, as `<commit> <shard>=<run in hex> …`, because
//! readers of format 1 reject unknown fields but treat that one as opaque.

use sextant_shard::ShardId;
use ulid::Ulid;

use super::Manifest;

impl Manifest {
    /// The run that wrote the last covered entry of a shard; `None` if that entry predates runs.
    pub fn covered_run(&self, shard: ShardId) -> Option<u64> {
        self.runs().find(|(of, _)| *of == shard.0).map(|(_, run)| run)
    }

    /// The manifest with [`Manifest::covered_run`] set.
    pub fn with_covered_run(mut self, shard: ShardId, run: Option<u64>) -> Self {
        let others = self.runs().filter(|(of, _)| *of != shard.0);
        let mut runs: Vec<_> = others.chain(run.map(|run| (shard.0, run))).collect();
        runs.sort_unstable();
        self.commit.truncate(commit_id(&self.commit).len());
        self.commit.extend(runs.iter().map(|(shard, run)| format!(" {shard}={run:x}")));
        self
    }

    fn runs(&self) -> impl Iterator<Item = (u32, u64)> {
        self.commit.split(' ').filter_map(|word| {
            let (shard, run) = word.split_once('=')?;
            Some((shard.parse().ok()?, u64::from_str_radix(run, 16).ok()?))
        })
    }
}

/// The ID in a [`Manifest::commit`], without the runs.
pub(super) fn commit_id(commit: &str) -> &str {
    commit.split_once(' ').map_or(commit, |(id, _)| id)
}

/// A [`Manifest::commit`] with another ID and the same runs.
pub(super) fn with_commit_id(commit: &str, id: Ulid) -> String {
    format!("{id}{}", &commit[commit_id(commit).len()..])
}
