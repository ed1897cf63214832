//! The blocks of a scan. Only as many stay open as the query's memory allows; others are opened again when they are read.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, PoisonError},
};

use futures::{FutureExt, TryStreamExt};
use sextant_storage::{BlockMeta, ReadRanges};
use sextant_storage_logs::Run;

use super::{Stored, TenantScan, hull, rows_within, stored::OpenBlock};
use crate::{
    LogError,
    view::{TenantView, overlaps},
};

/// This many stay open in any case: one that is read, and one that it is compared with.
const OPEN_MIN: usize = 2;

/// The blocks that may have wanted rows in any slice. Equal rows pass the same filters, so duplicates need no other blocks.
pub(crate) struct Blocks {
    pub(super) of: Arc<TenantScan>,
    /// In order of arrival, each with its wanted row groups and their time ranges.
    all: Vec<(Arc<BlockMeta>, Vec<(usize, (i64, i64))>)>,
    /// How many of them are in the manifest. The others were flushed since, by the shards of this slice alone.
    shared: usize,
    /// Has the tombstones of all, and the positions at which they end.
    pub(super) tenant: TenantView,
    /// The rows of the wanted runs.
    rows: usize,
    /// With their positions in `all`; the most recently used is last.
    open: Mutex<VecDeque<(usize, Arc<OpenBlock>)>>,
}

/// A row group that may have wanted rows.
#[derive(Clone)]
pub(crate) struct StoredUnit {
    blocks: Arc<Blocks>,
    /// The position of its block in the scan.
    pub block: usize,
    group: usize,
    /// Its position among the scan's row groups of all slices. `None` if only this slice knows it.
    pub number: Option<u64>,
    /// First and last time of the rows, nanoseconds.
    pub span: (i64, i64),
}

impl Blocks {
    /// Searches the index of every block in the scan's range and places.
    pub async fn find(of: &Arc<TenantScan>) -> Result<Arc<Self>, LogError> {
        Self::of_manifest(of).await.map(Arc::new)
    }

    /// Like [`Self::find`], for a scan that also reads the heads.
    pub async fn of_manifest(of: &Arc<TenantScan>) -> Result<Self, LogError> {
        let (all, shared, rows, open) = Default::default();
        let blocks =
            Self::search(Self { of: of.clone(), all, shared, tenant: of.of_tenant.clone(), rows, open })
                .await?;
        Ok(Self { shared: blocks.all.len(), ..blocks })
    }

    /// Adds the blocks that a read of the heads has named.
    pub async fn with(self, flushed: Option<TenantView>) -> Result<Arc<Self>, LogError> {
        Ok(Arc::new(match flushed {
            Some(tenant) => Box::pin(Self::search(Self { tenant, ..self })).await?,
            None => self,
        }))
    }

    async fn search(mut blocks: Self) -> Result<Self, LogError> {
        let (of, tenant) = (&blocks.of.clone(), &blocks.tenant.clone());
        let metas = tenant.blocks(&of.scan.matchers, of.scan.range);
        let metas = Vec::from_iter(metas.into_iter().map(|meta| (tenant, meta)));
        let mut searched = of.view.in_waves(metas, move |tenant, meta| {
            async move { OpenBlock::new(of.view.open_block(tenant, meta, &of.scan.matchers).await?, of).await }.boxed()
        });
        while let Some(block) = searched.try_next().await? {
            let mut span = |group| {
                let runs = block.runs(group, of.scan.range).inspect(|run| blocks.rows += run.rows as usize);
                hull(runs.map(|run| (run.min_ns, run.max_ns)))
            };
            let groups =
                block.reader.groups_within(of.scan.range).into_iter().map(|group| (group, span(group)));
            let groups: Vec<_> = groups.filter(|(_, (first, last))| first <= last).collect();
            if !groups.is_empty() {
                of.memory.grow(size_of_val(&groups[..]) + groups.len() * size_of::<StoredUnit>())?;
                blocks.all.push((block.reader.meta().clone(), groups));
                blocks.keep(blocks.all.len() - 1, block);
            }
        }
        Ok(blocks)
    }

    /// The units of the view's slice, in order of arrival.
    pub fn units(self: &Arc<Self>) -> Vec<StoredUnit> {
        let (mut units, mut number) = (Vec::new(), 0);
        for (block, (meta, groups)) in self.all.iter().enumerate() {
            for &(group, span) in groups {
                let is_shared = block < self.shared;
                if !is_shared || self.of.view.slice.has_group(meta, group) {
                    let number = is_shared.then_some(number);
                    units.push(StoredUnit { blocks: self.clone(), block, group, number, span });
                }
                number += 1;
            }
        }
        units
    }

    /// The number of wanted row groups in all slices.
    pub fn groups(&self) -> u64 {
        self.all[..self.shared].iter().map(|(_, groups)| groups.len() as u64).sum()
    }

    /// First and last time of all wanted rows.
    pub fn span(&self) -> (i64, i64) {
        hull(self.all.iter().flat_map(|(_, groups)| groups).map(|(_, span)| *span))
    }

    /// The blocks that may have wanted rows in a range, each with those row groups.
    pub(super) fn within(&self, range: (i64, i64)) -> Vec<(usize, Vec<usize>)> {
        let blocks = self.all.iter().enumerate().filter(|(_, (meta, _))| overlaps(meta, range));
        let blocks = blocks.map(|(block, (_, groups))| {
            let groups = groups.iter().filter(|(_, span)| span.0 <= range.1 && range.0 <= span.1);
            (block, groups.map(|(group, _)| *group).collect::<Vec<_>>())
        });
        blocks.filter(|(_, groups)| !groups.is_empty()).collect()
    }

    pub(super) async fn open(&self, number: usize) -> Result<Arc<OpenBlock>, LogError> {
        if let Some(block) = self.kept(number) {
            return Ok(block);
        }
        let (meta, matchers) = (self.all[number].0.clone(), &self.of.scan.matchers);
        let opened = Box::pin(self.of.view.open_block(&self.tenant, meta, matchers)).await?;
        Ok(self.keep(number, Box::pin(OpenBlock::new(opened, &self.of)).await?))
    }

    /// Returns a block if it is open. This does not count as a use.
    pub(super) fn peek(&self, number: usize) -> Option<Arc<OpenBlock>> {
        let open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.iter().rfind(|(n, _)| *n == number).map(|(_, block)| block.clone())
    }

    fn kept(&self, number: usize) -> Option<Arc<OpenBlock>> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let at = open.iter().rposition(|(n, _)| *n == number)?;
        let (_, block) = open.remove(at)?;
        open.push_back((number, block.clone()));
        Some(block)
    }

    fn keep(&self, number: usize, block: OpenBlock) -> Arc<OpenBlock> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let mut bytes = block.reader.memory() + open.iter().map(|(_, b)| b.reader.memory()).sum::<usize>();
        let bytes_max = self.of.view.open_bytes_max();
        while open.len() >= OPEN_MIN && bytes > bytes_max {
            bytes -= open.pop_front().map_or(0, |(_, b)| b.reader.memory());
        }
        let block = Arc::new(block);
        open.push_back((number, block.clone()));
        block
    }
}

impl StoredUnit {
    /// An upper bound of the wanted rows in all blocks of its tenant.
    pub fn rows_of_tenant(&self) -> usize {
        self.blocks.rows
    }

    /// An estimate of its rows in the range, if they are spread evenly. It is 0 while its block is not open.
    pub fn rows(&self) -> usize {
        let range = self.blocks.of.scan.range;
        let rows = |block: Arc<OpenBlock>| {
            block.runs(self.group, range).map(|run| rows_within(run, range)).sum::<f64>()
        };
        self.blocks.peek(self.block).map_or(0.0, rows) as usize
    }

    fn stored(&self, found: Arc<OpenBlock>) -> Stored {
        let reader = found.reader.clone();
        Stored::new(self.blocks.of.clone(), found, reader, self.group)
    }

    /// One for each stream, as comparisons need them.
    fn runs(&self, found: &OpenBlock) -> Vec<Run> {
        found.runs(self.group, self.blocks.of.scan.range).copied().collect()
    }

    /// The blocks that may have its rows too, including its own.
    fn earlier(&self) -> impl Iterator<Item = usize> {
        self.blocks
            .within(self.span)
            .into_iter()
            .map(|(number, _)| number)
            .filter(|number| *number <= self.block)
    }

    /// Like [`Self::open`], if its block is open already.
    pub(super) fn peek(&self) -> Option<Stored> {
        Some(self.stored(self.blocks.peek(self.block)?))
    }

    /// Like [`Self::open`], for planning. With `is_distinct`, adds what [`Self::open_distinct`] reads.
    pub fn ahead(&self, is_distinct: bool, out: &mut ReadRanges) -> Option<Stored> {
        let Some(found) = self.blocks.peek(self.block) else {
            out.defer();
            return None;
        };
        let mut runs = None;
        for earlier in self.earlier().filter(|_| is_distinct).filter_map(|number| self.blocks.peek(number)) {
            if found.reader.may_repeat(self.group, &earlier.reader) {
                found.reader.duplicate_ranges(
                    self.group,
                    runs.get_or_insert_with(|| self.runs(&found)),
                    &earlier.reader,
                    out,
                );
            }
        }
        Some(self.stored(found))
    }

    /// Its rows, including those that an earlier row group has too.
    pub async fn open(&self) -> Result<Stored, LogError> {
        Ok(self.stored(self.blocks.open(self.block).await?))
    }

    /// Its rows that no earlier row group has.
    pub async fn open_distinct(&self) -> Result<Stored, LogError> {
        let (of, found) = (&self.blocks.of, self.blocks.open(self.block).await?);
        let (mut runs, mut duplicates) = (None, Vec::new());
        for earlier in Vec::from_iter(self.earlier()) {
            let earlier = self.blocks.open(earlier).await?;
            if found.reader.may_repeat(self.group, &earlier.reader) {
                let runs = runs.get_or_insert_with(|| self.runs(&found));
                duplicates.extend_from_slice(
                    &found.reader.duplicates(self.group, runs, &earlier.reader, &of.view.stats.read).await?,
                );
            }
        }
        let reader = if duplicates.is_empty() {
            found.reader.clone()
        } else {
            found.reader.without_duplicates(duplicates)
        };
        Ok(Stored::new(of.clone(), found, reader, self.group))
    }
}
