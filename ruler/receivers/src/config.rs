//! The sections `global` and `receivers`. Each mapping is a [`Section`], whose [`Schema`] drives loading, checking and redaction.

mod global;

use std::{
    collections::{BTreeMap, HashSet},
    time::Duration,
};

use serde::{Deserialize, Deserializer, Serialize};
use sextant_alert_templates::Templates;
pub(crate) use sextant_client_config::{HTTP, TLS};
pub(crate) use sextant_schema::{
    Kind, Rule, SECRET, Schema, Section, Value, parse_host_port, parse_url, schema,
};

use crate::services::{RECEIVER, SERVICES, Service};
use sextant_schema::ConfigError;

/// The section `global`. Serializing it hides secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Global(pub(crate) Section);

/// An item of `receivers`. Serializing it hides secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Receiver(pub(crate) Section);

/// An item of a receiver's `*_configs`, with what it inherits from `global`.
pub(crate) struct Item {
    pub service: &'static Service,
    pub index: usize,
    pub config: Section,
}

/// Validates both sections as Prometheus' Alertmanager does, which includes unique receiver names. It reads no file.
/// Returns a warning for each field with a broken template, and for each service that its vendor has retired.
pub fn check(global: &Global, receivers: &[Receiver]) -> Result<Vec<String>, ConfigError> {
    global.0.walk("global", &mut |_, section| section.check())?;
    let (mut names, mut warnings) = (HashSet::new(), Vec::new());
    for (index, receiver) in receivers.iter().enumerate() {
        let (path, name) = (format!("receivers[{index}]"), receiver.name());
        receiver.0.walk(&path, &mut |_, section| section.check())?;
        if !names.insert(name) {
            return Err(ConfigError { path, reason: format!("the receiver name {name:?} is not unique") });
        }
        for Item { service, index, config } in receiver.items(global) {
            let path = format!("{path}.{}[{index}]", service.key);
            config.check_inherited().map_err(|reason| ConfigError { path: path.clone(), reason })?;
            warnings.extend(
                retirement(service, &config).map(|text| format!("receiver {name:?}: {path}: {text}")),
            );
            config.walk(&path, &mut |path, section| {
                let errors = section.templates().filter_map(|(key, text)| Templates::check(key, text).err());
                warnings.extend(errors.map(|error| {
                    format!("receiver {name:?} has a template that will fail: {path}: {error}")
                }));
                Ok(())
            })?;
        }
    }
    Ok(warnings)
}

/// What to use instead of a service that ends, since it would page nobody.
fn retirement(service: &Service, config: &Section) -> Option<&'static str> {
    let is_opsgenie = |url: url::Url| url.host_str().is_some_and(|host| host.ends_with(".opsgenie.com"));
    match service.key {
        "msteams_configs" => {
            Some("Teams' connectors ended in May 2026; use msteamsv2_configs with a workflow's URL")
        }
        "opsgenie_configs" if config.text("api_url").parse().is_ok_and(is_opsgenie) => Some(
            "Opsgenie ends on 5 April 2027; for Jira Service Management, set api_url to https://api.atlassian.com/jsm/ops/integration/",
        ),
        _ => None,
    }
}

impl Global {
    /// How long an alert without an end fires after it was last posted.
    pub fn resolve_timeout(&self) -> Duration {
        self.0.duration("resolve_timeout").unwrap_or(Duration::from_secs(300))
    }
}

impl Receiver {
    /// Never empty in a receiver that passed [`check`].
    pub fn name(&self) -> &str {
        self.0.text("name")
    }

    /// Its `labels`, and its name as `name`.
    pub fn labels(&self) -> BTreeMap<String, String> {
        let given = self.0.map("labels").map(|(name, value)| (name, value.text()));
        given
            .chain([("name", self.name())])
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    }

    pub(crate) fn items(&self, global: &Global) -> impl Iterator<Item = Item> {
        SERVICES.iter().flat_map(move |service| {
            self.0.sections(service.key).enumerate().map(move |(index, config)| Item {
                service,
                index,
                config: config.inherit(&global.0),
            })
        })
    }
}

impl Default for Global {
    fn default() -> Self {
        Self(Section::new(&global::GLOBAL))
    }
}

impl Default for Receiver {
    fn default() -> Self {
        Self(Section::new(&RECEIVER))
    }
}

impl<'de> Deserialize<'de> for Global {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        global::GLOBAL.load(deserializer).map(Self)
    }
}

impl<'de> Deserialize<'de> for Receiver {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        RECEIVER.load(deserializer).map(Self)
    }
}
