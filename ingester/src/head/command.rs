//! The payloads of a shard's WAL: one tag byte, then the body.
//!
//! ```text
//! 1 write     the write batch (its own format)
//! 2 seal      nothing
//! 3 flushed   u64 position, little-endian
//! 4 begin     u64 position, little-endian
//! 5 delete    the deletion (see `delete`)
//! ```
//! A batch of log lines is stored without a tag, which avoids a copy. Its first byte is 2, like a seal's, but more
//! bytes follow. So is a batch of a table (see `table`), and any batch that is guarded or compressed.

use bytes::Bytes;
use sextant_tables::Signal;

use super::{signal_of, unwrapped};

const WRITE: u8 = 1;
const SEAL: u8 = 2;
const FLUSHED: u8 = 3;
const BEGIN: u8 = 4;
const DELETE: u8 = 5;

fn is_untagged(batch: &[u8]) -> bool {
    signal_of(batch) != Signal::Metrics || unwrapped(batch).len() < batch.len()
}

/// One payload of a shard's WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command<'a> {
    /// Apply a batch.
    Write(&'a [u8]),
    /// Seal the active generation at this entry's position. Must be the only payload in its entry, because positions
    /// identify entries.
    Seal,
    /// Everything up to this position is in blocks listed in the manifests. Only format 1 wrote it.
    Flushed(u64),
    /// The first payload of a new WAL. Positions continue after this one, up to which the manifests cover an earlier
    /// WAL whose disk is gone.
    Begin(u64),
    /// Delete earlier rows; see [`super::encode_delete`]. Like a seal, it must be the only payload in its entry.
    Delete(&'a [u8]),
}

impl<'a> Command<'a> {
    /// Decodes a payload. Returns `None` if it is not one of these commands.
    pub fn decode(payload: &'a [u8]) -> Option<Self> {
        match payload.split_first()? {
            (_, [_, ..]) if is_untagged(payload) => Some(Self::Write(payload)),
            (&WRITE, batch) => Some(Self::Write(batch)),
            (&SEAL, []) => Some(Self::Seal),
            (&FLUSHED, body) => Some(Self::Flushed(u64::from_le_bytes(body.try_into().ok()?))),
            (&BEGIN, body) => Some(Self::Begin(u64::from_le_bytes(body.try_into().ok()?))),
            (&DELETE, body) => Some(Self::Delete(body)),
            _ => None,
        }
    }

    /// The payload that writes a batch.
    pub fn write(batch: &Bytes) -> Bytes {
        if is_untagged(batch) && batch.len() > 1 { batch.clone() } else { Command::Write(batch).encode() }
    }

    /// Encodes the payload.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        match self {
            Self::Write(body) | Self::Delete(body) => {
                out.reserve_exact(1 + body.len());
                out.push(if matches!(self, Self::Delete(_)) { DELETE } else { WRITE });
                out.extend_from_slice(body);
            }
            Self::Seal => out.push(SEAL),
            Self::Flushed(position) | Self::Begin(position) => {
                out.push(if matches!(self, Self::Begin(_)) { BEGIN } else { FLUSHED });
                out.extend_from_slice(&position.to_le_bytes());
            }
        }
        out.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_come_back_and_nothing_else_is_one() {
        for c in [
            Command::Write(b"abc"),
            Command::Seal,
            Command::Flushed(7),
            Command::Begin(9),
            Command::Delete(b"x"),
        ] {
            assert_eq!(Command::decode(&c.encode()), Some(c));
        }
        for bad in [&b""[..], b"\x00", b"\x03short", b"\x04", b"\x06"] {
            assert_eq!(Command::decode(bad), None);
        }
        for batch in [&b"\x01samples"[..], b"\x02lines"] {
            let payload = Command::write(&Bytes::copy_from_slice(batch));
            assert_eq!(Command::decode(&payload), Some(Command::Write(batch)));
        }
    }
}
