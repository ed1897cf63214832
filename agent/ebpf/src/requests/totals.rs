//! Span metrics and the service graph, under the names and with the buckets of the backend's generator.

use hashbrown::HashMap;
use sextant_model::{Exemplar, LabelsBuilder, METRIC_NAME, MetricMetadata, MetricType, Sample, stale_nan};
use sextant_proto::{SeriesWrite, WriteRequest};

/// A label set ends after this long without a request.
const IDLE_MS: i64 = 15 * 60_000;
const REQUEST_SETS: usize = 100;
const BUCKETS_MAX: usize = 15;

/// The metrics that share label sets. Each has a name and a help text.
struct Family {
    labels: &'static [&'static str],
    /// For all requests, and for failed ones.
    counters: &'static [(&'static str, &'static str)],
    /// Only one end measures a request, so they are equal.
    histograms: &'static [(&'static str, &'static str)],
    /// Bounds double from the first.
    first_bound_ns: u64,
    bounds: usize,
}

const CALLS: Family = Family {
    labels: &["service", "namespace", "span_kind", "status_code", "span_name"],
    counters: &[("traces_spanmetrics_calls_total", "Spans.")],
    histograms: &[("traces_spanmetrics_latency", "Duration of spans in seconds.")],
    first_bound_ns: 2_000_000,
    bounds: BUCKETS_MAX - 1,
};

const EDGES: Family = Family {
    labels: &["client", "server", "connection_type"],
    counters: &[
        ("traces_service_graph_request_total", "Requests between two nodes."),
        ("traces_service_graph_request_failed_total", "Failed requests between two nodes."),
    ],
    histograms: &[
        ("traces_service_graph_request_client_seconds", "Duration of requests at the client."),
        ("traces_service_graph_request_server_seconds", "Duration of requests at the server."),
    ],
    first_bound_ns: 100_000_000,
    bounds: 8,
};

pub(super) struct Observation {
    pub duration_ns: u64,
    pub is_error: bool,
    /// If the request has a span.
    pub trace_id: Option<[u8; 16]>,
}

/// The running totals of a label set.
#[derive(Clone, Default)]
struct Set {
    /// Not cumulative.
    buckets: [u64; BUCKETS_MAX],
    failed: u64,
    sum_ns: u128,
    /// The longest span since the last snapshot.
    exemplar: Option<(u64, [u8; 16])>,
    /// When it was zero. `None` until its first snapshot.
    start_ms: Option<i64>,
    /// The last snapshot that found it changed. `None` if it has changed since.
    changed_ms: Option<i64>,
}

/// Label sets by their values, joined with NUL. The empty key takes the overflow.
struct Sets {
    family: &'static Family,
    sets: HashMap<String, Set>,
    key: String,
}

impl Sets {
    /// Returns false if the label set is new, and there are `limit` already.
    fn add(&mut self, values: &[&str], limit: usize, observation: &Observation) -> bool {
        self.key.clear();
        values.iter().for_each(|value| self.key.extend([value, "\0"]));
        self.key.pop();
        if self.sets.len() >= limit && !self.sets.contains_key(&self.key) {
            return false;
        }
        let (set, ns) = (self.sets.entry_ref(self.key.as_str()).or_default(), observation.duration_ns);
        set.buckets[self.family.bucket_of(ns)] += 1;
        set.failed += u64::from(observation.is_error);
        set.sum_ns += u128::from(ns);
        set.exemplar = set.exemplar.max(observation.trace_id.map(|id| (ns, id)));
        set.changed_ms = None;
        true
    }
}

pub(super) struct Totals {
    calls: Sets,
    edges: Sets,
    sets_max: usize,
    snapshot_ms: i64,
}

/// All totals at one time.
pub(super) struct Snapshot {
    time_ms: i64,
    /// When new label sets were zero.
    zero_ms: i64,
    sets: Vec<(&'static Family, String, Set)>,
}

impl Totals {
    pub fn new(sets_max: usize) -> Self {
        let [calls, edges] =
            [&CALLS, &EDGES].map(|family| Sets { family, sets: HashMap::new(), key: String::new() });
        Self { calls, edges, sets_max, snapshot_ms: sextant_agent_source::now_ns() / 1_000_000 }
    }

    /// The last quarter of the label sets is for requests without their names, so that each service keeps its golden signals.
    pub fn add_call(
        &mut self,
        service: &str,
        namespace: &str,
        is_server: bool,
        name: &str,
        observation: &Observation,
    ) {
        let kind = if is_server { "SPAN_KIND_SERVER" } else { "SPAN_KIND_CLIENT" };
        let status = if observation.is_error { "STATUS_CODE_ERROR" } else { "STATUS_CODE_UNSET" };
        let _ = self.calls.add(&[service, namespace, kind, status, name], self.sets_max / 4 * 3, observation)
            || self.calls.add(&[service, namespace, kind, status, "_OTHER"], self.sets_max, observation)
            || self.calls.add(&[], usize::MAX, observation);
    }

    pub fn add_edge(&mut self, client: &str, server: &str, connection_type: &str, observation: &Observation) {
        let _ = self.edges.add(&[client, server, connection_type], self.sets_max, observation)
            || self.edges.add(&[], usize::MAX, observation);
    }

    pub fn snapshot(&mut self, now_ms: i64) -> Snapshot {
        let zero_ms = self.snapshot_ms.min(now_ms - 2) + 1;
        self.snapshot_ms = now_ms;
        let mut snapshot = Snapshot { time_ms: now_ms, zero_ms, sets: Vec::new() };
        for Sets { family, sets, .. } in [&mut self.calls, &mut self.edges] {
            sets.retain(|key, set| {
                let changed_ms = *set.changed_ms.get_or_insert(now_ms);
                snapshot.sets.push((*family, key.clone(), set.clone()));
                set.start_ms.get_or_insert(zero_ms);
                set.exemplar = None;
                now_ms - changed_ms < IDLE_MS
            });
        }
        snapshot
    }
}

impl Snapshot {
    /// The label `node` keeps the series of agents apart, and `source` tells them from the generator's.
    pub fn requests<'a>(&'a self, node: &'a str) -> impl Iterator<Item = WriteRequest> + 'a {
        self.sets.chunks(REQUEST_SETS).map(move |sets| {
            let metadata = CALLS.metadata().chain(EDGES.metadata()).collect();
            let mut request = WriteRequest { metadata, ..WriteRequest::default() };
            for (family, key, set) in sets {
                let mut labels = LabelsBuilder::default();
                labels.set("node", node).set("source", "ebpf");
                for (name, value) in family.labels.iter().zip(key.splitn(family.labels.len(), '\0')) {
                    labels.set(name, value);
                }
                labels.set("metric_overflow", if key.is_empty() { "true" } else { "" });
                self.add_series(family, labels, set, &mut request.series);
            }
            request
        })
    }

    fn add_series(&self, family: &Family, mut labels: LabelsBuilder, set: &Set, out: &mut Vec<SeriesWrite>) {
        let (t, start) = (self.time_ms, set.start_ms.unwrap_or(self.zero_ms));
        let has_ended = set.changed_ms.is_some_and(|changed_ms| t - changed_ms >= IDLE_MS);
        // `increase` needs the zero to see the first requests.
        let zero = set.start_ms.is_none().then_some(Sample { t: start, v: 0.0, start });
        let mut push = |name: &str, le: &str, value: f64, exemplar: Option<Exemplar>| {
            let sample = Sample { t, v: if has_ended { stale_nan() } else { value }, start };
            out.push(SeriesWrite {
                labels: labels.set(METRIC_NAME, name).set("le", le).build(),
                samples: zero.into_iter().chain([sample]).collect(),
                exemplars: exemplar.into_iter().collect(),
                ..SeriesWrite::default()
            });
        };
        let count: u64 = set.buckets.iter().sum();
        for ((name, _), value) in family.counters.iter().zip([count, set.failed]) {
            push(name, "", value as f64, None);
        }
        for (name, _) in family.histograms {
            let (bucket_name, mut cumulative) = (format!("{name}_bucket"), 0);
            for bucket in 0..=family.bounds {
                cumulative += set.buckets[bucket];
                let bound = (family.first_bound_ns << bucket) as f64 / 1e9;
                let le = if bucket == family.bounds { "+Inf".to_owned() } else { bound.to_string() };
                let exemplar =
                    set.exemplar.filter(|(ns, _)| family.bucket_of(*ns) == bucket).map(|(ns, id)| {
                        let id = hex::encode(id);
                        let labels =
                            LabelsBuilder::default().set("traceID", &id).set("trace_id", &id).build();
                        Exemplar { t, v: ns as f64 / 1e9, labels }
                    });
                push(&bucket_name, &le, cumulative as f64, exemplar);
            }
            push(&format!("{name}_count"), "", count as f64, None);
            push(&format!("{name}_sum"), "", set.sum_ns as f64 / 1e9, None);
        }
    }
}

impl Family {
    fn bucket_of(&self, ns: u64) -> usize {
        (0..self.bounds).find(|&bucket| ns <= self.first_bound_ns << bucket).unwrap_or(self.bounds)
    }

    fn metadata(&self) -> impl Iterator<Item = (String, MetricMetadata)> {
        let counters = self.counters.iter().map(|metric| (MetricType::Counter, metric));
        let all = counters.chain(self.histograms.iter().map(|metric| (MetricType::Histogram, metric)));
        all.map(|(metric_type, &(name, help))| {
            (name.to_owned(), MetricMetadata { metric_type, help: help.to_owned(), unit: String::new() })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUEST: Observation =
        Observation { duration_ns: 3_000_000, is_error: false, trace_id: Some([1; 16]) };

    fn calls(totals: &mut Totals, now_ms: i64) -> Vec<SeriesWrite> {
        let snapshot = totals.snapshot(now_ms);
        let series = snapshot.requests("node-1").flat_map(|request| request.series);
        series.filter(|series| series.labels.get(METRIC_NAME) == Some(CALLS.counters[0].0)).collect()
    }

    #[test]
    fn overflow_keeps_services_and_then_sums() {
        let mut totals = Totals::new(8);
        (0..100).for_each(|i| totals.add_call("shop", "", true, &format!("GET /{i}"), &REQUEST));
        (0..100).for_each(|i| totals.add_call(&format!("other-{i}"), "", true, "GET", &REQUEST));
        let series = calls(&mut totals, 1000);
        let sum = |label, value| -> f64 {
            series.iter().filter(|s| s.labels.get(label) == Some(value)).map(|s| s.samples[1].v).sum()
        };
        assert_eq!((series.len(), sum("service", "shop"), sum("metric_overflow", "true")), (9, 100.0, 99.0));
    }

    #[test]
    fn a_series_starts_at_zero_and_ends_stale() {
        let mut totals = Totals::new(8);
        totals.add_call("shop", "", true, "GET", &REQUEST);
        let mut values = |now_ms| -> Vec<u64> {
            calls(&mut totals, now_ms).iter().flat_map(|s| &s.samples).map(|s| s.v.to_bits()).collect()
        };
        assert_eq!(values(1000), [0.0, 1.0].map(f64::to_bits));
        assert_eq!(values(2000), [1f64.to_bits()]);
        assert_eq!(values(1000 + IDLE_MS), [stale_nan().to_bits()]);
        assert!(values(2000 + IDLE_MS).is_empty());
    }
}
