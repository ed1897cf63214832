//! Writes the rows of any table: applies the tenant's limits, splits the rows by shard and size, and appends the batches.
//!
//! An unavailable shard fails the request. Other batches may be durable by then; a retry produces the same batches, which are
//! stored once.

mod shares;
mod sizes;
mod truncate;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use arrow_array::{
    RecordBatch, UInt64Array,
    cast::AsArray,
    types::{Int64Type, TimestampNanosecondType},
};
use arrow_select::take::take_record_batch;
use bytes::Bytes;
use futures::{StreamExt, stream};
use sextant_compile_once::compile_once;
use sextant_limits::{TenantLimits, TenantNaming};
use sextant_model::{ErrorClass, ScopedTenant};
use sextant_proto::{WriteError, WriteFence};
use sextant_shard::{Routes, ShardError, ShardId};
use sextant_tables::{ArrowError, Table, TableBatch, batch_bytes};

use self::sizes::RowSizes;
use crate::{
    Caller, Distributor, RequestError,
    losses::Lost,
    memory::Budget,
    rate::{Demand, Limit},
    send::{BATCH_BYTES_MAX, Conditions, shard_failure},
    usage::{Reason, Rejected},
};

/// How many reasons a summary holds.
const REASONS_MAX: usize = 10;
/// Batches of one request that are sent at once, so that they can share a sync.
const APPENDS_MAX: usize = 8;
/// Room in a batch for its header and schema.
const FRAMING_BYTES: usize = 32 << 10;

/// The result of a write to a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableWriteSummary {
    /// Rows that are durable.
    pub rows: u64,
    /// Rows that were rejected. A retry would not store them either.
    pub rejected_rows: u64,
    /// Why the first of them were rejected.
    pub reasons: Vec<String>,
}

impl TableWriteSummary {
    pub(crate) fn add(&mut self, other: Self) {
        self.rows += other.rows;
        self.rejected_rows += other.rejected_rows;
        self.reasons.extend(other.reasons);
        self.reasons.truncate(REASONS_MAX);
    }
}

/// An encoded batch and its destination.
struct Piece {
    shard: ShardId,
    rows: u64,
    bytes: Bytes,
}

/// The encoded rows of one request.
pub(crate) struct TableWrite {
    tenant: ScopedTenant,
    table: Table,
    pub limits: Arc<TenantLimits>,
    routes: Routes,
    pub now_ms: i64,
    /// The newest timestamp of a row.
    newest_ms: i64,
    /// The rows that ended before this time are counted as late.
    late_before_ns: i64,
    late: u64,
    fence: Option<Arc<WriteFence>>,
    /// Holds the memory of `pieces`.
    pub budget: Budget,
    pieces: Vec<Piece>,
    /// The size of the rows, for the rate limit.
    bytes: u64,
    demand: Demand,
    rejected: Rejected,
    pub lost: Lost,
    /// Set if the rows are spans, and the tenant has rules for them.
    rules: Option<Arc<TenantNaming>>,
    summary: TableWriteSummary,
}

pub(crate) fn unencodable(e: ArrowError) -> WriteError {
    WriteError::new(ErrorClass::BadRequest, format!("the rows cannot be encoded: {e}"))
}

impl TableWrite {
    pub(crate) fn new(
        tenant: &ScopedTenant,
        table: Table,
        limits: Arc<TenantLimits>,
        routes: Routes,
        now_ms: i64,
        budget: Budget,
    ) -> Self {
        let (pieces, rejected, summary) = Default::default();
        Self {
            tenant: tenant.clone(),
            table,
            limits,
            routes,
            now_ms,
            newest_ms: i64::MIN,
            late_before_ns: i64::MIN,
            late: 0,
            fence: None,
            budget,
            pieces,
            bytes: 0,
            demand: Demand::default(),
            rejected,
            lost: Lost::default(),
            rules: None,
            summary,
        }
    }

    /// Records rows that cannot be stored.
    pub(crate) fn reject(&mut self, reason: Reason, rows: u64, texts: impl IntoIterator<Item = String>) {
        self.rejected.add(reason, rows);
        self.summary.rejected_rows += rows;
        let room = REASONS_MAX - self.summary.reasons.len();
        self.summary.reasons.extend(texts.into_iter().take(room));
    }

    /// Encodes rows. Equal rows in equal order give equal write ids.
    pub(crate) fn add(&mut self, batch: &RecordBatch) -> Result<(), WriteError> {
        self.check_schema(batch)?;
        match self.rules.clone() {
            Some(naming) => self.add_by_rules(&naming.span_rules, batch),
            None => self.add_in_scope(batch),
        }
    }

    pub(crate) fn add_in_scope(&mut self, batch: &RecordBatch) -> Result<(), WriteError> {
        let Some(scope) = self.tenant.scope().cloned() else { return self.add_allowed(batch) };
        let copy_bytes = batch_bytes(batch);
        self.budget.charge(copy_bytes)?;
        let inside = self.confine(&scope, batch).map_err(unencodable)?;
        if inside.num_rows() > 0 {
            self.add_allowed(&inside)?;
        }
        self.budget.release(copy_bytes);
        Ok(())
    }

    fn encode(&mut self, batch: &RecordBatch) -> Result<(), WriteError> {
        let too_large = self.encode_fitting(batch)?;
        if !too_large.is_empty() && self.table == sextant_tables::spans::table() {
            return self.encode_truncated(batch, too_large);
        }
        self.reject_oversized(batch, &too_large);
        Ok(())
    }

    fn reject_oversized(&mut self, batch: &RecordBatch, rows: &[usize]) {
        if rows.is_empty() {
            return;
        }
        let (table, limit, sizes) = (self.table, self.limits.max_row_size, RowSizes::of(batch));
        let reasons = rows.iter().map(|&row| {
            let (name, bytes) = (row_name(table, batch, row), sizes.whole(row));
            format!("limit max_row_size ({limit}) exceeded by {name}, which has {bytes} bytes; raise it with limits key max_row_size")
        });
        self.reject(Reason::TooLarge, rows.len() as u64, reasons);
        self.lost.add_rows(batch, Reason::TooLarge, |row| rows.binary_search(row).is_ok());
    }

    /// Encodes the rows within `max_row_size`, and returns the others in order.
    fn encode_fitting(&mut self, batch: &RecordBatch) -> Result<Vec<usize>, WriteError> {
        let times = batch
            .column_by_name(self.table.spec.time)
            .map(|times| times.as_primitive::<TimestampNanosecondType>());
        let newest_ns = times.and_then(|times| times.values().iter().max());
        self.newest_ms = self.newest_ms.max(newest_ns.map_or(i64::MIN, |ns| ns.div_euclid(1_000_000)));
        let sizes = RowSizes::of(batch);
        let limit = self.limits.max_row_size;
        let fits = |row: &usize| limit == 0 || sizes.whole(*row) as u64 <= limit;
        let too_large: Vec<usize> = (0..batch.num_rows()).filter(|row| !fits(row)).collect();
        if let (true, [shard], []) = (self.routes.is_fixed(), self.routes.shards(0), &too_large[..]) {
            return self.add_to(*shard, batch, &sizes).map(|()| Vec::new());
        }
        let (shard_of, newest_ms) = self.routes.of_rows(self.table, batch).map_err(unencodable)?;
        self.routes.check(newest_ms)?;
        let mut by_shard = BTreeMap::<ShardId, Vec<u64>>::new();
        for row in (0..batch.num_rows()).filter(fits) {
            by_shard.entry(shard_of[row]).or_default().push(row as u64);
        }
        let copy_bytes = batch_bytes(batch);
        self.budget.charge(copy_bytes)?;
        for (shard, rows) in by_shard {
            let rows = take_record_batch(batch, &UInt64Array::from(rows)).map_err(unencodable)?;
            self.add_to(shard, &rows, &RowSizes::of(&rows))?;
        }
        self.budget.release(copy_bytes);
        Ok(too_large)
    }

    fn add_to(&mut self, shard: ShardId, batch: &RecordBatch, sizes: &RowSizes) -> Result<(), WriteError> {
        self.late += ended_before(self.table, batch, self.late_before_ns);
        for (rows, size) in sizes.cut(BATCH_BYTES_MAX - FRAMING_BYTES) {
            self.budget.charge(size + FRAMING_BYTES)?;
            let piece = (rows.len() < batch.num_rows()).then(|| batch.slice(rows.start, rows.len()));
            let bytes = TableBatch::pack(
                self.tenant.as_str(),
                self.table,
                self.now_ms,
                piece.as_ref().unwrap_or(batch),
            );
            self.pieces.push(Piece { shard, rows: rows.len() as u64, bytes: bytes.map_err(unencodable)? });
            self.bytes += size as u64;
        }
        Ok(())
    }

    pub(crate) fn batches(&self) -> impl Iterator<Item = &Bytes> {
        self.pieces.iter().map(|piece| &piece.bytes)
    }

    fn check_schema(&self, batch: &RecordBatch) -> Result<(), WriteError> {
        let (found, expected) = (batch.schema_ref().fields(), self.table.spec.schema.fields());
        let problem = match found.iter().zip(expected).find(|(found, expected)| found != expected) {
            Some((found, expected)) => format!("found the column {found}, expected {expected}"),
            None if found.len() == expected.len() => return Ok(()),
            None => format!("found {} columns, expected {}", found.len(), expected.len()),
        };
        let reason = format!("the rows do not match the table {}: {problem}", self.table.name());
        Err(WriteError::new(ErrorClass::BadRequest, reason))
    }
}

/// How many rows ended before a time. Only spans and profiles have an end: objects and events are sent again with their old times.
fn ended_before(table: Table, batch: &RecordBatch, time_ns: i64) -> u64 {
    let starts = batch.column_by_name(table.spec.time);
    let starts = starts.and_then(|starts| starts.as_primitive_opt::<TimestampNanosecondType>());
    let durations = batch.column_by_name("duration_ns").and_then(|all| all.as_primitive_opt::<Int64Type>());
    let Some((starts, durations)) = starts.zip(durations) else { return 0 };
    let rows = starts.values().iter().zip(durations.values());
    rows.filter(|(start, duration)| **start > 0 && start.saturating_add((**duration).max(0)) < time_ns)
        .count() as u64
}

/// Names a row by its lookup key, if that is an id.
fn row_name(table: Table, batch: &RecordBatch, row: usize) -> String {
    let ids = table.lookup_key.and_then(|column| batch.column(column).as_fixed_size_binary_opt());
    match table.spec.lookup_key.zip(ids) {
        Some((key, ids)) => format!("a row with {key} {}", hex::encode(ids.value(row))),
        None => format!("row {row}"),
    }
}

impl Distributor {
    /// Stores rows that have the schema of the table's specification; returns when all shards have them on disk.
    #[compile_once]
    pub async fn write_table(
        &self,
        tenant: &ScopedTenant,
        table: Table,
        batch: RecordBatch,
    ) -> Result<TableWriteSummary, WriteError> {
        self.ingest_rows(tenant.into(), table, move |write| write.add(&batch)).await
    }

    /// Like [`Self::write_table`], but stores nothing after the tenant's deletion.
    #[compile_once]
    pub async fn write_table_fenced(
        &self,
        tenant: &ScopedTenant,
        table: Table,
        batch: RecordBatch,
        fence: WriteFence,
    ) -> Result<TableWriteSummary, WriteError> {
        let fence = Arc::new(fence);
        let encode = move |write: &mut TableWrite| {
            write.fence = Some(fence.clone());
            write.add(&batch)
        };
        self.ingest_rows(tenant.into(), table, encode).await
    }

    /// Encodes a request within the memory budget and stores its rows. `encode` runs again if it had to wait for memory or to leave out a flood, and is
    /// dropped, with the request that it owns, before the rows are sent.
    pub(crate) async fn ingest_rows(
        &self,
        caller: Caller<'_>,
        table: Table,
        encode: impl Fn(&mut TableWrite) -> Result<(), WriteError> + Sync,
    ) -> Result<TableWriteSummary, WriteError> {
        let tenant = caller.tenant;
        let attempt = move |budget: &Budget, demand: Demand| {
            let mut write = TableWrite { demand, ..self.table_write(tenant, table, budget)? };
            encode(&mut write).map(|()| write)
        };
        let result = async {
            self.confirm_layout().await?;
            let mut write = self.admit(|budget| attempt(budget, Demand::new(self.now_ms()))).await?.0;
            let mut demand = std::mem::take(&mut write.demand);
            self.ration(caller, &write.limits, Limit::Table(table.name()), &mut demand)?;
            if demand.has_shed() {
                drop(write);
                write = self.admit(|budget| attempt(budget, demand.clone())).await?.0;
            }
            drop(attempt);
            self.send_rows(write).await
        };
        self.counted(tenant, result.await)
    }

    /// An empty write, if the tenant has shards.
    fn table_write(
        &self,
        tenant: &ScopedTenant,
        table: Table,
        budget: &Budget,
    ) -> Result<TableWrite, WriteError> {
        let routes = self.shards().routes_of(tenant);
        if routes.shards(0).is_empty() {
            return Err(RequestError::NoShards.into());
        }
        let write =
            TableWrite::new(tenant, table, self.limits_of(tenant), routes, self.now_ms(), budget.clone());
        let rules = Some(self.naming_of(tenant))
            .filter(|naming| table == sextant_tables::spans::table() && !naming.span_rules.is_empty());
        let late_before_ns = self.late_before_ms(tenant).saturating_mul(1_000_000);
        Ok(TableWrite { rules, late_before_ns, ..write })
    }

    async fn send_rows(&self, mut write: TableWrite) -> Result<TableWriteSummary, WriteError> {
        let (tenant, table) = (write.tenant.clone(), write.table.name());
        let pieces = std::mem::take(&mut write.pieces);
        let (has_begun, fence) = (&AtomicBool::new(false), write.fence.take());
        let conditions = Conditions {
            tenant: &tenant,
            fence: fence.as_deref(),
            layout: write.routes.guard(write.newest_ms),
        };
        let append = |Piece { shard, rows, bytes }| async move {
            (rows, bytes.len(), self.append(shard, &bytes, has_begun.load(Relaxed), conditions).await)
        };
        let mut results = stream::iter(pieces).map(append).buffer_unordered(APPENDS_MAX);
        while let Some((rows, bytes, result)) = results.next().await {
            match result {
                Ok(outcome) => {
                    has_begun.store(true, Relaxed);
                    write.summary.rows += rows;
                    let new_rows = if outcome.duplicate { 0 } else { rows };
                    self.usage().update_table(&tenant, table, |usage| usage.rows += new_rows);
                }
                // Only a large row makes a batch that large.
                Err(e @ ShardError::Limit(_)) if bytes > BATCH_BYTES_MAX => {
                    write.reject(Reason::TooLarge, rows, [e.to_string()])
                }
                Err(e) => return Err(shard_failure(&e)),
            }
        }
        self.usage().count_late(&tenant, table, write.late);
        let total = write.summary.rejected_rows;
        self.usage().update_table(&tenant, table, |usage| usage.rejected.add_all(&write.rejected, total));
        self.count_lost(&tenant, table, write.lost.complete(&write.rejected, total));
        Ok(write.summary)
    }
}
