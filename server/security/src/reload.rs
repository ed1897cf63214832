//! Reloads files when they change. If the new content is invalid, the previous version stays in effect.
//!
//! Changes are detected by content, not modification time: a mounted Kubernetes secret changes through a symbolic link,
//! and a key may be replaced within the clock's resolution.

use std::{
    fmt::Display,
    io::Read,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use ring::digest;
use sextant_model::clock;
use tokio::sync::watch;

use crate::metrics::{Part, SecurityMetrics};

/// Maximum file size. Certificates, keys and credentials are far smaller, so a larger file is a mistake and is
/// rejected.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The files that one load has read, with digests of their content.
#[derive(Default)]
pub(crate) struct Files(Vec<(PathBuf, Option<digest::Digest>)>);

impl Files {
    /// Reads a file and records its digest.
    pub(crate) fn read(&mut self, path: &Path) -> std::io::Result<Vec<u8>> {
        let read = read_bounded(path);
        let digest = read.as_ref().ok().map(|bytes| digest::digest(&digest::SHA256, bytes));
        self.0.push((path.to_owned(), digest));
        read
    }

    /// The text of a file, without surrounding white space.
    pub(crate) fn read_text(&mut self, path: &Path) -> Result<String, String> {
        let bytes = self.read(path).map_err(|error| format!("{}: {error}", path.display()))?;
        let text =
            sextant_config::text::decode(&bytes).map_err(|_| format!("{} is not text", path.display()))?;
        Ok(text.trim().to_owned())
    }

    /// Whether every file still has the same content.
    fn is_unchanged(&self) -> bool {
        self.0.iter().all(|(path, before)| {
            let now = read_bounded(path).ok().map(|bytes| digest::digest(&digest::SHA256, &bytes));
            now.as_ref().map(AsRef::as_ref) == before.as_ref().map(AsRef::as_ref)
        })
    }
}

fn read_bounded(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(std::io::Error::other(format!("larger than {FILE_BYTES_MAX} bytes")));
    }
    Ok(bytes)
}

/// Something that can be reloaded from files.
pub trait Reload: Send + Sync {
    /// Reloads the files if they have changed, and returns whether they had. Invalid files return an error once per
    /// change, and the previous version stays in effect.
    fn reload(&self) -> Result<bool, String>;
}

struct State {
    files: Files,
    last_error: Option<String>,
}

/// A value that is loaded from files, and reloaded when they change.
pub(crate) struct Reloading<T> {
    part: Part,
    metrics: Arc<SecurityMetrics>,
    load: Box<dyn Fn(&mut Files) -> Result<T, String> + Send + Sync>,
    /// With its revision, so that both change at once.
    current: ArcSwap<(Arc<T>, u64)>,
    state: Mutex<State>,
}

impl<T: Send + Sync> Reloading<T> {
    /// Loads the initial value. Unlike in a reload, there is no previous version to fall back on.
    pub(crate) fn open<E: Display>(
        part: Part,
        metrics: Arc<SecurityMetrics>,
        load: impl Fn(&mut Files) -> Result<T, E> + Send + Sync + 'static,
    ) -> Result<Self, E> {
        let mut files = Files::default();
        let first = load(&mut files)?;
        metrics.loaded(part, clock::since_epoch().as_secs());
        Ok(Self {
            part,
            metrics,
            load: Box::new(move |files| load(files).map_err(|e| e.to_string())),
            current: ArcSwap::from_pointee((Arc::new(first), 0)),
            state: Mutex::new(State { files, last_error: None }),
        })
    }

    /// The current value.
    pub(crate) fn current(&self) -> Arc<T> {
        self.current.load().0.clone()
    }

    /// How often the value was replaced.
    pub(crate) fn revision(&self) -> u64 {
        self.current.load().1
    }

    /// Why the current files were rejected, if they were.
    pub(crate) fn last_error(&self) -> Option<String> {
        self.state.lock().last_error.clone()
    }
}

impl<T: Send + Sync> Reload for Reloading<T> {
    fn reload(&self) -> Result<bool, String> {
        let mut state = self.state.lock();
        if state.files.is_unchanged() {
            return Ok(false);
        }
        let part = self.part.as_str();
        let mut files = Files::default();
        let loaded = (self.load)(&mut files);
        state.files = files;
        match loaded {
            Ok(value) => {
                self.current.store(Arc::new((Arc::new(value), self.revision() + 1)));
                state.last_error = None;
                self.metrics.loaded(self.part, clock::since_epoch().as_secs());
                tracing::info!(part, "reloaded changed files");
                Ok(true)
            }
            Err(error) => {
                state.last_error = Some(error.clone());
                self.metrics.refused(self.part);
                tracing::error!(part, %error, "changed files are invalid; keeping the previous version");
                Err(error)
            }
        }
    }
}

/// Polls files for changes.
pub struct Watcher {
    every: Duration,
    parts: Vec<Arc<dyn Reload>>,
}

impl Watcher {
    /// Creates a watcher that polls at this interval.
    pub fn new(every: Duration) -> Self {
        Self { every, parts: Vec::new() }
    }

    /// Adds something to reload.
    #[must_use]
    pub fn with(mut self, part: Arc<dyn Reload>) -> Self {
        self.parts.push(part);
        self
    }

    /// Runs until `stop` becomes true.
    pub async fn run(self, mut stop: watch::Receiver<bool>) {
        let parts = Arc::new(self.parts);
        loop {
            tokio::select! {
                _ = stop.wait_for(|s| *s) => return,
                () = tokio::time::sleep(self.every) => {}
            }
            let parts = parts.clone();
            // Each part logs, counts and stores its own errors.
            let looked = tokio::task::spawn_blocking(move || parts.iter().for_each(|p| _ = p.reload())).await;
            if let Err(error) = looked {
                tracing::error!(%error, "reloading certificates and credentials failed");
            }
        }
    }
}
