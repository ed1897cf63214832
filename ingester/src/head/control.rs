//! The WAL entries of format 2 and later. Each is alone in its Raft entry, because it names a position.
//!
//! ```text
//! 16 start run       u32 format version, u64 run id
//! 17 seal partition  the partition's key
//! 18 release         u64 end of a generation
//! 19 rebase          u64 position, u64 run id
//! 20 recover         u64 position, u64 run id, { varint length, partition key, varint covered position } (format 4)
//! 24 layout          u64 version of the shard layout
//! 25 rewind          i64 Unix milliseconds
//! ```
//! Integers are little-endian.

use std::collections::BTreeMap;

use bytes::Bytes;
use sextant_proto::FormatVersion;
use sextant_shard::WriteBatchView;
use sextant_tables::Signal;

use super::{
    Command,
    bits::{array, put_varint, text, varint},
    decode_delete,
    delete_signal::decode_delete_signal,
    signal_of,
    table::decode_delete_rows,
    unwrapped,
};

const START_RUN: u8 = 16;
const SEAL_PARTITION: u8 = 17;
const RELEASE: u8 = 18;
const REBASE: u8 = 19;
const RECOVER: u8 = 20;
const LAYOUT: u8 = 24;
const REWIND: u8 = 25;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Control<'a> {
    /// Precedes the first write of a process. The rules of `format` apply from here on.
    StartRun { format: FormatVersion, run: u64 },
    /// Seals the rows of one tenant and signal.
    SealPartition(&'a str),
    /// The generation that ends here is in blocks; earlier ones may not be.
    Release(u64),
    /// Moves all unflushed rows after a position that another WAL has flushed up to.
    Rebase { after: u64, run: u64 },
    /// A rebase after lost history, whose epochs clients may still use.
    Recover { after: u64, run: u64, covered: &'a [u8] },
    /// Records a version of the shard layout, by which clients find out that theirs is outdated.
    Layout(u64),
    /// Sets the shard's clock back to this time.
    Rewind(i64),
}

impl<'a> Control<'a> {
    pub(crate) fn decode(payload: &'a [u8]) -> Option<Self> {
        let (&tag, mut body) = payload.split_first()?;
        let number = |body: &mut &[u8]| array(body).map(u64::from_le_bytes);
        let control = match tag {
            START_RUN => {
                let format = FormatVersion(u32::from_le_bytes(array(&mut body)?));
                (format <= FormatVersion::CURRENT)
                    .then_some(Self::StartRun { format, run: number(&mut body)? })?
            }
            SEAL_PARTITION => return std::str::from_utf8(body).ok().map(Self::SealPartition),
            RELEASE => Self::Release(number(&mut body)?),
            REBASE => Self::Rebase { after: number(&mut body)?, run: number(&mut body)? },
            RECOVER => {
                let (after, run) = (number(&mut body)?, number(&mut body)?);
                return decode_covered(body).map(|_| Self::Recover { after, run, covered: body });
            }
            LAYOUT => Self::Layout(number(&mut body)?),
            REWIND => Self::Rewind(i64::from_le_bytes(array(&mut body)?)),
            _ => return None,
        };
        body.is_empty().then_some(control)
    }

    pub(crate) fn encode(self) -> Bytes {
        let entry = |tag, a: &[u8], b: &[u8]| [&[tag], a, b].concat().into();
        match self {
            Self::StartRun { format, run } => entry(START_RUN, &format.0.to_le_bytes(), &run.to_le_bytes()),
            Self::SealPartition(key) => entry(SEAL_PARTITION, key.as_bytes(), &[]),
            Self::Layout(version) => entry(LAYOUT, &version.to_le_bytes(), &[]),
            Self::Rewind(now_ms) => entry(REWIND, &now_ms.to_le_bytes(), &[]),
            Self::Release(end) => entry(RELEASE, &end.to_le_bytes(), &[]),
            Self::Recover { after, run, covered } => {
                entry(RECOVER, [after, run].map(u64::to_le_bytes).as_flattened(), covered)
            }
            Self::Rebase { after, run } => entry(REBASE, &after.to_le_bytes(), &run.to_le_bytes()),
        }
    }

    /// Encodes a [`Control::Recover`]. `covered` is how far the bucket has each partition.
    pub(crate) fn recover(after: u64, run: u64, covered: &BTreeMap<Box<str>, u64>) -> Bytes {
        let mut list = Vec::new();
        for (key, position) in covered.iter().filter(|(_, position)| **position > 0) {
            put_varint(&mut list, key.len() as u64);
            list.extend(key.as_bytes());
            put_varint(&mut list, *position);
        }
        Control::Recover { after, run, covered: &list }.encode()
    }
}

pub(super) fn decode_covered(mut list: &[u8]) -> Option<BTreeMap<&str, u64>> {
    let mut covered = BTreeMap::new();
    while !list.is_empty() {
        covered.insert(std::str::from_utf8(text(&mut list)?).ok()?, varint(&mut list)?);
    }
    Some(covered)
}

/// The payload that switches a head to a format version and starts a run of its WAL with a random id.
pub fn start_run(format: FormatVersion, run: u64) -> Bytes {
    Control::StartRun { format, run }.encode()
}

/// Whether this build knows the type and version of a payload.
pub(crate) fn is_known(payload: &[u8]) -> bool {
    match Command::decode(payload) {
        Some(Command::Write(guarded)) => {
            let batch = unwrapped(guarded);
            signal_of(batch) != Signal::Metrics
                || batch.first().is_some_and(|v| WriteBatchView::is_known_version(*v))
        }
        Some(Command::Delete(body)) => decode_delete(body).is_some(),
        Some(Command::Seal | Command::Flushed(_) | Command::Begin(_)) => true,
        None => {
            Control::decode(payload).is_some()
                || decode_delete_rows(payload).is_some()
                || decode_delete_signal(payload).is_some()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_round_trip_and_newer_ones_are_unknown() {
        for control in [
            Control::StartRun { format: FormatVersion::V2, run: 7 },
            Control::SealPartition("a/logs"),
            Control::Release(9),
            Control::Layout(5),
            Control::Rewind(6),
            Control::Rebase { after: 3, run: 4 },
            Control::Recover { after: 3, run: 4, covered: b"\x01t\x02" },
        ] {
            assert_eq!(Control::decode(&control.encode()), Some(control));
        }
        let newer = start_run(FormatVersion(FormatVersion::CURRENT.0 + 1), 1);
        for unknown in [&newer[..], b"", b"\x7f", b"\x01\x7fbatch", b"\x12short", b"\x12far too long"] {
            assert!(!is_known(unknown), "{unknown:?}");
        }
    }
}
