//! The labels that span metrics get beyond the fixed ones: those of `span_metrics_dimensions`, `workload` and `environment`.

use arrow_array::{Array, ArrayAccessor};
use sextant_kubernetes::workload_of_name;
use sextant_limits::SpanDimension;
use sextant_span_metrics::{Node, push_dimension};
use sextant_tables::{Column, attributes::Value, spans::column};

use crate::span::{Values, name, truncated};

const WORKLOAD: &str = "workload";
const ENVIRONMENT: &str = "environment";
/// Attributes of the resource. In each list, the first present one applies.
const WORKLOAD_KEYS: [&str; 3] = ["k8s.deployment.name", "k8s.statefulset.name", "k8s.daemonset.name"];
/// Outside Kubernetes, it tells services of one name apart.
const SERVICE_NAMESPACE: &str = "service.namespace";
const ENVIRONMENT_KEYS: [&str; 2] = ["deployment.environment.name", "deployment.environment"];

/// Which labels to add.
#[derive(Clone, Copy, Default)]
pub(crate) struct Dimensions<'a> {
    pub configured: &'a [SpanDimension],
}

/// Their columns in one batch.
pub(crate) struct DimensionColumns<'a> {
    /// Each label, with its attribute of the span and of the resource.
    configured: Vec<(&'a str, [Values<'a>; 2])>,
    workloads: Vec<Values<'a>>,
    service_namespaces: Values<'a>,
    environments: Vec<Values<'a>>,
}

impl<'a> Dimensions<'a> {
    /// They may repeat.
    pub(crate) fn columns(self) -> impl Iterator<Item = Column> {
        let own = self.own(WORKLOAD, &WORKLOAD_KEYS).chain(self.own(ENVIRONMENT, &ENVIRONMENT_KEYS));
        self.configured.iter().flat_map(columns_of).chain(own).chain([of_resource(SERVICE_NAMESPACE)])
    }

    pub(crate) fn read(self, find: impl Fn(Column) -> Values<'a>) -> DimensionColumns<'a> {
        let configured = self.configured.iter().map(|one| (one.label.as_str(), columns_of(one).map(&find)));
        DimensionColumns {
            configured: configured.collect(),
            workloads: self.own(WORKLOAD, &WORKLOAD_KEYS).map(&find).collect(),
            service_namespaces: find(of_resource(SERVICE_NAMESPACE)),
            environments: self.own(ENVIRONMENT, &ENVIRONMENT_KEYS).map(&find).collect(),
        }
    }

    /// A configured label replaces ours, or two label sets could write to one series.
    fn own(self, label: &str, keys: &'static [&'static str]) -> impl Iterator<Item = Column> + use<> {
        let is_added = self.configured.iter().all(|one| one.label != label);
        let keys = if is_added { keys } else { &[] };
        keys.iter().copied().map(of_resource)
    }
}

impl DimensionColumns<'_> {
    /// The labels of a row, as one value of a label set. Most services are named after their workload, and keep their series.
    pub(crate) fn joined(&self, row: usize, service: Node<'_>, pod: &str) -> Option<String> {
        let mut joined = None;
        let mut push =
            |label: &str, value: &str| push_dimension(joined.get_or_insert_default(), label, value);
        if !self.workloads.is_empty() {
            // The name of a pod without a controller would make a series for each pod.
            let guess = || Some(workload_of_name(pod, "")).filter(|guess| *guess != pod);
            let workload = self.workloads.iter().find_map(|column| name(column, row)).or_else(guess);
            let group = || name(&self.service_namespaces, row).filter(|_| service.namespace.is_empty());
            match workload {
                Some(workload) if workload != service.name => push(WORKLOAD, workload),
                Some(_) => {}
                None => {
                    if let Some(group) = group() {
                        push(WORKLOAD, truncated(&format!("{group}:{}", service.name)));
                    }
                }
            }
        }
        // In Kubernetes, clusters and namespaces keep environments apart.
        if service.namespace.is_empty()
            && let Some(environment) = self.environments.iter().find_map(|column| name(column, row))
        {
            push(ENVIRONMENT, environment);
        }
        for (label, columns) in &self.configured {
            let mut values = columns
                .iter()
                .filter(|column| column.is_valid(row))
                .map(|column| Value::decode(column.value(row)).text());
            if let Some(value) = values.find(|value| !value.is_empty()) {
                push(label, truncated(&value));
            }
        }
        joined
    }
}

fn of_resource(key: &str) -> Column {
    Column::Attribute(column::RESOURCE, key.into())
}

fn columns_of(dimension: &SpanDimension) -> [Column; 2] {
    [column::ATTRIBUTES, column::RESOURCE]
        .map(|set| Column::Attribute(set, dimension.attribute.as_str().into()))
}
