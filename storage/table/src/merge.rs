//! Merges sorted blocks as a stream: a few batches of each input and one output are in memory.

use std::collections::VecDeque;

use arrow_array::RecordBatch;
use arrow_row::Rows;
use futures::{StreamExt, TryStreamExt, stream::BoxStream};
use sextant_proto::FormatVersion;
use sextant_storage::{BlockFiles, Result};
use sextant_tables::{Column, Selection, SortKeys, Table, sorted_batches};

use super::{TableBlock, invalid, write::TableWriter};

/// The decoded batches of all inputs together.
const INPUT_BYTES: usize = 16 << 20;
/// Rows with one sort key are compared with each other only within this many batches of an input.
const TIED_BATCHES_MAX: usize = 8;

struct Input {
    /// `None` once it has ended.
    batches: Option<BoxStream<'static, Result<RecordBatch>>>,
    /// Batches with their keys, and the first row of each that is not merged yet.
    pending: VecDeque<(RecordBatch, Rows, usize)>,
}

impl Input {
    /// The key below which the input has no unread rows. `None` if it has none at all.
    fn horizon(&self) -> Option<Option<arrow_row::Row<'_>>> {
        self.batches.as_ref().map(|_| self.pending.back().map(|(_, keys, _)| keys.row(keys.num_rows() - 1)))
    }

    /// Removes the leading rows whose keys satisfy `is_due`.
    fn take(&mut self, is_due: impl Fn(&[u8]) -> bool, out: &mut Vec<RecordBatch>) {
        while let Some((batch, keys, first)) = self.pending.front_mut() {
            let due = (*first..keys.num_rows()).take_while(|&row| is_due(keys.row(row).data())).count();
            out.extend((due > 0).then(|| batch.slice(*first, due)));
            *first += due;
            if *first < keys.num_rows() {
                return;
            }
            self.pending.pop_front();
        }
    }
}

/// Merges blocks without their duplicate and deleted rows.
pub struct TableMerge {
    table: Table,
    level: u8,
    format: FormatVersion,
    output_bytes_max: usize,
    keys: SortKeys,
    inputs: Vec<Input>,
}

impl TableMerge {
    pub fn new(
        table: Table,
        blocks: &[TableBlock],
        (level, format): (u8, FormatVersion),
        selection: &Selection,
        output_bytes_max: usize,
    ) -> Result<Self> {
        let columns: Vec<_> = (0..table.stored.fields().len()).map(Column::Stored).collect();
        let input = |block: &TableBlock| Input {
            batches: Some(block.read(&columns, selection, INPUT_BYTES / 2 / blocks.len()).boxed()),
            pending: VecDeque::new(),
        };
        let keys = SortKeys::new(table).map_err(invalid)?;
        Ok(Self { table, level, format, output_bytes_max, keys, inputs: blocks.iter().map(input).collect() })
    }

    /// The next output, or `None` when all rows are written.
    pub async fn next(&mut self) -> Result<Option<BlockFiles>> {
        let (table, mut writer) = (self.table, TableWriter::new(self.table, self.level, self.format));
        while writer.size() <= self.output_bytes_max
            && let Some(rows) = self.round().await?
        {
            let write = move || {
                for batch in sorted_batches(table, rows).map_err(invalid)? {
                    writer.push(batch.map_err(invalid)?)?;
                }
                Ok::<_, sextant_storage::StorageError>(writer)
            };
            writer = tokio::task::spawn_blocking(write).await.map_err(invalid)??;
        }
        tokio::task::spawn_blocking(move || writer.finish()).await.map_err(invalid)?
    }

    /// Returns rows that sort before all remaining ones. Reads about one batch of each input.
    async fn round(&mut self) -> Result<Option<Vec<RecordBatch>>> {
        let mut rows = Vec::new();
        for _ in 0..self.inputs.len() {
            let horizons =
                self.inputs.iter().enumerate().filter_map(|(i, input)| Some((input.horizon()?, i)));
            let Some((horizon, lagging)) = horizons.min() else {
                self.inputs.iter_mut().for_each(|input| input.take(|_| true, &mut rows));
                return Ok((!rows.is_empty()).then_some(rows));
            };
            if let Some(horizon) = horizon.map(|key| key.data().to_vec()) {
                // Rows with the horizon's key stay, because their duplicates may follow.
                let is_stuck = self.inputs[lagging].pending.len() >= TIED_BATCHES_MAX;
                let is_due = |key: &[u8]| *key < *horizon || is_stuck && *key == *horizon;
                self.inputs.iter_mut().for_each(|input| input.take(is_due, &mut rows));
            }
            let input = &mut self.inputs[lagging];
            let Some(batches) = &mut input.batches else { continue };
            match batches.try_next().await? {
                Some(batch) => {
                    let keys = self.keys.of(&batch).map_err(invalid)?;
                    input.pending.push_back((batch, keys, 0));
                }
                None => input.batches = None,
            }
        }
        Ok((!self.inputs.is_empty()).then_some(rows))
    }
}
