//! A row's place: its cluster, namespace, pod, container and node (ADR 50).
//!
//! **Architecture Invariant:** no other module of the backend knows other names for them. Distributors add the plain labels to what
//! senders name differently. Rows that were stored without them are found through [`Part::own`] and [`Part::labels_at`].

mod selector;
mod sent;

pub use selector::by_instance;
pub use sent::{Meaning, NAME_BYTES_MAX, SHIPPER_OBJECT, Sent};

use crate::{Labels, varint::string_at};

/// Names the cluster that a series or an alert comes from, if its label `cluster` means something else.
pub const ORIGIN_LABEL: &str = "sextant_cluster";

/// One of the five names of a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Part {
    Cluster,
    Namespace,
    Pod,
    Container,
    Node,
}

/// An end of an edge of the service graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Client,
    Server,
}

impl End {
    pub const BOTH: [Self; 2] = [Self::Client, Self::Server];

    /// The labels of its cluster and its namespace.
    pub const fn labels(self) -> [&'static str; 2] {
        match self {
            Self::Client => ["client_cluster", "client_namespace"],
            Self::Server => ["server_cluster", "server_namespace"],
        }
    }
}

impl Part {
    /// All parts, each at the index `part as usize`.
    pub const ALL: [Self; 5] = [Self::Cluster, Self::Namespace, Self::Pod, Self::Container, Self::Node];

    /// The plain label, which is also the column of tables.
    pub const fn label(self) -> &'static str {
        self.labels()[0]
    }

    /// The labels that hold it in stored series and streams. The first present one applies.
    pub const fn labels(self) -> [&'static str; 2] {
        match self {
            Self::Cluster => ["cluster", "k8s_cluster_name"],
            Self::Namespace => ["namespace", "k8s_namespace_name"],
            Self::Pod => ["pod", "k8s_pod_name"],
            Self::Container => ["container", "k8s_container_name"],
            Self::Node => ["node", "k8s_node_name"],
        }
    }

    /// The [labels](Self::labels) for the subject of an application's metric. If a Collector is scraped, the plain label is its own.
    pub const fn subject_labels(self) -> [&'static str; 2] {
        let [plain, other] = self.labels();
        [other, plain]
    }

    /// The one of its [labels](Self::labels) that applies, or else the plain one.
    pub fn label_in(self, labels: &Labels) -> &'static str {
        self.labels().into_iter().find(|name| labels.get(name).is_some()).unwrap_or_else(|| self.label())
    }

    /// Matchers, as text, that require each of its labels to match a quoted pattern. That pattern must accept a missing label.
    pub fn within(self, pattern: &str) -> String {
        self.labels().map(|label| format!("{label}=~{pattern}")).join(", ")
    }

    /// Disjoint lists of matchers, as text, for the rows in which it passes a test such as `="shop"`. A missing label must fail it.
    pub fn cases(self, test: &str) -> [String; 2] {
        let [plain, other] = self.labels();
        [format!("{plain}{test}"), format!(r#"{plain}="", {other}{test}"#)]
    }

    /// OpenTelemetry's resource attribute.
    pub const fn attribute(self) -> &'static str {
        match self {
            Self::Cluster => "k8s.cluster.name",
            Self::Namespace => "k8s.namespace.name",
            Self::Pod => "k8s.pod.name",
            Self::Container => "k8s.container.name",
            Self::Node => "k8s.node.name",
        }
    }

    /// The resource attributes that hold it. The first present one applies.
    pub const fn attributes(self) -> [&'static str; 2] {
        [self.attribute(), self.label()]
    }

    /// The part with this plain label.
    pub fn named(label: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|part| part.label() == label)
    }

    /// The part with this name among its [labels](Self::labels) or [attributes](Self::attributes).
    pub fn spelled(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|part| part.labels().contains(&name) || part.attribute() == name)
    }

    /// Its value in the [labels](Self::labels) of a series, stream or alert. `label` looks one up.
    pub fn own<'a>(self, label: impl Fn(&str) -> Option<&'a str>) -> Option<&'a str> {
        self.labels().into_iter().filter_map(label).find(|value| !value.is_empty())
    }

    /// Its [labels](Self::labels), followed by those of an edge of the service graph, with this end first.
    pub fn labels_at(self, end: End) -> impl Iterator<Item = &'static str> {
        let ends = match end {
            End::Client => [End::Client, End::Server],
            End::Server => [End::Server, End::Client],
        };
        let of_ends = ends.into_iter().filter_map(move |end| end.labels().get(self as usize).copied());
        self.labels().into_iter().chain(of_ends)
    }
}

/// The cluster and the namespace whose share a row takes, and under which it is counted, from its canonical labels. An edge
/// counts for its server, or else its client, and an [`ORIGIN_LABEL`] wins. A missing one is empty.
pub fn counted(labels: &[u8]) -> [&str; 2] {
    let mut at = 0;
    counted_pairs(std::iter::from_fn(|| {
        if at >= labels.len() {
            return None;
        }
        let name = string_at(labels, at);
        let value = string_at(labels, name.end);
        at = value.end;
        labels.get(name).zip(labels.get(value))
    }))
}

/// Like [`counted`], for names and values in any order.
pub fn counted_pairs<'a>(pairs: impl IntoIterator<Item = (&'a [u8], &'a [u8])>) -> [&'a str; 2] {
    let mut best: [(u8, &[u8]); 2] = [(u8::MAX, &[]); 2];
    for (name, value) in pairs {
        // This runs for every label of every new series, so the names are spelled out for the compiler.
        let (part, rank) = match name {
            b"sextant_cluster" => (Part::Cluster, 0),
            b"cluster" => (Part::Cluster, 1),
            b"k8s_cluster_name" => (Part::Cluster, 2),
            b"server_cluster" => (Part::Cluster, 3),
            b"client_cluster" => (Part::Cluster, 4),
            b"namespace" => (Part::Namespace, 1),
            b"k8s_namespace_name" => (Part::Namespace, 2),
            b"server_namespace" => (Part::Namespace, 3),
            b"client_namespace" => (Part::Namespace, 4),
            _ => continue,
        };
        if rank < best[part as usize].0 && !value.is_empty() {
            best[part as usize] = (rank, value);
        }
    }
    best.map(|(_, value)| std::str::from_utf8(value).unwrap_or(""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ui_has_the_same_labels() {
        let file = std::fs::read(sextant_testkit::repository().join("ui/src/lib/place.json")).unwrap();
        let labels =
            serde_json::Value::from_iter(Part::ALL.map(|part| (part.label(), part.labels().to_vec())));
        assert_eq!(serde_json::from_slice::<serde_json::Value>(&file).unwrap(), labels);
    }
}
