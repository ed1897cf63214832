//! Nodes, namespaces and their limits, leases and certificate signing requests.

use serde_json::Value;

use super::{ANNOTATIONS, CONDITIONS, CREATED, DELETION, LABELS, NAME, owners};
use crate::rule::{Family, Kind, LabelPaths, Output, Rule::*, at, each, quantities, text};

#[rustfmt::skip]
pub const NODE: Kind = Kind {
    api_version: "v1", kind: "Node", plural: "nodes", prefix: "kube_node", identity: &[("node", NAME)],
    families: &[
        LABELS, ANNOTATIONS, CREATED, DELETION, CONDITIONS,
        Family("_info", Custom(node_info), "The node's software and identifiers."),
        Family("_role", Custom(roles), "The node's roles."),
        Family("_spec_unschedulable", Count("spec.unschedulable"), "Whether the node is cordoned."),
        Family("_spec_taint", Info("spec.taints", &[("key", "key"), ("value", "value"), ("effect", "effect")]), "The node's taints."),
        Family("_spec_pod_cidrs", Info("spec.podCIDRs", &[("pod_cidr", "")]), "The address ranges of the node's pods."),
        Family("_status_addresses", Info("status.addresses", &[("type", "type"), ("address", "address")]), "The node's addresses."),
        Family("_status_capacity", Resources("status.capacity"), "The node's resources."),
        Family("_status_allocatable", Resources("status.allocatable"), "The resources that pods may request."),
    ],
};

#[rustfmt::skip]
pub const NAMESPACE: Kind = Kind {
    api_version: "v1", kind: "Namespace", plural: "namespaces", prefix: "kube_namespace", identity: &[("namespace", NAME)],
    families: &[
        LABELS, ANNOTATIONS, CREATED, CONDITIONS,
        Family("_status_phase", States("phase", "status.phase", &["Active", "Terminating"]), "The phase."),
        Family("_team", Team, "The team that a label of the namespace names."),
    ],
};

#[rustfmt::skip]
pub const QUOTA: Kind = Kind {
    api_version: "v1", kind: "ResourceQuota", plural: "resourcequotas", prefix: "kube_resourcequota", identity: &[("resourcequota", NAME)],
    families: &[
        LABELS, ANNOTATIONS, CREATED,
        Family("", Custom(|quota, out| amounts(&quota["status"], out, "type", &["hard", "used"])), "The limit and the use of each resource."),
    ],
};

#[rustfmt::skip]
pub const LIMIT_RANGE: Kind = Kind {
    api_version: "v1", kind: "LimitRange", plural: "limitranges", prefix: "kube_limitrange", identity: &[("limitrange", NAME)],
    families: &[
        CREATED,
        Family("", Each("spec.limits", &[("type", "type")], &Custom(|limit, out| {
            amounts(limit, out, "constraint", &["min", "max", "default", "defaultRequest", "maxLimitRequestRatio"])
        })), "The bounds and defaults of each resource."),
    ],
};

#[rustfmt::skip]
pub const LEASE: Kind = Kind {
    api_version: "coordination.k8s.io/v1", kind: "Lease", plural: "leases", prefix: "kube_lease", identity: &[("lease", NAME)],
    families: &[
        Family("_owner", Each("", &[("lease_holder", "spec.holderIdentity")], &Custom(|lease, out| owners(lease, out, false))), "The lease's owners and holder."),
        Family("_renew_time", Time("spec.renewTime"), "When the holder last renewed the lease."),
    ],
};

#[rustfmt::skip]
pub const SIGNING_REQUEST: Kind = Kind {
    api_version: "certificates.k8s.io/v1", kind: "CertificateSigningRequest", plural: "certificatesigningrequests", prefix: "kube_certificatesigningrequest",
    identity: &[("certificatesigningrequest", NAME), ("signer_name", "spec.signerName")],
    families: &[
        LABELS, ANNOTATIONS, CREATED,
        Family("_condition", Custom(decisions), "The number of conditions of each type."),
        Family("_cert_length", Custom(certificate_length), "The size of the issued certificate in bytes."),
    ],
};

fn node_info(node: &Value, out: &mut Output<'_>) {
    const FIELDS: LabelPaths = &[
        ("kernel_version", "status.nodeInfo.kernelVersion"),
        ("os_image", "status.nodeInfo.osImage"),
        ("container_runtime_version", "status.nodeInfo.containerRuntimeVersion"),
        ("kubelet_version", "status.nodeInfo.kubeletVersion"),
        ("system_uuid", "status.nodeInfo.systemUUID"),
        ("provider_id", "spec.providerID"),
        ("pod_cidr", "spec.podCIDR"),
    ];
    let internal = each(node, "status.addresses").iter().rfind(|address| address["type"] == "InternalIP");
    let ip = internal.and_then(|address| address["address"].as_str()).unwrap_or("");
    let labels = [("internal_ip", ip), ("kubeproxy_version", "deprecated")];
    out.with(&labels, |out| out.apply(&Info("", FIELDS), node));
}

fn roles(node: &Value, out: &mut Output<'_>) {
    let keys = at(node, "metadata.labels").as_object().into_iter().flat_map(|labels| labels.keys());
    for role in keys.filter_map(|key| key.strip_prefix("node-role.kubernetes.io/")) {
        out.add(&[("role", role)], 1.0);
    }
}

/// Adds the quantities in several maps, with each map's name in `label`.
fn amounts(value: &Value, out: &mut Output<'_>, label: &str, maps: &[&str]) {
    for map in maps {
        for (resource, amount) in quantities(value, map) {
            out.add(&[("resource", resource), (label, map)], amount);
        }
    }
}

fn decisions(request: &Value, out: &mut Output<'_>) {
    for name in ["Approved", "Denied", "Failed"] {
        let count = each(request, "status.conditions").iter().filter(|c| c["type"] == name).count();
        out.add(&[("condition", &name.to_lowercase())], count as f64);
    }
}

fn certificate_length(request: &Value, out: &mut Output<'_>) {
    let base64_digits = text(request, "status.certificate").trim_end_matches('=').len();
    out.add(&[], (base64_digits * 3 / 4) as f64);
}
