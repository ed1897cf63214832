//! Tells from indexes alone how far in time the traces of each page may extend. A search must see whole traces, but can skip the
//! pages of its margin whose traces do not reach its range.

use std::{collections::HashMap, ops::RangeInclusive, sync::Arc};

use futures::{FutureExt, TryStreamExt};
use sextant_compile_once::compile_once;
use sextant_storage::{BlockId, BlockMeta, CacheKey, ReadScheduler, Result, names::INDEX};

use super::{SpanIndex, TableView, index::trace_hash};

const PAGE_BITS: u32 = 28;

/// The first start and the last end.
type Extent = (i64, i64);

fn union(a: Extent, b: Extent) -> Extent {
    (a.0.min(b.0), a.1.max(b.1))
}

/// The traces of some blocks. Pages are numbered across them.
#[derive(Default)]
pub struct TraceReach {
    first_pages: HashMap<BlockId, usize>,
    /// A trace's hash, followed by one of its pages. Sorted.
    pieces: Vec<u64>,
    of_spans: Vec<Extent>,
    of_traces: Vec<Extent>,
}

fn pages(pieces: &[u64]) -> impl Iterator<Item = usize> {
    pieces.iter().map(|piece| (piece % (1 << PAGE_BITS)) as usize)
}

impl TableView {
    /// `None` if a block has no index, or if `reserve` refuses the memory for joining them.
    #[compile_once]
    pub async fn trace_reach(
        &self,
        blocks: &[&BlockMeta],
        reads: &ReadScheduler,
        reserve: &(dyn Fn(usize) -> bool + Sync),
    ) -> Result<Option<Arc<TraceReach>>> {
        if blocks.iter().any(|block| !block.objects.contains_key(INDEX)) {
            return Ok(None);
        }
        let ids = Vec::from_iter(blocks.iter().flat_map(|block| block.id.0.to_bytes()));
        let key = CacheKey::Reach(xxhash_rust::xxh3::xxh3_128(&ids));
        if let Some(known) = self.source.cache.parsed(&key) {
            return Ok(Some(known));
        }
        let loads =
            Vec::from_iter(blocks.iter().map(|block| (block.opening_bytes(), self.traces_of(block).boxed())));
        let (mut loads, mut reach) = (reads.overlap(loads), TraceReach::default());
        for block in blocks {
            let Some(Some((index, traces))) = loads.try_next().await? else { return Ok(None) };
            // The list grows by doubling, and its sort needs room too.
            if !reserve(3 * size_of::<u64>() * traces.len()) {
                return Ok(None);
            }
            let first = reach.of_spans.len();
            reach.first_pages.insert(block.id, first);
            reach.of_spans.extend(index.pages().iter().map(|page| (*page.start.start(), page.end_max)));
            reach.pieces.extend(
                traces.iter().map(|&(hash, page)| hash << PAGE_BITS | (first as u64 + u64::from(page))),
            );
        }
        let reach = Arc::new(reach.joined());
        let bytes = size_of_val(&*reach.pieces) + 2 * size_of_val(&*reach.of_spans) + 64 * blocks.len();
        self.source.cache.put_parsed(key, reach.clone(), bytes);
        Ok(Some(reach))
    }

    async fn traces_of(&self, block: &BlockMeta) -> Result<Option<(SpanIndex, Vec<(u64, u32)>)>> {
        let Some(index) = self.span_index(block).await? else { return Ok(None) };
        let traces = index.traces().await?;
        Ok(Some((index, traces)))
    }
}

impl TraceReach {
    fn joined(mut self) -> Self {
        // This sort merges the sorted runs of the blocks.
        self.pieces.sort();
        self.pieces.shrink_to_fit();
        self.of_traces.clone_from(&self.of_spans);
        for trace in self.pieces.chunk_by(|a, b| a >> PAGE_BITS == b >> PAGE_BITS) {
            let extent = pages(trace).map(|page| self.of_spans[page]).fold((i64::MAX, i64::MIN), union);
            pages(trace).for_each(|page| self.of_traces[page] = union(self.of_traces[page], extent));
        }
        self
    }

    /// A test of whether a page of a block may have a span of a trace that overlaps `range`. `elsewhere` has the first start and the
    /// last end of each trace's spans outside the blocks.
    pub fn overlapping(
        &self,
        range: &RangeInclusive<i64>,
        elsewhere: impl IntoIterator<Item = ([u8; 16], (i64, i64))>,
    ) -> impl Fn(BlockId, u32) -> bool {
        let overlaps = |(start, end): Extent| start <= *range.end() && *range.start() <= end;
        let mut kept = Vec::from_iter(self.of_traces.iter().copied().map(overlaps));
        for (id, extent) in elsewhere {
            let hash = trace_hash(&id);
            let from = &self.pieces[self.pieces.partition_point(|piece| piece >> PAGE_BITS < hash)..];
            let trace = &from[..from.iter().take_while(|piece| *piece >> PAGE_BITS == hash).count()];
            if overlaps(pages(trace).map(|page| self.of_spans[page]).fold(extent, union)) {
                pages(trace).for_each(|page| kept[page] = true);
            }
        }
        move |block, page| {
            self.first_pages.get(&block).is_none_or(|first| kept.get(first + page as usize) != Some(&false))
        }
    }
}
