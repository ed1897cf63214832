//! The table of sources of `sextant-sources`, and the reads of requests that it gives the API.

mod charts;
mod quantiles;
mod requests;

use std::ops::Deref;

use sextant_checks::Harm;
use sextant_sources::Table;
pub use sextant_sources::{
    COLLECTOR, End, Kind, QUANTITY, Quantity, SPANS, Selection, Source, Split, Standing, fuzz_sources,
    label_name, listed,
};

pub use self::{
    charts::{Charts, charts},
    requests::{Identity, Read, Requests, combined, preferred, requests, timed},
};
use crate::load::metrics;

/// What finds a workload's cluster, ranks clusters, judges a release, and places an SDK's series.
const OTHER_INPUTS: &str = "kube_deployment_status_replicas_unavailable kube_node_info kube_node_status_condition kube_pod_info \
    kube_pod_status_phase kube_pod_status_ready target_info traces_service_graph_request_failed_total traces_service_graph_request_total \
    traces_spanmetrics_calls_total traces_spanmetrics_latency_sum kube_pod_container_status_restarts_total \
    kube_pod_container_status_waiting_reason kube_pod_init_container_status_waiting_reason \
    kube_pod_init_container_status_restarts_total kube_cronjob_info";

/// The metrics from which a diagnosis learns about requests and queues. The default has the built-in rows.
#[derive(Clone, Debug, Default)]
pub struct Sources(Table);

impl Sources {
    /// The rows of a YAML list, followed by the built-in rows with other names. The error names the row and its mistake.
    pub fn with_yaml(text: &str) -> Result<Self, String> {
        Table::with_yaml(text).map(Self)
    }

    /// What a metric of the table, or a series that is recorded from it, measures. A count of all requests gives `Some(None)`.
    pub fn harm_of(&self, metric: &str) -> Option<Option<Harm>> {
        let recorded =
            [("sextant:request_failures", Harm::Failures), ("sextant:request_latency", Harm::Latency)];
        if let Some((_, harm)) = recorded.into_iter().find(|(prefix, _)| metric.starts_with(prefix)) {
            return Some(Some(harm));
        }
        self.rows().iter().find_map(|row| {
            let suffix = row.duration().and_then(|duration| metric.strip_prefix(duration));
            let is_duration = matches!(suffix, Some("" | "_sum" | "_bucket"));
            let is_count = metric == row.counter();
            if matches!(row.side, Kind::Queue | Kind::Backlog) {
                (is_count || is_duration).then_some(Some(Harm::Backlog))
            } else if row.failure_metrics().any(|name| name == metric) {
                Some(Some(Harm::Failures))
            } else {
                (is_count || is_duration).then_some(is_duration.then_some(Harm::Latency))
            }
        })
    }

    /// Names and query templates that together mention every metric that a diagnosis may read.
    pub fn inputs(&self) -> Vec<String> {
        let others = metrics::templates().chain([OTHER_INPUTS]).map(str::to_owned);
        others.chain(self.rows().iter().flat_map(Source::metrics)).collect()
    }
}

impl Deref for Sources {
    type Target = Table;

    fn deref(&self) -> &Table {
        &self.0
    }
}
