//! The manifests of a tenant that is being deleted (ADR 24).

use sextant_model::{TenantId, clock::now_ms};

use super::{BlockId, Manifest, Manifests, RetiredBlock};
use crate::{Result, StorageError, paths};

impl Manifest {
    /// Returns the manifest with all blocks retired and due for removal.
    pub fn without_blocks(&self) -> Self {
        let mut next = self.clone();
        next.blocks.clear();
        next.retire_now(self.blocks.iter().map(|block| block.id));
        next.retired.iter_mut().for_each(|retired| retired.retired_ms = 0);
        next.without_done_tombstones(now_ms())
    }

    /// Lists blocks as retired and due for removal.
    pub fn retire_now(&mut self, blocks: impl Iterator<Item = BlockId>) {
        self.retired.extend(blocks.map(|id| RetiredBlock { id, retired_ms: 0 }));
    }
}

impl Manifests {
    /// The tenants whose deletion was ever requested. They may have new data.
    pub async fn deleted_tenants(&self) -> Result<Vec<TenantId>> {
        let prefix = paths::deletion_markers();
        let listed = self.store().list_with_delimiter(Some(&prefix)).await;
        let listed = listed.map_err(|e| StorageError::store("list", prefix.as_ref(), e))?;
        Ok(listed.objects.iter().filter_map(|marker| paths::tenant_of(&marker.location)).collect())
    }
}
