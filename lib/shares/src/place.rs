//! Whose share an entry or a request takes.

use sextant_model::{CLUSTER_LABELS, LabelIter, METRIC_NAME, NAMESPACE_LABELS};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Prefixes of the metrics that most built-in alerts read. Each has a share apart from its namespace's other series.
/// All replicas of a shard must agree on this list, so a change needs a new cluster format.
const ALERTING_PREFIXES: [&str; 5] = ["kube_", "kubelet_", "traces_", "sextant", "ALERTS"];

/// A cluster and a namespace, as hashes that are the same in every process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Place {
    pub cluster: u64,
    pub namespace: u64,
    /// Whether it may use the last of the room above a limit.
    pub(crate) is_vital: bool,
}

impl Default for Place {
    fn default() -> Self {
        Self::new("", "")
    }
}

impl Place {
    /// Pass `""` for a missing name.
    pub fn new(cluster: &str, namespace: &str) -> Self {
        Self::from_hashes(xxh3_64(cluster.as_bytes()), xxh3_64(namespace.as_bytes()))
    }

    pub fn from_hashes(cluster: u64, namespace: u64) -> Self {
        Self { cluster, namespace, is_vital: false }
    }

    /// The place of a stream, an alert or a series, from its canonical labels.
    pub fn of_labels(labels: &[u8]) -> Self {
        let (mut cluster, mut namespace) = (None, "");
        // Labels are sorted, so the preferred name is the first for the cluster, and the last for the namespace.
        for (name, value) in LabelIter::over(labels) {
            if CLUSTER_LABELS.contains(&name) {
                cluster.get_or_insert(value);
            } else if NAMESPACE_LABELS.contains(&name) {
                namespace = value;
            }
        }
        Self::new(cluster.unwrap_or(""), namespace)
    }

    /// Like [`Self::of_labels`], but a namespace's own metrics cannot crowd out those that its alerts need.
    pub fn of_series(labels: &[u8]) -> Self {
        let place = Self::of_labels(labels);
        match LabelIter::over(labels).find(|(name, _)| *name == METRIC_NAME) {
            _ if place == Self::default() => place,
            Some((_, "up")) => Self { is_vital: true, ..place.part(0) },
            Some((_, metric)) => {
                let mut prefixes = ALERTING_PREFIXES.iter().zip(1..);
                prefixes
                    .find(|(prefix, _)| metric.starts_with(**prefix))
                    .map_or(place, |(_, id)| place.part(id))
            }
            None => place,
        }
    }

    /// A part of the namespace that has a share like another namespace.
    #[must_use]
    pub fn part(self, id: u64) -> Self {
        Self { namespace: xxh3_64_with_seed(&self.namespace.to_le_bytes(), id), ..self }
    }
}
