//! A block's templates, columns and words stay bounded for any input, including after merges.

use sextant_model::{Labels, MatchOp, Matcher};
use sextant_storage::{BlockFiles, ReadStats, footer_in, names};
use sextant_storage_logs::{
    AnyText, LogBlockOptions, LogFormat, LogSearch, merge_log_blocks, write_log_block,
};

use crate::{
    deletions::tombstone,
    logs::{Line, Lines, Random, all, count, expected, lines, open, open_without},
};

/// Enough rows that a merge copies the row group.
const ROWS: usize = 17_000;

pub fn word(r: &mut Random, alphabet: &str, length: usize) -> String {
    (0..length).map(|_| char::from(alphabet.as_bytes()[r.below(alphabet.len() as u64) as usize])).collect()
}

fn name(r: &mut Random) -> String {
    word(r, "ghijklmnopqrstuvw", 7)
}

/// Lines of twelve streams, one each microsecond.
pub fn made(count: usize, mut text: impl FnMut(usize, &mut Random) -> String) -> Lines {
    let mut r = Random(1);
    let line = |i| Line {
        stream: i as u32 % 12,
        timestamp_ns: i as i64 * 1000,
        text: text(i, &mut r),
        metadata: vec![],
    };
    Lines { rows: (0..count).map(line).collect(), ..lines(0, 0) }
}

/// Merges blocks of this many rows each, and checks that no line is lost.
async fn merged(lines: &Lines, rows: usize) -> BlockFiles {
    let mut blocks = Vec::new();
    for part in lines.rows.chunks(rows) {
        let part = Lines { streams: lines.streams.clone(), rows: part.to_vec() };
        blocks.push(open(&write_log_block(&part, &LogBlockOptions::default()).unwrap().unwrap()).await);
    }
    let files = merge_log_blocks(&blocks.iter().collect::<Vec<_>>(), 1, None).await.unwrap().unwrap();
    assert!(all(&open(&files).await).await == expected(lines));
    files
}

/// The columns that the block's statement names.
fn columns(files: &BlockFiles) -> std::collections::BTreeSet<&str> {
    let (_, sql) = files.objects.iter().find(|(name, _)| name == "lines.sql").unwrap();
    std::str::from_utf8(sql).unwrap().split('"').skip(1).step_by(2).collect()
}

#[tokio::test]
async fn keys_that_come_once_leave_columns_for_frequent_ones() {
    let text =
        |i, r: &mut Random| if i < ROWS / 2 { format!("{}=1", name(r)) } else { format!("status={i}") };
    let files = merged(&made(ROWS, text), ROWS).await;
    assert!(columns(&files).len() < 80 && columns(&files).contains("f_status"), "{:?}", columns(&files));
}

#[tokio::test]
async fn merges_do_not_add_up_columns() {
    let files = merged(&made(4 * ROWS, |i, _| format!("key{}={i}", i / 100)), ROWS).await;
    assert!((300..410).contains(&columns(&files).len()), "{}", columns(&files).len());
}

#[tokio::test]
async fn merges_do_not_add_up_templates() {
    let mut lines = made(10 * ROWS, |i, _| name(&mut Random(i as u64 / 4)));
    lines.streams = (0..1000).map(|i| Labels::from_pairs([("pod", &*i.to_string())]).unwrap()).collect();
    (0..).zip(&mut lines.rows).for_each(|(i, row)| row.stream = i / 4 % 1000);
    let templates = open(&merged(&lines, ROWS).await).await.patterns().len();
    assert!((20_000..=40_000).contains(&templates), "{templates}");
}

#[tokio::test]
async fn messages_that_come_once_make_few_templates_and_fields_keep_their_columns() {
    let text = |i, r: &mut Random| format!(r#"{{"msg":"{} {} {}","status":{i}}}"#, name(r), name(r), name(r));
    let patterns = open(&merged(&made(ROWS, text), ROWS).await).await.patterns();
    assert!(patterns.len() < 2010 && patterns.iter().all(|pattern| pattern.ends_with(r#""status":<_>}"#)));
}

#[tokio::test]
async fn metadata_in_ever_new_combinations_makes_no_templates() {
    let (mut lines, mut r) = (made(ROWS, |_, _| "done".to_owned()), Random(2));
    for row in &mut lines.rows {
        row.stream = 0;
        row.metadata =
            ('a'..='z').filter(|_| r.below(3) == 0).map(|name| (name.into(), "1".into())).collect();
    }
    assert_eq!(open(&merged(&lines, ROWS).await).await.patterns(), ["done"]);
    let options = LogBlockOptions { format: LogFormat::V3, ..LogBlockOptions::default() };
    let templates = open(&write_log_block(&lines, &options).unwrap().unwrap()).await.patterns().len();
    assert!(templates < 400, "{templates}");
}

#[tokio::test]
async fn long_lines_are_no_templates_and_make_short_row_groups() {
    let long = "~".repeat(1 << 20);
    let block = open(&merged(&made(72, |i, _| format!("{i} of {long}")), 12).await).await;
    assert!(block.patterns().iter().all(|pattern| pattern.len() < 20));
    assert!(block.groups().iter().all(|group| group.rows <= 64));
}

#[tokio::test]
async fn long_labels_make_short_row_groups_of_streams() {
    let (mut lines, long) = (made(12, |i, _| format!("line {i}")), "x".repeat(2 << 20));
    let labels = |i: u32| Labels::from_pairs([("app", format!("a{i:02}")), ("query", long.clone())]).unwrap();
    lines.streams = (0..12).map(labels).collect();
    let files = write_log_block(&lines, &LogBlockOptions::default()).unwrap().unwrap();
    let (_, file) = files.objects.iter().find(|(name, _)| name == names::STREAMS).unwrap();
    let footer = footer_in(file.clone(), file.len() as u64).unwrap();
    assert_eq!(Vec::from_iter(footer.row_groups().iter().map(|group| group.num_rows())), [7, 5]);
    assert!(open(&files).await.streams().unwrap().into_iter().eq(&lines.streams));
}

#[tokio::test]
async fn ids_and_their_parts_are_found_though_the_list_of_words_has_few_of_them() {
    let alphabets =
        [("0123456789abcdef", 16), ("0123456789", 20), ("0123456789GHJKMN", 26), ("0123456789qQrR", 100)];
    let lines = made(3 * ROWS, |i, r| {
        let (alphabet, length) = alphabets[if i < 2 * ROWS { i % 3 } else { 3 }];
        format!("id={} user={}", word(r, alphabet, length), if i == 5 { "zebra" } else { "lynx" })
    });
    let (block, stats) = (open(&merged(&lines, ROWS).await).await, ReadStats::default());
    // Early ones are in the list of their first block.
    for i in [0, ROWS - 3, ROWS - 2, ROWS - 1, ROWS, ROWS + 1, ROWS + 2, 2 * ROWS - 1, 3 * ROWS - 1] {
        let id = lines.rows[i].text.split(['=', ' ']).nth(1).unwrap();
        for (text, ignores_case) in [(id, false), (&id[2..], false), (&id.to_ascii_lowercase(), true)] {
            let search = LogSearch::new([AnyText { ignores_case, ..text.into() }]);
            let candidates = block.candidates(&search, &stats).await.unwrap();
            assert_eq!(count(&block, &candidates, |line| line.contains(id)).await, 1, "{text} of line {i}");
        }
    }
    // The ids of the last row group can have any word.
    for word in ["zebr", &lines.rows[ROWS - 2].text[3..19]] {
        let candidates = block.candidates(&LogSearch::new([word]), &stats).await.unwrap();
        assert!(candidates.has_group(0) && !candidates.has_group(1), "{word}");
    }
}

#[tokio::test]
async fn no_template_stays_of_lines_that_are_deleted_or_expired() {
    let lines = made(2 * ROWS, |i, _| if i == 0 { "a secret".to_owned() } else { format!("line {i}") });
    let files = write_log_block(&lines, &LogBlockOptions::default()).unwrap().unwrap();
    let first = tombstone(vec![vec![Matcher::new("app", MatchOp::Equal, "a0").unwrap()]], (0, 0), &[]);
    for (deleted, cutoff_ns) in [(vec![first.into()], None), (vec![], Some(ROWS as i64 * 1000))] {
        let block = open_without(&files, &deleted).await;
        let left = merge_log_blocks(&[&block], 1, cutoff_ns).await.unwrap().unwrap();
        assert_eq!(open(&left).await.patterns(), ["line <_>"]);
    }
}

#[tokio::test]
async fn ids_beyond_the_room_of_a_word_index_are_found_and_deleted_lines_are_not() {
    let numbers = "1234 .1.1.1.1.1.1.1.1".repeat(400);
    let lines = made(1200, |i, _| format!("job\n\t{numbers} id{i}x 10.{}.{}.1 end", 2 + i / 200, i % 200));
    let files = write_log_block(&lines, &LogBlockOptions::default()).unwrap().unwrap();
    let stream =
        tombstone(vec![vec![Matcher::new("app", MatchOp::Equal, "a0").unwrap()]], (0, 1_000_000), &[]);
    let block = open_without(&files, &[stream.into()]).await;
    assert!(block.has_word_index(0));
    // Rows are sorted by stream, so those of the stream `a9` are the last.
    for (text, expected) in
        [(" id1197x ", 1), ("id1197x", 1), ("10.7.197.1", 1), (" id1x ", 1), (" id12x ", 0), ("end", 1100)]
    {
        let candidates = block.candidates(&LogSearch::new([text]), &ReadStats::default()).await.unwrap();
        assert_eq!(count(&block, &candidates, |_| panic!("{text} is undecided")).await, expected, "{text}");
    }
}
