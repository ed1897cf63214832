//! Lines that fit no template: searches give the results of a plain scan, and read little.

use std::{cmp::Reverse, collections::BTreeSet};

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use sextant_logql::{Expr, parse_expr, parse_log_expr};
use sextant_logql_engine::{Direction, LinesOptions, LogSource, LogView};
use sextant_logql_eval::EvalOptions;
use sextant_model::{Labels, TenantId};
use sextant_promql_eval::{EvalContext, QueryResult};

use crate::{
    answers::Answers,
    memory::{LAYOUT, Line, merge, source},
};

const MS: i64 = 1_000_000;
const ALL: &str = r#"{pod=~".+"}"#;
const WORDS: [&str; 16] = [
    "failed",
    "Failed",
    "FAILURE",
    "unfailing",
    "connection",
    "refused",
    "took_ms",
    "deadbeef",
    "add",
    "Größe",
    "请求失败",
    r"C:\users\new",
    r#"\"quoted\""#,
    "kelvin",
    "a",
    "IOException",
];

fn random(rng: &mut StdRng, alphabet: &[u8], length: usize) -> String {
    (0..length).map(|_| char::from(*alphabet.choose(rng).unwrap())).collect()
}

fn token(rng: &mut StdRng, has_data: bool) -> String {
    let hex = |rng: &mut StdRng, length| random(rng, b"0123456789abcdef", length);
    match rng.random_range(0..24) {
        0 => hex(rng, 32),
        1 => hex(rng, 16).to_uppercase(),
        2 => [8, 4, 4, 4, 12].map(|length| hex(rng, length)).join("-"),
        3 => format!("10.{}.{}.7", rng.random::<u8>(), rng.random::<u8>()),
        4 => (rng.random::<u64>() >> rng.random_range(0..64)).to_string(),
        5 => format!("{}{}{}", WORDS.choose(rng).unwrap(), rng.random::<u16>(), WORDS.choose(rng).unwrap()),
        6 if has_data => random(rng, b"abcdefGHIJKLmnopqrSTUVWX0123", 90),
        _ => (*WORDS.choose(rng).unwrap()).to_owned(),
    }
}

/// Two lines each millisecond. One in `every` is long.
fn lines(rng: &mut StdRng, rows: std::ops::Range<i64>, every: i64, has_data: bool) -> Vec<Line> {
    let labels =
        |pod| Labels::from_pairs([("namespace", format!("n{}", pod / 2)), ("pod", format!("p{pod}"))]);
    let streams = Vec::from_iter((0..4).map(|pod| labels(pod).unwrap()));
    let line = |i: i64| {
        let mut text = format!("job {i} {}", WORDS.choose(rng).unwrap());
        if i % every == 0 {
            text.push_str("\n\t");
            for _ in 0..60 {
                text.push_str(&token(rng, has_data));
                text.push_str([" ", " ", "=", ", ", "/"].choose(rng).unwrap());
            }
        }
        (streams.choose(rng).unwrap().clone(), i / 2 * MS + 1, text, vec![("row".to_owned(), i.to_string())])
    };
    rows.map(line).collect()
}

async fn view(source: &LogSource) -> LogView {
    LogView::open(source, &[TenantId::anonymous().unrestricted()]).await.unwrap()
}

async fn count(view: &LogView, stages: &str, (start_ms, end_ms): (i64, i64)) -> usize {
    let query = format!("sum(count_over_time({ALL} {stages} [{}ms]))", end_ms - start_ms);
    let Ok(Expr::Sample(expr)) = parse_expr(&query) else { panic!("{query}") };
    let found = view.samples(&expr, &EvalOptions::instant(end_ms * MS), &EvalContext::new(1 << 20)).await;
    let QueryResult::Vector(found) = found.unwrap() else { panic!() };
    found.values.iter().sum::<f64>() as usize
}

async fn newest(view: &LogView, stages: &str, limit: usize) -> Vec<(i64, String)> {
    let direction = Direction::Backward;
    let options =
        LinesOptions { start_ns: 0, end_ns: i64::MAX, limit, direction, interval_ns: 0, categorize: true };
    let found = view.lines(&parse_log_expr(&format!("{ALL} {stages}")).unwrap(), &options).await.unwrap();
    let lines = found.streams.into_iter().flat_map(|(_, lines)| lines);
    let mut lines = Vec::from_iter(lines.map(|line| (line.timestamp_ns, line.text)));
    lines.sort_by_key(|(time, _)| Reverse(*time));
    lines
}

async fn check(source: &LogSource, all: &[Line], stages: &str, matches: &[bool], range: (i64, i64)) {
    let view = view(source).await;
    let matching =
        Vec::from_iter(all.iter().zip(matches).filter(|(_, matches)| **matches).map(|(line, _)| line));
    let in_range = matching.iter().filter(|line| range.0 * MS < line.1 && line.1 <= range.1 * MS);
    assert_eq!(count(&view, stages, range).await, in_range.count(), "{stages} in {range:?}");
    let found = newest(&view, stages, 9).await;
    assert!(found.iter().map(|line| line.0).eq(matching.iter().rev().take(9).map(|line| line.1)), "{stages}");
    let texts = BTreeSet::from_iter(matching.iter().rev().take(10).map(|line| &line.2));
    assert!(found.iter().all(|line| texts.contains(&line.1)), "{stages}");
}

/// A word, a token, or any part of a line.
fn needle(rng: &mut StdRng, all: &[Line]) -> String {
    let line = &all.choose(rng).unwrap().2;
    let tokens =
        Vec::from_iter(line.split([' ', '=', ',', '/', '\n', '\t']).filter(|token| !token.is_empty()));
    let text: &str =
        if rng.random() { line } else { tokens.sample(rng, 4).max_by_key(|token| token.len()).unwrap() };
    let skipped = if rng.random() { 0 } else { rng.random_range(0..text.chars().count()) };
    text.chars().skip(skipped).take(*[3, 5, 8, 16, 20, 40].choose(rng).unwrap()).collect()
}

#[tokio::test]
async fn searches_find_what_a_plain_scan_finds() {
    const ROWS: i64 = 11_000;
    let rng = &mut StdRng::seed_from_u64(1);
    // Long lines alone, among short ones, and with more encoded data than the index has room for.
    let mut blocks =
        [lines(rng, 0..2000, 1, false), lines(rng, 2000..9000, 3, false), lines(rng, 9000..ROWS, 1, true)];
    blocks[2][5].2.push_str(" \u{212a}ELVIN 1234");
    let all = blocks.concat();
    let lowercase = Vec::from_iter(all.iter().map(|line| line.2.to_lowercase()));
    // The last block repeats lines, which count once.
    let source = source(&[&blocks[0], &blocks[1], &blocks[2], &all[1000..4000]], &[], false).await;
    let with = |text: &str| Vec::from_iter(all.iter().map(|line| line.2.contains(text)));
    let in_any_case = |text: &str| Vec::from_iter(lowercase.iter().map(|line| line.contains(text)));
    for is_merged in [false, true] {
        if is_merged {
            merge(&source, 0..4, LAYOUT, 96 << 20).await;
        }
        check(&source, &all, "|~ `(?i)kelvin 1234`", &in_any_case("kelvin 1234"), (0, ROWS)).await;
        for row in [3, 2001, 2002, 10_990] {
            let only = Vec::from_iter((0..ROWS).map(|i| i == row));
            for stages in [
                format!(r"| regexp `^job (?P<job>\d+)` | job=`{row}`"),
                format!("| __term__=`job {row} `"),
                format!("| row=`{row}` != `absent`"),
            ] {
                check(&source, &all, &stages, &only, (0, ROWS)).await;
            }
        }
        for _ in 0..sextant_testkit::cases(24, 1000) {
            let (text, other) = (needle(rng, &all), *WORDS.choose(rng).unwrap());
            let start = rng.random_range(0..ROWS / 2);
            let range = *[(0, ROWS), (start, start + 700)].choose(rng).unwrap();
            let (has, pattern) = (with(&text), regex_syntax::escape(&text));
            let both = |join: fn(bool, bool) -> bool| {
                Vec::from_iter(has.iter().zip(with(other)).map(|(a, b)| join(*a, b)))
            };
            check(&source, &all, &format!("|= `{text}`"), &has, range).await;
            let (stages, matches) = match rng.random_range(0..5) {
                0 => (format!("|~ `(?i){pattern}`"), in_any_case(&text.to_lowercase())),
                1 => (format!("|= `{other}` != `{text}`"), both(|a, b| !a && b)),
                2 => (format!("|= `{text}` or `{other}`"), both(|a, b| a || b)),
                3 => (format!("|= `{text}` |= `{other}` | row != ``"), both(|a, b| a && b)),
                _ => (format!("|~ `(?s){pattern}.*`"), has),
            };
            check(&source, &all, &stages, &matches, range).await;
        }
    }
}

#[tokio::test]
async fn words_and_ids_are_found_without_reading_the_text() {
    const ID: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
    let mut all = lines(&mut StdRng::seed_from_u64(2), 0..20_000, 1, false);
    all[7000].2.push_str(&format!(" {ID} 123e4567-e89b-12d3-a456-426614174000 zebra"));
    // A merge copies the first row group with its index.
    let source = source(&[&all[..18_000], &all[18_000..]], &[], true).await;
    let stored: u64 = view(&source).await.all_blocks().map(|block| block.bytes()).sum();
    let failed = all.iter().filter(|line| line.2.to_lowercase().contains("failed")).count();
    for (stages, expected) in [
        ("|~ `(?i)failed`".to_owned(), failed),
        ("!~ `(?i)failed`".to_owned(), all.len() - failed),
        ("|= `ebr`".to_owned(), 1),
        (format!("|= `{ID}`"), 1),
        (format!("|= `{}`", &ID[5..21]), 1),
        (format!("|~ `(?i){}`", ID.to_uppercase()), 1),
        ("|= `123e4567-e89b-12d3-a456-426614174000`".to_owned(), 1),
        (format!("|= `{ID}0`"), 0),
    ] {
        source.cache.clear();
        let view = view(&source).await;
        assert_eq!(count(&view, &stages, (0, 20_000)).await, expected, "{stages}");
        assert_eq!(newest(&view, &stages, 5).await.len(), expected.min(5), "{stages}");
        let read = view.stats.storage();
        assert!(
            read.pages_decoded < 60,
            "{stages}: {} pages, {} of {stored} bytes",
            read.pages_decoded,
            read.bytes_fetched
        );
    }
}
