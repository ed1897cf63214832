//! Tombstones with retention rules: how they are stored, and that each kind of block evaluates them as the rules themselves do.

use std::sync::Arc;

use sextant_model::{Labels, Matcher, SeriesBuf};
use sextant_relabel::Condition;
use sextant_storage::{BlockCache, ReadStats, Tombstone, TombstoneId, upload_block};
use sextant_storage_logs::{LogBlockOptions, write_log_block};
use sextant_storage_metrics::{BlockOptions, BlockReader, BlockSelect, write_block};
use sextant_testkit::Mutator;

use crate::{
    deletions::tombstone,
    logs::{Line, Lines, all, open, open_without},
    support::{Row, Series, memory, tenant},
};

const NAMES: [&str; 3] = ["a", "b", "c"];

fn draw(random: &mut Mutator<'_>, depth: usize) -> Condition {
    let count = random.below(4);
    match random.below(if depth == 0 { 1 } else { 4 }) {
        0 => Matcher::equal(*random.pick(&NAMES), *random.pick(&["", "1", "2"])).into(),
        1 => Condition::All((0..count).map(|_| draw(random, depth - 1)).collect()),
        _ => Condition::First {
            rules: (0..count).map(|_| (draw(random, depth - 1), random.below(2) == 0)).collect(),
            otherwise: random.below(2) == 0,
        },
    }
}

fn label_sets() -> Vec<Labels> {
    let labels = |n: usize| {
        let values = [n % 3, n / 3 % 3, n / 9].map(|value| ["", "1", "2"][value]);
        let pairs = NAMES.into_iter().zip(values).filter(|(_, value)| !value.is_empty());
        Labels::from_pairs(pairs.chain([("__name__", "m")])).unwrap()
    };
    (0..27).map(labels).collect()
}

#[tokio::test]
async fn blocks_of_series_and_lines_hide_exactly_the_rows_that_meet_stored_rules() {
    let buf = SeriesBuf { t: vec![1], v: vec![1.0], ..SeriesBuf::default() };
    let row = |labels| Row { labels, key: None, buf: buf.clone(), exemplars: Vec::new(), metadata: None };
    let series = Series { rows: label_sets().into_iter().map(row).collect(), families: Vec::new() }.sorted();
    let (store, samples) = (memory(), write_block(&series, BlockOptions::default()).unwrap().unwrap());
    upload_block(&store, &tenant(), &samples).await.unwrap();
    let line = |stream| Line { stream, timestamp_ns: 1, text: "text".to_owned(), metadata: Vec::new() };
    let lines = Lines { streams: label_sets(), rows: (0..27).map(line).collect() };
    let lines = write_log_block(&lines, &LogBlockOptions::default()).unwrap().unwrap();
    let (cache, stats) = (BlockCache::new(1 << 20), ReadStats::default());
    for seed in 0..60 {
        let rules = draw(&mut Mutator::new(seed, &[]), 3);
        let written = Tombstone::of_rules(TombstoneId::generate(), &rules, 1);
        let read: Tombstone = serde_json::from_slice(&serde_json::to_vec(&written).unwrap()).unwrap();
        assert_eq!(read, written);
        let mut expected = Vec::from_iter(label_sets().into_iter().filter(|labels| !rules.holds_for(labels)));
        expected.sort();

        let (meta, tombstones) = (Arc::new(samples.meta.clone()), [Arc::new(read)]);
        let block =
            BlockReader::open(store.clone(), &tenant(), meta, &tombstones, cache.clone(), &stats).await;
        let mut left = block.unwrap().series(&BlockSelect::new(Vec::new(), 0, 9), &stats).await.unwrap();
        left.sort();
        assert_eq!(left, expected, "{rules:?}");

        let left = all(&open_without(&lines, &tombstones).await).await;
        let mut left = Vec::from_iter(left.into_iter().map(|(labels, _)| labels));
        left.sort();
        assert_eq!(left, expected, "{rules:?}");
    }
}

#[test]
fn only_a_tombstone_with_rules_has_a_new_field_and_its_selectors_match_nothing() {
    let plain = serde_json::json!(tombstone(vec![vec![Matcher::equal("a", "1")]], (0, 1), &[]));
    assert!(plain.get("rules").is_none());
    let is = |value| Condition::from(Matcher::equal("a", value));
    let rules = Condition::first([(is("1"), false), (Condition::all([is("2"), is("3")]), true)], false);
    let stored = serde_json::json!(Tombstone::of_rules(TombstoneId::generate(), &rules, 1));
    let is = |value| serde_json::json!({"matches": {"name": "a", "op": "=", "value": value}});
    let rules = serde_json::json!([[is("1"), false], [{"all": [is("2"), is("3")]}, true]]);
    assert_eq!(stored["rules"], serde_json::json!({"first": {"rules": rules, "otherwise": false}}));
    assert_eq!(stored["selectors"], serde_json::json!([]));
}

#[tokio::test]
async fn a_tombstone_of_release_0_5_still_deletes_by_a_field_but_a_rule_on_the_label_reads_no_line() {
    let texts = [r#"{"env":"dev"}"#, r#"{"env":"dev","is":"later"}"#];
    let line = |(ms, text): (i64, &str)| Line {
        stream: 0,
        timestamp_ns: ms * 1_000_000,
        text: text.to_owned(),
        metadata: Vec::new(),
    };
    let streams = vec![Labels::from_pairs([("namespace", "prod")]).unwrap()];
    let lines = Lines { streams, rows: (1..).zip(texts).map(line).collect() };
    let files = write_log_block(&lines, &LogBlockOptions::default()).unwrap().unwrap();
    let stored = r#"{"id":"01ARZ3NDEKTSV4RRFFQ69G5FAV","start":-9223372036854775808,"end":1,"shards":{},"version":2,
        "selectors":[[{"name":"__row__.env","op":"=","value":"dev"},{"name":"__row__.","op":"=","value":"true"}]]}"#;
    let left = all(&open_without(&files, &[Arc::new(serde_json::from_str(stored).unwrap())]).await).await;
    assert!(left.iter().map(|(_, line)| line.text.as_str()).eq([texts[1]]));

    let rules = Condition::from(Matcher::equal("__label__.env", "dev"));
    let block =
        open(&files).await.without_matching(&rules, 9, &|_| true, &ReadStats::default()).await.unwrap();
    assert!(!block.has_deletions());
}
