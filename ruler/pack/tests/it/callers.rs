//! What the rules add from a service's callers, against the function that the API uses.

use std::sync::Arc;

use sextant_sources::{Outcomes, Table};

use crate::world::World;

const END: i64 = 360;
/// Per second. Each of the seven counters of a service has one of these rates.
const RATES: [f64; 3] = [0.0, 2.0, 9.0];

#[tokio::test]
async fn the_rules_count_the_failures_of_callers_as_the_api_does() {
    let (world, mut expected) = (Arc::<World>::default(), Vec::new());
    for case in (0..RATES.len().pow(7)).step_by(11) {
        let [good, bad, unknown, answered, failed, mistakes, refused] =
            std::array::from_fn(|digit| RATES[case / RATES.len().pow(digit as u32) % RATES.len()]);
        let (mut own, mut calls) = (Outcomes::default(), Outcomes::default());
        own.requests = good + bad + unknown;
        own.failures = bad;
        own.unknown = unknown;
        calls.failures = failed + mistakes + refused;
        calls.requests = answered + calls.failures;
        calls.mistakes = mistakes;
        calls.unreachable = refused;
        let counter = |series: String, rate: f64| {
            world.add(&series, (0..=END).step_by(60).map(|second| (second, Some(rate * second as f64))));
        };
        for (status, rate) in [("UNSET", good), ("ERROR", bad), ("UNKNOWN", unknown)] {
            let labels = format!("span_kind='SPAN_KIND_SERVER', status_code='STATUS_CODE_{status}'");
            counter(
                format!(
                    "traces_spanmetrics_calls_total{{cluster='eu', namespace='n', service='s{case}', {labels}}}"
                ),
                rate,
            );
        }
        for (metric, reason, rate) in [
            ("total", "", calls.requests),
            ("failed_total", "", calls.failures),
            ("errors_total", "404", mistakes),
            ("errors_total", "connection_refused", refused),
        ] {
            let labels =
                format!("server_cluster='eu', server_namespace='n', server='s{case}', reason='{reason}'");
            counter(format!("traces_service_graph_request_{metric}{{{labels}}}"), rate);
        }
        let added = own.unanswered(&calls);
        expected.push(match own.is_unreported(&calls) {
            true => (case, [calls.requests, calls.failures - mistakes]),
            false => (case, [own.requests + added, own.failures + added]),
        });
    }
    world.run(&Table::default(), END..END + 1).await;

    let found = ["requests", "request_failures"]
        .map(|name| world.values(&format!("sextant:{name}:rate5m"), END, &["service"]));
    for (case, expected) in expected {
        let found = found.each_ref().map(|all| all.get(&format!("s{case}")).copied().unwrap_or(0.0));
        assert!(
            (0..2).all(|at| (found[at] - expected[at]).abs() < 1e-6),
            "case {case}: {found:?} is not {expected:?}"
        );
    }
}
