//! Tells from an alert's expression what it measures, so that only a fault which can move that measure is given as its cause.

use std::sync::Arc;

use sextant_diagnosis::{Category, Harm, Sources};
use sextant_model::{Labels, METRIC_NAME, Matcher};

/// The words of metric and label names.
const REQUESTS: &[&str] = &[
    "request",
    "requests",
    "calls",
    "response",
    "responses",
    "http",
    "grpc",
    "rpc",
    "slo",
    "sli",
    "latency",
];
const FAILURES: &[&str] =
    &["error", "errors", "failed", "failure", "failures", "5xx", "success", "availability"];
const OUTCOME_LABELS: &[&str] = &["status", "code", "error", "outcome", "classification", "result"];
const DURATIONS: &[&str] = &["latency", "duration", "seconds", "milliseconds", "ms"];
const QUEUES: &[&str] = &["kafka", "consumer", "consumergroup", "queue", "messages", "backlog"];
const BACKLOGS: &[&str] = &["lag", "backlog", "depth", "length", "size", "ready", "pending", "age"];
const USAGES: [(Category, &[&str]); 4] = [
    (Category::Cpu, &["cpu", "load1", "load5", "load15"]),
    (Category::Memory, &["memory", "heap", "oom"]),
    (Category::Storage, &["volume", "filesystem", "disk"]),
    (Category::Node, &["node", "kubelet"]),
];
/// The first words of the metrics in which those words are known to mean a resource.
const RESOURCE_EXPORTERS: &[&str] =
    &["container", "node", "kubelet", "machine", "process", "go", "jvm", "instance", "namespace", "cluster"];
/// The label with which a rule states what it measures.
pub(super) const MEASURE_LABEL: &str = "sextant_measure";
/// The functions that take a counter or a histogram.
const RATES: &[&str] = &["rate(", "increase(", "histogram_quantile("];
/// The first words of metrics that say whether something works at all.
const STATES: &[&str] = &["kube", "probe", "prober", "sextant"];
/// The last words of metrics that only lend their labels.
const JOINED: &[&str] = &["info", "labels", "owner", "relabel"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Measure {
    /// Whether the workload works or gets traffic, which any fault may change. Also stands for an unknown expression.
    Health,
    Requests(Harm),
    /// The use of a resource.
    Usage(Category),
    /// How much data the workload sends. Its cause is a rollout, so it needs no diagnosis.
    Volume,
    /// A metric whose name says nothing. Teams mostly alert on their requests, so a new fault that harms those is its cause.
    Unknown,
}

/// The measure that a metric's name suggests, with that name if a rule of the tenant may record it.
pub(super) type ByName = (Measure, Option<Arc<str>>);

impl std::hash::Hash for Measure {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        std::mem::discriminant(self).hash(state);
    }
}

impl Measure {
    /// Sextant and Prometheus put the expression into an alert's generator URL.
    pub(super) fn of(generator_url: &str, sources: &Sources) -> ByName {
        let query = generator_url.split_once('?').map_or("", |(_, query)| query);
        let text = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == "g0.expr");
        Self::of_expression(&text.unwrap_or_default().1, sources)
    }

    pub(super) fn of_expression(text: &str, sources: &Sources) -> ByName {
        let Ok(expression) = sextant_promql::parse_expr(text) else { return (Self::Health, None) };
        let is_rate = RATES.iter().any(|function| expression.to_string().contains(function));
        // Later metrics are usually denominators, thresholds and exceptions.
        let first = sextant_promql::extract_selectors(&expression).into_iter().find_map(|matchers| {
            let metric = &*matchers.iter().find(|matcher| matcher.name == METRIC_NAME)?.value;
            let measure = Self::of_selector(metric, matchers, is_rate, sources)?;
            let may_be_recorded =
                measure == Self::Unknown || metric.contains(':') && !metric.starts_with("sextant:");
            Some((measure, may_be_recorded.then(|| metric.into())))
        });
        first.unwrap_or((Self::Health, None))
    }

    /// A rule may state its measure. One rule alerts for all built-in objectives, so only their labels tell failed requests from slow ones.
    pub(super) fn narrowed_by(self, labels: &Labels) -> Self {
        match (labels.get(MEASURE_LABEL), self, labels.get("slo")) {
            (Some("failures"), ..) | (None, Self::Health, Some("availability")) => {
                Self::Requests(Harm::Failures)
            }
            (Some("latency"), ..) | (None, Self::Health, Some("latency")) => Self::Requests(Harm::Latency),
            (Some("backlog"), ..) => Self::Requests(Harm::Backlog),
            _ => self,
        }
    }

    fn of_selector(metric: &str, matchers: &[Matcher], is_rate: bool, sources: &Sources) -> Option<Self> {
        let words: Vec<_> = metric.split(['_', ':']).collect();
        let has = |wanted: &[&str]| words.iter().any(|word| wanted.contains(word));
        let (first, last, known) = (*words.first()?, *words.last()?, sources.harm_of(metric));
        if metric.starts_with("sextant_usage_") {
            return Some(Self::Volume);
        }
        if JOINED.contains(&last) {
            return (first == "sextant").then_some(Self::Health);
        }
        if let Some(Some(harm)) = known {
            return Some(Self::Requests(harm));
        }
        if (STATES.contains(&first) && !metric.starts_with("sextant:service_")) || last == "up" {
            return Some(Self::Health);
        }
        if has(QUEUES) && has(BACKLOGS) {
            return Some(Self::Requests(Harm::Backlog));
        }
        if let Some((category, _)) =
            USAGES.iter().find(|(_, words)| RESOURCE_EXPORTERS.contains(&first) && has(words))
        {
            return Some(Self::Usage(*category));
        }
        // Applications name their counters and histograms after their own work, and a recording has lost the name of its metric.
        let is_counted = is_rate || (metric.contains(':') && has(FAILURES));
        let is_about_requests = known.is_some() || has(REQUESTS) || is_counted;
        let mut labels = matchers.iter().flat_map(|matcher| matcher.name.split('_'));
        Some(if !is_about_requests || (has(FAILURES) && has(DURATIONS)) {
            Self::Unknown
        } else if has(&["slo", "sli"]) {
            // The errors of an objective may be slow requests.
            Self::Health
        } else if has(DURATIONS) && !has(&["count"]) {
            Self::Requests(Harm::Latency)
        } else if has(FAILURES) || labels.any(|word| OUTCOME_LABELS.contains(&word)) {
            Self::Requests(Harm::Failures)
        } else {
            Self::Health
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{Harm::*, Measure::*, *};

    #[test]
    fn the_expression_gives_the_measure() {
        let sources = Sources::with_yaml("[{name: own, side: service, duration: rendering}]").unwrap();
        for (expression, expected) in [
            (
                r#"rate(istio_requests_total{response_code=~"5.."}[5m]) / rate(istio_requests_total[5m])"#,
                Requests(Failures),
            ),
            (r#"rate(http_server_requests_seconds_count{outcome="SERVER_ERROR"}[5m])"#, Requests(Failures)),
            ("sextant:service_errors:rate5m / sextant:service_requests:rate5m", Requests(Failures)),
            ("sextant:service_latency_seconds:p95_5m > 1", Requests(Latency)),
            (
                r#"histogram_quantile(0.9, rate(grpc_server_handling_seconds_bucket{code="OK"}[5m]))"#,
                Requests(Latency),
            ),
            ("rendering_sum / rendering_count", Requests(Latency)),
            ("increase(checkout_failures_total[5m]) > 3", Requests(Failures)),
            (r#"rate(envoy_cluster_upstream_rq_xx{envoy_response_code_class="5"}[5m])"#, Requests(Failures)),
            ("histogram_quantile(0.9, rate(checkout_seconds_bucket[5m])) > 1", Requests(Latency)),
            ("rate (orders_total[5m]) < 1", Health),
            ("licenses_count > 90", Unknown),
            ("team:budget_burn > 14", Unknown),
            ("memory_store_budget_burn > 14", Unknown),
            ("team:error_budget_seconds < 60", Unknown),
            ("kafka_consumergroup_lag > 1000", Requests(Backlog)),
            ("sextant:service_requests:rate5m < 1", Health),
            ("slo:sli_error:ratio_rate5m > 0.01", Health),
            ("kube_pod_container_resource_requests > 4", Health),
            ("absent(pg_up)", Health),
            (r#"count_over_time({app="a"} |= "error" [5m]) > 1"#, Health),
            ("container_memory_rss > 1e9", Usage(Category::Memory)),
            ("kube_pod_info * on (pod) certificate_expiry_seconds < 86400", Unknown),
            ("backup_errors_total > 0 and on (job) up", Unknown),
        ] {
            let text: String = form_urlencoded::byte_serialize(expression.as_bytes()).collect();
            assert_eq!(
                Measure::of(&format!("/graph?g0.expr={text}&g0.tab=1"), &sources).0,
                expected,
                "{expression}"
            );
        }
        assert_eq!(Measure::of("", &sources).0, Health);
        let stated = Labels::from_pairs([(MEASURE_LABEL, "latency")]).unwrap();
        assert_eq!(Unknown.narrowed_by(&stated), Requests(Latency));
        for (slo, expected) in
            [("availability", Requests(Failures)), ("latency", Requests(Latency)), ("own", Health)]
        {
            let (measure, _) = Measure::of("/graph?g0.expr=sextant:slo_burn:rate1h", &sources);
            assert_eq!(measure.narrowed_by(&Labels::from_pairs([("slo", slo)]).unwrap()), expected);
        }
    }
}
