//! Names blocks as operators do, and remembers those that reads have failed on.

use std::fmt;

use object_store::path::Path;
use parking_lot::Mutex;
use sextant_model::TenantId;
use sextant_tables::Signal;

use crate::{BlockId, StorageError, paths};

/// Further blocks are noted when they fail again.
const SUSPECTS_MAX: usize = 256;

/// One list for the process, because queries, merges and the generator share no cache.
static SUSPECTS: Mutex<Vec<BlockName>> = Mutex::new(Vec::new());

/// Identifies a block in the bucket. It is displayed as the arguments of `sextant blocks`, quoted for a shell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockName {
    pub tenant: TenantId,
    pub signal: Signal,
    pub id: BlockId,
}

impl BlockName {
    pub fn new(tenant: TenantId, signal: Signal, id: BlockId) -> Self {
        Self { tenant, signal, id }
    }

    /// The block whose directory is or holds `path`.
    pub fn of_path(path: &str) -> Option<Self> {
        let ["tenants", _, signal, "blocks", id, ..] = Vec::from_iter(path.split('/'))[..] else {
            return None;
        };
        Some(Self::new(paths::tenant_of(&Path::parse(path).ok()?)?, Signal::named(signal)?, id.parse().ok()?))
    }
}

impl fmt::Display for BlockName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for c in self.tenant.as_str().chars() {
            write!(f, "{}{c}", if c.is_ascii_alphanumeric() || "-_.".contains(c) { "" } else { "\\" })?;
        }
        write!(f, " {} {}", self.signal.name(), self.id)
    }
}

/// Notes the block that `error` blames, if any.
pub(crate) fn suspect(error: StorageError) -> StorageError {
    if let Some(block) = error.damaged_block() {
        let mut suspects = SUSPECTS.lock();
        if suspects.len() < SUSPECTS_MAX && !suspects.contains(&block) {
            suspects.push(block);
        }
    }
    error
}

/// The blocks in which this process has met a missing or corrupt object since the last call. Some were only compacted.
pub fn take_suspects() -> Vec<BlockName> {
    std::mem::take(&mut SUSPECTS.lock())
}
