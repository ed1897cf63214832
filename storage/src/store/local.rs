//! An object store in a local directory. Writes are durable when they return.
//!
//! A write creates a file in the staging directory, syncs it, links (create) or renames (overwrite) it into place, and
//! syncs the target directory. An object is therefore never visible before its bytes are on disk, whenever the machine
//! crashes. Leftovers from a crash stay in the staging directory, which is never listed and is cleaned at startup.

use std::{
    fmt,
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::{Path as FsPath, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use futures::stream::BoxStream;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMode,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, UploadPart, local::LocalFileSystem,
    path::Path,
};

use super::volume::{Priority, RESERVE, Volume};

/// A local directory whose writes are synced before they return.
#[derive(Debug)]
pub struct DurableLocal {
    inner: LocalFileSystem,
    staging: PathBuf,
    volume: Volume,
    block_priority: Priority,
}

/// The directory for files being written, next to `tenants`.
pub(super) const STAGING: &str = "staging";
/// A staged file older than this is abandoned, since no write takes that long.
const STAGED_MAX: Duration = Duration::from_secs(3600);

impl DurableLocal {
    /// Opens an existing directory.
    pub fn open(dir: &FsPath) -> Result<Self> {
        let staging = dir.join(STAGING);
        let prepared = std::fs::create_dir_all(&staging).and_then(|()| remove_old_files(&staging));
        prepared.map_err(|e| put_error(staging.display().to_string(), e))?;
        // Otherwise the empty directories of deleted blocks would be listed as blocks.
        let inner = LocalFileSystem::new_with_prefix(dir)?.with_automatic_cleanup(true);
        Ok(Self { inner, staging, volume: Volume::new(dir), block_priority: Priority::Block })
    }

    pub(super) fn with_block_priority(self, block_priority: Priority) -> Self {
        Self { block_priority, ..self }
    }
}

fn remove_old_files(dir: &FsPath) -> io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let age = entry.metadata().and_then(|m| m.modified()).ok().and_then(|t| t.elapsed().ok());
        if age.is_some_and(|a| a > STAGED_MAX) && entry.file_name() != RESERVE {
            // Another process may be doing the same.
            let _ = std::fs::remove_file(entry.path());
        }
    }
    Ok(())
}

impl fmt::Display for DurableLocal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Durable{}", self.inner)
    }
}

#[async_trait]
impl ObjectStore for DurableLocal {
    async fn put_opts(&self, location: &Path, payload: PutPayload, opts: PutOptions) -> Result<PutResult> {
        let create = match opts.mode {
            PutMode::Create => true,
            PutMode::Overwrite => false,
            PutMode::Update(_) => {
                return Err(Error::NotImplemented {
                    operation: "put with PutMode::Update".into(),
                    implementer: self.to_string(),
                });
            }
        };
        let target = self.inner.path_to_filesystem(location)?;
        let (staging, name) = (self.staging.clone(), location.to_string());
        let (volume, priority) = (self.volume.clone(), Priority::of(location, self.block_priority));
        run(name, move || {
            volume.write(priority, payload.content_length() as u64, || {
                let staged = Staged::create(&staging)?;
                write_at(&staged.file, &payload, 0)?;
                staged.place(&target, create)
            })
        })
        .await?;
        Ok(PutResult { e_tag: None, version: None })
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        _opts: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        let target = self.inner.path_to_filesystem(location)?;
        let (staging, name) = (self.staging.clone(), location.to_string());
        let staged = run(name.clone(), move || Staged::create(&staging)).await?;
        let (volume, priority) = (self.volume.clone(), Priority::of(location, self.block_priority));
        Ok(Box::new(LocalUpload { staged: Some(staged), target, name, size: 0, volume, priority }))
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        self.inner.get_opts(location, options).await
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.inner.delete_stream(locations)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.inner.list(prefix)
    }

    fn list_with_offset(
        &self,
        prefix: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        self.inner.list_with_offset(prefix, offset)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        let mut listed = self.inner.list_with_delimiter(prefix).await?;
        // A crash between creating a directory and linking its first file leaves it empty. Object stores have no empty
        // directories, so hide them.
        listed.common_prefixes.retain(|p| {
            let dir = self.inner.path_to_filesystem(p).and_then(|d| {
                let first = std::fs::read_dir(&d).map(|mut entries| entries.next().is_some());
                first.map_err(|e| put_error(p.to_string(), e))
            });
            dir.unwrap_or(true)
        });
        Ok(listed)
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.inner.copy_opts(from, to, options).await
    }
}

/// Writes each part to its offset in a staged file, which is placed on completion.
#[derive(Debug)]
struct LocalUpload {
    /// `None` once the upload is completed or aborted.
    staged: Option<Staged>,
    target: PathBuf,
    name: String,
    size: u64,
    volume: Volume,
    priority: Priority,
}

#[async_trait]
impl MultipartUpload for LocalUpload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        let (file, offset) = (self.staged.as_ref().map(|staged| staged.file.clone()), self.size);
        let (volume, priority, bytes) = (self.volume.clone(), self.priority, data.content_length() as u64);
        self.size += bytes;
        let write = move || write_at(file.as_deref().ok_or_else(ended)?, &data, offset);
        Box::pin(run(self.name.clone(), move || volume.write(priority, bytes, write)))
    }

    async fn complete(&mut self) -> Result<PutResult> {
        let (staged, target) = (self.staged.take(), self.target.clone());
        run(self.name.clone(), move || staged.ok_or_else(ended)?.place(&target, false)).await?;
        Ok(PutResult { e_tag: None, version: None })
    }

    async fn abort(&mut self) -> Result<()> {
        self.staged = None;
        Ok(())
    }
}

fn ended() -> io::Error {
    io::Error::other("the upload has already ended")
}

/// Runs file operations for the object `name` on a blocking thread.
async fn run<T: Send + 'static>(
    name: String,
    f: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T> {
    match tokio::task::spawn_blocking(f).await {
        Ok(result) => result.map_err(|e| put_error(name, e)),
        Err(source) => Err(Error::JoinError { source }),
    }
}

fn put_error(path: String, e: io::Error) -> Error {
    match e.kind() {
        io::ErrorKind::AlreadyExists => Error::AlreadyExists { path, source: Box::new(e) },
        io::ErrorKind::Unsupported => Error::NotSupported { source: Box::new(e) },
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
            Error::PermissionDenied { path, source: Box::new(e) }
        }
        _ => Error::Generic { store: "local", source: Box::new(e) },
    }
}

fn write_at(file: &File, payload: &PutPayload, mut offset: u64) -> io::Result<()> {
    for chunk in payload {
        file.write_all_at(chunk, offset)?;
        offset += chunk.len() as u64;
    }
    Ok(())
}

/// A file in the staging directory. Dropping it removes it from there.
#[derive(Debug)]
struct Staged {
    file: Arc<File>,
    path: PathBuf,
    /// After a rename the path is free, and a process with the same PID may use it.
    is_renamed: bool,
}

impl Staged {
    fn create(staging: &FsPath) -> io::Result<Self> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        loop {
            let path =
                staging.join(format!("{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed)));
            match File::create_new(&path) {
                Ok(file) => return Ok(Self { file: file.into(), path, is_renamed: false }),
                // Left by a crashed process with the same PID.
                Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {}
                // The staging directory was removed along with the last object.
                Err(e) if e.kind() == io::ErrorKind::NotFound => std::fs::create_dir_all(staging)?,
                Err(e) => return Err(e),
            }
        }
    }

    /// Makes the file durable at `target`. With `create`, fails if that exists.
    fn place(mut self, target: &FsPath, create: bool) -> io::Result<()> {
        let parent = target.parent().ok_or_else(|| io::Error::other("path has no parent directory"))?;
        self.file.sync_all()?;
        loop {
            create_dirs_durably(parent)?;
            let placed = if create {
                std::fs::hard_link(&self.path, target)
            } else {
                std::fs::rename(&self.path, target)
            };
            match placed {
                // A cleaner removed the still empty directory between the two steps.
                Err(e) if e.kind() == io::ErrorKind::NotFound && self.path.exists() => {}
                other => break other?,
            }
        }
        self.is_renamed = !create;
        drop(self);
        File::open(parent)?.sync_all()
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        if !self.is_renamed {
            // A hard link keeps the data.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

fn create_dirs_durably(dir: &FsPath) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    if let Some(parent) = dir.parent() {
        create_dirs_durably(parent)?;
        match std::fs::create_dir(dir) {
            Ok(()) => File::open(parent)?.sync_all()?,
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {}
            Err(e) => return Err(e),
        }
    }
    Ok(())
}
