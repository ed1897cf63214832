//! Log queries, streams and patterns.

use sextant_logql::parse_log_expr;
use sextant_logql_engine::{Direction, LinesOptions};
use sextant_model::Labels;

use crate::{
    answers::Answers,
    memory::{Line, Place, view},
};

const SECOND: i64 = 1_000_000_000;

fn lines() -> Vec<Line> {
    let labels = |app: &str| Labels::from_pairs([("app", app), ("namespace", "n")]).unwrap();
    let line = |i: i64| {
        let app = if i % 3 == 0 { "web" } else { "db" };
        let text = format!("level={} took {i}ms id=req{i}", if i % 10 == 0 { "error" } else { "info" });
        (labels(app), i * SECOND, text, vec![("pod".to_owned(), format!("p-{}", i % 2))])
    };
    (0..500).map(line).collect()
}

async fn found(place: Place, query: &str, options: LinesOptions) -> Vec<(i64, String, String)> {
    let view = view(lines(), place).await;
    let found = view.lines(&parse_log_expr(query).unwrap(), &options).await.unwrap();
    let mut all: Vec<_> = found
        .streams
        .iter()
        .flat_map(|(labels, lines)| {
            lines.iter().map(move |l| (l.timestamp_ns / SECOND, labels.to_string(), l.text.clone()))
        })
        .collect();
    assert_eq!(all.len(), found.count);
    all.sort();
    all
}

fn options(limit: usize, direction: Direction) -> LinesOptions {
    LinesOptions { start_ns: 0, end_ns: 400 * SECOND, limit, direction, interval_ns: 0, categorize: false }
}

#[tokio::test]
async fn the_newest_or_the_oldest_lines_are_found_wherever_they_lie() {
    for place in [Place::Head, Place::Block, Place::Mixed, Place::LaidOut] {
        let newest = found(place, r#"{app=~".+"} |= "error""#, options(3, Direction::Backward)).await;
        assert_eq!(newest.iter().map(|l| l.0).collect::<Vec<_>>(), [370, 380, 390], "{place:?}");
        assert_eq!(newest[2].2, "level=error took 390ms id=req390");
        assert_eq!(newest[2].1, r#"{app="web", namespace="n", pod="p-0"}"#);
        let oldest =
            found(place, r#"{app="db"} | logfmt | level="error""#, options(2, Direction::Forward)).await;
        assert_eq!(oldest.iter().map(|l| l.0).collect::<Vec<_>>(), [10, 20], "{place:?}");
        let one = found(place, r#"{app=~".+"} |= "req123""#, options(100, Direction::Backward)).await;
        assert_eq!(one.iter().map(|l| l.0).collect::<Vec<_>>(), [123], "{place:?}");
        assert_eq!(found(place, r#"{app=~".+"} |= "req450""#, options(100, Direction::Backward)).await, []);
        let all =
            found(place, r#"{app=~".+"} | pod="p-1" | drop pod"#, options(1000, Direction::Backward)).await;
        assert_eq!(all.len(), 200, "{place:?}");
    }
}

#[tokio::test]
async fn labels_are_told_apart_and_near_lines_left_out_on_request() {
    let view = view(lines(), Place::Mixed).await;
    let expr = parse_log_expr(r#"{app="web"} | logfmt"#).unwrap();
    let asked =
        LinesOptions { categorize: true, interval_ns: 60 * SECOND, ..options(100, Direction::Forward) };
    let found = view.lines(&expr, &asked).await.unwrap();
    let [(labels, lines)] = &found.streams[..] else { panic!("{found:?}") };
    assert_eq!(labels.to_string(), r#"{app="web", namespace="n"}"#);
    assert_eq!(
        lines.iter().map(|l| l.timestamp_ns / SECOND).collect::<Vec<_>>(),
        [0, 60, 120, 180, 240, 300, 360]
    );
    assert_eq!(lines[1].metadata, [("pod".to_owned(), "p-0".to_owned())]);
    assert_eq!(lines[1].parsed[0], ("id".to_owned(), "req60".to_owned()));
}

#[tokio::test]
async fn streams_and_patterns_are_counted() {
    for place in [Place::Head, Place::Block, Place::Mixed, Place::LaidOut] {
        let view = view(lines(), place).await;
        let streams = view.streams(&[], (0, 500 * SECOND)).await.unwrap();
        let rows: Vec<_> = streams.iter().map(|s| (s.labels.get("app").unwrap(), s.rows)).collect();
        assert_eq!(rows, [("db", 333), ("web", 167)], "{place:?}");
        let patterns = view.patterns(&[], (0, 500 * SECOND), 100 * SECOND, 10).await.unwrap();
        let total: u64 = patterns.iter().flat_map(|p| p.counts.values()).sum();
        assert_eq!((total, patterns[0].counts.len()), (500, 5), "{place:?}: {patterns:?}");
        assert!(patterns[0].pattern.contains("took <_>ms"), "{patterns:?}");
        for (stages, expected) in [
            ("| logfmt", 500),
            ("|~ `(?i)ERROR`", 50),
            ("!= `error` | pod=`p-0`", 200),
            ("| logfmt | level=`error` | app=`web`", 17),
            ("|= `absent`", 0),
        ] {
            let expr = parse_log_expr(&format!("{{namespace=`n`}} {stages}")).unwrap();
            let patterns = view.filtered_patterns(&expr, (0, 500 * SECOND), SECOND, 10).await.unwrap();
            let total: u64 = patterns.iter().flat_map(|p| p.counts.values()).sum();
            assert_eq!(total, expected, "{place:?}: {stages}");
        }
    }
}

#[tokio::test]
async fn stream_labels_come_from_the_index_even_if_the_range_cuts_a_block() {
    let list = async |from: i64, to: i64| {
        let view = view(lines(), Place::Block).await;
        let found = view.stream_labels(&[], (from * SECOND, to * SECOND)).await.unwrap();
        let apps: Vec<&str> = found.iter().filter_map(|labels| labels.get("app")).collect();
        (apps.join(" "), view.stats.storage())
    };
    let whole = list(0, 500).await;
    assert_eq!(whole.0, "db web");
    assert_eq!(list(0, 250).await, whole);
    assert_eq!(list(251, 600).await, whole);
    // Only the timestamps show that `web` has no line in between.
    let between = list(301, 302).await;
    assert!(between.0 == "db" && between.1 != whole.1, "{between:?}");
}

#[tokio::test]
async fn each_pattern_selects_its_lines() {
    let texts = [
        "unknown lease 10.0.0.#.",
        "at Cart.<init>(Cart.java:#)",
        r#"{"user":"","n":#}"#,
        "id=# next=",
        "open /a/#/b/",
    ];
    for (text, place) in texts.iter().flat_map(|text| [(text, Place::Head), (text, Place::Block)]) {
        let line =
            |(labels, t, ..): Line| (labels, t, text.replace('#', &(t / SECOND).to_string()), Vec::new());
        let view = view(lines().into_iter().take(20).map(line).collect(), place).await;
        let patterns = view.patterns(&[], (0, 500 * SECOND), SECOND, 10).await.unwrap();
        let query = format!("{{namespace=\"n\"}} |> `{}`", patterns[0].pattern);
        let found =
            view.lines(&parse_log_expr(&query).unwrap(), &options(100, Direction::Forward)).await.unwrap();
        assert_eq!((patterns.len(), found.count), (1, 20), "{place:?}: {query}");
    }
}
