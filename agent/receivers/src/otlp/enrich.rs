//! Adds a pod's identity to a resource, under the names of OpenTelemetry's semantic conventions.

use std::{collections::BTreeMap, net::IpAddr, ops::Range, str, sync::Arc};

use sextant_agent_source::{Context, PodInfo, Route};
use sextant_kubernetes::workload_of_name;
use sextant_model::{Labels, LabelsBuilder};
use sextant_otlp::{
    LABEL_PREFIX,
    wire::{Field, Wire, WireError, begin_message, end_message, put_field, wire_error},
};

use crate::senders::{Senders, sole_container};

const ATTRIBUTES_MAX: usize = 4096;
const ANNOTATION_PREFIX: &str = "resource.opentelemetry.io/";

const CLUSTER: &str = "k8s.cluster.name";
const NODE: &str = "k8s.node.name";
const NAMESPACE: &str = "k8s.namespace.name";
const POD: &str = "k8s.pod.name";
const POD_UID: &str = "k8s.pod.uid";
const POD_IP: &str = "k8s.pod.ip";
const CONTAINER: &str = "k8s.container.name";
const SERVICE: &str = "service.name";
const INSTANCE: &str = "service.instance.id";
/// Kinds of workload with their attributes, owners first.
const WORKLOADS: [(&str, &str); 7] = [
    ("Deployment", "k8s.deployment.name"),
    ("Rollout", "k8s.rollout.name"),
    ("StatefulSet", "k8s.statefulset.name"),
    ("DaemonSet", "k8s.daemonset.name"),
    ("CronJob", "k8s.cronjob.name"),
    ("Job", "k8s.job.name"),
    ("ReplicaSet", "k8s.replicaset.name"),
];

/// An encoded resource.
pub(super) struct Resource<'a> {
    raw: &'a [u8],
    /// The attributes that the sender has set. A value that is not a string appears empty.
    given: BTreeMap<&'a str, &'a str>,
}

impl<'a> Resource<'a> {
    pub fn read(raw: &'a [u8]) -> Result<Self, WireError> {
        let (mut fields, mut given) = (Wire::new(raw, 0..raw.len()), BTreeMap::new());
        while let Some(field) = fields.next()? {
            let (1, Field::Bytes(range)) = field else { continue };
            match attribute(raw, range)? {
                _ if given.len() >= ATTRIBUTES_MAX => {
                    return Err(wire_error("a resource has more than 4096 attributes", fields.pos()));
                }
                (_, Some("")) => {}
                // What SDKs send when nobody has named the service.
                (SERVICE, Some(name)) if name.starts_with("unknown_service") => {}
                (key, value) => _ = given.insert(key, value.unwrap_or("")),
            }
        }
        Ok(Self { raw, given })
    }

    /// The pod that the resource names, or else the peer's, unless the peer forwards another pod's data.
    pub fn pod(&self, senders: &Senders, peer: Option<&Arc<PodInfo>>) -> Option<Arc<PodInfo>> {
        let [uid, ip, name, namespace] =
            [POD_UID, POD_IP, POD, NAMESPACE].map(|key| self.given.get(key).copied());
        if let Some(uid) = uid {
            return senders.find(|pod| pod.uid == uid || pod.static_uid.as_deref() == Some(uid));
        }
        if let Some(ip) = ip.and_then(|ip| ip.parse::<IpAddr>().ok())
            && let Some(pod) = senders.find(|pod| pod.ips.contains(&ip.to_canonical()))
        {
            return Some(pod);
        }
        let Some(name) = name else { return peer.filter(|_| ip.is_none()).cloned() };
        let is_in_namespace = |pod: &PodInfo| namespace.is_none_or(|namespace| pod.namespace == namespace);
        let is_named = |pod: &PodInfo| pod.name == name && is_in_namespace(pod);
        // Pods of several namespaces may have the name.
        let is_unique = |found: &Arc<PodInfo>| {
            senders.find(|pod| is_named(pod) && pod.namespace != found.namespace).is_none()
        };
        let named =
            peer.filter(|pod| is_named(pod)).cloned().or_else(|| senders.find(is_named).filter(is_unique));
        // Some senders give their host name, which may differ from the pod's name.
        named.or_else(|| peer.filter(|pod| ip.is_none() && is_in_namespace(pod)).cloned())
    }

    /// What the selector of a rule sees: the labels that the agent asks for, and each attribute with `_` for `.`.
    pub fn labels(&self) -> Labels {
        let mut labels = LabelsBuilder::default();
        for (key, value) in &self.given {
            labels.set(&key.replace('.', "_"), value);
        }
        for (key, value) in &self.given {
            if let Some(name) = key.strip_prefix(LABEL_PREFIX) {
                labels.set(name, value);
            }
        }
        labels.build()
    }

    /// The resource with the attributes that it lacks.
    pub fn enriched(
        &self,
        context: &Context,
        pod: Option<&PodInfo>,
        route: Route,
    ) -> Result<Vec<u8>, WireError> {
        let mut added = Added { given: &self.given, values: BTreeMap::new() };
        added.add(CLUSTER, context.cluster_name.clone());
        added.add(NODE, context.node_name.clone());
        if let Some(pod) = pod {
            added.identify(pod);
        }
        added.label(route, pod);

        let (mut fields, mut out) = (Wire::new(self.raw, 0..self.raw.len()), Vec::new());
        while let Some((number, field)) = fields.next()? {
            match (number, &field) {
                (1, Field::Bytes(range))
                    if added.values.contains_key(attribute(self.raw, range.clone())?.0) => {}
                _ => put_field(&mut out, number, &field, self.raw),
            }
        }
        for (key, value) in &added.values {
            let pair = begin_message(&mut out, 1);
            put_field(&mut out, 1, &Field::Bytes(0..key.len()), key.as_bytes());
            let any = begin_message(&mut out, 2);
            put_field(&mut out, 1, &Field::Bytes(0..value.len()), value.as_bytes());
            end_message(&mut out, any);
            end_message(&mut out, pair);
        }
        Ok(out)
    }
}

struct Added<'a> {
    given: &'a BTreeMap<&'a str, &'a str>,
    values: BTreeMap<String, String>,
}

impl Added<'_> {
    /// The first value of a key counts.
    fn add(&mut self, key: &str, value: String) {
        if !value.is_empty() && !self.given.contains_key(key) {
            self.values.entry(key.to_owned()).or_insert(value);
        }
    }

    fn get(&self, key: &str) -> &str {
        self.given.get(key).copied().or_else(|| self.values.get(key).map(String::as_str)).unwrap_or("")
    }

    fn identify(&mut self, pod: &PodInfo) {
        self.add(NAMESPACE, pod.namespace.clone());
        self.add(POD, pod.name.clone());
        self.add(POD_UID, pod.uid.clone());
        self.add(CONTAINER, sole_container(pod).to_owned());
        if let Some((_, key)) = WORKLOADS.iter().find(|(kind, _)| *kind == pod.workload_kind) {
            self.add(key, pod.workload.clone());
        }
        for (name, value) in &pod.annotations {
            if let Some(key) =
                name.strip_prefix(ANNOTATION_PREFIX).filter(|key| !key.starts_with(LABEL_PREFIX))
            {
                self.add(key, value.clone());
            }
        }
        self.add(SERVICE, pod.labels.get("app.kubernetes.io/name").unwrap_or(&pod.workload).clone());
        let instance = format!("{}.{}.{}", pod.namespace, pod.name, self.get(CONTAINER));
        self.add(INSTANCE, instance.trim_end_matches('.').to_owned());
    }

    /// Asks the backend for labels. Spans have columns for these attributes.
    fn label(&mut self, route: Route, pod: Option<&PodInfo>) {
        let labels = [("cluster", CLUSTER), ("node", NODE), ("namespace", NAMESPACE), ("pod", POD)];
        for (label, key) in labels.into_iter().filter(|_| route != Route::OtlpTraces) {
            self.add(&format!("{LABEL_PREFIX}{label}"), self.get(key).to_owned());
        }
        if matches!(route, Route::OtlpLogs | Route::OtlpProfiles) {
            let named = WORKLOADS.iter().map(|(_, key)| self.get(key));
            let workload = named.chain(pod.map(|pod| &*pod.workload)).find(|name| !name.is_empty());
            let workload =
                workload.unwrap_or_else(|| workload_of_name(self.get(POD), self.get(NODE))).to_owned();
            self.add(&format!("{LABEL_PREFIX}workload"), workload);
            self.add(&format!("{LABEL_PREFIX}container"), self.get(CONTAINER).to_owned());
        }
    }
}

/// The key of an attribute, and its value unless that is something other than a string.
fn attribute(raw: &[u8], range: Range<usize>) -> Result<(&str, Option<&str>), WireError> {
    let (mut fields, mut key, mut value) = (Wire::new(raw, range), "", Some(""));
    while let Some(field) = fields.next()? {
        match field {
            (1, Field::Bytes(text)) => key = str::from_utf8(&raw[text]).unwrap_or(""),
            (2, Field::Bytes(any)) => match Wire::new(raw, any).next()? {
                Some((1, Field::Bytes(text))) => value = str::from_utf8(&raw[text]).ok(),
                Some(_) => value = None,
                None => {}
            },
            _ => {}
        }
    }
    Ok((key, value))
}
