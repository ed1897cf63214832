//! The tree of a document, and the meanings of its scalars.

use std::collections::HashSet;

use serde::de::Error as _;

use super::{Error, quotable};

/// A scalar, list or mapping.
pub(crate) struct Node {
    pub line: u64,
    /// A scalar as typed, without its quotes.
    pub text: String,
    pub value: Value,
}

/// What YAML takes a node for if the target type is unknown.
pub(crate) enum Value {
    Null,
    Bool(bool),
    Integer(i128),
    Float(f64),
    Text,
    List(Vec<Node>),
    Mapping(Vec<(Node, Node)>),
}

impl Node {
    /// A scalar as typed. An empty value, `~` and `null` are the empty string.
    pub fn string(&self) -> Option<&str> {
        match self.value {
            Value::Null => Some(""),
            Value::List(_) | Value::Mapping(_) => None,
            _ => Some(&self.text),
        }
    }

    /// The node as YAML in flow style.
    pub fn in_one_line(&self) -> String {
        match &self.value {
            Value::List(items) => {
                format!("[{}]", Vec::from_iter(items.iter().map(Self::in_one_line)).join(", "))
            }
            Value::Mapping(entries) => {
                let entries = entries
                    .iter()
                    .map(|(key, value)| format!("{}: {}", key.in_one_line(), value.in_one_line()));
                format!("{{{}}}", Vec::from_iter(entries).join(", "))
            }
            Value::Text => format!("'{}'", self.text.replace('\'', "''")),
            Value::Null => "null".to_owned(),
            _ => self.text.clone(),
        }
    }

    /// A boolean, which may be in quotes if it is `true` or `false`.
    pub fn boolean(&self) -> Option<bool> {
        match self.value {
            Value::Null => Some(false),
            Value::Bool(value) => Some(value),
            _ => self.text.parse().ok(),
        }
    }

    /// A number, which may be in quotes.
    pub fn float(&self) -> Option<f64> {
        match self.value {
            Value::Null => Some(0.0),
            Value::Integer(value) => Some(value as f64),
            Value::Float(value) => Some(value),
            _ => self.text.parse().ok(),
        }
    }

    /// An integer, which may be in quotes, and in the form `1.5e+06` that Go templates print.
    pub fn integer(&self) -> Option<i128> {
        match self.value {
            Value::Integer(value) => Some(value),
            _ => self
                .text
                .parse()
                .ok()
                .or_else(|| self.float().filter(|n| n.fract() == 0.0).map(|n| n as i128)),
        }
    }

    /// The entries of a mapping, whose keys must be distinct scalars.
    pub fn entries(&self) -> Result<&[(Self, Self)], Error> {
        let entries = match &self.value {
            Value::Null => return Ok(&[]),
            Value::Mapping(entries) => entries,
            _ => return Err(Error::custom("expected a mapping of keys to values").at(self.line)),
        };
        let mut seen = HashSet::new();
        for (key, _) in entries {
            if key.string().is_none() {
                return Err(Error::custom("a key must be a string").at(key.line));
            }
            if !seen.insert(&key.text) {
                return Err(Error::custom(format!("duplicate key {:?}", quotable(&key.text))).at(key.line));
            }
        }
        Ok(entries)
    }

    /// Whether a key may be the second half of a secret, as in `{password: a,b}`, and so must not be quoted.
    pub fn is_stray(entries: &[(Self, Self)], index: usize) -> bool {
        let (key, value) = &entries[index];
        matches!(value.value, Value::Null)
            && entries[..index].last().is_some_and(|(_, before)| before.line == key.line)
    }

    /// The line of the deepest node on a path that starts at this one.
    pub fn line_of(&self, path: &str) -> Option<u64> {
        let (line, child, rest) = match &self.value {
            Value::List(items) => {
                let (index, rest) = path.strip_prefix('[')?.split_once(']')?;
                let item = items.get(index.parse::<usize>().ok()?)?;
                (item.line, item, rest)
            }
            Value::Mapping(entries) => entries.iter().find_map(|(key, value)| {
                let rest = path.strip_prefix(&key.text)?;
                (rest.is_empty() || rest.starts_with(['.', '['])).then_some((key.line, value, rest))
            })?,
            _ => return None,
        };
        child.line_of(rest.trim_start_matches('.')).or(Some(line))
    }
}
