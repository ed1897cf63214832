//! One tenant's rows of a table in one generation: immutable Arrow batches, and the entries that write and delete them.
//!
//! ```text
//! 6 write    a table batch, whose first byte is the tag
//! 7 delete   u8 table id, then the deletion (see `delete`)
//! ```

mod seen;

use std::ops::RangeInclusive;

use arrow_array::{BooleanArray, RecordBatch, cast::AsArray, types::TimestampNanosecondType};
use arrow_select::{concat::concat_batches, filter::filter_record_batch};
use bytes::Bytes;
use sextant_model::{Scope, TenantId};
use sextant_runtime::memory::Reservation;
use sextant_shard::{AppendOutcome, DeleteRequest, ShardError, TableScan, out_of_memory};
use sextant_tables::{
    ArrowError, Column, Filter, Signal, Table, TableBatch, batch_bytes, compacted, filter_rows, new_batch,
    read_columns, row_hashes,
};

pub(crate) use self::seen::SeenRows;
use super::{Head, decode_delete, encode_delete, partition_key};

const DELETE: u8 = 7;

/// This many consecutive small batches are joined: each costs memory and scan time, however few rows it has.
const SMALL_RUN: usize = 32;
const SMALL_ROWS: usize = 256;
const SMALL_BYTES: usize = 256 << 10;
/// The memory of a batch's array objects, per column.
const COLUMN_OVERHEAD: usize = 512;
/// What a scan may copy without a reservation, so that the lookups of writes succeed while queries fill their pool.
const FREE_COPY_BYTES: usize = 4 << 20;

pub(crate) fn encode_delete_rows(table: Table, request: &DeleteRequest) -> Bytes {
    [&[DELETE, table.spec.id][..], &encode_delete(request)].concat().into()
}

/// Returns `None` for another payload, and for a deletion that names an unknown table or column.
pub(super) fn decode_delete_rows(payload: &[u8]) -> Option<(Table, DeleteRequest)> {
    let [DELETE, id, body @ ..] = payload else { return None };
    let (table, request) = (Table::with_id(*id)?, decode_delete(body)?);
    deletion_filter(table, &request).ok().map(|_| (table, request))
}

fn deletion_filter(table: Table, request: &DeleteRequest) -> Result<Filter, ArrowError> {
    Filter::deletion(table, &request.selectors, request.start..=request.end)
}

fn in_scope_or_no_cluster(table: Table, scope: &Scope) -> Vec<Filter> {
    let Some([cluster, _]) = table.scope_columns() else { return Vec::new() };
    let widened = |filter: Filter| {
        Filter::new([&[Column::Stored(cluster)], &filter.columns[..]].concat(), move |arrays| {
            let inside = filter.test(&arrays[1..])?;
            Ok(arrays[0].logical_nulls().map(|valid| &inside | &!valid.inner()).unwrap_or(inside))
        })
    };
    Filter::scope(table, scope).into_iter().map(widened).collect()
}

fn malformed(error: impl ToString) -> ShardError {
    ShardError::Malformed(error.to_string())
}

#[derive(Clone)]
struct Held {
    /// With all stored columns. Not empty.
    batch: RecordBatch,
    time: RangeInclusive<i64>,
    /// The position of its last entry.
    position: u64,
    memory: usize,
}

#[derive(Default)]
pub(crate) struct TableRows {
    held: Vec<Held>,
    rows: u64,
    memory: usize,
}

impl TableRows {
    /// `payload_bytes` is the size of the buffer that the batch may share.
    fn push(&mut self, table: Table, batch: RecordBatch, position: u64, payload_bytes: usize) {
        let times = batch.column(table.time).as_primitive::<TimestampNanosecondType>().values();
        let (Some(min), Some(max)) = (times.iter().min(), times.iter().max()) else { return };
        let memory = batch_bytes(&batch).max(payload_bytes) + COLUMN_OVERHEAD * batch.num_columns();
        self.rows += batch.num_rows() as u64;
        self.memory += memory;
        self.held.push(Held { time: *min..=*max, batch, position, memory });
    }

    fn join_small(&mut self, table: Table, position: u64) {
        let is_small = |held: &Held| held.batch.num_rows() < SMALL_ROWS && held.memory < SMALL_BYTES;
        let Some(first) = self.held.len().checked_sub(SMALL_RUN) else { return };
        if self.held[first..].iter().all(is_small)
            && let Ok(joined) =
                concat_batches(&table.stored, self.held[first..].iter().map(|held| &held.batch))
        {
            self.rows -= joined.num_rows() as u64;
            self.memory -= self.held.drain(first..).map(|held| held.memory).sum::<usize>();
            self.push(table, joined, position, 0);
        }
    }

    /// Removes the rows that a deletion matches. Reads in progress are unaffected.
    pub(super) fn delete(&mut self, table: Table, request: &DeleteRequest) -> Result<(), ArrowError> {
        let filters = [deletion_filter(table, request)?];
        for held in &mut self.held {
            if let Some(kept) = filter_rows(&filters, |column| column.read(&held.batch))? {
                held.batch = filter_record_batch(&held.batch, &kept)?;
            }
        }
        self.held.retain(|held| held.batch.num_rows() > 0);
        Ok(())
    }

    /// For each batch: the number of its rows, and their first and last timestamp.
    pub(super) fn sizes(&self) -> impl Iterator<Item = (usize, (i64, i64))> {
        self.held.iter().map(|held| (held.batch.num_rows(), held.time.clone().into_inner()))
    }

    pub(crate) fn batches(&self) -> Vec<RecordBatch> {
        self.held.iter().map(|held| held.batch.clone()).collect()
    }
}

impl Head {
    pub(super) fn write_rows(&self, payload: &Bytes, position: u64) -> Result<AppendOutcome, ShardError> {
        let batch = TableBatch::parse(payload).ok_or_else(|| malformed("invalid table batch"))?;
        let (header, table) = (batch.header, batch.header.table);
        let key = partition_key(header.tenant, Signal::Table(table));
        let mut writer = self.writer.lock();
        let active = self.active();
        let epoch = active.epoch();
        let write_id = writer.carry.write_id(&key, header.write_id, || false);
        if writer.carry.recent.contains(write_id) {
            return Ok(AppendOutcome { epoch, duplicate: true, ..AppendOutcome::default() });
        }
        let id = TenantId::new(header.tenant).map_err(malformed)?;
        let mut batch = batch.rows(position).map_err(malformed)?;
        let hashes = row_hashes(&batch, &table.identity).map_err(malformed)?;
        let seen = &mut writer.carry.rows;
        let seed = seen.seed(&key);
        let is_new: BooleanArray =
            hashes.into_iter().map(|hash| seen.insert(hash ^ seed, header.now_ms)).collect();
        let times = batch.column(table.time).as_primitive::<TimestampNanosecondType>().values();
        if let Some(newest) = times.iter().max() {
            seen.saw(&key, *newest);
        }
        if is_new.false_count() > 0 {
            batch = filter_record_batch(&batch, &is_new).map_err(malformed)?;
        }
        if !super::old_formats::lacks_volume(self.format()) {
            writer.carry.volume.of(header.tenant).add_rows(table, &batch, header.now_ms);
        }
        // The partition exists even if no row is new, so that all replicas have the same partitions.
        let tenant =
            active.tenant(&key).unwrap_or_else(|| active.add_tenant(id, Signal::Table(table), position));
        let mut rows = tenant.table.write();
        let (memory, before) = (rows.memory, rows.rows);
        rows.push(table, batch, position, payload.len());
        rows.join_small(table, position);
        self.journal.lock().count(&key, position, payload.len(), header.now_ms);
        active.count(&tenant, rows.memory, memory, rows.rows - before, header.now_ms);
        drop(rows);
        writer.carry.tenant(&key).touched_ms = header.now_ms;
        writer.carry.recent.insert(write_id, header.now_ms);
        Ok(AppendOutcome { epoch, ..AppendOutcome::default() })
    }

    /// Whether a scan has anything to look at.
    pub(crate) fn has_rows(&self, scan: &TableScan) -> bool {
        let key = partition_key(scan.tenant.as_str(), Signal::Table(scan.table));
        self.after(scan.after).iter().any(|generation| generation.partition(&key).is_some())
    }

    /// The selected rows of the generations after `scan.after`. Those that have to be copied are added to `memory`.
    pub(crate) fn scan_table(
        &self,
        scan: &TableScan,
        memory: &Reservation,
    ) -> Result<Vec<RecordBatch>, ShardError> {
        let TableScan { table, selection, columns, .. } = scan;
        let key = partition_key(scan.tenant.as_str(), Signal::Table(*table));
        let mut selected = Vec::new();
        for tenant in
            self.after_for(&key, scan.after)?.iter().filter_map(|generation| generation.tenant(&key))
        {
            let is_selected =
                |held: &&Held| held.position > selection.after_position && selection.overlaps(&held.time);
            selected.extend(tenant.table.read().held.iter().filter(is_selected).cloned());
        }
        let schema = Column::schema(*table, columns);
        let scope =
            scan.tenant.scope().map(|scope| in_scope_or_no_cluster(*table, scope)).unwrap_or_default();
        let reserve = |copied: usize| {
            memory.try_grow(copied.saturating_sub(FREE_COPY_BYTES + memory.bytes())).map_err(out_of_memory)
        };
        let (mut batches, mut copied) = (Vec::new(), 0);
        for Held { batch, time, .. } in selected {
            let filters = [&scope[..], &selection.filters(*table, &time)].concat();
            let kept = filter_rows(&filters, |column| column.read(&batch)).map_err(malformed)?;
            let rows @ 1.. = kept.as_ref().map_or(batch.num_rows(), BooleanArray::true_count) else {
                continue;
            };
            let arrays = read_columns(columns, &batch, kept.as_ref()).map_err(malformed)?;
            for (column, array) in columns.iter().zip(&arrays) {
                copied += match (column, array.as_any_dictionary_opt()) {
                    (Column::Stored(_), _) if kept.is_none() => 0,
                    (Column::Stored(_), Some(shared)) => shared.keys().get_buffer_memory_size(),
                    _ => array.get_buffer_memory_size(),
                };
            }
            reserve(copied)?;
            batches.push(new_batch(&schema, arrays, rows).map_err(malformed)?);
        }
        if !scope.is_empty() {
            // Of a batch with many clusters, few rows remain.
            let is_small =
                |batch: &mut RecordBatch| batch.num_rows() < SMALL_ROWS && batch_bytes(batch) < SMALL_BYTES;
            for run in Vec::from_iter(batches.extract_if(.., is_small)).chunks(SMALL_RUN) {
                let run: Vec<_> = run.iter().map(compacted).collect::<Result<_, _>>().map_err(malformed)?;
                let joined = concat_batches(&schema, &run).map_err(malformed)?;
                copied += batch_bytes(&joined);
                reserve(copied)?;
                batches.push(joined);
            }
        }
        Ok(batches)
    }
}
