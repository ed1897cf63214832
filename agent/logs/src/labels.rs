//! The labels that say where a line comes from.

use sextant_agent_source::{Context, PodInfo};
use sextant_kubernetes::workload_of_name;
use sextant_model::LabelsBuilder;

/// `cluster` and `node`.
pub fn node_labels(context: &Context) -> LabelsBuilder {
    let mut labels = LabelsBuilder::default();
    labels.set("cluster", &context.cluster_name).set("node", &context.node_name);
    labels
}

/// `cluster`, `node`, `namespace`, `pod`, `container` and `workload`. For an unknown pod, its namespace and name suffice.
pub fn pod_labels(context: &Context, pod: &PodInfo, container: &str) -> LabelsBuilder {
    let workload = match pod.workload.as_str() {
        "" => workload_of_name(&pod.name, &context.node_name),
        known => known,
    };
    let mut labels = node_labels(context);
    labels.set("namespace", &pod.namespace).set("pod", &pod.name);
    labels.set("container", container).set("workload", workload);
    labels
}
