//! The metadata's copy of the compatibility level, by which all processes agree without reading the bucket.

use sextant_compatibility::{Behaviour, Level, Record};
use sextant_proto::FormatVersion;
use sextant_replication::metadata::{Command, MemberInfo, State};

use crate::{format, lineage};

const NAMESPACE: &str = "cluster";
const KEY: &str = "compatibility";

/// The copy, or until an upgraded leader has made one, the earlier release's behaviour. `None` while a cluster is being created.
pub fn in_force(state: &State) -> Option<Record> {
    copy(state).or_else(|| {
        Some(
            of_format(format::active(state))
                .with(Behaviour::IdentifiedResources, lineage::began_empty(state)?),
        )
    })
}

/// The behaviour of an installation that was upgraded to the release that wrote `format`, and recorded no level.
pub fn of_format(format: FormatVersion) -> Record {
    let level = if format >= FormatVersion::V4 { Level::V0_4 } else { Level::V0_3 };
    Record::at(level).with(Behaviour::IdentifiedResources, false)
}

pub fn copy(state: &State) -> Option<Record> {
    Record::from_json(state.value(NAMESPACE, KEY)?.text.as_bytes()).ok()
}

/// Replaces the copy, unless it has changed since `state`.
pub fn replace(state: &State, record: &Record) -> Command {
    Command::Put {
        namespace: NAMESPACE.to_owned(),
        key: KEY.to_owned(),
        expected: Some(state.value(NAMESPACE, KEY).map_or(0, |value| value.revision)),
        value: Some(record.to_json()),
    }
}

/// The members that would ignore a raise, as `role/name`.
pub fn older_members(state: &State) -> Vec<String> {
    let level = |member: &MemberInfo| Level::try_from(member.addresses.get(format::LEVEL)?.clone()).ok();
    let older = format::members(state).filter(|member| level(member) < Some(Level::CURRENT));
    older.map(|member| format!("{}/{}", member.role, member.name)).collect()
}
