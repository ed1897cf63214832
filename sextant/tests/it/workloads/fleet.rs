//! Draws workloads, and sends what Kubernetes, meshes and SDKs would say about them.

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};

use super::post;
use crate::binary::{Sextant, remote_write};

const PLACES: [(&str, &str); 3] = [("eu", "shop"), ("eu", "bank"), ("us", "shop")];
const KINDS: [&str; 3] = ["Deployment", "StatefulSet", "DaemonSet"];
/// The requests of each pod in a second.
const RATE: f64 = 5.0;

/// How its requests are counted.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Convention {
    None,
    Spans,
    /// Its service has another name, which only its spans connect to its pods.
    OtherName,
    /// The same, with the label `workload`.
    Labelled,
    /// The same, from an SDK that names no cluster.
    PastTheAgent,
    Istio,
    Micrometer,
    /// Spans under another name, and Micrometer.
    Both,
}

pub const CONVENTIONS: [Convention; 8] = [
    Convention::None,
    Convention::Spans,
    Convention::OtherName,
    Convention::Labelled,
    Convention::PastTheAgent,
    Convention::Istio,
    Convention::Micrometer,
    Convention::Both,
];

#[derive(Debug)]
pub struct Workload {
    pub cluster: &'static str,
    pub namespace: &'static str,
    pub kind: &'static str,
    pub name: String,
    pub pods: usize,
    pub unready: usize,
    convention: Convention,
    failed_share: f64,
    /// The label with which an alert names it, and the alert's severity.
    pub alert: Option<(&'static str, &'static str)>,
}

pub struct Fleet {
    pub workloads: Vec<Workload>,
    /// The time of the last scrape, in seconds.
    pub end: i64,
}

type Series = (Vec<(&'static str, String)>, Vec<(i64, f64)>);

pub fn resource(pairs: &[(&str, &str)]) -> Value {
    let present = pairs.iter().filter(|(_, value)| !value.is_empty());
    json!({"attributes": Value::from_iter(present.map(|(key, value)| json!({"key": key, "value": {"stringValue": value}})))})
}

/// A request of 300 ms.
pub fn span(trace: usize, time: i64, has_failed: bool) -> Value {
    json!({
        "traceId": format!("{trace:032x}"), "spanId": format!("{trace:016x}"), "name": "GET /", "kind": 2,
        "startTimeUnixNano": format!("{time}000000000"), "endTimeUnixNano": format!("{time}300000000"),
        "status": {"code": if has_failed { 2 } else { 0 }},
    })
}

impl Workload {
    pub fn health(&self) -> &'static str {
        let severity = self.alert.map(|(_, severity)| severity);
        let failed_share = self.rates().map_or(0.0, |_| self.failed_share);
        if severity == Some("critical") || self.unready == self.pods || failed_share > 0.5 {
            "critical"
        } else if severity == Some("warning") || self.unready > 0 || failed_share > 0.05 {
            "degraded"
        } else {
            "healthy"
        }
    }

    /// Its requests and its failures in a second.
    pub fn rates(&self) -> Option<[f64; 2]> {
        let rate = RATE * self.pods as f64;
        (self.convention != Convention::None).then_some([rate, rate * self.failed_share])
    }

    pub fn service(&self) -> String {
        match self.convention {
            Convention::OtherName | Convention::Labelled | Convention::PastTheAgent | Convention::Both => {
                format!("api-of-{}", self.name)
            }
            _ => self.name.clone(),
        }
    }

    pub fn traces(&self) -> usize {
        if matches!(self.convention, Convention::None | Convention::Istio | Convention::Micrometer) {
            0
        } else {
            self.pods
        }
    }

    pub fn pod_names(&self) -> Vec<String> {
        let name = |pod: usize| match self.kind {
            "StatefulSet" => format!("{}-{pod}", self.name),
            _ => format!("{}-x2x7{}", self.controller().1, ["b", "c", "d"][pod]),
        };
        (0..self.pods).map(name).collect()
    }

    fn controller(&self) -> (&str, String) {
        match self.kind {
            "Deployment" => ("ReplicaSet", format!("{}-5d4f8b7c9d", self.name)),
            kind => (kind, self.name.clone()),
        }
    }

    /// The cluster that its SDK names.
    fn stated_cluster(&self) -> &str {
        if self.convention == Convention::PastTheAgent { "" } else { self.cluster }
    }

    fn series(&self, end: i64, out: &mut Vec<Series>) {
        let mut add = |name: &str, more: &[(&'static str, &str)], first: f64, per_second: f64| {
            let cluster = if name.starts_with("traces_") { self.stated_cluster() } else { self.cluster };
            let own = [("__name__", name), ("cluster", cluster), ("namespace", self.namespace)];
            let present = own.iter().chain(more).filter(|(_, value)| !value.is_empty());
            let mut labels = Vec::from_iter(present.map(|(name, value)| (*name, (*value).to_owned())));
            labels.sort();
            let samples = (0..=20)
                .map(|step| ((end - 600 + 30 * step) * 1000, first + per_second * 30.0 * step as f64));
            out.push((labels, samples.collect()));
        };
        let (label, desired, ready) = match self.kind {
            "Deployment" => ("deployment", "spec_replicas", "status_replicas_available"),
            "StatefulSet" => ("statefulset", "replicas", "status_replicas_ready"),
            _ => ("daemonset", "status_desired_number_scheduled", "status_number_ready"),
        };
        add(&format!("kube_{label}_{desired}"), &[(label, &self.name)], self.pods as f64, 0.0);
        add(&format!("kube_{label}_{ready}"), &[(label, &self.name)], (self.pods - self.unready) as f64, 0.0);
        let outcomes = [
            ("200", "STATUS_CODE_UNSET", 1.0 - self.failed_share),
            ("500", "STATUS_CODE_ERROR", self.failed_share),
        ];
        let ((owner_kind, owner), pods, service) = (self.controller(), self.pod_names(), self.service());
        for (index, pod) in pods.iter().enumerate() {
            let pod = ("pod", pod.as_str());
            add(
                "kube_pod_info",
                &[pod, ("created_by_kind", owner_kind), ("created_by_name", &owner)],
                1.0,
                0.0,
            );
            add("kube_pod_status_phase", &[pod, ("phase", "Running")], 1.0, 0.0);
            add(
                "kube_pod_status_ready",
                &[pod, ("condition", "true")],
                f64::from(index >= self.unready),
                0.0,
            );
            add("container_memory_working_set_bytes", &[pod, ("container", "server")], 1e6, 0.0);
            for (code, _, share) in outcomes {
                let target = [pod, ("job", "pods"), ("instance", pod.1)];
                if self.convention == Convention::Istio {
                    let own = [
                        ("reporter", "destination"),
                        ("response_code", code),
                        ("destination_workload", &self.name),
                        ("destination_workload_namespace", self.namespace),
                    ];
                    add("istio_requests_total", &[&target[..], &own].concat(), 100.0, RATE * share);
                } else if matches!(self.convention, Convention::Micrometer | Convention::Both) {
                    add(
                        "http_server_requests_seconds_count",
                        &[&target[..], &[("status", code), ("uri", "/")]].concat(),
                        100.0,
                        RATE * share,
                    );
                }
            }
        }
        for (_, status, share) in outcomes.into_iter().filter(|_| self.traces() > 0) {
            let workload = if self.convention == Convention::Labelled { self.name.as_str() } else { "" };
            let own = [
                ("service", service.as_str()),
                ("workload", workload),
                ("span_kind", "SPAN_KIND_SERVER"),
                ("span_name", "GET /"),
                ("status_code", status),
            ];
            add("traces_spanmetrics_calls_total", &own, 100.0, RATE * share * self.pods as f64);
        }
        if let Some((by, severity)) = self.alert {
            let subject = match by {
                "pod" => ("pod", pods[0].as_str()),
                "service" => ("service", service.as_str()),
                "controller" => (label, self.name.as_str()),
                _ => ("workload", self.name.as_str()),
            };
            add(
                "ALERTS",
                &[("alertname", "Trouble"), ("alertstate", "firing"), ("severity", severity), subject],
                1.0,
                0.0,
            );
        }
        add(
            "ALERTS",
            &[
                ("alertname", "Early"),
                ("alertstate", "pending"),
                ("severity", "critical"),
                ("workload", &self.name),
            ],
            1.0,
            0.0,
        );
    }
}

impl Fleet {
    pub fn draw(seed: u64, end: i64) -> Self {
        let rng = &mut StdRng::seed_from_u64(seed);
        let workloads = (0..4 * CONVENTIONS.len()).map(|index| {
            let (cluster, namespace) = *PLACES.choose(rng).unwrap();
            let pods = rng.random_range(1..=3);
            let by = *["pod", "service", "controller", "workload"].choose(rng).unwrap();
            let severity = *["critical", "warning", "info"].choose(rng).unwrap();
            Workload {
                cluster,
                namespace,
                kind: KINDS.choose(rng).unwrap(),
                // Some names begin with others.
                name: format!("web{}{}", index % 8, "-extra".repeat(index / 8)),
                pods,
                unready: if rng.random_bool(0.2) { rng.random_range(1..=pods) } else { 0 },
                convention: CONVENTIONS[index % CONVENTIONS.len()],
                failed_share: *[0.0, 0.0, 0.02, 0.4, 0.8].choose(rng).unwrap(),
                alert: rng.random_bool(0.5).then_some((by, severity)),
            }
        });
        Self { workloads: workloads.collect(), end }
    }

    /// Each pod also logs its own name. The last pod of every second workload does so over OTLP.
    pub fn send(&self, sextant: &Sextant) {
        let (mut series, mut streams, mut logs, mut spans) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        let time = format!("{}000000000", self.end - 60);
        for (index, workload) in self.workloads.iter().enumerate() {
            workload.series(self.end, &mut series);
            for (number, pod) in (1..).zip(workload.pod_names()) {
                let of_sdk = |cluster: &str| {
                    let place = [
                        ("k8s.cluster.name", cluster),
                        ("k8s.namespace.name", workload.namespace),
                        ("k8s.pod.name", &pod),
                    ];
                    resource(&[&place[..], &[("service.name", &workload.service())]].concat())
                };
                if index % 2 == 0 && number == workload.pods {
                    let record = json!({"timeUnixNano": time, "body": {"stringValue": pod}});
                    logs.push(json!({"resource": of_sdk(""), "scopeLogs": [{"logRecords": [record]}]}));
                } else {
                    let labels = json!({"cluster": workload.cluster, "namespace": workload.namespace, "pod": pod, "container": "server"});
                    streams.push(json!({"stream": labels, "values": [[time, pod]]}));
                }
                if workload.traces() > 0 {
                    let own = [span(10 * index + number, self.end - 60, false)];
                    spans.push(json!({"resource": of_sdk(workload.stated_cluster()), "scopeSpans": [{"spans": own}]}));
                }
            }
        }
        let written = sextant.post("/api/v1/write", "application/x-protobuf", remote_write(&series)).unwrap();
        assert_eq!(written.0, 204, "{}", written.1);
        post(sextant, "/loki/api/v1/push", &json!({"streams": streams}));
        post(sextant, "/v1/logs", &json!({"resourceLogs": logs}));
        post(sextant, "/v1/traces", &json!({"resourceSpans": spans}));
    }
}
