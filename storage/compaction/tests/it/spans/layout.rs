//! Flushes and merges bring the spans of each cluster together, whatever the order of their inputs.

use std::collections::{BTreeMap, BTreeSet};

use arrow_array::RecordBatch;
use futures::TryStreamExt;
use parquet::file::metadata::{PageIndexPolicy, ParquetMetaDataReader};
use rand::{SeedableRng, rngs::StdRng, seq::SliceRandom};
use sextant_storage::{BlockId, CHUNK_BYTES, StreamingUpload, names, paths};
use sextant_storage_table::{SpanWriter, TableBlock, Term};
use sextant_tables::{
    Column, Selection, row_hashes, row_sizes,
    spans::{self, column},
    texts,
};
use sextant_testkit_fixtures::traceql::data::{self, MS, Span, T0, text};

use super::{Bucket, COPIED, group_rows, trace};

/// The share of each cluster. The first has no name.
const VOLUMES: [(&str, usize); 7] =
    [("", 1), ("eu-1", 12), ("eu-2", 1), ("us-1", 3), ("us-2", 4), ("ap-1", 2), ("ap-2", 1)];

/// Each trace crosses clusters, and each span has an attribute that is named after its cluster.
fn rows(numbers: impl IntoIterator<Item = u64>, position: u64) -> RecordBatch {
    let names = Vec::from_iter(VOLUMES.iter().flat_map(|&(name, share)| vec![name; share]));
    let span = |n: u64| {
        let (start, cluster) = (T0 + 10 * MS * n as i64, names[n as usize % names.len()]);
        let mut span = Span { trace: trace(n), id: n + 1, start, end: start + MS, ..Span::default() };
        if !cluster.is_empty() {
            span.resource.push(("k8s.cluster.name", text(cluster)));
            span.attributes.push((cluster, data::Value::Int(n as i64)));
        }
        span
    };
    let request = data::to_otlp(&Vec::from_iter(numbers.into_iter().map(span))).resource_spans;
    spans::table().stored_batch(&spans::from_otlp(&request).unwrap().batch, position).unwrap()
}

impl Bucket {
    /// Adds a block with the row groups that `write` adds.
    async fn add(&self, write: impl FnOnce(&mut SpanWriter)) {
        let mut writer = SpanWriter::new(BTreeMap::new(), &[]).unwrap();
        write(&mut writer);
        let id = BlockId::generate();
        let path = paths::object(&self.tenant, "spans", id, names::ROWS);
        let upload = StreamingUpload::new(self.manifests.store().clone(), path);
        self.commit(writer.finish(id, 0, upload).await.unwrap()).await;
    }

    /// Adds a row group in order of time, as 0.4.0 did.
    async fn add_released(&self, rows: &RecordBatch) {
        let (batches, sizes) = (std::slice::from_ref(rows), row_sizes(rows));
        let places = Vec::from_iter((0..rows.num_rows()).map(|row| (0, row)));
        self.add(|writer| writer.write_section(batches, &places, &sizes).unwrap()).await;
    }

    /// Merges all blocks, and expects exactly these rows, each with its position.
    async fn merge_to(&self, rows: &[RecordBatch]) -> TableBlock {
        self.compact(0).await;
        let [block] = &self.blocks().await[..] else { panic!("not merged") };
        let all = Vec::from_iter(0..=spans::table().position);
        let hashes = |batches: &[RecordBatch]| {
            let mut hashes =
                Vec::from_iter(batches.iter().flat_map(|batch| row_hashes(batch, &all).unwrap()));
            hashes.sort_unstable();
            hashes
        };
        let columns = Vec::from_iter(all.iter().copied().map(Column::Stored));
        let found: Vec<_> = block.read(&columns, &Selection::default(), 4 << 20).try_collect().await.unwrap();
        assert!(hashes(&found) == hashes(rows));
        block.clone()
    }
}

/// The row groups of each cluster. Also checks that the index names no others.
async fn groups_by_cluster(block: &TableBlock) -> BTreeMap<String, BTreeSet<usize>> {
    let mut groups = BTreeMap::<_, BTreeSet<_>>::new();
    for group in block.row_groups(None) {
        let (index, columns) = (group.index, [Column::Stored(column::CLUSTER)]);
        let read = block.read_groups(vec![group], &columns, &Selection::default(), 4 << 20);
        for batch in read.try_collect::<Vec<_>>().await.unwrap() {
            for name in texts(batch.column(0)).unwrap().iter().flatten() {
                groups.entry(name.to_owned()).or_default().insert(index);
            }
        }
    }
    let index = block.span_index().await.unwrap().unwrap();
    for (name, own) in &groups {
        let pages = index.pages_with(&[Term::text(column::CLUSTER, name)]).await.unwrap().concat();
        assert_eq!(BTreeSet::from_iter(pages.iter().map(|&page| index.pages()[page as usize].group)), *own);
    }
    groups
}

#[tokio::test]
async fn one_merge_joins_each_cluster_and_the_next_copies_a_busy_one() {
    let dir = tempfile::tempdir().unwrap();
    let bucket = Bucket::open(dir.path());
    // Exactly half of these are in the busy cluster.
    let mut numbers = Vec::from_iter(0..2 * COPIED + 16);
    numbers.shuffle(&mut StdRng::seed_from_u64(1));
    let (large, small) = numbers.split_at(20_000);
    let mut all =
        vec![rows(large.to_vec(), 1), rows(small[..9000].to_vec(), 2), rows(small[9000..].to_vec(), 3)];
    for batch in &all {
        bucket.flush(batch, true).await;
    }
    bucket.flush(&rows(numbers.iter().copied().step_by(97), 4), true).await;
    let flushed = bucket.blocks().await.into_iter().max_by_key(|block| block.meta().samples).unwrap();
    for block in [flushed, bucket.merge_to(&all).await] {
        let groups = groups_by_cluster(&block).await;
        assert!(groups.values().all(|own| own.len() == 1), "{groups:?}");
        assert_eq!(groups.values().filter(|own| **own == groups["eu-1"]).count(), 1, "{groups:?}");
        assert!(
            groups.keys().all(|name| block
                .layout()
                .schema()
                .index_of(&format!("attributes.{name}:int"))
                .is_ok())
        );
    }

    all.push(rows(40_000..40_024, 5));
    bucket.flush(&all[3], true).await;
    let block = bucket.merge_to(&all).await;
    assert_eq!(group_rows(&block).last(), Some(&(COPIED + 8)));
    let groups = groups_by_cluster(&block).await;
    assert!(groups.iter().all(|(name, own)| own.len() == if name == "eu-1" { 2 } else { 1 }), "{groups:?}");
}

#[tokio::test]
async fn mixed_layouts_keep_the_first_of_equal_rows() {
    let all = [rows(0..6000, 1), rows(6000..12_000, 2), rows(12_000..18_000, 4)];
    for has_index in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let bucket = Bucket::open(dir.path());
        bucket.flush(&all[0], true).await;
        if has_index {
            bucket.add_released(&all[1]).await;
        } else {
            bucket.flush(&all[1], false).await;
        }
        bucket.flush(&rows((0..12_000).step_by(7), 3), true).await;
        bucket.flush(&all[2], true).await;
        let groups = groups_by_cluster(&bucket.merge_to(&all).await).await;
        assert!(groups.values().all(|own| own.len() == 1), "{groups:?}");
    }
}

#[tokio::test]
async fn a_large_group_of_an_earlier_release_is_copied() {
    let dir = tempfile::tempdir().unwrap();
    let bucket = Bucket::open(dir.path());
    let all = [rows(0..COPIED, 1), rows(20_000..20_100, 2)];
    bucket.add_released(&all[0]).await;
    bucket.flush(&all[1], true).await;
    assert_eq!(group_rows(&bucket.merge_to(&all).await), [100, COPIED]);
}

#[tokio::test]
async fn a_large_footer_is_read_from_its_copy() {
    let dir = tempfile::tempdir().unwrap();
    let bucket = Bucket::open(dir.path());
    let mut all = Vec::from_iter((0..64).map(|group| rows(24 * group..24 * (group + 1), 1)));
    bucket.add(|writer| all.chunks(1).for_each(|batch| writer.write(batch).unwrap())).await;
    let block = bucket.blocks().await.remove(0);
    let sizes = &block.meta().objects;
    let fetched = sizes[names::OPENING].size + sizes[names::CHECKSUMS].size;
    assert!(block.stats().snapshot().bytes_fetched == fetched && fetched < CHUNK_BYTES as u64, "{sizes:?}");
    let file = block.fetch(std::slice::from_ref(&(0..sizes[names::ROWS].size))).await.unwrap().remove(0);
    let reader = ParquetMetaDataReader::new().with_page_index_policy(PageIndexPolicy::Optional);
    assert!(reader.parse_and_finish(&file).unwrap() == **block.footer());

    all.push(rows(2000..2024, 2));
    bucket.flush(&all[64], true).await;
    assert!(!bucket.merge_to(&all).await.meta().objects.contains_key(names::OPENING));
}
