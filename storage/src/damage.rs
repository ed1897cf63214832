//! Finds the objects of a block that differ from its manifest entry, and removes them from the manifest.
//!
//! It reads past every cache, and never takes an outage or a compaction for damage.

mod name;

use std::collections::BTreeMap;

use futures::TryStreamExt;
use object_store::{Error, ObjectStore, ObjectStoreExt, path::Path};
use sextant_compile_once::compile_once;
use sextant_model::clock::now_ms;
use sextant_tables::{Signal, spans};

pub(crate) use self::name::suspect;
pub use self::name::{BlockName, take_suspects};
use crate::{
    BlockMeta, Manifest, Manifests, ObjectMeta, Result, StorageError, names, paths, places::PlaceRange,
    rollup,
};

/// How much of each object a verification reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VerifyDepth {
    /// Finds missing and truncated objects.
    Sizes,
    /// Also finds changed bytes.
    Contents,
}

/// A block of the latest manifest with missing or corrupt objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedBlock {
    pub name: BlockName,
    pub meta: BlockMeta,
    /// What is wrong, by object name.
    pub faults: BTreeMap<String, String>,
}

impl DamagedBlock {
    /// The rows that [`Manifests::drop_damaged`] gives up.
    pub fn lost_rows(&self) -> u64 {
        if self.remainder().is_some() { 0 } else { self.meta.samples }
    }

    /// The entry without its damaged parts, if they are only derived from the rest.
    fn remainder(&self) -> Option<BlockMeta> {
        let is_index_optional = [Signal::Metrics, Signal::Table(spans::table())].contains(&self.name.signal)
            && !self.meta.is_id_index();
        let mut rest = self.meta.clone();
        for object in self.faults.keys() {
            let of_rollup =
                object.split_inclusive('.').next().filter(|p| p.starts_with(rollup::ROLLUP_PREFIX));
            match of_rollup {
                Some(prefix) => rest.objects.retain(|name, _| !name.starts_with(prefix)),
                None if is_index_optional && object == names::INDEX => _ = rest.objects.remove(object),
                None if names::COPIES.contains(&object.as_str()) || PlaceRange::parse(object).is_some() => {
                    rest.objects.remove(object);
                }
                None => return None,
            }
        }
        (rest.downsampled_to() == self.meta.downsampled_to()).then_some(rest)
    }
}

impl Manifests {
    /// Compares a block of this signal with `meta`, its entry in any version. Returns `None` if it is intact, or no longer in the
    /// manifest. An error says nothing about the block.
    #[compile_once]
    pub async fn verify_block(
        &self,
        name: &BlockName,
        meta: &BlockMeta,
        depth: VerifyDepth,
    ) -> Result<Option<DamagedBlock>> {
        let mut found = DamagedBlock { name: name.clone(), meta: meta.clone(), faults: BTreeMap::new() };
        // A second look rules out a response that was damaged on its way, and a volume that was unmounted for a moment.
        for _ in 0..2 {
            found.faults.clear();
            for (object, expected) in &found.meta.objects {
                let path = paths::object(&name.tenant, self.signal(), name.id, object);
                let fault = match fault_of(&**self.store(), &path, *expected, depth).await {
                    Err(Error::NotFound { .. }) => Some("does not exist".to_owned()),
                    read => read.map_err(|e| StorageError::store("get", path.as_ref(), e))?,
                };
                found.faults.extend(fault.map(|fault| (object.clone(), fault)));
            }
            if found.faults.is_empty() {
                return Ok(None);
            }
            // Objects leave the manifest before a compactor deletes them.
            let latest = self.refresh(&name.tenant).await?;
            let Some(meta) = latest.block(name.id) else { return Ok(None) };
            found.faults.retain(|object, _| meta.objects.contains_key(object));
            found.meta.clone_from(meta);
            self.check_stored(&name.tenant, &latest).await?;
        }
        Ok(Some(found).filter(|found| !found.faults.is_empty()))
    }

    /// Fails if the store lacks this version. Without its bucket or volume, it reports every object as missing, and a refresh keeps
    /// the cached version.
    #[compile_once]
    pub async fn check_stored(&self, tenant: &sextant_model::TenantId, manifest: &Manifest) -> Result<()> {
        let path = paths::manifest(tenant, self.signal(), manifest.version);
        self.store().head(&path).await.map(drop).map_err(|e| StorageError::store("get", path.as_ref(), e))
    }

    /// Removes a damaged index, rollup or copy from its block's entry, or else retires the block. Returns [`StorageError::Stale`] if the
    /// block has changed since it was verified.
    #[compile_once]
    pub async fn drop_damaged(&self, block: &DamagedBlock) -> Result<()> {
        let BlockName { tenant, id, .. } = &block.name;
        let change = |manifest: &Manifest| {
            let mut next = manifest.clone();
            let same = next.blocks.iter_mut().find(|b| b.id == *id && b.objects == block.meta.objects);
            let same = same.ok_or_else(|| StorageError::Stale {
                tenant: tenant.to_string(),
                reason: format!("block {id} has changed since it was verified"),
            })?;
            let Some(rest) = block.remainder() else { return manifest.with_merge(&[*id], &[], now_ms()) };
            same.objects = rest.objects;
            Ok(next)
        };
        self.commit_blocks(tenant, &[*id], change).await?;
        if let Err(error) = self.changes().publish_deletion(tenant, self.signal()).await {
            tracing::warn!(%error, "other processes may learn late of a dropped block");
        }
        Ok(())
    }
}

async fn fault_of(
    store: &dyn ObjectStore,
    path: &Path,
    expected: ObjectMeta,
    depth: VerifyDepth,
) -> object_store::Result<Option<String>> {
    let (size, body) = match depth {
        VerifyDepth::Sizes => (store.head(path).await?.size, None),
        VerifyDepth::Contents => store.get(path).await.map(|got| (got.meta.size, Some(got.into_stream())))?,
    };
    if size != expected.size {
        return Ok(Some(format!("has {size} bytes, the manifest says {}", expected.size)));
    }
    let Some(mut body) = body else { return Ok(None) };
    let mut crc = 0;
    while let Some(bytes) = body.try_next().await? {
        crc = crc32c::crc32c_append(crc, &bytes);
    }
    Ok((crc != expected.crc32c).then(|| "does not match its checksum".to_owned()))
}
