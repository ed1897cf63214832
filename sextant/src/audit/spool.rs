//! Keeps the events that wait for the ingesters on the local disk, so that a restart does not lose them.
//!
//! Each process has at most one file, with the table's rows as an Arrow stream. The next process stores and removes it.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Result, ensure};
use arrow_array::RecordBatch;
use sextant_model::clock;
use sextant_runtime::file::{create_private_dir, replace_private};
use sextant_tables::{ArrowError, decode_ipc, encode_ipc};
use tokio::{task::spawn_blocking, time::Instant};

/// Bounds the disk space of a process that restarts again and again during an outage.
const FILES_MAX: usize = 64;
/// Each attempt encodes all waiting events.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const EXTENSION: &str = "arrows";

pub(super) struct Spool {
    dir: PathBuf,
    path: PathBuf,
    /// Whether the file exists.
    is_used: bool,
    /// When the last save failed, if it did.
    failed_at: Option<Instant>,
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.filter(|path| path.extension().is_some_and(|extension| extension == EXTENSION)).collect()
}

impl Spool {
    /// Also returns the files that earlier processes have left.
    pub(super) fn open(dir: &Path) -> (Self, Vec<PathBuf>) {
        let path = dir.join(format!("{}.{EXTENSION}", clock::now_ns()));
        (Self { dir: dir.to_owned(), path, is_used: false, failed_at: None }, files(dir))
    }

    /// Replaces the file's rows. Returns false if the caller must retry.
    pub(super) async fn save(
        &mut self,
        rows: impl FnOnce() -> Result<RecordBatch, ArrowError> + Send + 'static,
    ) -> bool {
        if self.failed_at.is_some_and(|failed_at| failed_at.elapsed() < RETRY_PAUSE) {
            return false;
        }
        let (dir, path) = (self.dir.clone(), self.path.clone());
        let write = move || -> Result<()> {
            ensure!(path.exists() || files(&dir).len() < FILES_MAX, "{FILES_MAX} files are waiting");
            create_private_dir(&dir)?;
            Ok(replace_private(&path, &encode_ipc(&rows()?)?)?)
        };
        if let Err(error) = blocking(write).await {
            if self.failed_at.replace(Instant::now()).is_none() {
                tracing::warn!(%error, "cannot save waiting events of the audit trail in data_dir; retrying");
            }
            return false;
        }
        self.failed_at = None;
        self.is_used = true;
        true
    }

    /// Call it once all saved events are stored.
    pub(super) async fn clear(&mut self) {
        if std::mem::take(&mut self.is_used)
            && let Err(error) = remove(&self.path).await
        {
            tracing::warn!(%error, "cannot remove stored events of the audit trail from data_dir");
        }
    }
}

pub(super) async fn read(path: &Path) -> Result<RecordBatch> {
    let path = path.to_owned();
    blocking(move || Ok(decode_ipc(fs::read(path)?.into())?)).await
}

pub(super) async fn remove(path: &Path) -> Result<()> {
    let path = path.to_owned();
    blocking(move || Ok(fs::remove_file(path)?)).await
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    spawn_blocking(work).await?
}
