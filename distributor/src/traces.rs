//! Trace receivers. `docs/reference/writes.md` has the contract of each protocol.
//!
//! A decoder (`otlp`, `zipkin`, `jaeger`) turns a request into rows, one part at a time, and `table` encodes each part
//! before the next is decoded. Nothing is sent until the whole request is encoded, so a malformed request stores nothing.

mod fuzz;
mod http;
pub(crate) mod jaeger;
pub(crate) mod otlp;
mod parts;
mod translate;
mod zipkin;

use std::fmt::Display;

use arrow_array::RecordBatch;
use opentelemetry_proto::tonic::trace::v1::ResourceSpans;
use parking_lot::Mutex;
use prost::Message;
use sextant_model::ErrorClass;
use sextant_proto::WriteError;
use sextant_tables::spans::{self, from_otlp};

pub use self::fuzz::{fuzz_jaeger_grpc, fuzz_jaeger_thrift, fuzz_otlp_traces, fuzz_zipkin};
pub(crate) use self::parts::RecentParts;
use crate::{
    Caller, Distributor, TableWriteSummary,
    logs::beginning,
    memory::Budget,
    otlp::{Payload, Signal},
    table::{TableWrite, unencodable},
    usage::Reason,
};

/// How much of a request is decoded at once.
pub(crate) const PART_BYTES: usize = 1 << 20;
/// A request may hold this many spans, or one per [`SPAN_BYTES_MIN`] bytes. Only spans without ids are smaller than that.
const SPANS_MAX: usize = 1 << 16;
const SPAN_BYTES_MIN: usize = 16;
/// How much of a name or a parser's message an error shows.
const SHOWN_BYTES_MAX: usize = 200;

/// Adds the spans of a decompressed request.
pub(crate) type Decoder = fn(&[u8], &mut Spans<'_>) -> Result<(), WriteError>;

/// Receives the spans of one request.
pub(crate) struct Spans<'w> {
    write: &'w mut TableWrite,
    budget: Budget,
    count: usize,
    count_max: usize,
    /// Parts of Zipkin spans, which are stored after the rest of the request.
    waiting: Vec<RecordBatch>,
    recent: &'w RecentParts,
}

impl Spans<'_> {
    /// Returns the rows that are still waiting.
    fn read(
        payload: &Payload,
        decoder: Decoder,
        recent: &RecentParts,
        write: &mut TableWrite,
    ) -> Result<Vec<RecordBatch>, WriteError> {
        let budget = write.budget.clone();
        let raw = payload.message(&budget)?;
        let count_max = SPANS_MAX.max(raw.len() / SPAN_BYTES_MIN);
        let mut spans = Spans { write, budget, count: 0, count_max, waiting: Vec::new(), recent };
        decoder(&raw, &mut spans).map(|()| spans.waiting)
    }

    /// Decodes a protobuf request and calls `each` with its parts.
    fn each_part<M: Message + Default>(
        &mut self,
        signal: Signal,
        raw: &[u8],
        each: impl Fn(M, &mut Self) -> Result<(), WriteError>,
    ) -> Result<(), WriteError> {
        for part in signal.split(raw)? {
            let (message, charged) = signal.decode(raw, &part, &self.budget)?;
            each(message, self)?;
            self.budget.release(charged);
        }
        Ok(())
    }

    /// Encodes the valid spans and rejects the others.
    fn add(&mut self, groups: Vec<ResourceSpans>) -> Result<(), WriteError> {
        let rows = self.valid_rows(groups)?;
        self.write.add(&rows)
    }

    fn valid_rows(&mut self, groups: Vec<ResourceSpans>) -> Result<RecordBatch, WriteError> {
        // The table applies `max_row_size`.
        let rows = from_otlp(&groups).map_err(unencodable)?;
        drop(groups);
        self.count(rows.batch.num_rows() + rows.rejected as usize)?;
        self.write.reject(Reason::Invalid, rows.rejected, rows.examples.iter().map(ToString::to_string));
        Ok(rows.batch)
    }

    fn reject(&mut self, name: &str, reason: impl Display) -> Result<(), WriteError> {
        self.reject_with(|| format!("span {:?}: {reason}", beginning(name, SHOWN_BYTES_MAX)))
    }

    fn reject_with(&mut self, reason: impl FnOnce() -> String) -> Result<(), WriteError> {
        self.write.reject(Reason::Invalid, 1, std::iter::once_with(reason));
        self.count(1)
    }

    fn count(&mut self, spans: usize) -> Result<(), WriteError> {
        self.count += spans;
        if self.count <= self.count_max {
            return Ok(());
        }
        let reason = format!("a request of this size may hold at most {} spans", self.count_max);
        Err(WriteError::new(ErrorClass::TooLarge, reason))
    }
}

impl Distributor {
    /// Stores the valid spans of a request. The payload is freed before they are sent.
    async fn ingest_spans(
        &self,
        caller: Caller<'_>,
        payload: Payload,
        decoder: Decoder,
    ) -> Result<TableWriteSummary, WriteError> {
        let tenant = caller.tenant;
        let (waiting, state) = (&Mutex::new(Vec::new()), self.tenant(tenant));
        let read = move |write: &mut TableWrite| {
            Spans::read(&payload, decoder, &state.span_parts, write).map(|rows| *waiting.lock() = rows)
        };
        let mut summary = self.ingest_rows(caller, spans::table(), read).await?;
        let parts = std::mem::take(&mut *waiting.lock());
        if !parts.is_empty() {
            summary.add(Box::pin(self.ingest_parts(caller, parts)).await?);
        }
        Ok(summary)
    }

    /// For protocols without partial success. Rejected spans give an error that clients log and do not retry.
    pub(crate) async fn ingest_spans_or_fail(
        &self,
        caller: Caller<'_>,
        payload: Payload,
        decoder: Decoder,
    ) -> Result<(), WriteError> {
        let TableWriteSummary { rows, rejected_rows, reasons } =
            self.ingest_spans(caller, payload, decoder).await?;
        if rejected_rows == 0 {
            return Ok(());
        }
        let reason = format!(
            "{rejected_rows} of {} spans were rejected, {rows} stored: {}",
            rejected_rows + rows,
            reasons.join("; ")
        );
        Err(WriteError::new(ErrorClass::BadRequest, reason))
    }
}
