//! Turns totals into series, under Tempo's names.

use sextant_model::{
    Exemplar, HistogramSample, Labels, LabelsBuilder, METRIC_NAME, MetricMetadata, MetricType, stale_nan,
};

use crate::{
    Counter, NativeHistogram,
    edge::{EDGE_LABELS, ERROR_LABELS},
    shares::Detail,
    totals::{Buckets, Histogram, Totals, TraceId},
};

/// The `connection_type` of an edge from a producer to a consumer.
pub const MESSAGING: &str = "messaging_system";

/// A metric's name and help text.
type Metric = (&'static str, &'static str);

/// Where a series is in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// It begins with a zero, so that `increase` sees its first requests.
    New,
    Running,
    /// It gets a staleness marker.
    Ended,
}

/// The metrics that share label sets.
pub struct Family {
    /// In the order of [`Totals::labels`].
    labels: &'static [&'static str],
    /// For [`Totals::count`] and [`Totals::failed`].
    counters: &'static [Metric],
    /// In the order of [`Totals::histograms`].
    histograms: &'static [Metric],
    buckets: Buckets,
    /// For [`Totals::value`].
    values: &'static [Metric],
    pub(crate) detail: Detail,
}

/// A label set of [`SPANS`] may have one more value, which [`push_dimension`] builds.
pub const SPAN_LABELS: [&str; 6] =
    ["service", "span_name", "span_kind", "status_code", "cluster", "namespace"];

/// Adds a label to the value that holds a set's extra dimensions. It has their names, so stored sets outlast a change of the setting.
pub fn push_dimension(dimensions: &mut String, label: &str, value: &str) {
    dimensions.extend([label, "=", &value.replace('\0', "\u{fffd}"), "\0"]);
}

/// Only sets with weighted spans have it.
const UNSAMPLED: &str = "traces_spanmetrics_unsampled_total";

pub const SPANS: Family = Family {
    labels: &SPAN_LABELS,
    counters: &[("traces_spanmetrics_calls_total", "Spans.")],
    histograms: &[("traces_spanmetrics_latency", "Duration of spans in seconds.")],
    buckets: Buckets::SPANS,
    values: &[],
    // The span name, the service, the namespace.
    detail: Detail {
        clusters: &[4],
        namespaces: &[5],
        drops: &[&[1], &[0], &[5]],
        dimensions: Some(SPAN_LABELS.len()),
    },
};

const IN_TRANSIT: Metric =
    ("traces_service_graph_request_messaging_system_seconds", "Time between a producer and its consumer.");

pub const EDGES: Family = Family {
    labels: &EDGE_LABELS,
    counters: &[
        ("traces_service_graph_request_total", "Requests between two nodes."),
        ("traces_service_graph_request_failed_total", "Failed requests between two nodes."),
    ],
    histograms: &[
        ("traces_service_graph_request_client_seconds", "Duration of requests at the client."),
        ("traces_service_graph_request_server_seconds", "Duration of requests at the server."),
        IN_TRANSIT,
    ],
    buckets: Buckets::EDGES,
    values: &[],
    // The client, the server, the namespaces. Alerts need the server.
    detail: Detail {
        clusters: &[3, 5],
        namespaces: &[4, 6],
        drops: &[&[0], &[1], &[4, 6]],
        dimensions: None,
    },
};

/// A family of its own, so that the failures of an edge keep the labels of its requests.
pub const EDGE_ERRORS: Family = Family {
    labels: &ERROR_LABELS,
    counters: &[(
        "traces_service_graph_request_errors_total",
        "Failed requests between two nodes, by reason.",
    )],
    histograms: &[],
    buckets: Buckets::EDGES,
    values: &[],
    // The reason goes first.
    detail: Detail { drops: &[&[7], &[0], &[1], &[4, 6]], ..EDGES.detail },
};

/// Health checks count only here, so no query of golden signals has to exclude them.
pub const PROBES: Family = Family {
    labels: &["service", "status_code", "cluster", "namespace"],
    counters: &[("traces_spanmetrics_probes_total", "Health checks that a service has answered.")],
    histograms: &[],
    buckets: Buckets::SPANS,
    values: &[],
    // The service, the namespace.
    detail: Detail { clusters: &[2], namespaces: &[3], drops: &[&[0], &[3]], dimensions: None },
};

impl Family {
    /// Each metric is its name and its help text.
    pub const fn new(
        labels: &'static [&'static str],
        counters: &'static [Metric],
        histograms: &'static [Metric],
        buckets: Buckets,
    ) -> Self {
        Self { labels, counters, histograms, buckets, values: &[], detail: Detail::NONE }
    }

    /// Adds counters, whose names end in `_total`, and gauges.
    pub const fn with_values(self, values: &'static [Metric]) -> Self {
        Self { values, ..self }
    }

    /// Keeps only the first `count` histograms.
    pub const fn with_histograms(self, count: usize) -> Self {
        Self { histograms: self.histograms.split_at(count).0, ..self }
    }

    pub fn metadata(&self) -> Vec<(String, MetricMetadata)> {
        let describe = |metric_type, (name, help): Metric| {
            (name.to_owned(), MetricMetadata { metric_type, help: help.to_owned(), unit: String::new() })
        };
        let counters = self.counters.iter().map(|&metric| describe(MetricType::Counter, metric));
        let kind =
            |name: &str| if name.ends_with("_total") { MetricType::Counter } else { MetricType::Gauge };
        counters
            .chain(self.values.iter().map(|&metric| describe(kind(metric.0), metric)))
            .chain(self.histograms.iter().map(|&metric| describe(MetricType::Histogram, metric)))
            .collect()
    }

    /// Calls `emit` with each series of a label set and its value. `labels` are added to all, and `t` is the time of exemplars.
    pub fn series(
        &self,
        totals: &Totals,
        mut labels: LabelsBuilder,
        t: i64,
        mut emit: impl FnMut(Labels, f64, Vec<Exemplar>),
    ) {
        self.set_labels(totals, &mut labels);
        let has_transit = totals.labels.is_empty() || labels.get("connection_type") == Some(MESSAGING);
        let mut push = |name: &str, le: &str, value: f64, exemplar: Option<Exemplar>| {
            emit(labels.set(METRIC_NAME, name).set("le", le).build(), value, exemplar.into_iter().collect());
        };
        for ((name, _), counter) in self.counters.iter().zip([Counter::Count, Counter::Failed]) {
            push(name, "", totals.get(counter).to_f64(), None);
        }
        if totals.unsampled > 0 {
            push(UNSAMPLED, "", totals.get(Counter::Unsampled).to_f64(), None);
        }
        for (index, (name, _)) in self.values.iter().enumerate() {
            push(name, "", totals.values.get(index).copied().unwrap_or(0.0), None);
        }
        let empty = Histogram::default();
        for (index, (name, _)) in self.histograms.iter().enumerate() {
            if *name == IN_TRANSIT.0 && !has_transit {
                continue;
            }
            let histogram = totals.histograms.get(index).unwrap_or(&empty);
            let (bucket_name, mut longest, mut count) = (format!("{name}_bucket"), histogram.exemplar, 0.0);
            for (bound_ns, up_to_bound) in totals.cumulative(index, self.buckets) {
                count = up_to_bound;
                let le = bound_ns.map_or_else(|| "+Inf".to_owned(), |ns| seconds(ns).to_string());
                let observed = longest.take_if(|(ns, _)| bound_ns.is_none_or(|bound| *ns <= bound));
                push(&bucket_name, &le, count, observed.map(|(ns, trace)| exemplar(t, ns, trace)));
            }
            push(&format!("{name}_count"), "", count, None);
            push(&format!("{name}_sum"), "", seconds(histogram.sum_ns), None);
        }
    }

    /// Calls `emit` with each native histogram of a label set and its samples. Each has the name of its classic twin, without a suffix.
    pub fn native_series(
        &self,
        totals: &Totals,
        mut labels: LabelsBuilder,
        t: i64,
        phase: Phase,
        mut emit: impl FnMut(Labels, Vec<HistogramSample>),
    ) {
        self.set_labels(totals, &mut labels);
        let start = totals.start_ms;
        for ((name, _), native) in self.histograms.iter().zip(&totals.native) {
            let Some(mut h) = native.sample() else { continue };
            let mut samples = Vec::new();
            match phase {
                Phase::New => samples.push(HistogramSample { t: start, start, h: NativeHistogram::zero() }),
                Phase::Running => {}
                Phase::Ended => h = sextant_model::Histogram { sum: stale_nan(), ..NativeHistogram::zero() },
            }
            samples.push(HistogramSample { t, start, h });
            emit(labels.set(METRIC_NAME, name).build(), samples);
        }
    }

    fn set_labels(&self, totals: &Totals, labels: &mut LabelsBuilder) {
        for (name, value) in self.labels.iter().zip(&totals.labels) {
            labels.set(name, value);
        }
        if let Some(dimensions) = self.detail.dimensions.and_then(|at| totals.labels.get(at)) {
            for (name, value) in dimensions.split('\0').filter_map(|pair| pair.split_once('=')) {
                labels.set(name, value);
            }
        }
        if totals.labels.is_empty() {
            labels.set("metric_overflow", "true");
        }
    }
}

fn seconds(ns: impl Into<u128>) -> f64 {
    ns.into() as f64 / 1e9
}

/// Tempo's dashboards link by `traceID`, and OpenTelemetry's by `trace_id`.
fn exemplar(t: i64, ns: u64, trace: TraceId) -> Exemplar {
    let id = hex::encode(trace);
    Exemplar {
        t,
        v: seconds(ns),
        labels: LabelsBuilder::default().set("traceID", &id).set("trace_id", &id).build(),
    }
}
