//! Reads a block in order, without a query engine.

use std::collections::BTreeSet;

use arrow_array::{ArrayRef, BooleanArray, RecordBatch};
use arrow_schema::{ArrowError, SchemaRef};
use arrow_select::filter::filter_record_batch;
use futures::{FutureExt, Stream, TryFutureExt, TryStreamExt, stream};
use parquet::arrow::arrow_reader::RowSelection;
use sextant_storage::Result;
use sextant_tables::{Column, Detail, Filter, Layout, Selection, batch_bytes, filter_rows, new_batch};

use super::{BatchSize, RowGroupRead, TableBlock, TraceHashes, decode::Decoder};

const BATCH_ROWS: usize = 8192;

struct Reader {
    block: TableBlock,
    columns: Vec<Column>,
    schema: SchemaRef,
    filters: Vec<Filter>,
    /// The file's columns that are decoded, sorted.
    inputs: Vec<usize>,
    runs: std::vec::IntoIter<(RowGroupRead, usize)>,
    /// With the bytes of its pages.
    decoder: Option<(Decoder, usize)>,
    dictionary_bytes: usize,
}

impl TableBlock {
    /// The selected rows that are not deleted, in the block's order, in non-empty batches of at most about `batch_bytes`.
    pub fn read(
        &self,
        columns: &[Column],
        selection: &Selection,
        batch_bytes: usize,
    ) -> impl Stream<Item = Result<RecordBatch>> + Send + use<> {
        let (block, columns, selection) = (self.clone(), columns.to_vec(), selection.clone());
        let start = async move {
            let mut groups = block.row_groups(selection.keys.as_ref());
            if let Some(keys) = &selection.keys
                && let Some(index) = block.span_index().await?
            {
                groups = index.reads(index.pages_of_traces(&TraceHashes::new(keys.sorted())).await?);
            }
            Ok(block.read_groups(groups, &columns, &selection, batch_bytes))
        };
        start.boxed().try_flatten_stream()
    }

    /// Like [`Self::read`], for some row groups.
    pub fn read_groups(
        &self,
        groups: Vec<RowGroupRead>,
        columns: &[Column],
        selection: &Selection,
        batch_bytes: usize,
    ) -> impl Stream<Item = Result<RecordBatch>> + Send + use<> {
        self.read_measured(groups, columns, selection, batch_bytes).map_ok(|(batch, _)| batch)
    }

    /// Also returns the bytes that the reader holds beside each batch.
    pub(super) fn read_measured(
        &self,
        groups: Vec<RowGroupRead>,
        columns: &[Column],
        selection: &Selection,
        batch_bytes: usize,
    ) -> impl Stream<Item = Result<(RecordBatch, usize)>> + Send + use<> {
        let mut block = self.clone();
        block.first_filters.splice(..0, std::mem::take(&mut block.scope));
        let is_filtered = !block.first_filters.is_empty() || groups.iter().any(|group| group.rows.is_some());
        let filters = block.filters(selection);
        let inputs = self.inputs(filters.iter().flat_map(|filter| &filter.columns).chain(columns));
        let tested = filters.iter().chain(&block.first_filters).flat_map(|filter| &filter.columns);
        let decoded: Vec<_> = tested.chain(columns).cloned().collect();
        let size = BatchSize { rows: BATCH_ROWS, bytes: batch_bytes, is_filtered };
        let runs: Vec<_> = groups.iter().flat_map(|group| self.runs(group, &decoded, size)).collect();
        let reader = Reader {
            block,
            columns: columns.to_vec(),
            schema: Column::schema(self.table, columns),
            filters,
            inputs,
            runs: runs.into_iter(),
            decoder: None,
            dictionary_bytes: 0,
        };
        stream::try_unfold(Box::new(reader), |mut reader| async {
            Ok(reader.next().await?.map(|batch| (batch, reader)))
        })
    }

    /// The file's columns from which these are assembled, sorted.
    pub(super) fn inputs<'a>(&self, columns: impl IntoIterator<Item = &'a Column>) -> Vec<usize> {
        let inputs: BTreeSet<_> =
            columns.into_iter().flat_map(|column| self.layout().inputs(column)).collect();
        inputs.into_iter().collect()
    }

    /// Narrows a read to the rows that pass the first filters. `None` if there are none.
    async fn passing(&self, mut read: RowGroupRead, batch_rows: usize) -> Result<Option<RowGroupRead>> {
        for filter in &self.first_filters {
            let inputs = self.inputs(&filter.columns);
            let (batches, _) = self.decode(&read, &inputs, batch_rows).await?;
            let masks = batches.map(|file| {
                let file = file?;
                let columns =
                    filter.columns.iter().map(|column| assemble(&self.layout, &inputs, &file, column));
                Ok(BooleanArray::new(filter.test(&columns.collect::<Result<Vec<_>, _>>()?)?, None))
            });
            let passed = RowSelection::from_filters(
                &masks.collect::<Result<Vec<_>, ArrowError>>().map_err(|e| self.corrupt(e))?,
            );
            if !passed.selects_any() {
                return Ok(None);
            }
            read.rows = Some(read.rows.map(|rows| rows.and_then(&passed)).unwrap_or(passed));
        }
        Ok(Some(read))
    }

    /// Whether a tombstone matches any row.
    pub async fn has_deletions(&self) -> Result<bool> {
        let batches = self.read(&[], &Selection::default(), 4 << 20);
        let kept = batches.try_fold(0, async |rows, batch| Ok(rows + batch.num_rows() as u64)).await?;
        Ok(kept < self.meta().samples)
    }
}

/// Builds a column from a batch of the file's columns `inputs`.
pub(super) fn assemble(
    layout: &Layout,
    inputs: &[usize],
    file: &RecordBatch,
    column: &Column,
) -> Result<ArrayRef, ArrowError> {
    layout.assemble(column, file.num_rows(), |index| {
        file.column(inputs.partition_point(|input| *input < index))
    })
}

impl Reader {
    async fn next(&mut self) -> Result<Option<(RecordBatch, usize)>> {
        loop {
            while let Some((file, bytes)) =
                self.decoder.as_mut().and_then(|(batches, bytes)| Some((batches.next()?, *bytes)))
            {
                let batch = file.and_then(|file| self.convert(&file)).map_err(|e| self.block.corrupt(e))?;
                if batch.num_rows() > 0 {
                    // A batch either shares the dictionaries, or has copies of a few entries.
                    let unshared = self.dictionary_bytes.saturating_sub(batch_bytes(&batch));
                    return Ok(Some((batch, bytes + unshared)));
                }
            }
            self.decoder = None;
            let Some((run, batch_rows)) = self.runs.next() else { return Ok(None) };
            if let Some(run) = self.block.passing(run, batch_rows).await? {
                self.block = self.block.clone().for_group(run.index, &self.columns, Detail::Rows).await?;
                self.dictionary_bytes = self.block.dictionary_bytes(run.index, &self.inputs);
                self.decoder = Some(self.block.decode(&run, &self.inputs, batch_rows).await?);
            }
        }
    }

    fn convert(&self, file: &RecordBatch) -> std::result::Result<RecordBatch, ArrowError> {
        let read =
            |file: &RecordBatch, column: &Column| assemble(self.block.layout(), &self.inputs, file, column);
        let file = match filter_rows(&self.filters, |column| read(file, column))? {
            Some(kept) => filter_record_batch(file, &kept)?,
            None => file.clone(),
        };
        let columns = self.columns.iter().map(|column| read(&file, column)).collect::<Result<_, _>>()?;
        new_batch(&self.schema, columns, file.num_rows())
    }
}
