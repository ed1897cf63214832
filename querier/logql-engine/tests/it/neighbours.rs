//! What one place, a short time of all places, and counts over time read of two hours that are laid out.

use std::cmp::Reverse;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_logql::{Expr, parse_expr};
use sextant_logql_engine::{Direction, LinesOptions, LogSource};
use sextant_logql_eval::EvalOptions;
use sextant_model::{Labels, Matcher, TenantId};
use sextant_promql_eval::{EvalContext, QueryResult};
use sextant_storage_compaction::JobKind;

use crate::{
    answers::Answers,
    cold_bytes::{cold, opening_bytes},
    memory::{LAYOUT, Line, MERGE, merge, source},
};

const MINUTE: i64 = 60_000_000_000;
const END: i64 = 120 * MINUTE;
const LIMIT: usize = 1000;
/// The average pod writes ten lines a minute.
const POD_LINES: f64 = 1200.0;
const CLUSTER_VOLUMES: [f64; 10] = [1.0, 0.5, 4.0, 0.1, 1.0, 0.2, 2.0, 0.3, 0.7, 0.2];
const WORKLOAD_VOLUMES: [f64; 8] = [1.0, 4.0, 0.1, 0.2, 1.5, 0.2, 0.5, 0.5];
const ALL: &str = r#"{pod=~".+"}"#;

/// The lines of 40 pods. Each program has its own messages and keys.
fn cluster(number: usize) -> Vec<Line> {
    let (mut rng, mut lines) = (StdRng::seed_from_u64(number as u64), Vec::new());
    for (workload, volume) in WORKLOAD_VOLUMES.into_iter().enumerate() {
        let program = rng.random_range(0..100);
        let key =
            |n: usize| String::from_iter([program / 10, program % 10, n].map(|n| char::from(b'a' + n as u8)));
        let keys = [0, 1].map(key);
        for pod in 0..5 {
            let labels = Labels::from_pairs([
                ("cluster", format!("c{number}")),
                ("namespace", format!("n{}", workload % 4)),
                ("workload", format!("w{workload}")),
                ("pod", format!("p{number}-{workload}-{pod}")),
            ]);
            let labels = labels.unwrap();
            for _ in 0..(POD_LINES * volume * CLUSTER_VOLUMES[number]) as usize {
                let (id, user, [took, name]) = (rng.random::<u128>(), rng.random_range(0..50), &keys);
                let text = match rng.random_range(0..20) {
                    0 => format!("error {name}=u{user} id={id:032x}"),
                    _ => format!("paid {took}={} {name}=u{user} id={id:032x}", id % 900),
                };
                lines.push((labels.clone(), rng.random_range(1..END), text, Vec::new()));
            }
        }
    }
    lines
}

/// Four flushes, compacted by one job.
async fn stored(lines: &mut [Line], kind: JobKind) -> LogSource {
    lines.sort_by_key(|line| line.1);
    let source = source(&Vec::from_iter(lines.chunks(lines.len().div_ceil(4))), &[], false).await;
    merge(&source, 0..4, kind, 96 << 20).await;
    source
}

fn selected<'a>(lines: &'a [Line], matchers: &'a [Matcher]) -> impl Iterator<Item = &'a Line> {
    lines.iter().filter(|line| matchers.iter().all(|m| m.matches(line.0.get(&m.name).unwrap_or(""))))
}

/// Checks the last lines before `end_ns`, and returns the bytes that they took.
async fn last_lines(source: &LogSource, lines: &[Line], selector: &str, end_ns: i64) -> u64 {
    let Ok(Expr::Log(expr)) = parse_expr(selector) else { panic!("{selector}") };
    let (view, direction) = (cold(source, 256 << 20).await, Direction::Backward);
    let options =
        LinesOptions { start_ns: 0, end_ns, limit: LIMIT, direction, interval_ns: 0, categorize: false };
    let found = Box::pin(view.lines(&expr, &options)).await.unwrap();
    let mut found = Vec::from_iter(found.streams.iter().flat_map(|(_, lines)| lines));
    found.sort_by_key(|line| Reverse(line.timestamp_ns));
    let before =
        Vec::from_iter(selected(&lines[..lines.partition_point(|line| line.1 < end_ns)], &expr.matchers));
    let expected = before.iter().rev().take(LIMIT).map(|line| &line.2);
    assert!(found.iter().map(|line| &line.text).eq(expected), "{selector}");
    view.stats.storage().bytes_fetched
}

/// Checks the counts of the lines with `text` in consecutive windows of minutes, and returns the bytes that they took.
async fn counts(
    source: &LogSource,
    lines: &[Line],
    selector: &str,
    text: &str,
    window: i64,
    ends: [i64; 2],
) -> u64 {
    let filter = if text.is_empty() { String::new() } else { format!("|= `{text}`") };
    let query = format!("sum(count_over_time({selector} {filter} [{window}m]))");
    let (Ok(Expr::Sample(expr)), Ok(Expr::Log(streams))) = (parse_expr(&query), parse_expr(selector)) else {
        panic!("{query}")
    };
    let (view, options) = (
        cold(source, 256 << 20).await,
        EvalOptions::range(ends[0] * MINUTE, ends[1] * MINUTE, window * MINUTE),
    );
    let found = Box::pin(view.samples(&expr, &options, &EvalContext::new(1 << 20))).await;
    let QueryResult::Matrix(found) = found.unwrap() else { panic!("{query}") };
    for (at, end) in (ends[0]..=ends[1]).step_by(window as usize).enumerate() {
        let [from, to] =
            [end - window, end].map(|minute| lines.partition_point(|line| line.1 <= minute * MINUTE));
        let expected = selected(&lines[from..to], &streams.matchers).filter(|line| line.2.contains(text));
        assert_eq!(found.row(0).values[at], expected.count() as f64, "{query} at {end}");
    }
    view.stats.storage().bytes_fetched
}

/// The bytes of a pod's last lines, a namespace's errors and a cluster's count.
async fn of_places(source: &LogSource, lines: &[Line]) -> [u64; 3] {
    [
        last_lines(source, lines, r#"{pod="p0-0-0"}"#, END).await,
        counts(source, lines, r#"{cluster="c0", namespace="n0"}"#, "error", 120, [120, 120]).await,
        counts(source, lines, r#"{cluster="c0"}"#, "", 120, [120, 120]).await,
    ]
}

#[tokio::test]
async fn neither_one_place_nor_a_short_time_reads_the_whole_window() {
    let mut own = cluster(0);
    let alone = of_places(&stored(&mut own, MERGE).await, &own).await;
    let mut lines = Vec::from_iter((0..CLUSTER_VOLUMES.len()).flat_map(cluster));
    let source = stored(&mut lines, LAYOUT).await;
    let among = of_places(&source, &lines).await;

    let manifest = source.manifests.refresh(&TenantId::anonymous()).await.unwrap();
    let stored: u64 = manifest.blocks.iter().map(|block| block.bytes()).sum();
    let short = [
        last_lines(&source, &lines, ALL, END).await,
        last_lines(&source, &lines, ALL, 43 * MINUTE).await,
        counts(&source, &lines, ALL, "error", 5, [43, 43]).await,
    ];
    let opening = opening_bytes(&source).await;
    let by_time = [
        counts(&source, &lines, ALL, "", 60, [60, 120]).await,
        counts(&source, &lines, ALL, "", 5, [5, 120]).await,
    ];
    assert!(among.iter().zip(alone).all(|(among, alone)| *among <= 3 * alone), "{among:?} and {alone:?}");
    assert!(short.iter().all(|bytes| *bytes < stored / 3), "{short:?} of {stored}");
    assert_eq!(by_time, [opening; 2]);
}
