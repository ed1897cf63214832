//! Finds the workloads that firing alerts are about, and those that have caused them.

use std::collections::{BTreeSet, HashMap};

use serde_json::Value;
use sextant_changes::params::rfc3339;
use sextant_kubernetes::{parse_time, text, workload_of_name};
use sextant_model::{
    Labels, METRIC_NAME,
    place::{ORIGIN_LABEL, Part},
};

use super::{
    filter::{Filter, fits, label},
    inventory::Inventory,
    names::{Homes, Wanted},
    owners::{Id, workload_of_job},
};
use crate::{Result, coverage::internal, load::rows::for_each, sources::Identity};

/// What a label names.
#[derive(Clone, Copy, PartialEq)]
enum Named {
    /// A workload or a service.
    Any,
    Controller(&'static str),
    Job,
    Pod,
}

/// Labels, each with that of its namespace if it has its own. The first that names a workload applies. A proxy's peer comes
/// early, as `pod` and `service` then name the proxy.
const LABELS: [(&str, Named, &str); 20] = [
    ("workload", Named::Any, ""),
    ("destination_workload", Named::Any, "destination_workload_namespace"),
    ("destination_service_name", Named::Any, "destination_service_namespace"),
    ("dst_deployment", Named::Any, "dst_namespace"),
    ("exported_service", Named::Any, "exported_namespace"),
    ("deployment", Named::Controller("Deployment"), ""),
    ("statefulset", Named::Controller("StatefulSet"), ""),
    ("daemonset", Named::Controller("DaemonSet"), ""),
    ("cronjob", Named::Controller("CronJob"), ""),
    ("job_name", Named::Job, ""),
    ("exported_pod", Named::Pod, "exported_namespace"),
    (Part::Pod.subject_labels()[0], Named::Pod, ""),
    (Part::Pod.label(), Named::Pod, ""),
    ("k8s_deployment_name", Named::Controller("Deployment"), ""),
    ("service", Named::Any, ""),
    ("service_name", Named::Any, ""),
    ("sloth_service", Named::Any, ""),
    ("server", Named::Any, "server_namespace"),
    ("app", Named::Any, ""),
    ("application", Named::Any, ""),
];

/// What the ruler has recorded as the likely cause of an incident.
pub(super) struct Cause {
    /// `KIND [NAMESPACE/]NAME[ in CLUSTER]`.
    object: String,
    /// The worst of the incident's alerts that were active at the end of the range.
    alert: Labels,
}

/// The incidents at the end of the range.
#[derive(Default)]
pub(super) struct Incidents {
    /// Their alerts that were active then.
    alerts: Vec<Labels>,
    pub causes: Vec<Cause>,
}

/// The pending and the firing alerts of rules. These are all that the caller may see, since alerts name their place in many ways.
pub(super) async fn of_rules(filter: &Filter<'_>) -> Result<Vec<Labels>> {
    Ok(filter.instant("ALERTS").await?.into_iter().map(|(labels, _)| labels).collect())
}

pub(super) async fn incidents(filter: &Filter<'_>) -> Result<Incidents> {
    let time = rfc3339(filter.end);
    let statement = format!("SELECT cause_object, alerts FROM incidents_during('{time}', '{time}')");
    let mut found = Incidents::default();
    for_each(filter.reader, &[statement], |row| {
        let (listed, known) = (row.text("alerts")?, found.alerts.len());
        for alert in serde_json::from_str::<Vec<Value>>(listed).map_err(internal)? {
            let [start, end] = ["/start", "/end"].map(|bound| parse_time(text(&alert, bound)));
            if start <= Some(filter.end) && end.is_none_or(|end| filter.end < end) {
                let pairs = alert["labels"].as_object().into_iter().flatten();
                let pairs = pairs.filter_map(|(name, value)| Some((name.as_str(), value.as_str()?)));
                found.alerts.push(Labels::from_pairs(pairs).map_err(internal)?);
            }
        }
        let object = row.text("cause_object")?;
        // An incident lists its worst alert first.
        if let Some(worst) = found.alerts.get(known)
            && !object.is_empty()
        {
            found.causes.push(Cause { object: object.to_owned(), alert: worst.clone() });
        }
        Ok(listed.len())
    })
    .await?;
    Ok(found)
}

/// The alerts that other programs have posted are only in the incidents. Those also have the rules' alerts, with more labels, and
/// from the time when they were pending.
pub(super) fn firing(of_rules: &[Labels], incidents: &Incidents) -> Vec<Labels> {
    let (mut firing, mut by_name) = (BTreeSet::new(), HashMap::<_, Vec<_>>::new());
    for series in of_rules {
        let alert = series.filter(|name| ![METRIC_NAME, "alertstate"].contains(&name));
        if label(series, "alertstate") == "firing" {
            firing.insert(alert.clone());
        }
        by_name.entry(label(series, "alertname")).or_default().push(alert);
    }
    let is_posted = |alert: &&Labels| {
        let mut namesakes = by_name.get(label(alert, "alertname")).into_iter().flatten();
        !namesakes.any(|of_rule| of_rule.iter().all(|(name, value)| alert.get(name) == Some(value)))
    };
    firing.extend(incidents.alerts.iter().filter(is_posted).cloned());
    firing.into_iter().collect()
}

/// Adds the name of the service that an alert is about. Its requests may have ceased, and then no other signal has that name.
pub(super) fn add_names(filter: &Filter<'_>, alert: &Labels, wanted: &mut Wanted) {
    if let Some((Named::Any, name)) = subjects(alert).next()
        && filter.may_contain(&name.cluster, &name.namespace)
    {
        wanted.add_service(name);
    }
}

pub(super) fn add_to(
    inventory: &mut Inventory,
    filter: &Filter<'_>,
    homes: &Homes,
    firing: Vec<Labels>,
    causes: Vec<Cause>,
) {
    // The built-in rules give both labels to the alerts of a service. It stays listed while it has no requests.
    for alert in firing.iter().filter(|alert| alert.get("service").and(alert.get("workload")).is_some()) {
        if let Some((_, name)) = subjects(alert).next() {
            inventory.entry_of(filter, homes, &name);
        }
    }
    let mut servers = HashMap::<String, Vec<Id>>::new();
    for (id, entry) in &inventory.entries {
        for service in entry.recent.iter().flat_map(|requests| &requests.services) {
            servers.entry(service.clone()).or_default().push(id.clone());
        }
    }
    for alert in firing {
        let each = subjects(&alert).map(|(named, name)| find(inventory, homes, &servers, named, &name));
        let about = each.into_iter().find(|found| !found.is_empty()).unwrap_or_default();
        for id in about {
            if let Some(entry) = inventory.entries.get_mut(&id) {
                entry.alerts.push(alert.clone());
            }
        }
    }
    for cause in causes {
        let Some((named, name)) = cause.subject() else { continue };
        for id in find(inventory, homes, &servers, named, &name) {
            if let Some(entry) = inventory.entries.get_mut(&id) {
                entry.caused.insert(cause.alert.clone());
            }
        }
    }
}

impl Cause {
    /// `None` for other objects, such as a ConfigMap that has the name of its workload.
    fn subject(&self) -> Option<(Named, Identity)> {
        let (object, cluster) = self.object.split_once(" in ").unwrap_or((&self.object, ""));
        let (kind, name) = object.split_once(' ')?;
        let (namespace, name) = name.split_once('/').unwrap_or(("", name));
        let named = match kind {
            "Deployment" | "StatefulSet" | "DaemonSet" | "CronJob" | "Rollout" | "Service" => Named::Any,
            "Job" => Named::Job,
            "Pod" => Named::Pod,
            _ => return None,
        };
        let [cluster, namespace, workload] = [cluster, namespace, name].map(str::to_owned);
        Some((named, Identity { cluster, namespace, workload, environment: String::new() }))
    }
}

/// What an alert's labels name, in the order of [`LABELS`].
fn subjects(alert: &Labels) -> impl Iterator<Item = (Named, Identity)> {
    let own = move |part: Part| part.own(|name| alert.get(name));
    // With both labels, `cluster` is an exporter's own.
    let cluster =
        alert.get(ORIGIN_LABEL).or(own(Part::Cluster)).or(alert.get("server_cluster")).unwrap_or("");
    LABELS.into_iter().filter_map(move |(name, named, namespace)| {
        // Istio has a word for an absent value.
        let workload = alert.get(name).filter(|value| *value != "unknown")?;
        let namespace = alert.get(namespace).or(own(Part::Namespace)).unwrap_or("");
        let environment = if namespace.is_empty() { label(alert, "environment") } else { "" };
        let [cluster, namespace, workload, environment] =
            [cluster, namespace, workload, environment].map(str::to_owned);
        Some((named, Identity { cluster, namespace, workload, environment }))
    })
}

/// An alert that names no cluster or namespace is about the namesakes in all, unless a service has no place either.
fn find(
    inventory: &Inventory,
    homes: &Homes,
    servers: &HashMap<String, Vec<Id>>,
    named: Named,
    name: &Identity,
) -> BTreeSet<Id> {
    let is_near = |id: &&Id| {
        fits(&name.cluster, &id.cluster)
            && fits(&name.namespace, &id.namespace)
            && (id.environment.is_empty() || fits(&name.environment, &id.environment))
    };
    let called = |own: &str, is_wanted: &dyn Fn(&Id) -> bool| {
        BTreeSet::from_iter(inventory.named(own).filter(is_near).filter(|id| is_wanted(id)).cloned())
    };
    let or_else = |found: BTreeSet<Id>, other: &dyn Fn() -> BTreeSet<Id>| {
        if found.is_empty() { other() } else { found }
    };
    let own = &*name.workload;
    match named {
        Named::Controller(kind) => called(own, &|id| id.kind == kind),
        Named::Job => {
            let jobs = inventory.controllers.jobs().filter(|(job, _)| job.name == own && is_near(job));
            or_else(jobs.map(|(_, workload)| workload.clone()).collect(), &|| {
                called(workload_of_job(own), &Id::is_batch)
            })
        }
        Named::Pod => {
            let owners = inventory.owners([&name.cluster, &name.namespace], own).cloned().collect();
            or_else(owners, &|| called(workload_of_name(own, ""), &|id| !id.kind.is_empty()))
        }
        Named::Any => {
            let is_same = |id: &Id| {
                [&id.cluster, &id.namespace, &id.environment]
                    == [&name.cluster, &name.namespace, &name.environment]
            };
            let mut exact = called(own, &|id| id.kind.is_empty() && is_same(id));
            exact.extend(homes.of(name).iter().cloned());
            or_else(exact, &|| {
                let serving = servers.get(own).into_iter().flatten().filter(is_near).cloned();
                called(own, &|_| true).into_iter().chain(serving).collect()
            })
        }
    }
}
