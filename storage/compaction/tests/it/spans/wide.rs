//! A search of all attributes decodes the pages that the index names only once.

use std::sync::Arc;

use arrow_buffer::BooleanBuffer;
use futures::TryStreamExt;
use sextant_storage::{BlockCache, Keep, Objects};
use sextant_storage_table::{PageScan, SpanPage, TableBlock};
use sextant_tables::{
    Column, Filter, Keys, Selection, attribute_sets,
    attributes::{self, Value},
    spans::{self, column},
};

use super::{Bucket, hashes, rows, trace};

#[tokio::test]
async fn a_second_search_and_its_trace_decode_no_page() {
    let dir = tempfile::tempdir().unwrap();
    let bucket = Bucket::open(dir.path());
    bucket.flush(&rows(0..9000, "own"), true).await;
    let (meta, cache) = (Arc::new(bucket.manifest().await.blocks[0].clone()), BlockCache::new(64 << 20));
    let objects = Objects::new(bucket.manifests.store().clone(), &bucket.tenant, "spans", meta, cache);
    let block = TableBlock::open(objects, spans::table(), &[], Keep::Everywhere, Arc::default());
    let block = Arc::new(block.await.unwrap());
    let pages = block.span_index().await.unwrap().unwrap().pages().to_vec();
    let columns = Vec::from_iter((0..spans::table().position).map(Column::Stored));
    // Returns the rows, and the number of pages that were decoded for them.
    let read = async |pages: &[SpanPage], filters, selection| {
        let scan = Arc::new(PageScan::new(columns.clone(), filters, selection, 16 << 20));
        let (before, read) =
            (block.stats().snapshot().pages_decoded, block.page_reads(pages).unwrap().remove(0));
        let batches: Vec<_> = read.read(scan).map_ok(|(batch, _)| batch).try_collect().await.unwrap();
        (hashes(&batches), block.stats().snapshot().pages_decoded - before)
    };
    let search = async |pages: &[SpanPage], number: u64| {
        let sets = [column::ATTRIBUTES, column::RESOURCE, column::SCOPE_ATTRIBUTES].map(Column::Stored);
        let filter = Filter::new(sets.into(), move |arrays| {
            let set = attribute_sets(&arrays[0])?;
            let has_number = |row| attributes::get(set(row), "own") == Some(Value::Int(number as i64));
            Ok(BooleanBuffer::collect_bool(arrays[0].len(), has_number))
        });
        let (found, decoded) = read(pages, vec![filter], Selection::default()).await;
        assert!(found == hashes(&[rows(number..number + 1, "own")]), "{number}");
        decoded
    };
    // A scan of many pages caches no sets.
    assert!(search(&pages, 5002).await > 0 && search(&pages, 5002).await > 0);
    assert!(search(&pages[1..2], 5002).await > 0);
    assert_eq!([search(&pages[1..2], 5002).await, search(&pages[1..2], 5005).await], [0, 0]);
    let keys = Some(Keys::new([trace(5002).to_be_bytes()]));
    let (found, decoded) = read(&pages[1..2], Vec::new(), Selection { keys, ..Selection::default() }).await;
    assert!(found == hashes(&[rows(5000..5008, "own")]) && decoded == 0, "{decoded}");
}
