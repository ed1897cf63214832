//! Whose share an entry or a request takes.

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::teams::NO_TEAM;

/// The bits of [`Place::cluster`] that tell a team's id from a cluster's hash.
const TEAM_MARK: u64 = u64::MAX << 32;

/// A cluster and a namespace, as hashes that are the same in every process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Place {
    pub cluster: u64,
    pub namespace: u64,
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
        Self { cluster, namespace }
    }

    /// The place of a stream, an alert or a series, from its canonical labels.
    pub fn of_labels(labels: &[u8]) -> Self {
        let [cluster, namespace] = Self::names(labels);
        Self::new(cluster, namespace)
    }

    /// The cluster and the namespace in canonical labels.
    pub fn names(labels: &[u8]) -> [&str; 2] {
        sextant_model::place::counted(labels)
    }

    /// The same place within a team from [`crate::Teams`]. A team has one share, like a cluster, for its namespaces in all clusters.
    #[must_use]
    pub fn in_team(self, team: u32) -> Self {
        if team == NO_TEAM {
            self
        } else {
            Self { cluster: TEAM_MARK | u64::from(team), ..self.part(self.cluster) }
        }
    }

    pub(crate) fn has_team(self) -> bool {
        self.cluster & TEAM_MARK == TEAM_MARK
    }

    /// A part of the namespace that has a share like another namespace.
    #[must_use]
    pub fn part(self, id: u64) -> Self {
        Self { namespace: xxh3_64_with_seed(&self.namespace.to_le_bytes(), id), ..self }
    }
}
