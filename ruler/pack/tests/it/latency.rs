//! The recorded percentiles, against the latency that was really served.

use std::sync::Arc;

use sextant_sources::Table;

use crate::{senders::*, world::World};

const END: i64 = 420;
/// Just above a bound of the spans' buckets and of the powers of two, where buckets are least exact.
const LATENCY: f64 = 0.27;

#[tokio::test]
async fn a_percentile_comes_from_the_finest_histogram_that_has_the_requests() {
    let twin = Convention { bounds: NATIVE, ..SPANS };
    let native = Convention { bounds: NATIVE, ..OPENTELEMETRY };
    let unbounded = Convention { bounds: " ", ..MICROMETER };
    // The interpolation within the buckets of spans and within round ones.
    let (of_spans, of_round) = (0.256 * 1.95, 0.25 * 1.95);
    let cases: [(&str, &[&[&Convention]], f64); 8] = [
        ("twin", &[&[&SPANS, &twin]], LATENCY),
        ("classic", &[&[&SPANS]], of_spans),
        ("older-agent", &[&[&SPANS, &twin], &[&SPANS]], of_spans),
        ("native", &[&[&native]], LATENCY),
        ("callers", &[&[&ISTIO_CALLER]], of_round),
        ("summary", &[&[&MICROMETER, &NGINX]], of_round),
        ("unbounded", &[&[&unbounded, &NGINX]], of_round),
        ("bounded", &[&[&Convention { bounds: "0.2 0.3", ..MICROMETER }, &NGINX]], 0.295),
    ];
    let (world, traffic) = (Arc::<World>::default(), |_| Second { latency: LATENCY, ..HEALTHY });
    for (namespace, pods, _) in cases {
        for (conventions, suffix) in pods.iter().zip(["a", "b"]) {
            let pod =
                Pod { namespace, app: "api", suffix, life: 0..END + 60, scrapes: (5, 30), traffic: &traffic };
            pod.describe(&world);
            for convention in *conventions {
                pod.send(&world, convention);
            }
        }
    }
    world.run(&Table::default(), END - 240..END + 1).await;

    let of = |query: &str| world.values(query, END, &["namespace"]);
    let p95 = of("sextant:service_latency_seconds:p95_5m");
    let of_successes = of(r#"sextant:service_latency_seconds_by_outcome:p95_5m{outcome="success"}"#);
    let timed = of(r#"sextant:slo_total:rate5m{slo="latency"}"#);
    assert_eq!(Vec::from_iter(of_successes.keys()), ["classic", "older-agent", "twin"]);
    for (namespace, pods, expected) in cases {
        let tolerance = if expected == LATENCY { 0.09 } else { 1e-9 };
        for found in [p95[namespace]].into_iter().chain(of_successes.get(namespace).copied()) {
            assert!((found / expected - 1.0).abs() < tolerance, "{namespace}: {found}");
        }
        assert!((timed[namespace] - 10.0 * pods.len() as f64).abs() < 0.1, "{namespace}: {timed:?}");
    }
}
