//! Merges span blocks. A row group is copied with its index entries, unless it is small, is shared by quiet clusters, has no index,
//! or may have rows to drop.
//!
//! The output is uploaded while it is written, so only its index, one of its row groups and one of each input are in memory.

use std::{ops::RangeInclusive, sync::Arc};

use arrow_array::RecordBatch;
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use object_store::ObjectStore;
use sextant_model::TenantId;
use sextant_runtime::fault;
use sextant_storage::{BlockFiles, BlockId, Result, StreamingUpload, names, paths};
use sextant_tables::{
    Column, Selection,
    spans::{self, column},
};

use super::{
    GROUP_BYTES, GROUP_ROWS,
    clusters::{ClusterKey, cluster_keys, key_runs},
    duplicates::Duplicates,
    rewrite::{plan_sections, rewrite},
    write::{Promoted, promoted},
};
use crate::{RowGroupRead, SpanIndex, TableBlock, invalid};

/// A group below this fraction of a full one is joined with others.
const SMALL_SHARE: usize = 4;
/// The promoted columns that an output takes from its inputs.
const COPIED_COLUMNS_MAX: usize = 256;
pub(super) const BATCH_BYTES: usize = 4 << 20;
/// How many groups have their column `cluster` read at once.
const SURVEYS_AT_ONCE: usize = 8;

/// A row group of an input.
pub(super) struct InputGroup<'a> {
    block: &'a TableBlock,
    /// The positions of the block among the inputs, and of the group in the block.
    pub input: usize,
    index: usize,
    pub rows: usize,
    pub time: RangeInclusive<i64>,
    /// The kept rows of each cluster, if the group is sorted by cluster. Those of earlier releases may not be.
    pub clusters: Option<Vec<(ClusterKey, usize)>>,
    pub is_copied: bool,
}

impl InputGroup<'_> {
    pub fn read(
        &self,
        columns: &[Column],
        selection: &Selection,
        batch_bytes: usize,
    ) -> BoxStream<'static, Result<RecordBatch>> {
        let group = RowGroupRead { index: self.index, rows: None };
        self.block.read_groups(vec![group], columns, selection, batch_bytes).boxed()
    }

    /// Whether it has several clusters, one after the other.
    pub fn is_shared(&self) -> bool {
        self.clusters.as_ref().is_some_and(|clusters| clusters.len() > 1)
    }
}

/// Merges the `kept` rows into one block, without duplicates and deleted rows. Returns `None` if no row is left. The objects that
/// the result holds are not uploaded yet.
pub async fn merge_spans(
    store: &Arc<dyn ObjectStore>,
    tenant: &TenantId,
    mut blocks: Vec<TableBlock>,
    kept: &Selection,
    level: u8,
) -> Result<Option<BlockFiles>> {
    // Of equal rows, the first to arrive stays.
    blocks.sort_by_key(|block| block.meta().seq_min);
    let (mut indexes, mut groups) = (Vec::new(), Vec::new());
    for (input, block) in blocks.iter().enumerate() {
        let index = block.span_index().await?;
        groups.extend(groups_of(input, block, index.as_ref(), kept));
        indexes.push(index);
    }
    survey_clusters(&mut groups, kept).await?;
    let duplicates = Duplicates::find(&mut groups, kept).await?;
    let mut columns = copied_columns(&mut groups);
    let (copied, rest): (Vec<_>, Vec<_>) = groups.into_iter().partition(|group| group.is_copied);
    // The planner allows memory for one open group of each input.
    let section_ends = plan_sections(&rest, blocks.len());
    if section_ends.len() > 1 {
        // The first rows would only show the attributes of their own clusters.
        for (name, field) in blocks.iter().flat_map(|block| promoted(block.layout())) {
            if columns.len() < COPIED_COLUMNS_MAX {
                columns.insert(name, field);
            }
        }
    }

    let id = BlockId::generate();
    let mut upload =
        StreamingUpload::new(store.clone(), paths::object(tenant, spans::table().name(), id, names::ROWS));
    let mut writer = Box::pin(rewrite(&rest, &section_ends, kept, duplicates, columns, &mut upload)).await?;
    for own in Vec::from_iter(copied.chunk_by(|a, b| a.input == b.input)) {
        let index = indexes[own[0].input].as_ref().ok_or_else(|| invalid("a copied block has no index"))?;
        let mut numbers = vec![None; index.pages().len()];
        for group in own {
            writer.copy(group.block, group.index).await?;
            for (page, number) in index.pages().iter().zip(&mut numbers) {
                if page.group == group.index {
                    *number = Some(writer.index.pages.len() as u32);
                    writer.index.pages.push(page.clone());
                }
            }
            writer.drain(&mut upload).await?;
            fault::hit("compact.after_row_group")?;
        }
        writer.index.traces.copy(index.trace_postings().await?, numbers.clone());
        writer.index.terms.copy(index.term_postings().await?, numbers);
    }
    if writer.index.pages.is_empty() {
        return Ok(None);
    }
    writer.finish(id, level, upload).await.map(Some)
}

fn groups_of<'a>(
    input: usize,
    block: &'a TableBlock,
    index: Option<&SpanIndex>,
    kept: &Selection,
) -> Vec<InputGroup<'a>> {
    let has_deletions = !block.filters(&Selection::default()).is_empty();
    let rows_min = block.rows_in(GROUP_BYTES).min(GROUP_ROWS) / SMALL_SHARE;
    let describe = |group| {
        let pages = index.into_iter().flat_map(SpanIndex::pages).filter(|page| page.group == group);
        let time = pages
            .map(|page| page.start.clone())
            .reduce(|a, b| *a.start().min(b.start())..=*a.end().max(b.end()));
        let rows = block.footer().row_group(group).num_rows() as usize;
        let is_copied =
            !has_deletions && rows >= rows_min && time.as_ref().is_some_and(|time| kept.covers(time));
        InputGroup {
            block,
            input,
            index: group,
            rows,
            time: time.unwrap_or_else(|| block.meta().time_ns()),
            clusters: None,
            is_copied,
        }
    };
    (0..block.footer().num_row_groups()).map(describe).filter(|group| kept.overlaps(&group.time)).collect()
}

/// Finds the clusters of each group. Shared groups are not copied, so that the rows of each cluster come together.
async fn survey_clusters(groups: &mut [InputGroup<'_>], kept: &Selection) -> Result<()> {
    let read = |group: &InputGroup<'_>| group.read(&[Column::Stored(column::CLUSTER)], kept, BATCH_BYTES);
    let surveys = Vec::from_iter(groups.iter().map(read).map(sorted_clusters));
    let found: Vec<_> = stream::iter(surveys).buffered(SURVEYS_AT_ONCE).try_collect().await?;
    for (group, clusters) in groups.iter_mut().zip(found) {
        group.clusters = clusters;
        group.is_copied &= !group.is_shared();
    }
    Ok(())
}

async fn sorted_clusters(
    mut batches: BoxStream<'static, Result<RecordBatch>>,
) -> Result<Option<Vec<(ClusterKey, usize)>>> {
    let mut keys = Vec::new();
    while let Some(batch) = batches.try_next().await? {
        keys.extend(cluster_keys(batch.column(0)));
    }
    Ok(keys.is_sorted().then(|| key_runs(&keys).collect()))
}

/// The promoted columns of the groups that are copied. Those of a block that would add too many are rewritten instead.
fn copied_columns(groups: &mut [InputGroup<'_>]) -> Promoted {
    let mut columns = Promoted::new();
    for own in
        groups.chunk_by_mut(|a, b| a.input == b.input).filter(|own| own.iter().any(|group| group.is_copied))
    {
        let new =
            Vec::from_iter(promoted(own[0].block.layout()).filter(|(name, _)| !columns.contains_key(name)));
        match columns.len() + new.len() <= COPIED_COLUMNS_MAX {
            true => columns.extend(new),
            false => own.iter_mut().for_each(|group| group.is_copied = false),
        }
    }
    columns
}
