//! Prints the cost of adding a line, by function and query shape, and the cost of a series with one line.
//!
//! `cargo run --release -p sextant-logql-eval --example accumulate_bench`

use std::time::Instant;

use sextant_logql::{Expr, parse_expr};
use sextant_logql_eval::{EvalOptions, Plan, plan};
use sextant_model::Labels;
use sextant_promql_eval::EvalContext;

const SECOND: i64 = 1_000_000_000;
const LINES: i64 = 2_000_000;
const SERIES: i64 = 500_000;

fn planned(query: &str, options: &EvalOptions) -> Plan {
    match parse_expr(query) {
        Ok(Expr::Sample(expr)) => plan(&expr, options).expect("a plan"),
        other => panic!("{query}: {other:?}"),
    }
}

fn labels(i: i64) -> Labels {
    let trace_id = format!("{:032x}", (i as u128).wrapping_mul(0x9e37_79b9_7f4a_7c15_1234_5678_9abc_def1));
    Labels::from_pairs([("trace_id", trace_id)]).expect("labels")
}

fn main() {
    let day = EvalOptions::range(86_400 * SECOND, 2 * 86_400 * SECOND, 60 * SECOND);
    let streams: Vec<Labels> = (0..100).map(labels).collect();
    for query in [
        "count_over_time({a=\"b\"}[1m])",
        "count_over_time({a=\"b\"}[12h])",
        "avg_over_time({a=\"b\"} | unwrap v [5m])",
        "max_over_time({a=\"b\"} | unwrap v [90s])",
        "stddev_over_time({a=\"b\"} | unwrap v [5m])",
        "quantile_over_time(0.99, {a=\"b\"} | unwrap v [5m])",
    ] {
        let plan = planned(query, &day);
        let mut accumulator = plan.leaves()[0].accumulator();
        let begun = Instant::now();
        for i in 0..LINES {
            let series = accumulator.series(streams[(i % 100) as usize].as_bytes()).expect("a series");
            accumulator.add(series, 86_400 * SECOND + i * (86_400 * SECOND / LINES), i as f64);
        }
        let added = begun.elapsed();
        let result = accumulator.finish().expect("a result");
        plan.finish(vec![result], &EvalContext::new(100_000_000)).expect("an answer");
        let finished = begun.elapsed() - added;
        println!(
            "{:5.1} ns a line, {finished:9.2?} for the answer: {query}",
            added.as_nanos() as f64 / LINES as f64
        );
    }
    let plan = planned(
        "topk(10, sum by (trace_id) (count_over_time({a=\"b\"}[1h])))",
        &EvalOptions::instant(3600 * SECOND),
    );
    let all: Vec<Labels> = (0..SERIES).map(labels).collect();
    let mut accumulator = plan.leaves()[0].accumulator();
    let begun = Instant::now();
    for labels in &all {
        let series = accumulator.series(labels.as_bytes()).expect("a series");
        accumulator.add(series, SECOND, 1.0);
    }
    let (added, memory) = (begun.elapsed(), accumulator.memory());
    let result = accumulator.finish().expect("a result");
    plan.finish(vec![result], &EvalContext::new(100_000_000)).expect("an answer");
    println!(
        "{:5.1} ns and {} bytes a series, {:9.2?} for the answer: {SERIES} series of one step",
        added.as_nanos() as f64 / SERIES as f64,
        memory / SERIES as usize,
        begun.elapsed() - added
    );
}
