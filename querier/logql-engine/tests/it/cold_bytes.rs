//! The bytes that log queries fetch with empty caches.

use std::sync::Arc;

use sextant_logql::{Expr, parse_expr, parse_log_expr};
use sextant_logql_engine::{Direction, LinesOptions, LogSource, LogView};
use sextant_logql_eval::EvalOptions;
use sextant_model::{Labels, TenantId};
use sextant_promql_eval::{EvalContext, QueryMemory, QueryResult};
use sextant_storage::BlockCache;

use crate::{
    answers::Answers,
    memory::{Line, source},
};

const SECOND: i64 = 1_000_000_000;
const MINUTE: i64 = 60 * SECOND;

fn id(seed: i64) -> u128 {
    (0..3).fold(seed as u128 + 1, |n, _| {
        n.wrapping_mul(0x2360_ed05_1fc6_5da4_4385_df64_9fcc_f645).rotate_left(61)
    })
}

pub async fn cold(source: &LogSource, cache_bytes: usize) -> LogView {
    let source = LogSource { cache: BlockCache::new(cache_bytes), ..source.clone() };
    let view = LogView::open(&source, &[TenantId::anonymous().unrestricted()]).await.unwrap();
    view.with_memory(Arc::new(QueryMemory::default().charge()))
}

pub async fn opening_bytes(source: &LogSource) -> u64 {
    let view = cold(source, 0).await;
    view.label_names().await.unwrap();
    view.stats.storage().bytes_fetched
}

#[tokio::test]
async fn counts_of_whole_minutes_are_exact_and_read_no_lines() {
    let streams = ["a", "b", "c"].map(|app| Labels::from_pairs([("app", app)]).unwrap());
    // Lines lie on the minute and a nanosecond to either side, before and after 1970, and there is a pause.
    let line = |i: i64| -> Line {
        let [stream, jitter, width] = [3, 30, 60].map(|shift| (id(i) >> shift) as usize % 3);
        let time = (i / 20 - 300 + if i > 9000 { 200 } else { 0 }) * SECOND + jitter as i64 - 1;
        (streams[stream].clone(), time, format!("n={i} {}", "x".repeat(width)), Vec::new())
    };
    let all = Vec::from_iter((0..20_000).map(line));
    // A merge copies the first block and rewrites the second.
    let (first, second) = all.split_at(17_000);
    for (blocks, is_merged) in
        [(vec![&all[..]], false), (vec![first, second], true), (vec![first, &all[15_000..]], false)]
    {
        let (source, is_one_block) = (source(&blocks, &[], is_merged).await, is_merged || blocks.len() == 1);
        let opening = opening_bytes(&source).await;
        for (shift, window, step) in
            [(0, 60, 60), (-1, 60, 60), (0, 180, 120), (1, 60, 60), (0, 90, 60), (0, 10, 120)]
        {
            for function in ["count", "bytes"] {
                let query = format!(r#"sum({function}_over_time({{app=~"a|c"}} [{window}s]))"#);
                let Ok(Expr::Sample(expr)) = parse_expr(&query) else { panic!("{query}") };
                let (view, start) = (cold(&source, 0).await, shift - 2 * MINUTE);
                let options = EvalOptions::range(start, start + 16 * MINUTE, step * SECOND);
                let found = Box::pin(view.samples(&expr, &options, &EvalContext::new(1 << 20))).await;
                let QueryResult::Matrix(found) = found.unwrap() else { panic!("{query}") };
                for at in 0..=(16 * 60 / step) as usize {
                    let end = start + at as i64 * step * SECOND;
                    let within =
                        all.iter().filter(|l| end - window * SECOND < l.1 && l.1 <= end && l.0 != streams[1]);
                    let expected = within.map(|l| if function == "count" { 1.0 } else { l.2.len() as f64 });
                    let value = found.row(0).get(at).map(|_| found.row(0).values[at]);
                    assert_eq!(value, expected.reduce(|a, b| a + b), "{query} at {end}");
                }
                let is_indexed = is_one_block && shift <= 0 && window % 60 == 0;
                assert_eq!(view.stats.storage().bytes_fetched == opening, is_indexed, "{query} + {shift}");
            }
        }
    }
}

#[tokio::test]
async fn the_last_lines_and_an_id_take_one_row_group_of_a_large_block() {
    const GROUPS: i64 = 7;
    const LINES: i64 = GROUPS * 30_000;
    let labels = Labels::from_pairs([("app", "a")]).unwrap();
    let text = |i| format!("a={:032x} b={:032x} c={:032x}", id(3 * i), id(3 * i + 1), id(3 * i + 2));
    let all = Vec::from_iter((0..LINES).map(|i| (labels.clone(), i, text(i), Vec::new())));
    let source = source(&Vec::from_iter(all.chunks(30_000)), &[], true).await;
    let opening = opening_bytes(&source).await;
    assert!(opening < 100_000, "{opening}");
    let by_id = format!(r#"{{app="a"}} |= "{:032x}""#, id(3 * 50_000));
    for (query, expected) in [(r#"{app="a"}"#, LINES - 100..LINES), (&by_id, 50_000..50_001)] {
        let (view, direction) = (cold(&source, 32 << 20).await, Direction::Backward);
        let options = LinesOptions {
            start_ns: 0,
            end_ns: LINES,
            limit: 100,
            direction,
            interval_ns: 0,
            categorize: false,
        };
        let found = Box::pin(view.lines(&parse_log_expr(query).unwrap(), &options)).await.unwrap();
        assert!(
            found.streams[0].1.iter().map(|line| line.text.clone()).eq(expected.rev().map(text)),
            "{query}"
        );
        // A row group has 1.44 MB of ids.
        let read = view.stats.storage();
        assert!(read.bytes_fetched < 1_900_000 && read.requests <= 6, "{query}: {read:?}");
    }

    // With one row group in the range, the index would cost more than it can save.
    let ids = Vec::from_iter((50_000..50_020).map(|i| format!("`{:032x}`", id(3 * i))));
    let expr = parse_log_expr(&format!(r#"{{app="a"}} |= {}"#, ids.join(" or "))).unwrap();
    let (view, direction) = (cold(&source, 32 << 20).await, Direction::Backward);
    let options = LinesOptions {
        start_ns: 30_000,
        end_ns: 60_000,
        limit: 100,
        direction,
        interval_ns: 0,
        categorize: false,
    };
    assert_eq!(Box::pin(view.lines(&expr, &options)).await.unwrap().count, 20);
    assert!(view.stats.storage().bytes_fetched < 1_700_000, "{:?}", view.stats.storage());
}
