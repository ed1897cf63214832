//! `span_metrics_dimensions`, and the labels `workload` and `environment`.

use opentelemetry_proto::tonic::trace::v1::span::SpanKind::{Internal, Server};
use sextant_limits::{Limits, TenantLimits};
use sextant_tables::{attributes::Value, spans::PART_FLAGS};

use crate::{
    rounds::{CALLS, sums, with},
    world::{Sent, World, span},
};

async fn count(world: &mut World, dimensions: &str, spans: &[Sent]) {
    let text =
        format!("defaults: {{span_metrics_max_label_sets: 8, span_metrics_dimensions: [{dimensions}]}}");
    world.limits.replace(Limits::from_yaml(&text, &TenantLimits::default()).unwrap());
    world.send(spans);
    world.flush(0).await;
    world.run(&mut world.generator(), 1000).await;
}

#[tokio::test]
async fn totals_keep_their_labels_when_the_setting_changes() {
    let mut world = World::new(2, TenantLimits::default());
    for (round, dimensions) in (1_u128..).zip([
        "",
        "http.status_code, k8s.pod.name",
        "k8s.pod.name, absent",
        "k8s.pod.name, http.status_code",
        "",
    ]) {
        let request = |n: u128| {
            with(span("web/shop/eu/a=b", Server, 10 * round + n, 1, 0), "http.status_code", Value::Int(200))
        };
        count(&mut world, dimensions, &Vec::from_iter((0..10).map(request))).await;
    }
    let expected = [("- -", 20.0), ("200 a=b", 20.0), ("- a=b", 10.0)];
    assert_eq!(world.sum_by(CALLS, &["http_status_code", "k8s_pod_name"]), sums(&expected));
}

#[tokio::test]
async fn dimensions_are_lost_before_any_other_label() {
    let mut world = World::new(1, TenantLimits::default());
    let of_user = |n| with(span("web", Internal, n, 1, 0), "user", Value::Int(n as i64));
    count(&mut world, "user", &Vec::from_iter((1..=50).map(of_user).chain([span("db", Internal, 99, 1, 0)])))
        .await;
    assert_eq!(world.sum_by(CALLS, &["service", "span_name"]), sums(&[("web op", 50.0), ("db op", 1.0)]));
    assert!(world.sum_by(CALLS, &["service", "user"]).len() <= 8);
}

#[tokio::test]
async fn a_late_error_finds_the_dimensions_of_its_span() {
    let mut world = World::new(1, TenantLimits::default());
    let whole = |trace| with(span("job", Internal, trace, 1, 0), "queue", Value::String("q"));
    let mut part = span("job", Internal, 1, 1, 0);
    (part.1.flags, part.1.status.get_or_insert_default().code) = (PART_FLAGS, 2);
    for sent in [whole(1), part, whole(2)] {
        count(&mut world, "queue", &[sent]).await;
    }
    let expected = [("q STATUS_CODE_UNSET", 1.0), ("q STATUS_CODE_ERROR", 1.0)];
    assert_eq!(world.sum_by(CALLS, &["queue", "status_code"]), sums(&expected));
}

#[tokio::test]
async fn the_workload_and_the_environment_are_labels_where_they_tell_services_apart() {
    let senders = [
        "web/shop/eu/web-5d4f8b7c9d-x2x7k/production",
        "api/shop/eu/shop-api-server-5d4f8b7c9d-x2x7k",
        "api/shop/eu/truncatedx2x7k//stated",
        "debug/shop/eu/shell",
        "mail////production",
        "mail////staging",
    ];
    let labels = [
        "web - -",
        "api shop-api-server -",
        "api stated -",
        "debug - -",
        "mail - production",
        "mail - staging",
    ];
    let mut world = World::new(1, TenantLimits::default());
    world.send(&Vec::from_iter(senders.iter().zip(1..).map(|(of, trace)| span(of, Server, trace, 1, 0))));
    world.run(&mut world.generator(), 1000).await;
    for metric in [CALLS, "traces_spanmetrics_latency"] {
        let found = world.sum_by(metric, &["service", "workload", "environment"]);
        assert_eq!(found, sums(&labels.map(|labels| (labels, 1.0))), "{metric}");
    }
}
