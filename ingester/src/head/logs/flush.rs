//! One tenant's log lines in a sealed generation, as input for the block writer.

use std::{ops::Range, sync::Arc};

use sextant_model::Labels;
use sextant_shard::LogBatch;

use super::LogRows;
use crate::head::TenantHead;

/// The location of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPlace {
    /// Nanoseconds since the epoch.
    pub timestamp_ns: i64,
    /// Index of the stream.
    pub stream: u32,
    /// Index of the batch.
    pub batch: u32,
    /// Row in the batch.
    pub row: u32,
}

/// Consecutive rows of one stream in a batch.
struct Run {
    stream: u32,
    batch: u32,
    rows: Range<u32>,
}

/// One tenant's sealed log lines, ready to be written as a block.
pub struct LogFlush {
    streams: Vec<Labels>,
    batches: Vec<Arc<LogBatch>>,
    runs: Vec<Run>,
    lines: usize,
}

impl LogFlush {
    /// Indexes all lines. The generation must be sealed.
    pub fn new(head: &TenantHead) -> Self {
        let rows = head.logs.read();
        let rows: &LogRows = &rows;
        let mut runs = Vec::new();
        for (batch, held) in rows.held.iter().enumerate() {
            for s in &held.streams {
                let run = |rows| Run { stream: s.stream, batch: batch as u32, rows };
                runs.extend(s.ranges().into_iter().map(run));
            }
        }
        Self {
            streams: rows.streams.iter().map(|s| s.labels.clone()).collect(),
            batches: rows.held.iter().map(|h| h.batch.clone()).collect(),
            runs,
            lines: rows.rows as usize,
        }
    }

    /// The streams.
    pub fn streams(&self) -> &[Labels] {
        &self.streams
    }

    /// The number of lines.
    pub fn lines(&self) -> usize {
        self.lines
    }

    /// The locations of all lines, in arrival order.
    pub fn places(&self) -> impl Iterator<Item = LogPlace> {
        self.runs.iter().flat_map(|run| {
            let batch = &self.batches[run.batch as usize];
            run.rows.clone().map(|row| LogPlace {
                timestamp_ns: batch.timestamp(row),
                stream: run.stream,
                batch: run.batch,
                row,
            })
        })
    }

    /// The batches that [`LogPlace::batch`] indexes.
    pub fn batches(&self) -> impl Iterator<Item = &LogBatch> {
        self.batches.iter().map(|b| &**b)
    }
}
