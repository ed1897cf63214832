//! The names under which senders give a place. Only distributors need them.

use std::borrow::Cow;

use super::Part;

/// The longest name in Kubernetes.
pub const NAME_BYTES_MAX: usize = 253;
/// The member in which Fluent Bit, Fluentd, Vector and Filebeat describe a record's pod.
pub const SHIPPER_OBJECT: &str = "kubernetes";

/// What a sender's field or label names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Meaning {
    Part(Part),
    /// The pod's label for its application.
    App,
}

impl Meaning {
    /// The meaning of a flattened field of a document, and its rank. Of several fields, the lowest rank applies.
    pub fn of_field(name: &str) -> Option<(Self, u8)> {
        let (part, rank) = match name {
            "k8s.cluster.name" => (Part::Cluster, 1),
            "orchestrator.cluster.name" => (Part::Cluster, 2),
            "kubernetes.namespace_name" => (Part::Namespace, 1),
            "kubernetes.namespace" => (Part::Namespace, 2),
            "kubernetes.pod_namespace" => (Part::Namespace, 3),
            "k8s.namespace.name" => (Part::Namespace, 4),
            "kubernetes.pod_name" => (Part::Pod, 1),
            "kubernetes.pod.name" => (Part::Pod, 2),
            "k8s.pod.name" => (Part::Pod, 4),
            "kubernetes.container_name" => (Part::Container, 1),
            "kubernetes.container.name" => (Part::Container, 2),
            "k8s.container.name" => (Part::Container, 4),
            "kubernetes.host" => (Part::Node, 1),
            "kubernetes.node.name" => (Part::Node, 2),
            "kubernetes.pod_node_name" => (Part::Node, 3),
            "k8s.node.name" => (Part::Node, 4),
            "kubernetes.labels.app.kubernetes.io/name" => return Some((Self::App, 1)),
            "kubernetes.labels.app_kubernetes_io/name" => return Some((Self::App, 2)),
            "kubernetes.labels.app" => return Some((Self::App, 3)),
            "kubernetes.pod_labels.app.kubernetes.io/name" => return Some((Self::App, 4)),
            "kubernetes.pod_labels.app" => return Some((Self::App, 5)),
            _ => return None,
        };
        Some((Self::Part(part), rank))
    }

    fn index(self) -> usize {
        match self {
            Self::Part(part) => part as usize,
            Self::App => Part::ALL.len(),
        }
    }
}

/// The place that a sender has given. A missing name is empty.
#[derive(Clone, Debug, Default)]
pub struct Sent<'a> {
    /// Ranks and values, by the index of their meaning.
    found: [(u8, Cow<'a, str>); Part::ALL.len() + 1],
}

impl<'a> Sent<'a> {
    /// From the labels of a series. A label such as `pod_name` is an exporter's own there, so only OpenTelemetry's names count.
    pub fn of_series(labels: impl IntoIterator<Item = (&'a [u8], &'a [u8])>) -> Self {
        let mut sent = Self::default();
        for (name, value) in labels {
            if let Some((part, rank)) = series_label(name)
                && let Ok(value) = str::from_utf8(value)
            {
                sent.offer(Meaning::Part(part), rank, value.into());
            }
        }
        sent
    }

    /// Whether [`Self::of_series`] reads this label, and it is not a plain one.
    #[inline]
    pub fn is_other_label(name: &[u8]) -> bool {
        name.starts_with(b"k8s") && series_label(name).is_some()
    }

    /// From the labels of a stream, which shippers also name after their fields.
    pub fn of_stream(labels: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let (mut sent, mut ambiguous) = (Self::default(), Vec::new());
        for (name, value) in labels {
            let found = match name {
                "kubernetes_namespace_name" | "kubernetes_namespace" | "kubernetes_pod_namespace" => {
                    Some((Part::Namespace, 3))
                }
                "kubernetes_pod_name" => Some((Part::Pod, 3)),
                "kubernetes_container_name" => Some((Part::Container, 3)),
                "kubernetes_host" | "kubernetes_node_name" | "kubernetes_pod_node_name" => {
                    Some((Part::Node, 3))
                }
                "namespace_name" | "pod_namespace" => Some((Part::Namespace, 4)),
                "pod_name" => Some((Part::Pod, 4)),
                "container_name" => {
                    ambiguous.push((Part::Container, value));
                    None
                }
                "node_name" => {
                    ambiguous.push((Part::Node, value));
                    None
                }
                _ => series_label(name.as_bytes()),
            };
            if let Some((part, rank)) = found {
                sent.offer(Meaning::Part(part), rank, value.into());
            }
        }
        // Docker and databases use these names too.
        if sent.has(Part::Namespace) {
            for (part, value) in ambiguous {
                sent.offer(Meaning::Part(part), 4, value.into());
            }
        }
        sent
    }

    /// Takes a value unless it has one of a lower rank. The last of equal rank wins, as shippers append their fields to a record.
    pub fn offer(&mut self, meaning: Meaning, rank: u8, value: Cow<'a, str>) {
        let known = &mut self.found[meaning.index()];
        if !value.is_empty() && (known.1.is_empty() || rank <= known.0) {
            *known = (rank, value);
        }
    }

    /// Replaces a part.
    pub fn set(&mut self, part: Part, value: impl Into<Cow<'a, str>>) {
        self.found[part as usize] = (0, value.into());
    }

    pub fn get(&self, part: Part) -> &str {
        &self.found[part as usize].1
    }

    pub fn has(&self, part: Part) -> bool {
        !self.get(part).is_empty()
    }

    /// Removes a part, and returns it.
    pub fn take(&mut self, part: Part) -> Cow<'a, str> {
        std::mem::take(&mut self.found[part as usize].1)
    }

    pub fn app(&self) -> &str {
        &self.found[Meaning::App.index()].1
    }

    pub fn is_empty(&self) -> bool {
        self.found.iter().all(|(_, value)| value.is_empty())
    }

    /// Keeps only the cluster and the namespace, which say who owns a row.
    pub fn keep_owner(&mut self) {
        self.found[Part::Pod as usize..].fill(Default::default());
    }

    /// Appends a form that [`Self::decode`] reads, without the values that cannot be names. It is empty if the place is.
    pub fn encode(&self, out: &mut String) {
        if self.is_empty() {
            return;
        }
        for (_, value) in &self.found {
            if value.len() <= NAME_BYTES_MAX && !value.contains('\0') {
                out.push_str(value);
            }
            out.push('\0');
        }
    }

    pub fn decode(text: &'a str) -> Self {
        let mut values = text.split('\0');
        Self { found: std::array::from_fn(|_| (0, values.next().unwrap_or("").into())) }
    }
}

#[inline]
fn series_label(name: &[u8]) -> Option<(Part, u8)> {
    Some(match name {
        b"cluster" => (Part::Cluster, 0),
        b"namespace" => (Part::Namespace, 0),
        b"pod" => (Part::Pod, 0),
        b"container" => (Part::Container, 0),
        b"node" => (Part::Node, 0),
        [b'k', b'8', b's', ..] => {
            (Part::spelled(str::from_utf8(name).ok()?)?, if name.contains(&b'.') { 2 } else { 1 })
        }
        _ => return None,
    })
}
