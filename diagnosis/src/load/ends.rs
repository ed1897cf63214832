//! Reads the series of a source, and names the client and the server of each.

use std::collections::{BTreeSet, HashMap};

use sextant_changes::{Service, ServiceCall, TimeRange};
use sextant_checks::{Directory, Name, Snapshot};
use sextant_model::{Labels, place::Part, quote::quote};

use super::{WINDOW, metrics::deployment_of, scope::Scope};
use crate::{
    MINUTE, Points, Result, SECOND,
    sources::{End, Kind, Selection, Source, listed},
};

/// Samples may be this far apart.
pub const SCRAPE_INTERVAL_MAX: i64 = 20 * MINUTE;
/// The labels that [`read`] adds from `target_info`. No stored series has them, so queries must not use them.
const INFO_NAMESPACE: &str = "__namespace__";
const INFO_POD: &str = "__pod__";

/// Whose requests a series counts.
pub struct Ends {
    /// Empty unless it is an edge.
    pub client: Name,
    pub server: Name,
    /// The server's pod, if that is known.
    pub pod: String,
    /// The same for the client.
    pub client_pod: String,
    /// The workloads of the client and of the server, if the series names them. A canary's differs from its service's.
    pub workloads: [String; 2],
}

/// The sources that may have data in the cluster.
pub async fn sources(scope: &Scope<'_>) -> Result<Vec<Source>> {
    let (table, place) = (scope.reader.sources(), Source::collected_in(&scope.cluster_pattern()));
    let query =
        format!("group by (__name__) (last_over_time({{{}, {place}}}[{}s]))", table.signs(), WINDOW / SECOND);
    let found = scope.reader.series(&query, scope.last(0), MINUTE).await?;
    Ok(table.present(&found.iter().map(|(labels, _)| labels.metric_name()).collect()))
}

/// The calls in the cluster that the service graph may lack. They decide which namespaces are read, so no object is known yet.
pub async fn calls(scope: &Scope<'_>) -> Result<Vec<ServiceCall>> {
    let nothing = Snapshot::default();
    let (directory, mut calls) = (Directory::new(&nothing), BTreeSet::new());
    let service = |Name { namespace, name }| {
        // It may be a host such as `cart.shop`.
        let (name, namespace) = match name.split_once('.').filter(|_| namespace.is_empty()) {
            Some((name, namespace)) => (name.to_owned(), namespace.to_owned()),
            None => (name, namespace),
        };
        Service { cluster: scope.cluster.to_owned(), namespace, name, pod: String::new() }
    };
    for source in
        scope.sources.iter().filter(|source| source.side == Kind::Client && !source.is_always_read())
    {
        let alternatives = source.places(&scope.cluster_pattern(), None);
        let query = source.totals(&Selection { by: listed(source.labels()), alternatives });
        for (labels, _) in read(scope, source, &query, scope.last(0), MINUTE, SCRAPE_INTERVAL_MAX).await? {
            let Ends { client, server, .. } = identify(scope, &directory, source, &labels);
            calls.insert(ServiceCall { client: service(client), server: service(server) });
        }
    }
    let is_inside = |end: &Service| !end.namespace.is_empty() && !end.namespace.contains('.');
    Ok(calls.into_iter().filter(|call| is_inside(&call.client) && is_inside(&call.server)).collect())
}

/// Runs a query. An SDK's series may have their place only on `target_info`, so it is looked up, and other clusters are dropped.
pub async fn read(
    scope: &Scope<'_>,
    source: &Source,
    query: &str,
    range: TimeRange,
    step: i64,
    lookback: i64,
) -> Result<Vec<(Labels, Points)>> {
    let mut found = scope.reader.series_looking_back(query, range.clone(), step, lookback).await?;
    let is_unplaced = |labels: &Labels| Part::Namespace.own(|name| labels.get(name)).is_none();
    if !source.ends().any(|end| end.is_target) {
        return Ok(found);
    }
    let unplaced = found.iter().filter(|(labels, _)| is_unplaced(labels));
    let jobs: BTreeSet<_> = unplaced.filter_map(|(labels, _)| labels.get("job")).collect();
    if jobs.is_empty() {
        return Ok(found);
    }
    let [cluster, namespace, pod] =
        [Part::Cluster, Part::Namespace, Part::Pod].map(|part| part.subject_labels()[0]);
    let query = format!(
        "group by (job, instance, cluster, {cluster}, {namespace}, {pod}) (last_over_time(target_info{{job=~{}}}[{}s]))",
        any_of(jobs),
        (range.end() - range.start() + SCRAPE_INTERVAL_MAX) / SECOND
    );
    let mut infos = scope.reader.series(&query, *range.end()..=*range.end(), MINUTE).await?;
    let is_in = |info: &Labels, label| scope.is_local(info.get(label).unwrap_or(""));
    // What another cluster has collected says nothing about these series, unless its label only repeats the resource's.
    infos.retain(|(info, _)| is_in(info, "cluster") || info.get("cluster") == info.get(cluster));
    let is_local = |info: &Labels| is_in(info, cluster);
    // If several clusters use one identity, this one's wins.
    infos.sort_by_key(|(info, _)| is_local(info));
    let target = |labels: &Labels| labels.filter(|name| matches!(name, "job" | "instance"));
    let infos: HashMap<_, _> = infos.into_iter().map(|(info, _)| (target(&info), info)).collect();
    found.retain_mut(|(labels, _)| {
        let Some(info) = infos.get(&target(labels)).filter(|_| is_unplaced(labels)) else { return true };
        let [namespace, pod] = [namespace, pod].map(|name| info.get(name).unwrap_or(""));
        *labels = labels.to_builder().set(INFO_NAMESPACE, namespace).set(INFO_POD, pod).build();
        is_local(info)
    });
    Ok(found)
}

pub fn identify(scope: &Scope<'_>, directory: &Directory<'_>, source: &Source, labels: &Labels) -> Ends {
    let value = |names: &[String]| first(labels, names);
    let pod_of = |end: &End| value(&end.pod).or(labels.get(INFO_POD).filter(|_| end.is_target));
    let mesh_of = |end: &End| value(end.mesh_cluster.as_slice());
    // The end that reports is in this cluster.
    let is_reported_by_server = source.side == Kind::Server;
    let own_mesh = mesh_of(source.client().filter(|_| !is_reported_by_server).unwrap_or(source.server()));
    let name = |end: &End, near: &str| {
        let namespace =
            value(&end.namespace).or(labels.get(INFO_NAMESPACE).filter(|_| end.is_target)).unwrap_or("");
        let named = value(&end.name);
        let other_mesh = mesh_of(end).filter(|mesh| own_mesh.is_some_and(|own| own != *mesh));
        let cluster = value(end.cluster.as_slice()).or(other_mesh).unwrap_or("");
        if !source.is_scraped() || !scope.is_local(cluster) {
            return scope.peer(cluster, namespace, named.unwrap_or(""));
        }
        let owner = pod_of(end)
            .and_then(|pod| directory.owner(namespace, pod).or(deployment_of(pod).map(str::to_owned)));
        // A target's labels are only hints, and its `job` may be `NAMESPACE/NAME`.
        let workload = match end.is_target {
            true => owner.as_deref().or(named.and_then(|name| name.rsplit('/').next())),
            false => named.or(owner.as_deref()),
        };
        match (workload.or(pod_of(end)), value(&end.host)) {
            (Some(name), _) if namespace.is_empty() => {
                directory.service_of(directory.home_of(name).unwrap_or(""), name)
            }
            (Some(name), _) => directory.service_of(namespace, name),
            (None, Some(host)) => {
                let host = end.host_name(host, |namespace, name| directory.has_name(namespace, name));
                directory.service_at(if namespace.is_empty() { near } else { namespace }, without_port(&host))
            }
            (None, None) => Name::default(),
        }
    };
    let client = source.client().map(|end| name(end, "")).unwrap_or_default();
    let server = name(source.server(), &client.namespace);
    let workload_of = |end: &End| value(&end.name).filter(|_| !end.is_target && source.is_scraped());
    let workloads =
        [source.client(), Some(source.server())].map(|end| end.and_then(workload_of).unwrap_or(""));
    // A mesh does not name the client's pod, but the client's own proxy is scraped there.
    let is_clients = |pod: &&str| {
        directory.owner(&client.namespace, pod).as_deref().or(deployment_of(pod)) == Some(workloads[0])
    };
    let client_pod = source.client().and_then(pod_of).or(labels.get("pod").filter(is_clients));
    let [pod, client_pod] = [pod_of(source.server()), client_pod].map(|pod| pod.unwrap_or("").to_owned());
    Ends { client, server, pod, client_pod, workloads: workloads.map(str::to_owned) }
}

/// A quoted regular expression for some values.
pub fn any_of(values: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    quote(&Vec::from_iter(values.into_iter().map(|value| regex::escape(value.as_ref()))).join("|"))
}

/// Istio and Micrometer have words for an absent value.
fn first<'a>(labels: &'a Labels, names: &[String]) -> Option<&'a str> {
    names.iter().filter_map(|name| labels.get(name)).find(|value| !matches!(*value, "unknown" | "none"))
}

fn without_port(host: &str) -> &str {
    host.rsplit_once(':')
        .filter(|(name, _)| !name.contains(':') || name.ends_with(']'))
        .map_or(host, |(name, _)| name)
}
