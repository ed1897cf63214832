//! Collects the spans of some traces in memory, merged with their parts. A trace that does not fit is cut to its first spans.

use arrow_array::{BooleanArray, RecordBatch};
use datafusion::arrow::compute::filter_record_batch;
use futures::TryStreamExt;
use hashbrown::HashSet;
use sextant_promql_eval::{MemoryCharge, QueryMemory};
use sextant_tables::{
    ArrowError,
    spans::{TraceId, merge_parts},
};

use crate::{error::QueryError, operator::Batches};

/// By default, no trace is cut below this for lack of memory: the caller should then read fewer traces at a time.
const SPANS_MIN: usize = 1000;

/// The trace, batch and row of each distinct span, ordered by trace and start.
pub(super) type Places = Vec<(TraceId, usize, usize)>;

/// The rows of `batches` at some places, which name a batch and a row.
pub(crate) fn rows_at(
    batches: &[RecordBatch],
    places: impl IntoIterator<Item = (usize, usize)>,
) -> Result<Vec<RecordBatch>, ArrowError> {
    let mut masks: Vec<_> = batches.iter().map(|batch| vec![false; batch.num_rows()]).collect();
    places.into_iter().for_each(|(batch, row)| masks[batch][row] = true);
    let used = batches.iter().zip(masks).filter(|(_, mask)| mask.contains(&true));
    used.map(|(batch, mask)| filter_record_batch(batch, &BooleanArray::from(mask))).collect()
}

pub(super) struct Gather {
    pub batches: Vec<RecordBatch>,
    pub memory: MemoryCharge,
    /// The most spans of a trace. It falls when memory runs short.
    pub spans_max: usize,
    pub truncated: HashSet<TraceId>,
    cuts_all: bool,
    places: fn(&[RecordBatch]) -> Result<Places, ArrowError>,
    /// The memory of a batch and of what the query makes of it.
    cost: fn(&RecordBatch) -> usize,
}

impl Gather {
    pub fn new(
        memory: &QueryMemory,
        spans_max: usize,
        places: fn(&[RecordBatch]) -> Result<Places, ArrowError>,
        cost: fn(&RecordBatch) -> usize,
    ) -> Self {
        Self {
            batches: Vec::new(),
            memory: memory.charge(),
            spans_max,
            truncated: HashSet::new(),
            cuts_all: false,
            places,
            cost,
        }
    }

    /// Also cuts small traces if there are too many, for a caller that needs them all at once.
    pub fn cutting_all(self) -> Self {
        Self { cuts_all: true, ..self }
    }

    pub async fn read(&mut self, mut batches: Batches) -> Result<(), QueryError> {
        let half = self.memory.memory().limit() / 2;
        let (mut kept, mut added, mut bytes, mut bytes_max) = (0, 0, 0, half);
        while let Some(batch) = batches.try_next().await? {
            (added, bytes) = (added + batch.num_rows(), bytes + (self.cost)(&batch));
            self.batches.push(batch);
            if added > self.spans_max.max(kept) || bytes > bytes_max {
                (kept, added) = (self.trim(half as f64 / bytes as f64)?, 0);
                bytes = self.batches.iter().map(self.cost).sum();
                bytes_max = half.max(bytes + bytes / 4);
            }
            self.memory.resize(bytes)?;
        }
        if added > 0 && kept + added > self.spans_max {
            self.trim(1.0)?;
        }
        Ok(merge_parts(&mut self.batches)?)
    }

    /// Cuts traces to `spans_max`, which it lowers if only a `share` of the rows fits. Returns the number of spans.
    fn trim(&mut self, share: f64) -> Result<usize, ArrowError> {
        merge_parts(&mut self.batches)?;
        let places = (self.places)(&self.batches)?;
        let traces = || places.chunk_by(|a, b| a.0 == b.0);
        let largest = traces().map(<[_]>::len).max().unwrap_or(0);
        if share < 1.0 && self.cuts_all {
            let rows: usize = self.batches.iter().map(RecordBatch::num_rows).sum();
            let (mut room, mut lengths) =
                ((rows as f64 * share) as usize, Vec::from_iter(traces().map(<[_]>::len)));
            lengths.sort_unstable();
            // Short traces stay whole, and the others get equal parts of the rest.
            for (index, length) in lengths.iter().enumerate() {
                let part = room / (lengths.len() - index);
                if *length > part {
                    self.spans_max = self.spans_max.min(part.max(1));
                    break;
                }
                room -= length;
            }
        } else if share < 1.0 && largest > places.len() / 4 {
            self.spans_max = self.spans_max.min(((largest as f64 * share.min(0.5)) as usize).max(SPANS_MIN));
        }
        self.truncated.extend(traces().filter_map(|spans| Some(spans.get(self.spans_max)?.0)));
        let first = traces().flat_map(|spans| spans.iter().take(self.spans_max));
        self.batches = rows_at(&self.batches, first.map(|&(_, batch, row)| (batch, row)))?;
        Ok(self.batches.iter().map(RecordBatch::num_rows).sum())
    }
}
