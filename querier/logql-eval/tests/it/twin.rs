//! Checks every range function against its definition on random lines. `SEXTANT_TWIN_CASES` sets the number of cases.

use std::collections::BTreeMap;

use sextant_logql::{Expr, parse_expr};
use sextant_logql_eval::{EvalOptions, plan};
use sextant_model::Labels;
use sextant_promql_eval::{Cell, EvalContext};

use crate::engine::Random;

const SECOND: i64 = 1_000_000_000;

/// A line: series, time, value.
type Line = (usize, i64, f64);

/// The value of a window that is not empty, its lines in order of time.
fn defined(function: &str, window: &[(i64, f64)], seconds: f64) -> f64 {
    let values = || window.iter().map(|(_, v)| *v);
    let (count, sum) = (window.len() as f64, values().sum::<f64>());
    let best = |better: fn(f64, f64) -> bool| {
        values().fold(f64::NAN, |best, v| if best.is_nan() || better(v, best) { v } else { best })
    };
    let variance = || values().map(|v| (v - sum / count).powi(2)).sum::<f64>() / count;
    match function {
        "count_over_time" => count,
        "rate" => sum / seconds,
        "sum_over_time" => sum,
        "avg_over_time" => sum / count,
        "min_over_time" => best(|v, best| v < best),
        "max_over_time" => best(|v, best| v > best),
        "first_over_time" => window[0].1,
        "last_over_time" => window[window.len() - 1].1,
        "stdvar_over_time" => variance(),
        "stddev_over_time" => variance().sqrt(),
        "quantile_over_time" => {
            let mut sorted: Vec<f64> = values().collect();
            sorted.sort_by(|a, b| b.is_nan().cmp(&a.is_nan()).then(a.total_cmp(b)));
            let rank = 0.3 * (count - 1.0);
            let (low, high) = (rank.floor() as usize, rank.ceil() as usize);
            sorted[low] * (1.0 - rank.fract()) + sorted[high] * rank.fract()
        }
        other => panic!("{other}"),
    }
}

const FUNCTIONS: &[&str] = &[
    "count_over_time",
    "rate",
    "sum_over_time",
    "avg_over_time",
    "min_over_time",
    "max_over_time",
    "first_over_time",
    "last_over_time",
    "stdvar_over_time",
    "stddev_over_time",
    "quantile_over_time",
];

#[test]
fn windows_are_as_defined() {
    let cases = std::env::var("SEXTANT_TWIN_CASES").ok().and_then(|n| n.parse().ok()).unwrap_or(300);
    for case in 0..cases {
        let mut random = Random::new(case);
        let function = FUNCTIONS[random.below(FUNCTIONS.len())];
        let steps = 1 + random.below(150) as i64;
        let step = (1 + random.below(20) as i64) * SECOND;
        let range = 1 + random.below(if case % 3 == 0 { 20 } else { 900 }) as i64;
        let offset = random.below(40) as i64 - 20;
        let (start, end) = (1000 * SECOND, 1000 * SECOND + (steps - 1) * step + random.below(2) as i64);
        let options =
            if steps == 1 { EvalOptions::instant(start) } else { EvalOptions::range(start, end, step) };
        // Every time once, so that first and last are known; some on the borders of windows.
        let mut times: Vec<i64> = (0..random.below(400))
            .map(|_| {
                (random.below(1000 + (steps * step / SECOND) as usize) as i64) * SECOND
                    + random.below(3) as i64
                    - 1
            })
            .collect();
        times.sort_unstable();
        times.dedup();
        random.shuffle(&mut times);
        let with_nan = case % 5 == 0;
        let lines: Vec<Line> = times
            .into_iter()
            .map(|t| {
                let value = if with_nan && random.below(9) == 0 {
                    f64::NAN
                } else {
                    random.below(100) as f64 / 4.0 - 9.0
                };
                (random.below(3), t, value)
            })
            .collect();
        let (parameter, unwrap) = match function {
            "quantile_over_time" => ("0.3, ", "| unwrap v"),
            "count_over_time" => ("", ""),
            _ => ("", "| unwrap v"),
        };
        let query = format!("{function}({parameter}{{a=\"b\"}} {unwrap} [{range}s] offset {offset}s)");
        check(&query, function, &options, &lines, (range * SECOND, offset * SECOND));
    }
}

fn check(query: &str, function: &str, options: &EvalOptions, lines: &[Line], (range, offset): (i64, i64)) {
    let Ok(Expr::Sample(expr)) = parse_expr(query) else { panic!("{query}") };
    let plan = plan(&expr, options).unwrap();
    let mut accumulator = plan.leaves()[0].accumulator();
    let labels = |series: usize| Labels::from_pairs([("series", series.to_string())]).unwrap();
    for (series, t, v) in lines {
        let series = accumulator.series(labels(*series).as_bytes()).unwrap();
        accumulator.add(series, *t, *v);
    }
    let leaves = vec![accumulator.finish().unwrap()];
    let result = plan.finish(leaves, &EvalContext::new(1_000_000)).unwrap();
    let mut got: BTreeMap<(String, i64), f64> = BTreeMap::new();
    for series in result.series() {
        for (t, cell) in &series.points {
            let Cell::Float(v) = cell else { panic!("a histogram") };
            got.insert((series.labels.to_string(), *t), *v);
        }
    }
    let mut expected = BTreeMap::new();
    let mut at = options.start_ns;
    while at <= options.end_ns {
        let end = at - offset;
        for series in 0..3 {
            let held = lines.iter().filter(|l| l.0 == series && end - range < l.1 && l.1 <= end);
            let mut window: Vec<(i64, f64)> = held.map(|l| (l.1, l.2)).collect();
            window.sort_by_key(|(t, _)| *t);
            if !window.is_empty() {
                let value = defined(function, &window, range as f64 / 1e9);
                expected.insert((labels(series).to_string(), at / 1_000_000), value);
            }
        }
        at += options.step_ns.max(1);
    }
    assert!(got.keys().eq(expected.keys()), "{query} {options:?}: {got:?} instead of {expected:?}");
    for (key, expected) in &expected {
        let got = got[key];
        let same =
            (got.is_nan() && expected.is_nan()) || (got - expected).abs() <= 1e-9 * expected.abs().max(1.0);
        assert!(same, "{query} {options:?} at {key:?}: {got} instead of {expected}");
    }
}
