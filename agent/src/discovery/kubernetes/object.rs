//! Reduces an object to the meta labels that it gives its targets, which take a fraction of the memory of its JSON.

use serde_json::{Map, Value, json};
use sextant_kubernetes::{items, text};
use sextant_model::{Labels, LabelsBuilder};

use super::{Kind, is_kubelets};
use crate::discovery::{ADDRESS, host_port};

/// The types of a node's addresses, best first.
const NODE_ADDRESSES: [&str; 6] =
    ["InternalIP", "InternalDNS", "ExternalIP", "ExternalDNS", "LegacyHostIP", "Hostname"];

/// The starts of the flags that choose what node-exporter and kube-state-metrics report.
const EXPORTER_FLAGS: [&str; 6] = [
    "--collector.",
    "--resources",
    "--namespaces",
    "--custom-resource-state-only",
    "--total-shards",
    "--pod-namespace",
];

#[derive(Debug, PartialEq)]
pub(crate) struct Object {
    /// What all its targets share.
    pub labels: Labels,
    pub parts: Box<[Part]>,
    /// The `spec` of a monitor, a Service's selector and ports, or the command line of a static pod in `kube-system`.
    pub detail: Value,
    /// A pod's arguments, if they have one of [`EXPORTER_FLAGS`].
    pub exporter_arguments: Box<[String]>,
}

/// One target of an object.
#[derive(Debug, PartialEq)]
pub(crate) struct Part {
    pub labels: Labels,
    /// The namespace and name of the pod behind an endpoint.
    pub pod: Option<Box<(String, String)>>,
}

/// The name of a meta label.
pub(crate) fn meta(name: &str) -> String {
    format!("__meta_kubernetes_{name}")
}

/// Replaces what a classic label name cannot have.
pub(crate) fn sanitize(name: &str) -> String {
    name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect()
}

/// Builds a set of meta labels.
#[derive(Clone, Default)]
struct Meta(LabelsBuilder);

impl Meta {
    fn at(address: &str) -> Self {
        let mut labels = Self::default();
        labels.0.set(ADDRESS, address);
        labels
    }

    fn set(&mut self, name: &str, value: &str) -> &mut Self {
        self.0.set(&meta(name), value);
        self
    }

    /// Sets `prefix_name` to the scalar at each pointer.
    fn copy(&mut self, prefix: &str, json: &Value, fields: &[(&str, &str)]) -> &mut Self {
        for (name, pointer) in fields {
            self.set(&format!("{prefix}_{name}"), &scalar(json, pointer));
        }
        self
    }

    /// Sets a label for each entry of a map, and one that says that it is present, since its value may be empty.
    fn map(&mut self, prefix: &str, present: &str, map: &Value) {
        for (key, value) in map.as_object().into_iter().flatten() {
            let key = sanitize(key);
            self.set(&format!("{prefix}_{key}"), value.as_str().unwrap_or(""));
            self.set(&format!("{prefix}{present}_{key}"), "true");
        }
    }

    fn part(&self) -> Part {
        Part { labels: self.0.build(), pod: None }
    }

    /// The part for an endpoint with this `targetRef`.
    fn endpoint(&mut self, prefix: &str, target: &Value) -> Part {
        self.copy(prefix, target, &[("address_target_kind", "/kind"), ("address_target_name", "/name")]);
        let pod = (target["kind"] == "Pod")
            .then(|| Box::new((text(target, "/namespace").to_owned(), text(target, "/name").to_owned())));
        Part { pod, ..self.part() }
    }
}

fn scalar(json: &Value, pointer: &str) -> String {
    match json.pointer(pointer) {
        Some(Value::String(text)) => text.clone(),
        Some(value @ (Value::Number(_) | Value::Bool(_))) => value.to_string(),
        _ => String::new(),
    }
}

impl Object {
    pub(super) fn new(kind: Kind, json: &Value) -> Self {
        let (role, mut labels) = (kind.role(), Meta::default());
        labels.set("namespace", text(json, "/metadata/namespace"));
        if kind != Kind::Namespace {
            labels.copy(&role, json, &[("name", "/metadata/name")]);
        }
        labels.map(&format!("{role}_label"), "present", &json["metadata"]["labels"]);
        labels.map(&format!("{role}_annotation"), "present", &json["metadata"]["annotations"]);
        let mut detail = Value::Null;
        let parts = match kind {
            Kind::Node => node(json).into_iter().collect(),
            Kind::Pod => {
                detail = static_command(json);
                pod(json, &mut labels)
            }
            Kind::Service => {
                detail = json!({"selector": json["spec"]["selector"], "ports": json["spec"]["ports"]});
                items(json, "/spec/ports").iter().map(|port| service(json, port)).collect()
            }
            Kind::Endpoints => endpoints(json),
            Kind::EndpointSlice => endpoint_slice(json, &mut labels),
            Kind::Ingress => ingress(json, &mut labels),
            Kind::Namespace => Vec::new(),
            Kind::PodMonitor | Kind::ServiceMonitor | Kind::Probe | Kind::ScrapeConfig => {
                let (parts, exporter_arguments) = Default::default();
                return Self {
                    labels: Labels::empty(),
                    parts,
                    detail: json["spec"].clone(),
                    exporter_arguments,
                };
            }
        };
        Self {
            labels: labels.0.build(),
            parts: parts.into(),
            detail,
            exporter_arguments: exporter_arguments(json),
        }
    }

    /// The value of a meta label, or an empty string.
    pub fn get(&self, name: &str) -> &str {
        self.labels.get(&meta(name)).unwrap_or("")
    }

    pub fn is_of_kubelets(&self) -> bool {
        is_kubelets(&self.labels) && self.selector().is_none()
    }

    /// That of a Service whose endpoints Kubernetes maintains.
    pub fn selector(&self) -> Option<&Map<String, Value>> {
        self.detail["selector"].as_object().filter(|selector| !selector.is_empty())
    }
}

impl Part {
    /// The value of a meta label, or an empty string.
    pub fn get(&self, name: &str) -> &str {
        self.labels.get(&meta(name)).unwrap_or("")
    }

    /// The host and port of its address.
    pub fn address(&self) -> Option<(&str, &str)> {
        let (host, port) = self.labels.get(ADDRESS)?.rsplit_once(':')?;
        Some((host.trim_matches(['[', ']']), port))
    }
}

fn node(json: &Value) -> Option<Part> {
    let addresses = items(json, "/status/addresses");
    let best = NODE_ADDRESSES.iter().find_map(|kind| addresses.iter().find(|a| a["type"] == *kind))?;
    let port = json["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"].as_u64().unwrap_or(0);
    let mut labels = Meta::at(&host_port(text(best, "/address"), port));
    labels.0.set("instance", text(json, "/metadata/name"));
    // The first of each type counts.
    for address in addresses.iter().rev() {
        labels.set(&format!("node_address_{}", sanitize(text(address, "/type"))), text(address, "/address"));
    }
    Some(labels.copy("node", json, &[("provider_id", "/spec/providerID")]).part())
}

fn static_command(pod: &Value) -> Value {
    let metadata = &pod["metadata"];
    if metadata["namespace"] != "kube-system"
        || metadata["annotations"]["kubernetes.io/config.mirror"].is_null()
    {
        return Value::Null;
    }
    let lists = ["/spec/containers/0/command", "/spec/containers/0/args"];
    lists.iter().flat_map(|list| items(pod, list)).cloned().collect()
}

fn exporter_arguments(pod: &Value) -> Box<[String]> {
    let containers = items(pod, "/spec/containers").iter();
    let lists = containers.flat_map(|container| [items(container, "/command"), items(container, "/args")]);
    let all = lists.flatten().filter_map(Value::as_str);
    let has_flag = all.clone().any(|argument| EXPORTER_FLAGS.iter().any(|flag| argument.starts_with(flag)));
    if has_flag { all.map(str::to_owned).collect() } else { Box::default() }
}

fn pod(json: &Value, shared: &mut Meta) -> Vec<Part> {
    let fields = [
        ("ip", "/status/podIP"),
        ("phase", "/status/phase"),
        ("node_name", "/spec/nodeName"),
        ("host_ip", "/status/hostIP"),
        ("uid", "/metadata/uid"),
    ];
    shared.copy("pod", json, &fields);
    let ready = items(json, "/status/conditions").iter().find(|condition| condition["type"] == "Ready");
    shared.set("pod_ready", &ready.map_or("unknown", |ready| text(ready, "/status")).to_lowercase());
    if let Some(owner) = items(json, "/metadata/ownerReferences").iter().find(|o| o["controller"] == true) {
        shared.copy("pod_controller", owner, &[("kind", "/kind"), ("name", "/name")]);
    }
    let ip = text(json, "/status/podIP");
    let mut parts = Vec::new();
    for (containers, statuses, is_init) in [
        ("/spec/containers", "/status/containerStatuses", "false"),
        ("/spec/initContainers", "/status/initContainerStatuses", "true"),
    ] {
        for container in items(json, containers) {
            let status = items(json, statuses).iter().find(|status| status["name"] == container["name"]);
            let mut labels = Meta::at(ip);
            labels.copy("pod_container", container, &[("name", "/name"), ("image", "/image")]);
            labels.set("pod_container_id", status.map_or("", |status| text(status, "/containerID")));
            labels.set("pod_container_init", is_init);
            let ports = items(container, "/ports");
            if ports.is_empty() {
                parts.push(labels.part());
            }
            for port in ports {
                labels.0.set(ADDRESS, &host_port(ip, scalar(port, "/containerPort")));
                let fields = [("name", "/name"), ("number", "/containerPort"), ("protocol", "/protocol")];
                parts.push(labels.copy("pod_container_port", port, &fields).part());
            }
        }
    }
    parts
}

fn service(json: &Value, port: &Value) -> Part {
    let host = format!("{}.{}.svc", text(json, "/metadata/name"), text(json, "/metadata/namespace"));
    let mut labels = Meta::at(&host_port(&host, scalar(port, "/port")));
    labels.copy("service_port", port, &[("name", "/name"), ("number", "/port"), ("protocol", "/protocol")]);
    let fields: &[_] = match text(json, "/spec/type") {
        "ExternalName" => &[("external_name", "/spec/externalName")],
        "LoadBalancer" => &[("cluster_ip", "/spec/clusterIP"), ("loadbalancer_ip", "/spec/loadBalancerIP")],
        _ => &[("cluster_ip", "/spec/clusterIP")],
    };
    labels.copy("service", json, fields).copy("service", json, &[("type", "/spec/type")]).part()
}

fn endpoints(json: &Value) -> Vec<Part> {
    let mut parts = Vec::new();
    for subset in items(json, "/subsets") {
        for port in items(subset, "/ports") {
            for (list, is_ready) in [("/addresses", "true"), ("/notReadyAddresses", "false")] {
                for address in items(subset, list) {
                    let mut labels = Meta::at(&host_port(text(address, "/ip"), scalar(port, "/port")));
                    labels.copy("endpoint_port", port, &[("name", "/name"), ("protocol", "/protocol")]);
                    labels.copy(
                        "endpoint",
                        address,
                        &[("node_name", "/nodeName"), ("hostname", "/hostname")],
                    );
                    parts.push(
                        labels.set("endpoint_ready", is_ready).endpoint("endpoint", &address["targetRef"]),
                    );
                }
            }
        }
    }
    parts
}

fn endpoint_slice(json: &Value, shared: &mut Meta) -> Vec<Part> {
    shared.copy("endpointslice", json, &[("address_type", "/addressType")]);
    let of_port = [
        ("port", "/port"),
        ("port_name", "/name"),
        ("port_protocol", "/protocol"),
        ("port_app_protocol", "/appProtocol"),
    ];
    let of_endpoint = [
        ("conditions_ready", "/conditions/ready"),
        ("conditions_serving", "/conditions/serving"),
        ("conditions_terminating", "/conditions/terminating"),
        ("hostname", "/hostname"),
        ("node_name", "/nodeName"),
        ("zone", "/zone"),
    ];
    let mut parts = Vec::new();
    for endpoint in items(json, "/endpoints") {
        for port in items(json, "/ports") {
            for host in items(endpoint, "/addresses").iter().filter_map(Value::as_str) {
                let address =
                    port["port"].as_u64().map_or_else(|| host.to_owned(), |port| host_port(host, port));
                let mut labels = Meta::at(&address);
                labels.copy("endpointslice", port, &of_port);
                labels.copy("endpointslice_endpoint", endpoint, &of_endpoint);
                labels.map("endpointslice_endpoint_topology", "_present", &endpoint["deprecatedTopology"]);
                parts.push(labels.endpoint("endpointslice", &endpoint["targetRef"]));
            }
        }
    }
    parts
}

fn ingress(json: &Value, shared: &mut Meta) -> Vec<Part> {
    shared.copy("ingress", json, &[("class_name", "/spec/ingressClassName")]);
    let mut parts = Vec::new();
    for rule in items(json, "/spec/rules") {
        let host = text(rule, "/host");
        let covers = |pattern: &str| match (pattern.strip_prefix("*."), host.split_once('.')) {
            (Some(domain), Some((_, own))) => domain == own,
            _ => pattern == host,
        };
        let secured = items(json, "/spec/tls").iter().flat_map(|tls| items(tls, "/hosts"));
        let scheme = if secured.filter_map(Value::as_str).any(covers) { "https" } else { "http" };
        let mut labels = Meta::at(host);
        labels.set("ingress_scheme", scheme).set("ingress_host", host);
        let mut paths: Vec<_> = items(rule, "/http/paths").iter().map(|path| text(path, "/path")).collect();
        paths.extend(paths.is_empty().then_some(""));
        for path in paths {
            parts.push(labels.set("ingress_path", if path.is_empty() { "/" } else { path }).part());
        }
    }
    parts
}
