//! Every read sees each unexpired row once, in order of arrival, however sources overlap.

use std::{collections::HashSet, sync::Arc};

use sextant_limits::{Limits, TenantLimits};
use sextant_logql::{Expr, parse_expr, parse_log_expr};
use sextant_logql_engine::{Direction, LinesOptions, LogView, Scan, Slice};
use sextant_logql_eval::EvalOptions;
use sextant_model::{Labels, TenantId};
use sextant_promql_eval::{EvalContext, QueryMemory, QueryResult};
use sextant_shard::ROW_ID;

use crate::{
    answers::Answers,
    memory::{Line, source},
};

const SECOND: i64 = 1_000_000_000;
const RANGE: (i64, i64) = (0, 100 * SECOND);

/// Rows with few different times, texts and metadata, one of them from a wrong clock.
fn rows(mut state: u64) -> Vec<Line> {
    let mut below = |n: u64| {
        state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
        (state >> 33) % n
    };
    let first = 1 + below(12);
    let row = |i| {
        let labels = Labels::from_pairs([("app", ["a", "b"][below(2) as usize])]).unwrap();
        let t = if i == 0 { i64::MAX - 1 } else { (first + below(6)) as i64 * SECOND };
        let metadata = [(ROW_ID, "1"), (ROW_ID, "2"), ("user", "p")].get(below(4) as usize);
        let metadata = metadata.map(|(name, value)| (name.to_string(), value.to_string()));
        (
            labels,
            t,
            ["n=1 paid", "n=22 paid", "n=333 lost"][below(3) as usize].to_owned(),
            Vec::from_iter(metadata),
        )
    };
    distinct((0..120).map(row).collect())
}

fn distinct(mut rows: Vec<Line>) -> Vec<Line> {
    let mut seen = HashSet::new();
    rows.retain(|row| seen.insert(row.clone()));
    rows
}

async fn total(view: &LogView, query: &str) -> usize {
    let Expr::Sample(expr) = parse_expr(query).unwrap() else { panic!("{query}") };
    let found =
        view.samples(&expr, &EvalOptions::instant(RANGE.1), &EvalContext::new(1 << 20)).await.unwrap();
    let QueryResult::Vector(block) = found else { panic!("{query}") };
    assert!(block.labels.iter().all(|labels| labels.get(ROW_ID).is_none()));
    block.values.iter().sum::<f64>() as usize
}

async fn check_metrics(slices: &[LogView], expected: &[Line]) {
    let table: [(&str, fn(&Line) -> usize); 7] = [
        ("sum(count_over_time({app=~`.+`}[100s]))", |_| 1),
        ("count_over_time({app=`a`}[100s])", |l| usize::from(l.0.get("app") == Some("a"))),
        ("sum(bytes_over_time({app=~`.+`}[100s]))", |l| l.2.len()),
        ("sum(count_over_time({app=~`.+`} |= `lost` [100s]))", |l| usize::from(l.2.contains("lost"))),
        ("sum(count_over_time({app=~`.+`} | logfmt | n=`22` [100s]))", |l| usize::from(l.2.contains("22"))),
        ("sum(count_over_time({app=~`.+`} | user=`p` [100s]))", |l| l.3.len()),
        ("sum by (__row_id__) (count_over_time({app=~`.+`} | __row_id__=`` [100s]))", |_| 1),
    ];
    for (query, value) in table {
        let mut sum = 0;
        for slice in slices {
            sum += total(slice, query).await;
        }
        assert_eq!(sum, expected.iter().map(value).sum::<usize>(), "{query}");
    }
}

async fn check_rows(view: &LogView, expected: &[Line]) {
    for (direction, limit) in
        [(Direction::Forward, 1000), (Direction::Forward, 30), (Direction::Backward, 30)]
    {
        let options = LinesOptions {
            start_ns: RANGE.0,
            end_ns: RANGE.1,
            limit,
            direction,
            interval_ns: 0,
            categorize: true,
        };
        let mut found = view.lines(&parse_log_expr("{app=`a`}").unwrap(), &options).await.unwrap();
        let found: Vec<Line> = found
            .streams
            .remove(0)
            .1
            .into_iter()
            .map(|l| (l.labels, l.timestamp_ns, l.text, l.metadata))
            .collect();
        let mut wanted: Vec<Line> =
            expected.iter().filter(|l| l.0.get("app") == Some("a")).cloned().collect();
        if direction == Direction::Backward {
            wanted.reverse();
        }
        wanted.truncate(limit);
        assert_eq!(found, wanted);
    }
    let (scan, mut counts) = (view.scan_rows(&Scan::new(Vec::new(), RANGE), true).await.unwrap(), (0, 0));
    for unit in 0..scan.units() {
        let mut cursor = scan.open(unit).await.unwrap();
        while let Some(rows) = cursor.as_mut().and_then(|cursor| cursor.read(7, usize::MAX).unwrap()) {
            assert!(rows.stream.len() <= 7);
            counts = (counts.0 + rows.stream.len(), counts.1 + rows.metadata().flatten().count());
        }
    }
    assert_eq!(counts, (expected.len(), expected.iter().map(|l| l.3.len()).sum()));
    let streams = view.streams(&[], RANGE).await.unwrap();
    assert_eq!(streams.iter().map(|s| s.rows as usize).sum::<usize>(), expected.len());
    let patterns = view.patterns(&[], RANGE, SECOND, 100).await.unwrap();
    assert_eq!(patterns.iter().flat_map(|p| p.counts.values()).sum::<u64>(), expected.len() as u64);
}

#[tokio::test]
async fn overlapping_sources_read_like_their_distinct_rows() {
    let tenant = TenantId::anonymous().unrestricted();
    for seed in 0..6 {
        let sources: Vec<Vec<Line>> = (0..7).map(|i| rows(seed * 10 + i)).collect();
        let blocks: Vec<&[Line]> = sources[..6].iter().map(Vec::as_slice).collect();
        let source = source(&blocks, &sources[6], seed % 2 == 1).await;
        let all = distinct(sources.concat());
        let whole = LogView::open(&source, std::slice::from_ref(&tenant)).await.unwrap();
        let streams = whole.streams(&[], (0, i64::MAX)).await.unwrap();
        assert_eq!(
            streams.iter().map(|s| s.bytes as usize).sum::<usize>(),
            all.iter().map(|l| l.2.len()).sum::<usize>()
        );
        // The short retention comes first: what it caches must not hide duplicates from the long one.
        for (kept_s, of_user_s) in [(93, 93), (100, 100), (90, 100), (93, 95), (97, 100)] {
            let mut text = format!("defaults:\n  log_retention: {kept_s}s\n");
            if of_user_s > kept_s {
                text +=
                    &format!("  log_retention_streams: [{{selector: '{{user=`p`}}', period: {of_user_s}s}}]");
            }
            let limits =
                TenantLimits::clone(Limits::from_yaml(&text, &TenantLimits::default()).unwrap().defaults());
            // Too little to keep all blocks open.
            let memory = QueryMemory::new(200 << 10);
            let limited = |view: LogView| {
                view.with_retention(|_| limits.clone(), RANGE.1).with_memory(Arc::new(memory.charge()))
            };
            let mut expected = all.clone();
            let period_s =
                |l: &Line| if l.3.iter().any(|(name, _)| name == "user") { of_user_s } else { kept_s };
            expected.retain(|l| (RANGE.1 - period_s(l) * SECOND..RANGE.1).contains(&l.1));
            expected.iter_mut().for_each(|l| l.3.retain(|(name, _)| name != ROW_ID));
            expected.sort_by_key(|l| l.1);
            check_rows(&limited(whole.clone()), &expected).await;
            for count in [1, 3] {
                let mut slices = Vec::new();
                for index in 0..count {
                    let shards = source.shards.shards_of(&tenant).collect();
                    let versions = vec![(tenant.clone(), whole.version().unwrap().1, shards)];
                    let view = LogView::open_slice(&source, versions, Slice { index, count });
                    slices.push(limited(view.await.unwrap()));
                }
                check_metrics(&slices, &expected).await;
            }
            assert_eq!(memory.used(), 0);
        }
    }
}
