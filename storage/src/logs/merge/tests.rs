//! Merges of blocks with duplicate, tied and expired rows, in a small pool.

use super::*;
use crate::{BlockCache, StoreOptions, open_store, upload_block};

/// Time, text and row id.
type Row = (i64, String, String);

fn rows(numbers: std::ops::Range<i64>, id: &str) -> Vec<Row> {
    numbers.map(|i| (i / 10, format!("line {i}"), id.to_owned())).collect()
}

async fn open(files: BlockFiles) -> LogBlockReader {
    let (store, tenant) = (open_store("memory://", &StoreOptions::default()).unwrap(), TenantId::anonymous());
    upload_block(&store, &tenant, &files).await.unwrap();
    let (meta, cache) = (Arc::new(files.meta), BlockCache::new(0));
    LogBlockReader::open(store, &tenant, meta, &[], cache, &ReadStats::default()).await.unwrap()
}

async fn block(groups: &[Vec<Row>]) -> LogBlockReader {
    let (streams, options) = (vec![Labels::from_pairs([("app", "a")]).unwrap()], LogBlockOptions::default());
    let mut writer = Writer::new(streams.clone(), &options).unwrap();
    for group in groups {
        let mut loose = Loose::new(streams.clone());
        for (t, line, id) in group {
            let mut metadata = MetadataBuf::default();
            if !id.is_empty() {
                metadata.push(ROW_ID, |out| out.push_str(id));
            }
            loose.add(0, *t, line, &metadata);
        }
        writer.groups_of(&loose, &loose.rows, 1).unwrap();
    }
    open(writer.finish(&options).unwrap()).await
}

/// The number of outputs, and their rows in the order of a query.
async fn merged(blocks: &[&LogBlockReader], pool_bytes: usize, cutoff_ns: Option<i64>) -> (usize, Vec<Row>) {
    let pool = MemoryPool::new(MemoryUse::Merge, pool_bytes);
    let mut merge = LogMerge::within(&pool, blocks, 1, cutoff_ns).await.unwrap();
    let (mut outputs, mut all) = (0, Vec::new());
    while let Some(files) = merge.next(None).await.unwrap() {
        assert!(pool.used() > 0);
        outputs += 1;
        let block = open(files).await;
        for (g, group) in block.groups().iter().enumerate() {
            let span = [group.runs[0].span()];
            let rows = block.read_whole(g, &span, &ReadStats::default()).await.unwrap().unwrap();
            for i in rows.positions(&span[0]) {
                let (mut line, mut metadata) = Default::default();
                rows.line(i, &mut line);
                rows.metadata(i, &mut metadata);
                assert_eq!(metadata.pairs().count(), 0);
                all.push((rows.timestamp(i), line, metadata.stored_pairs().map(|(_, id)| id).collect()));
            }
        }
    }
    all.sort_by_key(|row: &Row| row.0);
    (outputs, all)
}

#[tokio::test]
async fn merges_drop_duplicates_and_expired_rows_and_keep_order() {
    // In this pool a row group of 1,000 rows is copied.
    let inputs = [
        rows(0..5, ""),
        rows(5..1005, ""),
        rows(900..2000, ""),
        rows(0..1000, "a"),
        rows(3..7, "b"),
        rows(3..7, "a"),
    ];
    let mut blocks = Vec::new();
    for input in inputs.chunks(1) {
        blocks.push(block(input).await);
    }
    let mut expected = [rows(0..2000, ""), rows(0..1000, "a"), rows(3..7, "b")].concat();
    expected.sort_by_key(|row| row.0);
    for cutoff in [None, Some(50)] {
        expected.retain(|row| Some(row.0) >= cutoff);
        assert!(merged(&blocks.iter().collect::<Vec<_>>(), 256 << 10, cutoff).await == (1, expected.clone()));
    }
}

#[tokio::test]
async fn duplicates_within_a_block_of_an_older_release_are_dropped() {
    let mut block = block(&[rows(0..50, ""), rows(20..70, "")]).await;
    Arc::get_mut(&mut block.opened).unwrap().is_distinct = false;
    assert_eq!(merged(&[&block], usize::MAX, None).await, (1, rows(0..70, "")));
}

#[tokio::test]
async fn a_merge_that_copies_unfolded_words_says_so() {
    for is_folded in [true, false] {
        let mut block = block(&[rows(0..1000, "")]).await;
        Arc::get_mut(&mut block.opened).unwrap().is_folded &= is_folded;
        let (pool, blocks) = (MemoryPool::new(MemoryUse::Merge, 256 << 10), [&block]);
        let mut merge = LogMerge::within(&pool, &blocks, 1, None).await.unwrap();
        assert_eq!(open(merge.next(None).await.unwrap().unwrap()).await.opened.is_folded, is_folded);
    }
}

#[tokio::test]
async fn a_block_larger_than_the_pool_is_rewritten_in_parts() {
    let block = block(&[rows(0..205, ""), rows(205..405, ""), rows(405..600, "")]).await;
    let (outputs, found) = merged(&[&block], 8 << 10, Some(1)).await;
    assert_eq!((outputs, found), (3, rows(10..600, "")));
}

#[tokio::test]
async fn row_ids_add_nothing_to_the_index() {
    let with_ids: Vec<Row> = (0..500).flat_map(|i| rows(i..i + 1, &format!("id{i:x}"))).collect();
    let index = |block: LogBlockReader| block.meta().objects[names::INDEX].size;
    assert_eq!(index(block(&[with_ids]).await), index(block(&[rows(0..500, "")]).await));
}
