//! Log blocks: every line round-trips byte for byte, and searches find all matches.

use std::{path::Path, process::Command, sync::Arc};

use sextant_model::{Labels, Matcher, TenantId};
use sextant_relabel::Condition;
use sextant_storage::{BlockCache, BlockFiles, ReadStats, StoreOptions, Tombstone, open_store, upload_block};
use sextant_storage_logs::{
    AnyText, LogBlockOptions, LogBlockReader, LogCandidates, LogFormat, LogNeeds, LogRow, LogSearch,
    LogSource, MetadataBuf, merge_log_blocks, write_log_block,
};

/// Lines in memory.
#[derive(Default)]
pub struct Lines {
    pub streams: Vec<Labels>,
    pub rows: Vec<Line>,
}

/// A line of a stream, by its position.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Line {
    pub stream: u32,
    pub timestamp_ns: i64,
    pub text: String,
    pub metadata: Vec<(String, String)>,
}

impl LogSource for Lines {
    fn streams(&self) -> &[Labels] {
        &self.streams
    }

    fn rows(&self) -> Vec<LogRow> {
        let place = |(i, l): (usize, &Line)| LogRow {
            timestamp_ns: l.timestamp_ns,
            stream: l.stream,
            batch: 0,
            row: i as u32,
        };
        self.rows.iter().enumerate().map(place).collect()
    }

    fn line(&self, row: &LogRow) -> &str {
        &self.rows[row.row as usize].text
    }

    fn metadata(&self, row: &LogRow) -> impl Iterator<Item = (&str, &str)> {
        self.rows[row.row as usize].metadata.iter().map(|(k, v)| (k.as_str(), v.as_str()))
    }
}

/// Numbers from a seed.
pub struct Random(pub u64);

impl Random {
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
        self.0 ^ self.0 >> 33
    }

    pub fn below(&mut self, n: u64) -> u64 {
        self.next() % n
    }
}

/// Typical cluster log lines, and some unusual ones.
pub fn lines(seed: u64, count: usize) -> Lines {
    let mut r = Random(seed);
    let streams = (0..12).map(|i| {
        Labels::from_pairs([("app", format!("a{i}")), ("namespace", format!("n{}", i % 3))]).unwrap()
    });
    let mut out = Lines { streams: streams.collect(), rows: Vec::new() };
    let mut ts = 1_760_000_000_000_000_000i64;
    for i in 0..count {
        ts += r.below(2_000_000) as i64;
        let (a, b, c) = (r.next(), r.next(), r.below(1000));
        let id = format!("{a:016x}{b:016x}");
        let text = match r.below(12) {
            0 => format!(
                r#"{{"time":"2025-10-09T08:53:20.123Z","level":"info","trace_id":"{id}","status":{c},"took":"{c}ms","path":"/api/v1/items/{c}"}}"#
            ),
            1 => format!("level=warn caller=main.go:{c} msg=\"cache miss for {id}\" ratio=0.{c} id={b}"),
            2 => format!(
                "10.0.{}.{} - - [09/Oct/2025:08:53:20 +0000] \"GET /a/{c}?x={a} HTTP/1.1\" {c} {b} \"-\" \"Mozilla/5.0 (X11)\"",
                c % 256,
                a % 256
            ),
            3 => format!(
                "E1009 08:53:20.{:06}       1 reflector.go:{c}] failed {{x}} {{{{y}}}}",
                b % 1_000_000
            ),
            4 => format!("Exception {c}\n\tat a.b.C(C.java:{c})\n\tat {id}"),
            5 => format!("{}-{}-{}-{}-{} done", &id[..8], &id[8..12], &id[12..16], &id[16..20], &id[20..]),
            6 => [
                "", " ", "{", "}", "{}", "a{0}b", "ü=ö", "=", "\"", "x=\"", "\\", "\n", "{\"a\":", "007",
                "0.50", "1.0", "-5", "null",
            ][c as usize % 18]
                .to_owned(),
            7 => format!("ns=0{c} v1 web{c} pod-7c9d8f6b5-x{c}z 00{c} {}.{:03}", a % 100, c),
            8 => (0..20).map(|k| (a.rotate_left(k) % 977).to_string()).collect::<Vec<_>>().join(" "),
            9 => (0..8)
                .map(|k| char::from_u32((a.rotate_left(k * 7) % 0x2fff) as u32).unwrap_or('x'))
                .collect(),
            10 => {
                format!("2025-10-09 08:53:{:02},{:03} INFO worker rareword{} finished", c % 60, c, i / 1000)
            }
            _ => format!("GET /health {c} 12ms 1.5s 5xx connection refused"),
        };
        let text = if c % 50 == 7 { format!("{text} a=x a=y a-b=1 a_b=2") } else { text };
        let mut metadata =
            vec![("detected_level".to_owned(), ["info", "warn", "error"][c as usize % 3].to_owned())];
        if c % 5 == 0 {
            metadata.push(("pod".to_owned(), format!("web-{}", c % 7)));
            metadata.push(("pod.a".to_owned(), String::new()));
            metadata.push(("pod_a".to_owned(), "x".to_owned()));
            metadata.push(("trace_id".to_owned(), id));
        }
        out.rows.push(Line {
            stream: r.below(12) as u32,
            timestamp_ns: ts - r.below(5_000_000) as i64,
            text,
            metadata,
        });
    }
    out
}

pub async fn open(files: &BlockFiles) -> LogBlockReader {
    open_without(files, &[]).await
}

pub async fn open_without(files: &BlockFiles, deleted: &[Arc<Tombstone>]) -> LogBlockReader {
    let store = open_store("memory://", &StoreOptions::default()).unwrap();
    let tenant = TenantId::anonymous();
    upload_block(&store, &tenant, files).await.unwrap();
    let meta = Arc::new(files.meta.clone());
    LogBlockReader::open(store, &tenant, meta, deleted, BlockCache::new(64 << 20), &ReadStats::default())
        .await
        .unwrap()
}

/// Every line of a block, in order.
pub async fn all(block: &LogBlockReader) -> Vec<(Labels, Line)> {
    let (mut out, mut text, mut metadata) = (Vec::new(), String::new(), MetadataBuf::default());
    let needs = LogNeeds { text: true, metadata: true, ..LogNeeds::default() };
    for (g, group) in block.groups().iter().enumerate() {
        let whole = 0..group.rows;
        let rows = block
            .read(g, std::slice::from_ref(&whole), None, needs, &ReadStats::default())
            .await
            .unwrap()
            .unwrap();
        for run in &group.runs {
            for i in rows.positions(&(run.start..run.start + run.rows)) {
                rows.line(i, &mut text);
                assert_eq!(rows.line_length(i, &mut String::new()), text.len(), "{text}");
                rows.metadata(i, &mut metadata);
                let metadata = metadata.pairs().map(|(k, v)| (k.to_owned(), v.to_owned())).collect();
                let line = Line { stream: 0, timestamp_ns: rows.timestamp(i), text: text.clone(), metadata };
                out.push((block.labels(run.stream).unwrap().clone(), line));
            }
        }
    }
    out.sort();
    out
}

/// Counts the lines that a search finds. Calls `has` if only a line's text can decide.
pub async fn count(block: &LogBlockReader, candidates: &LogCandidates, has: impl Fn(&str) -> bool) -> usize {
    let (mut found, mut line, stats) = (0, String::new(), ReadStats::default());
    for (g, group) in block.groups().iter().enumerate() {
        let (whole, needs) = (0..group.rows, LogNeeds { text: true, ..LogNeeds::default() });
        let read = block.read(g, std::slice::from_ref(&whole), Some(candidates), needs, &stats);
        let Some(rows) = read.await.unwrap() else { continue };
        for i in rows.positions(&whole) {
            found += usize::from(rows.matches(i, candidates).unwrap_or_else(|| {
                rows.line(i, &mut line);
                has(&line)
            }));
        }
    }
    found
}

pub fn expected(lines: &Lines) -> Vec<(Labels, Line)> {
    let own = |l: &Line| (lines.streams[l.stream as usize].clone(), Line { stream: 0, ..l.clone() });
    let mut out: Vec<_> = lines.rows.iter().map(own).collect();
    out.sort();
    out.dedup();
    out
}

#[tokio::test]
async fn every_line_comes_back_to_the_byte() {
    for seed in 0..2 {
        let lines = lines(seed, 40_000);
        let files = write_log_block(&lines, &LogBlockOptions::default()).unwrap().unwrap();
        let block = open(&files).await;
        assert_eq!(files.meta.samples as usize, expected(&lines).len());
        let (found, expected) = (all(&block).await, expected(&lines));
        let wrong = found.iter().zip(&expected).find(|(a, b)| a != b);
        assert!(wrong.is_none() && found.len() == expected.len(), "{wrong:#?}");
    }
}

#[tokio::test]
async fn lines_of_a_stream_that_is_read_twice_are_kept_whole() {
    let lines = lines(4, 6000);
    let block = open(&write_log_block(&lines, &LogBlockOptions::default()).unwrap().unwrap()).await;
    let (stats, mut found) = (ReadStats::default(), Vec::new());
    for (g, group) in block.groups().iter().enumerate() {
        for run in &group.runs {
            assert!(block.lines_of(g, run, &stats).await.unwrap().is_none(), "nobody has read it yet");
            let kept = block.lines_of(g, run, &stats).await.unwrap().unwrap();
            let with_word = (0..kept.timestamps_ns().len())
                .filter(|&i| kept.line(i).contains("refused"))
                .collect::<Vec<_>>();
            assert!(!with_word.is_empty() && kept.rows_with("refused") == with_word);
            assert!(kept.rows_with("refusedGET").is_empty(), "it would reach over the end of a line");
            for (i, &timestamp_ns) in kept.timestamps_ns().iter().enumerate() {
                let metadata = kept.metadata(i).map(|(k, v)| (k.to_owned(), v.to_owned())).collect();
                let line = Line { stream: 0, timestamp_ns, text: kept.line(i).to_owned(), metadata };
                found.push((block.labels(run.stream).unwrap().clone(), line));
            }
        }
    }
    found.sort();
    assert!(found == all(&block).await);
}

#[tokio::test]
async fn what_is_looked_for_is_found_and_little_else_is_read() {
    let mut lines = lines(9, 36_000);
    // Random characters would make templates for every page.
    lines.rows.retain(|l| l.text.is_ascii());
    let files = write_log_block(&lines, &LogBlockOptions::default()).unwrap().unwrap();
    let block = open(&files).await;
    let stats = ReadStats::default();
    let pages: usize = block.groups().iter().map(|g| (g.rows as usize).div_ceil(8 << 10)).sum();
    let mut r = Random(3);
    let id = lines.rows.iter().find_map(|l| l.text.split_once("trace_id\":\"")).unwrap().1[..32].to_owned();
    let mut needles = vec![
        id,
        "rareword42".to_owned(),
        "refused".into(),
        "word4".into(),
        "12ms".into(),
        "GET /a/7".into(),
        "{x}".into(),
    ];
    // Any piece of any line.
    for _ in 0..30 {
        let text = &lines.rows[r.below(lines.rows.len() as u64) as usize].text;
        let chars: Vec<char> = text.chars().collect();
        if chars.len() > 2 {
            let from = r.below(chars.len() as u64 - 1) as usize;
            let to = from + 1 + r.below((chars.len() - from) as u64) as usize;
            needles.push(chars[from..to.min(chars.len())].iter().collect());
        }
    }
    for (n, needle) in needles.iter().enumerate() {
        let candidates = block.candidates(&LogSearch::new([needle.as_str()]), &stats).await.unwrap();
        let wanted = lines.rows.iter().filter(|l| l.text.contains(needle.as_str())).count();
        assert_eq!(
            count(&block, &candidates, |text| text.contains(needle.as_str())).await,
            wanted,
            "{needle:?}"
        );
        if n == 0 {
            // The index names row groups.
            assert!(candidates.pages() <= 4, "{} of {pages} pages for an id", candidates.pages());
        }
    }
}

/// Alternative strings, and case-insensitive ones.
#[tokio::test]
async fn one_of_several_texts_is_found_in_any_case() {
    let mut lines = lines(5, 20_000);
    lines.rows.retain(|l| l.text.is_ascii());
    let files = write_log_block(&lines, &LogBlockOptions::default()).unwrap().unwrap();
    let (block, stats, mut r) = (open(&files).await, ReadStats::default(), Random(8));
    let mut piece = || loop {
        let text = &lines.rows[r.below(lines.rows.len() as u64) as usize].text;
        let from = r.below(text.len() as u64) as usize;
        let piece = &text[from..(from + 3 + r.below(9) as usize).min(text.len())];
        if piece.len() > 2 {
            return piece.to_owned();
        }
    };
    let mut searches: Vec<AnyText> = (0..24)
        .map(|i| {
            let mut texts: Vec<String> = (0..1 + i / 2 % 3).map(|_| piece()).collect();
            let ignores_case = i % 2 == 0;
            if ignores_case {
                texts.iter_mut().for_each(|text| text.make_ascii_lowercase());
            }
            AnyText { texts, ignores_case, is_unwanted: i % 4 > 1 }
        })
        .collect();
    let texts = vec!["refused".into(), "no such text".into()];
    searches.push(AnyText { texts, ignores_case: true, is_unwanted: false });
    for search in searches {
        let has = |text: &str| {
            let text = if search.ignores_case { text.to_ascii_lowercase() } else { text.to_owned() };
            search.texts.iter().any(|t| text.contains(t.as_str())) != search.is_unwanted
        };
        let candidates = block.candidates(&LogSearch::new([search.clone()]), &stats).await.unwrap();
        let found = count(&block, &candidates, has).await;
        assert_eq!(found, lines.rows.iter().filter(|l| has(&l.text)).count(), "{search:?}");
    }
}

/// A string that ends with a space ends after a value, so only values with that suffix are searched.
#[tokio::test]
async fn a_text_over_the_end_of_a_value_is_looked_for_where_values_end_so() {
    let mut lines = lines(4, 100_000);
    for (i, row) in lines.rows.iter_mut().enumerate() {
        let name: String = (0..6).map(|d| char::from(b'a' + (((i * 7919) >> (d * 3)) & 7) as u8)).collect();
        let name = if i == 40 { "zebra" } else { &name };
        row.text = format!("table {name} took {} ms", i % 1000);
    }
    let files = write_log_block(&lines, &LogBlockOptions::default()).unwrap().unwrap();
    let (block, stats) = (open(&files).await, ReadStats::default());
    for (needle, pages, wanted) in [
        ("zebra ", 4, 1),
        ("le zebra took", 4, 1),
        ("ebra took 40 m", 4, 1),
        ("zebr ", 0, 0),
        ("table ebra", 0, 0),
    ] {
        let candidates = block.candidates(&LogSearch::new([needle]), &stats).await.unwrap();
        assert!(candidates.pages() <= pages, "{needle:?}: {}", candidates.pages());
        let mut found = 0;
        for (g, group) in block.groups().iter().enumerate() {
            let whole = 0..group.rows;
            let needs = LogNeeds { text: true, ..LogNeeds::default() };
            let read = block.read(g, std::slice::from_ref(&whole), Some(&candidates), needs, &stats);
            found += read.await.unwrap().map_or(0, |rows| rows.positions(&whole).count());
        }
        assert_eq!(found, wanted, "{needle:?}");
    }
}

/// A search assumes that no value begins within a word.
#[tokio::test]
async fn a_word_that_goes_on_behind_a_time_or_a_version_is_found() {
    let texts = [
        "2023-11-14T22:13:20.123+0000abc12 x",
        "2023-11-14 22:13:20.123456789a7b8 x",
        "GET / HTTP/1.1abc9d8 x",
        "level=info time=2023-11-14T22:13:20Zq7w8 x",
        "I1114 22:13:20.123456z9y8 1 main.go:42] x",
        "took 12ms34 of 5d6e7 x",
    ];
    let mut lines = lines(4, 3000);
    lines.rows.truncate(texts.len() * 8);
    for (i, row) in lines.rows.iter_mut().enumerate() {
        row.text = texts[i % texts.len()].to_owned();
    }
    let files = write_log_block(&lines, &LogBlockOptions::default()).unwrap().unwrap();
    let (block, stats) = (open(&files).await, ReadStats::default());
    let whole = 0..block.groups()[0].rows;
    let needs = LogNeeds { text: true, ..LogNeeds::default() };
    for text in texts {
        for (from, to) in (0..text.len()).flat_map(|from| (from + 1..=text.len()).map(move |to| (from, to))) {
            let needle = &text[from..to];
            let candidates = block.candidates(&LogSearch::new([needle]), &stats).await.unwrap();
            let read = block.read(0, std::slice::from_ref(&whole), Some(&candidates), needs, &stats);
            let (mut found, mut line) = (0, String::new());
            if let Some(rows) = read.await.unwrap() {
                for i in rows.positions(&whole) {
                    found += usize::from(rows.matches(i, &candidates).unwrap_or_else(|| {
                        rows.line(i, &mut line);
                        line.contains(needle)
                    }));
                }
            }
            assert_eq!(found, lines.rows.iter().filter(|l| l.text.contains(needle)).count(), "{needle:?}");
        }
    }
}

/// Strings longer than any value are found across every possible split.
#[tokio::test]
async fn a_very_long_word_is_found_in_every_part() {
    let mut lines = lines(4, 3000);
    lines.rows.truncate(64);
    let long: String = (0..9000u32).map(|i| char::from(b'a' + (i * i / 7 % 26) as u8)).collect();
    let texts =
        [format!("GET /{long} done"), format!("x={long}"), format!("/{long}7"), format!("\"{long} 5\"")];
    for (i, row) in lines.rows.iter_mut().enumerate() {
        row.text = texts[i % texts.len()].clone();
    }
    let files = write_log_block(&lines, &LogBlockOptions::default()).unwrap().unwrap();
    let (block, stats) = (open(&files).await, ReadStats::default());
    for at in [0, 2000, 2040, 2044, 2046, 4090, 8000] {
        let needle = &long[at..at + 40];
        let candidates = block.candidates(&LogSearch::new([needle]), &stats).await.unwrap();
        assert!(candidates.has_any(0, &block.groups()[0].runs), "{at}");
        let whole = 0..block.groups()[0].rows;
        let needs = LogNeeds { text: true, ..LogNeeds::default() };
        let read = block.read(0, std::slice::from_ref(&whole), Some(&candidates), needs, &stats);
        let rows = read.await.unwrap().unwrap();
        let found = rows.positions(&whole).filter(|&i| rows.matches(i, &candidates) != Some(false)).count();
        assert_eq!(found, block.groups()[0].rows as usize, "{at}");
    }
}

/// A number with leading zeros is found even if the same number also occurs without them.
#[tokio::test]
async fn a_number_is_found_as_it_is_written() {
    let mut lines = lines(4, 3000);
    lines.rows.truncate(2000);
    for (i, row) in lines.rows.iter_mut().enumerate() {
        row.text = if i % 2 == 0 { "took 7 of 9 steps" } else { "part 007 of 9 steps" }.to_owned();
    }
    let files = write_log_block(&lines, &LogBlockOptions::default()).unwrap().unwrap();
    let (block, stats) = (open(&files).await, ReadStats::default());
    let candidates = block.candidates(&LogSearch::new(["007"]), &stats).await.unwrap();
    let (mut found, mut text) = (0, String::new());
    for (g, group) in block.groups().iter().enumerate() {
        let (whole, needs) = (0..group.rows, LogNeeds { text: true, ..LogNeeds::default() });
        let read =
            block.read(g, std::slice::from_ref(&whole), Some(&candidates), needs, &stats).await.unwrap();
        let Some(rows) = read else { continue };
        for i in rows.positions(&whole) {
            rows.line(i, &mut text);
            found += usize::from(text.contains("007"));
        }
    }
    assert!(found > 0);
    assert_eq!(found, lines.rows.iter().filter(|l| l.text.contains("007")).count());
}

/// Runs `lines.sql` in DuckDB, in a directory with only the block.
#[sextant_testkit::needs(python = "duckdb")]
#[tokio::test]
async fn the_statement_in_the_block_gives_every_line_back() {
    let mut lines = lines(5, 23_000);
    // DuckDB strings cannot contain this character.
    lines.rows.retain(|l| !l.text.contains('\0'));
    for (i, row) in lines.rows.iter_mut().enumerate().filter(|(i, _)| i % 3 == 0) {
        let uuid = format!("{i:08x}-16cd-43dd-8448-eb211c80319c");
        let own = [("Pod", "007"), ("a'\"%41+ü", "{0}"), ("n", &i.to_string()), ("uuid", &uuid)];
        row.metadata.extend(own.map(|(name, value)| (name.to_owned(), value.to_owned())));
        row.metadata.push((format!("rare\x1f{}", i % 1000), format!("\x1e{i}\x1d#\x1f")));
        row.metadata.sort();
    }
    // The merge copies the row group of format 3.
    let mut blocks = Vec::new();
    for (rows, format) in lines.rows.chunks(18_000).zip([LogFormat::V3, LogFormat::V4]) {
        let part = Lines { streams: lines.streams.clone(), rows: rows.to_vec() };
        let options = LogBlockOptions { format, ..LogBlockOptions::default() };
        blocks.push(open(&write_log_block(&part, &options).unwrap().unwrap()).await);
    }
    let files = merge_log_blocks(&Vec::from_iter(&blocks), 1, None).await.unwrap().unwrap();
    let dir = tempfile::tempdir().unwrap();
    for (name, bytes) in &files.objects {
        std::fs::write(dir.path().join(name), bytes).unwrap();
    }
    let mut rows = Vec::new();
    for (labels, line) in expected(&lines) {
        let labels: serde_json::Map<_, _> = labels.iter().map(|(n, v)| (n.to_owned(), v.into())).collect();
        rows.push((labels, line.timestamp_ns, line.text, line.metadata));
    }
    std::fs::write(dir.path().join("expected.json"), serde_json::to_vec(&rows).unwrap()).unwrap();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/read_log_block.py");
    let output = Command::new("python3").arg(script).arg(dir.path()).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}\n{}", String::from_utf8_lossy(&output.stderr));
}

#[tokio::test]
async fn a_retention_rule_finds_a_field_with_escaped_letters() {
    let rules = Condition::from(Matcher::equal("__row__.audit", "yes"));
    for text in [r#"{"audit":"\u0079es"}"#, r#"{"\u0061udit":"yes"}"#] {
        let rows = vec![Line { stream: 0, timestamp_ns: 1, text: text.to_owned(), metadata: Vec::new() }];
        let lines = Lines { streams: vec![Labels::from_pairs([("env", "dev")]).unwrap()], rows };
        let block = open(&write_log_block(&lines, &LogBlockOptions::default()).unwrap().unwrap()).await;
        let reader = block.without_matching(&rules, 1, &|_| true, &ReadStats::default()).await.unwrap();
        assert!(all(&reader).await.is_empty(), "{text}");
    }
}

#[tokio::test]
async fn a_retention_rule_tests_only_the_lines_that_nothing_else_decides() {
    let line = |n: i64| Line {
        stream: 0,
        timestamp_ns: n * 1_000_000,
        text: format!(
            r#"{{"app":"{}","level":"info","user":{{"id":{n}}}}}"#,
            if n == 9 { "late" } else { "shop" }
        ),
        metadata: vec![("http.route".to_owned(), "/pay".to_owned())],
    };
    let streams = vec![Labels::from_pairs([("env", "dev"), ("team.name", "a")]).unwrap()];
    let lines = Lines { streams, rows: (1..=10).map(line).collect() };
    let block = open(&write_log_block(&lines, &LogBlockOptions::default()).unwrap().unwrap()).await;
    for (name, value, end_ms, is_tested, left) in [
        ("app", "shop", 0, false, 10),
        ("env", "prod", 10, false, 10),
        ("app", "noisy", 10, false, 10),
        ("audit.kind", "shop", 10, false, 10),
        // The first read shows that no line has this level.
        ("level", "debug", 10, true, 10),
        ("level", "debug", 10, false, 10),
        // This one does not test the younger lines.
        ("app", "late", 5, true, 10),
        ("app", "late", 10, true, 9),
        ("app", "late", 10, true, 9),
        ("user.id", "7", 10, true, 9),
        ("user_id", "7", 10, true, 9),
        ("http_route", "/pay", 4, true, 6),
        ("team_name", "a", 4, true, 6),
    ] {
        let rules = Condition::from(Matcher::equal(format!("__row__.{name}"), value));
        let reader = block.without_matching(&rules, end_ms, &|_| true, &ReadStats::default()).await.unwrap();
        assert_eq!((reader.has_deletions(), all(&reader).await.len()), (is_tested, left), "{rules:?}");
    }
}
