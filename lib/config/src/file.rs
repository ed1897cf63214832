//! Reads the file that `--config` names.

use crate::{
    ConfigError, Key, Kind,
    removed::REMOVED,
    text, values,
    yaml::{self, Document, Node, Value},
};

/// A key, its value, and its place: `file NAME, line N`.
pub(crate) type Setting = (&'static Key, String, String);

/// Flattens the file's mappings. Dotted keys and nested mappings may be mixed.
pub(crate) fn read(keys: &'static [Key], file: &str) -> Result<Vec<Setting>, ConfigError> {
    let text = text::read(file.as_ref()).map_err(|e| unreadable(file, &e))?;
    let document = Document::parse(&text).map_err(|e| unreadable(file, &e))?;
    let mut settings = Vec::new();
    flatten(keys, (file, &text), "", &document.root, &mut settings)?;
    Ok(settings)
}

fn unreadable(file: &str, error: &dyn std::error::Error) -> ConfigError {
    ConfigError::File { path: file.to_owned(), reason: error.to_string() }
}

fn flatten(
    keys: &'static [Key],
    (file, source): (&str, &str),
    section: &str,
    mapping: &Node,
    settings: &mut Vec<Setting>,
) -> Result<(), ConfigError> {
    let entries = mapping.entries().map_err(|e| unreadable(file, &e.within(section)))?;
    for (index, (name, node)) in entries.iter().enumerate() {
        let path = if section.is_empty() { name.text.clone() } else { format!("{section}.{}", name.text) };
        let place = format!("file {file}, line {}", name.line);
        let prefix = format!("{path}.");
        if let Some(key) = keys.iter().find(|key| key.path == path) {
            match text(key, node, source) {
                Ok(typed) => settings.extend(value(key, node, &typed).map(|value| (key, value, place))),
                Err(reason) => return Err(ConfigError::BadValue { key: key.path, reason, place }),
            }
        } else if let Some(removed) = REMOVED.iter().find(|removed| removed.path == path) {
            return Err(removed.error(place));
        } else if matches!(node.value, Value::Mapping(_) | Value::Null)
            && keys.iter().any(|key| key.path.starts_with(&prefix))
        {
            flatten(keys, (file, source), &path, node, settings)?;
        } else {
            let known = keys.iter().map(|key| key.path.to_owned());
            let shown =
                if Node::is_stray(entries, index) { format!("{section}…") } else { yaml::quotable(&path) };
            return Err(ConfigError::unknown(place, &shown, known));
        }
    }
    Ok(())
}

/// A scalar as typed, or the joined items of a list.
fn text(key: &Key, node: &Node, source: &str) -> Result<String, String> {
    match (key.list, &node.value, node.string()) {
        (Some(list), Value::List(items), _) => list.join(items),
        (Some(list), _, Some(_)) if list.is_folded(node, source) => {
            Err("YAML joins these lines into one item; start each item's line with `- `".into())
        }
        (_, _, Some(typed)) => Ok(typed.to_owned()),
        _ if key.is_yaml => Ok(node.in_one_line()),
        (Some(_), _, None) => {
            Err("expected a list; put each item in quotes, on a line that starts with `- `".into())
        }
        (None, _, None) => {
            Err("expected a single value; put it in quotes if it starts with a bracket".into())
        }
    }
}

/// Converts a scalar to the form that a flag would have. An empty value that the key does not allow means its default.
fn value(key: &Key, node: &Node, typed: &str) -> Option<String> {
    let is_valid = values::check(key, typed).is_ok();
    // A setting with more choices, such as `auto`, takes the booleans in every spelling too.
    if let Value::Bool(value) = node.value
        && (!is_valid || key.default == "auto")
        && values::check(key, &value.to_string()).is_ok()
    {
        return Some(value.to_string());
    }
    if is_valid {
        return Some(typed.to_owned());
    }
    let converted = match key.kind {
        _ if matches!(node.value, Value::Null) => return None,
        Kind::Bool => node.boolean().map(|value| value.to_string()),
        Kind::Integer | Kind::Bytes => node.integer().map(|value| value.to_string()),
        _ => None,
    };
    Some(converted.unwrap_or_else(|| typed.to_owned()))
}
