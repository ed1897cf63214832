//! Finds the pages of blocks that a scan needs, and reads them through the read scheduler. Blocks are opened in *waves*, as many as
//! memory allows, and a wave takes the same few round trips however many it has.

use std::{ops::RangeInclusive, sync::Arc};

use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, future, stream};
use sextant_storage::{BlockMeta, ReadOrder, ReadRanges, names};
use sextant_storage_table::{PageRead, PageScan, RowGroupRead, SpanPage, TableBlock};
use sextant_tables::{Column, Selection, summary::SummaryScan};

use super::{Running, Source, Unit, need::marked, parquet::BlockScan};
use crate::{error::QueryError, memory::reads, operator::Batches};

/// A wave has at least this many blocks, and more within this share of the query's memory.
const WAVE_MIN: usize = 8;
const WAVE_SHARE: usize = 8;
/// The factor between the waves of a scan with a limit.
const WAVE_GROWTH: usize = 64;
/// An estimate of how many times larger the symbols of a block are in memory.
const SYMBOLS_FACTOR: usize = 8;

/// A unit, or one of its pages with its number.
#[derive(Clone)]
pub(crate) struct Piece {
    pub unit: Unit,
    pub page: Option<(u32, SpanPage)>,
}

impl From<Unit> for Piece {
    fn from(unit: Unit) -> Self {
        Self { unit, page: None }
    }
}

impl Piece {
    /// Sorts pieces as [`Running::read`] needs them, with heads last.
    pub fn sort(pieces: &mut [Self]) {
        pieces.sort_by_key(|piece| {
            (piece.unit.source, piece.unit.view, piece.page.as_ref().map(|(number, _)| *number))
        });
    }
}

/// A read within one row group.
#[derive(Clone)]
enum Step {
    Pages(PageRead, Arc<PageScan>),
    Rows(Arc<TableBlock>, RowGroupRead, Selection),
    /// The summary of a row group, or else the step that reads its rows.
    Summary(Arc<TableBlock>, usize, Arc<SummaryScan>, Box<Step>),
}

impl Step {
    fn ranges(&self, columns: &[Column], out: &mut ReadRanges) {
        match self {
            Self::Pages(pages, _) => pages.ranges(columns, out),
            Self::Rows(block, group, _) => block.ranges(group, columns, out),
            Self::Summary(block, group, scan, _) => block.summary_ranges(*group, scan, out),
        }
    }
}

/// Each with the columns that it may decode.
type Steps = Vec<(Step, Arc<[Column]>)>;

impl Running {
    /// The stored rows of a piece, which are 0 for a head, and the bounds of their times.
    pub fn size_of(&self, piece: &Piece) -> (u64, RangeInclusive<i64>) {
        match &piece.page {
            Some((_, page)) => (page.rows.len() as u64, page.start.clone()),
            None => (
                self.data.rows(piece.unit),
                self.data.block(piece.unit).map_or(i64::MIN..=i64::MAX, BlockMeta::time_ns),
            ),
        }
    }

    /// Replaces the units that have an index by their pages that may have selected rows.
    pub async fn locate(&self, units: &[Unit]) -> Result<Vec<Piece>, QueryError> {
        let lookups = Vec::from_iter(
            units.iter().map(|&unit| (self.opening_bytes(unit), self.pieces_of(unit).boxed())),
        );
        reads(&self.memory).overlap(lookups).try_concat().await
    }

    fn opening_bytes(&self, unit: Unit) -> usize {
        let symbols =
            |block: &BlockMeta| block.objects.get(names::SYMBOLS).map_or(0, |object| object.size as usize);
        self.data.block(unit).map_or(0, |block| block.opening_bytes() + SYMBOLS_FACTOR * symbols(block))
    }

    async fn pieces_of(&self, unit: Unit) -> Result<Vec<Piece>, QueryError> {
        // Cached indexes never wait, and many keys take long in each.
        tokio::task::consume_budget().await;
        let (view, selection) = self.data.view(unit.view, &self.scan.selection);
        let Some(block) = self.data.block(unit) else { return Ok(vec![unit.into()]) };
        let index = match self.traces {
            Some(_) => view.span_index(block).await?,
            None => view.span_index_for_scan(block).await?,
        };
        let Some(index) = index else { return Ok(vec![unit.into()]) };
        let is_selected = |page: &SpanPage| unit.has_group(page.group) && selection.overlaps(&page.start);
        if !index.pages().iter().any(is_selected) {
            return Ok(Vec::new());
        }
        let index = index.charged_to(&reads(&self.memory));
        let marks = match &self.traces {
            Some(traces) => marked(index.pages().len(), index.pages_of_traces(traces).await?),
            None if self.need.uses_footer() => self.need.pages(&index, Some(&self.open(unit).await?)).await?,
            None => self.need.pages(&index, None).await?,
        };
        let pages =
            (0..).zip(index.pages()).filter(|(number, page)| marks[*number as usize] && is_selected(page));
        Ok(pages.map(|(number, page)| Piece { unit, page: Some((number, page.clone())) }).collect())
    }

    async fn open(&self, unit: Unit) -> Result<TableBlock, QueryError> {
        let unknown = || QueryError::Worker(format!("{:?} is not in the manifest", unit.source));
        let block = self.data.views[unit.view].0.open(self.data.block(unit).ok_or_else(unknown)?).await?;
        Ok(block.for_columns(&self.columns()).await?.held_by(&reads(&self.memory))?)
    }

    /// Loads the footers of some blocks into the cache.
    pub async fn preload(&self, blocks: &[Unit]) -> Result<(), QueryError> {
        let opens = Vec::from_iter(
            blocks.iter().map(|&unit| (self.opening_bytes(unit), self.open(unit).map_ok(drop).boxed())),
        );
        reads(&self.memory).overlap(opens).try_collect().await
    }

    /// Plans the pieces of one block.
    async fn steps_of(&self, mut pieces: Vec<Piece>) -> Result<Steps, QueryError> {
        let (unit, mut block) = (pieces[0].unit, None);
        let (_, selection) = self.data.view(unit.view, &self.scan.selection);
        if pieces[0].page.is_none() {
            // An index that is unlikely to rule out the block is read along with the footer.
            if selection.keys.is_none() && self.need.terms().is_empty() {
                (pieces, block) =
                    future::try_join(self.pieces_of(unit), self.open(unit).map_ok(Some)).await?;
            } else {
                pieces = self.pieces_of(unit).await?;
            }
        }
        let block = Arc::new(match block {
            _ if pieces.is_empty() => return Ok(Vec::new()),
            Some(block) => block,
            None => self.open(unit).await?,
        });
        let own = block.filters(&selection).into_iter().flat_map(|filter| filter.columns);
        let columns: Arc<[Column]> = own.chain(self.columns()).collect();
        let (pages, mut steps) =
            (Vec::from_iter(pieces.into_iter().filter_map(|piece| Some(piece.page?.1))), Vec::new());
        let summaries =
            block.summary_scan(self.detail, &self.scan.columns, &self.filters, &selection).map(Arc::new);
        let opened = block.clone();
        let mut add = |group: usize, rows: Step| {
            let step = match summaries.clone().filter(|scan| opened.has_summary(group, scan)) {
                Some(scan) => Step::Summary(opened.clone(), group, scan, Box::new(rows)),
                None => rows,
            };
            steps.push((step, columns.clone()));
        };
        if pages.is_empty() {
            for mut group in block
                .row_groups(selection.keys.as_ref())
                .into_iter()
                .filter(|group| unit.has_group(group.index))
            {
                group.rows = group
                    .rows
                    .into_iter()
                    .chain(self.need.rows(&block, group.index))
                    .reduce(|a, b| a.intersection(&b));
                if group.rows.as_ref().is_none_or(|rows| rows.selects_any()) {
                    add(group.index, Step::Rows(block.clone(), group, selection.clone()));
                }
            }
            return Ok(steps);
        }
        let scan = Arc::new(
            PageScan::new(self.scan.columns.clone(), self.filters.clone(), selection, self.batch_bytes())
                .with_detail(self.detail),
        );
        // The Parquet scan of the other steps charges its pages itself.
        let block = Arc::new(Arc::unwrap_or_clone(block).charged_to(&reads(&self.memory)));
        for read in block.page_reads(&pages)? {
            if self.need.rows(&block, read.group()).is_none_or(|rows| rows.selects_any()) {
                add(read.group(), Step::Pages(read, scan.clone()));
            }
        }
        Ok(steps)
    }

    async fn steps(&self, blocks: Vec<Vec<Piece>>) -> Result<Steps, QueryError> {
        let open = |pieces: Vec<Piece>| (self.opening_bytes(pieces[0].unit), self.steps_of(pieces).boxed());
        let opens = Vec::from_iter(blocks.into_iter().map(open));
        reads(&self.memory).overlap(opens).try_concat().await
    }

    fn wave_bytes(&self) -> usize {
        self.memory.limit() / WAVE_SHARE / self.scan.partitions.max(1)
    }

    /// Makes the first request of `work`, which reads the same rows in several scans, fetch them all, if they fit a wave.
    pub async fn ahead_of<T: 'static>(
        &self,
        units: &[Unit],
        work: stream::BoxStream<'static, T>,
    ) -> Result<stream::BoxStream<'static, T>, QueryError> {
        let pieces = self.locate(units).await?;
        let bytes = |piece: &Piece| {
            self.data
                .block(piece.unit)
                .map_or(0, |block| block.bytes() / block.samples.max(1) * self.size_of(piece).0)
        };
        let blocks = by_block(&pieces);
        let opening: usize = blocks.iter().map(|pieces| self.opening_bytes(pieces[0].unit)).sum();
        if opening + pieces.iter().map(bytes).sum::<u64>() as usize > self.wave_bytes() {
            return Ok(work);
        }
        let steps = self.steps(blocks).await?;
        let ranges =
            move |_, out: &mut ReadRanges| steps.iter().for_each(|(step, columns)| step.ranges(columns, out));
        Ok(reads(&self.memory).plan(1, ReadOrder::Lanes(1), ranges).step(0).stream(work).boxed())
    }

    /// The stored columns of the pieces that are not heads.
    pub(super) fn read_blocks(self: Arc<Self>, pieces: &[Piece]) -> Batches {
        let mut blocks = by_block(pieces).into_iter().peekable();
        let mut most = if self.scan.limit.is_some() { WAVE_MIN } else { usize::MAX };
        let waves = std::iter::from_fn(move || {
            let (mut wave, memory) = (Vec::from_iter(blocks.by_ref().take(WAVE_MIN)), self.memory.charge());
            let fits = |bytes| memory.bytes() + bytes <= self.wave_bytes() && memory.grow(bytes).is_ok();
            while let Some(block) =
                blocks.next_if(|next| wave.len() < most && fits(self.opening_bytes(next[0].unit)))
            {
                wave.push(block);
            }
            most = most.saturating_mul(WAVE_GROWTH);
            let hold = move |batch| {
                let _held = &memory;
                batch
            };
            (!wave.is_empty()).then(|| self.clone().read_wave(wave).try_flatten_stream().map(hold).boxed())
        });
        stream::iter(waves).flatten().boxed()
    }

    async fn read_wave(self: Arc<Self>, blocks: Vec<Vec<Piece>>) -> Result<Batches, QueryError> {
        let steps = Arc::new(self.steps(blocks).await?);
        let (planned, order) =
            (steps.clone(), self.scan.limit.map_or(ReadOrder::Lanes(1), |_| ReadOrder::UntilLimit));
        let plan = reads(&self.memory)
            .plan(steps.len(), order, move |step, out| planned[step].0.ranges(&planned[step].1, out));
        let indexes = stream::iter(0..steps.len());
        let start = move |index: usize| plan.step(index).stream(self.clone().start(steps[index].0.clone()));
        Ok(indexes.flat_map(start).boxed())
    }

    fn start(self: Arc<Self>, step: Step) -> Batches {
        let has_predicates = !self.scan.predicates.is_empty();
        let batches = match step {
            Step::Summary(block, group, scan, rows) => {
                let read = async move {
                    let Some((batch, bytes)) = block.read_summary(group, &scan).await? else {
                        return Ok(self.start(*rows));
                    };
                    let memory = self.memory.reserve(bytes)?;
                    Ok(stream::iter([Ok(batch)]).inspect(move |_| _ = &memory).boxed())
                };
                read.try_flatten_stream().boxed()
            }
            Step::Rows(block, group, selection) => {
                let read = async move {
                    let block = TableBlock::clone(&block)
                        .for_group(group.index, &self.columns(), self.detail)
                        .await?;
                    let block = if block.has_trees() { block.held_by(&reads(&self.memory))? } else { block };
                    BlockScan::start(self, block, &selection, &group)
                };
                read.try_flatten_stream().boxed()
            }
            Step::Pages(pages, scan) => {
                let (batches, memory) = (pages.read(scan), self.memory.charge());
                batches
                    .map(move |read| {
                        let (batch, bytes) = read?;
                        memory.resize(bytes)?;
                        Ok(batch)
                    })
                    .boxed()
            }
        };
        // A cached step without matches would never give a query the chance to be cancelled. A predicate may take long.
        let pause = async move {
            if has_predicates { tokio::task::yield_now().await } else { tokio::task::consume_budget().await }
        };
        pause.map(|()| batches).flatten_stream().boxed()
    }
}

fn by_block(pieces: &[Piece]) -> Vec<Vec<Piece>> {
    let units = pieces.chunk_by(|a, b| a.unit == b.unit);
    units.filter(|pieces| matches!(pieces[0].unit.source, Source::Block(_))).map(<[_]>::to_vec).collect()
}
