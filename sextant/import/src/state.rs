//! The state file: which import it belongs to, and how far that has come. It holds no credentials.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::ErrorKind,
    path::Path,
};

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use sextant_model::clock;
use sextant_runtime::file;
use xxhash_rust::xxh3::xxh3_64;

const VERSION: u32 = 1;

/// The options that determine what is copied where, under their names on the command line.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Job {
    pub source: String,
    pub source_tenant: Option<String>,
    pub url: String,
    pub tenant: Option<String>,
    pub r#match: BTreeSet<String>,
    pub start: Option<i64>,
    pub end: Option<i64>,
    pub label: BTreeMap<String, String>,
    pub drop_label: BTreeSet<String>,
}

impl Job {
    /// The default state file, which differs between jobs.
    pub fn file_name(&self) -> Result<String> {
        Ok(format!("sextant-import-{:016x}.json", xxh3_64(&serde_json::to_vec(self)?)))
    }
}

/// Times are Unix milliseconds.
#[derive(Serialize, Deserialize)]
pub struct State {
    version: u32,
    job: Job,
    /// Everything before this time is stored.
    pub next_ms: i64,
    /// The last time to copy.
    pub end_ms: i64,
    /// The start of the first slice that had samples.
    pub first_ms: Option<i64>,
    /// Stored before `next_ms`.
    pub samples: u64,
    /// Those of them that were beyond the tenant's retention.
    #[serde(default)]
    pub expired: u64,
}

impl State {
    /// Reads the state of `job`. `None` if there is no file.
    pub fn load(path: &Path, job: &Job) -> Result<Option<Self>> {
        let text = match sextant_config::text::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            text => text?,
        };
        // As `mktemp` leaves it.
        if text.is_empty() {
            return Ok(None);
        }
        let state: Self = serde_json::from_str(&text).context("not the state of an import")?;
        ensure!(state.version == VERSION, "version {}, this program reads {VERSION}", state.version);
        let is_time = |ms| chrono::DateTime::from_timestamp_millis(ms).is_some();
        ensure!([state.next_ms, state.end_ms].into_iter().chain(state.first_ms).all(is_time), "invalid time");
        let (stored, given) = (serde_json::to_value(&state.job)?, serde_json::to_value(job)?);
        let mut options = stored.as_object().into_iter().flatten();
        if let Some((name, value)) = options.find(|(name, value)| given[name.as_str()] != **value) {
            bail!("it belongs to another import, whose --{name} is {value}; pass another --state-file");
        }
        Ok(Some(state))
    }

    /// The state of a job that has copied nothing.
    pub fn new(job: &Job) -> Result<Self> {
        let end_ms = job.end.unwrap_or_else(clock::now_ms);
        let next_ms = job.start.unwrap_or(0);
        ensure!(next_ms <= end_ms, "--start must not be after --end, which is now by default");
        Ok(Self {
            version: VERSION,
            job: job.clone(),
            next_ms,
            end_ms,
            first_ms: None,
            samples: 0,
            expired: 0,
        })
    }

    /// Replaces the file atomically.
    pub fn save(&self, path: &Path) -> Result<()> {
        file::replace(path, &serde_json::to_vec_pretty(self)?)
            .with_context(|| format!("cannot write the state file {}", path.display()))
    }
}
