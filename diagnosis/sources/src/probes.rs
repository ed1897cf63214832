//! Leaves out the requests of health checks and scrapers: by their usual routes, and by the paths that pods state.

use sextant_model::quote::quote;

use crate::{
    Kind, POD_WORKLOADS, Source, View,
    text::{joined, label_name, looked_up, replaced},
};

/// Recorded for each unusual path that a workload's probes request. The label `route` has it without its outer slashes.
pub const PROBE_ROUTES: &str = "sextant:workload_probe:info";

/// A route may follow a method, as in a span's name, and Django's may be a regular expression.
pub(crate) const USUAL: &str = concat!(
    "(?:GET |HEAD )?[$^]?/?(?:",
    "(?:-/|q/|_)?(?:(?:ready|live|startup)z|ready|readiness|liveness|ping|metrics)",
    "|(?:-/|q/|_|api/|management/)?health(?:z|y|[-_]?check)?(?:/(?:live(?:ness)?|ready|readiness|start(?:ed|up)|[*][*]|[{][*]path[}]))?",
    "|actuator(?:/.*)?|grpc[.]health[.]v1[.]Health/.*",
    ")/?[$]?"
);
/// Its group is the same for a route and for the path that requests it.
const BARE: &str = "(?:GET |HEAD )?[$^]?/?(.*?)/?[$]?";
/// Marks the series whose route some workload of the cluster probes.
pub(crate) const SUSPECT: &str = "to_probe";

/// The expression of [`PROBE_ROUTES`]. Users request `/` too.
pub fn probe_routes() -> String {
    let paths = format!("kube_pod_probe_path{{path!~{}}}", quote(&format!("/?|{USUAL}")));
    let owners = format!("topk by (cluster, namespace, pod) (1, {POD_WORKLOADS})");
    let owned = format!("{paths} * on (cluster, namespace, pod) group_left (workload) {owners}");
    let by_workload = format!("group by (cluster, namespace, workload, path) ({owned})");
    format!(
        "group by (cluster, namespace, workload, route) ({})",
        replaced(&by_workload, "route", "$1", "path", BARE)
    )
}

fn routes_as(label: &str, view: &View<'_>) -> String {
    joined(&format!("last_over_time({PROBE_ROUTES}[{}])", view.window.history()), label, &["route"])
}

impl Source {
    /// The label by which probes can be told.
    pub(crate) fn probed_route(&self) -> Option<&str> {
        let of_spans = (!self.is_scraped()).then_some("span_name");
        self.dimensions.get("route").map(String::as_str).or(of_spans).filter(|_| self.side == Kind::Service)
    }

    /// A matcher, after a comma.
    pub(crate) fn without_usual_probes(&self) -> String {
        self.probed_route()
            .map(|label| format!(", {}!~{}", label_name(label), quote(USUAL)))
            .unwrap_or_default()
    }
}

/// Gives series the label [`SUSPECT`]. Their other routes can then be added up before their workload is sought.
pub(crate) fn marked(query: &str, route: &str, view: &View<'_>) -> String {
    let routes = joined(&routes_as("to_route", view), SUSPECT, &["route"]);
    looked_up(&replaced(query, "to_route", "$1", route, BARE), "cluster, to_route", SUSPECT, &routes)
}

/// Removes the marked series that are probes of their own workload, and then the mark.
pub(crate) fn removed(query: &str, view: &View<'_>) -> String {
    let routes = routes_as(SUSPECT, view);
    format!("sum without ({SUSPECT}) ({query} unless on (cluster, namespace, workload, {SUSPECT}) {routes})")
}
