//! What the metadata knows of lost history: which creation of the cluster this is, and which members were given up.
//!
//! Processes outlive a disaster with what they cached: revisions, positions and epochs. All of these therefore continue above a
//! *floor* that the lost history cannot have reached.

use serde::{Deserialize, Serialize};
use sextant_replication::{
    NodeId,
    metadata::{Command, State},
};

const NAMESPACE: &str = "cluster";
const CREATION: &str = "creation";
/// Keeps floors rising if a clock was set back: about a second.
const FLOOR_STEP: u64 = 1 << 20;

/// One creation of a cluster from empty data directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Creation {
    /// Greater than that of every earlier creation.
    pub id: u64,
    /// 0 if the bucket knew of no earlier creation.
    pub floor: u64,
}

impl Creation {
    /// `predecessor` is the id or the last known revision of the previous creation, whichever is greater.
    pub fn after(predecessor: Option<u64>) -> Self {
        let id = floor_after(predecessor.unwrap_or(0));
        Self { id, floor: predecessor.map_or(0, |_| id) }
    }

    /// `None` until an admitted leader has recorded it in the bucket.
    pub fn of(state: &State) -> Option<Self> {
        serde_json::from_str(&state.value(NAMESPACE, CREATION)?.text).ok()
    }

    /// Records it, unless one is recorded.
    pub fn command(&self) -> serde_json::Result<Command> {
        let (namespace, key) = (NAMESPACE.to_owned(), CREATION.to_owned());
        Ok(Command::Put { namespace, key, expected: Some(0), value: Some(serde_json::to_string(self)?) })
    }
}

/// The time in Unix microseconds, which rises faster than any revision, or else a number well above `known`.
pub fn floor_after(known: u64) -> u64 {
    (sextant_model::clock::since_epoch().as_micros() as u64).max(known.saturating_add(FLOOR_STEP))
}

/// A floor for WAL positions, which have 48 bits. It allows for an average of 15,000 entries a second in a shard.
pub fn position_floor(floor: u64) -> u64 {
    floor >> 6
}

/// Later states compare greater.
pub(crate) fn order(state: &State) -> (Option<u64>, u64) {
    (Creation::of(state).map(|creation| creation.id), state.revision)
}

/// Why a member was made to leave.
#[derive(Debug, Clone, Copy)]
pub enum Mark {
    /// It was silent for too long, and joins again when it returns.
    Silent,
    /// Its groups were rebuilt without it, so its data directory has another history.
    Barred,
}

impl Mark {
    fn key(self, node: NodeId) -> String {
        match self {
            Self::Silent => format!("silent/{node}"),
            Self::Barred => format!("barred/{node}"),
        }
    }

    pub fn is_on(self, state: &State, node: NodeId) -> bool {
        state.value(NAMESPACE, &self.key(node)).is_some()
    }

    pub fn set(self, node: NodeId, is_on: bool) -> Command {
        let (namespace, key) = (NAMESPACE.to_owned(), self.key(node));
        Command::Put { namespace, key, expected: None, value: is_on.then(String::new) }
    }
}
