//! Lists streams and their sizes, for label browsers, query size estimates and volumes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, PoisonError},
};

use futures::{FutureExt, TryStreamExt};
use sextant_compile_once::compile_once;
use sextant_model::{Labels, Matcher};
use sextant_shard::{LogPart, LogSelect, LogStreamStats};
use sextant_storage::{BlockMeta, ReadOrder, ReadPlan, ReadStep};
use sextant_storage_logs::{Deleted, LogNeeds, Run};

use crate::{
    LogError, LogView, Scan,
    scan::{Blocks, Pauses, Stored, StoredUnit, TenantScan},
    view::{TENANT_LABEL, TenantView, accepts, overlaps},
};

/// Bytes per stream in a result and in the tables that callers build from it, in addition to twice its labels.
const STREAM_BYTES: usize = 256;

/// A stream and its size within a time range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamCount {
    /// The stream.
    pub labels: Labels,
    /// Number of lines.
    pub rows: u64,
    /// Bytes of line text. Prorated if only some lines of a row group are in the range.
    pub bytes: u64,
    /// Number of row groups and batches that have lines of the stream.
    pub chunks: u64,
}

impl LogView {
    /// Returns the streams that match any selector and have a line in the range (nanoseconds, inclusive), sorted by
    /// labels. An empty list of selectors matches every stream.
    #[compile_once]
    pub async fn streams(
        &self,
        selectors: &[Vec<Matcher>],
        range: (i64, i64),
    ) -> Result<Vec<StreamCount>, LogError> {
        self.count_streams(selectors, range, true).await
    }

    /// Like [`Self::streams`], but returns only the labels. The indexes mostly suffice for that.
    #[compile_once]
    pub async fn stream_labels(
        &self,
        selectors: &[Vec<Matcher>],
        range: (i64, i64),
    ) -> Result<Vec<Labels>, LogError> {
        Ok(self.count_streams(selectors, range, false).await?.into_iter().map(|s| s.labels).collect())
    }

    async fn count_streams(
        &self,
        selectors: &[Vec<Matcher>],
        range: (i64, i64),
        is_distinct: bool,
    ) -> Result<Vec<StreamCount>, LogError> {
        let everything = [Vec::new()];
        let selectors = if selectors.is_empty() { &everything[..] } else { selectors };
        let found = Mutex::new(BTreeMap::new());
        for (i, selector) in selectors.iter().enumerate() {
            let scans = TenantScan::all(self, &Scan { text: false, ..Scan::new(selector.clone(), range) });
            let count =
                |of| Counter { of, earlier: &selectors[..i], is_distinct, found: &found }.count().boxed();
            let counts = scans.into_iter().map(count).collect();
            self.reads().all(counts).await?;
        }
        Ok(found
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner)
            .into_iter()
            .map(|(labels, [rows, bytes, chunks])| StreamCount { labels, rows, bytes, chunks })
            .collect())
    }

    /// The names of all streams' labels.
    #[compile_once]
    pub async fn label_names(&self) -> Result<BTreeSet<String>, LogError> {
        let mut names = self.recent_label_names().await?;
        names.extend(self.stored_label_names((i64::MIN, i64::MAX)).await?);
        Ok(names)
    }

    /// The label names of the streams in the heads. Opens no block of the manifest.
    #[compile_once]
    pub async fn recent_label_names(&self) -> Result<BTreeSet<String>, LogError> {
        let mut names = BTreeSet::from_iter((self.tenants.len() > 1).then(|| TENANT_LABEL.to_owned()));
        for view in &self.tenants {
            let select = LogSelect::new(view.tenant.clone(), Vec::new(), (i64::MIN, i64::MAX));
            let shards = &self.source.shards;
            let (recent, flushed) =
                self.each_shard(view, &select, |shard, select| shards.log_streams(shard, select)).await?;
            add_names(&mut names, recent.iter().map(|s| &s.labels));
            if let Some(flushed) = flushed {
                let mut later = self.clone();
                later.tenants = vec![flushed];
                names.extend(later.stored_label_names((i64::MIN, i64::MAX)).await?);
            }
        }
        Ok(names)
    }

    /// The label names of the blocks that overlap an inclusive range of nanoseconds.
    #[compile_once]
    pub async fn stored_label_names(&self, range: (i64, i64)) -> Result<BTreeSet<String>, LogError> {
        let mut names = BTreeSet::new();
        let blocks = self
            .tenants
            .iter()
            .flat_map(|view| view.blocks(&[], range).into_iter().map(move |meta| (view, meta)));
        let mut found = self.in_waves(blocks.collect(), move |view, meta| self.names_of(view, meta).boxed());
        while let Some(own) = found.try_next().await? {
            names.extend(own);
        }
        Ok(names)
    }

    /// Whether the newest block in an inclusive range of nanoseconds has all these labels, for any one tenant.
    #[compile_once]
    pub async fn newest_block_has(
        &self,
        names: &BTreeSet<String>,
        range: (i64, i64),
    ) -> Result<bool, LogError> {
        for view in &self.tenants {
            let Some(meta) = view.blocks(&[], range).pop() else { continue };
            if self.names_of(view, meta).await?.is_superset(names) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The label names of a block's streams that the caller may see.
    async fn names_of(&self, view: &TenantView, meta: Arc<BlockMeta>) -> Result<BTreeSet<String>, LogError> {
        if view.tenant.scope().is_none() {
            // No label has an empty name, so this selects and decodes no stream.
            let (block, _memory) = self.open_block(view, meta, &[Matcher::equal("", "none")]).await?;
            return Ok(block.label_names().into_iter().map(str::to_owned).collect());
        }
        let ((block, _memory), mut names) = (self.open_block(view, meta, &[]).await?, BTreeSet::new());
        let (in_scope, streams) = (view.in_scope(&block)?, (0..).zip(block.streams()?));
        add_names(&mut names, streams.filter(|(stream, _)| in_scope.has(*stream)).map(|(_, labels)| labels));
        Ok(names)
    }

    /// Whether some block overlaps none of the ranges.
    pub fn has_blocks_outside(&self, ranges: &[(i64, i64)]) -> bool {
        let mut blocks = self.tenants.iter().flat_map(|view| &view.manifest.blocks);
        blocks.any(|block| !ranges.iter().any(|range| overlaps(block, *range)))
    }
}

fn add_names<'a>(names: &mut BTreeSet<String>, streams: impl Iterator<Item = &'a Labels>) {
    // Most streams have the same names as the one before.
    let mut last = Vec::new();
    for labels in streams {
        let own = || labels.iter_bytes().map(|(name, _)| name);
        if own().eq(last.iter().copied()) {
            continue;
        }
        last.clear();
        last.extend(own());
        for (name, _) in labels {
            if !names.contains(name) {
                names.insert(name.to_owned());
            }
        }
    }
}

/// Subtracts rows and bytes. A stream has an entry for each generation, and one in the result unless it has no row left.
fn without(streams: Vec<LogStreamStats>, gone: BTreeMap<Labels, (u64, u64)>) -> Vec<LogStreamStats> {
    let (mut left, mut changed) = (Vec::new(), BTreeMap::<Labels, (u64, u64)>::new());
    for stream in streams {
        if gone.contains_key(&stream.labels) {
            let (rows, bytes) = changed.entry(stream.labels).or_default();
            *rows += stream.rows;
            *bytes += stream.bytes;
        } else {
            left.push(stream);
        }
    }
    for (labels, (rows, bytes)) in changed {
        let (gone_rows, gone_bytes) = gone[&labels];
        if rows > gone_rows {
            left.push(LogStreamStats {
                labels,
                rows: rows - gone_rows,
                bytes: bytes.saturating_sub(gone_bytes),
            });
        }
    }
    left
}

/// Rows, bytes and chunks.
type Counts = [u64; 3];

/// Counts the streams of one tenant and selector.
struct Counter<'a> {
    of: Arc<TenantScan>,
    /// Selectors whose streams are counted already.
    earlier: &'a [Vec<Matcher>],
    /// Whether duplicate lines count once.
    is_distinct: bool,
    found: &'a Mutex<BTreeMap<Labels, Counts>>,
}

/// What is fetched along with the counts of a head, to find the duplicates in it.
#[derive(Clone, Copy, PartialEq)]
enum Along {
    Nothing,
    Times,
    Text,
}

impl Counter<'_> {
    /// The counts of the heads, and the blocks before them. `None` if that takes a further request, and a flush came first.
    async fn sources(&self, along: Along) -> Result<Option<(Vec<LogStreamStats>, Arc<Blocks>)>, LogError> {
        let ((mut recent, mut parts, flushed), blocks) =
            futures::try_join!(self.recent(along), Blocks::of_manifest(&self.of))?;
        let blocks = blocks.with(flushed).await?;
        if self.is_distinct && !recent.is_empty() {
            if along == Along::Nothing {
                let (mut select, span) = (self.of.select(), blocks.span());
                (select.start_ns, select.end_ns) = (select.start_ns.max(span.0), select.end_ns.min(span.1));
                let Some(again) = blocks.recent_again(select).await? else { return Ok(None) };
                parts = again;
            }
            let Some(mut dropped) = blocks.drop_stored(&mut parts, along == Along::Text).await? else {
                return Ok(None);
            };
            for stream in &mut recent {
                // A stream has an entry for each generation.
                let Some((rows, bytes)) = dropped.get_mut(&stream.labels) else { continue };
                (stream.rows, *rows) = (stream.rows.saturating_sub(*rows), rows.saturating_sub(stream.rows));
                (stream.bytes, *bytes) =
                    (stream.bytes.saturating_sub(*bytes), bytes.saturating_sub(stream.bytes));
            }
        }
        Ok(Some((recent, blocks)))
    }

    async fn count(self) -> Result<(), LogError> {
        let mut along = Along::Nothing;
        let (recent, blocks) = loop {
            match self.sources(along).await? {
                Some(found) => break found,
                None if along == Along::Nothing => along = Along::Times,
                None => along = Along::Text,
            }
        };
        recent.iter().try_for_each(|s| self.add(&s.labels, [s.rows, s.bytes, u64::from(s.rows > 0)]))?;
        let (units, mut pauses) = (blocks.units(), Pauses::new());
        let by_block: Vec<_> = units.chunk_by(|a, b| a.block == b.block).collect();
        let (reads, mut steps) = (self.plan(units.clone()), 0..);
        for units in by_block {
            let steps = steps.by_ref().take(units.len()).map(|step| reads.step(step)).collect();
            self.count_block(units, steps).await?;
            pauses.when_due().await;
        }
        Ok(())
    }

    fn plan(&self, units: Vec<StoredUnit>) -> ReadPlan {
        let is_distinct = self.is_distinct;
        self.of.view.reads().plan(units.len(), ReadOrder::Lanes(1), move |step, out| {
            let Some(stored) = units[step].ahead(is_distinct, out) else { return };
            let cut: Vec<_> = stored.runs.iter().filter(|run| !stored.is_whole(run)).copied().collect();
            stored.time_ranges(&cut, out);
        })
    }

    /// Counts the unexpired lines in the heads, with one request per distinct retention cutoff.
    async fn recent(
        &self,
        along: Along,
    ) -> Result<(Vec<LogStreamStats>, Vec<LogPart>, Option<TenantView>), LogError> {
        let (view, tenant, start) = (&self.of.view, &self.of.of_tenant, self.of.scan.range.0);
        let starts: BTreeSet<i64> = tenant.retention.cutoffs().map(|cutoff| cutoff.max(start)).collect();
        let (shards, starts) = (&view.source.shards, &starts);
        let ask = |shard, select: LogSelect| {
            async move {
                let mut all = Vec::new();
                for &start_ns in starts.range(..=select.end_ns) {
                    let mut streams =
                        shards.log_streams(shard, LogSelect { start_ns, ..select.clone() }).await?;
                    streams.retain(|s| tenant.retention.cutoff(&s.labels).max(start) == start_ns);
                    all.extend(streams);
                }
                let last_ms = tenant.retention.by_fields(start).last().map(|(_, end_ms)| *end_ms);
                if let Some(last_ms) = last_ms {
                    let end_ns = select.end_ns.min((last_ms + 1).saturating_mul(1_000_000));
                    let mut old =
                        shards.log_lines(shard, LogSelect { end_ns, text: true, ..select.clone() }).await?;
                    let mut expired = BTreeMap::<Labels, (u64, u64)>::new();
                    tenant.retention.remove_expired(&mut old, (start, end_ns), |labels, size| {
                        let (rows, bytes) = expired.entry(labels.clone()).or_default();
                        *rows += 1;
                        *bytes += size;
                    });
                    all = without(all, expired);
                }
                let text = along == Along::Text || last_ms.is_some();
                let parts = match along {
                    Along::Nothing => Vec::new(),
                    _ => shards.log_lines(shard, LogSelect { text, ..select }).await?,
                };
                Ok(vec![(all, parts)])
            }
            .boxed()
        };
        let (found, flushed) = view.each_shard(tenant, &self.of.select(), ask).await?;
        let (streams, parts): (Vec<_>, Vec<_>) = found.into_iter().unzip();
        let parts = self.of.unexpired(parts.into_iter().flatten().collect(), start)?;
        Ok((streams.into_iter().flatten().collect(), parts, flushed))
    }

    async fn count_block(&self, units: &[StoredUnit], steps: Vec<ReadStep>) -> Result<(), LogError> {
        let block = units[0].open().await?.block;
        let mut counts = vec![Counts::default(); block.stream_count()];
        if self.is_distinct {
            for (unit, step) in units.iter().zip(steps) {
                step.run(async { count_runs(&unit.open_distinct().await?, &mut counts).await }).await?;
            }
        } else {
            find_runs(units, steps, &mut counts).await?;
        }
        let mut streams = (0..).zip(counts).filter(|(_, [rows, ..])| *rows > 0);
        streams.try_for_each(|(stream, counts)| self.add(block.labels(stream)?, counts))
    }

    fn add(&self, labels: &Labels, counts: Counts) -> Result<(), LogError> {
        let labels = self.of.labels(labels);
        if self.earlier.iter().any(|selector| accepts(selector, &labels)) {
            return Ok(());
        }
        let mut found = self.found.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = found.get_mut(&*labels) {
            known.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
        } else {
            self.of.view.results().grow(STREAM_BYTES + 2 * labels.as_bytes().len())?;
            found.insert(labels.into_owned(), counts);
        }
        Ok(())
    }
}

/// Gives a count above zero to each stream that has a row in the range. The index proves that for a run that begins or
/// ends in the range, so timestamps are read only for streams without such a run.
async fn find_runs(
    units: &[StoredUnit],
    steps: Vec<ReadStep>,
    counts: &mut [Counts],
) -> Result<(), LogError> {
    for unit in units {
        let Stored { of, block, runs, .. } = &unit.open().await?;
        for run in runs.iter().filter(|run| of.covers(run.min_ns) || of.covers(run.max_ns)) {
            counts[run.stream as usize][0] += u64::from(block.deleted(run) == Deleted::Nothing);
        }
    }
    for (unit, step) in units.iter().zip(steps) {
        let mut stored = unit.open().await?;
        stored.runs.retain(|run| counts[run.stream as usize][0] == 0);
        if !stored.runs.is_empty() {
            step.run(count_runs(&stored, counts)).await?;
        }
    }
    Ok(())
}

/// Adds a row group to the counts by stream. Timestamps are read only for runs of which some rows may not count.
async fn count_runs(stored: &Stored, counts: &mut [Counts]) -> Result<(), LogError> {
    let Stored { of, block, group, runs, .. } = stored;
    let cut: Vec<_> = runs.iter().filter(|run| !stored.is_whole(run)).map(Run::span).collect();
    let read = block.read(*group, &cut, None, LogNeeds::default(), &of.view.stats.read).await?;
    for run in runs {
        let count = match &read {
            _ if stored.is_whole(run) => run.rows as usize,
            Some(read) => read.positions(&run.span()).filter(|&i| of.covers(read.timestamp(i))).count(),
            None => 0,
        };
        if count > 0 {
            let (duplicates, [rows, bytes, chunks]) =
                (block.duplicates_in(run), &mut counts[run.stream as usize]);
            let distinct_bytes =
                run.bytes.saturating_sub(duplicates.iter().map(|d| u64::from(d.bytes)).sum());
            *rows += count as u64;
            *bytes += distinct_bytes * count as u64 / (run.rows as usize - duplicates.len()) as u64;
            *chunks += 1;
        }
    }
    Ok(())
}
