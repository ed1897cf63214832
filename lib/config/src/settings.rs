//! Merges defaults, the YAML file, environment variables and flags, in rising order of precedence.
//!
//! An unknown key is rejected with the nearest known one, and every value is checked before anything starts.

use std::collections::BTreeMap;

use crate::{
    Key, Kind, Listen, Mode, env_name, file, flag_name, parse_bytes, parse_duration, removed::REMOVED, values,
};

/// The source of a value, for error messages.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Source {
    Default,
    File(String),
    Env(String),
    Flag(String),
}

impl std::fmt::Display for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Default => f.write_str("the default"),
            Self::File(place) => f.write_str(place),
            Self::Env(name) => write!(f, "environment variable {name}"),
            Self::Flag(name) => write!(f, "flag --{name}"),
        }
    }
}

/// The validated settings of a process.
#[derive(Clone, Debug)]
pub struct Config {
    keys: &'static [Key],
    values: BTreeMap<&'static str, (String, Source)>,
}

/// Why a configuration is rejected.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("{place}: unknown key {key:?}; {hint}")]
    UnknownKey { place: String, key: String, hint: String },
    #[error("{key} was removed: {advice} (from {place})")]
    Removed { key: &'static str, advice: &'static str, place: String },
    #[error("{key}: {reason} (from {place})")]
    BadValue { key: &'static str, reason: String, place: String },
    #[error("{missing} is missing: {given} needs it (from {place})")]
    Missing { missing: &'static str, given: &'static str, place: String },
    #[error("cannot read the configuration file {path}: {reason}")]
    File { path: String, reason: String },
}

impl ConfigError {
    pub(crate) fn unknown(place: String, key: &str, known: impl Iterator<Item = String>) -> Self {
        let similarity = |name: &String| strsim::jaro_winkler(key, name);
        let nearest = known.max_by(|a, b| similarity(a).total_cmp(&similarity(b))).unwrap_or_default();
        Self::UnknownKey { place, key: key.to_owned(), hint: format!("did you mean {nearest:?}?") }
    }
}

impl Config {
    /// Reads the values of `keys`. `flags` are pairs of flag name and value; `env` looks up a variable.
    pub fn load(
        keys: &'static [Key],
        file: Option<&str>,
        flags: &[(String, String)],
        env: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, ConfigError> {
        let values = keys.iter().map(|k| (k.path, (k.default.to_owned(), Source::Default))).collect();
        let mut config = Self { keys, values };
        for removed in REMOVED {
            let (variable, flag) = (env_name(removed.path), flag_name(removed.path));
            if env(&variable).is_some() {
                return Err(removed.error(Source::Env(variable)));
            }
            if flags.iter().any(|(given, _)| *given == flag) {
                return Err(removed.error(Source::Flag(flag)));
            }
        }
        if let Some(path) = file {
            for (key, value, place) in file::read(keys, path)? {
                config.values.insert(key.path, (value, Source::File(place)));
            }
        }
        for key in keys {
            let variable = env_name(key.path);
            if let Some(value) = env(&variable) {
                config.values.insert(key.path, (value, Source::Env(variable)));
            }
        }
        for (flag, value) in flags {
            let key = keys.iter().find(|key| flag_name(key.path) == *flag).ok_or_else(|| {
                ConfigError::unknown("command line".into(), flag, keys.iter().map(|k| flag_name(k.path)))
            })?;
            config.values.insert(key.path, (value.clone(), Source::Flag(flag.clone())));
        }
        config.normalise_lists()?;
        config.validate()?;
        Ok(config)
    }

    fn normalise_lists(&mut self) -> Result<(), ConfigError> {
        for (path, list) in self.keys.iter().filter_map(|key| Some((key.path, key.list?))) {
            let text = list.normalise(self.text(path)).map_err(|reason| self.invalid(path, reason))?;
            self.values.entry(path).and_modify(|(value, _)| *value = text);
        }
        Ok(())
    }

    fn validate(&self) -> Result<(), ConfigError> {
        for key in self.keys {
            values::check(key, self.text(key.path)).map_err(|reason| self.invalid(key.path, reason))?;
        }
        let is_set = |path: &str| !matches!(self.text(path), "" | "false");
        for key in self.keys.iter().filter(|key| is_set(key.path)) {
            if let Some(missing) = key.needs.iter().find(|other| !is_set(other)) {
                return Err(ConfigError::Missing { missing, given: key.path, place: self.place(key.path) });
            }
        }
        Ok(())
    }

    /// Replaces a value with a valid one.
    pub fn set(&mut self, path: &str, text: &str) {
        if let Some((value, _)) = self.values.get_mut(path) {
            text.clone_into(value);
        }
    }

    /// Gives a key its default, and so those that need it.
    pub fn unset(&mut self, path: &str) {
        for key in self.keys.iter().filter(|key| key.path == path || key.needs.contains(&path)) {
            self.set(key.path, key.default);
        }
    }

    /// An error about the value of `key` that names where it was set.
    pub fn invalid(&self, key: &'static str, reason: impl ToString) -> ConfigError {
        ConfigError::BadValue { key, reason: reason.to_string(), place: self.place(key) }
    }

    fn place(&self, path: &str) -> String {
        self.values.get(path).map_or_else(String::new, |(_, source)| source.to_string())
    }

    /// The value of a key.
    pub fn text(&self, path: &str) -> &str {
        debug_assert!(self.values.contains_key(path), "undeclared key {path}");
        self.values.get(path).map_or("", |(v, _)| v.as_str())
    }

    /// The value of a key, or `None` if it is empty.
    pub fn optional(&self, path: &str) -> Option<&str> {
        Some(self.text(path)).filter(|t| !t.is_empty())
    }

    /// A key of kind [`Kind::Bool`].
    pub fn flag(&self, path: &str) -> bool {
        self.text(path) == "true"
    }

    /// A key that takes `auto` and the booleans.
    pub fn mode(&self, path: &str) -> Mode<'_> {
        Mode::of(self.text(path))
    }

    /// A key of kind [`Kind::Integer`].
    pub fn integer(&self, path: &str) -> u64 {
        self.text(path).parse().unwrap_or_default()
    }

    /// A key of kind [`Kind::Bytes`].
    pub fn bytes(&self, path: &str) -> u64 {
        parse_bytes(self.text(path)).unwrap_or_default()
    }

    /// A key of kind [`Kind::Duration`].
    pub fn duration(&self, path: &str) -> std::time::Duration {
        parse_duration(self.text(path)).unwrap_or_default()
    }

    /// A key of kind [`Kind::Listen`].
    pub fn listen(&self, path: &str) -> Listen {
        Listen::parse(self.text(path)).unwrap_or(Listen::Off)
    }

    /// A comma-separated list, without empty items.
    pub fn list(&self, path: &str) -> Vec<String> {
        self.text(path).split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
    }

    /// The effective settings as YAML, with secrets hidden.
    pub fn to_yaml(&self) -> String {
        self.shown().map(|(path, value)| format!("{path}: {value:?}\n")).collect()
    }

    /// The effective settings by flag, with secrets hidden.
    pub fn flags(&self) -> impl Iterator<Item = (String, String)> + '_ {
        self.shown().map(|(path, value)| (flag_name(path), value.to_owned()))
    }

    fn shown(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.keys.iter().map(|key| match self.text(key.path) {
            text if key.kind == Kind::Secret && !text.is_empty() => (key.path, "<secret>"),
            text => (key.path, text),
        })
    }
}
