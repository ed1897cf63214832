//! Encodes the row groups that a merge does not copy, one section of clusters after the other.
//!
//! Each group is read once. One that has several sections stays open between them.

use std::collections::BTreeMap;

use arrow_array::RecordBatch;
use futures::{TryStreamExt, stream::BoxStream};
use sextant_storage::{Result, StreamingUpload};
use sextant_tables::{
    Column, Selection, batch_bytes,
    spans::{self, column},
};

use super::{
    GROUP_BYTES, GROUP_ROWS,
    clusters::{ClusterKey, cluster_keys, section_ends},
    duplicates::Duplicates,
    merge::{BATCH_BYTES, InputGroup},
    write::{Promoted, SpanWriter},
};
use crate::invalid;

/// The batch size of a group with several clusters. One such group of each input may be open.
const SHARED_BATCH_BYTES: usize = 512 << 10;

/// The last key of each section of the output. At most `open_max` groups have rows on both sides of one.
pub(super) fn plan_sections(groups: &[InputGroup<'_>], open_max: usize) -> Vec<ClusterKey> {
    let mut counts = BTreeMap::<ClusterKey, usize>::new();
    for group in groups {
        // The rows of an unsorted group would fall behind their later duplicates.
        let Some(clusters) = &group.clusters else { return vec![ClusterKey::MAX] };
        for &(key, rows) in clusters {
            *counts.entry(key).or_default() += rows;
        }
    }
    let ranges = Vec::from_iter(groups.iter().filter_map(|group| {
        let clusters = group.clusters.as_ref()?;
        Some(clusters.first()?.0..clusters.last()?.0)
    }));
    let mut ends = section_ends(counts);
    ends.pop();
    ends.retain(|end| ranges.iter().filter(|range| range.contains(end)).count() <= open_max);
    ends.push(ClusterKey::MAX);
    ends
}

/// Starts the output with the rows of `groups`, the first of which may add to its promoted columns.
pub(super) async fn rewrite(
    groups: &[InputGroup<'_>],
    section_ends: &[ClusterKey],
    kept: &Selection,
    mut duplicates: Duplicates,
    columns: Promoted,
    upload: &mut StreamingUpload,
) -> Result<SpanWriter> {
    let mut readers = Vec::from_iter(groups.iter().map(|group| GroupReader::new(group, kept)));
    let mut output = Output { writer: None, columns, pending: Vec::new(), rows: 0, bytes: 0 };
    for &last in section_ends {
        // Equal rows are in one section, so this order keeps the first to arrive.
        for reader in &mut readers {
            while let Some(batch) = reader.next_up_to(last).await? {
                output.push(duplicates.remove(batch).map_err(invalid)?, upload).await?;
            }
        }
        output.write(upload).await?;
    }
    output.writer.ok_or_else(|| invalid("a merge has no section"))
}

struct GroupReader {
    /// No row has a lower key. The group is not fetched before its section.
    first: ClusterKey,
    /// `None` once it has ended.
    batches: Option<BoxStream<'static, Result<RecordBatch>>>,
    /// Decoded rows of later sections.
    rest: Option<RecordBatch>,
}

impl GroupReader {
    fn new(group: &InputGroup<'_>, kept: &Selection) -> Self {
        let stored = Vec::from_iter((0..spans::table().stored.fields().len()).map(Column::Stored));
        let batch_bytes = if group.is_shared() { SHARED_BATCH_BYTES } else { BATCH_BYTES };
        Self {
            first: group.clusters.iter().flatten().next().map_or(0, |(key, _)| *key),
            batches: Some(group.read(&stored, kept, batch_bytes)),
            rest: None,
        }
    }

    /// The next rows, as long as their keys are at most `last`.
    async fn next_up_to(&mut self, last: ClusterKey) -> Result<Option<RecordBatch>> {
        let Some(batches) = self.batches.as_mut().filter(|_| self.first <= last) else { return Ok(None) };
        if self.rest.is_none() {
            self.rest = batches.try_next().await?;
        }
        let Some(batch) = self.rest.take() else {
            self.batches = None;
            return Ok(None);
        };
        let keys = cluster_keys(batch.column(column::CLUSTER));
        let Some(due) = keys.iter().position(|key| *key > last) else { return Ok(Some(batch)) };
        self.first = keys[due];
        self.rest = Some(batch.slice(due, keys.len() - due));
        Ok((due > 0).then(|| batch.slice(0, due)))
    }
}

/// Collects rows until they fill a row group, or their section ends.
struct Output {
    /// The first rows create it.
    writer: Option<SpanWriter>,
    columns: Promoted,
    pending: Vec<RecordBatch>,
    rows: usize,
    bytes: usize,
}

impl Output {
    async fn push(&mut self, batch: RecordBatch, upload: &mut StreamingUpload) -> Result<()> {
        if self.rows + batch.num_rows() > GROUP_ROWS || self.bytes >= GROUP_BYTES {
            self.write(upload).await?;
        }
        self.rows += batch.num_rows();
        self.bytes += batch_bytes(&batch);
        self.pending.push(batch);
        Ok(())
    }

    async fn write(&mut self, upload: &mut StreamingUpload) -> Result<()> {
        let (writer, columns) = (self.writer.take(), std::mem::take(&mut self.columns));
        let batches = std::mem::take(&mut self.pending);
        self.rows = 0;
        self.bytes = 0;
        let write = move || {
            let mut writer = writer.map_or_else(|| SpanWriter::new(columns, &batches), Ok)?;
            writer.write(&batches).map(|()| writer)
        };
        let writer = tokio::task::spawn_blocking(write).await.map_err(invalid)??;
        self.writer.insert(writer).drain(upload).await
    }
}
