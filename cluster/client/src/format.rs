//! Negotiates the cluster's format version. Pure functions of the metadata.
//!
//! The version rises in two steps, so that no older process can appear between the check and the first new WAL entry:
//!
//! 1. When every member supports a version, it becomes *required*. Older callers are rejected from then on, and each ingester *pins*
//!    its data directory, which an older binary then refuses to open.
//! 2. When every ingester has reported its pin, the version becomes *active* and is written.
//!
//! Members report in [`MemberInfo::addresses`], the only open map of their record; an older binary that registers replaces the record
//! and so withdraws the report.
//!
//! [`FormatVersion::OLDEST_WRITTEN`] waits for no report. A leader raises the version only once no member runs that lacks it
//! ([`crate::Admission`]), and the record of an ingester that never returns must not keep the cluster from working.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sextant_proto::FormatVersion;
use sextant_replication::{
    NodeId,
    metadata::{Command, MemberInfo, MemberState, State},
};

use crate::Presence;

const NAMESPACE: &str = "format";
const REQUIRED: &str = "required";
const ACTIVE: &str = "active";
const SUPPORTED: &str = "format.supported";
const PINNED: &str = "format.pinned";
/// Members from 0.5.0 on report [`LEVEL_VALUE`] here. A ruler of 0.5.0 records no incidents while any member does not.
const LEVEL: &str = "format.level";
const LEVEL_VALUE: &str = "0.5";

fn parse(text: Option<&str>) -> FormatVersion {
    text.and_then(|text| text.parse().ok()).map_or(FormatVersion::V1, FormatVersion)
}

fn stored(state: &State, key: &str) -> FormatVersion {
    parse(state.value(NAMESPACE, key).map(|value| &*value.text))
}

fn reported(info: &MemberInfo, key: &str) -> FormatVersion {
    parse(info.addresses.get(key).map(String::as_str))
}

pub(crate) fn reports_level(info: &MemberInfo) -> bool {
    info.addresses.contains_key(LEVEL)
}

pub(crate) fn member_name(info: &MemberInfo) -> String {
    format!("{}/{}", info.role, info.name)
}

/// The version that a process must support to take part.
pub fn required(state: &State) -> FormatVersion {
    stored(state, REQUIRED)
}

/// The version that is written.
pub fn active(state: &State) -> FormatVersion {
    stored(state, ACTIVE)
}

/// Adds this build's report to a member's record.
pub fn with_report(info: &MemberInfo, pinned: Option<FormatVersion>) -> MemberInfo {
    let mut info = info.clone();
    info.addresses.insert(SUPPORTED.to_owned(), FormatVersion::CURRENT.0.to_string());
    info.addresses.insert(LEVEL.to_owned(), LEVEL_VALUE.to_owned());
    info.addresses.extend(pinned.map(|version| (PINNED.to_owned(), version.0.to_string())));
    info
}

/// The record with only real listeners among its addresses.
pub fn without_report(mut info: MemberInfo) -> MemberInfo {
    info.addresses.retain(|key, _| ![SUPPORTED, PINNED, LEVEL].contains(&key.as_str()));
    info
}

/// Ingesters that may receive WAL entries, whether they are up or not. A removed one does until its shards are replaced.
pub(crate) fn ingesters(state: &State) -> impl Iterator<Item = (NodeId, &MemberInfo)> {
    let holds = |node| state.shards.values().any(|shard| shard.replicas.contains(node));
    state
        .members
        .iter()
        .filter(move |(node, m)| m.state != MemberState::Left || holds(*node))
        .map(|(node, m)| (*node, &m.info))
}

fn members(state: &State) -> impl Iterator<Item = MemberInfo> {
    ingesters(state).map(|(_, info)| info.clone()).chain(Presence::holders(state))
}

/// The newest version that all members and this build support; `None` before the first ingester has registered.
fn common(state: &State) -> Option<FormatVersion> {
    ingesters(state).next()?;
    let oldest = members(state).map(|m| reported(&m, SUPPORTED)).min()?;
    Some(oldest.clamp(FormatVersion::OLDEST_WRITTEN, FormatVersion::CURRENT))
}

/// A compare-and-swap, so that a deposed leader cannot lower the version.
fn raise(state: &State, key: &str, to: FormatVersion) -> Option<Command> {
    (to > stored(state, key)).then(|| Command::Put {
        namespace: NAMESPACE.to_owned(),
        key: key.to_owned(),
        expected: Some(state.value(NAMESPACE, key).map_or(0, |value| value.revision)),
        value: Some(to.0.to_string()),
    })
}

/// Step 1, if it is due.
pub fn require(state: &State) -> Option<Command> {
    raise(state, REQUIRED, common(state)?)
}

/// Step 2, if it is due.
pub fn activate(state: &State) -> Option<Command> {
    let pinned = ingesters(state).map(|(_, m)| reported(m, PINNED)).min()?.max(FormatVersion::OLDEST_WRITTEN);
    let version = pinned.min(common(state)?).min(required(state));
    // An earlier release may have stopped between its two steps.
    if version < FormatVersion::OLDEST_WRITTEN {
        return None;
    }
    raise(state, ACTIVE, version)
}

/// Whether no shard is placed yet, so that nothing was ever written.
pub fn is_new(state: &State) -> bool {
    state.shards.values().all(|shard| shard.replicas.is_empty())
}

/// Whether shards may be placed. A new cluster first activates the newest version that its members support.
pub fn may_place(state: &State) -> bool {
    !is_new(state) || common(state).is_some_and(|common| active(state) >= common)
}

/// The format versions of a cluster and its members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormatStatus {
    /// The version that is written.
    pub version: u32,
    /// Processes that support only older versions are rejected.
    pub required: u32,
    /// The newest version that each member supports, by `role/name`.
    pub supported: BTreeMap<String, u32>,
    /// Members that keep the version from rising: they are older than others, or have not pinned their data directory.
    pub waiting_for: Vec<String>,
}

impl FormatStatus {
    /// Reads the status from the metadata.
    pub fn of(state: &State) -> Self {
        let mut supported = BTreeMap::new();
        for member in members(state) {
            // A restarted process has two leases until the first one expires.
            let known = supported.entry(member_name(&member)).or_insert(u32::MAX);
            *known = reported(&member, SUPPORTED).0.min(*known);
        }
        let newest = supported.values().max();
        let older =
            supported.iter().filter(|(_, version)| Some(*version) < newest).map(|(name, _)| name.clone());
        let unpinned = ingesters(state)
            .filter(|(_, m)| reported(m, PINNED) < required(state))
            .map(|(_, m)| member_name(m));
        let mut waiting_for: Vec<_> = older.chain(unpinned).collect();
        waiting_for.sort();
        waiting_for.dedup();
        Self { version: active(state).0, required: required(state).0, supported, waiting_for }
    }
}

impl std::fmt::Display for FormatStatus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "format version {}", self.version)?;
        if !self.waiting_for.is_empty() {
            write!(f, "; the next version waits for {}", self.waiting_for.join(", "))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use sextant_replication::ClusterId;

    use super::*;

    const V1: FormatVersion = FormatVersion::V1;
    const V4: FormatVersion = FormatVersion::V4;
    const NEW: FormatVersion = FormatVersion::CURRENT;

    /// Without a pin, as the first release does.
    fn register(state: &mut State, node: u64, pinned: Option<FormatVersion>) {
        let info =
            MemberInfo { name: node.to_string(), role: "ingester".to_owned(), ..MemberInfo::default() };
        let info = if pinned.is_some() { with_report(&info, pinned) } else { info };
        state.apply(&Command::Register { node: NodeId(node), info }).unwrap();
    }

    fn cluster(pins: [Option<FormatVersion>; 2]) -> State {
        let mut state = State::default();
        state.apply(&Command::Init { cluster: ClusterId(1), shards: 1, replication: 2 }).unwrap();
        assert!(require(&state).is_none() && !may_place(&state));
        (1..).zip(pins).for_each(|(node, pin)| register(&mut state, node, pin));
        state
    }

    /// Takes every step that is due, and returns the active version.
    fn settle(state: &mut State) -> FormatVersion {
        while let Some(command) = activate(state).or_else(|| require(state)) {
            state.apply(&command).unwrap();
        }
        active(state)
    }

    #[test]
    fn members_report_the_level_that_0_5_0_expects() {
        assert_eq!(with_report(&MemberInfo::default(), None).addresses["format.level"], "0.5");
    }

    #[test]
    fn only_the_oldest_written_version_does_not_wait_for_an_old_record() {
        let mut state = cluster([Some(V1), None]);
        assert_eq!((settle(&mut state), required(&state)), (V4, V4));
        register(&mut state, 1, Some(V4));
        assert_eq!(FormatStatus::of(&state).waiting_for, ["ingester/2"]);
    }

    #[test]
    fn the_version_is_active_only_after_every_ingester_has_pinned_it() {
        let mut state = cluster([Some(V1); 2]);
        let first = require(&state).unwrap();
        state.apply(&first).unwrap();
        assert!(state.apply(&first).is_err(), "a stale proposal changes nothing");
        register(&mut state, 1, Some(NEW));
        assert!(settle(&mut state) == V4 && !may_place(&state));
        assert_eq!(FormatStatus::of(&state).waiting_for, ["ingester/2"]);
        register(&mut state, 2, Some(NEW));
        state.apply(&activate(&state).unwrap()).unwrap();
        assert!(may_place(&state));
        register(&mut state, 3, None);
        assert_eq!((require(&state), activate(&state), active(&state)), (None, None, NEW));
    }

    #[test]
    fn a_rolled_back_ingester_withdraws_its_support() {
        let mut state = cluster([Some(V1); 2]);
        register(&mut state, 2, None);
        assert!(settle(&mut state) == V4 && required(&state) == V4 && may_place(&state));
    }

    #[test]
    fn a_removed_ingester_counts_until_its_shards_are_replaced() {
        let mut state = cluster([Some(V1), None]);
        let both = vec![NodeId(1), NodeId(2)];
        state.apply(&Command::SetReplicas { shard: 0, expected: vec![], replicas: both.clone() }).unwrap();
        state.apply(&Command::SetMemberState { node: NodeId(2), state: MemberState::Left }).unwrap();
        settle(&mut state);
        assert_eq!(required(&state), V4);
        state.apply(&Command::SetReplicas { shard: 0, expected: both, replicas: vec![NodeId(1)] }).unwrap();
        assert!(require(&state).is_some());
    }

    #[test]
    fn other_roles_count_while_they_are_present() {
        for role in ["querier", "distributor", "compactor"] {
            let mut state = cluster([Some(V1); 2]);
            let info = MemberInfo { name: "old".to_owned(), role: role.to_owned(), ..MemberInfo::default() };
            let (name, holder) = (format!("process/{role}/old/1"), serde_json::to_string(&info).unwrap());
            state.apply(&Command::Claim { name, holder, ttl_ms: 10, now_ms: u64::MAX / 2 }).unwrap();
            (1..=2).for_each(|node| register(&mut state, node, Some(V4)));
            settle(&mut state);
            assert_eq!(required(&state), V4);
            assert_eq!(FormatStatus::of(&state).waiting_for, [format!("{role}/old")]);
            state.now_ms += 10;
            assert!(require(&state).is_some());
        }
    }
}
