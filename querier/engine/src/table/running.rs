//! A scan while it runs, under a DataFusion plan or without one.

use std::{
    ops::Range,
    sync::{Arc, OnceLock},
};

use arrow_array::{Array, RecordBatch};
use arrow_schema::{ArrowError, SchemaRef};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use sextant_promql_eval::QueryMemory;
use sextant_storage_table::TraceHashes;
use sextant_tables::{Column, Detail, Filter, new_batch, size, summary::SummaryScan, text_type};

use super::{Need, Piece, Scan, Source, TableData, Unit, predicate::convert};
use crate::{error::QueryError, operator::Batches};

/// Shards that one partition calls at a time.
const HEADS: usize = 16;
/// The bounds of a batch's size. Between them, the batches of all partitions take a thirty-second of the query's memory.
const BATCH_BYTES: Range<usize> = 64 << 10..16 << 20;

#[derive(Clone)]
pub(crate) struct Running {
    pub scan: Arc<Scan>,
    pub(super) data: Arc<TableData>,
    schema: SchemaRef,
    /// One for each predicate, if the scan has any.
    pub(super) filters: Vec<Filter>,
    pub(super) need: Arc<Need>,
    pub(super) detail: Detail,
    /// Those that the filters pass. Empty is all.
    pub(super) clusters: Vec<String>,
    /// The selection's keys.
    pub(super) traces: Option<Arc<TraceHashes>>,
    /// The first error of a filter, which storage would blame on its block.
    failure: Arc<OnceLock<QueryError>>,
    pub(super) batch_rows: usize,
    pub(super) memory: QueryMemory,
}

impl Running {
    pub fn new(
        scan: Arc<Scan>,
        data: Arc<TableData>,
        (filters, need): (Vec<Filter>, Need),
        batch_rows: usize,
        memory: QueryMemory,
    ) -> Arc<Self> {
        let failure = Arc::<OnceLock<QueryError>>::default();
        let watched = |filter: Filter| {
            let (failure, data) = (failure.clone(), data.clone());
            Filter::new(filter.columns.clone(), move |arrays| {
                filter
                    .test(&data.visible(&filter.columns, arrays)?)
                    .map_err(|e| ArrowError::ComputeError(failure.get_or_init(|| e.into()).to_string()))
            })
        };
        let filters = filters.into_iter().map(watched).collect();
        let traces = scan.selection.keys.as_ref().map(|keys| Arc::new(TraceHashes::new(keys.sorted())));
        let clusters = need.clusters(scan.table).into_iter().flatten().map(str::to_owned).collect();
        // Keys already select fewer pages than a scope would.
        let need = match traces.is_none() && data.is_scoped() {
            true => Need::All(vec![need, Need::of_scopes(&data)]),
            false => need,
        };
        Arc::new(Self {
            schema: scan.schema(),
            scan,
            data,
            filters,
            need: Arc::new(need),
            detail: Detail::Rows,
            clusters,
            traces,
            failure,
            batch_rows,
            memory,
        })
    }

    /// Lets blocks answer from less than their rows.
    pub fn with_detail(self: Arc<Self>, detail: Detail) -> Arc<Self> {
        Arc::new(Self { detail, ..Arc::unwrap_or_clone(self) })
    }

    /// Whether the blocks that have summaries answer from those.
    pub fn is_summarized(&self) -> bool {
        let Scan { table, columns, selection, .. } = (*self.scan).clone();
        SummaryScan {
            table,
            detail: self.detail,
            columns,
            filters: self.filters.clone(),
            selection,
            absent: Vec::new(),
        }
        .is_covered()
    }

    pub fn read_units(self: Arc<Self>, units: &[Unit]) -> Batches {
        self.read(&Vec::from_iter(units.iter().copied().map(Piece::from)))
    }

    /// Reads non-empty batches. The pages of a unit must be adjacent and in order.
    pub fn read(self: Arc<Self>, pieces: &[Piece]) -> Batches {
        let heads = Vec::from_iter(pieces.iter().filter_map(|piece| match piece.unit.source {
            Source::Head(shard) => Some(self.clone().open_head(piece.unit.view, shard).boxed()),
            Source::Block(_) => None,
        }));
        let heads: Batches = stream::iter(heads).buffered(HEADS).try_flatten().boxed();
        let (mut batches, failure) =
            (heads.chain(self.clone().read_blocks(pieces)).boxed(), self.failure.clone());
        if self.scan.is_sql {
            batches = batches.map_ok(move |batch| self.clone().output(batch)).try_flatten().boxed();
        }
        let batches = batches.map_err(move |error| failure.get().cloned().unwrap_or(error)).try_filter_map(
            async |batch| {
                // Reading from memory never waits, and a query can only be cancelled while it does.
                tokio::task::consume_budget().await;
                Ok((batch.num_rows() > 0).then_some(batch))
            },
        );
        batches.boxed()
    }

    pub(super) fn batch_bytes(&self) -> usize {
        (self.memory.limit() / 32 / self.scan.partitions.max(1)).clamp(BATCH_BYTES.start, BATCH_BYTES.end)
    }

    /// Builds results from the scan's columns as they are stored. SQL spells out stacks and shared attributes in every row, which
    /// can take a hundred times as much.
    fn output(self: Arc<Self>, stored: RecordBatch) -> Batches {
        fn sql_bytes(array: &dyn Array, rows: Range<usize>) -> usize {
            if *array.data_type() == text_type() { 0 } else { size::bytes(array, rows) }
        }
        let pieces = size::pieces(stored, self.batch_bytes(), sql_bytes);
        stream::iter(pieces.map(move |piece| {
            let piece = piece?;
            let arrays = self.data.visible(&self.scan.columns, piece.columns())?;
            let arrays = convert(&self.scan.columns, &arrays, self.scan.is_sql)?;
            self.data.for_sql(new_batch(&self.schema, arrays, piece.num_rows())?)
        }))
        .boxed()
    }

    /// The scan's columns, then those that only its filters read.
    pub(super) fn columns(&self) -> Vec<Column> {
        let mut columns = self.scan.columns.clone();
        for column in self.filters.iter().flat_map(|filter| &filter.columns) {
            columns.extend((!columns.contains(column)).then(|| column.clone()));
        }
        columns
    }

    /// The same scan of other blocks.
    pub(super) fn over(&self, data: Arc<TableData>) -> Arc<Self> {
        Arc::new(Self { data, ..self.clone() })
    }
}
