//! The objects of a block that has been written, and its manifest entry.

use bytes::Bytes;

use crate::{BlockId, BlockMeta, Checksums, ObjectMeta, names, upload::Uploaded};

/// A written block, not yet uploaded.
#[derive(Clone, Debug)]
pub struct BlockFiles {
    /// The signal, as it appears in paths.
    pub signal: &'static str,
    /// Objects by name.
    pub objects: Vec<(String, Bytes)>,
    /// The block's manifest entry. `log` is empty until the flush sets it, and `seq` is 0 until the commit sets it.
    pub meta: BlockMeta,
}

impl BlockFiles {
    /// Adds the checksums to a block's objects. The caller sets the time range and the counts.
    pub fn new(signal: &'static str, id: BlockId, level: u8, objects: Vec<(&str, Bytes)>) -> Self {
        Self::with_uploaded(signal, id, level, objects, None)
    }

    /// Like [`Self::new`], for a block that may have one more object, which is already in the store.
    pub fn with_uploaded(
        signal: &'static str,
        id: BlockId,
        level: u8,
        mut objects: Vec<(&str, Bytes)>,
        uploaded: Option<(&str, Uploaded)>,
    ) -> Self {
        let mut checksums = Checksums::default();
        objects.iter().for_each(|(name, bytes)| checksums.add(name, bytes));
        let uploaded = uploaded.map(|(name, object)| {
            let (meta, sums) = object.into_parts();
            checksums.objects.insert(name.to_owned(), sums);
            (name.to_owned(), meta)
        });
        objects.push((names::CHECKSUMS, checksums.encode().into()));
        let objects: Vec<_> = objects.into_iter().map(|(name, bytes)| (name.to_owned(), bytes)).collect();
        let describe = |bytes: &Bytes| ObjectMeta { size: bytes.len() as u64, crc32c: crc32c::crc32c(bytes) };
        let meta = BlockMeta {
            id,
            level,
            min_t: 0,
            max_t: 0,
            series: 0,
            samples: 0,
            objects: objects
                .iter()
                .map(|(name, bytes)| (name.clone(), describe(bytes)))
                .chain(uploaded)
                .collect(),
            log: Vec::new(),
            seq: 0,
            seq_min: 0,
            applied: Vec::new(),
        };
        Self { signal, objects, meta }
    }
}
