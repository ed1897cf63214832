//! The checksum around a stored manifest version: `{"crc32c":"xxxxxxxx","<key>":{…}}`. It covers the bytes of the inner object.

use serde::{Serialize, de::DeserializeOwned};

use crate::{Result, StorageError};

const PREFIX: &str = "{\"crc32c\":\"";
const CHECKSUM_END: usize = PREFIX.len() + 8;
const SUFFIX: &str = "}\n";

pub(super) fn encode(key: &str, value: &impl Serialize) -> Result<Vec<u8>> {
    let mut out = format!("{PREFIX}00000000\",\"{key}\":").into_bytes();
    let body = out.len();
    serde_json::to_writer(&mut out, value).map_err(|e| StorageError::Invalid(format!("manifest: {e}")))?;
    let crc = checksum(&out[body..]);
    out[PREFIX.len()..CHECKSUM_END].copy_from_slice(crc.as_bytes());
    out.extend_from_slice(SUFFIX.as_bytes());
    Ok(out)
}

pub(super) fn decode<T: DeserializeOwned>(key: &str, object: &str, bytes: &[u8]) -> Result<T> {
    let bad = |reason: &str| StorageError::corrupt(object, reason);
    let rest = bytes.strip_prefix(PREFIX.as_bytes()).ok_or_else(|| bad("invalid manifest header"))?;
    let crc = rest.get(..8).ok_or_else(|| bad("truncated"))?;
    let rest = after_key(key, bytes).ok_or_else(|| bad("invalid manifest header"))?;
    let body = rest.strip_suffix(SUFFIX.as_bytes()).ok_or_else(|| bad("invalid manifest trailer"))?;
    if checksum(body).as_bytes() != crc {
        return Err(bad("checksum does not match"));
    }
    serde_json::from_slice(body).map_err(|e| StorageError::corrupt(object, e.to_string()))
}

/// What follows the header, if it has this key.
pub(super) fn after_key<'a>(key: &str, bytes: &'a [u8]) -> Option<&'a [u8]> {
    bytes.get(CHECKSUM_END..)?.strip_prefix(b"\",\"")?.strip_prefix(key.as_bytes())?.strip_prefix(b"\":")
}

fn checksum(body: &[u8]) -> String {
    format!("{:08x}", crc32c::crc32c(body))
}
