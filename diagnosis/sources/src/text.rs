//! Small pieces of PromQL.

use std::borrow::Cow;

use sextant_model::{is_valid_label_name, is_valid_legacy_metric_name, quote::quote};

/// Sets a label of every series. The value must not contain a `$`.
pub fn labelled(query: &str, name: &str, value: &str) -> String {
    format!(r#"label_replace({query}, "{name}", {}, "", "")"#, quote(value))
}

/// Sets `name` to the replacement in the series whose label `from` matches the pattern.
pub(crate) fn replaced(query: &str, name: &str, replacement: &str, from: &str, pattern: &str) -> String {
    format!(r#"label_replace({query}, "{name}", "{replacement}", "{from}", {})"#, quote(pattern))
}

/// Sets `name` to the values of some labels, with semicolons between them.
pub(crate) fn joined(query: &str, name: &str, from: &[&str]) -> String {
    format!(r#"label_join({query}, "{name}", ";", "{}")"#, from.join(r#"", ""#))
}

/// Copies labels from the one series of `table` that matches, if there is one. This evaluates `query` only once.
pub(crate) fn looked_up(query: &str, on: &str, copied: &str, table: &str) -> String {
    format!("({query}) * on ({on}) group_left ({copied}) fill_right (1) topk by ({on}) (1, {table})")
}

/// The name of a label, in quotes if it needs them.
pub fn label_name(name: &str) -> Cow<'_, str> {
    if is_valid_label_name(name) { name.into() } else { quote(name).into() }
}

/// Labels with commas between them, as for `by`.
pub fn listed(labels: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    Vec::from_iter(labels.into_iter().map(|name| label_name(name.as_ref()).into_owned())).join(", ")
}

/// The series of a metric that pass some matchers. Those may begin with a comma.
pub fn selected(metric: &str, matchers: &str) -> String {
    match (is_valid_legacy_metric_name(metric), matchers.trim_start_matches(", ")) {
        (true, matchers) => format!("{metric}{{{matchers}}}"),
        (false, "") => format!("{{{}}}", quote(metric)),
        (false, matchers) => format!("{{{}, {matchers}}}", quote(metric)),
    }
}
