//! Sextant's own metrics. Each component adds its current values to [`Metrics`], which `prometheus-client` encodes.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric, prometheus_text, text},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge, histogram::Histogram},
    registry::Registry,
};

/// Upper bounds of duration buckets, in seconds. The last is the default query timeout.
const BUCKETS: [f64; 14] =
    [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 120.0];

/// An exposition format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// The Prometheus text format 0.0.4.
    Text,
    /// OpenMetrics 1.0, which ends with `# EOF`.
    OpenMetrics,
}

impl Format {
    /// The value of the `Content-Type` header.
    pub fn content_type(self) -> &'static str {
        match self {
            Self::Text => prometheus_text::CONTENT_TYPE,
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }
}

/// The value of a series.
#[derive(Clone, Debug)]
pub enum Value {
    Integer(u64),
    Float(f64),
    Histogram(Histogram),
}

impl From<u64> for Value {
    fn from(value: u64) -> Self {
        Self::Integer(value)
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Self::Integer(value.into())
    }
}

impl From<&AtomicU64> for Value {
    fn from(value: &AtomicU64) -> Self {
        Self::Integer(value.load(Relaxed))
    }
}

impl From<f64> for Value {
    fn from(value: f64) -> Self {
        Self::Float(value)
    }
}

/// A metric and its series.
#[derive(Clone, Debug)]
pub struct Family {
    /// The name in the text format, with the `_total` of a counter.
    pub name: String,
    /// Without quotes, backslashes and line breaks, which the OpenMetrics encoder does not escape.
    pub help: String,
    pub kind: MetricType,
    /// Label names.
    pub labels: Vec<&'static str>,
    /// The label values and the value of each series.
    pub series: Vec<(Vec<String>, Value)>,
}

/// The metrics of one scrape.
#[derive(Debug, Default)]
pub struct Metrics(Vec<Family>);

impl Metrics {
    /// Starts a group of metrics whose names begin with `prefix` and an underscore.
    pub fn group(&mut self, prefix: &'static str) -> Group<'_> {
        Group { families: &mut self.0, prefix }
    }

    /// The metrics in the order in which they were added.
    pub fn families(&self) -> &[Family] {
        &self.0
    }

    /// Appends the encoded metrics to `out`.
    pub fn encode(self, format: Format, out: &mut String) {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(self));
        // Writing to a string cannot fail.
        let _ = match format {
            Format::Text => prometheus_text::encode(out, &registry),
            Format::OpenMetrics => text::encode(out, &registry),
        };
    }
}

/// Appends the metrics that `collect` adds to `out`, in the Prometheus text format.
pub fn append_text(out: &mut String, collect: impl FnOnce(&mut Metrics)) {
    let mut metrics = Metrics::default();
    collect(&mut metrics);
    metrics.encode(Format::Text, out);
}

impl Collector for Metrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for Family { name, help, kind, labels, series } in &self.0 {
            // Each format appends `_total` where it needs it.
            let name = name.strip_suffix("_total").unwrap_or(name);
            let mut family = encoder.encode_descriptor(name, help, None, *kind)?;
            for (values, value) in series {
                let labels: Vec<_> = labels.iter().copied().zip(values).collect();
                let encoder = family.encode_family(&labels)?;
                match (kind, value) {
                    (MetricType::Counter, Value::Integer(v)) => ConstCounter::new(*v).encode(encoder),
                    (MetricType::Counter, Value::Float(v)) => ConstCounter::new(*v).encode(encoder),
                    (_, Value::Integer(v)) => ConstGauge::new(*v).encode(encoder),
                    (_, Value::Float(v)) => ConstGauge::new(*v).encode(encoder),
                    (_, Value::Histogram(histogram)) => histogram.encode(encoder),
                }?;
            }
        }
        Ok(())
    }
}

/// Adds metrics with a common prefix. A name that ends in `_total` is a counter, and any other a gauge.
#[derive(Debug)]
pub struct Group<'a> {
    families: &'a mut Vec<Family>,
    prefix: &'static str,
}

impl Group<'_> {
    /// Adds a metric without labels.
    pub fn add(&mut self, name: &str, help: &str, value: impl Into<Value>) {
        self.add_series(name, help, [], [([], value)]);
    }

    /// Adds a metric with one label.
    pub fn add_by(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        series: impl IntoIterator<Item = (impl ToString, impl Into<Value>)>,
    ) {
        self.add_series(name, help, [label], series.into_iter().map(|(l, value)| ([l.to_string()], value)));
    }

    /// Adds a metric with any number of labels.
    pub fn add_series<const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        labels: [&'static str; N],
        series: impl IntoIterator<Item = ([String; N], impl Into<Value>)>,
    ) {
        let kind = if name.ends_with("_total") { MetricType::Counter } else { MetricType::Gauge };
        self.push(name, help, kind, &labels, series.into_iter().map(|(l, v)| (l.into(), v.into())).collect());
    }

    /// Adds a histogram of durations.
    pub fn add_durations<const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        labels: [&'static str; N],
        durations: &Durations<N>,
    ) {
        let histograms = durations.0.lock().unwrap_or_else(PoisonError::into_inner);
        let series = histograms.iter().map(|(l, h)| (l.to_vec(), Value::Histogram(h.clone()))).collect();
        self.push(name, help, MetricType::Histogram, &labels, series);
    }

    fn push(
        &mut self,
        name: &str,
        help: &str,
        kind: MetricType,
        labels: &[&'static str],
        series: Vec<(Vec<String>, Value)>,
    ) {
        let name = format!("{}_{name}", self.prefix);
        // Several components may each have some series of a metric.
        let is_shared =
            |family: &&mut Family| !labels.is_empty() && family.name == name && family.labels == labels;
        match self.families.iter_mut().find(is_shared) {
            Some(family) => family.series.extend(series),
            None => {
                self.families.push(Family { name, help: help.into(), kind, labels: labels.into(), series })
            }
        }
    }
}

/// Histograms of durations by `N` labels. Callers must bound the label values.
#[derive(Debug, Default)]
pub struct Durations<const N: usize>(Mutex<BTreeMap<[String; N], Histogram>>);

impl<const N: usize> Durations<N> {
    /// Records a duration.
    pub fn observe(&self, labels: [&str; N], duration: Duration) {
        let labels = labels.map(str::to_owned);
        let mut histograms = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        histograms.entry(labels).or_insert_with(|| Histogram::new(BUCKETS)).observe(duration.as_secs_f64());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn collect(metrics: &mut Metrics) {
        let mut m = metrics.group("s");
        m.add_by("wal_total", "Syncs.", "k", [("a\"\\\n", 3)]);
        m.add("load", "Load.", 0.5);
    }

    #[test]
    fn the_text_format_appends_and_names_counters_with_total() {
        let mut out = "before\n".to_owned();
        append_text(&mut out, collect);
        let expected = r#"before
# HELP s_wal_total Syncs.
# TYPE s_wal_total counter
s_wal_total{k="a\"\\\n"} 3
# HELP s_load Load.
# TYPE s_load gauge
s_load 0.5
"#;
        assert_eq!(out, expected);
    }

    #[test]
    fn openmetrics_has_the_same_series_and_an_end() {
        let (mut metrics, mut out) = (Metrics::default(), String::new());
        collect(&mut metrics);
        metrics.encode(Format::OpenMetrics, &mut out);
        assert!(out.contains("# TYPE s_wal counter\ns_wal_total{k=\"a\\\"\\\\\\n\"} 3\n"), "{out}");
        assert!(out.ends_with("\ns_load 0.5\n# EOF\n"), "{out}");
    }
}
