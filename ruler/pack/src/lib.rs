//! The built-in rules and their runbooks.

#![forbid(unsafe_code)]

/// The name and the text of each rule file, in Prometheus' format. A group's name is unique across the files.
pub const FILES: &[(&str, &str)] = &[];

/// Returns the runbook of a built-in alert, in Markdown.
pub fn runbook(alert: &str) -> Option<&'static str> {
    let _ = alert;
    None
}
