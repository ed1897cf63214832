//! The file system of a local store, and the reserve that lets it recover once it is full.
//!
//! Deleting rows takes room: for a manifest, and for the rewritten block if others of its rows stay. The WAL and other programs share the
//! volume, so that room is held by a file. A write that finds the volume full shortens the file as far as its [`Priority`] allows.

use std::{
    fs::File,
    io,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path as FsPath, PathBuf},
    sync::Arc,
};

use object_store::{ObjectStore, path::Path};
use parking_lot::Mutex;
use rustix::{
    fs::{FallocateFlags, fallocate, statvfs},
    io::Errno,
};

use super::local::{DurableLocal, STAGING};
use crate::{Result, StorageError};

/// The file's name in the staging directory.
pub(super) const RESERVE: &str = "reserve";
/// The reserve of a volume that has room. It is for manifests.
const RESERVE_BYTES_MIN: u64 = 4 << 20;
/// The reserve of a volume that is filling up. It also holds a rewritten block.
const RESERVE_BYTES_MAX: u64 = 512 << 20;
/// The reserve is at most the volume divided by this.
const RESERVE_DIVISOR: u64 = 16;
/// It grows to at most the remaining room divided by this, so that it does not fill the volume itself.
const GROWTH_DIVISOR: u64 = 6;
/// What a write may need besides its bytes, for directories and partial pages.
const OVERHEAD_BYTES: u64 = 32 << 10;
/// A volume is short of room below a tenth of its size, within these bounds. The lower one is two segments of the WAL.
const SHORT_BYTES_MIN: u64 = 128 << 20;
const SHORT_BYTES_MAX: u64 = 2 << 30;
const SHORT_DIVISOR: u64 = 10;
/// The unit of `st_blocks`.
const STAT_BLOCK_BYTES: u64 = 512;

/// Keeps a refill from taking back what a write has just been given.
static RESIZING: Mutex<()> = Mutex::new(());

/// The file system under a local object store.
#[derive(Clone, Debug)]
pub struct Volume {
    dir: PathBuf,
}

/// The size of a [`Volume`], and how much of it is free.
#[derive(Clone, Copy, Debug, Default)]
pub struct VolumeSpace {
    pub total_bytes: u64,
    /// Without the reserve.
    pub free_bytes: u64,
}

impl VolumeSpace {
    /// Whether writes may soon fail.
    pub fn is_short(self) -> bool {
        self.free_bytes < self.short_bytes()
    }

    fn short_bytes(self) -> u64 {
        (self.total_bytes / SHORT_DIVISOR).clamp(SHORT_BYTES_MIN, SHORT_BYTES_MAX).min(self.total_bytes / 2)
    }

    fn reserve_bytes(self, most: u64) -> u64 {
        most.min(self.total_bytes / RESERVE_DIVISOR)
    }
}

/// How much of the reserve a write may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Priority {
    /// None of it.
    Block,
    /// All but half of the smallest reserve: rewritten blocks, and small objects such as those that a start writes.
    Other,
    /// All of it: manifests, and the objects without which none is committed.
    Commit,
}

impl Priority {
    pub(super) fn of(location: &Path, of_blocks: Self) -> Self {
        match Vec::from_iter(location.as_ref().split('/'))[..] {
            ["tenants", _, _, "blocks", ..] => of_blocks,
            ["tenants", _, _, "manifest", ..] | ["probe", ..] => Self::Commit,
            _ => Self::Other,
        }
    }
}

impl Volume {
    /// `dir` is the store's directory.
    pub fn new(dir: &FsPath) -> Self {
        Self { dir: dir.to_owned() }
    }

    /// `None` unless the URL is that of a local store.
    pub fn of_url(url: &str) -> Option<Self> {
        let url = url::Url::parse(url).ok().filter(|url| url.scheme() == "file")?;
        Some(Self { dir: url.to_file_path().ok()? })
    }

    /// `None` if the file system does not tell.
    pub fn space(&self) -> Option<VolumeSpace> {
        let found = statvfs(&self.dir).ok().filter(|found| found.f_blocks > 0)?;
        Some(VolumeSpace {
            total_bytes: found.f_blocks.saturating_mul(found.f_frsize),
            free_bytes: found.f_bavail.saturating_mul(found.f_frsize),
        })
    }

    /// The size of the files directly in `dir`, or 0 if that is on another file system.
    pub fn bytes_in(&self, dir: &FsPath) -> u64 {
        let device = |path: &FsPath| rustix::fs::stat(path).ok().map(|found| found.st_dev);
        if device(dir) != device(&self.dir) {
            return 0;
        }
        let entries = std::fs::read_dir(dir).into_iter().flatten();
        entries.filter_map(|entry| Some(entry.ok()?.metadata().ok()?.len())).sum()
    }

    /// The room that the objects directly below a prefix take. Small ones take a whole page each.
    pub fn room_of(&self, prefix: &Path) -> u64 {
        let entries = std::fs::read_dir(self.dir.join(prefix.as_ref())).into_iter().flatten();
        entries.filter_map(|entry| Some(entry.ok()?.metadata().ok()?.blocks() * STAT_BLOCK_BYTES)).sum()
    }

    /// A handle of the store whose blocks may use the reserve. It is for jobs that free more than they write.
    pub fn store_with_reserve(&self) -> Result<Arc<dyn ObjectStore>> {
        let store = DurableLocal::open(&self.dir).map_err(|e| StorageError::store("open", STAGING, e))?;
        Ok(Arc::new(store.with_block_priority(Priority::Other)))
    }

    /// Brings the reserve to its size, as far as there is room. It blocks.
    pub fn refill_reserve(&self) -> io::Result<()> {
        let _resizing = RESIZING.lock();
        let Some(space) = self.space() else { return Ok(()) };
        let file = File::options().write(true).create(true).truncate(false).open(self.reserve())?;
        let held = file.metadata()?.len();
        let available = space.free_bytes + held;
        let most = if available <= 2 * space.short_bytes() { RESERVE_BYTES_MAX } else { RESERVE_BYTES_MIN };
        let affordable = (available / GROWTH_DIVISOR).max(held).max(RESERVE_BYTES_MIN).min(available);
        let wanted = space.reserve_bytes(most).min(affordable);
        if wanted < held {
            file.set_len(wanted)?;
        } else if wanted > held {
            match fallocate(&file, FallocateFlags::empty(), held, wanted - held) {
                // Later calls add the rest.
                Err(Errno::OPNOTSUPP | Errno::NOSYS) => {
                    file.write_all_at(&vec![0; (wanted - held).min(RESERVE_BYTES_MIN) as usize], held)?;
                }
                done => done?,
            }
        }
        Ok(())
    }

    /// Frees the reserve for any write, except for the part that manifests need. It blocks.
    pub fn spend_reserve(&self) -> io::Result<()> {
        let _resizing = RESIZING.lock();
        self.release(Priority::Other, u64::MAX).map(drop)
    }

    fn reserve(&self) -> PathBuf {
        self.dir.join(STAGING).join(RESERVE)
    }

    /// Runs a write of `bytes`, and repeats it with room from the reserve while the volume is full.
    pub(super) fn write<T>(
        &self,
        priority: Priority,
        bytes: u64,
        write: impl Fn() -> io::Result<T>,
    ) -> io::Result<T> {
        let needed = bytes + OVERHEAD_BYTES;
        if priority == Priority::Block {
            // A write that fails takes all free space for a moment, including what a manifest was just given.
            let fits = self.space().is_none_or(|space| space.free_bytes >= needed + OVERHEAD_BYTES);
            return if fits { write() } else { Err(Errno::NOSPC.into()) };
        }
        let mut resizing = None;
        loop {
            match write() {
                Err(error) if is_full(&error) => {
                    resizing.get_or_insert_with(|| RESIZING.lock());
                    if !self.release(priority, needed).unwrap_or(false) {
                        return Err(error);
                    }
                }
                done => return done,
            }
        }
    }

    /// Returns whether the reserve had anything to give.
    fn release(&self, priority: Priority, bytes: u64) -> io::Result<bool> {
        let file = File::options().write(true).open(self.reserve())?;
        let kept = match priority {
            Priority::Commit => 0,
            _ => self.space().unwrap_or_default().reserve_bytes(RESERVE_BYTES_MIN) / 2,
        };
        let held = file.metadata()?.len();
        if held <= kept {
            return Ok(false);
        }
        file.set_len(held.saturating_sub(bytes).max(kept))?;
        // A journaling file system reuses the space only after its next commit.
        file.sync_all()?;
        Ok(true)
    }
}

/// Whether an error, or a cause of it, is a full volume.
pub(crate) fn is_full(error: &(dyn std::error::Error + 'static)) -> bool {
    std::iter::successors(Some(error), |error| error.source())
        .filter_map(|error| error.downcast_ref::<io::Error>())
        .any(|error| matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded))
}
