//! The order of clusters in a span block, and its division into *sections*, which share no row group (ADR 28).
//!
//! Readers rely on neither: the index says which pages have a cluster.

use arrow_array::{Array, StringArray, cast::AsArray, types::Int32Type};
use sextant_storage::name_hash;

use crate::write::PAGE_ROWS;

/// A cluster with this many rows is a section, and quieter ones share a section until it has as many. Smaller row groups would
/// add more to the footer than they save a query.
pub(super) const SECTION_ROWS: usize = 2 * PAGE_ROWS;

/// A hash of a cluster's name. It is short so that a count for each takes little memory. Clusters with one key count as one.
pub(super) type ClusterKey = u16;

/// The key of each row of the column `cluster`.
pub(super) fn cluster_keys(column: &dyn Array) -> Vec<ClusterKey> {
    let column = column.as_dictionary::<Int32Type>();
    let names: &StringArray = column.values().as_string();
    let key = |name: Option<&str>| name_hash(name.unwrap_or("")) as ClusterKey;
    let (keys, unnamed) = (Vec::from_iter(names.iter().map(key)), key(None));
    column.keys_iter().map(|entry| entry.map_or(unnamed, |entry| keys[entry])).collect()
}

/// Each run of equal keys, with its length.
pub(super) fn key_runs(keys: &[ClusterKey]) -> impl Iterator<Item = (ClusterKey, usize)> {
    keys.chunk_by(|a, b| a == b).map(|run| (run[0], run.len()))
}

/// The last key of each section, given the rows of each key in ascending order.
pub(super) fn section_ends(counts: impl IntoIterator<Item = (ClusterKey, usize)>) -> Vec<ClusterKey> {
    let (mut ends, mut rows) = (Vec::new(), 0);
    for (key, count) in counts {
        if rows < SECTION_ROWS && count < SECTION_ROWS {
            ends.pop();
            rows += count;
        } else {
            rows = count;
        }
        ends.push(key);
    }
    ends
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use arrow_array::DictionaryArray;

    use super::*;

    #[test]
    fn a_busy_cluster_is_a_section_and_quiet_ones_share() {
        let ends = |counts: &[usize]| section_ends((0..).zip(counts.iter().copied()));
        let (busy, half) = (SECTION_ROWS, SECTION_ROWS / 2);
        assert_eq!(ends(&[]), [0; 0]);
        assert_eq!(ends(&[1, 1, 1]), [2]);
        assert_eq!(ends(&[1, busy, busy, 1]), [0, 1, 2, 3]);
        assert_eq!(ends(&[half, half - 1, 1, half, half, 1]), [2, 4, 5]);
        let names =
            [None, Some("eu-1"), Some("eu-2"), Some("us-1"), Some("us-2"), Some("ap-1"), Some("ap-2")];
        let keys = cluster_keys(&DictionaryArray::<Int32Type>::from_iter(names.repeat(3)));
        assert_eq!(BTreeSet::from_iter(keys).len(), names.len());
    }
}
