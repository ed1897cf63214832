//! The keys `agent.logs.*`.

use std::collections::BTreeMap;

use sextant_config::{Key, Kind, parse_bytes};
use sextant_model::is_valid_label_name;

pub(crate) const PODS: &str = "agent.logs.pods";
pub(crate) const PODS_DIR: &str = "agent.logs.pods_dir";
pub(crate) const FILES: &str = "agent.logs.files";
pub(crate) const LABELS: &str = "agent.logs.labels";
pub(crate) const CONFIG_FILE: &str = "agent.logs.config_file";
pub(crate) const MULTILINE: &str = "agent.logs.multiline";
pub(crate) const MAX_LINE_SIZE: &str = "agent.logs.max_line_size";
pub(crate) const JOURNAL: &str = "agent.logs.journal";
pub(crate) const JOURNAL_DIRS: &str = "agent.logs.journal_dirs";

/// The keys of all sources in this crate. [`crate::Rules::open`] needs them too.
pub const KEYS: &[Key] = &[
    Key::new(
        PODS,
        Kind::Text,
        "auto",
        "Collect the logs of this node's pods: `true`, `false`, or `auto` for whenever the agent does a node's work in a cluster.",
    )
    .checked_by(|value| match value {
        "auto" | "true" | "false" => Ok(()),
        _ => Err("expected auto, true or false".to_owned()),
    }),
    Key::new(PODS_DIR, Kind::Text, "/var/log/pods", "The kubelet's directory of pod logs, below `agent.host_root`."),
    Key::new(FILES, Kind::Text, "", "Comma-separated globs of log files to follow, below `agent.host_root`.").list_of_phrases(),
    Key::new(
        LABELS,
        Kind::Text,
        "",
        "Comma-separated `name=value` labels for the lines of files and the journal. A sidecar sets `namespace`, `pod` and `container`.",
    )
    .list_of_phrases()
    .checked_by(|value| parse_labels(value).map(drop)),
    Key::new(
        CONFIG_FILE,
        Kind::Text,
        "",
        "A YAML file with rules that drop, redact and join lines, and with more files to follow. It is reloaded when it changes.",
    ),
    Key::new(MULTILINE, Kind::Bool, "true", "Join the lines of a stack trace into one."),
    Key::new(
        MAX_LINE_SIZE,
        Kind::Bytes,
        "1MiB",
        "A longer line is sent as several. Keep it at or below the backend's `max_line_size`.",
    )
    .checked_by(|value| match parse_bytes(value) {
        Ok(64..=0x80_0000) => Ok(()),
        _ => Err("expected 64 bytes to 8MiB".to_owned()),
    }),
    Key::new(JOURNAL, Kind::Bool, "false", "Collect the systemd journal."),
    Key::new(
        JOURNAL_DIRS,
        Kind::Text,
        "/var/log/journal,/run/log/journal",
        "Comma-separated directories of the journal, below `agent.host_root`.",
    )
    .list_of_phrases(),
];

pub(crate) fn parse_labels(list: &str) -> Result<BTreeMap<String, String>, String> {
    let parse = |pair: &str| {
        let (name, value) =
            pair.split_once('=').ok_or_else(|| format!("expected name=value, not `{pair}`"))?;
        check_label_name(name.trim())?;
        Ok((name.trim().to_owned(), value.trim().to_owned()))
    };
    list.split(',').filter(|pair| !pair.trim().is_empty()).map(parse).collect()
}

pub(crate) fn check_label_name(name: &str) -> Result<(), String> {
    match is_valid_label_name(name) {
        true => Ok(()),
        false => Err(format!("`{name}` is not a label name; use letters, digits and underscores")),
    }
}
