//! Tells a loader which workloads the names in telemetry stand for, in the way that the checks will read them.

use std::collections::{BTreeMap, BTreeSet};

use sextant_kubernetes::items;

use crate::{
    Name, Object, Snapshot,
    view::{Cluster, rows},
};

/// The labels of a pod that scrapers copy to its series, and that name its application.
const APPLICATION_LABELS: [&str; 2] = ["app", "app.kubernetes.io/name"];

/// The names in a snapshot's objects and spans.
pub struct Directory<'a> {
    cluster: Cluster<'a>,
    /// The workloads whose pods send the spans of each service.
    emitters: BTreeMap<&'a Name, BTreeSet<Object>>,
}

impl<'a> Directory<'a> {
    pub fn new(snapshot: &'a Snapshot) -> Self {
        let mut this = Self { cluster: Cluster::new(snapshot), emitters: BTreeMap::new() };
        let pods: BTreeSet<_> =
            rows(&snapshot.spans).map(|span| (&span.value.service, &span.value.pod)).collect();
        for (service, pod) in pods {
            this.emitters.entry(service).or_default().extend(this.cluster.owner_of(&service.namespace, pod));
        }
        this
    }

    /// The name of a pod's workload.
    pub fn owner(&self, namespace: &str, pod: &str) -> Option<String> {
        self.cluster.owner_of(namespace, pod).map(|owner| owner.name)
    }

    /// The service that a workload is part of. A canary belongs to the workload after which their common Service is named.
    pub fn service_of(&self, namespace: &str, workload: &str) -> Name {
        let services =
            self.cluster.named(namespace, workload).map_or(&[][..], |id| self.cluster.services.of(id));
        let is_shared =
            |service: &&Object| self.cluster.backends.of(service).iter().any(|id| id.name == service.name);
        let main = services.iter().filter(is_shared).min_by_key(|service| service.name != workload);
        Name {
            namespace: namespace.to_owned(),
            name: main.map_or(workload, |service| &service.name).to_owned(),
        }
    }

    /// What a host name means to a pod of the namespace. A host outside the cluster has no namespace.
    pub fn service_at(&self, namespace: &str, host: &str) -> Name {
        let is_internal = !host.contains('.') || host.split('.').any(|part| part == "svc");
        match self
            .cluster
            .service_id(namespace, host)
            .filter(|id| is_internal || self.cluster.find(id).is_some())
        {
            Some(service) => match self.cluster.backends.of(&service) {
                [only] => self.service_of(&only.namespace, &only.name),
                _ => Name { namespace: service.namespace, name: service.name },
            },
            None => Name { namespace: String::new(), name: host.to_owned() },
        }
    }

    /// Whether a Service or a workload has this name.
    pub fn has_name(&self, namespace: &str, name: &str) -> bool {
        self.cluster.service_at(namespace, name).is_some() || self.cluster.named(namespace, name).is_some()
    }

    /// The namespace of the only workload with this name.
    pub fn home_of(&self, name: &str) -> Option<&str> {
        let mut named = self.cluster.workloads.keys().filter(|id| id.name == name);
        named.next().filter(|_| named.next().is_none()).map(|id| id.namespace.as_str())
    }

    /// All that a service stands for. `near` is the other end of its edge, or else itself.
    pub fn objects_of(&self, near: &Name, service: &Name) -> BTreeSet<Object> {
        let mut objects = self.emitters.get(service).cloned().unwrap_or_default();
        objects.insert(self.cluster.resolve_server(near, service));
        objects
    }

    /// The workloads behind each name that is not a workload's own: of Services, SDKs, applications, and `ingress/NAME`.
    pub fn aliases(&self) -> BTreeMap<Name, BTreeSet<String>> {
        let mut aliases = BTreeMap::<_, BTreeSet<_>>::new();
        let mut add = |name: &str, workload: &Object| {
            if self.cluster.named(&workload.namespace, name).is_none() {
                let alias = Name { namespace: workload.namespace.clone(), name: name.to_owned() };
                aliases.entry(alias).or_default().insert(workload.name.clone());
            }
        };
        for (id, workload) in &self.cluster.workloads {
            self.cluster.services.of(id).iter().for_each(|service| add(&service.name, id));
            let labels = &workload.template()["metadata"]["labels"];
            APPLICATION_LABELS
                .iter()
                .filter_map(|label| labels[label].as_str())
                .for_each(|name| add(name, id));
        }
        for (service, workloads) in &self.emitters {
            workloads.iter().for_each(|id| add(&service.name, id));
        }
        for ingress in self.cluster.all("Ingress") {
            let paths =
                items(ingress.value, "/spec/rules").iter().flat_map(|rule| items(rule, "/http/paths"));
            let backends =
                paths.map(|path| &path["backend"]).chain([&ingress.value["spec"]["defaultBackend"]]);
            for service in backends.filter_map(|backend| backend["service"]["name"].as_str()) {
                for id in self.cluster.servers(&ingress.sibling("Service", service)) {
                    add(&format!("ingress/{}", ingress.name()), &id);
                }
            }
        }
        aliases
    }
}
