//! A sealed generation's lines of one tenant, as a block takes them.

use std::{ops::Range, sync::Arc};

use sextant_model::Labels;
use sextant_proto::LogBatch;

use super::LogRows;
use crate::head::TenantHead;

/// Where a line is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPlace {
    /// Nanoseconds since the epoch.
    pub timestamp_ns: i64,
    /// Position among the streams.
    pub stream: u32,
    /// Position of the batch.
    pub batch: u32,
    /// Row in the batch.
    pub row: u32,
}

/// Rows of a stream that follow each other in a batch.
struct Run {
    stream: u32,
    batch: u32,
    rows: Range<u32>,
}

/// See the module's documentation.
pub struct LogFlush {
    streams: Vec<Labels>,
    batches: Vec<Arc<LogBatch>>,
    runs: Vec<Run>,
    lines: usize,
}

impl LogFlush {
    /// Takes note of all lines. The generation must be sealed.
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

    /// How many lines there are.
    pub fn lines(&self) -> usize {
        self.lines
    }

    /// The places of all lines, in the order in which they came.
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

    /// The batches that [`LogPlace::batch`] counts.
    pub fn batches(&self) -> impl Iterator<Item = &LogBatch> {
        self.batches.iter().map(|b| &**b)
    }
}
