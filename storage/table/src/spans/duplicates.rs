//! Finds the spans that occur in several inputs of a merge, while decoding only their ids and starts.

use std::pin::pin;

use arrow_array::{BooleanArray, RecordBatch};
use arrow_select::filter::filter_record_batch;
use futures::TryStreamExt;
use hashbrown::HashSet;
use sextant_storage::Result;
use sextant_tables::{ArrowError, Column, Selection, row_hashes, spans};

use super::merge::{BATCH_BYTES, InputGroup};
use crate::invalid;

/// The keys that are compared at once, which take 24 MB. More take several passes.
const PASS_ROWS: usize = 2 << 20;

#[derive(Default)]
pub(super) struct Duplicates {
    /// Hashes of the sort keys that several blocks have, sorted.
    keys: Vec<u64>,
    /// Hashes of the rows with such a key that were kept.
    kept: HashSet<u128>,
}

impl Duplicates {
    /// Also marks the groups that may have a duplicate, so that they are not copied.
    pub async fn find(groups: &mut [InputGroup<'_>], selection: &Selection) -> Result<Self> {
        let meets_other = |group: &InputGroup<'_>| {
            let during = Selection { time: group.time.clone(), ..Selection::default() };
            groups.iter().any(|other| other.input != group.input && during.overlaps(&other.time))
        };
        let compared = Vec::from_iter((0..groups.len()).filter(|&group| meets_other(&groups[group])));
        let rows: usize = compared.iter().map(|&group| groups[group].rows).sum();
        let columns = Vec::from_iter(spans::table().sort_key.iter().copied().map(Column::Stored));
        let (all, passes) = (Vec::from_iter(0..columns.len()), rows.div_ceil(PASS_ROWS));
        let mut found = Self::default();
        for pass in 0..passes {
            // Keys as bytes, so that no padding follows their group.
            let mut keys = Vec::<([u8; 8], u32)>::with_capacity(rows / passes + rows / 64);
            for &group in &compared {
                let mut batches = pin!(groups[group].read(&columns, selection, BATCH_BYTES));
                while let Some(batch) = batches.try_next().await? {
                    let hashes =
                        row_hashes(&batch, &all).map_err(invalid)?.into_iter().map(|hash| hash as u64);
                    let own = hashes.filter(|key| (key >> 32) as usize % passes == pass);
                    keys.extend(own.map(|key| (key.to_ne_bytes(), group as u32)));
                }
            }
            let sort = move || {
                keys.sort_unstable_by_key(|(key, _)| u64::from_ne_bytes(*key));
                keys
            };
            for tied in tokio::task::spawn_blocking(sort).await.map_err(invalid)?.chunk_by(|a, b| a.0 == b.0)
            {
                if tied
                    .windows(2)
                    .any(|pair| groups[pair[0].1 as usize].input != groups[pair[1].1 as usize].input)
                {
                    found.keys.push(u64::from_ne_bytes(tied[0].0));
                    tied.iter().for_each(|(_, group)| groups[*group as usize].is_copied = false);
                }
            }
        }
        found.keys.sort_unstable();
        Ok(found)
    }

    /// Drops the stored rows that equal one of an earlier call.
    pub fn remove(&mut self, batch: RecordBatch) -> Result<RecordBatch, ArrowError> {
        if self.keys.is_empty() {
            return Ok(batch);
        }
        let table = spans::table();
        let hashes =
            row_hashes(&batch, &table.sort_key)?.into_iter().zip(row_hashes(&batch, &table.identity)?);
        let is_first = |(key, row)| self.keys.binary_search(&(key as u64)).is_err() || self.kept.insert(row);
        filter_record_batch(&batch, &hashes.map(is_first).collect::<BooleanArray>())
    }
}
