//! Agent configuration errors. Collection errors are reported as samples (`up`), logs and metrics instead.

use std::path::PathBuf;

use sextant_relabel::RelabelError;

/// Why the agent cannot start or a configuration cannot be applied.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    /// The scrape configuration file cannot be read.
    #[error("scrape configuration {path}: {source}")]
    ReadConfig {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The HTTP client for a scrape job cannot be built.
    #[error("job {job:?}: {reason}")]
    Client {
        /// The job.
        job: String,
        /// The cause.
        reason: String,
    },
    /// There is no configuration file to reload.
    #[error("no scrape configuration file is set")]
    NoConfigFile,
    /// A configuration cannot be applied because the agent is not running.
    #[error("the agent is not running")]
    NotRunning,
}

/// Why a scrape configuration is rejected. Each `path` starts with the file and line, where they are known.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The configuration is not valid YAML.
    #[error("invalid YAML: {0}")]
    Yaml(#[from] serde_yaml_ng::Error),
    /// A key that no version of Prometheus has.
    #[error("{path}: unknown key {key:?}{}", nearest.as_ref().map(|n| format!(", did you mean {n:?}?")).unwrap_or_default())]
    UnknownKey {
        /// The mapping that contains the key.
        path: String,
        /// The key.
        key: String,
        /// The most similar known key.
        nearest: Option<String>,
    },
    /// A Prometheus key for a feature that is not implemented.
    #[error("{path}: {key:?} is not supported")]
    UnsupportedKey {
        /// The mapping that contains the key.
        path: String,
        /// The key.
        key: String,
    },
    /// A key has an invalid value.
    #[error("{path}: {reason}")]
    Invalid {
        /// The key, or the mapping if it is invalid as a whole.
        path: String,
        /// What is wrong.
        reason: String,
    },
    /// A relabelling rule is invalid.
    #[error("{path}: {source}")]
    Relabel {
        /// The rule.
        path: String,
        /// What is wrong.
        source: RelabelError,
    },
}
