//! Writes the PromQL that turns a row's own labels into those of a workload.
//!
//! A function on labels fails if it makes two series equal. So each step only adds labels, whose names begin with `to_` for the
//! server and `from_` for the client, and one sum at the end removes the others.

use sextant_model::place::Part;

use crate::{
    COLLECTOR, End, Kind, SPANS, Source, Split, View,
    end::{HOST_GROUP, NAMESPACE_GROUP, TRAILING_WORDS},
    text::{joined, listed, looked_up, replaced},
};

/// The labels of a workload's request series.
pub const IDENTITY: &str = "cluster, namespace, environment, workload, service";
/// Recorded for each workload whose spans have another service name. The value is 1 if that name stands for this workload.
pub const SERVICE_WORKLOADS: &str = "sextant:service_workload:info";
/// Recorded for each Kubernetes Service that is not named after a workload.
pub const HOST_WORKLOADS: &str = "sextant:host_workload:info";
/// Recorded for each Service and workload, with `NAMESPACE-NAME` as `joined` and its host name as `host`.
pub const JOINED_NAMES: &str = "sextant:joined_name:info";
/// Recorded for each workload whose pages are turned off.
pub const MUTED_WORKLOADS: &str = "sextant:workload_muted:info";
/// Recorded for each pod.
pub const POD_WORKLOADS: &str = "sextant:pod_workload:info";
/// The pods whose direct owner is their workload. Unlike a Deployment's, their names do not give it away.
const CONTROLLED_PODS: &str = r#"kube_pod_info{created_by_kind=~"StatefulSet|DaemonSet"}"#;
const TRACED_SERVICES: &str = "sextant:service_outcomes:rate5m";

const ENVIRONMENTS: [&str; 2] = ["deployment.environment.name", "deployment.environment"];
/// The first of some joined values. Istio and Micrometer have words for an absent one.
const FIRST_VALUE: &str = "(?:(?:unknown|none)?(?:;|$))*([^;]*).*";
/// The pod of a Deployment.
const GENERATED_NAME: &str = "(.+)-[^-]{8,10}-[^-]{5}";
const PORT: &str = "(?::[0-9]+)?";
/// These look like `SERVICE` or `SERVICE.NAMESPACE`.
const OUTSIDE: &str = r"(?:localhost|[^.]+\.(?:com|io|net|org))";

/// The expression of [`JOINED_NAMES`].
pub fn joined_names() -> String {
    let workloads = joined(
        &format!("group by (cluster, namespace, workload) ({POD_WORKLOADS})"),
        "service",
        &["workload"],
    );
    let names = format!(
        "group by (cluster, namespace, service) (kube_service_info or {HOST_WORKLOADS} or {workloads})"
    );
    let named = format!(
        r#"label_join(label_join({names}, "joined", "-", "namespace", "service"), "host", ".", "service", "namespace")"#
    );
    replaced(&named, "host", "$1.svc", "host", "(.+)")
}

/// Adds labels to a query.
struct Steps<'a> {
    query: String,
    prefix: &'a str,
}

impl Steps<'_> {
    fn label(&self, name: &str) -> String {
        format!("{}_{name}", self.prefix)
    }

    /// Sets a label to the first value of some others, and returns its name.
    fn first(&mut self, name: &str, from: &[&str]) -> String {
        let label = self.label(name);
        if !from.is_empty() {
            self.query = replaced(&joined(&self.query, &label, from), &label, "$1", &label, FIRST_VALUE);
        }
        label
    }

    /// Sets a label to the first group of a pattern, and returns its name.
    fn extract(&mut self, name: &str, from: &str, pattern: &str) -> String {
        let label = self.label(name);
        self.query = replaced(&self.query, &label, "$1", from, pattern);
        label
    }

    /// Finds the series of `table` with this end's namespace and the value of a label. Returns the label that gets its `wanted` one.
    fn look_up(&mut self, name: &str, label: &str, table: &str, key: &str, wanted: &str) -> String {
        let (namespace, found) = (self.label("namespace"), self.label(name));
        let table = format!("group by (cluster, namespace, {key}, {wanted}) ({table})");
        let pairs = [(&*namespace, "namespace"), (label, key), (&*found, wanted)];
        let table = pairs.iter().fold(table, |table, (name, from)| joined(&table, name, &[*from]));
        self.query = looked_up(&self.query, &format!("cluster, {namespace}, {label}"), &found, &table);
        found
    }

    /// An SDK's series may have their place only on `target_info`.
    fn read_target_info(&mut self, row: &Source, history: &str) -> [String; 3] {
        let [namespaces, pods, environments] =
            [Part::Namespace.attributes(), Part::Pod.attributes(), ENVIRONMENTS]
                .map(|names| names.map(|name| row.attribute(name)));
        let labels = listed([&namespaces, &pods, &environments].into_iter().flatten());
        let query =
            format!("group by (cluster, job, instance, {labels}) (last_over_time(target_info[{history}]))");
        let mut info = Steps { query, prefix: self.prefix };
        let found = [("info_namespace", namespaces), ("info_pod", pods), ("info_environment", environments)]
            .map(|(name, from)| info.first(name, &texts(&from)));
        self.query = looked_up(&self.query, "cluster, job, instance", &found.join(", "), &info.query);
        found
    }

    /// Turns a proxy's name for a Service into its host name, as [`End::host_name`] does.
    fn read_pattern(&mut self, host: &str, end: &End, view: &View<'_>) {
        let Some(pattern) = &end.pattern else { return };
        let place =
            if end.has_joined_hosts() { String::new() } else { format!(".${{{NAMESPACE_GROUP}}}.svc") };
        self.query = replaced(&self.query, host, &format!("${{{HOST_GROUP}}}{place}"), host, &pattern.text);
        if !end.has_joined_hosts() {
            return;
        }
        let known = match view.needs_no_ruler {
            true => joined_names(),
            false => format!("last_over_time({JOINED_NAMES}[{}])", view.window.history()),
        };
        let mut hosts = Vec::new();
        for words in TRAILING_WORDS {
            let key = self.extract("joined", host, &format!("(.+)(?:-[^-]+){{{words}}}"));
            let found = self.label(&format!("host{words}"));
            let table = joined(&joined(&known, &key, &["joined"]), &found, &["host"]);
            self.query = looked_up(&self.query, &format!("cluster, {key}"), &found, &table);
            hosts.push(found);
        }
        self.first("host", &[&texts(&hosts)[..], &[host]].concat());
    }

    /// Returns the labels of a host that is in the cluster, of its Service and of that one's namespace.
    fn read_host(&mut self, host: &str, allows_short: bool) -> [String; 3] {
        let rest = format!(r"\.[^.:]+(?:\.svc(?:\.[^:]*)?){}", if allows_short { "?" } else { "" });
        let inside = self.extract("inside", host, &format!("([^.:]+(?:{rest})?){PORT}"));
        self.query = replaced(&self.query, &inside, "", &inside, OUTSIDE);
        let service = self.extract("host_service", &inside, "([^.]+).*");
        let namespace = self.extract("host_namespace", &inside, r"[^.]+\.([^.]+).*");
        [inside, service, namespace]
    }
}

impl Source {
    /// The labels that [`Self::identified`] reads, other than the cluster.
    pub(crate) fn identifying_labels(&self, view: &View<'_>) -> Vec<String> {
        let (server, environments) = (self.server(), ENVIRONMENTS.map(|name| self.attribute(name)));
        let mut labels = Vec::from_iter(server.labels());
        match self.client() {
            Some(client) if view.split == Split::Caller => labels.extend(client.labels()),
            Some(client) if !server.host.is_empty() => labels.extend(texts(&client.namespace)),
            Some(_) => {}
            None if self.is_scraped() => labels.extend(texts(&environments)),
            None => labels.extend(["workload", "environment"]),
        }
        if self.is_scraped() {
            labels.extend(["job", "instance"]);
        }
        labels.retain(|label| Some(*label) != server.cluster.as_deref());
        labels.into_iter().map(str::to_owned).collect()
    }

    /// Sums series by their [`IDENTITY`] and some `kept` labels. They must have the label `cluster`.
    pub(crate) fn identified(&self, query: String, view: &View<'_>, kept: &[&str]) -> String {
        let (mut steps, mut results) = (Steps { query, prefix: "from" }, Vec::new());
        if let Some(client) = self.client().filter(|_| view.split == Split::Caller) {
            let [namespace, _, workload, service] = self.name_end(&mut steps, client, view);
            let cluster = client.cluster.clone().unwrap_or_else(|| "cluster".to_owned());
            results.extend([
                ("caller_cluster", cluster),
                ("caller_namespace", namespace),
                ("caller", workload),
                ("caller_service", service),
            ]);
        }
        steps.prefix = "to";
        let server = self.name_end(&mut steps, self.server(), view);
        results.extend(["namespace", "environment", "workload", "service"].into_iter().zip(server));
        // This keeps the values that the results overwrite.
        let mut query =
            joined(&steps.query, "to_former", &["namespace", "environment", "workload", "service"]);
        for (name, from) in &results {
            query = joined(&query, name, &[from]);
        }
        let by = results.iter().map(|(name, _)| *name).chain(kept.iter().copied());
        format!("sum by (cluster, {}) ({query})", Vec::from_iter(by).join(", "))
    }

    /// Returns the labels that have an end's namespace, environment, workload and service.
    fn name_end(&self, steps: &mut Steps<'_>, end: &End, view: &View<'_>) -> [String; 4] {
        let environment = steps.label("environment");
        let [namespace, workload, service] = match self.is_scraped() {
            true => self.name_scraped_end(steps, end, view),
            false => self.name_end_of_spans(steps, end, view),
        };
        if self.side == Kind::Service {
            steps.query = replaced(&steps.query, &environment, "", &namespace, ".+");
        }
        [namespace, environment, workload, service]
    }

    fn name_end_of_spans(&self, steps: &mut Steps<'_>, end: &End, view: &View<'_>) -> [String; 3] {
        let [namespace, service] =
            [("namespace", &end.namespace), ("name", &end.name)].map(|(name, from)| {
                let label = steps.label(name);
                steps.query =
                    joined(&steps.query, &label, &[from.first().map_or("to_nothing", String::as_str)]);
                label
            });
        let other = match self.side {
            Kind::Service => {
                steps.query = joined(&steps.query, &steps.label("environment"), &["environment"]);
                "workload".to_owned()
            }
            _ => steps.look_up("alias", &service, &view.aliases(false), "service", "workload"),
        };
        steps.extract("workload", &service, "(.+)");
        [namespace, steps.extract("workload", &other, "(.+)"), service]
    }

    fn name_scraped_end(&self, steps: &mut Steps<'_>, end: &End, view: &View<'_>) -> [String; 3] {
        let history = view.window.history();
        let [info_namespace, info_pod, info_environment] = match end.is_target {
            true => steps.read_target_info(self, &history),
            false => ["info_namespace", "info_pod", "info_environment"].map(|name| steps.label(name)),
        };
        let (mut namespaces, mut names) = (texts(&end.namespace), Vec::new());
        namespaces.push(&info_namespace);
        let (host, near) = (steps.first("host", &texts(&end.host)), steps.label("near"));
        steps.read_pattern(&host, end, view);
        let [inside, host_service, host_namespace] = match end.host.is_empty() {
            true => Default::default(),
            false => steps.read_host(&host, end.name.is_empty()),
        };
        if !end.host.is_empty() {
            // A caller resolves a bare name in its own namespace.
            let callers = self.client().map(|client| texts(&client.namespace)).unwrap_or_default();
            steps.first("near", &callers);
            steps.query = replaced(&steps.query, &near, "", &inside, "");
            namespaces.extend([&*host_namespace, &*near]);
        }
        let namespace = steps.first("namespace", &namespaces);
        if self.side == Kind::Service {
            let [current, former] = ENVIRONMENTS.map(|name| self.attribute(name));
            steps.first("environment", &[&current, &former, &info_environment]);
        }

        let mut name = steps.first("name", &texts(&end.name));
        if end.is_target {
            // Its `job` may be `NAMESPACE/NAME`.
            name = steps.extract("name", &name, ".*/(.*)");
        }
        let (mut owners, mut grouped) = (Vec::new(), Vec::new());
        if end.pod.is_empty() {
            names.push(name.clone());
        } else {
            let pod = steps.first("pod", &[&texts(&end.pod)[..], &[&*info_pod]].concat());
            let mut pods = format!("last_over_time({POD_WORKLOADS}[{history}])");
            if view.needs_no_ruler {
                let infos = format!("last_over_time({CONTROLLED_PODS}[{history}])");
                let owned = joined(&infos, "workload", &["created_by_name"]);
                pods = format!("{pods} or on (cluster, namespace, pod) {owned}");
            }
            owners.push(steps.look_up("owner", &pod, &pods, "pod", "workload"));
            let deployment = steps.extract("deployment", &pod, GENERATED_NAME);
            if self.is_otlp && (end.is_target || self.name == COLLECTOR) {
                // Outside Kubernetes, `service.namespace` tells services apart. Span metrics name their workload likewise.
                let label = steps.label("grouped");
                steps.query = joined(&steps.query, &label, &[&namespace, &pod, "job"]);
                steps.query = replaced(&steps.query, &label, "$1:$2", &label, ";;([^/]+)/(.+)");
                steps.query = replaced(&steps.query, &label, "", &label, ".*;.*");
                grouped.push(label);
            }
            // A target's labels are only hints, and the Collector names a service.
            names.extend(if end.is_target || self.name == COLLECTOR {
                [deployment, name.clone(), pod]
            } else {
                [name.clone(), deployment, pod]
            });
        }
        if !end.host.is_empty() {
            names.push(host_service);
            if view.has_outside_hosts {
                names.push(steps.extract("outside", &host, &format!("(.+?){PORT}")));
            }
        }
        let guess = steps.first("guess", &texts(&names));
        if self.name == COLLECTOR {
            // A service that also has spans is the same workload in both, or its requests would count twice.
            let alias = steps.look_up("alias", &name, &view.aliases(false), "service", "workload");
            let traced = steps.look_up("traced", &name, TRACED_SERVICES, "service", "service");
            owners.splice(..0, [alias, traced]);
        } else if !end.is_target {
            owners.push(steps.look_up(
                "alias",
                &guess,
                &view.aliases(!end.host.is_empty()),
                "service",
                "workload",
            ));
        }
        owners.splice(..0, grouped.clone());
        owners.push(guess);
        let workload = steps.first("workload", &texts(&owners));
        if [SPANS, COLLECTOR].contains(&&*self.name) {
            return [namespace, workload, name];
        }
        // A workload keeps the name of its budgets whichever source is used.
        let of_spans = steps.look_up(
            "span_service",
            &workload,
            &view.recorded(SERVICE_WORKLOADS),
            "workload",
            "service",
        );
        let own = grouped.first().map(|label| steps.extract("ungrouped", label, "[^:]+:(.+)"));
        let service = steps.first(
            "service",
            &Vec::from_iter([&*of_spans].into_iter().chain(own.as_deref()).chain([&*workload])),
        );
        [namespace, workload, service]
    }
}

fn texts(labels: &[String]) -> Vec<&str> {
    labels.iter().map(String::as_str).collect()
}
