//! Redacts spans, after a search of their columns that spares most batches the conversion to OTLP.

use std::io::Write;

use arrow_array::{Array, RecordBatch, cast::AsArray};
use opentelemetry_proto::tonic::{
    common::v1::{AnyValue, KeyValue, any_value::Value},
    trace::v1::ResourceSpans,
};
use sextant_relabel::{Hints, TextRule};
use sextant_tables::{attributes, spans::column};

use crate::rules::names_owner;

/// What an event's name is called, apart from its span's.
const EVENT: &str = "event";
/// How much of a map's name is repeated in those of its entries.
const PATH_BYTES_MAX: usize = 256;
/// The columns that [`redact`] can change.
const COLUMNS: [usize; 10] = [
    column::NAME,
    column::STATUS_MESSAGE,
    column::ATTRIBUTES,
    column::RESOURCE,
    column::EVENTS,
    column::LINKS,
    column::TRACE_STATE,
    column::SCOPE_NAME,
    column::SCOPE_VERSION,
    column::SCOPE_ATTRIBUTES,
];

/// Whether a mask matches in any span, selected or not.
pub(super) fn finds_any(masks: &[&TextRule], batch: &RecordBatch) -> bool {
    !masks.is_empty()
        && COLUMNS
            .into_iter()
            .any(|index| finds_in(masks, batch.schema_ref().field(index).name(), batch.column(index)))
}

fn finds_in(masks: &[&TextRule], name: &str, array: &dyn Array) -> bool {
    if let Some(dictionary) = array.as_any_dictionary_opt() {
        finds_in(masks, name, dictionary.values())
    } else if let Some(lists) = array.as_list_opt::<i32>() {
        finds_in(masks, name, lists.values())
    } else if let Some(items) = array.as_struct_opt() {
        let names = items.column_names().into_iter().map(|name| if name == "name" { EVENT } else { name });
        names.zip(items.columns()).any(|(name, column)| finds_in(masks, name, column))
    } else if let Some(texts) = array.as_string_opt::<i32>() {
        let masks = TextRule::candidates(masks, &[texts.value_data(), name.as_bytes()]);
        masks
            .into_iter()
            .any(|mask| texts.iter().flatten().any(|text| mask.redacted_column(name, text).is_some()))
    } else if let Some(sets) = array.as_binary_opt::<i32>() {
        let entries = || sets.iter().flatten().flat_map(attributes::entries);
        let mut others = Vec::new();
        for (_, encoded) in entries() {
            write_unless_string(encoded, &mut others);
        }
        TextRule::candidates(masks, &[sets.value_data(), &others]).into_iter().any(|mask| {
            let (has_others, hints) = (mask.may_match(&others), Hints::default());
            let sets = sets.iter().flatten().filter(|set| has_others || mask.may_match(set));
            sets.flat_map(attributes::iter).any(|(key, value)| match value {
                attributes::Value::String(text) => mask.redacted_field(key, text, &hints).is_some(),
                other => {
                    let mut is_found = false;
                    Redactor { rule: mask, changed: &mut |_, _, _| is_found = true }
                        .value(key, &mut other.to_otlp());
                    is_found
                }
            })
        })
    } else {
        false
    }
}

/// Appends the text of a value that does not have it in its encoding.
fn write_unless_string(encoded: &[u8], out: &mut Vec<u8>) {
    /// The tag of `string_value` in an `AnyValue`.
    const STRING: u8 = 0x0a;
    if encoded.first() != Some(&STRING) {
        let _ = match attributes::Value::decode(encoded) {
            attributes::Value::Int(number) => writeln!(out, "{number}"),
            attributes::Value::Double(number) => writeln!(out, "{number}"),
            attributes::Value::Bool(flag) => writeln!(out, "{flag}"),
            other => writeln!(out, "{}", other.text()),
        };
    }
}

/// Redacts all free text. `changed` gets the name, the old and the new text of each value that matches.
pub(crate) fn redact(
    rule: &TextRule,
    groups: &mut [ResourceSpans],
    changed: &mut dyn FnMut(&str, &str, &str),
) {
    let mut redactor = Redactor { rule, changed };
    for group in groups {
        let of_resource = group.resource.iter_mut().flat_map(|resource| &mut resource.attributes);
        redactor.attributes(of_resource.filter(|attribute| !names_owner(&attribute.key)));
        for scope in &mut group.scope_spans {
            if let Some(scope) = &mut scope.scope {
                redactor.text("scope_name", &mut scope.name);
                redactor.text("scope_version", &mut scope.version);
                redactor.attributes(&mut scope.attributes);
            }
            for span in &mut scope.spans {
                redactor.text("name", &mut span.name);
                redactor.text("trace_state", &mut span.trace_state);
                span.status
                    .iter_mut()
                    .for_each(|status| redactor.text("status_message", &mut status.message));
                redactor.attributes(&mut span.attributes);
                for event in &mut span.events {
                    redactor.text(EVENT, &mut event.name);
                    redactor.attributes(&mut event.attributes);
                }
                for link in &mut span.links {
                    redactor.text("trace_state", &mut link.trace_state);
                    redactor.attributes(&mut link.attributes);
                }
            }
        }
    }
}

struct Redactor<'a> {
    rule: &'a TextRule,
    changed: &'a mut dyn FnMut(&str, &str, &str),
}

impl Redactor<'_> {
    fn redacted(&mut self, name: &str, text: &str) -> Option<String> {
        self.rule
            .redacted_field(name, text, &Hints::default())
            .inspect(|redacted| (self.changed)(name, text, redacted))
    }

    fn text(&mut self, name: &str, text: &mut String) {
        if let Some(redacted) = self.rule.redacted_column(name, text) {
            (self.changed)(name, text, &redacted);
            *text = redacted;
        }
    }

    fn attributes<'k>(&mut self, attributes: impl IntoIterator<Item = &'k mut KeyValue>) {
        for KeyValue { key, value, .. } in attributes {
            value.iter_mut().for_each(|value| self.value(key, value));
        }
    }

    /// An integer or a byte string that matches becomes a string. The decoder has limited the depth.
    fn value(&mut self, name: &str, any: &mut AnyValue) {
        let redacted = match &mut any.value {
            Some(Value::StringValue(text)) => self.redacted(name, text),
            Some(Value::IntValue(number)) => self.redacted(name, &number.to_string()),
            // The digits of a fraction would match by chance.
            Some(Value::DoubleValue(number)) if number.fract() == 0.0 || self.rule.names_field() => {
                self.redacted(name, &number.to_string())
            }
            Some(Value::BoolValue(flag)) if self.rule.names_field() => self.redacted(name, &flag.to_string()),
            Some(Value::BytesValue(bytes)) => self.redacted(name, &String::from_utf8_lossy(bytes)),
            Some(Value::ArrayValue(list)) => {
                return list.values.iter_mut().for_each(|item| self.value(name, item));
            }
            Some(Value::KvlistValue(map)) => {
                let outer = &name[..name.floor_char_boundary(PATH_BYTES_MAX)];
                for KeyValue { key, value, .. } in &mut map.values {
                    if let Some(value) = value {
                        self.value(&format!("{outer}.{key}"), value);
                    }
                }
                None
            }
            _ => None,
        };
        if let Some(redacted) = redacted {
            any.value = Some(Value::StringValue(redacted));
        }
    }
}
