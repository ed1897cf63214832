//! A fake ingester: in-memory batches of lines, and blocks built from them.

use std::{collections::HashSet, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use sextant_logql_engine::{LogSource, LogView};
use sextant_model::{Labels, ScopedTenant, SeriesSet, TenantId};
use sextant_shard::{
    AppendOutcome, ExemplarSeries, LogBatch, LogBatchBuilder, LogBatchHeader, LogPart, LogPartStream,
    LogSelect, LogStreamStats, MetadataEntry, SelectRequest, ShardClient, ShardError, ShardId, ShardStats,
};
use sextant_storage::{
    BlockCache, METRICS, ManifestOptions, Manifests, ReadStats, StoreOptions, open_store, upload_block,
};
use sextant_storage_compaction::{Compaction, CompactionJob, CompactionOptions, JobKind, apply_job};
use sextant_storage_logs::{
    LogBlockOptions, LogBlockReader, LogRow, LogSource as Rows, log_merges, merge_log_blocks, write_log_block,
};

/// A line: stream, time, text, metadata.
pub type Line = (Labels, i64, String, Vec<(String, String)>);

/// Shards that only have lines.
struct Recent {
    parts: Mutex<Vec<LogPart>>,
    /// Whether lines are serialized as if from another process.
    is_remote: bool,
}

fn none<T>() -> Result<T, ShardError> {
    Err(ShardError::Unavailable("there are only lines here".to_owned()))
}

#[async_trait]
impl ShardClient for Recent {
    fn shard_count(&self) -> u32 {
        1
    }

    fn epoch(&self, _: ShardId) -> u64 {
        0
    }

    async fn append(&self, _: ShardId, _: Bytes) -> Result<AppendOutcome, ShardError> {
        none()
    }

    async fn select(&self, _: ShardId, _: SelectRequest) -> Result<SeriesSet, ShardError> {
        none()
    }

    async fn log_lines(&self, _: ShardId, select: LogSelect) -> Result<Vec<LogPart>, ShardError> {
        let matches = |s: &LogPartStream| {
            select.matchers.iter().all(|m| m.matches(s.labels.get(&m.name).unwrap_or("")))
                && select.tenant.scope().is_none_or(|scope| scope.contains_labels(|name| s.labels.get(name)))
        };
        let mut parts = self.parts.lock().clone();
        parts.iter_mut().for_each(|p| p.streams.retain(matches));
        if self.is_remote {
            parts = select
                .pieces(&parts, 4096)
                .into_iter()
                .map(|piece| LogPart::of_piece(piece).unwrap())
                .collect();
        }
        Ok(parts)
    }

    async fn log_streams(
        &self,
        shard: ShardId,
        select: LogSelect,
    ) -> Result<Vec<LogStreamStats>, ShardError> {
        let mut out = Vec::new();
        for part in self.log_lines(shard, LogSelect { text: true, ..select.clone() }).await? {
            for s in &part.streams {
                let rows =
                    s.rows.iter().cloned().flatten().filter(|r| select.covers(part.batch.timestamp(*r)));
                let sizes: Vec<u64> = rows.map(|r| part.batch.line_bytes(r).len() as u64).collect();
                if !sizes.is_empty() {
                    let (rows, bytes) = (sizes.len() as u64, sizes.iter().sum());
                    out.push(LogStreamStats { labels: s.labels.clone(), rows, bytes });
                }
            }
        }
        Ok(out)
    }

    async fn series(&self, _: ShardId, _: SelectRequest) -> Result<Vec<Labels>, ShardError> {
        none()
    }

    async fn label_values(
        &self,
        _: ShardId,
        _: SelectRequest,
        _: Option<String>,
    ) -> Result<Vec<String>, ShardError> {
        none()
    }

    async fn exemplars(&self, _: ShardId, _: SelectRequest) -> Result<Vec<ExemplarSeries>, ShardError> {
        none()
    }

    async fn metadata(&self, _: ShardId, _: TenantId, _: u64) -> Result<Vec<MetadataEntry>, ShardError> {
        none()
    }

    async fn stats(&self, _: ShardId, _: ScopedTenant, _: u64) -> Result<ShardStats, ShardError> {
        none()
    }

    async fn tenants(&self, _: ShardId) -> Result<Vec<TenantId>, ShardError> {
        none()
    }
}

struct Held(Vec<Labels>, Vec<Line>);

impl Rows for Held {
    fn streams(&self) -> &[Labels] {
        &self.0
    }

    fn rows(&self) -> Vec<LogRow> {
        let stream = |labels: &Labels| self.0.binary_search(labels).unwrap() as u32;
        let row = |(i, l): (usize, &Line)| LogRow {
            timestamp_ns: l.1,
            stream: stream(&l.0),
            batch: 0,
            row: i as u32,
        };
        self.1.iter().enumerate().map(row).collect()
    }

    fn line(&self, row: &LogRow) -> &str {
        &self.1[row.row as usize].2
    }

    fn metadata(&self, row: &LogRow) -> impl Iterator<Item = (&str, &str)> {
        self.1[row.row as usize].3.iter().map(|(n, v)| (n.as_str(), v.as_str()))
    }
}

/// Where lines are stored.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Place {
    /// In the head.
    Head,
    /// In a block.
    Block,
    /// In a block merged from three, with the last lines still in the head of another process.
    Mixed,
    /// In a block for each place, followed by a flushed one.
    LaidOut,
}

fn part(lines: &[Line]) -> LogPart {
    let mut builder = LogBatchBuilder::default();
    let mut streams = Vec::new();
    for (labels, t, text, metadata) in lines {
        let first = builder.rows();
        builder.stream(labels.as_bytes());
        let pairs = metadata.iter().map(|(n, v)| (n.as_str(), v.as_str()));
        let set = (!metadata.is_empty()).then(|| builder.set(pairs));
        builder.row(*t, text, set);
        streams.push(LogPartStream {
            labels: labels.clone(),
            rows: std::iter::once(first..first + 1).collect(),
        });
    }
    let header = LogBatchHeader { tenant: "anonymous", write_id: 0, now_ms: 0, max_streams: 0 };
    LogPart { batch: Arc::new(LogBatch::parse(builder.finish(&header)).unwrap()), streams }
}

/// A view of lines that are stored in the given place.
pub async fn view(lines: Vec<Line>, place: Place) -> LogView {
    LogView::open(&placed(lines, place).await, &[TenantId::anonymous().unrestricted()]).await.unwrap()
}

pub async fn placed(mut lines: Vec<Line>, place: Place) -> LogSource {
    lines.iter_mut().for_each(|l| l.3.sort());
    let (stored, pieces) = match place {
        Place::Head => (0, 1),
        Place::Block => (lines.len(), 1),
        Place::Mixed => (lines.len() * 2 / 3, 3),
        Place::LaidOut => (lines.len(), 4),
    };
    let blocks: Vec<_> = lines[..stored].chunks(stored.div_ceil(pieces).max(1)).collect();
    let source = source(&blocks, &lines[stored..], place == Place::Mixed).await;
    if place == Place::LaidOut && blocks.len() > 1 {
        merge(&source, 0..blocks.len() - 1, LAYOUT, 2 << 10).await;
    }
    source
}

/// Merges lines of any time.
pub const MERGE: JobKind = JobKind::Merge { level: 1, window_ms: i64::MAX, cutoff_ms: None };
/// Lays out lines of any time by place.
pub const LAYOUT: JobKind = JobKind::Layout { window_ms: i64::MAX, cutoff_ms: None };

/// Merges the blocks at some positions in the order of arrival.
pub async fn merge(
    source: &LogSource,
    positions: std::ops::Range<usize>,
    kind: JobKind,
    log_block_bytes_max: u64,
) {
    let tenant = TenantId::anonymous();
    let mut blocks = source.manifests.refresh(&tenant).await.unwrap().blocks.clone();
    blocks.sort_by_key(LogBlockReader::arrival);
    let job = CompactionJob { inputs: blocks[positions].iter().map(|block| block.id).collect(), kind };
    let options = CompactionOptions { log_block_bytes_max, ..CompactionOptions::default() };
    let compaction = Compaction::new(source.store.clone(), source.manifests.clone());
    apply_job(&compaction, &tenant, &job, &options).await.unwrap();
}

/// Blocks in order of arrival, and a head. With `is_mixed` the blocks are merged and the head is remote.
pub async fn source(blocks: &[&[Line]], head: &[Line], is_mixed: bool) -> LogSource {
    let (tenant, recent) =
        (TenantId::anonymous().unrestricted(), Recent { parts: Mutex::default(), is_remote: is_mixed });
    let store = open_store("memory://", &StoreOptions::default()).unwrap();
    let manifests = Manifests::new(store.clone(), METRICS, ManifestOptions::default()).logs().clone();
    let cache = BlockCache::new(32 << 20);
    if !head.is_empty() {
        recent.parts.lock().push(part(head));
    }
    let mut metas = Vec::new();
    for piece in blocks {
        let streams = Vec::from_iter(HashSet::<&Labels>::from_iter(piece.iter().map(|l| &l.0)));
        let mut streams = Vec::from_iter(streams.into_iter().cloned());
        streams.sort();
        let files =
            write_log_block(&Held(streams, piece.to_vec()), &LogBlockOptions::default()).unwrap().unwrap();
        upload_block(&store, &tenant, &files).await.unwrap();
        metas.push(files.meta);
    }
    if is_mixed {
        let mut blocks = Vec::new();
        for (seq, mut meta) in (1..).zip(metas.drain(..)) {
            meta.seq = seq;
            let stats = ReadStats::default();
            let open =
                LogBlockReader::open(store.clone(), &tenant, Arc::new(meta), &[], cache.clone(), &stats);
            blocks.push(open.await.unwrap());
        }
        for merge in log_merges(&blocks) {
            let files = merge_log_blocks(&merge, 1, None).await.unwrap().unwrap();
            upload_block(&store, &tenant, &files).await.unwrap();
            metas.push(files.meta);
        }
    }
    for (position, meta) in (1..).zip(metas.chunks(1)) {
        manifests.commit(&tenant, |m| m.with_flush(ShardId(0), position, meta)).await.unwrap();
    }
    LogSource { store, manifests, shards: Arc::new(recent), cache, threads: 2 }
}
