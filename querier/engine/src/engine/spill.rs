//! The directory that operators spill into.

use std::{io, path::Path, sync::Arc};

use datafusion::execution::{DiskManager, disk_manager::DiskManagerMode};

use super::Engine;

/// Spill files that one merge reads at once; each takes a descriptor and a buffer.
const MERGE_FAN_IN: usize = 32;

impl Engine {
    /// Lets all SQL queries together spill up to `max_bytes` into `dir`; 0 disables spilling. Removes what an earlier process left
    /// there. Without this call, queries spill into the system's temporary directory.
    pub fn spill_to(&self, dir: &Path, max_bytes: u64) -> io::Result<()> {
        for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with("datafusion-") {
                std::fs::remove_dir_all(entry.path())?;
            }
        }
        let mode = if max_bytes == 0 {
            DiskManagerMode::Disabled
        } else {
            std::fs::create_dir_all(dir)?;
            DiskManagerMode::Directories(vec![dir.to_owned()])
        };
        let builder = DiskManager::builder()
            .with_mode(mode)
            .with_max_temp_directory_size(max_bytes)
            .with_max_spill_merge_fan_in(MERGE_FAN_IN);
        let manager = Arc::new(builder.build().map_err(io::Error::other)?);
        self.inner.spill.set(manager).map_err(|_| io::Error::other("the spill directory is already set"))
    }

    /// `None` stands for the system's temporary directory.
    pub(crate) fn spill(&self) -> Option<&Arc<DiskManager>> {
        self.inner.spill.get()
    }
}
