//! Writes one output block of a merge.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use bytes::Bytes;
use object_store::ObjectStore;
use sextant_model::TenantId;
use sextant_storage::{BlockFiles, Keep, LOGS, ReadStats, Result, StreamingUpload, names, paths};

use super::{Input, LogMerge, copy::Table, loose::Loose, sweep::Step};
use crate::{
    Deleted, LogBlockOptions, LogBlockReader, MetadataBuf, Run,
    pages::{GROUP_ROWS, PAGE_ROWS},
    place::{FULL_ROWS, SLICE_ROWS_MIN},
    table::{Assembly, Group},
    write::{Writer, by_stream_and_time, number_streams},
};

/// Adjacent copied row groups are read together, up to this many.
const COPIED_GROUPS_MAX: usize = 16;
/// The number of an input's stream that has no rows in the output.
const ABSENT: u32 = u32::MAX;

pub(super) struct Output {
    writer: Writer,
    loose: Loose,
    /// For each input, the output's numbers of its streams.
    streams: Vec<Vec<u32>>,
    /// For each input, the output's positions of its copied row groups.
    moved: Vec<Vec<Option<u32>>>,
    /// The input of each copied row group, by its position in the output.
    sources: BTreeMap<usize, usize>,
    group_bytes: usize,
    /// How many of the writer's row groups [`Self::written`] has measured, and their size.
    measured_groups: usize,
    measured_bytes: u64,
}

impl Output {
    /// Begins the output for a range of places.
    pub fn new(merge: &LogMerge<'_>, places: &Range<usize>, options: &LogBlockOptions) -> Result<Self> {
        let (mut labels, mut streams) = (Vec::new(), Vec::new());
        for (number, Input { unexpired: block, .. }) in merge.inputs.iter().enumerate() {
            let mut own = vec![ABSENT; block.stream_count()];
            for run in block.groups().iter().flat_map(|group| &group.runs) {
                let stream = run.stream as usize;
                let is_new = own[stream] == ABSENT && places.contains(&merge.sweep.position(number, run));
                if is_new && block.deleted(run) != Deleted::All {
                    own[stream] = labels.len() as u32;
                    labels.push(block.labels(run.stream)?.clone());
                }
            }
            streams.push(own);
        }
        let (numbers, labels) = number_streams(&labels);
        for stream in streams.iter_mut().flatten().filter(|stream| **stream != ABSENT) {
            *stream = numbers[*stream as usize];
        }
        let mut writer = Writer::new(labels.clone(), options)?;
        writer.records_places = merge.records_places();
        if merge.split_bytes.is_none() {
            let entries =
                merge.blocks.iter().map(|b| b.opened.outline.tokens.count().min(b.meta().bytes() as usize));
            writer.tokens.reserve(entries.sum());
        }
        let moved = merge.blocks.iter().map(|block| vec![None; block.groups().len()]).collect();
        let (loose, sources) = (Loose::new(labels), BTreeMap::new());
        Ok(Self {
            writer,
            loose,
            streams,
            moved,
            sources,
            group_bytes: merge.group_bytes,
            measured_groups: 0,
            measured_bytes: 0,
        })
    }

    /// Adds the rows of a step. Returns the row group to continue with if the output is full before their end.
    pub async fn read(&mut self, merge: &LogMerge<'_>, step: &Step) -> Result<Option<usize>> {
        let (stats, block) = (ReadStats::default(), &merge.inputs[step.block].unexpired);
        if step.block == 0 && step.group == 0 && self.loose.rows.len() >= FULL_ROWS {
            // The previous section is complete.
            self.write_loose()?;
        }
        let may_copy = merge.may_copy && !merge.inputs[step.block].needs_rewrite;
        let is_wanted = |run: &&Run| {
            step.section.contains(&merge.sweep.position(step.block, run))
                && block.deleted(run) != Deleted::All
        };
        let (mut wanted, mut copied) = (Vec::new(), vec![false; block.groups().len()]);
        for (g, group) in block.groups().iter().enumerate().skip(step.group) {
            let runs = Vec::from_iter(group.runs.iter().filter(is_wanted).copied());
            if runs.is_empty() {
                continue;
            }
            if may_copy
                && runs.len() == group.runs.len()
                && merge.sweep.is_worth_copying(step.block, block, g)
            {
                let distinct = distinct(&merge.blocks[..=step.block], block, g, &runs, &stats).await?;
                copied[g] = runs.iter().all(|run| distinct.deleted(run) == Deleted::Nothing);
            }
            wanted.push((g, runs));
        }
        let streams = self.streams[step.block].clone();
        let numbers =
            if copied.contains(&true) { self.writer.import(block, &streams, &copied) } else { None };
        let lines = if numbers.is_some() { Some(Table::read(block, &copied, &stats).await?) } else { None };
        for (g, runs) in wanted {
            if merge.split_bytes.is_some_and(|most| self.written() > most) {
                return Ok(Some(g));
            }
            match (&lines, &numbers) {
                (Some(lines), Some(numbers)) if copied[g] => {
                    // Rows that arrived earlier must precede this group's rows of the same time.
                    if self.loose.overlaps(&runs, &streams) {
                        self.write_loose()?;
                    }
                    self.sources.insert(self.writer.groups.len(), step.block);
                    self.moved[step.block][g] = Some(self.writer.runs.len() as u32);
                    self.writer.copy(block, g, lines, numbers)?;
                }
                _ => {
                    let distinct = distinct(&merge.blocks[..=step.block], block, g, &runs, &stats).await?;
                    self.rewrite(&distinct, g, &runs, &streams, &stats).await?;
                    // Its neighbours in the file have other places, so joining them would undo the layout.
                    if block.meta().is_laid_out() && self.loose.rows.len() >= SLICE_ROWS_MIN / 2 {
                        self.write_loose()?;
                    }
                }
            }
        }
        Ok(None)
    }

    /// Returns `None` if the output has no rows. `destination` is as in [`LogMerge::next`].
    pub async fn finish(
        mut self,
        merge: &LogMerge<'_>,
        options: &LogBlockOptions,
        destination: Option<(&Arc<dyn ObjectStore>, &TenantId)>,
    ) -> Result<Option<BlockFiles>> {
        self.write_loose()?;
        let Self { mut writer, moved, sources, loose, .. } = self;
        drop(loose);
        if writer.runs.is_empty() {
            return Ok(None);
        }
        for (block, moved) in merge.blocks.iter().zip(&moved) {
            if moved.iter().any(Option::is_some) {
                writer.copy_index(block, moved).await?;
            }
        }
        let mut upload = destination.map(|(store, tenant)| {
            StreamingUpload::new(store.clone(), paths::object(tenant, LOGS, options.id, names::LINES))
        });
        let mut lines = writer.assembly(options)?;
        let mut groups = std::mem::take(&mut writer.groups).into_iter().enumerate().peekable();
        while let Some((first, group)) = groups.next() {
            match sources.get(&first) {
                None => lines.push(group, &Bytes::new(), &mut writer.encoder)?,
                Some(source) => {
                    let is_next = |(at, _): &(usize, Group)| {
                        at - first < COPIED_GROUPS_MAX && sources.get(at) == Some(source)
                    };
                    let more = std::iter::from_fn(|| groups.next_if(is_next)).map(|(_, group)| group);
                    let copied = Vec::from_iter([group].into_iter().chain(more));
                    push_copies(merge.blocks[*source], copied, &mut lines, &mut writer).await?;
                }
            }
            if let Some(upload) = &mut upload {
                upload.drain(lines.written()).await?;
            }
        }
        let mut lines = lines.finish()?;
        if let Some(upload) = upload {
            lines.uploaded = upload.finish(lines.rest.clone()).await?;
        }
        writer.finish_with(lines, options).map(Some)
    }

    /// Bytes of the output so far.
    fn written(&mut self) -> u64 {
        let chunks = self.writer.groups[self.measured_groups..].iter().flat_map(|g| &g.chunks);
        self.measured_bytes += chunks.map(|(_, chunk)| chunk.close.bytes_written).sum::<u64>();
        let indexes = self.writer.word_indexes[self.measured_groups..].iter().flatten();
        self.measured_bytes += indexes.map(|(index, _)| index.range().end - index.range().start).sum::<u64>();
        self.measured_groups = self.writer.groups.len();
        self.measured_bytes + self.writer.tokens.memory() as u64
    }

    /// Decodes some runs of a row group into loose rows, page by page if they are large.
    async fn rewrite(
        &mut self,
        block: &LogBlockReader,
        g: usize,
        runs: &[Run],
        streams: &[u32],
        stats: &ReadStats,
    ) -> Result<()> {
        let (group, mut line, mut metadata) = (&block.groups()[g], String::new(), MetadataBuf::default());
        let is_large = group.runs.iter().map(|r| r.bytes).sum::<u64>() > self.group_bytes as u64;
        let step = if is_large { PAGE_ROWS } else { GROUP_ROWS };
        for first in (0..group.rows).step_by(step) {
            let within =
                |run: &Run| (run.start.max(first)..run.span().end.min(first + step as u32), run.stream);
            let (spans, owners): (Vec<_>, Vec<_>) =
                runs.iter().map(within).filter(|(span, _)| !span.is_empty()).unzip();
            let Some(rows) = block.read_whole(g, &spans, stats).await? else { continue };
            for (span, stream) in spans.iter().zip(owners) {
                for i in rows.positions(span) {
                    rows.line(i, &mut line);
                    rows.metadata(i, &mut metadata);
                    self.loose.add(streams[stream as usize], rows.timestamp(i), &line, &metadata);
                    if self.loose.bytes() >= self.group_bytes {
                        self.write_loose()?;
                    }
                }
            }
        }
        Ok(())
    }

    fn write_loose(&mut self) -> Result<()> {
        if !self.loose.rows.is_empty() {
            self.writer.groups_by_place(&self.loose, &by_stream_and_time(&self.loose.rows))?;
            self.loose.clear();
        }
        Ok(())
    }
}

/// A reader that skips the rows of `runs` that are also in an earlier row group. `inputs` ends with the block itself.
async fn distinct(
    inputs: &[&LogBlockReader],
    block: &LogBlockReader,
    group: usize,
    runs: &[Run],
    stats: &ReadStats,
) -> Result<LogBlockReader> {
    let mut duplicates = Vec::new();
    for earlier in inputs {
        duplicates.extend_from_slice(&block.duplicates(group, runs, earlier, stats).await?);
    }
    Ok(block.without_duplicates(duplicates))
}

async fn push_copies(
    source: &LogBlockReader,
    groups: Vec<Group>,
    lines: &mut Assembly,
    writer: &mut Writer,
) -> Result<()> {
    let (ranges, stats) =
        (Vec::from_iter(groups.iter().flat_map(Group::copied_ranges)), ReadStats::default());
    let bytes =
        source.objects.ranges(names::LINES, &source.opened.sums, &ranges, Keep::Nowhere, &stats).await?;
    groups.into_iter().try_for_each(|group| lines.push(group, &bytes, &mut writer.encoder))
}
