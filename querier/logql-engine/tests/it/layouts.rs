//! Results do not depend on the layout of blocks, and a query opens only the blocks of its places.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use object_store::ObjectStoreExt;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use sextant_logql::{Expr, parse_expr, parse_log_expr};
use sextant_logql_engine::{Direction, LinesOptions, LogSource, LogView, Scan};
use sextant_logql_eval::EvalOptions;
use sextant_model::{Labels, TenantId};
use sextant_promql_eval::{EvalContext, QueryResult};
use sextant_storage::{BlockCache, BlockName, LOGS, VerifyDepth, paths};

use crate::{
    answers::Answers,
    memory::{LAYOUT, Line, MERGE, merge, source},
};

const SECOND: i64 = 1_000_000_000;
const END: i64 = 100 * SECOND;
const SELECTORS: [&str; 9] = [
    r#"{cluster="c1"}"#,
    r#"{cluster="c2", namespace="n0"}"#,
    r#"{cluster=~"c0|c3", namespace=~"n1|n2"}"#,
    r#"{cluster=~"c1|", pod=~".+"}"#,
    r#"{cluster!="c1", namespace="n1"}"#,
    r#"{k8s_cluster_name="c1"}"#,
    r#"{cluster="c0", k8s_namespace_name="n2"}"#,
    r#"{namespace="n2"}"#,
    r#"{pod="p1"}"#,
];

/// Lines with few different times, so that flushes have ties and duplicates. A place may have either name, both or none.
fn flush(rng: &mut StdRng) -> Vec<Line> {
    let first = rng.random_range(1..6);
    let line = |_| {
        let mut pairs = vec![("pod", format!("p{}", rng.random_range(0..2)))];
        let parts = [("c", ["cluster", "k8s_cluster_name"]), ("n", ["namespace", "k8s_namespace_name"])];
        for (prefix, [plain, other]) in parts {
            let choices: [&[&str]; 6] = [&[plain], &[plain], &[plain], &[other], &[plain, other], &[]];
            let names = choices.choose(rng).unwrap().iter();
            pairs.extend(names.map(|name| (*name, format!("{prefix}{}", rng.random_range(0..4)))));
        }
        let text = format!("order={} {}", rng.random_range(0..3), ["paid", "lost"].choose(rng).unwrap());
        (Labels::from_pairs(pairs).unwrap(), (first + rng.random_range(0..3)) * SECOND, text, Vec::new())
    };
    distinct((0..1000).map(line).collect())
}

fn distinct(mut lines: Vec<Line>) -> Vec<Line> {
    let mut seen = HashSet::new();
    lines.retain(|line| seen.insert(line.clone()));
    lines
}

async fn cold(source: &LogSource) -> LogView {
    let source = LogSource { cache: BlockCache::new(32 << 20), ..source.clone() };
    LogView::open(&source, &[TenantId::anonymous().unrestricted()]).await.unwrap()
}

async fn check(view: &LogView, selector: &str, all: &[Line]) {
    let expr = parse_log_expr(selector).unwrap();
    let is_selected =
        |line: &&Line| expr.matchers.iter().all(|m| m.matches(line.0.get(&m.name).unwrap_or("")));
    let selected = Vec::from_iter(all.iter().filter(is_selected));
    let mut expected = BTreeMap::<Labels, Vec<(i64, String)>>::new();
    for (labels, time, text, _) in &selected {
        expected.entry(labels.clone()).or_default().push((*time, text.clone()));
    }
    expected.values_mut().for_each(|lines| lines.sort_by_key(|(time, _)| *time));
    let direction = Direction::Forward;
    let options = LinesOptions {
        start_ns: 0,
        end_ns: END,
        limit: 10_000,
        direction,
        interval_ns: 0,
        categorize: false,
    };
    let found = view.lines(&expr, &options).await.unwrap().streams.into_iter();
    let found =
        found.map(|(labels, lines)| (labels, lines.into_iter().map(|l| (l.timestamp_ns, l.text)).collect()));
    assert!(BTreeMap::from_iter(found) == expected, "{selector}");

    let labels = view.stream_labels(std::slice::from_ref(&expr.matchers), (0, END)).await.unwrap();
    assert!(labels.iter().eq(expected.keys()), "{selector}");

    let Ok(Expr::Sample(count)) = parse_expr(&format!("sum(count_over_time({selector} |= `lost` [100s]))"))
    else {
        panic!()
    };
    let found = view.samples(&count, &EvalOptions::instant(END), &EvalContext::new(1 << 20)).await.unwrap();
    let QueryResult::Vector(found) = found else { panic!() };
    let lost = selected.iter().filter(|line| line.2.contains("lost")).count();
    assert_eq!(found.values.iter().sum::<f64>(), lost as f64, "{selector}");

    // SQL reads rows in this way.
    let (scan, mut rows) =
        (view.scan_rows(&Scan::new(expr.matchers.clone(), (0, END)), true).await.unwrap(), Vec::new());
    for unit in 0..scan.units() {
        let mut cursor = scan.open(unit).await.unwrap();
        while let Some(read) = cursor.as_mut().and_then(|cursor| cursor.read(1000, usize::MAX).unwrap()) {
            for ((stream, time), text) in read.stream.iter().zip(&read.timestamp_ns).zip(read.lines()) {
                rows.push((read.streams[*stream as usize].clone(), *time, text.to_owned(), Vec::new()));
            }
        }
    }
    rows.sort();
    assert!(rows.iter().eq(BTreeSet::from_iter(selected)), "{selector}");
}

#[tokio::test]
async fn mixed_layouts_read_like_their_lines() {
    for seed in 0..sextant_testkit::cases(3, 20) {
        let mut rng = StdRng::seed_from_u64(seed);
        let flushes = Vec::from_iter((0..9).map(|_| flush(&mut rng)));
        let source =
            source(&Vec::from_iter(flushes[..8].iter().map(Vec::as_slice)), &flushes[8], false).await;
        // The last flush stays as it is. Later blocks come first, so that the positions of the others hold.
        merge(&source, 4..7, LAYOUT, rng.random_range(2..40) << 10).await;
        merge(&source, 2..4, MERGE, u64::MAX).await;
        merge(&source, 0..2, LAYOUT, rng.random_range(2..40) << 10).await;
        let (view, all) = (cold(&source).await, distinct(flushes.concat()));
        for selector in SELECTORS {
            check(&view, selector, &all).await;
        }
    }
}

#[tokio::test]
async fn a_namespace_opens_one_of_the_blocks_of_its_window() {
    let mut rng = StdRng::seed_from_u64(1);
    let flushes = Vec::from_iter((0..4).map(|_| flush(&mut rng)));
    let source = source(&Vec::from_iter(flushes.iter().map(Vec::as_slice)), &[], false).await;
    merge(&source, 0..4, LAYOUT, 12 << 10).await;
    let (all, mut requests) = (distinct(flushes.concat()), Vec::new());
    for selector in [r#"{pod="p1"}"#, r#"{cluster="c2", namespace="n0"}"#] {
        let view = cold(&source).await;
        check(&view, selector, &all).await;
        requests.push(view.stats.storage().requests);
    }
    let blocks = cold(&source).await.blocks() as u64;
    assert!(blocks > 3 && requests[1] * blocks <= requests[0], "{requests:?} of {blocks} blocks");
}

#[tokio::test]
async fn a_lost_range_of_places_costs_no_row() {
    let (lines, tenant) = (flush(&mut StdRng::seed_from_u64(2)), TenantId::anonymous().unrestricted());
    let source = source(&[&lines], &[], false).await;
    merge(&source, 0..1, LAYOUT, 8 << 10).await;
    let block = source.manifests.refresh(&tenant).await.unwrap().blocks[0].clone();
    let range = block.objects.keys().find(|name| name.starts_with("places-")).unwrap();
    let path = paths::object(&tenant, LOGS, block.id, range);
    source.store.delete(&path).await.unwrap();
    let name = BlockName::of_path(path.as_ref()).unwrap();
    let damaged = source.manifests.verify_block(&name, &block, VerifyDepth::Sizes).await.unwrap().unwrap();
    assert_eq!(damaged.lost_rows(), 0);
    source.manifests.drop_damaged(&damaged).await.unwrap();
    check(&cold(&source).await, r#"{pod=~".+"}"#, &lines).await;
}
