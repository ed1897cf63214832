//! Turns totals into series, under Tempo's names.

use sextant_model::{
    Exemplar, HistogramSample, Labels, LabelsBuilder, METRIC_NAME, MetricMetadata, MetricType, stale_nan,
};

use crate::{
    Counter, NativeHistogram,
    edge::{EDGE_LABELS, ERROR_LABELS},
    shares::Detail,
    totals::{Buckets, Totals, TraceId},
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
        labels: LabelsBuilder,
        t: i64,
        mut emit: impl FnMut(Labels, f64, Vec<Exemplar>),
    ) {
        self.series_over(&[(t, totals)], labels, |labels, values, exemplars| {
            emit(labels, values[0], exemplars)
        });
    }

    /// Like [`Self::series`], for the totals of one label set at several times. `emit` gets a value for each.
    pub fn series_over(
        &self,
        all: &[(i64, &Totals)],
        mut labels: LabelsBuilder,
        mut emit: impl FnMut(Labels, &[f64], Vec<Exemplar>),
    ) {
        let Some((_, first)) = all.first() else { return };
        self.set_labels(first, &mut labels);
        let has_transit = first.labels.is_empty() || labels.get("connection_type") == Some(MESSAGING);
        let mut values = Vec::with_capacity(all.len());
        let mut push = |name: &str, le: &str, value: &mut dyn FnMut(usize, &Totals) -> f64, exemplars| {
            values.clear();
            values.extend(all.iter().enumerate().map(|(at, (_, totals))| value(at, totals)));
            emit(labels.set(METRIC_NAME, name).set("le", le).build(), &values, exemplars);
        };
        for ((name, _), counter) in self.counters.iter().zip([Counter::Count, Counter::Failed]) {
            push(name, "", &mut |_, totals| totals.get(counter).to_f64(), Vec::new());
        }
        if all.iter().any(|(_, totals)| totals.unsampled > 0) {
            push(UNSAMPLED, "", &mut |_, totals| totals.get(Counter::Unsampled).to_f64(), Vec::new());
        }
        for (index, (name, _)) in self.values.iter().enumerate() {
            push(name, "", &mut |_, totals| totals.values.get(index).copied().unwrap_or(0.0), Vec::new());
        }
        for (index, (name, _)) in self.histograms.iter().enumerate() {
            if *name == IN_TRANSIT.0 && !has_transit {
                continue;
            }
            let mut longest = Vec::from_iter(
                all.iter().map(|(t, totals)| Some((*t, totals.histograms.get(index)?.exemplar?))),
            );
            let mut sums =
                Vec::from_iter(all.iter().map(|(_, totals)| totals.cumulative(index, self.buckets)));
            let (bucket_name, mut counts) = (format!("{name}_bucket"), vec![0.0; all.len()]);
            for (bound_ns, _) in first.cumulative(index, self.buckets) {
                let le = bound_ns.map_or_else(|| "+Inf".to_owned(), |ns| seconds(ns).to_string());
                let observed = longest
                    .iter_mut()
                    .filter_map(|own| own.take_if(|(_, (ns, _))| bound_ns.is_none_or(|bound| *ns <= bound)));
                let exemplars = observed.map(|(t, (ns, trace))| exemplar(t, ns, trace)).collect();
                counts
                    .iter_mut()
                    .zip(&mut sums)
                    .for_each(|(count, sums)| *count = sums.next().unwrap_or_default().1);
                push(&bucket_name, &le, &mut |at, _| counts[at], exemplars);
            }
            push(&format!("{name}_count"), "", &mut |at, _| counts[at], Vec::new());
            let sum_ns =
                |totals: &Totals| totals.histograms.get(index).map_or(0, |histogram| histogram.sum_ns);
            push(&format!("{name}_sum"), "", &mut |_, totals| seconds(sum_ns(totals)), Vec::new());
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
