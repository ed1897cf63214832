//! Rewrites encoded log records: applies the drop and redact rules, and adds missing timestamps.
//!
//! Rules see values as the backend stores them, so a list or a map is JSON. A value that they change becomes a string.

use std::{borrow::Cow, fmt::Write, ops::Range};

use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::json;
use sextant_agent_logs::StreamRules;
use sextant_otlp::{
    LABEL_PREFIX,
    text::decoded,
    wire::{Field, Wire, WireError, begin_message, end_message, put_field},
};

type Result<T> = std::result::Result<T, WireError>;

/// Resource attributes that identify a stream. Like other labels, they are not redacted.
const IDENTITY: [&str; 3] = [LABEL_PREFIX, "k8s.", "service."];
/// Fields of a log record.
const TIME: u32 = 1;
const BODY: u32 = 5;
const OBSERVED_TIME: u32 = 11;
/// Fields of a value.
const STRING: u32 = 1;
const LIST: u32 = 5;
const MAP: u32 = 6;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Part {
    Resource,
    /// All of a group but its resource.
    Group,
    ScopeLogs,
    Scope,
    Record,
    Map,
}

/// Edits the messages of one resource. Their depth has been checked.
pub(super) struct Editor<'a> {
    pub rules: Option<StreamRules<'a>>,
    pub arrival_ns: u64,
    pub dropped: u64,
}

impl Editor<'_> {
    /// Appends the fields of a message.
    pub fn edit(&mut self, raw: &[u8], range: Range<usize>, part: Part, out: &mut Vec<u8>) -> Result<()> {
        let mut fields = Wire::new(raw, range);
        while let Some((number, field)) = fields.next()? {
            match (part, number, field) {
                (Part::Group, 1, _) | (Part::Record, BODY, _) => {}
                (Part::Group, 2, Field::Bytes(at)) => self.nest(raw, at, Part::ScopeLogs, number, out)?,
                (Part::ScopeLogs, 1, Field::Bytes(at)) => self.nest(raw, at, Part::Scope, number, out)?,
                (Part::ScopeLogs, 2, Field::Bytes(at)) => self.record(raw, at, out)?,
                (Part::Resource | Part::Map, 1, Field::Bytes(at))
                | (Part::Scope, 3, Field::Bytes(at))
                | (Part::Record, 6, Field::Bytes(at))
                    if self.rules.is_some() =>
                {
                    let start = begin_message(out, number);
                    self.attribute(raw, at, part, out)?;
                    end_message(out, start);
                }
                (_, _, field) => put_field(out, number, &field, raw),
            }
        }
        Ok(())
    }

    fn nest(
        &mut self,
        raw: &[u8],
        at: Range<usize>,
        part: Part,
        number: u32,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let start = begin_message(out, number);
        self.edit(raw, at, part, out).map(|()| end_message(out, start))
    }

    fn record(&mut self, raw: &[u8], at: Range<usize>, out: &mut Vec<u8>) -> Result<()> {
        let body = last_bytes(raw, at.clone(), BODY)?;
        let mut redacted = None;
        if let Some(rules) = &self.rules {
            match rules.line(&text(raw, body.clone())?) {
                Some(Cow::Owned(line)) => redacted = Some(line),
                Some(Cow::Borrowed(_)) => {}
                None => {
                    self.dropped += 1;
                    return Ok(());
                }
            }
        }
        let start = begin_message(out, 2);
        self.edit(raw, at.clone(), Part::Record, out)?;
        put_value(out, BODY, redacted, raw, body);
        if !has_time(raw, at)? {
            put_field(out, OBSERVED_TIME, &Field::Fixed64(self.arrival_ns), &[]);
        }
        end_message(out, start);
        Ok(())
    }

    fn attribute(&mut self, raw: &[u8], at: Range<usize>, part: Part, out: &mut Vec<u8>) -> Result<()> {
        let (key, value) = (last_bytes(raw, at.clone(), 1)?, last_bytes(raw, at, 2)?);
        let is_label = part == Part::Resource
            && IDENTITY.iter().any(|start| raw[key.clone()].starts_with(start.as_bytes()));
        put_field(out, 1, &Field::Bytes(key), raw);
        // The backend makes metadata of each entry of a map.
        if let Some((MAP, Field::Bytes(map))) = last(raw, value.clone(), |number| number <= 7)? {
            let start = begin_message(out, 2);
            return self.nest(raw, map, Part::Map, MAP, out).map(|()| end_message(out, start));
        }
        let text = text(raw, value.clone())?;
        let redacted = self.rules.as_ref().filter(|_| !is_label).and_then(|rules| rules.value(&text));
        put_value(out, 2, redacted, raw, value);
        Ok(())
    }
}

pub(super) fn has_time(raw: &[u8], record: Range<usize>) -> Result<bool> {
    let is_set = |wanted| {
        let time = last(raw, record.clone(), |number| number == wanted)?;
        Ok(matches!(time, Some((_, Field::Fixed64(1..)))))
    };
    Ok(is_set(TIME)? || is_set(OBSERVED_TIME)?)
}

fn put_value(out: &mut Vec<u8>, number: u32, redacted: Option<String>, raw: &[u8], original: Range<usize>) {
    match redacted {
        Some(text) => {
            let start = begin_message(out, number);
            put_field(out, STRING, &Field::Bytes(0..text.len()), text.as_bytes());
            end_message(out, start);
        }
        None if original.is_empty() => {}
        None => put_field(out, number, &Field::Bytes(original), raw),
    }
}

/// Of several occurrences, the backend takes the last.
fn last(raw: &[u8], message: Range<usize>, is_wanted: impl Fn(u32) -> bool) -> Result<Option<(u32, Field)>> {
    let (mut fields, mut found) = (Wire::new(raw, message), None);
    while let Some(field) = fields.next()? {
        found = Some(field).filter(|(number, _)| is_wanted(*number)).or(found);
    }
    Ok(found)
}

fn last_bytes(raw: &[u8], message: Range<usize>, wanted: u32) -> Result<Range<usize>> {
    Ok(match last(raw, message, |number| number == wanted)? {
        Some((_, Field::Bytes(at))) => at,
        _ => 0..0,
    })
}

fn text(raw: &[u8], value: Range<usize>) -> Result<Cow<'_, str>> {
    Ok(match last(raw, value.clone(), |number| number <= 7)? {
        None => Cow::default(),
        Some((STRING, Field::Bytes(at))) => decoded(&raw[at]),
        Some((7, Field::Bytes(at))) => BASE64_STANDARD.encode(&raw[at]).into(),
        Some(_) => {
            let mut json = String::new();
            write_json(raw, value, &mut json).map(|()| json)?.into()
        }
    })
}

fn write_json(raw: &[u8], value: Range<usize>, out: &mut String) -> Result<()> {
    let scalar = match last(raw, value.clone(), |number| number <= 7)? {
        Some((kind @ (LIST | MAP), Field::Bytes(at))) => {
            out.push(if kind == MAP { '{' } else { '[' });
            let (mut members, mut separator) = (Wire::new(raw, at), "");
            while let Some(member) = members.next()? {
                let (1, Field::Bytes(mut at)) = member else { continue };
                out.push_str(std::mem::replace(&mut separator, ","));
                if kind == MAP {
                    let _ = write!(out, "{}:", json!(decoded(&raw[last_bytes(raw, at.clone(), 1)?])));
                    at = last_bytes(raw, at, 2)?;
                }
                write_json(raw, at, out)?;
            }
            out.push(if kind == MAP { '}' } else { ']' });
            return Ok(());
        }
        Some((STRING | 7, Field::Bytes(_))) => json!(text(raw, value)?),
        Some((2, Field::Varint(flag))) => json!(flag != 0),
        Some((3, Field::Varint(number))) => json!(number as i64),
        Some((4, Field::Fixed64(bits))) => json!(f64::from_bits(bits)),
        _ => json!(null),
    };
    let _ = write!(out, "{scalar}");
    Ok(())
}
