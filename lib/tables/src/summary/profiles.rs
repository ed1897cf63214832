//! The summary of profiles has a row for each profile, type and set of labels, with the sum of its values.

use std::sync::Arc;

use arrow_array::{Int64Array, RecordBatch, UInt32Array, cast::AsArray, types::Int64Type};
use arrow_select::{concat::concat_batches, take::take_record_batch};
use hashbrown::HashMap;

use super::SummaryScan;
use crate::{Column, Detail, Result, compacted, profiles::column::*, row_hashes};

/// The columns that tell its rows apart, and the value.
const COLUMNS: [usize; 11] =
    [TIME, CLUSTER, NAMESPACE, POD, CONTAINER, NODE, SERVICE_NAME, PROFILE_TYPE, LABELS, PROFILE_ID, VALUE];
const KEYS: &[usize] = COLUMNS.split_at(COLUMNS.len() - 1).0;
/// A summary is only stored if each of its rows stands for this many on average.
pub(super) const SAMPLES_MIN: usize = 16;

/// Builds the summary of a row group.
#[derive(Default)]
pub struct ProfileSums {
    sums: Vec<RecordBatch>,
    samples: usize,
}

impl ProfileSums {
    /// Adds stored rows.
    pub fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        let (mut indexes, mut firsts, mut sums) = (HashMap::new(), Vec::new(), Vec::<i64>::new());
        let values = batch.column(VALUE).as_primitive::<Int64Type>().values();
        for (row, (hash, value)) in (0..).zip(row_hashes(batch, KEYS)?.into_iter().zip(values)) {
            let index = *indexes.entry(hash).or_insert_with(|| {
                firsts.push(row);
                sums.push(0);
                sums.len() - 1
            });
            sums[index] = sums[index].saturating_add(*value);
        }
        let (schema, mut columns, _) =
            take_record_batch(&batch.project(&COLUMNS)?, &UInt32Array::from(firsts))?.into_parts();
        columns[KEYS.len()] = Arc::new(Int64Array::from(sums));
        self.sums.push(compacted(&RecordBatch::try_new(schema, columns)?)?);
        self.samples += batch.num_rows();
        Ok(())
    }

    /// `None` if the summary would not be much smaller than the rows.
    pub fn finish(self) -> Result<Option<RecordBatch>> {
        let rows: usize = self.sums.iter().map(RecordBatch::num_rows).sum();
        let first = self.sums.first().filter(|_| rows * SAMPLES_MIN <= self.samples);
        first.map(|first| concat_batches(first.schema_ref(), &self.sums)).transpose()
    }
}

pub(super) fn covers(scan: &SummaryScan) -> bool {
    let is_key = |column: &Column| KEYS.contains(&column.index());
    let is_known =
        |column: &Column| is_key(column) || scan.detail == Detail::Sums && *column == Column::Stored(VALUE);
    matches!(scan.detail, Detail::Distinct | Detail::Keys | Detail::Sums)
        && scan.columns.iter().all(is_known)
        && scan.tested().all(is_key)
}
