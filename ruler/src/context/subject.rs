//! The workload that an alert is about.

use std::sync::Arc;

use sextant_alert::{rfc3339, scope::exact_place};
use sextant_diagnosis::Harm;
use sextant_model::{Labels, place::ORIGIN_LABEL};

use super::{
    Measure,
    measure::{ByName, MEASURE_LABEL},
};

/// Alerts about one workload that begin in the same span of this many milliseconds share a search.
const SHARED_MS: i64 = 10_000;

/// The labels with which a proxy or an exporter names another workload, each with its kind and the label of its namespace.
/// They come first, as `pod` and `service` then name the proxy.
const PEER_LABELS: &[(&str, &str, &str)] = &[
    ("destination_workload", "", "destination_workload_namespace"),
    ("destination_service_name", "", "destination_service_namespace"),
    ("destination_canonical_service", "", "destination_workload_namespace"),
    ("destination_app", "", "destination_workload_namespace"),
    ("dst_deployment", "", "dst_namespace"),
    ("dst_service", "", "dst_namespace"),
    ("exported_service", "", "exported_namespace"),
    ("ingress", "ingress/", "exported_namespace"),
];

/// The labels that may name an application. They apply if no other does.
const APPLICATION_LABELS: &[&str] =
    &["sloth_service", "k8s_deployment_name", "app", "app_kubernetes_io_name", "application", "job"];
/// How the jobs of exporters and of the cluster itself begin. Their alerts are about something else.
const EXPORTERS: &[&str] = &["kube", "node-exporter", "apiserver", "cadvisor", "sextant"];

/// The labels that name a workload, with the kind that each implies. The first present one applies.
const WORKLOAD_LABELS: &[(&str, &str)] = &[
    ("deployment", "deployment/"),
    ("statefulset", "statefulset/"),
    ("daemonset", "daemonset/"),
    ("cronjob", "cronjob/"),
    ("job_name", "job/"),
    ("pod", "pod/"),
    ("service", ""),
    ("service_name", ""),
];

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Subject {
    pub cluster: Option<String>,
    pub namespace: Option<String>,
    pub workload: String,
    /// The alert is about requests, which can fail because of another workload.
    pub is_service: bool,
    pub measure: Measure,
    /// The metric whose recording rules, if it has any, decide the measure instead.
    pub recording: Option<Arc<str>>,
    period: i64,
}

impl Subject {
    pub(super) fn of(labels: &Labels, since: i64, (measure, recording): ByName) -> Option<Self> {
        let recording = recording.filter(|_| labels.get(MEASURE_LABEL).is_none());
        let measure = measure.narrowed_by(labels);
        let [cluster, namespace] = exact_place(labels);
        // With both labels, `cluster` is an exporter's own.
        let cluster =
            cluster.map(|own| labels.get(ORIGIN_LABEL).unwrap_or(own)).or(labels.get("server_cluster"));
        let (workload, namespace) = identify(labels, namespace, measure)?;
        let is_service = matches!(measure, Measure::Requests(_) | Measure::Unknown)
            || labels.get("service").or(labels.get("service_name")) == Some(&*workload);
        let [cluster, namespace] = [cluster, namespace].map(|name| name.map(str::to_owned));
        Some(Self { cluster, namespace, workload, is_service, measure, recording, period: since / SHARED_MS })
    }

    pub(super) fn with_measure(&self, measure: Measure) -> Self {
        Self { measure, is_service: matches!(measure, Measure::Requests(_)), ..self.clone() }
    }

    /// The parameters that tell a diagnosis about its symptom, each after an ampersand. `since` is in milliseconds.
    pub(super) fn symptom(&self, since: i64) -> String {
        let Measure::Requests(harm) = self.measure else { return String::new() };
        format!("&measure={}&since={}", format!("{harm:?}").to_lowercase(), rfc3339(Some(since)))
    }

    /// Its namespace, which is empty for the whole cluster.
    pub(super) fn scope(&self) -> &str {
        self.namespace.as_deref().unwrap_or_default()
    }

    pub(super) fn is_named(&self, namespace: &str, name: &str) -> bool {
        self.workload.rsplit('/').next() == Some(name)
            && self.namespace.as_ref().is_none_or(|own| own == namespace)
    }

    /// The URL of a page about it, at a time in milliseconds.
    pub(super) fn link(&self, page: &str, time_name: &str, time: i64) -> String {
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.append_pair(time_name, &rfc3339(Some(time)));
        for (name, value) in [("cluster", &self.cluster), ("namespace", &self.namespace)] {
            query.extend_pairs(value.iter().map(|value| (name, value)));
        }
        format!("{page}?{}", query.append_pair("workload", &self.workload).finish())
    }
}

/// The workload and its namespace. `namespace` is the alert's own.
fn identify<'a>(
    labels: &'a Labels,
    namespace: Option<&'a str>,
    measure: Measure,
) -> Option<(String, Option<&'a str>)> {
    // Istio has a word for an absent value.
    let get = |label: &str| labels.get(label).filter(|value| *value != "unknown");
    let named = |label: &str, kind: &str, namespace| Some((format!("{kind}{}", get(label)?), namespace));
    let is_about_requests = matches!(measure, Measure::Requests(_));
    let host = || match get("destination_service")?.split('.').collect::<Vec<_>>()[..] {
        [name, namespace, "svc", ..] => Some((name.to_owned(), Some(namespace))),
        _ => None,
    };
    let application = || {
        // The job of an SDK or a PodMonitor is `NAMESPACE/NAME`.
        let name = APPLICATION_LABELS.iter().find_map(|label| get(label))?.rsplit('/').next()?;
        let is_exporter = EXPORTERS.iter().any(|prefix| name.starts_with(prefix));
        (!is_exporter && !name.is_empty()).then(|| (name.to_owned(), namespace))
    };
    named("workload", "", namespace)
        .or_else(|| {
            PEER_LABELS.iter().find_map(|(label, kind, place)| named(label, kind, get(place).or(namespace)))
        })
        .or_else(host)
        .or_else(|| named("consumergroup", "", None).filter(|_| measure == Measure::Requests(Harm::Backlog)))
        .or_else(|| WORKLOAD_LABELS.iter().find_map(|(label, kind)| named(label, kind, namespace)))
        .or_else(|| named("server", "", get("server_namespace").or(namespace)).filter(|_| is_about_requests))
        .or_else(|| application().filter(|_| is_about_requests))
        .or_else(|| named("node", "node/", None))
        .or_else(application)
}
