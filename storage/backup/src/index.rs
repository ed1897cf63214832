//! The index of one backup: JSON in a zstd frame with a checksum. It names manifests, and these name the blocks.

use std::{
    fmt,
    io::{Read, Write},
    num::NonZeroUsize,
};

use anyhow::{Result, ensure};
use bytes::Bytes;
use chrono::{DateTime, SecondsFormat};
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use sextant_model::TenantId;
use sextant_storage::{BlockMeta, paths};

use crate::{progress::size, repository::DATA};

pub(crate) const FORMAT: u32 = 1;
/// The largest index or manifest before compression. That is several million entries, or two million blocks.
const TEXT_BYTES_MAX: usize = 1 << 30;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Index {
    pub(crate) format: u32,
    pub(crate) number: u64,
    /// Only shown. The numbers give the order.
    pub(crate) taken_ms: i64,
    pub(crate) source: String,
    pub(crate) is_flushed: bool,
    pub(crate) keep: NonZeroUsize,
    pub(crate) bytes: u64,
    /// Part of this format, but unused. Release 0.5.0 lists the marker files of a data directory of 0.4.0 here.
    pub(crate) markers: Vec<String>,
    /// Compressed checkpoints.
    pub(crate) manifests: Vec<Entry>,
    /// What is neither a manifest nor part of a block.
    pub(crate) others: Vec<Entry>,
}

/// An object of a backup.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// Its path in the bucket.
    #[serde(with = "path")]
    pub(crate) path: Path,
    pub(crate) size: u64,
    pub(crate) content: Content,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Content {
    /// A part of a block, which never changes.
    Block { crc32c: u32 },
    /// What a path has held in every backup from the number `since` on.
    State { xxh3: u64, since: u64 },
}

impl Entry {
    pub(crate) fn of_block(tenant: &TenantId, signal: &str, block: &BlockMeta) -> Vec<Self> {
        let entries = block.objects.iter().map(|(name, object)| Self {
            path: paths::object(tenant, signal, block.id, name),
            size: object.size,
            content: Content::Block { crc32c: object.crc32c },
        });
        entries.collect()
    }

    /// Its path among the backups.
    pub(crate) fn key(&self) -> Path {
        let directory = match self.content {
            Content::Block { .. } => Path::from(DATA),
            Content::State { xxh3, since } => Path::from(format!("{DATA}/state/{since}-{xxh3:016x}")),
        };
        directory.parts().chain(self.path.parts()).collect()
    }
}

impl Index {
    pub(crate) fn encode(&self) -> Result<Bytes> {
        compress(&serde_json::to_vec(self)?)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self> {
        Self::parse(&decompress(bytes)?)
    }

    fn parse(text: &[u8]) -> Result<Self> {
        #[derive(Deserialize)]
        struct Header {
            format: u32,
        }
        let Header { format } = serde_json::from_slice(text)?;
        ensure!(format == FORMAT, "it has format {format}, which needs a later release");
        Ok(serde_json::from_slice(text)?)
    }
}

impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = DateTime::from_timestamp_millis(self.taken_ms).unwrap_or_default();
        let time = time.to_rfc3339_opts(SecondsFormat::Secs, true);
        let lack = if self.is_flushed { "" } else { ", WITHOUT UNFLUSHED DATA" };
        write!(f, "backup {} of {} ({time}, {}{lack})", self.number, self.source, size(self.bytes))
    }
}

pub(crate) fn compress(text: &[u8]) -> Result<Bytes> {
    ensure!(text.len() <= TEXT_BYTES_MAX, "an index or manifest exceeds {TEXT_BYTES_MAX} bytes");
    let mut encoder = zstd::Encoder::new(Vec::new(), zstd::DEFAULT_COMPRESSION_LEVEL)?;
    encoder.include_checksum(true)?;
    encoder.set_pledged_src_size(Some(text.len() as u64))?;
    encoder.write_all(text)?;
    Ok(encoder.finish()?.into())
}

pub(crate) fn decompress(bytes: &[u8]) -> Result<Vec<u8>> {
    let mut text = Vec::new();
    zstd::Decoder::with_buffer(bytes)?.take(TEXT_BYTES_MAX as u64 + 1).read_to_end(&mut text)?;
    ensure!(text.len() <= TEXT_BYTES_MAX, "it exceeds {TEXT_BYTES_MAX} bytes");
    Ok(text)
}

/// Reads arbitrary bytes as an index, compressed or not.
pub fn fuzz_index(bytes: &[u8]) {
    if let Ok(index) = Index::decode(bytes).or_else(|_| Index::parse(bytes)) {
        assert!(index.to_string().starts_with("backup"));
        assert!(index.others.iter().all(|entry| entry.key().parts().all(|part| part.as_ref() != "..")));
    }
}

mod path {
    use object_store::path::Path;
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(super) fn serialize<S: Serializer>(path: &Path, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(path.as_ref())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Path, D::Error> {
        Path::parse(String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use sextant_testkit::mutations;

    use super::*;

    const TEXT: &str = r#"{"format":1,"number":2,"taken_ms":0,"source":"s3://a","is_flushed":true,"keep":7,"bytes":3,"markers":[],
        "manifests":[],"others":[{"path":"a/%2A","size":3,"content":{"state":{"xxh3":255,"since":1}}}]}"#;

    #[test]
    fn a_changed_index_is_never_read_as_another() {
        let index = Index::parse(TEXT.as_bytes()).unwrap();
        assert_eq!(index.others[0].key().as_ref(), "data/state/1-00000000000000ff/a/%2A");
        for changed in mutations(index.encode().unwrap(), 2000) {
            assert!(Index::decode(&changed).ok().is_none_or(|read| read == index));
        }
        mutations(TEXT, 2000).for_each(|changed| fuzz_index(&changed));
    }

    #[test]
    fn bad_indexes_are_explained() {
        for (good, bad, reason) in
            [("t\":1", "t\":2", "a later release"), ("a/%2A", "../a", "\"..\""), (":7", ":0", "nonzero")]
        {
            let error = Index::parse(TEXT.replace(good, bad).as_bytes()).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
