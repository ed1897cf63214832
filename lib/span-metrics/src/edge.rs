//! The label values of an edge of the service graph.

/// The names of the values of [`edge_labels`]. Stored sets may have only the first three.
pub const EDGE_LABELS: [&str; 7] = *ERROR_LABELS.first_chunk().unwrap();

pub(crate) const ERROR_LABELS: [&str; 8] = [
    "client",
    "server",
    "connection_type",
    "client_cluster",
    "client_namespace",
    "server_cluster",
    "server_namespace",
    "reason",
];

/// One end of an edge. What is unknown is empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Node<'a> {
    pub cluster: &'a str,
    pub namespace: &'a str,
    pub name: &'a str,
}

impl<'a> Node<'a> {
    /// Any client that is not known.
    pub const USER: Self = Self::outside("user");

    /// A node in no cluster.
    pub const fn outside(name: &'a str) -> Self {
        Self { cluster: "", namespace: "", name }
    }
}

/// A label set of [`EDGES`](crate::EDGES).
pub fn edge_labels<'a>(client: Node<'a>, server: Node<'a>, connection_type: &'a str) -> [&'a str; 7] {
    [
        client.name,
        server.name,
        connection_type,
        client.cluster,
        client.namespace,
        server.cluster,
        server.namespace,
    ]
}

/// A label set of [`EDGE_ERRORS`](crate::EDGE_ERRORS).
pub fn error_labels<'a>(edge: [&'a str; 7], reason: &'a str) -> [&'a str; 8] {
    std::array::from_fn(|index| edge.get(index).copied().unwrap_or(reason))
}
