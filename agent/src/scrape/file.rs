//! Polls the scrape configuration file and reloads it when it changes.
//!
//! Compares contents, not modification times: Kubernetes volumes swap symlinks, and a file written twice within one
//! kernel clock tick keeps its time. The files named in `tls_config` count as part of the configuration, so that
//! renewed certificates are picked up.

use std::{
    io,
    path::{Path, PathBuf},
};

use xxhash_rust::xxh3::Xxh3;

use super::config::{Plan, included_patterns, load};
use crate::{discovery::matching, error::AgentError};

/// The configuration file and its last known state.
#[derive(Debug)]
pub(crate) struct ScrapeFile {
    path: PathBuf,
    /// The TLS files that the last valid configuration names.
    tls_files: Vec<PathBuf>,
    /// The patterns in `scrape_config_files`.
    included: Vec<PathBuf>,
    /// A hash of all contents, or the error if the file could not be read.
    last: Option<Result<u128, String>>,
    /// The state seen by the last poll, if it differs from `last`.
    seen: Option<Result<u128, String>>,
}

impl ScrapeFile {
    /// Creates a watcher for a file that has not been read yet.
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { path, tls_files: Vec::new(), included: Vec::new(), last: None, seen: None }
    }

    /// The path of the file.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Polls the file. Returns the configuration or its error, or `None` if nothing changed since the last read. A
    /// change must be seen in two consecutive polls, because the file may be half written and an empty one would stop
    /// all scrapes.
    pub(crate) async fn look(&mut self) -> Option<Result<Plan, AgentError>> {
        let text = tokio::fs::read(&self.path).await;
        let state = self.state(&text);
        let seen = self.seen.take();
        if self.last.as_ref() == Some(&state) {
            return None;
        }
        if self.last.is_some() && seen.as_ref() != Some(&state) {
            self.seen = Some(state);
            return None;
        }
        Some(self.take(text, state))
    }

    /// Reads and parses the file, whether or not it has changed.
    pub(crate) async fn read(&mut self) -> Result<Plan, AgentError> {
        let text = tokio::fs::read(&self.path).await;
        let state = self.state(&text);
        self.take(text, state)
    }

    /// Like [`Self::read`], but blocks.
    pub(crate) fn read_now(&mut self) -> Result<Plan, AgentError> {
        let text = std::fs::read(&self.path);
        let state = self.state(&text);
        self.take(text, state)
    }

    fn state(&self, text: &io::Result<Vec<u8>>) -> Result<u128, String> {
        match text {
            Ok(text) => Ok(self.hash(text)),
            Err(e) => Err(e.to_string()),
        }
    }

    fn take(&mut self, text: io::Result<Vec<u8>>, state: Result<u128, String>) -> Result<Plan, AgentError> {
        self.last = Some(state);
        let text = text.map_err(|source| AgentError::ReadConfig { path: self.path.clone(), source })?;
        let decoded = sextant_config::text::decode(&text).unwrap_or_else(|error| {
            tracing::warn!(path = %self.path.display(), %error, "cannot decode all of the scrape configuration");
            String::from_utf8_lossy(&text)
        });
        self.included = included_patterns(&decoded, &self.path);
        self.last = Some(Ok(self.hash(&text)));
        let configs = load(&decoded, Some(&self.path))?;
        if std::mem::replace(&mut self.tls_files, configs.tls_files()) != self.tls_files {
            self.last = Some(Ok(self.hash(&text)));
        }
        Ok(configs)
    }

    fn hash(&self, text: &[u8]) -> u128 {
        let mut hash = Xxh3::new();
        hash.update(text);
        let included = self.included.iter().flat_map(|pattern| matching(pattern).unwrap_or_default());
        for path in included.chain(self.tls_files.iter().cloned()) {
            // A missing file is reported later, when it is needed.
            let bytes = std::fs::read(path).unwrap_or_default();
            hash.update(&bytes.len().to_le_bytes());
            hash.update(&bytes);
        }
        hash.digest128()
    }
}
