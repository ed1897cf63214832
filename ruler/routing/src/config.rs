//! A whole `alertmanager.yml`.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Deserializer, Serialize};
use sextant_alert_receivers::{Courier, Global, Receiver};
use sextant_config::yaml::{Document, Error, ErrorKind, Place};

use crate::{
    InhibitRule, Route,
    ignored::{EventRecorder, Tracing},
    inhibit::InhibitRuleFile,
    route::{Builder, RouteFile},
    time_interval::NamedInterval,
    written::{Budget, Invalid},
};

/// The maximum size of a file.
const BYTES_MAX: usize = 4 << 20;

/// A valid configuration.
#[derive(Clone, Debug)]
pub struct Config {
    pub global: Global,
    pub route: Arc<Route>,
    pub receivers: Vec<Receiver>,
    pub inhibit_rules: Vec<InhibitRule>,
    /// The glob patterns of `templates`, as written. Relative ones start at the file's directory.
    pub templates: Vec<String>,
    /// What is accepted but has no effect. Show them to whoever loads the file.
    pub warnings: Vec<String>,
    /// The configuration as YAML with secrets hidden, for `/api/v2/status`.
    pub redacted: String,
}

/// What a child configuration inherits, and what sets its routes apart from those of other children.
pub struct Parent<'a> {
    pub route: &'a Route,
    /// It applies if the child has no `global`.
    pub global: Option<&'a Global>,
    pub owner: &'a str,
    pub name: &'a str,
}

impl<'a> Parent<'a> {
    pub fn new(route: &'a Route, global: Option<&'a Global>, owner: &'a str, name: &'a str) -> Self {
        Self { route, global, owner, name }
    }
}

impl Config {
    /// Loads and validates a text; `sextant_config::yaml::decode` makes one from bytes. An error has the line, the key and the cause.
    pub fn parse(text: &str) -> Result<Self, Error> {
        Self::load(text, None, None)
    }

    /// Like [`Self::parse`], for a tenant's upload: the courier must also admit it.
    pub fn parse_upload(text: &str, courier: &Courier) -> Result<Self, Error> {
        Self::load(text, Some(courier), None)
    }

    /// Loads a configuration whose route is a child of another's, and so may have matchers and time intervals, or be absent.
    pub fn parse_child(text: &str, parent: &Parent<'_>, courier: Option<&Courier>) -> Result<Self, Error> {
        Self::load(text, courier, Some(parent))
    }

    pub fn receiver(&self, name: &str) -> Option<&Receiver> {
        self.receivers.iter().find(|receiver| receiver.name() == name)
    }

    fn load(text: &str, courier: Option<&Courier>, parent: Option<&Parent<'_>>) -> Result<Self, Error> {
        if text.len() > BYTES_MAX {
            let reason = format!("the configuration is larger than {} MiB", BYTES_MAX >> 20);
            return Err(Error { place: Place::default(), kind: ErrorKind::Syntax(reason) });
        }
        let document = Document::parse(text)?;
        document.deserialize::<File>()?.compile(courier, parent).map_err(|Invalid { path, reason }| Error {
            place: document.place(&path),
            kind: ErrorKind::Invalid(reason),
        })
    }
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
struct File {
    global: Global,
    route: Option<RouteFile>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    inhibit_rules: Vec<InhibitRuleFile>,
    #[serde(deserialize_with = "without_blanks")]
    receivers: Vec<Receiver>,
    #[serde(deserialize_with = "without_blanks")]
    templates: Vec<String>,
    #[serde(deserialize_with = "without_blanks", skip_serializing_if = "Vec::is_empty")]
    mute_time_intervals: Vec<NamedInterval>,
    #[serde(deserialize_with = "without_blanks", skip_serializing_if = "Vec::is_empty")]
    time_intervals: Vec<NamedInterval>,
    #[serde(skip_serializing)]
    tracing: Option<Tracing>,
    #[serde(skip_serializing)]
    event_recorder: Option<EventRecorder>,
}

/// Skips the lone `-` that remains when an item is commented out.
fn without_blanks<'de, D: Deserializer<'de>, T: Deserialize<'de>>(list: D) -> Result<Vec<T>, D::Error> {
    Ok(Vec::<Option<T>>::deserialize(list)?.into_iter().flatten().collect())
}

impl File {
    fn compile(self, courier: Option<&Courier>, parent: Option<&Parent<'_>>) -> Result<Config, Invalid> {
        let inherited = parent.and_then(|parent| parent.global).filter(|_| self.global == Global::default());
        let global = inherited.unwrap_or(&self.global).clone();
        let mut warnings = sextant_alert_receivers::check(&global, &self.receivers)
            .and_then(|warnings| {
                courier.map_or(Ok(()), |c| c.admit(&self.global, &self.receivers)).map(|()| warnings)
            })
            .map_err(|error| Invalid::new(error.path, error.reason))?;
        let ignored = [
            ("tracing", self.tracing.as_ref().map(Tracing::check)),
            ("event_recorder", self.event_recorder.as_ref().map(EventRecorder::check)),
        ];
        for (key, checked) in ignored {
            warnings.extend(
                checked.transpose()?.map(|()| format!("the section `{key}` has no effect in Sextant")),
            );
        }

        let mut budget = Budget::new(parent.is_some());
        let receivers = self.receivers.iter().map(Receiver::name).collect();
        let mut builder = Builder { receivers, intervals: self.intervals()?, budget: &mut budget };
        let route = match (self.route.as_ref(), parent) {
            (root, Some(parent)) => builder.child(root, parent)?,
            (Some(root), None) => builder.root(root)?,
            (None, None) => return Err(Invalid::new("", "route is missing")),
        };
        let inhibit_rules = (self.inhibit_rules.iter().enumerate())
            .map(|(index, rule)| rule.compile(&format!("inhibit_rules[{index}]"), &mut budget))
            .collect::<Result<_, _>>()?;
        let redacted = serde_yaml_ng::to_string(&self).map_err(|error| Invalid::new("", error))?;
        let Self { receivers, templates, .. } = self;
        Ok(Config { global, route, receivers, inhibit_rules, templates, warnings, redacted })
    }

    fn intervals(&self) -> Result<BTreeMap<&str, Arc<NamedInterval>>, Invalid> {
        let mut named = BTreeMap::new();
        for (key, list) in
            [("mute_time_intervals", &self.mute_time_intervals), ("time_intervals", &self.time_intervals)]
        {
            for (index, interval) in list.iter().enumerate() {
                let (name, path) = (interval.name.as_str(), format!("{key}[{index}]"));
                if name.is_empty() {
                    return Err(Invalid::new(path, "name is missing"));
                }
                if named.insert(name, Arc::new(interval.clone())).is_some() {
                    return Err(Invalid::new(path, format!("another time interval is also named {name:?}")));
                }
            }
        }
        Ok(named)
    }
}
