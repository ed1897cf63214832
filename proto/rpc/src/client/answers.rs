//! Reassembles read responses from their parts.

use std::{ops::Range, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use sextant_model::{Labels, SeriesSet};
use sextant_proto::SelectLimits;
use sextant_runtime::memory::Reservation;
use sextant_shard::{HeadSelection, MalformedBatch, ShardError, TableRows, messages::ScanTableResponse};
use sextant_tables::decode_ipc;

use crate::wire::{
    list::{Item, decode_list},
    series::{NotTaken, Part, Parts},
    tables,
};

/// Collects the parts of one response. Each attempt starts a new one, so parts from a failed attempt are discarded.
pub(super) trait Answer: Send {
    type Done: Send;

    /// Adds the next part. [`NotTaken::Malformed`] is retried like a missing response; other errors are final.
    fn take(&mut self, message: Bytes) -> Result<(), NotTaken>;

    /// Finishes the response. `memory` accounts for the parts, so a result that keeps them must keep it too.
    fn done(self, memory: Arc<Reservation>) -> Result<Self::Done, NotTaken>;
}

pub(super) struct ListAnswer<T>(Vec<T>);

impl<T> Default for ListAnswer<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Item> Answer for ListAnswer<T> {
    type Done = Vec<T>;

    fn take(&mut self, message: Bytes) -> Result<(), NotTaken> {
        self.0.append(&mut decode_list(&message)?);
        Ok(())
    }

    fn done(self, memory: Arc<Reservation>) -> Result<Vec<T>, NotTaken> {
        Ok(self.0.into_iter().map(|item| item.holding(&memory)).collect())
    }
}

impl Answer for TableRows {
    type Done = Self;

    fn take(&mut self, message: Bytes) -> Result<(), NotTaken> {
        let ScanTableResponse { rows, position } = tables::decode(message)?;
        self.position = position;
        if !rows.is_empty() {
            self.batches.push(decode_ipc(rows).map_err(|_| MalformedBatch("invalid Arrow stream"))?);
        }
        Ok(())
    }

    fn done(self, memory: Arc<Reservation>) -> Result<Self, NotTaken> {
        Ok(Self { memory: Some(memory), ..self })
    }
}

/// The selections of a find, still encoded.
pub(super) struct FoundAnswer {
    limits: SelectLimits,
    /// Total samples in all selections but the last.
    samples: usize,
    selections: Vec<(u32, Parts)>,
}

impl FoundAnswer {
    pub(super) fn new(limits: SelectLimits) -> Self {
        Self { limits, samples: 0, selections: Vec::new() }
    }
}

impl Answer for FoundAnswer {
    type Done = Vec<Arc<dyn HeadSelection>>;

    fn take(&mut self, message: Bytes) -> Result<(), NotTaken> {
        let part = Part::decode(message)?;
        let malformed = |reason| NotTaken::Malformed(MalformedBatch(reason));
        match self.selections.last() {
            Some((last, parts)) if *last < part.selection => {
                self.samples += parts.samples();
                self.selections.push((part.selection, Parts::default()));
            }
            Some((last, _)) if *last > part.selection => return Err(malformed("selections out of order")),
            Some(_) => {}
            None => self.selections.push((part.selection, Parts::default())),
        }
        let samples_max = self.limits.samples_max.saturating_sub(self.samples);
        match self.selections.last_mut() {
            Some((_, parts)) => parts.push(part, self.limits.series_max, samples_max),
            None => Err(malformed("no selection")),
        }
    }

    fn done(self, memory: Arc<Reservation>) -> Result<Self::Done, NotTaken> {
        let bytes: usize = self.selections.iter().map(|(_, parts)| parts.bytes()).sum();
        tracing::trace!(bytes, selections = self.selections.len(), "found");
        let selection = |(_, parts)| -> Arc<dyn HeadSelection> {
            Arc::new(RemoteSelection { parts, _memory: memory.clone() })
        };
        Ok(self.selections.into_iter().map(selection).collect())
    }
}

/// A response that is a single series set.
pub(super) struct SetAnswer {
    limits: SelectLimits,
    parts: Parts,
}

impl SetAnswer {
    pub(super) fn new(limits: SelectLimits) -> Self {
        Self { limits, parts: Parts::default() }
    }
}

impl Answer for SetAnswer {
    type Done = SeriesSet;

    fn take(&mut self, message: Bytes) -> Result<(), NotTaken> {
        self.parts.push(Part::decode(message)?, self.limits.series_max, self.limits.samples_max)
    }

    fn done(self, _: Arc<Reservation>) -> Result<SeriesSet, NotTaken> {
        Ok(self.parts.read(0..self.parts.labels.len())?)
    }
}

/// A selection whose samples have been fetched, and are still encoded.
struct RemoteSelection {
    parts: Parts,
    _memory: Arc<Reservation>,
}

#[async_trait]
impl HeadSelection for RemoteSelection {
    fn labels(&self) -> &[Labels] {
        &self.parts.labels
    }

    fn estimate(&self, i: usize) -> usize {
        self.parts.estimate(i)
    }

    async fn read(&self, series: Range<usize>) -> Result<SeriesSet, ShardError> {
        let malformed = |e| ShardError::Unavailable(format!("cannot decode a shard's response: {e}"));
        self.parts.read(series).map_err(malformed)
    }
}
