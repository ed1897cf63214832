//! Blocks with so many streams that their stream table is read by row group.

use std::collections::BTreeSet;

use sextant_logql::{Expr, parse_expr, parse_log_expr};
use sextant_logql_engine::{Direction, LinesOptions, LogView};
use sextant_logql_eval::EvalOptions;
use sextant_model::Labels;
use sextant_promql_eval::{EvalContext, QueryResult};

use crate::{
    answers::Answers,
    cold_bytes::cold,
    memory::{Line, source},
};

const SECOND: i64 = 1_000_000_000;
const MINUTE: i64 = 60 * SECOND;
const MINUTES: i64 = 5;
const PODS: i64 = 20_000;

/// Each line with the number of its pod, in order of time. Most pods write one line, and a few are busy enough for counts by minute.
fn pod_lines() -> Vec<(i64, Line)> {
    let mut all = Vec::new();
    for pod in 0..PODS {
        let mut pairs = vec![("app", format!("a{}", pod % 7)), ("pod", format!("p{pod}"))];
        if pod % 5000 != 0 {
            pairs.push(("zone", "eu".to_owned()));
        }
        let labels = Labels::from_pairs(pairs).unwrap();
        let count = if pod % 1000 == 0 { 1000 } else { 1 };
        for number in 0..count {
            let time =
                1 + (number * MINUTES * MINUTE / count + pod * 7 * SECOND + pod) % (MINUTES * MINUTE - 1);
            all.push((pod, (labels.clone(), time, format!("pod={pod} n={number}"), Vec::new())));
        }
    }
    all.sort_by_key(|(_, line)| line.1);
    all
}

async fn texts(view: &LogView, selector: &str) -> Vec<String> {
    let options = LinesOptions {
        start_ns: 0,
        end_ns: MINUTES * MINUTE,
        limit: 100_000,
        direction: Direction::Forward,
        interval_ns: 0,
        categorize: false,
    };
    let found = Box::pin(view.lines(&parse_log_expr(selector).unwrap(), &options)).await.unwrap();
    let mut texts = Vec::new();
    for (_, lines) in &found.streams {
        texts.extend(lines.iter().map(|line| line.text.clone()));
    }
    texts
}

#[tokio::test]
async fn a_selector_has_the_lines_and_counts_of_its_streams_in_any_row_group() {
    let selectors: [(&str, fn(i64) -> bool); 7] = [
        (r#"{pod="p4321"}"#, |pod| pod == 4321),
        (r#"{app="a1", pod="p13000"}"#, |pod| pod == 13_000),
        (r#"{pod=~"p3000|p17|p19000|none"}"#, |pod| [3000, 17, 19_000].contains(&pod)),
        (r#"{pod=~"p1.000"}"#, |pod| pod >= 10_000 && pod % 1000 == 0),
        (r#"{app="a3", pod!="p3"}"#, |pod| pod % 7 == 3 && pod != 3),
        (r#"{app=~".+", zone=""}"#, |pod| pod % 5000 == 0),
        (r#"{app=~"a1|a2", zone=~"|us"}"#, |pod| [1, 2].contains(&(pod % 7)) && pod % 5000 == 0),
    ];
    let all = pod_lines();
    let lines = Vec::from_iter(all.iter().map(|(_, line)| line.clone()));
    // The two blocks share rows, and number their streams differently.
    let overlapping = vec![&lines[..22_000], &lines[18_000..]];
    for (blocks, is_merged) in [(vec![&lines[..]], false), (overlapping.clone(), false), (overlapping, true)]
    {
        let view = cold(&source(&blocks, &[], is_merged).await, 32 << 20).await;
        for (selector, is_selected) in selectors {
            let own = Vec::from_iter(all.iter().filter(|(pod, _)| is_selected(*pod)).map(|(_, line)| line));
            let found = texts(&view, selector).await;
            assert_eq!(found.len(), own.len(), "{selector}");
            assert!(BTreeSet::from_iter(&found) == own.iter().map(|line| &line.2).collect(), "{selector}");

            let query = format!("sum(count_over_time({selector} [1m]))");
            let Ok(Expr::Sample(expr)) = parse_expr(&query) else { panic!("{query}") };
            let options = EvalOptions::range(MINUTE, MINUTES * MINUTE, MINUTE);
            let found = Box::pin(view.samples(&expr, &options, &EvalContext::new(1 << 20))).await;
            let QueryResult::Matrix(found) = found.unwrap() else { panic!("{query}") };
            for at in 0..MINUTES as usize {
                let count = own.iter().filter(|line| (line.1 - 1) / MINUTE == at as i64).count();
                let value = found.row(0).get(at).map(|_| found.row(0).values[at]);
                assert_eq!(value.unwrap_or(0.0), count as f64, "{query} in minute {at}");
            }

            let query = format!("sum by (app, zone) (count_over_time({selector} |= `n=` [{MINUTES}m]))");
            let Ok(Expr::Sample(expr)) = parse_expr(&query) else { panic!("{query}") };
            let (options, context) = (EvalOptions::instant(MINUTES * MINUTE), EvalContext::new(1 << 20));
            let QueryResult::Vector(found) = Box::pin(view.samples(&expr, &options, &context)).await.unwrap()
            else {
                panic!("{query}")
            };
            let mut groups = Vec::from_iter(own.iter().map(|line| (line.0.get("app"), line.0.get("zone"))));
            groups.sort_unstable();
            let mut expected = Vec::from_iter(groups.chunk_by(|a, b| a == b).map(<[_]>::len));
            let mut found = Vec::from_iter(found.values.iter().map(|count| *count as usize));
            expected.sort_unstable();
            found.sort_unstable();
            assert_eq!(found, expected, "{query}");
        }
    }
}

#[tokio::test]
async fn a_block_stays_open_although_its_streams_would_outgrow_the_cache() {
    let lines = Vec::from_iter(pod_lines().into_iter().map(|(_, line)| line));
    // The streams and runs take 2.5 MB, and the cache has 1.5 MB for open blocks.
    let view = cold(&source(&[&lines[..]], &[], false).await, 4 << 20).await;
    // The second read fetches more columns, to cache the lines.
    for _ in 0..2 {
        assert_eq!(texts(&view, r#"{pod="p4321"}"#).await, ["pod=4321 n=0"]);
    }
    let fetched = view.stats.storage().bytes_fetched;
    assert_eq!(texts(&view, r#"{app="a2", pod="p4321"}"#).await, ["pod=4321 n=0"]);
    assert!(texts(&view, r#"{pod="gone"}"#).await.is_empty());
    assert_eq!(view.stats.storage().bytes_fetched, fetched);
}
