//! The response of a task: a binary column of messages, with results first and a report last.

use std::sync::{Arc, LazyLock, atomic::Ordering::Relaxed};

use arrow_array::{Array, BinaryArray, RecordBatch};
use arrow_schema::{DataType, Field, Schema, SchemaRef};
use prost::{Message, Oneof};
use sextant_logql_engine::ScanStats;
use sextant_shard::ShardError;
use sextant_storage::{ReadStats, StorageError};

use crate::error::QueryError;

static SCHEMA: LazyLock<SchemaRef> =
    LazyLock::new(|| Arc::new(Schema::new(vec![Field::new("message", DataType::Binary, false)])));

/// The schema of a task's response.
pub fn schema() -> SchemaRef {
    SCHEMA.clone()
}

/// One message of a task's response.
#[derive(Clone, PartialEq, Message)]
pub struct Answer {
    #[prost(oneof = "Part", tags = "1, 2, 3, 4")]
    part: Option<Part>,
}

/// The content of a message.
#[derive(Clone, PartialEq, Oneof)]
pub enum Part {
    /// A partial result of an aggregation.
    #[prost(bytes = "vec", tag = "1")]
    Partial(Vec<u8>),
    /// Some series of a vector, some lines, or some records of the history.
    #[prost(bytes = "vec", tag = "2")]
    Block(Vec<u8>),
    /// The end of a response.
    #[prost(message, tag = "3")]
    Report(Report),
    /// The task failed.
    #[prost(message, tag = "4")]
    Failure(Failure),
}

/// The statistics of a task.
#[derive(Clone, PartialEq, Message)]
pub struct Report {
    /// Annotations and counts of samples.
    #[prost(bytes = "vec", tag = "1")]
    pub notes: Vec<u8>,
    /// Samples that it read.
    #[prost(uint64, tag = "2")]
    pub samples: u64,
    /// Block read statistics: requests, bytes, chunks from memory, chunks verified, pages, series, samples, chunks from
    /// disk.
    #[prost(uint64, repeated, tag = "3")]
    storage: Vec<u64>,
    /// Log lines scanned, their bytes, and lines kept.
    #[prost(uint64, repeated, tag = "4")]
    lines: Vec<u64>,
}

impl Report {
    /// A report of what was read.
    pub fn new(notes: Vec<u8>, samples: u64, stats: &ReadStats) -> Self {
        let s = stats.snapshot();
        let storage = vec![
            s.requests,
            s.bytes_fetched,
            s.chunks_cached,
            s.chunks_verified,
            s.pages_decoded,
            s.series,
            s.samples,
            s.chunks_from_disk,
        ];
        Self { notes, samples, storage, lines: Vec::new() }
    }

    /// A report of a scan of lines.
    pub fn of_lines(stats: &ScanStats) -> Self {
        let lines = [&stats.lines, &stats.bytes, &stats.kept].map(|n| n.load(Relaxed)).to_vec();
        Self { lines, ..Self::new(Vec::new(), 0, &stats.read) }
    }

    /// Adds the statistics of [`Self::of_lines`] to `stats`.
    pub fn add_lines_to(&self, stats: &ScanStats) -> Result<(), QueryError> {
        let [lines, bytes, kept] = self.lines[..] else { return Err(super::unexpected()) };
        stats.add(lines, bytes, kept);
        self.add_to(&stats.read);
        Ok(())
    }

    /// Adds the block read statistics to `stats`.
    pub fn add_to(&self, stats: &ReadStats) {
        let counters = [
            &stats.requests,
            &stats.bytes_fetched,
            &stats.chunks_cached,
            &stats.chunks_verified,
            &stats.pages_decoded,
            &stats.series,
            &stats.samples,
            &stats.chunks_from_disk,
        ];
        for (counter, n) in counters.into_iter().zip(&self.storage) {
            counter.fetch_add(*n, Relaxed);
        }
    }
}

/// A serialized error, classified by how the caller must handle it.
#[derive(Clone, PartialEq, Message)]
pub struct Failure {
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(string, tag = "2")]
    text: String,
}

impl From<QueryError> for Failure {
    fn from(e: QueryError) -> Self {
        let (kind, text) = match e {
            QueryError::Execution(text) => (1, text),
            QueryError::BadRequest(text) => (9, text),
            // The coordinator checks permissions before it sends a task.
            QueryError::Forbidden(_) => (9, e.to_string()),
            QueryError::Limit(text) | QueryError::Overloaded(text) => (2, text),
            QueryError::Cancelled => (3, String::new()),
            QueryError::Storage(StorageError::Missing { object }) => (4, object),
            QueryError::Shard(ShardError::Limit(text)) => (2, text),
            // The coordinator may have the memory that this querier lacks.
            QueryError::Shard(ShardError::Overloaded(text)) => (7, text),
            QueryError::Shard(e) => (5, e.to_string()),
            QueryError::Storage(e) => (6, e.to_string()),
            QueryError::Worker(text) => (7, text),
            QueryError::Internal(_) | QueryError::Timeout(_) => (8, e.to_string()),
        };
        Self { kind, text }
    }
}

impl From<Failure> for QueryError {
    fn from(Failure { kind, text }: Failure) -> Self {
        match kind {
            1 => Self::Execution(text),
            2 => Self::Limit(text),
            3 => Self::Cancelled,
            4 => Self::Storage(StorageError::Missing { object: text }),
            5 => Self::Shard(ShardError::Unavailable(text)),
            // The problem is the worker's storage or release, so running locally may succeed.
            6 | 7 => Self::Worker(text),
            9 => Self::BadRequest(text),
            _ => Self::Internal(text),
        }
    }
}

/// A message as a row.
pub fn row(part: Part) -> Result<RecordBatch, QueryError> {
    let bytes = Answer { part: Some(part) }.encode_to_vec();
    let column = BinaryArray::from_iter_values([bytes]);
    RecordBatch::try_new(schema(), vec![Arc::new(column)]).map_err(|e| QueryError::Internal(e.to_string()))
}

/// The messages of a batch.
pub fn parts(batch: &RecordBatch) -> Result<Vec<Part>, QueryError> {
    let unreadable = |what: &str| QueryError::Worker(format!("cannot decode task response: {what}"));
    let column = batch.columns().first().and_then(|c| c.as_any().downcast_ref::<BinaryArray>());
    let column = column.ok_or_else(|| unreadable("not a binary column"))?;
    let part = |i| {
        let answer = Answer::decode(column.value(i)).map_err(|e| unreadable(&e.to_string()))?;
        answer.part.ok_or_else(|| unreadable("unknown message"))
    };
    (0..column.len()).map(part).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_keep_what_the_caller_must_do() {
        let errors = [
            QueryError::Execution("a".into()),
            QueryError::BadRequest("g".into()),
            QueryError::Limit("b".into()),
            QueryError::Cancelled,
            QueryError::Storage(StorageError::Missing { object: "c".into() }),
            QueryError::Shard(ShardError::Unavailable("d".into())),
            QueryError::Worker("e".into()),
            QueryError::Internal("f".into()),
        ];
        for error in errors {
            let batch = row(Part::Failure(error.clone().into())).unwrap();
            let [Part::Failure(back)] = &parts(&batch).unwrap()[..] else { panic!("{error}") };
            let back = QueryError::from(back.clone());
            assert_eq!(back.class(), error.class(), "{error}");
            assert!(back.to_string().contains(&error.to_string()), "{back}");
        }
    }

    #[test]
    fn what_is_no_answer_is_refused() {
        for bytes in [&b""[..], b"\xff\xff", b"\x0a\x05ab", b"\x2a\x00"] {
            let column = BinaryArray::from_iter_values([bytes]);
            let batch = RecordBatch::try_new(schema(), vec![Arc::new(column)]).unwrap();
            assert!(matches!(parts(&batch), Err(QueryError::Worker(_))), "{bytes:?}");
        }
    }
}
