//! Stores the parts of Zipkin spans that arrive without their span.
//!
//! Such a part is stored as a copy of its span with the part merged in, marked by [`PART_FLAGS`]. So it has the span's time, and a
//! scan finds all that a search asks for in one row. If the span is not found, the part is stored alone. Readers merge either way.

use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
    pin::pin,
    time::Duration,
};

use arrow_array::{
    BooleanArray, RecordBatch,
    cast::AsArray,
    types::{TimestampNanosecondType, UInt32Type},
};
use arrow_select::filter::filter_record_batch;
use futures::TryStreamExt;
use parking_lot::Mutex;
use sextant_model::{ErrorClass, ScopedTenant};
use sextant_proto::WriteError;
use sextant_runtime::fault;
use sextant_shard::ShardError;
use sextant_storage::StorageError;
use sextant_storage_table::TableSource;
use sextant_tables::{
    ArrowError, Column, Keys, Selection, Signal, batch_bytes,
    spans::{self, PART_FLAGS, SpanId, TraceId, column, from_otlp, row_ids, take_merged, to_otlp},
};
use tokio::sync::Semaphore;

use super::Spans;
use crate::{
    Caller, Distributor, TableWriteSummary,
    table::{TableWrite, unencodable},
};

/// The parts of a request whose spans are looked up, and those spans.
const WAITING_BYTES_MAX: usize = 1 << 20;
const FOUND_BYTES_MAX: usize = 4 << 20;
/// A lookup reads the heads and this many of the newest blocks.
const BLOCKS_MAX: usize = 16;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);
/// Bounds the memory of all lookups.
static LOOKUPS: Semaphore = Semaphore::const_new(4);
/// Merging a row, and converting it to OTLP and back, takes about this many times its size.
const COPIES: usize = 8;

/// The ids of a tenant's latest parts. If their span arrives after them, it gets its merged copy then.
pub(crate) type RecentParts = Mutex<HashSet<(TraceId, SpanId)>>;
const RECENT_MAX: usize = 1 << 13;

#[derive(Debug, thiserror::Error)]
enum LookupError {
    #[error(transparent)]
    Shard(#[from] ShardError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Head(#[from] sextant_storage::HeadError),
    #[error(transparent)]
    Rows(#[from] ArrowError),
}

fn bytes(batches: &[RecordBatch]) -> usize {
    batches.iter().map(batch_bytes).sum()
}

impl Spans<'_> {
    /// Encodes spans together with their parts, and keeps back the other parts.
    pub(super) fn add_with_parts(&mut self, rows: RecordBatch) -> Result<(), WriteError> {
        let mut whole = vec![rows];
        if let Some(merged) = take_merged(&mut whole).map_err(unencodable)? {
            let flags = merged.column(column::FLAGS).as_primitive::<UInt32Type>();
            let select = |is_part: bool| {
                let mask = BooleanArray::from_unary(flags, |flags| (flags == PART_FLAGS) == is_part);
                filter_record_batch(&merged, &mask).map_err(unencodable)
            };
            whole.push(select(false)?);
            let parts = select(true)?;
            if bytes(&self.waiting) + batch_bytes(&parts) > WAITING_BYTES_MAX {
                Found::default().write(&[parts], self.write)?;
            } else if parts.num_rows() > 0 {
                self.waiting.push(parts);
            }
        }
        for rows in whole.iter().filter(|rows| rows.num_rows() > 0) {
            self.write.add(rows)?;
            let recent = self.recent.lock();
            let has_parts: BooleanArray =
                row_ids(rows).map_err(unencodable)?.map(|id| recent.contains(&id)).collect();
            if has_parts.true_count() > 0 && bytes(&self.waiting) < WAITING_BYTES_MAX {
                self.waiting.push(filter_record_batch(rows, &has_parts).map_err(unencodable)?);
            }
        }
        Ok(())
    }
}

impl Distributor {
    pub(super) async fn ingest_parts(
        &self,
        caller: Caller<'_>,
        parts: Vec<RecordBatch>,
    ) -> Result<TableWriteSummary, WriteError> {
        let tenant = caller.tenant;
        fault::hit("distributor.span_parts")
            .map_err(|e| WriteError::new(ErrorClass::Unavailable, e.to_string()))?;
        let mut found = Found::default();
        for batch in &parts {
            found.wanted.extend(row_ids(batch).map_err(unencodable)?);
        }
        {
            let state = self.tenant(tenant);
            let mut recent = state.span_parts.lock();
            if recent.len() > RECENT_MAX {
                recent.clear();
            }
            recent.extend(&found.wanted);
        }
        if let Some(source) = &self.tables {
            let lookup = async {
                let _permit = LOOKUPS.acquire().await;
                if found.read(source, tenant).await.is_err() {
                    // A merge may have outdated the manifest.
                    source.manifests.of(Signal::Table(spans::table())).refresh(tenant).await?;
                    found.read(source, tenant).await?;
                }
                Ok::<_, LookupError>(())
            };
            let outcome = tokio::time::timeout(LOOKUP_TIMEOUT, Box::pin(lookup)).await;
            if !matches!(outcome, Ok(Ok(()))) {
                tracing::debug!(tenant = %tenant.id(), ?outcome, "cannot look up the spans of late Zipkin parts");
            }
        }
        self.ingest_rows(caller, spans::table(), move |write| found.write(&parts, write)).await
    }
}

/// What is stored of the traces of some parts.
#[derive(Default)]
struct Found {
    wanted: HashSet<(TraceId, SpanId)>,
    /// The rows with one of these ids.
    rows: Vec<RecordBatch>,
    /// The latest start in each trace.
    times: HashMap<Vec<u8>, i64>,
}

impl Found {
    async fn read(&mut self, source: &TableSource, tenant: &ScopedTenant) -> Result<(), LookupError> {
        let view = source.view(tenant, spans::table(), None).await?;
        let columns = Vec::from_iter((0..view.table.spec.schema.fields().len()).map(Column::Stored));
        let keys = Keys::new(self.wanted.iter().map(|(trace, _)| trace));
        let selection = Selection { time: 1..=i64::MAX, keys: Some(keys), after_position: 0 };
        let mut missing = self.wanted.clone();
        let mut views = vec![view.clone()];
        for shard in view.shards()? {
            let head = view.head(shard, &columns, &selection, &[], None).await?;
            for batch in head.batches {
                self.add(&batch?, &mut missing)?;
            }
            views.extend(head.flushed);
        }
        let mut blocks = Vec::new();
        for view in &views {
            blocks.extend(view.blocks(&selection).map(|block| (view, block)));
        }
        blocks.sort_by_key(|(_, block)| Reverse(*block.time_ns().end()));
        for (view, block) in blocks.into_iter().take(BLOCKS_MAX) {
            if missing.is_empty() {
                break;
            }
            let mut batches = pin!(view.open(block).await?.read(&columns, &selection, FOUND_BYTES_MAX));
            while let Some(batch) = batches.try_next().await? {
                self.add(&batch, &mut missing)?;
            }
        }
        Ok(())
    }

    fn add(
        &mut self,
        batch: &RecordBatch,
        missing: &mut HashSet<(TraceId, SpanId)>,
    ) -> Result<(), ArrowError> {
        let times = batch.column(column::TIME).as_primitive::<TimestampNanosecondType>().values();
        let mut rows = Vec::new();
        for (row, id) in row_ids(batch)?.enumerate() {
            let latest = self.times.entry(id.0.to_vec()).or_default();
            *latest = times[row].max(*latest);
            if self.wanted.contains(&id) {
                missing.remove(&id);
                rows.push((batch, row));
            }
        }
        if !rows.is_empty() && bytes(&self.rows) < FOUND_BYTES_MAX {
            // Unlike a filter, this keeps none of the batch's dictionaries alive.
            self.rows.push(from_otlp(&to_otlp(rows.into_iter()))?.batch);
        }
        Ok(())
    }

    fn write(&self, parts: &[RecordBatch], write: &mut TableWrite) -> Result<(), WriteError> {
        let mut rows = [parts, &self.rows].concat();
        let charged = COPIES * bytes(&rows);
        write.budget.charge(charged)?;
        let merged = take_merged(&mut rows).map_err(unencodable)?;
        let mut groups =
            to_otlp(merged.iter().flat_map(|batch| (0..batch.num_rows()).map(move |row| (batch, row))));
        for span in
            groups.iter_mut().flat_map(|group| &mut group.scope_spans).flat_map(|scope| &mut scope.spans)
        {
            span.flags = PART_FLAGS;
            if span.start_time_unix_nano == 0 {
                let start = self.times.get(&span.trace_id).copied().unwrap_or(write.now_ms * 1_000_000);
                span.start_time_unix_nano = start as u64;
                span.end_time_unix_nano = start.saturating_add_unsigned(span.end_time_unix_nano) as u64;
            }
        }
        if !groups.is_empty() {
            write.add(&from_otlp(&groups).map_err(unencodable)?.batch)?;
        }
        write.budget.release(charged);
        Ok(())
    }
}
