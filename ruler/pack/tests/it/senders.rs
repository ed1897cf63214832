//! The series that each convention has for a pod's requests.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use crate::world::World;

#[derive(Clone, Copy)]
pub struct Convention {
    pub name: &'static str,
    /// Empty if the histogram's count is used.
    pub count: &'static str,
    pub duration: &'static str,
    pub units_per_second: f64,
    /// Empty for a summary, and [`NATIVE`] for a native histogram.
    pub bounds: &'static str,
    /// `NS`, `APP` and `POD` stand for names. The workload is `APP-server`, and `APP` is its Service and its service name.
    pub labels: &'static str,
    /// The labels of successes and of failures.
    pub outcomes: [&'static str; 2],
}

pub const NATIVE: &str = "native";
const SPAN_OUTCOMES: [&str; 2] = ["status_code='STATUS_CODE_UNSET'", "status_code='STATUS_CODE_ERROR'"];
const STATUS: [&str; 2] = ["status='200'", "status='503'"];
const MILLISECONDS: &str = "100 250 500 1000 2500 1.8e+06";

pub const SPANS: Convention = Convention {
    name: "spans",
    count: "traces_spanmetrics_calls_total",
    duration: "traces_spanmetrics_latency",
    units_per_second: 1.0,
    bounds: "0.128 0.256 0.512 1.024 2.048",
    labels: "cluster='eu', namespace='NS', service='APP', workload='APP-server', span_kind='SPAN_KIND_SERVER'",
    outcomes: SPAN_OUTCOMES,
};
pub const COLLECTOR: Convention = Convention {
    name: "collector",
    count: "traces_span_metrics_calls_total",
    duration: "traces_span_metrics_duration_milliseconds",
    labels: "k8s_cluster_name='eu', k8s_namespace_name='NS', service_name='APP-server', span_kind='SPAN_KIND_SERVER', instance='POD'",
    outcomes: SPAN_OUTCOMES,
    ..ISTIO
};
pub const ISTIO: Convention = Convention {
    name: "istio",
    count: "istio_requests_total",
    duration: "istio_request_duration_milliseconds",
    units_per_second: 1e3,
    bounds: MILLISECONDS,
    labels: "cluster='eu', namespace='NS', pod='POD', reporter='destination', destination_workload_namespace='NS', destination_workload='APP-server'",
    outcomes: ["response_code='200'", "response_code='503'"],
};
/// As the caller's proxy reports it if it cannot name the workload.
pub const ISTIO_CALLER: Convention = Convention {
    name: "istio-caller",
    labels: "cluster='eu', instance='to-POD', reporter='source', source_cluster='one', destination_cluster='unknown', source_workload_namespace='web', \
             destination_workload_namespace='unknown', destination_workload='unknown', destination_service='APP.NS.svc.cluster.local'",
    ..ISTIO
};
pub const MICROMETER: Convention = Convention {
    name: "micrometer",
    count: "",
    duration: "http_server_requests_seconds",
    units_per_second: 1.0,
    bounds: "",
    labels: "cluster='eu', namespace='NS', pod='POD', job='pods', application='APP', uri='/'",
    outcomes: STATUS,
};
pub const OPENTELEMETRY: Convention = Convention {
    name: "opentelemetry",
    duration: "http_server_request_duration_seconds",
    bounds: "0.1 0.25 0.5 1 2.5",
    labels: "cluster='eu', job='NS/APP', instance='POD'",
    outcomes: [
        "http_response_status_code='404', error_type='404'",
        "http_response_status_code='500', error_type='500'",
    ],
    ..MICROMETER
};
pub const NGINX: Convention = Convention {
    name: "nginx",
    duration: "nginx_ingress_controller_request_duration_seconds",
    labels: "cluster='eu', namespace='ingress', service='controller', instance='to-POD', ingress='shop', exported_namespace='NS', exported_service='APP'",
    outcomes: STATUS,
    ..OPENTELEMETRY
};
pub const OWN_ROW: &str =
    "[{name: own, side: service, duration: own_microseconds, unit: microseconds, failures: ['{ok=\"no\"}']}]";

pub const CONVENTIONS: [Convention; 11] = [
    SPANS,
    COLLECTOR,
    ISTIO,
    ISTIO_CALLER,
    MICROMETER,
    OPENTELEMETRY,
    NGINX,
    Convention {
        name: "linkerd",
        count: "response_total",
        duration: "response_latency_ms",
        labels: "cluster='eu', namespace='NS', pod='POD', direction='inbound', target_port='80'",
        outcomes: ["classification='success'", "classification='failure'"],
        ..ISTIO
    },
    Convention {
        name: "native",
        duration: "rpc_server_duration_milliseconds",
        units_per_second: 1e3,
        bounds: NATIVE,
        labels: "cluster='eu', k8s_namespace_name='NS', k8s_pod_name='POD', job='APP', instance='POD'",
        outcomes: ["rpc_grpc_status_code='5'", "rpc_grpc_status_code='14'"],
        ..MICROMETER
    },
    Convention {
        name: "sdk-caller",
        duration: "http_client_request_duration_seconds",
        labels: "cluster='eu', namespace='NS', job='front', instance='to-POD', server_address='APP:8080'",
        ..OPENTELEMETRY
    },
    Convention {
        name: "own",
        duration: "own_microseconds",
        units_per_second: 1e6,
        bounds: "100000 250000 500000 1e+06 2.5e+06",
        outcomes: ["ok='yes'", "ok='no'"],
        ..MICROMETER
    },
];

/// What a pod serves in one second.
#[derive(Clone, Copy)]
pub struct Second {
    pub successes: f64,
    pub failures: f64,
    pub latency: f64,
}

pub const HEALTHY: Second = Second { successes: 10.0, failures: 0.0, latency: 0.11 };

pub struct Pod<'a> {
    pub namespace: &'a str,
    pub app: &'a str,
    pub suffix: &'a str,
    pub life: Range<i64>,
    /// The first scrape, and the seconds between them.
    pub scrapes: (i64, usize),
    pub traffic: &'a dyn Fn(i64) -> Second,
}

impl Pod<'_> {
    /// Only Kubernetes knows whose it is.
    fn name(&self) -> String {
        format!("{}.{}.{}", self.namespace, self.app, self.suffix)
    }

    /// Adds what Kubernetes and an SDK say about it.
    pub fn describe(&self, world: &World) {
        let (namespace, app, pod) = (self.namespace, self.app, self.name());
        for series in [
            format!(
                "sextant:pod_workload:info{{cluster='eu', namespace='{namespace}', pod='{pod}', workload='{app}-server'}}"
            ),
            format!(
                "kube_endpointslice_endpoints{{cluster='eu', namespace='{namespace}', endpointslice='{app}-x7k2p', targetref_kind='Pod', targetref_name='{pod}'}}"
            ),
            format!("kube_service_info{{cluster='eu', namespace='{namespace}', service='{app}'}}"),
            format!(
                "target_info{{cluster='eu', job='{namespace}/{app}', instance='{pod}', k8s_namespace_name='{namespace}', k8s_pod_name='{pod}'}}"
            ),
        ] {
            let alive = (self.life.start - 10..self.life.end).step_by(60).map(|second| (second, Some(1.0)));
            world.add(&series, alive.chain([(self.life.end, None)]));
        }
    }

    /// Each counter appears with its first request, except Sextant's own. Returns the successes and failures that were scraped.
    pub fn send(&self, world: &World, convention: &Convention) -> [f64; 2] {
        let Convention { count, duration, units_per_second: units, bounds, .. } = *convention;
        let labels = convention
            .labels
            .replace("NS", self.namespace)
            .replace("APP", self.app)
            .replace("POD", &self.name());
        let is_own = convention.name == "spans";
        [0, 1].map(|outcome| {
            let own = if is_own { format!(", span_name='{}'", self.suffix) } else { String::new() };
            let labels = format!("{labels}, {}{own}", convention.outcomes[outcome]);
            let mut series = BTreeMap::<String, Vec<_>>::new();
            // The requests so far, by the bits of their duration.
            let (mut served, mut counted_until) = (BTreeMap::<u64, f64>::new(), self.life.start);
            let (first, interval) = if is_own { (self.life.start, 10) } else { self.scrapes };
            for time in (first..self.life.end).step_by(interval) {
                for second in (counted_until..time).map(self.traffic) {
                    *served.entry((second.latency * units).to_bits()).or_default() +=
                        [second.successes, second.failures][outcome];
                }
                counted_until = time;
                let sum = |weight: &dyn Fn(f64) -> f64| {
                    served.iter().map(|(bits, n)| n * weight(f64::from_bits(*bits))).sum::<f64>()
                };
                let (total, spent) = (sum(&|_| 1.0), sum(&|latency| latency));
                if total == 0.0 && !is_own {
                    continue;
                }
                if bounds == NATIVE {
                    let index_of = |latency: f64| (8.0 * latency.log2()).ceil() as i32;
                    let indexes = served.keys().map(|bits| index_of(f64::from_bits(*bits)));
                    let (offset, last) = (indexes.clone().min().unwrap_or(0), indexes.max().unwrap_or(0));
                    let buckets = (offset..=last)
                        .map(|index| sum(&|latency| f64::from(index_of(latency) == index)).abs().to_string());
                    let buckets = Vec::from_iter(buckets).join(" ");
                    let (total, spent) = (total.abs(), spent.abs());
                    let text = format!(
                        "{{{{schema:3 count:{total} sum:{spent} offset:{offset} buckets:[{buckets}]}}}}"
                    );
                    world.add_histogram(&format!("{{'{duration}', {labels}}}"), time, &text);
                    continue;
                }
                let mut add = |name: String, value: f64| {
                    series.entry(name).or_default().push((time, Some(value.abs())))
                };
                for name in BTreeSet::from([count, &format!("{duration}_count")])
                    .into_iter()
                    .filter(|name| !name.is_empty())
                {
                    add(format!("{{'{name}', {labels}}}"), total);
                }
                add(format!("{{'{duration}_sum', {labels}}}"), spent);
                for bound in bounds.split_whitespace().chain(["+Inf"]).filter(|_| !bounds.is_empty()) {
                    let limit: f64 = bound.parse().unwrap();
                    add(
                        format!("{{'{duration}_bucket', {labels}, le='{bound}'}}"),
                        sum(&|latency| f64::from(latency <= limit)),
                    );
                }
            }
            series.into_iter().for_each(|(name, samples)| {
                world.add(&name, samples.into_iter().chain([(self.life.end, None)]))
            });
            served.values().sum()
        })
    }
}
