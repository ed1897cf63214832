//! Merges of blocks with duplicate, tied and expired rows, in a small pool.

mod metadata;

use std::collections::{BTreeMap, HashSet};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_model::Labels;
use sextant_shard::ROW_ID;
use sextant_storage::{BlockCache, ReadStats, StoreOptions, names, open_store, upload_block};

use super::{loose::Loose, *};
use crate::{
    FieldSearch, FieldSource, LogNeeds, LogSearch, MetadataBuf,
    encode::ColumnEncoder,
    read::BlockTemplates,
    template::TemplateText,
    write::{Writer, by_stream_and_time, number_streams},
};

/// Time, text and row id.
type Row = (i64, String, String);

fn rows(numbers: std::ops::Range<i64>, id: &str) -> Vec<Row> {
    numbers.map(|i| (i / 10, format!("line {i}"), id.to_owned())).collect()
}

async fn open(files: BlockFiles) -> LogBlockReader {
    open_with(files, BlockCache::new(0)).await
}

async fn open_with(files: BlockFiles, cache: Arc<BlockCache>) -> LogBlockReader {
    let (store, tenant) = (open_store("memory://", &StoreOptions::default()).unwrap(), TenantId::anonymous());
    upload_block(&store, &tenant, &files).await.unwrap();
    LogBlockReader::open(store, &tenant, Arc::new(files.meta), &[], cache, &ReadStats::default())
        .await
        .unwrap()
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
    let mut merge = LogMerge::within(&pool, blocks, 1, cutoff_ns, Arrangement::InOrder).await.unwrap();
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
        let mut merge = LogMerge::within(&pool, &blocks, 1, None, Arrangement::InOrder).await.unwrap();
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

/// The lines of each stream with their times, in the order of a query.
type Lines = BTreeMap<Labels, Vec<(i64, String)>>;

/// A block with ties, whose row groups have one busy place, a few places, or all of them as in earlier releases.
async fn block_of_places(rng: &mut StdRng, is_mostly_busy: bool, lines: &mut Lines) -> LogBlockReader {
    let labels = |n| {
        [
            ("cluster", format!("c{}", n / 8)),
            ("namespace", format!("n{}", n / 2 % 4)),
            ("pod", format!("p{n}")),
        ]
    };
    let (numbers, streams) =
        number_streams(&Vec::from_iter((0..80).map(|n| Labels::from_pairs(labels(n)).unwrap())));
    let (options, mut seen) = (LogBlockOptions::default(), HashSet::new());
    let mut writer = Writer::new(streams.clone(), &options).unwrap();
    for _ in 0..rng.random_range(1..6) {
        let first = rng.random_range(0..70);
        let chosen = [0..2, first..first + 6, 0..80][rng.random_range(0..3)].clone();
        let chosen = if is_mostly_busy && rng.random_bool(0.8) { 0..2 } else { chosen };
        let mut loose = Loose::new(streams.clone());
        for _ in 0..rng.random_range(1..1500) {
            let (stream, time) = (numbers[rng.random_range(chosen.clone())], rng.random_range(0..20));
            let line =
                format!("order {} was paid", rng.random_range(0..1 << 20) * rng.random_range(0..20).min(1));
            if seen.insert((stream, time, line.clone())) {
                loose.add(stream, time, &line, &MetadataBuf::default());
                lines.entry(streams[stream as usize].clone()).or_default().push((time, line));
            }
        }
        if !loose.rows.is_empty() {
            writer.groups_of(&loose, &by_stream_and_time(&loose.rows), 1).unwrap();
        }
    }
    open(writer.finish(&options).unwrap()).await
}

#[tokio::test]
async fn a_merge_by_place_keeps_rows_and_their_order_within_any_limits() {
    let (mut divided, mut continued) = (0, 0);
    for seed in 0..sextant_testkit::cases(15, 200) {
        let (mut rng, mut expected, mut blocks) = (StdRng::seed_from_u64(seed), Lines::new(), Vec::new());
        for _ in 0..rng.random_range(1..6) {
            blocks.push(block_of_places(&mut rng, seed % 3 == 0, &mut expected).await);
        }
        let cutoff_ns = [None, Some(3)][rng.random_range(0..2)];
        for lines in expected.values_mut() {
            let mut seen = HashSet::new();
            lines.retain(|line| Some(line.0) >= cutoff_ns && seen.insert(line.clone()));
            lines.sort_by_key(|line| line.0);
        }
        expected.retain(|_, lines| !lines.is_empty());

        let pool = MemoryPool::new(MemoryUse::Merge, 1 << rng.random_range(18..24));
        let (blocks, block_bytes) = (Vec::from_iter(&blocks), 1 << rng.random_range(12..18));
        let merge = LogMerge::within(&pool, &blocks, 1, cutoff_ns, Arrangement::ByPlace { block_bytes });
        let (mut merge, mut outputs) = (merge.await.unwrap(), Vec::new());
        while let Some(files) = merge.next(None).await.unwrap() {
            outputs.push(open(files).await);
        }
        outputs.sort_by_key(|block| LogBlockReader::arrival(block.meta()));
        let (mut found, stats) = (Lines::new(), ReadStats::default());
        for block in &outputs {
            divided += usize::from(PlaceRange::of(block.meta()).is_some());
            continued += usize::from(
                block
                    .groups()
                    .iter()
                    .flat_map(|group| &group.runs)
                    .any(|run| found.contains_key(block.labels(run.stream).unwrap())),
            );
            for (g, run) in block
                .groups()
                .iter()
                .enumerate()
                .flat_map(|(g, group)| group.runs.iter().map(move |run| (g, run)))
            {
                let labels = block.labels(run.stream).unwrap();
                let matchers = Vec::from_iter(
                    labels.iter().map(|(name, value)| sextant_model::Matcher::equal(name, value)),
                );
                assert!(sextant_storage::WantedPlaces::of(&matchers).may_be_in(block.meta()), "seed {seed}");
                let rows = block.read_whole(g, &[run.span()], &stats).await.unwrap().unwrap();
                for i in rows.positions(&run.span()) {
                    let mut line = String::new();
                    rows.line(i, &mut line);
                    found.entry(labels.clone()).or_default().push((rows.timestamp(i), line));
                }
            }
        }
        found.values_mut().for_each(|lines| lines.sort_by_key(|line| line.0));
        assert!(found == expected, "seed {seed}");
    }
    assert!(divided > 0 && continued > 0, "{divided} {continued}");
}

#[tokio::test]
async fn an_invalid_template_fails_reads_searches_and_merges() {
    let (groups, stats) = ([rows(0..1000, "")], ReadStats::default());
    for format in ["{", "{9999}"] {
        let mut opened = block(&groups).await.opened;
        let own = Arc::get_mut(&mut opened).unwrap();
        let texts =
            vec![TemplateText { line: format.into(), ..TemplateText::default() }; own.templates.len()];
        let mut encoder = ColumnEncoder::new(&LogBlockOptions::default()).unwrap();
        let encoded = BlockTemplates::encode(&texts, &mut encoder).unwrap();
        own.templates = BlockTemplates::decode(&encoded, own.columns.len()).unwrap();
        let block = LogBlockReader { opened, ..block(&groups).await };

        let span = [block.groups()[0].runs[0].span()];
        let mut times = block.read(0, &span, None, LogNeeds::default(), &stats).await.unwrap().unwrap();
        let field = Arc::new(FieldSearch::new("a", "line", FieldSource::Text).unwrap());
        let pool = MemoryPool::new(MemoryUse::Merge, 256 << 10);
        let blocks = [&block];
        let merge =
            async { LogMerge::within(&pool, &blocks, 1, None, Arrangement::InOrder).await?.next(None).await };
        for error in [
            block.add_lines(0, &span, &mut times, &stats).await.err(),
            block.read_whole(0, &span, &stats).await.err(),
            block.candidates(&LogSearch::new(["line"]), &stats).await.err(),
            block.field_candidates(&field, &stats).await.err(),
            merge.await.err(),
        ] {
            assert!(error.unwrap().to_string().contains("template"), "{format}");
        }
    }
}
