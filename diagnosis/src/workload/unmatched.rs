//! Finds the metrics that look like requests, but belong to no source. No alert would tell of their failures.

use sextant_model::{Labels, METRIC_NAME, place::Part, quote::quote};

use super::{
    filter::{Filter, fits, label},
    inventory::Inventory,
    owners::Id,
};
use crate::Result;

/// A counter of requests, or the count of their durations.
const LIKELY: &str = "(.+[_.])?(requests?|(http|grpc|rpc)[_.]server[_.](handled|handling|calls?|duration)|http[_.]responses?)([_.].+)?[_.](total|count)";
/// Calls to others, sizes, and what hosts, Kubernetes, Sextant, and the proxies that are sources say about themselves.
const UNLIKELY: &str = ".*(client|outbound|outgoing|upstream|size|bytes|active|flight|cache|dns|retr[iy]|fail|error).*|\
    (promhttp|node|apiserver|field_validation|aggregator|authentication|authorization|kube[a-z]*|etcd|sextant|otelcol|traces|traefik|envoy|istio|nginx|hubble|inbound|control|route)[_.].*|\
    request_total|.*:.*";
/// Of one workload.
const NAMES_MAX: usize = 10;

pub(super) async fn read(filter: &Filter<'_>) -> Result<Vec<Labels>> {
    let known = filter.reader.sources().signs().replacen("=~", "!~", 1);
    let names = format!("{METRIC_NAME}=~{}, {METRIC_NAME}!~{}, {known}", quote(LIKELY), quote(UNLIKELY));
    let [namespaces, pods] = [Part::Namespace, Part::Pod].map(|part| part.labels().join(", "));
    let query = format!(
        "group by ({METRIC_NAME}, cluster, {namespaces}, {pods}, job) ({})",
        filter.select("", &names)
    );
    Ok(filter.instant(&query).await?.into_iter().map(|(labels, _)| labels).collect())
}

/// A sender that is no known workload or service is listed under its `job`.
pub(super) fn add_to(inventory: &mut Inventory, filter: &Filter<'_>, metrics: &[Labels]) {
    for labels in metrics {
        let subject =
            |part: Part| part.subject_labels().into_iter().find_map(|name| labels.get(name)).unwrap_or("");
        let (cluster, namespace) = (label(labels, "cluster"), subject(Part::Namespace));
        let name = label(labels, "job").rsplit('/').next().unwrap_or_default();
        let mut senders = Vec::from_iter(inventory.owners([cluster, namespace], subject(Part::Pod)).cloned());
        if senders.is_empty() {
            let near = inventory
                .named(name)
                .filter(|id| fits(cluster, &id.cluster) && fits(namespace, &id.namespace));
            senders.extend(near.cloned());
        }
        if senders.is_empty() && !name.is_empty() && filter.may_contain(cluster, namespace) {
            senders.push(Id { namespace: namespace.to_owned(), ..Id::at(labels, "", name) });
        }
        for id in senders {
            let names = &mut inventory.entries.entry(id).or_default().unmatched;
            names.insert(labels.metric_name().to_owned());
            if names.len() > NAMES_MAX {
                names.pop_last();
            }
        }
    }
}
