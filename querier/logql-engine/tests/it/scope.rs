//! A scoped view gives the same results as a view of only the scope's lines.

use std::sync::atomic::Ordering::Relaxed;

use sextant_logql::{Expr, parse_expr, parse_log_expr};
use sextant_logql_engine::{Direction, LinesOptions, LogView, Scan};
use sextant_logql_eval::EvalOptions;
use sextant_model::{Labels, TenantId};
use sextant_promql_eval::EvalContext;

use crate::{
    answers::Answers,
    memory::{Line, Place, placed, view},
};

const RANGE: (i64, i64) = (0, 1_000_000_000);
const STREAMS: [(&str, &[(&str, &str)]); 6] = [
    ("cart", &[("cluster", "eu"), ("namespace", "shop-a")]),
    ("till", &[("k8s_cluster_name", "eu"), ("k8s_namespace_name", "shop-b")]),
    ("vault", &[("cluster", "eu"), ("namespace", "bank"), ("k8s_namespace_name", "shop-a"), ("safe", "1")]),
    ("abroad", &[("cluster", "us"), ("namespace", "shop-a")]),
    ("kubelet", &[("cluster", "eu")]),
    ("laptop", &[]),
];

/// The lines of some streams. The text and the metadata of all claim to be in `eu/shop-a`.
fn lines(streams: &[usize]) -> Vec<Line> {
    let line = |i: usize| {
        let (app, place) = STREAMS[i % STREAMS.len()];
        let labels = Labels::from_pairs(place.iter().copied().chain([("app", app)])).unwrap();
        let text = format!("the {app} answered cluster=eu namespace=shop-a took={i}");
        (labels, 1 + i as i64, text, vec![("namespace".to_owned(), "shop-a".to_owned())])
    };
    (0..108).filter(|i| streams.contains(&(i % STREAMS.len()))).map(line).collect()
}

fn options(direction: Direction) -> LinesOptions {
    LinesOptions { start_ns: RANGE.0, end_ns: RANGE.1, limit: 5, direction, interval_ns: 0, categorize: true }
}

async fn results(view: &LogView) -> Vec<String> {
    let mut out = vec![
        format!("{:?}", view.label_names().await.unwrap()),
        format!("{:?}", view.streams(&[], RANGE).await.unwrap()),
        format!("{:?}", view.stream_labels(&[], RANGE).await.unwrap()),
        format!("{:?}", view.patterns(&[], RANGE, 50, 10).await.unwrap()),
    ];
    let mut stored = 0;
    for bit in (0..32).rev() {
        if view.has_stored_lines(&[], RANGE, stored | 1 << bit).await.unwrap() {
            stored |= 1 << bit;
        }
    }
    out.push(stored.to_string());
    for stages in ["", "|= `vault`", "| namespace=`shop-a`", "| logfmt | took > 50"] {
        let query = format!("{{app=~`.+`}} {stages}");
        for direction in [Direction::Forward, Direction::Backward] {
            let found = view.lines(&parse_log_expr(&query).unwrap(), &options(direction)).await.unwrap();
            out.extend(found.streams.into_iter().flat_map(|(_, lines)| lines).map(|line| line.text));
        }
        for function in ["count_over_time", "bytes_over_time"] {
            let Ok(Expr::Sample(expr)) = parse_expr(&format!("sum({function}({query} [1s]))")) else {
                panic!("{query}")
            };
            let value = view.samples(&expr, &EvalOptions::instant(RANGE.1), &EvalContext::new(1 << 20)).await;
            out.push(format!("{:?}", value.unwrap()));
        }
    }
    out
}

#[tokio::test]
async fn only_stream_labels_decide_and_callers_share_the_caches() {
    let all = [0, 1, 2, 3, 4, 5];
    for place in [Place::Head, Place::Block, Place::Mixed] {
        let source = placed(lines(&all), place).await;
        for (scope, streams) in [
            ("eu/shop-*", &[0, 1][..]),
            ("/", &all),
            ("eu/", &[0, 1, 2, 4]),
            ("us/,/bank", &[2, 3]),
            ("asia/", &[]),
        ] {
            let tenant = TenantId::anonymous().unrestricted().with_scope(scope.parse().unwrap());
            let scoped = LogView::open(&source, &[tenant]).await.unwrap();
            assert_eq!(
                results(&scoped).await,
                results(&view(lines(streams), place).await).await,
                "{scope} {place:?}"
            );
        }
    }
}

fn line(namespace: &str, app: &str, time: i64, text: String) -> Line {
    (Labels::from_pairs([("app", app), ("namespace", namespace)]).unwrap(), time, text, Vec::new())
}

async fn view_of_shop(lines: Vec<Line>, place: Place) -> LogView {
    let tenant = TenantId::anonymous().unrestricted().with_scope("/shop".parse().unwrap());
    LogView::open(&placed(lines, place).await, &[tenant]).await.unwrap()
}

#[tokio::test]
async fn other_streams_do_not_change_patterns() {
    let text = |i: i64| format!("paid by {} today", char::from(b'a' + (i % 26) as u8));
    // Enough names to become a placeholder, and enough other lines for two row groups.
    let own = Vec::from_iter((0..12).map(|i| line("shop", ["b", "c"][i as usize % 2], i * 3000, text(i))));
    let all = (0..36_000).map(|i| line("bank", "a", i, text(i))).chain(own.clone()).collect();
    let patterns = async |view: LogView| view.patterns(&[], RANGE, RANGE.1, 99).await.unwrap();
    let expected = patterns(view(own, Place::Block).await).await;
    assert_eq!((expected.len(), &*expected[0].pattern), (9, "paid by <_> today"));
    assert_eq!(patterns(view_of_shop(all, Place::Block).await).await, expected);
}

#[tokio::test]
async fn a_large_selection_has_the_patterns_of_its_blocks() {
    let (labels, _, text, _) = line("shop", "a", 0, "n 10.0.0.7.".to_owned());
    let lines = (0..250_001).map(|i| (labels.clone(), i, text.clone(), Vec::new())).collect();
    let found = view(lines, Place::Block).await.patterns(&[], RANGE, RANGE.1, 9).await.unwrap();
    assert_eq!((found.len(), &*found[0].pattern, found[0].counts[&0]), (1, "n <_>", 250_001));
}

#[tokio::test]
async fn statistics_and_plans_do_not_tell_which_words_others_log() {
    let observe = async |word: &str| {
        let own = (1..50).map(|i| line("shop", "a", i, format!("took={i}")));
        let other = line("bank", "b", 7, format!("the {word} is open"));
        let view = view_of_shop(own.chain([other]).collect(), Place::Block).await;
        results(&view).await;
        let query = parse_log_expr("{app=`a`} |= `vault`").unwrap();
        let lines = view.scan_lines(&query, &options(Direction::Forward)).await.unwrap();
        let scan = Scan { contains: vec!["vault".into()], ..Scan::new(Vec::new(), RANGE) };
        let rows = view.scan_rows(&scan, false).await.unwrap();
        let counts = [&view.stats.lines, &view.stats.bytes].map(|count| count.load(Relaxed));
        (rows.units(), (counts, lines.to_string(), lines.partitions(), rows.shown_units(), rows.partitions()))
    };
    let (with, without) = (observe("vault").await, observe("door").await);
    assert_eq!((with.0, without.0), (1, 0));
    assert_eq!(with.1, without.1);
}
