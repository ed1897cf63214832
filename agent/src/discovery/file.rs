//! `file_sd_configs`: targets in JSON or YAML files.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use sextant_config::yaml;
use sextant_model::Labels;
use xxhash_rust::xxh3::xxh3_128;

use super::{feed::Output, groups};

/// Prometheus reacts to file events, so a change must show long before `refresh_interval` ends.
const POLL_MAX: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FileSd {
    /// Paths whose last part may have wildcards.
    pub patterns: Vec<PathBuf>,
    pub refresh: Duration,
}

/// The hash and the targets of each file's last valid contents.
type Files = BTreeMap<PathBuf, (u128, Vec<Labels>)>;

impl FileSd {
    pub(super) async fn run(self, out: Arc<Output<Vec<Labels>>>) {
        let mut files = Files::new();
        loop {
            let sd = self.clone();
            let read = tokio::task::spawn_blocking(move || {
                let problem = sd.read(&mut files);
                (files, problem)
            });
            let Ok((current, problem)) = read.await else { return };
            files = current;
            out.set(files.values().flat_map(|(_, targets)| targets).cloned().collect());
            out.report(problem);
            tokio::time::sleep(self.refresh.min(POLL_MAX)).await;
        }
    }

    /// Brings `files` up to date, and returns the first problem.
    fn read(&self, files: &mut Files) -> Option<String> {
        let mut problem = None;
        let mut paths = Vec::new();
        for pattern in &self.patterns {
            match matching(pattern) {
                Ok(found) => paths.extend(found),
                Err(error) => {
                    paths.extend(files.keys().filter(|path| path.parent() == pattern.parent()).cloned());
                    problem.get_or_insert(format!("{}: {error}", pattern.display()));
                }
            }
        }
        paths.sort();
        files.retain(|path, _| paths.binary_search(path).is_ok());
        for path in paths {
            let result = sextant_config::text::read(&path).map_err(|e| e.to_string()).and_then(|text| {
                let hash = xxh3_128(text.as_bytes());
                if files.get(&path).is_none_or(|(known, _)| *known != hash) {
                    files.insert(path.clone(), (hash, parse(&text, &path)?));
                }
                Ok(())
            });
            if let Err(error) = result {
                problem.get_or_insert(format!("{}: {error}", path.display()));
            }
        }
        problem
    }
}

/// The paths that a pattern with wildcards in its last part names, in order.
pub(crate) fn matching(pattern: &Path) -> Result<Vec<PathBuf>, String> {
    let directory = glob::Pattern::escape(&pattern.parent().unwrap_or(Path::new("")).to_string_lossy());
    let pattern = Path::new(&directory).join(pattern.file_name().unwrap_or_default());
    let paths = glob::glob(&pattern.to_string_lossy()).map_err(|e| e.to_string())?;
    paths.collect::<Result<_, _>>().map_err(|e| e.to_string())
}

fn parse(text: &str, path: &Path) -> Result<Vec<Labels>, String> {
    let groups = if path.extension().is_some_and(|e| e.eq_ignore_ascii_case("json")) {
        groups::from_json(text)?
    } else {
        yaml::from_str(text).map_err(|e| e.to_string())?
    };
    groups::targets(groups, "__meta_filepath", &path.to_string_lossy())
}

/// Reads arbitrary bytes as a target file of each format.
#[doc(hidden)]
pub fn fuzz_target_file(bytes: &[u8]) {
    let Ok(text) = sextant_config::text::decode(bytes) else { return };
    for name in ["targets.json", "targets.yml"] {
        for target in parse(&text, Path::new(name)).unwrap_or_default() {
            assert_eq!(Labels::from_canonical_bytes(target.as_bytes()).ok(), Some(target));
        }
    }
}
