//! Random metadata through flushes and merges of both formats, against a plain scan.

use std::collections::HashMap;

use rand::seq::IndexedRandom;

use super::*;
use crate::{FieldSearch, FieldSource, RowKey, WantedName, WantedParts, WantedValues, write_log_block};

/// A line and its metadata. Its time is its position among all rows.
type Row = (String, BTreeMap<String, String>);

/// Enough rows that a merge in the pool of [`merge`] copies the row group.
const COPIED_ROWS: usize = 1000;

const NAMES: [&str; 10] =
    ["detected_level", "pod", "Pod", "a.b", "a_b", "a_text", "a", "ü'\"%41", "x\x1ey\x1f\x1d#", "user"];
const VALUES: [&str; 12] = [
    "7",
    "12345678",
    "0af7651916cd43dd8448eb211c80319c",
    "1af7651916cd43dd8448eb211c80319c",
    "0af76519-16cd-43dd-8448-eb211c80319c",
    "1af76519-16cd-43dd-8448-eb211c80319c",
    "007",
    "info",
    "two words",
    "words",
    "\x1epod\x1finfo\x1d!",
    "",
];

/// Rows with common names, names that are common only here, and maybe many rare ones.
fn random_rows(rng: &mut StdRng, count: usize) -> Vec<Row> {
    // Most names have values of one kind.
    let kinds = [0..2, 2..4, 4..6, 0..VALUES.len()];
    let own = (0..30).map(|n| format!("own{}_{n}", rng.random_range(0..3)));
    let names = Vec::from_iter(NAMES.map(str::to_owned).into_iter().chain(own).chain(["n".repeat(90)]));
    let names = Vec::from_iter(names.into_iter().map(|name| (name, kinds.choose(rng).unwrap().clone())));
    let rare = rng.random_range(0..4);
    let row = |_| {
        let mut metadata = BTreeMap::new();
        for (name, kind) in &names {
            if rng.random_bool(0.3) {
                metadata.insert(name.clone(), VALUES[rng.random_range(kind.clone())].to_owned());
            }
        }
        for _ in 0..rare {
            metadata.insert(
                format!("rare{}", rng.random_range(0..400)),
                (*VALUES.choose(rng).unwrap()).to_owned(),
            );
        }
        if rng.random_bool(0.1) {
            metadata.insert(ROW_ID.to_owned(), "id".to_owned());
        }
        let line = ["", "paid", "user=7 paid", "user=007 level=info"].choose(rng).unwrap();
        ((*line).to_owned(), metadata)
    };
    (0..count).map(row).collect()
}

async fn flush(rows: &[Row], first: usize, format: LogFormat) -> LogBlockReader {
    let (mut loose, mut buffer) =
        (Loose::new(vec![Labels::from_pairs([("app", "a")]).unwrap()]), MetadataBuf::default());
    for (time, (line, metadata)) in (first as i64..).zip(rows) {
        buffer.clear();
        metadata.iter().for_each(|(name, value)| buffer.push(name, |out| out.push_str(value)));
        loose.add(0, time, line, &buffer);
    }
    let options = LogBlockOptions { format, ..LogBlockOptions::default() };
    cached(write_log_block(&loose, &options).unwrap().unwrap()).await
}

async fn cached(files: BlockFiles) -> LogBlockReader {
    open_with(files, BlockCache::new(64 << 20)).await
}

async fn merge(blocks: &[LogBlockReader]) -> LogBlockReader {
    let (pool, blocks) = (MemoryPool::new(MemoryUse::Merge, 128 << 10), Vec::from_iter(blocks));
    let mut merge = LogMerge::within(&pool, &blocks, 1, None, Arrangement::InOrder).await.unwrap();
    cached(merge.next(None).await.unwrap().unwrap()).await
}

/// Checks that a block has exactly these rows. Returns the position of each row, by row group.
async fn check_rows(block: &LogBlockReader, expected: &[Row]) -> Vec<Vec<usize>> {
    let (mut line, mut metadata, mut groups) = (String::new(), MetadataBuf::default(), Vec::new());
    for (g, group) in block.groups().iter().enumerate() {
        let span = [group.runs[0].span()];
        let rows = block.read_whole(g, &span, &ReadStats::default()).await.unwrap().unwrap();
        let times = Vec::from_iter(rows.positions(&span[0]).map(|i| rows.timestamp(i) as usize));
        for (i, &time) in times.iter().enumerate() {
            rows.line(i, &mut line);
            rows.metadata(i, &mut metadata);
            let pairs = expected[time].1.iter().map(|(name, value)| (name.as_str(), value.as_str()));
            assert_eq!(line, expected[time].0);
            assert_eq!(Vec::from_iter(metadata.stored_pairs()), Vec::from_iter(pairs));
        }
        groups.push(times);
    }
    let mut times = groups.concat();
    times.sort_unstable();
    assert!(times.into_iter().eq(0..expected.len()));
    groups
}

/// `values` has the value of the name in each row of each row group.
async fn check_filter(block: &LogBlockReader, name: &str, value: &str, values: &[Vec<Option<&str>>]) {
    let Some(search) = FieldSearch::new(name, value, FieldSource::Metadata) else { return };
    let stats = ReadStats::default();
    let candidates = block.field_candidates(&Arc::new(search), &stats).await.unwrap();
    for (g, values) in values.iter().enumerate() {
        let span = [block.groups()[g].runs[0].span()];
        let expected = Vec::from_iter(span[0].clone().filter(|&i| values[i as usize] == Some(value)));
        assert!(candidates.has_group(g) || expected.is_empty(), "{name}={value}");
        match block.rows_with_field(g, &span, &candidates, &stats).await.unwrap() {
            Some(found) if candidates.needs_templates() => {
                assert!(expected.iter().all(|row| found.contains(row)), "{name}={value}");
            }
            Some(found) => assert_eq!(found, expected, "{name}={value}"),
            None => assert!(candidates.needs_templates()),
        }
    }
}

/// Returns how many row groups were counted by their values alone.
async fn check_grouping(block: &LogBlockReader, name: &str, values: &[Vec<Option<&str>>]) -> usize {
    let names = vec![WantedName { name: name.to_owned(), ..WantedName::default() }];
    let partial = block.partial_lines(&WantedValues { names, has_text: false }, |line, listed| {
        let metadata = listed.names.iter().map(|own| *own == name).collect();
        let parts = WantedParts { line: vec![false; line.len()], metadata, ..WantedParts::default() };
        (!listed.has_more).then_some(parts)
    });
    let (mut line, mut metadata, stats) = (String::new(), MetadataBuf::default(), ReadStats::default());
    let value =
        |metadata: &MetadataBuf| metadata.pairs().find(|pair| pair.0 == name).map(|pair| pair.1.to_owned());
    let mut counted = 0;
    for (g, values) in values.iter().enumerate() {
        let span = [block.groups()[g].runs[0].span()];
        let rows = block.read_partial(g, &span, None, &partial, false, &stats).await.unwrap().unwrap();
        let (mut by_key, mut expected) = (HashMap::new(), BTreeMap::new());
        for (i, own) in values.iter().enumerate() {
            rows.partial_line(i, &partial, &mut line, &mut metadata);
            assert_eq!(value(&metadata).as_deref(), *own, "{name}");
            let mut codes = Vec::new();
            let key = rows.key_of(i, &partial, &mut codes);
            if key != RowKey::None {
                assert_eq!(*by_key.entry((format!("{key:?}"), codes)).or_insert(own), own, "{name}");
            }
            *expected.entry(own.map(str::to_owned)).or_insert(0) += 1;
        }
        let Some(told) = partial.told_by_column().filter(|_| !partial.needs_templates()) else { continue };
        let (read, mut found) =
            (block.read_values(g, &span, told, &stats).await.unwrap().unwrap(), BTreeMap::new());
        for (key, count) in read.counts(&span) {
            let mut text = String::new();
            read.text(key, &mut text);
            block.template_line(told.template, &partial, &text, &mut line, &mut metadata);
            *found.entry(value(&metadata)).or_insert(0) += count;
        }
        assert_eq!(found, expected, "{name}");
        counted += 1;
    }
    counted
}

#[tokio::test]
async fn metadata_comes_back_and_is_found_after_merges_of_any_formats() {
    let (mut counted, mut shared) = (0, 0);
    for seed in 0..sextant_testkit::cases(6, 100) {
        let (mut rng, mut rows, mut blocks) = (StdRng::seed_from_u64(seed), Vec::new(), Vec::new());
        for step in 0..4 {
            let formats = [LogFormat::V4, LogFormat::V3];
            let format = formats[[0, 1, rng.random_range(0..2)][seed as usize % 3]];
            let count = [3, 200, COPIED_ROWS, COPIED_ROWS][rng.random_range(0..4)];
            let new = random_rows(&mut rng, count);
            blocks.push(flush(&new, rows.len(), format).await);
            rows.extend(new);
            if step % 2 == 1 {
                blocks = vec![merge(&blocks).await];
            }
        }
        let (block, metadata) = (&blocks[0], &blocks[0].opened.metadata);
        let groups = check_rows(block, &rows).await;
        if block.opened.format == LogFormat::V3 {
            assert!(metadata.named.is_empty() && metadata.shared.is_empty());
        }
        shared += metadata.shared.len();
        for name in
            NAMES.into_iter().chain(["own0_1", "own1_1", "rare1", "rare17", "absent", &"n".repeat(90)])
        {
            let value = |row: &usize| rows[*row].1.get(name).map(String::as_str);
            let values = Vec::from_iter(groups.iter().map(|group| Vec::from_iter(group.iter().map(value))));
            for value in VALUES {
                check_filter(block, name, value, &values).await;
            }
            counted += check_grouping(block, name, &values).await;
        }
    }
    assert!(counted > 0 && shared > 0, "{counted} {shared}");
}

#[tokio::test]
async fn common_names_get_columns_and_merges_copy_blocks_that_chose_others() {
    let (mut rows, mut blocks) = (Vec::new(), Vec::new());
    for block in 0..8 {
        // The first rows have far more names than get columns.
        let row = |i: usize| {
            let names = (0..20).map(|n| if i < 50 { format!("a{i}_{n}") } else { format!("b{block}_{n}") });
            ("paid".to_owned(), names.map(|name| (name, i.to_string())).collect())
        };
        let new: Vec<Row> = (0..COPIED_ROWS).map(row).collect();
        blocks.push(flush(&new, rows.len(), LogFormat::V4).await);
        rows.extend(new);
    }
    let block = merge(&blocks).await;
    let groups = check_rows(&block, &rows).await;
    assert_eq!(Vec::from_iter(groups.iter().map(Vec::len)), [COPIED_ROWS; 8]);
    let named = &block.opened.metadata.named;
    assert!(named.len() == 8 * 20 && named.iter().all(|(name, _)| name.starts_with('b')), "{named:?}");
    assert_eq!(block.patterns(), ["paid"]);
}
