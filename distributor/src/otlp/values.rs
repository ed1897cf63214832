//! Reads attribute values and log bodies in place from an encoded message.

use std::{borrow::Cow, fmt::Write, ops::Range};

use serde_json::json;
use sextant_relabel::Hints;

use super::attributes::{base64_text, double_text};
use crate::{
    logs::{PAIRS_MAX, Pair, decoded},
    wire::{Field, Wire, WireError, wire_error},
};

/// Values nested deeper are malformed, as they are for generated decoders.
const DEPTH_MAX: usize = 64;

/// Maps nested deeper, or under a longer name, stay JSON, so that a short message cannot expand into huge names.
const FLAT_DEPTH_MAX: usize = 8;
const NAME_BYTES_MAX: usize = 128;

/// The keys of a map are sorted in runs of this many, which bounds memory.
const SORTED_KEYS_MAX: usize = 1024;

/// An `AnyValue`. Ranges are byte offsets in the message.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value {
    None,
    Text(Range<usize>),
    Bool(bool),
    Int(i64),
    Double(f64),
    List(Range<usize>),
    Map(Range<usize>),
    Bytes(Range<usize>),
}

impl Value {
    /// Reads the value in a range of the message. If there are several, the last wins.
    pub(super) fn read(raw: &[u8], message: Range<usize>) -> Result<Self, WireError> {
        let mut wire = Wire::new(raw, message);
        let mut out = Self::None;
        while let Some((number, field)) = wire.next()? {
            out = match (number, field) {
                (1, Field::Bytes(text)) => Self::Text(text),
                (2, Field::Varint(b)) => Self::Bool(b != 0),
                (3, Field::Varint(i)) => Self::Int(i as i64),
                (4, Field::Fixed64(bits)) => Self::Double(f64::from_bits(bits)),
                (5, Field::Bytes(list)) => Self::List(list),
                (6, Field::Bytes(map)) => Self::Map(map),
                (7, Field::Bytes(bytes)) => Self::Bytes(bytes),
                _ => out,
            };
        }
        Ok(out)
    }

    /// The value as text: lists and maps as JSON, bytes in base64.
    pub(super) fn text<'r>(&self, raw: &'r [u8]) -> Result<Cow<'r, str>, WireError> {
        Ok(match self {
            Self::None => Cow::default(),
            Self::Text(text) => decoded(&raw[text.clone()]),
            Self::Bool(b) => b.to_string().into(),
            Self::Int(i) => i.to_string().into(),
            Self::Double(d) => double_text(*d).into(),
            Self::Bytes(bytes) => base64_text(&raw[bytes.clone()]).into(),
            Self::List(_) | Self::Map(_) => {
                let mut out = String::new();
                self.write_json(raw, 0, &mut out)?;
                out.into()
            }
        })
    }

    /// Writes JSON directly, since a tree would take many times the size of the message.
    fn write_json(&self, raw: &[u8], depth: usize, out: &mut String) -> Result<(), WireError> {
        let (members, is_map) = match self {
            Self::List(at) | Self::Map(at) if depth >= DEPTH_MAX => {
                return Err(wire_error("nested too deeply", at.start));
            }
            Self::List(members) => (members, false),
            Self::Map(members) => (members, true),
            _ => {
                let scalar = match self {
                    Self::None => json!(null),
                    Self::Bool(b) => json!(b),
                    Self::Int(i) => json!(i),
                    // JSON has no number for NaN and the infinities.
                    Self::Double(d) if d.is_finite() => json!(d),
                    _ => json!(self.text(raw)?),
                };
                let _ = write!(out, "{scalar}");
                return Ok(());
            }
        };
        out.push(if is_map { '{' } else { '[' });
        let (mut wire, mut run, mut separator) = (Wire::new(raw, members.clone()), Vec::new(), "");
        while let Some((_, field)) = wire.next()? {
            if let Field::Bytes(at) = field {
                run.push(if is_map {
                    read_attribute(raw, at)?
                } else {
                    (Cow::default(), Self::read(raw, at)?)
                });
            }
            if wire.is_at_end() || run.len() == SORTED_KEYS_MAX {
                run.sort_by(|a, b| a.0.cmp(&b.0));
                for (name, value) in run.drain(..) {
                    out.push_str(std::mem::replace(&mut separator, ","));
                    if is_map {
                        let _ = write!(out, "{}:", json!(name));
                    }
                    value.write_json(raw, depth + 1, out)?;
                }
            }
        }
        out.push(if is_map { '}' } else { ']' });
        Ok(())
    }
}

/// The values that are or may hold maps and byte strings, which rules must see as they were sent. A body has no name.
#[derive(Default)]
pub(super) struct Nested(Vec<(Option<String>, Value)>);

impl Nested {
    #[inline]
    pub(super) fn note(&mut self, name: &str, value: &Value) {
        if matches!(value, Value::List(_) | Value::Map(_) | Value::Bytes(_)) && self.0.len() <= PAIRS_MAX {
            let is_flattened = matches!(value, Value::Map(_)) && !name.is_empty();
            self.0.push((is_flattened.then(|| name.to_owned()), value.clone()));
        }
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    pub(super) fn hints(raw: &[u8], all: [&Self; 3]) -> Hints {
        let mut hints = Hints::default();
        for (name, value) in all.iter().flat_map(|nested| &nested.0) {
            // Only a value that is not stored can be malformed here.
            let _ = add_hints(raw, name.as_deref().map(|name| (name, name)), value, 0, &mut hints);
        }
        hints
    }
}

/// `names` are those of a flattened value, as it is stored and with dots.
fn add_hints(
    raw: &[u8],
    names: Option<(&str, &str)>,
    value: &Value,
    depth: usize,
    hints: &mut Hints,
) -> Result<(), WireError> {
    let members = match value {
        Value::List(members) | Value::Map(members) if depth < DEPTH_MAX => members,
        Value::Bytes(at) if hints.texts.len() <= PAIRS_MAX => {
            hints.texts.insert(base64_text(&raw[at.clone()]), decoded(&raw[at.clone()]).into_owned());
            return Ok(());
        }
        _ => return Ok(()),
    };
    let mut wire = Wire::new(raw, members.clone());
    while let Some((_, field)) = wire.next()? {
        let Field::Bytes(at) = field else { continue };
        if matches!(value, Value::List(_)) {
            add_hints(raw, None, &Value::read(raw, at)?, depth + 1, hints)?;
            continue;
        }
        let (key, inner) = read_attribute(raw, at)?;
        let names =
            names.filter(|(stored, _)| stored.len() <= NAME_BYTES_MAX && hints.paths.len() <= PAIRS_MAX);
        let names = names.map(|(stored, path)| (format!("{stored}_{key}"), format!("{path}.{key}")));
        add_hints(raw, names.as_ref().map(|(stored, path)| (&**stored, &**path)), &inner, depth + 1, hints)?;
        hints.paths.extend(names);
    }
    Ok(())
}

/// An attribute's name and value.
pub(super) fn read_attribute(raw: &[u8], message: Range<usize>) -> Result<(Cow<'_, str>, Value), WireError> {
    let mut wire = Wire::new(raw, message);
    let (mut name, mut value) = (Cow::default(), Value::None);
    while let Some((number, field)) = wire.next()? {
        match (number, field) {
            (1, Field::Bytes(text)) => name = decoded(&raw[text]),
            (2, Field::Bytes(inner)) => value = Value::read(raw, inner)?,
            _ => {}
        }
    }
    Ok((name, value))
}

/// Appends an attribute to a line's metadata. A map's entries are prefixed with its name.
pub(super) fn flatten<'r>(
    raw: &'r [u8],
    name: Cow<'r, str>,
    value: &Value,
    out: &mut Vec<Pair<'r>>,
) -> Result<(), WireError> {
    flatten_at(raw, name, value, 0, out)
}

fn flatten_at<'r>(
    raw: &'r [u8],
    name: Cow<'r, str>,
    value: &Value,
    depth: usize,
    out: &mut Vec<Pair<'r>>,
) -> Result<(), WireError> {
    // One pair over the limit is enough to mark the line as truncated.
    if *value == Value::None || out.len() > PAIRS_MAX {
        return Ok(());
    }
    let (Value::Map(map), true) = (value, depth < FLAT_DEPTH_MAX && name.len() <= NAME_BYTES_MAX) else {
        out.push((name, value.text(raw)?));
        return Ok(());
    };
    let mut wire = Wire::new(raw, map.clone());
    while let Some((_, field)) = wire.next()? {
        if let Field::Bytes(attribute) = field {
            let (inner, value) = read_attribute(raw, attribute)?;
            flatten_at(raw, format!("{name}_{inner}").into(), &value, depth + 1, out)?;
        }
    }
    Ok(())
}
