//! A request means the same in every source, and in every form that its names can take.

use std::{collections::BTreeMap, sync::Arc};

use sextant_sources::Table;

use crate::{requests::*, senders::*, world::World};

const SDK: &str = "cluster='eu', namespace='NS', pod='POD', job='APP', instance='POD'";
const PROXY: &str = "cluster='eu', namespace='kube-system', pod='proxy', job='proxy', instance='to-POD'";
/// Labels of successes and of failures, with OTLP's names.
const HTTP: [&str; 2] =
    ["'http.response.status_code'='200'", "'http.response.status_code'='500', 'error.type'='500'"];
const STATUS: [&str; 2] = ["status='200'", "status='503'"];
const RPC: &str = "rpc.server.call.duration";

fn leak(text: String) -> &'static str {
    text.leak()
}

/// The forms that Prometheus documents: whether dots stay, and whether suffixes are added.
fn otlp(
    metric: &str,
    unit: &str,
    labels: &str,
    outcomes: [&str; 2],
    (keeps_dots, has_suffixes): (bool, bool),
) -> Convention {
    let escaped = |text: &str| leak(if keeps_dots { text.to_owned() } else { text.replace('.', "_") });
    let named = |name: &str, suffix: &str| {
        escaped(&if has_suffixes { format!("{name}_{suffix}") } else { name.to_owned() })
    };
    let is_collector = metric.starts_with("traces");
    Convention {
        name: "",
        count: if is_collector { named("traces.span.metrics.calls", "total") } else { "" },
        duration: named(metric, unit),
        units_per_second: if unit == "seconds" { 1.0 } else { 1e3 },
        bounds: "",
        labels: escaped(&format!("{SDK}{labels}")),
        outcomes: outcomes.map(escaped),
    }
}

fn plain(metric: &str, labels: &str, outcomes: [&str; 2]) -> Convention {
    otlp(metric, "seconds", labels, outcomes, (false, true))
}

fn proxy(count: &'static str, labels: &str, outcomes: [&'static str; 2]) -> Convention {
    Convention {
        count,
        duration: "other",
        labels: leak(format!("{PROXY}, {labels}")),
        outcomes,
        ..MICROMETER
    }
}

/// A request every ten seconds, which fails from the onset on.
fn thin(second: i64) -> Second {
    let count = f64::from(second % 10 == 0);
    let is_down = second >= ONSET;
    Second {
        successes: if is_down { 0.0 } else { count },
        failures: if is_down { count } else { 0.0 },
        ..HEALTHY
    }
}

/// Each sender is a namespace, and reports once a minute at another phase.
async fn assert_pages(senders: Vec<Convention>, have_latency: bool) {
    let (world, mut expected) = (Arc::<World>::default(), BTreeMap::new());
    for (number, convention) in (0..).zip(senders) {
        let (namespace, phase) = (format!("team-{number}"), 1 + number * 13 % 60);
        play(&world, &Pod { scrapes: (phase, 60), ..pod(&namespace, "my-api", END, &thin) }, &[convention]);
        expected.insert(format!("{namespace}/my-api-server"), (ONSET + phase, convention));
    }
    world.run(&Table::default(), ONSET - 120..ONSET + 185).await;
    let (fired, latencies) =
        (world.fired(END), world.values("sextant:request_latency_seconds:mean5m", ONSET, NAMES));
    for (key, (first_failure, Convention { count, duration, labels, .. })) in &expected {
        let wait = fired.get(&format!("{key}/ServiceOutage")).map(|time| time - *first_failure as f64);
        assert!(wait.is_some_and(|wait| wait <= 120.0), "{count} {duration} {labels}: {wait:?} {fired:?}");
        if have_latency {
            assert_near(&latencies, key, HEALTHY.latency);
        }
    }
    assert_eq!(fired.len(), expected.len(), "{fired:?}");
}

#[tokio::test]
async fn an_outage_pages_under_every_translation_and_in_either_unit() {
    let span = ", 'span.kind'='SPAN_KIND_SERVER', 'service.name'='APP-server'";
    let metrics = [
        ("http.server.request.duration", "seconds", "", HTTP),
        (
            "http.server.duration",
            "milliseconds",
            "",
            ["'http.status_code'='200'", "'http.status_code'='500'"],
        ),
        (RPC, "seconds", "", ["'rpc.status_code'='OK'", "'rpc.status_code'='UNAVAILABLE'"]),
        (
            "rpc.server.duration",
            "milliseconds",
            "",
            ["'rpc.grpc.status_code'='0'", "'rpc.grpc.status_code'='14'"],
        ),
        ("messaging.process.duration", "seconds", "", ["queue='a'", "'error.type'='Timeout'"]),
        ("http.server.requests", "milliseconds", "", STATUS),
        (
            "traces.span.metrics.duration",
            "milliseconds",
            span,
            ["'status.code'='STATUS_CODE_UNSET'", "'status.code'='STATUS_CODE_ERROR'"],
        ),
    ];
    for form in [(false, true), (false, false), (true, true), (true, false)] {
        let mut senders = Vec::new();
        for (metric, unit, labels, outcomes) in metrics {
            let other = if unit == "seconds" { "milliseconds" } else { "seconds" };
            let units = [unit, other].into_iter().take(if form.1 { 2 } else { 1 });
            senders.extend(units.map(|unit| otlp(metric, unit, labels, outcomes, form)));
        }
        assert_pages(senders, true).await;
    }
}

#[tokio::test]
async fn an_outage_pages_with_any_spelling_of_its_failures() {
    let span = ", span_kind='SPAN_KIND_SERVER', service_name='APP-server'";
    let senders = vec![
        plain(RPC, "", ["rpc_system_name='connectrpc'", "rpc_status_code='unavailable'"]),
        plain(RPC, "", ["rpc_response_status_code='OK'", "rpc_response_status_code='SERVER_ERROR'"]),
        plain(RPC, "", ["rpc_future_code='fine'", "rpc_future_code='broken', error_type='broken'"]),
        plain("traces.span.metrics.duration", span, ["span_name='a'", "otel_status_code='ERROR'"]),
    ];
    assert_pages(senders, true).await;
}

#[tokio::test]
async fn an_outage_pages_behind_every_proxy() {
    let (code, class) =
        (["code='200'", "code='502'"], ["envoy_response_code_class='2'", "envoy_response_code_class='5'"]);
    let traefik = |labels| proxy("traefik_service_requests_total", labels, code);
    let envoy = |name| proxy("envoy_cluster_upstream_rq_xx", &format!("envoy_cluster_name='{name}'"), class);
    let senders = vec![
        traefik("service='NS-APP-80@kubernetes'"),
        traefik("service='traefik-metrics', exported_service='NS-APP-http-web@kubernetes'"),
        traefik("service='NS-APP-0123456789abcdef0123@kubernetescrd'"),
        traefik(
            "service='httproute-NS-front-gw-edge-main-ep-web-0-0123456789abcdef0123-svc-NS-APP-0@kubernetesgateway'",
        ),
        proxy("traefik_router_requests_total", "service='NS-APP-80@kubernetes'", code),
        envoy("httproute/NS/APP/rule/0"),
        envoy("NS_APP_80"),
        envoy("kube_NS_APP_8080"),
        proxy(
            "hubble_http_requests_total",
            "reporter='server', destination_namespace='NS', destination_workload='APP-server'",
            STATUS,
        ),
        proxy(
            "outbound_http_route_request_statuses_total",
            "parent_kind='Service', parent_namespace='NS', parent_name='APP'",
            ["http_status='200'", "error='FAIL_FAST'"],
        ),
    ];
    assert_pages(senders, false).await;
}

#[tokio::test]
async fn an_unknown_outcome_is_no_success_and_overrules_nothing() {
    let (world, down) = (Arc::<World>::default(), during(ONSET..END + 60, DOWN));
    let blind = plain("http.server.request.duration", "", ["part='a'", "part='b'"]);
    let span = ", span_kind='SPAN_KIND_SERVER', service_name='APP'";
    let sampled = |second| Second {
        successes: down(second).successes / 10.0,
        failures: down(second).failures / 10.0,
        ..HEALTHY
    };
    play(&world, &pod("alone", "api", END, &down), &[blind]);
    play(&world, &pod("ingress", "api", END, &down), &[blind, NGINX]);
    play(&world, &pod("callers", "api", END, &down), &[blind, ISTIO_CALLER]);
    play(
        &world,
        &pod("spans", "api", END, &down),
        &[plain("traces.span.metrics.duration", span, blind.outcomes)],
    );
    pod("spans", "api", END, &sampled).send(&world, &SPANS);
    // These label only their failures, of which there are few.
    let few = |_| Second { successes: 99.0, failures: 1.0, ..HEALTHY };
    let connect = plain(RPC, "", ["part='a'", "rpc_status_code='internal'"]);
    play(&world, &pod("connect", "api", END, &few), &[connect]);
    let gated = plain("traces.span.metrics.duration", span, ["part='a'", "otel_status_code='ERROR'"]);
    play(&world, &pod("gate", "unsampled", END, &few), &[gated]);
    // Only one replica has ever failed.
    play(
        &world,
        &pod("replicas", "api", END, &|_| Second { successes: 0.0, failures: 1.0, ..HEALTHY }),
        &[connect],
    );
    play(
        &world,
        &Pod { suffix: "b", ..pod("replicas", "api", END, &|_| Second { successes: 99.0, ..HEALTHY }) },
        &[connect],
    );
    // Their callers end these streams.
    let outcomes = ["part='a'", "response_code='200', grpc_response_status='2', response_flags='DC'"];
    play(&world, &pod("streams", "api", END, &|_| DOWN), &[Convention { outcomes, ..ISTIO }]);
    world.run(&Table::default(), 240..END).await;

    let paged =
        ["callers", "ingress", "spans"].map(|namespace| format!("{namespace}/api-server/ServiceOutage"));
    assert_fired(&world, END, &paged.each_ref().map(|key| (&**key, 120)));
    let shares = world.values("sextant:request_failures:ratio5m", END - 1, &["namespace"]);
    assert!(
        !shares.contains_key("alone") && shares["callers"] > 0.5 && shares["streams"] == 0.0,
        "{shares:?}"
    );
    ["connect", "gate", "replicas"].iter().for_each(|namespace| assert_near(&shares, namespace, 0.01));
}

#[tokio::test]
async fn probes_neither_hide_an_outage_nor_invent_one() {
    let world = Arc::<World>::default();
    let route = |route: &str| plain("http.server.request.duration", &format!(", http_route='{route}'"), HTTP);
    let (probes, unready) =
        (|_| Second { successes: 2.5, ..HEALTHY }, |_| Second { successes: 1.0, failures: 2.0, ..HEALTHY });
    let routes = ["/healthz", "/metrics", "/health/**", "^readyz/$", "/internal/alive"];
    let namespaces = Vec::from_iter((0..routes.len()).map(|number| format!("team-{number}")));
    for (namespace, probed) in namespaces.iter().zip(routes) {
        play(&world, &pod(namespace, "down", END, &thin), &[route("/orders")]);
        pod(namespace, "down", END, &probes).send(&world, &route(probed));
        play(&world, &pod(namespace, "fine", END, &|_| HEALTHY), &[route("/orders")]);
        pod(namespace, "fine", END, &unready).send(&world, &route(probed));
    }
    // An ingress names only the prefix of a path.
    let ingress = Convention { labels: leak(format!("{}, path='/api'", NGINX.labels)), ..NGINX };
    play(&world, &pod("team-4", "behind", END, &thin), &[ingress]);
    for (app, path) in
        [("down", "/internal/alive"), ("fine", "/internal/alive/"), ("down", "/"), ("behind", "/api")]
    {
        let labels = format!("cluster='eu', namespace='team-4', pod='team-4.{app}.a', path='{path}'");
        world.add(
            &format!("kube_pod_probe_path{{{labels}}}"),
            (0..END).step_by(60).map(|second| (second, Some(1.0))),
        );
    }
    // Another workload's probe is an ordinary route here, and so is one that only resembles the usual ones.
    for (app, used) in [("other", "/internal/alive"), ("records", "/health/records")] {
        play(&world, &pod("team-4", app, END, &thin), &[route(used)]);
    }
    // A tenant gets the rules that read a series once it has that series.
    world.add("sextant:workload_probe:info{cluster='other'}", [(0, Some(1.0))]);
    world.run(&Table::default(), 240..ONSET + 150).await;

    let mut paged =
        Vec::from_iter(namespaces.iter().map(|namespace| format!("{namespace}/down-server/ServiceOutage")));
    paged.extend(["behind", "other", "records"].map(|app| format!("team-4/{app}-server/ServiceOutage")));
    paged.sort();
    assert_fired(&world, END, &Vec::from_iter(paged.iter().map(|key| (&**key, 120))));
    let requests = world.values(r#"sextant:requests:rate5m{workload="fine-server"}"#, ONSET, &["namespace"]);
    namespaces.iter().for_each(|namespace| assert_near(&requests, namespace, 10.0));
}

#[tokio::test]
async fn a_process_with_two_metrics_counts_its_requests_once() {
    let (world, form) = (Arc::<World>::default(), (false, true));
    let new = plain("http.server.request.duration", "", HTTP);
    let old = otlp(
        "http.server.duration",
        "milliseconds",
        "",
        ["http_status_code='200'", "http_status_code='500'"],
        form,
    );
    let pairs = [
        ("native", [new, old].map(|one| Convention { bounds: NATIVE, ..one })),
        ("mixed", [Convention { bounds: NATIVE, ..new }, old]),
        ("registries", [MICROMETER, otlp("http.server.requests", "milliseconds", "", STATUS, form)]),
    ];
    for (namespace, conventions) in &pairs {
        play(&world, &pod(namespace, "api", END, &|_| HEALTHY), conventions);
    }
    world.run(&Table::default(), ONSET..ONSET + 1).await;
    let requests = world.values("sextant:requests:rate5m", ONSET, &["namespace"]);
    pairs.iter().for_each(|(namespace, _)| assert_near(&requests, namespace, 10.0));
}

#[tokio::test]
async fn namesakes_in_two_service_namespaces_are_two_services() {
    let world = Arc::<World>::default();
    let sdk = Convention { labels: "job='NS/APP', instance='POD'", ..OPENTELEMETRY };
    let spans =
        Convention { labels: "service='APP', workload='NS:APP', span_kind='SPAN_KIND_SERVER'", ..SPANS };
    for (app, convention) in [("sdk", sdk), ("traced", spans)] {
        pod("busy", app, END, &|_| HEALTHY).send(&world, &convention);
        pod("quiet", app, END, &thin).send(&world, &convention);
    }
    world.run(&Table::default(), 300..ONSET + 150).await;
    assert_fired(&world, END, &[("quiet:sdk/ServiceOutage", 120), ("quiet:traced/ServiceFailing", 120)]);
    let services = world.values("sextant:requests:rate5m", ONSET, &["workload", "service"]);
    assert_eq!(
        Vec::from_iter(services.keys()),
        ["busy:sdk/sdk", "busy:traced/traced", "quiet:sdk/sdk", "quiet:traced/traced"]
    );
}
