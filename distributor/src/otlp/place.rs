//! Gives the series of an OTLP resource its place.

use std::sync::Arc;

use opentelemetry_proto::tonic::common::v1::KeyValue;
use sextant_model::{
    Labels,
    place::{Part, Sent},
};
use sextant_proto::{SeriesWrite, Temporality};

use super::{
    OtlpOptions,
    attributes::{find, value_text},
    resource::shared_with_pod,
};
use crate::place::{missing, put_merged};

/// Where a resource is.
#[derive(Debug)]
pub(crate) struct ResourcePlace {
    sent: Sent<'static>,
    /// What its series get, sorted by name.
    labels: Vec<Label>,
    label_bytes: usize,
}

#[derive(Debug)]
struct Label {
    name: String,
    value: String,
    /// `None` for a label under OpenTelemetry's name.
    part: Option<Part>,
}

/// What the translation knows about a series besides its labels.
#[derive(Clone, Debug, Default)]
pub(crate) struct SeriesPlace {
    resource: Option<Arc<ResourcePlace>>,
    /// How many of its labels do not count toward the limit.
    pub added: usize,
    /// Which plain labels it lacked, if it has got any.
    pub missing: Option<[bool; Part::ALL.len()]>,
}

impl ResourcePlace {
    /// `None` if the resource names no place.
    pub(super) fn of(resource: &[KeyValue], options: &OtlpOptions) -> Option<Arc<Self>> {
        let is_wanted = |attribute: &&KeyValue| !options.ignore_resource_attributes.contains(&attribute.key);
        let mut sent = Sent::default();
        for part in Part::ALL {
            let given = part.attributes().into_iter().filter_map(|key| find(resource, key)).filter(is_wanted);
            let mut values = given.map(|attribute| value_text(attribute.value.as_ref()));
            sent.set(part, values.find(|value| !value.is_empty()).unwrap_or_default());
        }
        if !options.identify_resources {
            sent.keep_owner();
        }
        if sent.is_empty() {
            return None;
        }
        let mut labels = Vec::new();
        for part in Part::ALL {
            labels.push(Label { name: part.label().into(), value: sent.get(part).into(), part: Some(part) });
        }
        if options.identify_resources {
            for attribute in shared_with_pod(resource).into_iter().filter(is_wanted) {
                let Ok(name) = options.label(&attribute.key) else { continue };
                labels.push(Label { name, value: value_text(attribute.value.as_ref()), part: None });
            }
        }
        labels.retain(|label| label.value.len() <= options.place_bytes_max);
        labels.sort_by(|a, b| a.name.cmp(&b.name));
        labels.dedup_by(|a, b| a.name == b.name);
        let label_bytes = labels.iter().map(|label| label.name.len() + label.value.len() + 3).sum();
        Some(Arc::new(Self { sent, labels, label_bytes }))
    }

    /// Adds the labels that a series lacks. What its point says wins.
    pub(super) fn apply(self: &Arc<Self>, series: &mut SeriesWrite) -> SeriesPlace {
        let resource = Some(self.clone());
        if self.labels.is_empty() {
            return SeriesPlace { resource, added: 0, missing: None };
        }
        let own = Sent::of_series(series.labels.iter_bytes());
        let differs = |part| own.has(part) && self.sent.has(part) && own.get(part) != self.sent.get(part);
        // An exporter such as kube-state-metrics describes other pods, which are not in its container or on its node.
        let is_about_other = differs(Part::Pod);
        let is_like_pod =
            !is_about_other && !differs(Part::Namespace) && series.temporality != Temporality::Delta;
        let more = self.labels.iter().map(|Label { name, value, part }| {
            let value = match *part {
                Some(part) if own.has(part) => own.get(part),
                Some(Part::Container | Part::Node) if is_about_other => "",
                None if !is_like_pod => "",
                _ => value.as_str(),
            };
            (name.as_str(), value)
        });
        let mut labels = Vec::with_capacity(series.labels.as_bytes().len() + self.label_bytes);
        let added = put_merged(series.labels.iter_bytes(), more, &mut labels);
        drop(own);
        let missing = Some(missing(series.labels.iter_bytes()));
        series.labels = Labels::from_trusted(labels.into());
        SeriesPlace { resource, added, missing }
    }
}

impl SeriesPlace {
    /// Fills in the cluster and the namespace that the labels lack, for example because their values are too long.
    pub(crate) fn or_resource<'a>(&'a self, [cluster, namespace]: [&'a str; 2]) -> [&'a str; 2] {
        [(cluster, Part::Cluster), (namespace, Part::Namespace)].map(|(name, part)| match &self.resource {
            Some(resource) if name.is_empty() => resource.sent.get(part),
            _ => name,
        })
    }
}
