//! Reads the operator's `alertmanager.yml` and its template files.

use std::path::{Path, PathBuf};

use sextant_alert_receivers::{Courier, Trust};
use sextant_alert_routing::Config;
use sextant_alert_templates::Templates;
use sextant_config::text;

use crate::{records::Upload, setup::Setup};

pub struct ConfigFile {
    path: PathBuf,
    /// The last text, and what it parses to.
    parsed: Option<(String, Result<Config, String>)>,
    /// The names and texts of the template files, if the last read succeeded.
    loaded: Option<Vec<(String, String)>>,
}

impl ConfigFile {
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), parsed: None, loaded: None }
    }

    /// The texts of the last read.
    pub fn upload(&self) -> Upload {
        let config = self.parsed.as_ref().map(|(text, _)| text.clone()).unwrap_or_default();
        Upload { config, template_files: self.loaded.iter().flatten().cloned().collect() }
    }

    /// Returns `None` if no file has changed since the last call.
    pub fn read(&mut self, courier: &Courier) -> Result<Option<Setup>, String> {
        let mut loaded = self.loaded.take();
        let failure = |error: &dyn std::fmt::Display| format!("{}: {error}", self.path.display());
        let text = text::read(&self.path).map_err(|error| failure(&error))?;
        if self.parsed.take_if(|(known, _)| *known != text).is_some() {
            loaded = None;
        }
        let (_, config) = self.parsed.get_or_insert_with(|| {
            let config = Config::parse(&text).map_err(|error| failure(&error));
            (text, config)
        });
        let config = config.as_ref().map_err(String::clone)?;
        let directory = self.path.parent().unwrap_or(Path::new("")).to_owned();
        let files = template_files(&directory, &config.templates).map_err(|error| failure(&error))?;
        let mut setup = None;
        if loaded.as_ref() != Some(&files) {
            let pairs = files.iter().map(|(name, text)| (name, text));
            let templates = Templates::parse(pairs).map_err(|error| failure(&error))?;
            for warning in &config.warnings {
                tracing::warn!(file = %self.path.display(), "{warning}");
            }
            setup = Some(Setup::new(config.clone(), templates, &Trust::Operator { directory }, courier));
        }
        self.loaded = Some(files);
        Ok(setup)
    }
}

fn template_files(directory: &Path, patterns: &[String]) -> Result<Vec<(String, String)>, String> {
    let directory = PathBuf::from(glob::Pattern::escape(&directory.to_string_lossy()));
    let mut files = Vec::new();
    for pattern in patterns {
        let paths = glob::glob(&directory.join(pattern).to_string_lossy())
            .map_err(|error| format!("templates: {pattern:?}: {error}"))?;
        for path in paths {
            let path = path.map_err(|error| format!("templates: {error}"))?;
            // A mounted ConfigMap has directories beside its files.
            if !path.is_dir() {
                let text = text::read(&path).map_err(|error| format!("{}: {error}", path.display()))?;
                files.push((path.file_name().unwrap_or_default().to_string_lossy().into_owned(), text));
            }
        }
    }
    Ok(files)
}
