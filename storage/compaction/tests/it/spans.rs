//! Span blocks keep their rows, and their indexes miss none, through flushes, merges and crashes.

mod layout;
mod wide;

use std::{ops::Range, path::Path, process::Command, sync::Arc};

use arrow_array::{RecordBatch, cast::AsArray};
use futures::TryStreamExt;
use sextant_model::TenantId;
use sextant_shard::ShardId;
use sextant_storage::{
    BlockCache, BlockFiles, BlockMeta, Keep, Manifest, ManifestOptions, Manifests, Objects, SignalUsage,
    StoreOptions, names, open_store, upload_block,
};
use sextant_storage_compaction::{Compaction, CompactionOptions, apply_job, index_trace_ids, plan};
use sextant_storage_table::{
    SpanPage, TableBlock, Term, TraceHashes, fuzz, write_span_block, write_table_block,
};
use sextant_tables::{
    Column, Selection,
    attributes::Value,
    row_hashes,
    spans::{self, column},
};
use sextant_testkit_fixtures::traceql::data::{self, Event, MS, Span, T0, text};

/// The fewest spans that a merge copies.
const COPIED: u64 = 16 << 10;

/// Span `n` starts after `10 n` milliseconds. Each has the attribute `own`.
fn rows(numbers: Range<u64>, own: &'static str) -> RecordBatch {
    let span = |n: u64| {
        let (start, trace) = (T0 + 10 * MS * n as i64, trace(n));
        let value = [text(&format!("u{n}")), data::Value::Int(n as i64), data::Value::Bool(n % 5 < 2)];
        let attributes = vec![(own, value[n as usize % 3].clone())];
        let mut span = Span { trace, id: n + 1, start, end: start + MS, attributes, ..Span::default() };
        if n == 5000 {
            (span.name, span.status, span.end) = ("rare", 2, start + 900 * MS);
            span.attributes.push(("tags", data::Value::Array(vec![text("a"), text("b")])));
            span.resource.push(("service.name", text("cron")));
            span.events.push(Event { time: start, name: "retry", attributes: vec![("why", text("late"))] });
        }
        span
    };
    let request = data::to_otlp(&Vec::from_iter(numbers.rev().map(span))).resource_spans;
    spans::table().stored_batch(&spans::from_otlp(&request).unwrap().batch, 1).unwrap()
}

fn trace(span: u64) -> u128 {
    u128::from((span / 8 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

fn hashes(batches: &[RecordBatch]) -> Vec<u128> {
    let mut all =
        Vec::from_iter(batches.iter().flat_map(|b| row_hashes(b, &spans::table().identity).unwrap()));
    all.sort_unstable();
    all
}

struct Bucket {
    manifests: Arc<Manifests>,
    tenant: TenantId,
}

impl Bucket {
    fn open(dir: &Path) -> Self {
        let store = open_store(&format!("file://{}", dir.display()), &StoreOptions::default()).unwrap();
        let manifests = Arc::new(Manifests::new(store, "spans", ManifestOptions::default()));
        Self { manifests, tenant: TenantId::anonymous() }
    }

    async fn flush(&self, rows: &RecordBatch, has_index: bool) {
        let batches = vec![rows.clone()];
        let files = if has_index {
            write_span_block(&batches)
        } else {
            write_table_block(spans::table(), batches, sextant_proto::FormatVersion::CURRENT)
        };
        self.commit(files.unwrap().unwrap()).await;
    }

    async fn commit(&self, files: BlockFiles) {
        upload_block(self.manifests.store(), &self.tenant, &files).await.unwrap();
        let add = |m: &Manifest| m.with_flush(ShardId(0), m.version + 1, std::slice::from_ref(&files.meta));
        self.manifests.commit(&self.tenant, add).await.unwrap();
    }

    async fn manifest(&self) -> Arc<Manifest> {
        self.manifests.refresh(&self.tenant).await.unwrap()
    }

    /// Merges, expires the spans before number `first`, and indexes.
    async fn compact(&self, first: u64) {
        let compaction = Compaction::new(self.manifests.store().clone(), self.manifests.clone());
        let options =
            CompactionOptions { force: true, retention_ms: Some(0), ..CompactionOptions::default() };
        for job in plan(&*self.manifest().await, T0 / MS + 10 * first as i64, &options) {
            apply_job(&compaction, &self.tenant, &job, &options).await.unwrap();
        }
        while index_trace_ids(&compaction, &self.tenant, &*self.manifest().await).await.unwrap() {}
    }

    async fn blocks(&self) -> Vec<TableBlock> {
        let mut blocks = Vec::new();
        for meta in &self.manifest().await.blocks {
            let (store, cache) = (self.manifests.store().clone(), BlockCache::new(1 << 20));
            let objects = Objects::new(store, &self.tenant, "spans", Arc::new(meta.clone()), cache);
            blocks.push(
                TableBlock::open(objects, spans::table(), &[], Keep::Nowhere, Arc::default()).await.unwrap(),
            );
        }
        blocks
    }

    async fn expect(&self, rows: &[RecordBatch]) {
        let (columns, mut found) =
            (Vec::from_iter((0..spans::table().position).map(Column::Stored)), Vec::new());
        for block in self.blocks().await {
            found.extend(
                block.read(&columns, &Selection::default(), 4 << 20).try_collect::<Vec<_>>().await.unwrap(),
            );
        }
        assert!(hashes(&found) == hashes(rows));
    }
}

/// Everything rare about the spans near number 5,000 leads to their page, and only there.
async fn check_index(block: &TableBlock) {
    let index = block.span_index().await.unwrap().unwrap();
    let pages = |test: fn(&SpanPage) -> bool| {
        Vec::from_iter((0..).zip(index.pages()).filter(|(_, page)| test(page)).map(|(number, _)| number))
    };
    let page: Vec<u32> = pages(|page| *page.duration.end() > MS);
    assert_eq!((page.len(), &page), (1, &pages(|page| page.start.contains(&(T0 + 50_000 * MS)))));
    let terms = [
        Term::text(column::NAME, "rare"),
        Term::text(column::STATUS, "error"),
        Term::text(column::SERVICE_NAME, "cron"),
        Term::text(column::EVENTS, "retry"),
        Term::key(column::ATTRIBUTES, "tags"),
        Term::attribute(column::ATTRIBUTES, "tags", Value::String("b")),
        Term::attribute(column::ATTRIBUTES, "a", Value::String("u5001")),
        Term::attribute(column::ATTRIBUTES, "a", Value::Double(5002.0)),
        Term::attribute(column::RESOURCE, "service.name", Value::String("cron")),
        Term::attribute(column::EVENTS, "why", Value::String("late")),
    ];
    assert_eq!(index.pages_with(&terms).await.unwrap(), vec![page.clone(); terms.len()]);
    assert!(index.pages_with(&[Term::text(column::NAME, "absent")]).await.unwrap()[0].is_empty());
    let lasting = |ms| Term::lasting(column::RESOURCE, "service.name", Value::String("cron"), ms * MS);
    assert_eq!(index.pages_with(&[1, 900, 1000].map(lasting)).await.unwrap(), [&page[..], &page, &[]]);
    let ids = Vec::from_iter((0..1000).chain([trace(5000)]).map(u128::to_be_bytes));
    assert_eq!(index.pages_of_traces(&TraceHashes::new(&ids)).await.unwrap(), page);
    assert!(index.pages_of_traces(&TraceHashes::new(&ids[..1000])).await.unwrap().is_empty());
    let read = block.read_groups(
        index.reads(page),
        &[Column::Stored(column::SPAN_ID)],
        &Selection::default(),
        4 << 20,
    );
    let batches: Vec<_> = read.try_collect().await.unwrap();
    let ids = Vec::from_iter(
        batches.iter().flat_map(|batch| batch.column(0).as_fixed_size_binary().iter().flatten()),
    );
    assert!(ids.len() == 4096 && ids.contains(&&5001_u64.to_be_bytes()[..]));
}

fn group_rows(block: &TableBlock) -> Vec<u64> {
    block.footer().row_groups().iter().map(|group| group.num_rows() as u64).collect()
}

#[tokio::test]
async fn a_merge_copies_large_groups_unless_they_have_rows_to_drop() {
    let dir = tempfile::tempdir().unwrap();
    let bucket = Bucket::open(dir.path());
    let mut all = [rows(0..COPIED, "a"), rows(20_000..20_100, "b"), rows(20_100..20_200, "c")];
    bucket.flush(&all[0], true).await;
    check_index(&bucket.blocks().await[0]).await;
    bucket.flush(&all[1], false).await;
    bucket.flush(&all[2], true).await;
    bucket.flush(&rows(20_050..20_060, "b"), true).await;
    bucket.compact(0).await;
    let [merged] = &bucket.blocks().await[..] else { panic!("not merged") };
    assert_eq!(group_rows(merged), [200, COPIED]);
    check_index(merged).await;
    bucket.expect(&all).await;

    // Spans with the same ids but other attributes are no duplicates.
    let similar = rows(10..20, "b");
    bucket.flush(&rows(10..30, "a"), true).await;
    bucket.flush(&similar, true).await;
    bucket.compact(0).await;
    assert_eq!(group_rows(&bucket.blocks().await[0]), [COPIED + 210]);
    bucket.compact(100).await;
    all[0] = rows(100..COPIED, "a");
    bucket.expect(&all).await;
    check_index(&bucket.blocks().await[0]).await;
}

/// A few spans of each of these days.
fn days(days: Range<u64>) -> Vec<RecordBatch> {
    days.map(|day| rows(day * DAY..day * DAY + 20, "a")).collect()
}

const DAY: u64 = 8_640_000;

#[tokio::test]
async fn one_id_index_follows_the_blocks() {
    let dir = tempfile::tempdir().unwrap();
    let bucket = Bucket::open(dir.path());
    for rows in [days(0..1), days(0..8)].concat() {
        bucket.flush(&rows, false).await;
    }
    bucket.compact(0).await;
    for rows in days(8..12) {
        bucket.flush(&rows, true).await;
    }
    bucket.compact(2 * DAY).await;
    let (manifest, mut blocks) = (bucket.manifest().await, bucket.blocks().await);
    blocks.retain(|block| block.meta().is_id_index());
    let index = blocks[0].span_index().await.unwrap().unwrap();
    assert_eq!((blocks.len(), index.blocks().len()), (1, 10));
    for day in 0..12 {
        let found =
            index.pages_of_traces(&TraceHashes::new(&[trace(day * DAY).to_be_bytes()])).await.unwrap();
        let starts = found.iter().map(|&block| manifest.block(index.blocks()[block as usize]).unwrap().min_t);
        assert!(starts.eq((day >= 2).then_some(T0 / MS + (10 * day * DAY) as i64)), "day {day}");
    }
    bucket.compact(3 * DAY).await;
    let signal = sextant_tables::Signal::Table(spans::table());
    let usage = SignalUsage::new(signal, &*bucket.manifest().await, sextant_shard::HeadUsage::default());
    assert_eq!((usage.blocks, usage.oldest), (10, Some(T0 / MS + (30 * DAY) as i64)));
    bucket.compact(12 * DAY).await;
    assert_eq!(bucket.manifest().await.blocks, []);
}

#[tokio::test]
async fn a_compactor_may_die_while_it_copies_or_indexes() {
    const DIR: &str = "SEXTANT_STORAGE_TEST_DIR";
    if let Some(dir) = std::env::var_os(DIR) {
        return Bucket::open(dir.as_ref()).compact(0).await;
    }
    let dir = tempfile::tempdir().unwrap();
    let (bucket, all) = (Bucket::open(dir.path()), [vec![rows(20..20 + COPIED, "b")], days(0..8)].concat());
    for rows in &all {
        bucket.flush(rows, true).await;
    }
    for (point, blocks) in
        [("compact.after_row_group", 9), ("compact.after_merge", 9), ("compact.after_id_index", 8)]
    {
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["a_compactor_may_die_while_it_copies_or_indexes", "--nocapture"])
            .env(DIR, dir.path())
            .env("SEXTANT_FAULT", format!("{point}=abort"))
            .output()
            .unwrap();
        assert!(
            !child.status.success() && String::from_utf8_lossy(&child.stderr).contains(point),
            "{child:?}"
        );
        assert_eq!(bucket.manifest().await.blocks.len(), blocks, "{point}");
    }
    bucket.compact(0).await;
    assert!(bucket.manifest().await.blocks.iter().any(BlockMeta::is_id_index));
    bucket.expect(&all).await;
}

#[test]
fn arrival_order_does_not_change_a_block_and_a_bad_index_is_refused() {
    let block = |parts: [Range<u64>; 2]| {
        write_span_block(&parts.map(|part| rows(part, "a"))).unwrap().unwrap().objects
    };
    let objects = block([0..300, 200..500]);
    assert!(objects == block([100..500, 0..100]));
    let (_, index) = objects.iter().find(|(name, _)| name == names::INDEX).unwrap();
    assert!(fuzz::sidecar(index) && (0..index.len()).all(|end| !fuzz::sidecar(&index[..end])));
    sextant_testkit::mutations(index, 2000).for_each(|bad| _ = fuzz::sidecar(&bad));
}
