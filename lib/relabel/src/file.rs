//! Relabelling rules and external labels as Prometheus' configuration file has them.

use std::sync::LazyLock;

use regex::{Captures, Regex};
use serde::{Deserialize, Deserializer, Serialize};

use crate::{NameScheme, RelabelConfig, RelabelError, RelabelRule};

/// An item of `relabel_configs`.
#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RelabelSection {
    #[serde(skip_serializing_if = "is_default")]
    source_labels: Vec<String>,
    #[serde(deserialize_with = "present", skip_serializing_if = "is_default")]
    separator: Option<Option<String>>,
    #[serde(deserialize_with = "present", skip_serializing_if = "is_default")]
    regex: Option<Option<String>>,
    #[serde(skip_serializing_if = "is_default")]
    modulus: u64,
    #[serde(skip_serializing_if = "is_default")]
    target_label: String,
    #[serde(deserialize_with = "present", skip_serializing_if = "is_default")]
    replacement: Option<Option<String>>,
    #[serde(skip_serializing_if = "is_default")]
    action: Option<String>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Distinguishes a key without a value from an absent one.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(deserializer).map(Some)
}

impl RelabelSection {
    /// Validates the rule. A key without a value is empty if the action allows that, and otherwise has its default.
    pub fn compile(&self, names: NameScheme) -> Result<RelabelRule, RelabelError> {
        let compile = |without_value: Option<String>| {
            let text = |key: &Option<Option<String>>| key.clone()?.or_else(|| without_value.clone());
            let config = RelabelConfig {
                source_labels: self.source_labels.clone(),
                separator: text(&self.separator),
                regex: text(&self.regex),
                modulus: self.modulus,
                target_label: self.target_label.clone(),
                replacement: text(&self.replacement),
                action: self.action.clone(),
            };
            RelabelRule::new(config, names)
        };
        compile(Some(String::new())).or_else(|_| compile(None))
    }
}

/// Replaces `$NAME` and `${NAME}` by the rules of Go's `os.Expand`. `$$` is a dollar sign.
pub fn expand_variables(text: &str) -> String {
    static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"\$(?:\{([^}]*)\}|([*#$@!?0-9-]|[A-Za-z0-9_]+)|\{)").expect("a valid pattern")
    });
    let value =
        |reference: &Captures<'_>| match reference.get(1).or(reference.get(2)).map_or("", |m| m.as_str()) {
            "" => String::new(),
            "$" => "$".to_owned(),
            name => std::env::var(name).ok().filter(|value| !value.is_empty()).unwrap_or_else(|| {
                tracing::warn!(name, "an environment variable in external_labels is empty or not set");
                String::new()
            }),
        };
    REFERENCE.replace_all(text, value).into_owned()
}
