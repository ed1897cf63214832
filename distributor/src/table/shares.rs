//! Divides the rows of a table between the shares of `table_ingestion_rate`.

use arrow_array::{BooleanArray, RecordBatch, cast::AsArray, types::TimestampNanosecondType};
use arrow_select::filter::filter_record_batch;
use sextant_proto::WriteError;
use sextant_shard::volume::place_runs;
use sextant_tables::batch_bytes;

use super::{TableWrite, sizes::RowSizes, unencodable};
use crate::{rate::Limit, usage::Reason};

impl TableWrite {
    /// Encodes rows, except those of the places that are shed, and notes what each place takes.
    pub(super) fn add_allowed(&mut self, batch: &RecordBatch) -> Result<(), WriteError> {
        if self.limits.table_ingestion_rate <= 0.0 {
            return self.encode(batch);
        }
        let mut positions = Vec::with_capacity(batch.num_rows());
        for (names, rows) in place_runs(batch) {
            positions.resize(rows.end, self.demand.position(names));
        }
        if self.demand.has_shed() {
            return self.add_unshed(batch, &positions);
        }
        let before = self.bytes;
        self.encode(batch)?;
        // Rows share their resources, so the size of the whole is divided in proportion.
        let (sizes, mut tokens) = (RowSizes::of(batch), self.bytes - before);
        let mut weights: u64 = (0..batch.num_rows()).map(|row| sizes.whole(row) as u64).sum();
        let times = batch[self.table.spec.time].as_primitive::<TimestampNanosecondType>();
        for (row, position) in positions.into_iter().enumerate() {
            let weight = sizes.whole(row) as u64;
            let own = tokens * weight / weights.max(1);
            self.demand.add(position, own, times.value(row) / 1_000_000);
            (tokens, weights) = (tokens - own, weights - weight);
        }
        Ok(())
    }

    fn add_unshed(&mut self, batch: &RecordBatch, positions: &[usize]) -> Result<(), WriteError> {
        let is_kept = |position: &usize| !self.demand.parts[*position].is_shed;
        let Some(&shed) = positions.iter().find(|position| !is_kept(position)) else {
            return self.encode(batch);
        };
        let mask = BooleanArray::from(Vec::from_iter(positions.iter().map(is_kept)));
        let reason = self.demand.parts[shed].reason(Limit::Table(self.table.name()), &self.limits);
        let reason = Some(reason).filter(|reason| !self.summary.reasons.contains(reason));
        self.reject(Reason::RateLimit, mask.false_count() as u64, reason);
        if mask.true_count() > 0 {
            let copy_bytes = batch_bytes(batch);
            self.budget.charge(copy_bytes)?;
            self.encode(&filter_record_batch(batch, &mask).map_err(unencodable)?)?;
            self.budget.release(copy_bytes);
        }
        Ok(())
    }
}
