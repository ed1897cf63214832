//! Reads a block without an index with DataFusion's Parquet scan. Every block has other promoted columns, so each gets a scan of its own,
//! with the filters rewritten to its columns.

use std::{
    fmt,
    hash::{Hash, Hasher},
    ops::Range,
    sync::{Arc, LazyLock, OnceLock},
};

use arrow_array::{ArrayRef, BooleanArray, RecordBatch};
use arrow_schema::{DataType, Field, SchemaRef};
use bytes::Bytes;
use datafusion::{
    arrow::compute::filter_record_batch,
    common::{Result, config::ConfigOptions},
    datasource::{
        listing::PartitionedFile,
        physical_plan::{
            FileScanConfigBuilder, ParquetFileReaderFactory, ParquetSource,
            parquet::{ParquetAccessPlan, RowGroupAccess},
        },
        source::DataSource,
    },
    execution::{TaskContext, object_store::ObjectStoreUrl},
    logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility},
    physical_expr::{
        PhysicalExpr, ScalarFunctionExpr, conjunction_opt, expressions, utils::reassign_expr_columns,
    },
    physical_plan::metrics::ExecutionPlanMetricsSet,
};
use futures::{FutureExt, StreamExt, TryStreamExt, future::BoxFuture, stream};
use parquet::{
    arrow::{arrow_reader::ArrowReaderOptions, async_reader::AsyncFileReader},
    errors::ParquetError,
    file::metadata::ParquetMetaData,
};
use sextant_promql_eval::MemoryCharge;
use sextant_storage::names;
use sextant_storage_table::{BatchSize, RowGroupRead, TableBlock};
use sextant_tables::{
    ArrowError, Column, Detail, Filter, Layout, Selection, batch_bytes, filter_rows, new_batch, sql_type,
};

use super::Running;
use crate::{error::QueryError, operator::Batches};

/// Some columns of a block's file, from which those of a scan are computed.
#[derive(Clone)]
struct FileColumns {
    layout: Arc<Layout>,
    /// Sorted.
    indexes: Vec<usize>,
}

impl FileColumns {
    fn of<'a>(layout: &Arc<Layout>, columns: impl IntoIterator<Item = &'a Column>) -> Self {
        let mut indexes: Vec<_> = columns.into_iter().flat_map(|column| layout.inputs(column)).collect();
        indexes.sort_unstable();
        indexes.dedup();
        Self { layout: layout.clone(), indexes }
    }

    fn assemble(
        &self,
        columns: &[Column],
        arrays: &[ArrayRef],
        rows: usize,
    ) -> Result<Vec<ArrayRef>, ArrowError> {
        let input = |index| &arrays[self.indexes.partition_point(|known| *known < index)];
        columns.iter().map(|column| self.layout.assemble(column, rows, input)).collect()
    }
}

pub(super) struct BlockScan {
    running: Arc<Running>,
    read: FileColumns,
    /// The Parquet scan ignores filters on nested columns, so these are applied to its output.
    late: Vec<Filter>,
    /// The scan's columns as they are stored.
    schema: SchemaRef,
}

impl BlockScan {
    pub(super) fn start(
        running: Arc<Running>,
        block: TableBlock,
        selection: &Selection,
        group: &RowGroupRead,
    ) -> Result<Batches, QueryError> {
        let (scan, layout) = (&running.scan, block.layout());
        // Each filter decodes only the rows that passed those before it. Keys are the most selective, and time the least.
        // A scope precedes the predicates, which must not fail on rows outside it.
        let own = block.filters(selection).into_iter().map(|filter| (filter, None));
        let predicates =
            running.filters.iter().cloned().zip((0..).map(|index: usize| scan.predicates.get(index)));
        let filters: Vec<_> = if selection.keys.is_some() || running.data.is_scoped() {
            own.chain(predicates).collect()
        } else {
            predicates.chain(own).collect()
        };
        let tested = filters.iter().flat_map(|(filter, _)| &filter.columns);
        let decoded: Vec<_> = tested.chain(&scan.columns).cloned().collect();
        let size = BatchSize {
            rows: running.batch_rows,
            bytes: running.batch_bytes(),
            is_filtered: !filters.is_empty(),
        };
        let runs = block.runs(group, &decoded, size);
        let (mut pushed, mut late) = (Vec::new(), Vec::new());
        for (filter, predicate) in filters {
            let inputs = FileColumns::of(layout, &filter.columns);
            let is_plain = |column: &Column| {
                let has_own_type = || sql_type(scan.table, column) == *column.field(scan.table).data_type();
                layout.plain(column).is_some() && (!scan.is_sql || has_own_type())
            };
            if inputs.indexes.is_empty() {
                // No row of the block has these attributes, so one row answers for all.
                if !filter.test(&inputs.assemble(&filter.columns, &[], 1)?)?.value(0) {
                    return Ok(stream::empty().boxed());
                }
            } else if inputs.indexes.iter().any(|&index| layout.schema().field(index).data_type().is_nested())
            {
                late.push(filter);
            } else if let Some(predicate) =
                predicate.filter(|predicate| predicate.columns.iter().all(is_plain))
            {
                // As an expression of its own, it also prunes by statistics.
                pushed.push(reassign_expr_columns(predicate.expr.clone(), layout.schema())?);
            } else {
                pushed.push(FilterFunction::call(filter, inputs));
            }
        }
        let read =
            FileColumns::of(layout, late.iter().flat_map(|filter| &filter.columns).chain(&scan.columns));

        let file = PartitionedFile::new(names::ROWS, block.meta().bytes())
            .with_arrow_schema(layout.schema().clone());
        let reader = Reader {
            block: block.clone(),
            pages: Arc::new(running.memory.charge()),
            failure: Arc::default(),
        };
        let failure = reader.failure.clone();
        let mut source = ParquetSource::new(layout.schema().clone())
            .with_parquet_file_reader_factory(Arc::new(reader))
            .with_pushdown_filters(true)
            .with_reorder_filters(false)
            .with_bloom_filter_on_read(false);
        if let Some(predicate) = conjunction_opt(pushed) {
            source = source.with_predicate(predicate);
        }
        let indexes = read.indexes.clone();
        let open = move |(run, batch_rows): (RowGroupRead, usize)| {
            // The scan needs a registered store, but reads only through the factory.
            static CONTEXT: LazyLock<Arc<TaskContext>> = LazyLock::new(Arc::default);
            let mut access = ParquetAccessPlan::new_none(block.footer().num_row_groups());
            access.set(run.index, run.rows.map_or(RowGroupAccess::Scan, RowGroupAccess::Selection));
            FileScanConfigBuilder::new(ObjectStoreUrl::local_filesystem(), Arc::new(source.clone()))
                .with_projection_indices(Some(indexes.clone()))?
                .with_batch_size(Some(batch_rows))
                .with_file(file.clone().with_extension(access))
                .build()
                .open(0, CONTEXT.clone())
        };
        let (schema, memory) = (Column::schema(scan.table, &scan.columns), running.memory.charge());
        let this = Self { running, read, late, schema };
        let finish = move |batch: Result<RecordBatch>| {
            let file = batch.map_err(|error| failure.get().cloned().unwrap_or_else(|| error.into()))?;
            memory.resize(batch_bytes(&file))?;
            Ok(this.finish(file)?)
        };
        Ok(stream::iter(runs).map(open).try_flatten().map(finish).boxed())
    }

    fn finish(&self, mut file: RecordBatch) -> Result<RecordBatch, ArrowError> {
        let read = |column: &Column| {
            Ok(self.read.assemble(std::slice::from_ref(column), file.columns(), file.num_rows())?.remove(0))
        };
        if let Some(kept) = filter_rows(&self.late, read)? {
            file = filter_record_batch(&file, &kept)?;
        }
        let rows = file.num_rows();
        let arrays = self.read.assemble(&self.running.scan.columns, file.columns(), rows)?;
        if self.running.detail != Detail::Trees {
            return new_batch(&self.schema, arrays, rows);
        }
        RecordBatch::try_from_iter(self.schema.fields().iter().map(|field| field.name()).zip(arrays))
    }
}

/// A filter as a function of the file's columns.
struct FilterFunction {
    filter: Filter,
    inputs: FileColumns,
    signature: Signature,
}

impl FilterFunction {
    fn call(filter: Filter, inputs: FileColumns) -> Arc<dyn PhysicalExpr> {
        static OPTIONS: LazyLock<Arc<ConfigOptions>> = LazyLock::new(Arc::default);
        let schema = inputs.layout.schema();
        let argument =
            |&index: &usize| Arc::new(expressions::Column::new(schema.field(index).name(), index)) as _;
        let arguments = inputs.indexes.iter().map(argument).collect();
        let function = ScalarUDF::from(Self {
            filter,
            inputs,
            signature: Signature::variadic_any(Volatility::Immutable),
        });
        let result = Arc::new(Field::new("filter", DataType::Boolean, false));
        Arc::new(ScalarFunctionExpr::new("filter", Arc::new(function), arguments, result, OPTIONS.clone()))
    }
}

impl fmt::Debug for FilterFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "filter{:?}", self.filter.columns)
    }
}

impl PartialEq for FilterFunction {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for FilterFunction {}

impl Hash for FilterFunction {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.filter.columns.hash(state);
    }
}

impl ScalarUDFImpl for FilterFunction {
    fn name(&self) -> &str {
        "filter"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays =
            call.args.iter().map(|value| value.to_array(call.number_rows)).collect::<Result<Vec<_>>>()?;
        let kept =
            self.filter.test(&self.inputs.assemble(&self.filter.columns, &arrays, call.number_rows)?)?;
        Ok(ColumnarValue::Array(Arc::new(BooleanArray::new(kept, None))))
    }
}

/// Serves the Parquet scan from the block's cached footer and verified chunks.
#[derive(Clone)]
struct Reader {
    block: TableBlock,
    /// The largest read so far.
    pages: Arc<MemoryCharge>,
    /// The scan reports errors as text, so the original is kept here.
    failure: Arc<OnceLock<QueryError>>,
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.block.meta().id.fmt(f)
    }
}

impl ParquetFileReaderFactory for Reader {
    fn create_reader(
        &self,
        _: usize,
        _: PartitionedFile,
        _: Option<usize>,
        _: &ExecutionPlanMetricsSet,
    ) -> Result<Box<dyn AsyncFileReader + Send>> {
        Ok(Box::new(self.clone()))
    }
}

impl AsyncFileReader for Reader {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes, ParquetError>> {
        self.get_byte_ranges(vec![range]).map(|read| Ok(read?.remove(0))).boxed()
    }

    fn get_byte_ranges(
        &mut self,
        ranges: Vec<Range<u64>>,
    ) -> BoxFuture<'_, Result<Vec<Bytes>, ParquetError>> {
        let (block, pages) = (&self.block, &self.pages);
        let read = async move {
            pages.grow_to(ranges.iter().map(|range| range.end.saturating_sub(range.start) as usize).sum())?;
            Ok(block.fetch(&ranges).await?)
        };
        let note = |error: QueryError| ParquetError::General(self.failure.get_or_init(|| error).to_string());
        read.map(move |read| read.map_err(note)).boxed()
    }

    fn get_metadata<'a>(
        &'a mut self,
        _: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, Result<Arc<ParquetMetaData>, ParquetError>> {
        std::future::ready(Ok(self.block.footer().clone())).boxed()
    }
}
