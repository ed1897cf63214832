//! Limits, short ranges and ids in row groups of many places, which all cover the same long time.

use std::{cmp::Reverse, collections::BTreeSet, sync::atomic::Ordering::Relaxed};

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use sextant_logql::{Expr, parse_expr, parse_log_expr};
use sextant_logql_engine::{Direction, LinesOptions, LogSource, LogView};
use sextant_logql_eval::EvalOptions;
use sextant_model::{Labels, TenantId};
use sextant_promql_eval::{EvalContext, QueryResult};
use sextant_storage::BlockCache;

use crate::{
    answers::Answers,
    memory::{LAYOUT, Line, merge, source},
};

const MS: i64 = 1_000_000;
const ALL: &str = r#"{pod=~".+"}"#;
const DIRECTIONS: [Direction; 2] = [Direction::Forward, Direction::Backward];

fn trace_id(number: i64) -> String {
    format!("{:032x}", (number as u128 + 99).wrapping_pow(41) | 1 << 127)
}

/// A line each millisecond. Each place has its own columns, and a trace has four lines in any places.
fn lines(rng: &mut StdRng, count: i64, places: usize) -> Vec<Line> {
    let labels = |pod: usize| {
        Labels::from_pairs([("namespace", format!("n{}", pod / 2)), ("pod", format!("p{pod}"))]).unwrap()
    };
    let streams = Vec::from_iter((0..2 * places).map(labels));
    let line = |i: i64| {
        let pod = rng.random_range(0..streams.len());
        let (key, id) = (char::from(b'a' + (pod / 2) as u8), trace_id(i / 4));
        let text = match rng.random_range(0..3) {
            0 => format!("1970-01-01T00:00:{:02}Z trace={id} {key}={i} lost", i % 60),
            _ => format!("trace={id} {key}={i} paid"),
        };
        let metadata = Vec::from_iter((i % 3 == 0).then(|| (format!("m{key}"), i.to_string())));
        (streams[pod].clone(), i * MS, text, metadata)
    };
    (0..count).map(line).collect()
}

async fn view(source: &LogSource) -> LogView {
    LogView::open(source, &[TenantId::anonymous().unrestricted()]).await.unwrap()
}

/// Compares a query with the lines that have `text`. Returns how many lines it has reconstructed.
async fn check(source: &LogSource, all: &[Line], text: &str, options: LinesOptions) -> u64 {
    let is_wanted =
        |line: &&Line| (options.start_ns..options.end_ns).contains(&line.1) && line.2.contains(text);
    let mut expected = Vec::from_iter(all.iter().filter(is_wanted).cloned());
    if options.direction == Direction::Backward {
        expected.sort_by_key(|line| Reverse(line.1));
    }
    expected.truncate(options.limit);
    let query = if text.is_empty() { ALL.to_owned() } else { format!("{ALL} |= `{text}`") };
    let view = view(source).await;
    let found = view.lines(&parse_log_expr(&query).unwrap(), &options).await.unwrap();
    let lines = found.streams.into_iter().flat_map(|(_, lines)| lines);
    let lines =
        BTreeSet::from_iter(lines.map(|line| (line.labels, line.timestamp_ns, line.text, line.metadata)));
    assert!(found.count == expected.len() && lines == BTreeSet::from_iter(expected), "{query} {options:?}");
    view.stats.lines.load(Relaxed)
}

fn options(start_ns: i64, end_ns: i64, limit: usize, direction: Direction) -> LinesOptions {
    LinesOptions { start_ns, end_ns, limit, direction, interval_ns: 0, categorize: true }
}

#[tokio::test]
async fn results_are_those_of_the_lines_whatever_is_cached() {
    const COUNT: i64 = 26_000;
    let rng = &mut StdRng::seed_from_u64(1);
    let all = lines(rng, COUNT, 6);
    // The first two blocks have two pages each. The third one and the head repeat some of their lines.
    let (first, second): (Vec<_>, Vec<_>) =
        all[..25_000].iter().cloned().partition(|line| line.0.get("namespace") < Some("n3"));
    let repeated = Vec::from_iter(all[..25_000].iter().step_by(9).cloned());
    let source = source(&[&first, &second, &repeated], &all[24_950..], false).await;
    for round in 0..sextant_testkit::cases(40, 400) {
        if round % 4 == 0 {
            source.cache.clear();
        }
        let start = rng.random_range(-2000..COUNT) * MS + rng.random_range(0..2);
        let end = start + [40, 900, 30_000].choose(rng).unwrap() * MS;
        let (limit, direction) = (*[1, 7, 300].choose(rng).unwrap(), *DIRECTIONS.choose(rng).unwrap());
        for text in ["", "", "lost", &trace_id((start / MS).max(0) / 4 + 2)] {
            check(&source, &all, text, options(start, end, limit, direction)).await;
        }
        let Ok(Expr::Sample(count)) = parse_expr(&format!("sum(count_over_time({ALL} |= `lost` [1s]))"))
        else {
            panic!()
        };
        let (at, context) = (EvalOptions::instant(start), EvalContext::new(1 << 20));
        let found = view(&source).await.samples(&count, &at, &context).await;
        let QueryResult::Vector(found) = found.unwrap() else { panic!() };
        let lost = all.iter().filter(|l| start - 1000 * MS < l.1 && l.1 <= start && l.2.contains("lost"));
        assert_eq!(found.values.iter().sum::<f64>(), lost.count() as f64, "{start}");
    }
}

#[tokio::test]
async fn known_times_keep_a_scan_from_reconstructing_lines_beyond_its_limit() {
    let all = lines(&mut StdRng::seed_from_u64(2), 3000, 24);
    let source = source(&Vec::from_iter(all.chunks(1000)), &[], false).await;
    merge(&source, 0..3, LAYOUT, 24 << 10).await;
    assert!(view(&source).await.blocks() > 4);
    for direction in DIRECTIONS {
        let source = LogSource { cache: BlockCache::new(32 << 20), ..source.clone() };
        // The index has the ends of each stream, so the bound is at the tenth stream.
        let (mut in_order, mut streams) = (Vec::from_iter(&all), BTreeSet::new());
        if direction == Direction::Backward {
            in_order.reverse();
        }
        let tenth = in_order.iter().position(|line| streams.insert(&line.0) && streams.len() == 10).unwrap();
        let reconstructed = check(&source, &all, "", options(0, 3000 * MS, 10, direction)).await;
        assert!(reconstructed <= tenth as u64 + 1, "{reconstructed} lines, and the tenth stream at {tenth}");
        let middle = options(1000 * MS, 2000 * MS, 200, direction);
        check(&source, &all, "", middle).await;
        assert_eq!(check(&source, &all, "", middle).await, 200);
    }
}
