//! The keys under `agent.objects`.

use std::time::Duration;

use sextant_agent_source::{Resource, redaction};
use sextant_config::{Config, ConfigError, Key, Kind};
use sextant_kubernetes::api_group;

pub const KEYS: &[Key] = &[
    Key::new(
        "agent.objects.enabled",
        Kind::Bool,
        "true",
        "Record the history of the cluster's objects, and its events.",
    ),
    Key::new(
        "agent.objects.include",
        Kind::Text,
        "",
        "Record only these kinds, separated by commas: `Pod`, `apps/Deployment`, `/Service` or `argoproj.io/*`. Empty means all. Events are the kind `Event`.",
    )
    .list_of_words(),
    Key::new(
        "agent.objects.exclude",
        Kind::Text,
        "",
        "Kinds not to record, written as in `agent.objects.include`.",
    )
    .list_of_words(),
    Key::new(
        "agent.objects.hash_key_file",
        Kind::Text,
        "",
        "File with the key, at least 16 bytes, for the hashes that replace secret values. By default, a key is generated in `data_dir`.",
    ),
    Key::new(
        "agent.objects.hash_key_secret",
        Kind::Text,
        "",
        "Instead of that file, an existing Secret as `namespace/name`. If it has no `hash_key`, the agent adds one.",
    ),
    Key::new(
        "agent.objects.resend_interval",
        Kind::Duration,
        "6h",
        "How often all objects are sent again, to repair any loss. The backend stores only differences.",
    )
    .checked_by(sextant_config::above_zero),
    redaction::NAMES,
    redaction::VALUES,
    redaction::KEEP_NAMES,
];

#[derive(Clone)]
pub struct Options {
    pub include: Vec<Pattern>,
    pub exclude: Vec<Pattern>,
    pub resend_interval: Duration,
}

impl Options {
    pub fn new(config: &Config) -> Result<Self, ConfigError> {
        let patterns = |key| {
            let parse = |text| Pattern::parse(text).map_err(|reason| config.invalid(key, reason));
            config.list(key).into_iter().map(parse).collect::<Result<_, _>>()
        };
        Ok(Self {
            include: patterns("agent.objects.include")?,
            exclude: patterns("agent.objects.exclude")?,
            resend_interval: config.duration("agent.objects.resend_interval"),
        })
    }

    pub fn wants(&self, resource: &Resource) -> bool {
        let any = |patterns: &[Pattern]| patterns.iter().any(|pattern| pattern.matches(resource));
        (self.include.is_empty() || any(&self.include)) && !any(&self.exclude)
    }
}

/// `KIND` or `GROUP/KIND`, in any case. The kind may be its plural name, and either part may start with `*`.
#[derive(Clone)]
pub struct Pattern(pub String);

impl Pattern {
    fn parse(text: String) -> Result<Self, String> {
        let pattern = Self(text);
        let (group, kind) = pattern.parts();
        let is_name = |part: &str, others: &[u8]| {
            let name = part.strip_prefix('*').unwrap_or(part);
            name.bytes().all(|b| b.is_ascii_alphanumeric() || others.contains(&b))
        };
        match !kind.is_empty() && is_name(group, b"-.") && is_name(kind, b"-") {
            true => Ok(pattern),
            false => Err(format!("{:?} is not like `Pod`, `apps/Deployment` or `argoproj.io/*`", pattern.0)),
        }
    }

    fn parts(&self) -> (&str, &str) {
        match self.0.split_once('/') {
            Some(("core" | "v1", kind)) => ("", kind),
            Some(parts) => parts,
            None => ("*", &self.0),
        }
    }

    pub fn matches(&self, resource: &Resource) -> bool {
        let fits = |part: &str, name: &str| match part.strip_prefix('*') {
            Some(end) => name.to_ascii_lowercase().ends_with(&end.to_ascii_lowercase()),
            None => name.eq_ignore_ascii_case(part),
        };
        let (group, kind) = self.parts();
        fits(group, api_group(&resource.api_version))
            && (fits(kind, &resource.kind) || fits(kind, &resource.plural))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_select_kinds() {
        let kinds =
            [Resource::new("v1", "Service", "services"), Resource::new("a.dev/v1", "Service", "services")];
        for (text, expected) in [
            ("Service", [true, true]),
            ("services", [true, true]),
            ("/service", [true, false]),
            ("v1/Service", [true, false]),
            ("*.dev/*", [false, true]),
            ("apps/Service", [false, false]),
        ] {
            let pattern = Pattern::parse(text.to_owned()).unwrap();
            assert_eq!(kinds.each_ref().map(|kind| pattern.matches(kind)), expected, "{text}");
        }
        for text in ["apps/v1/Deployment", "apps/", "deployments.apps", "Pod Secret"] {
            assert!(Pattern::parse(text.to_owned()).is_err_and(|error| error.contains(text)));
        }
    }
}
