//! Lists the clusters of a request that names none, the most troubled first. The number of queries does not depend on the clusters.

use std::collections::BTreeMap;

use futures::{StreamExt, stream};
use sextant_changes::{Wanted, params::rfc3339};
use sextant_incidents::makes_incident;
use sextant_kubernetes::ObjectFilter;
use sextant_model::quote::quote;
use tokio::time::Instant;

use crate::{
    MINUTE, Request, Result, SignalReader,
    coverage::{Coverage, until},
    load::{
        rows::for_each,
        scope::{given, literal},
    },
    sources::{self, Kind, Quantity, Selection},
    workload::is_critical,
};

/// Most clusters of a fleet have some lasting trouble. What has grown in this time counts [`GROWTH_FACTOR`] times.
const BASELINE_AGE: i64 = 60 * MINUTE;
const GROWTH_FACTOR: f64 = 4.0;
/// Half of one service, pod or alert, so that a wavering share of errors is no growth.
const GROWTH_MIN: f64 = 0.5;
const EVENTS_WINDOW: i64 = 15 * MINUTE;
/// Leaves query slots for others.
const CONCURRENCY: usize = 2;

/// A cluster, and what is known of it without a diagnosis.
#[derive(Clone, Debug, Default)]
pub struct Candidate {
    /// The empty name stands for all.
    pub name: String,
    pub signs: Vec<&'static str>,
    score: f64,
}

/// A number for each cluster.
type Amounts = BTreeMap<String, f64>;

enum Source {
    /// PromQL, whose series are summed by cluster.
    Metrics(String),
    Alerts {
        are_critical: bool,
    },
    WarningEvents,
}

struct Fleet<'a> {
    reader: &'a dyn SignalReader,
    request: &'a Request,
}

impl Candidate {
    pub fn new(name: String) -> Self {
        Self { name, ..Self::default() }
    }
}

/// Reads that fail are recorded in `coverage`, and the others still count.
pub async fn rank(
    reader: &dyn SignalReader,
    request: &Request,
    deadline: Instant,
    coverage: &mut Coverage,
) -> Vec<Candidate> {
    let fleet = Fleet { reader, request };
    let present = fleet.presence("");
    let (recorded, measured) =
        tokio::join!(until(deadline, fleet.recorded()), until(deadline, fleet.read(&present, request.at)));
    let mut names = coverage.accept("the list of clusters", recorded);
    names.extend(coverage.accept("the list of clusters", measured));
    if names.len() > 1 {
        // Data without a cluster counts for each.
        names.remove("");
    }
    let mut clusters = Vec::from_iter(names.into_keys().map(Candidate::new));
    if clusters.len() < 2 {
        return clusters;
    }
    let mut homes = Amounts::new();
    if !request.workload.is_empty() {
        let found = until(deadline, fleet.read(&fleet.presence(fleet.workload()), request.at)).await;
        homes = coverage.accept("the clusters of the workload", found);
    }
    let sources = coverage.accept("a sign of trouble", until(deadline, fleet.sources()).await);
    // The present comes first, in case the time runs out.
    let (signs, mut reads) = (fleet.signs(&sources), Vec::new());
    for at in [request.at, request.at - BASELINE_AGE] {
        reads.extend(signs.iter().map(|(.., source)| until(deadline, fleet.read(source, at))));
    }
    let found: Vec<_> = stream::iter(reads).buffered(CONCURRENCY).collect().await;
    let found = Vec::from_iter(found.into_iter().map(|read| coverage.accept("a sign of trouble", read)));
    for (index, (sign, weight, _)) in signs.iter().enumerate() {
        for cluster in &mut clusters {
            let [now, before] = [index, signs.len() + index]
                .map(|read| found[read].get(&cluster.name).copied().unwrap_or(0.0));
            if now > 0.0 {
                let factor = if now - before >= GROWTH_MIN { GROWTH_FACTOR } else { 1.0 };
                // The amount adds less than one, so that a large cluster does not win by its size.
                cluster.score += weight * factor + now / (now + 1.0);
                cluster.signs.push(sign);
            }
        }
    }
    let is_home = |cluster: &Candidate| homes.contains_key(&cluster.name);
    clusters.sort_by(|a, b| is_home(b).cmp(&is_home(a)).then(b.score.total_cmp(&a.score)));
    clusters
}

impl Fleet<'_> {
    /// The sources of requests to services that have data, apart from span metrics.
    async fn sources(&self) -> Result<Vec<sources::Source>> {
        let (table, at) = (self.reader.sources(), self.request.at);
        let found = self
            .reader
            .series(&format!("group by (__name__) ({{{}}})", table.signs()), at..=at, MINUTE)
            .await?;
        let mut present = table.present(&found.iter().map(|(labels, _)| labels.metric_name()).collect());
        present.retain(|source| source.side == Kind::Service && source.is_scraped());
        Ok(present)
    }

    /// The name, weight and source of each sign of trouble.
    fn signs(&self, sources: &[sources::Source]) -> [(&'static str, f64, Source); 9] {
        use Source::*;
        let (namespace, workload) = (&*self.request.namespace, self.workload());
        let place = matcher("namespace", namespace);
        let [service, pod] = [matcher("service", workload), pods_of(workload)];
        let served = |metric: &str, more: &str, offset: &str| {
            let kinds = r#"span_kind=~"SPAN_KIND_SERVER|SPAN_KIND_CONSUMER""#;
            format!(
                "sum by (cluster, namespace, service) (rate(traces_spanmetrics_{metric}{{{place}{service}{more}{kinds}}}[150s]{offset}))"
            )
        };
        let [failed, total] =
            [r#"status_code="STATUS_CODE_ERROR","#, ""].map(|status| served("calls_total", status, ""));
        let [latency, usual] = ["", " offset 30m"].map(|offset| {
            format!("{} / ({} > 0)", served("latency_sum", "", offset), served("calls_total", "", offset))
        });
        let is_failing = |share: String| format!("1 + ({share} >= 0.03)");
        let is_slow = |(now, usual): (String, String)| format!("({now} >= 0.05) > bool 2 * {usual}");
        let (mut failing, mut slow) =
            (vec![is_failing(format!("{failed} / ({total} > 0)"))], vec![is_slow((latency, usual))]);
        let namespaces = given(namespace).map(|name| quote(&regex::escape(&name)));
        for source in sources {
            let by = sources::listed(source.server().labels().chain(["cluster"]));
            let selection = Selection { by, alternatives: source.places(r#"".*""#, namespaces.as_deref()) };
            let shown = |quantity, range| source.shown(quantity, &selection, range);
            failing.extend(shown(Quantity::Failures, "[5m]").map(is_failing));
            slow.extend(
                shown(Quantity::Duration, "[5m]")
                    .zip(shown(Quantity::Duration, "[5m] offset 30m"))
                    .map(is_slow),
            );
        }
        // A service that is down has no spans of its own.
        let callee = matcher("server_namespace", namespace) + &matcher("server", workload);
        let [unanswered, calls] = ["failed_total", "total"].map(|metric| {
            format!("sum by (server_cluster, server_namespace, server) (rate(traces_service_graph_request_{metric}{{{callee}}}[150s]))")
        });
        let failing_calls = format!(
            r#"label_join(1 + ({unanswered} / ({calls} > 0) >= 0.03), "cluster", "", "server_cluster")"#
        );
        let unready = format!(
            r#"kube_pod_status_phase{{{place}{pod}phase=~"Pending|Running|Unknown"}} == 1
            unless on (cluster, namespace, pod) kube_pod_status_ready{{{place}{pod}condition="true"}} == 1
            or kube_deployment_status_replicas_unavailable{{{place}{}}} > 0"#,
            matcher("deployment", workload)
        );
        let silent = r#"group by (cluster, node) (sextant_silent_since_seconds{scope=~"node|objects"})"#;
        let down = r#"1 - kube_node_status_condition{condition="Ready",status="true"}"#;
        [
            ("failing requests", 16.0, Metrics(failing.join(" or "))),
            ("failing calls", 12.0, Metrics(failing_calls)),
            ("critical alerts", 8.0, Alerts { are_critical: true }),
            ("unready workloads", 2.0, Metrics(unready)),
            ("unready nodes", 3.0, Metrics(down.to_owned())),
            ("silent agents", 3.0, Metrics(silent.to_owned())),
            ("slow requests", 4.0, Metrics(slow.join(" or "))),
            ("alerts", 1.0, Alerts { are_critical: false }),
            ("warning events", 0.5, WarningEvents),
        ]
    }

    /// The clusters with metrics of the request's namespace, and of a workload unless it is empty.
    fn presence(&self, workload: &str) -> Source {
        let place = matcher("namespace", &self.request.namespace);
        let parts = [
            ("kube_node_info", matcher("node", workload)),
            ("kube_pod_info", pods_of(workload)),
            ("traces_spanmetrics_calls_total", matcher("service", workload)),
        ];
        let mut parts =
            parts.map(|(metric, own)| format!("group by (cluster) ({metric}{{{place}{own}}})")).to_vec();
        let signs = self.reader.sources().signs();
        parts.push(format!("group by (cluster) ({{{place}{}{signs}}})", pods_of(workload)));
        Source::Metrics(parts.join(" or "))
    }

    /// The clusters with objects in the request's namespace.
    async fn recorded(&self) -> Result<Amounts> {
        let namespaces = Vec::from_iter(given(&self.request.namespace));
        let is_scoped =
            self.reader.origin().is_some_and(|(tenants, _)| tenants.iter().any(|t| t.scope().is_some()));
        // All objects of a fleet would not fit a query's memory.
        let few = if namespaces.is_empty() && !is_scoped {
            ["Namespace", "Node"]
        } else {
            ["Pod", "ServiceAccount"]
        };
        let mut outlines = Vec::new();
        for kinds in [few.map(str::to_owned).to_vec(), Vec::new()] {
            if outlines.is_empty() {
                let filter =
                    ObjectFilter { namespaces: namespaces.clone(), kinds, ..ObjectFilter::default() };
                outlines = self.reader.outlines(&filter, Wanted::State(self.request.at), usize::MAX).await?;
            }
        }
        Ok(outlines.into_iter().map(|outline| (outline.version.id.cluster, 1.0)).collect())
    }

    async fn read(&self, source: &Source, at: i64) -> Result<Amounts> {
        let mut amounts = Amounts::new();
        match source {
            Source::Metrics(query) => {
                for (labels, points) in
                    self.reader.series(&format!("sum by (cluster) ({query})"), at..=at, MINUTE).await?
                {
                    let cluster = labels.get("cluster").unwrap_or("").to_owned();
                    amounts.extend(points.last().map(|(_, amount)| (cluster, *amount)));
                }
            }
            Source::Alerts { are_critical } => {
                let place = matcher("namespace", &self.request.namespace);
                let query =
                    format!("sum by (cluster, alertname, severity, sloth_severity) (ALERTS{{{place}}})");
                for (alert, points) in self.reader.series(&query, at..=at, MINUTE).await? {
                    if makes_incident(|name| alert.get(name)) && is_critical(&alert) == *are_critical {
                        let cluster = alert.get("cluster").unwrap_or("").to_owned();
                        *amounts.entry(cluster).or_default() +=
                            points.last().map_or(0.0, |(_, count)| *count);
                    }
                }
            }
            Source::WarningEvents => {
                let [start, end] = [at - EVENTS_WINDOW, at].map(rfc3339);
                let place =
                    given(&self.request.namespace).map(|name| format!(" AND namespace = {}", literal(&name)));
                let statement = format!(
                    "SELECT cluster, count(*) AS warnings FROM events WHERE time BETWEEN '{start}' AND '{end}' AND type = 'Warning'{} GROUP BY 1",
                    place.unwrap_or_default()
                );
                for_each(self.reader, &[statement], |row| {
                    amounts.insert(row.text("cluster")?.to_owned(), row.number("warnings")? as f64);
                    Ok(row.text("cluster")?.len())
                })
                .await?;
            }
        }
        Ok(amounts)
    }

    /// Without its kind.
    fn workload(&self) -> &str {
        self.request.workload.rsplit('/').next().unwrap_or("")
    }
}

/// A label matcher and a comma, or nothing for an empty value.
fn matcher(label: &str, value: &str) -> String {
    given(value).map(|value| format!("{label}={},", quote(&value))).unwrap_or_default()
}

/// The same for the pods of a workload.
fn pods_of(workload: &str) -> String {
    given(workload)
        .map(|name| format!("pod=~{},", quote(&(regex::escape(&name) + "(-.*)?"))))
        .unwrap_or_default()
}
