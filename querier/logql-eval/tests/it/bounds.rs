//! Limits, memory usage and adversarial queries.

use sextant_logql::{Expr, MAX_DEPTH, SampleExpr, parse_expr};
use sextant_logql_eval::{EvalOptions, Plan, plan};
use sextant_logql_pipeline::LabelUse;
use sextant_model::Labels;
use sextant_promql_eval::{EvalContext, EvalError, QueryResult};

const SECOND: i64 = 1_000_000_000;

fn parsed(query: &str) -> SampleExpr {
    match parse_expr(query) {
        Ok(Expr::Sample(expr)) => expr,
        other => panic!("{query}: {other:?}"),
    }
}

fn planned(query: &str, options: &EvalOptions) -> Plan {
    plan(&parsed(query), options).unwrap()
}

fn limit_of(error: EvalError) -> &'static str {
    match error {
        EvalError::Limit { limit, .. } => limit,
        other => panic!("{other}"),
    }
}

fn series(i: usize) -> Vec<u8> {
    Labels::from_pairs([("trace_id", format!("{:032x}", i as u128 * 0x9e37_79b9_7f4a_7c15))])
        .unwrap()
        .as_bytes()
        .to_vec()
}

#[test]
fn too_many_series_samples_and_steps_are_errors_that_name_the_limit() {
    let options = EvalOptions { max_series: 10, ..EvalOptions::instant(60 * SECOND) };
    let mut accumulator = planned("count_over_time({a=\"b\"}[1m])", &options).leaves()[0].accumulator();
    (0..10).for_each(|i| _ = accumulator.series(&series(i)).unwrap());
    assert!(accumulator.series(&series(3)).is_ok());
    assert_eq!(limit_of(accumulator.series(&series(10)).unwrap_err()), "max_query_series");

    let options = EvalOptions { max_samples: 100, ..EvalOptions::instant(60 * SECOND) };
    let plan_of_samples = planned("quantile_over_time(0.5, {a=\"b\"} | unwrap v [1m])", &options);
    let leaf = &plan_of_samples.leaves()[0];
    let mut accumulator = leaf.accumulator();
    let slot = accumulator.series(&series(0)).unwrap();
    (0..1_000_000).for_each(|i| accumulator.add(slot, 1 + i, 1.0));
    assert!(accumulator.memory() < 10_000);
    assert_eq!(limit_of(accumulator.series(&series(1)).unwrap_err()), "max_samples");
    assert_eq!(limit_of(leaf.accumulator().merge(accumulator).unwrap_err()), "max_samples");

    // Each series has a value for each step, once there is a result.
    let options = EvalOptions { max_samples: 10_000, ..EvalOptions::range(0, 9999 * SECOND, SECOND) };
    let mut accumulator = planned("count_over_time({a=\"b\"}[1m])", &options).leaves()[0].accumulator();
    assert_eq!(limit_of((0..10).find_map(|i| accumulator.series(&series(i)).err()).unwrap()), "max_samples");

    let error = plan(&parsed("vector(1)"), &EvalOptions::range(0, i64::MAX, SECOND)).unwrap_err();
    assert_eq!(limit_of(error), "max_steps");
}

#[test]
fn times_that_cannot_be_are_errors() {
    let query = parsed("count_over_time({a=\"b\"}[1h] offset 1h)");
    for options in [
        EvalOptions::instant(i64::MIN),
        EvalOptions::range(i64::MIN, i64::MAX, SECOND),
        EvalOptions::range(10 * SECOND, 5 * SECOND, SECOND),
        EvalOptions::range(0, SECOND, -SECOND),
        EvalOptions::range(0, SECOND, 1_500_000),
    ] {
        assert!(plan(&query, &options).is_err(), "{options:?}");
    }
}

#[test]
fn a_million_series_of_one_step_are_cheap() {
    let plan = planned(
        "topk(10, sum by (trace_id) (count_over_time({a=\"b\"} | json [1h])))",
        &EvalOptions::instant(7200 * SECOND),
    );
    assert_eq!(plan.leaves()[0].labels, LabelUse::Only(vec!["trace_id".to_owned()]));
    let mut accumulator = plan.leaves()[0].accumulator();
    const SERIES: usize = 200_000;
    for i in 0..SERIES + 10 {
        let series = accumulator.series(&series(i % SERIES)).unwrap();
        accumulator.add(series, 5000 * SECOND, 1.0);
    }
    assert!(accumulator.memory() / SERIES < 160, "{} bytes a series", accumulator.memory() / SERIES);
    let result = plan.finish(vec![accumulator.finish().unwrap()], &EvalContext::new(1_000_000)).unwrap();
    let QueryResult::Vector(block) = result else { panic!("no vector") };
    assert_eq!(block.values, [2.0; 10]);
}

#[test]
fn readers_of_one_aggregation_share_its_leaf() {
    let options = EvalOptions::range(0, 100 * SECOND, 10 * SECOND);
    let leaves = |query: &str| {
        planned(query, &options).leaves().iter().map(|leaf| leaf.labels.clone()).collect::<Vec<_>>()
    };
    let only = |labels: &[&str]| LabelUse::Only(labels.iter().map(|l| (*l).to_owned()).collect());
    assert_eq!(leaves("sum by (b, a) (rate({x=\"y\"}[1m]))"), [only(&["a", "b"])]);
    assert_eq!(
        leaves("sum by (a) (rate({x=\"y\"}[1m])) / on () sum(count_over_time({x=\"y\"}[1m]))"),
        [only(&["a"])]
    );
    assert_eq!(leaves("sum by (a) (rate({x=\"y\"}[1m])) / rate({x=\"y\"}[1m])"), [LabelUse::All]);
    assert_eq!(leaves("count by (a) (rate({x=\"y\"}[1m]))"), [LabelUse::All]);
    assert_eq!(leaves("absent_over_time({x=\"y\"}[1m]) or sum(rate({x=\"y\"}[2m]))"), [only(&[]), only(&[])]);
    assert_eq!(
        leaves("max by (a) (max_over_time({x=\"y\"} | unwrap v [1m]) by (a, b))"),
        [only(&["a", "b"])]
    );
}

#[test]
fn the_deepest_queries_have_answers() {
    let chain = |depth: usize| "vector(1)".to_owned() + &" + vector(1)".repeat(depth);
    let nested = |depth: usize| "sum(".repeat(depth) + "vector(1)" + &")".repeat(depth);
    for query in [&chain as &dyn Fn(usize) -> String, &nested] {
        let deepest = (1..MAX_DEPTH).rev().map(query).find(|query| parse_expr(query).is_ok()).unwrap();
        let plan = planned(&deepest, &EvalOptions::instant(0));
        let result = plan.finish(vec![], &EvalContext::new(1_000_000)).unwrap();
        assert!(matches!(result, QueryResult::Vector(block) if block.len() == 1));
    }
}

#[test]
fn results_of_another_plan_are_an_error() {
    let plan = planned("count_over_time({a=\"b\"}[1m])", &EvalOptions::instant(0));
    assert!(plan.finish(vec![], &EvalContext::new(1000)).is_err());
    let other = planned("count_over_time({a=\"b\"}[2m])", &EvalOptions::instant(0));
    let mut accumulator = plan.leaves()[0].accumulator();
    assert!(accumulator.merge(other.leaves()[0].accumulator()).is_err());
}
