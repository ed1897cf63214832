//! The keys under `agent.redact`, which objects, events and audit logs share.

use sextant_config::{Config, ConfigError, Key, Kind};
use sextant_kubernetes::RedactionRules;

pub const NAMES: Key = Key::new(
    "agent.redact.names",
    Kind::Text,
    "",
    "More names whose values are hashed in objects, events and audit logs: one regular expression per line, which matches any part of a name in any case.",
)
.list_of_lines()
.checked_by(|patterns| RedactionRules::default().with_names(patterns).map(drop));

pub const VALUES: Key = Key::new(
    "agent.redact.values",
    Kind::Text,
    "",
    "Text that is hashed under any name: one regular expression per line. If it has a group, only that is hashed.",
)
.list_of_lines()
.checked_by(|patterns| RedactionRules::default().with_values(patterns).map(drop));

pub const KEEP_NAMES: Key = Key::new(
    "agent.redact.keep_names",
    Kind::Text,
    "",
    "Names that do not make a value secret: one regular expression per line, which matches a whole name in any case. Secrets are always hashed.",
)
.list_of_lines()
.checked_by(|patterns| RedactionRules::default().with_kept_names(patterns).map(drop));

/// The built-in rules with the configured patterns.
pub fn rules(config: &Config) -> Result<RedactionRules, ConfigError> {
    let text = |key: Key| config.text(key.path);
    let invalid = |key: Key| move |reason: String| config.invalid(key.path, reason);
    let rules = RedactionRules::default().with_names(text(NAMES)).map_err(invalid(NAMES))?;
    let rules = rules.with_values(text(VALUES)).map_err(invalid(VALUES))?;
    rules.with_kept_names(text(KEEP_NAMES)).map_err(invalid(KEEP_NAMES))
}
