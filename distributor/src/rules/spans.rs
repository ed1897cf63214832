//! Drops and redacts spans. Selectors and `drop` see a span as it was sent.

use std::{borrow::Cow, collections::BTreeMap};

use arrow_array::{Array, BooleanArray, RecordBatch, StringArray, cast::AsArray};
use arrow_select::filter::filter_record_batch;
use opentelemetry_proto::tonic::{
    common::v1::{AnyValue, KeyValue, any_value::Value},
    trace::v1::ResourceSpans,
};
use sextant_limits::IngestRule;
use sextant_proto::WriteError;
use sextant_relabel::TextRule;
use sextant_tables::{
    ArrowError, attribute_sets, attributes, batch_bytes, compacted,
    spans::{column, from_otlp, otlp_bytes, to_otlp},
    text_type, texts,
};

use crate::{
    table::{TableWrite, unencodable},
    usage::Reason,
};

/// Where a name in a selector may point, with the prefixes that choose one place.
const ATTRIBUTE_COLUMNS: [(&str, usize); 2] =
    [("attributes.", column::ATTRIBUTES), ("resource.", column::RESOURCE)];

/// These attributes of a resource say who owns a span, so no rule changes them.
const PLACE_KEYS: [&str; 4] = ["k8s.cluster.name", "cluster", "k8s.namespace.name", "namespace"];

/// For each span, the indexes of the rules that redact it, or `None` if it is dropped.
pub(super) fn verdicts(
    rules: &[IngestRule],
    batch: &RecordBatch,
) -> Result<Vec<Option<Vec<usize>>>, ArrowError> {
    let (names, mut verdicts) =
        (texts(batch.column(column::NAME))?, vec![Some(Vec::new()); batch.num_rows()]);
    for (index, rule) in rules.iter().enumerate() {
        let values = rule
            .selector
            .iter()
            .map(|matcher| values(batch, &matcher.name))
            .collect::<Result<Vec<_>, _>>()?;
        for (row, verdict) in verdicts.iter_mut().enumerate() {
            let mut pairs = rule.selector.iter().zip(&values);
            if !pairs.all(|(matcher, values)| {
                matcher.matches(if values.is_valid(row) { values.value(row) } else { "" })
            }) {
                continue;
            } else if rule.text.drops(names.value(row)) {
                *verdict = None;
            } else if let Some(redacting) = verdict.as_mut().filter(|_| rule.text.redacts()) {
                redacting.push(index);
            }
        }
    }
    Ok(verdicts)
}

/// The values of a column with texts, ids or integers, or else of an attribute of the span or its resource.
fn values(batch: &RecordBatch, name: &str) -> Result<StringArray, ArrowError> {
    if let Some(column) = batch.column_by_name(name) {
        if let Some(ids) = column.as_fixed_size_binary_opt() {
            return Ok(ids.iter().map(|id| id.map(hex::encode)).collect());
        }
        if *column.data_type() == text_type() || column.data_type().is_integer() {
            return texts(column);
        }
    }
    let mut values = vec![None::<Cow<'_, str>>; batch.num_rows()];
    for (prefix, column) in ATTRIBUTE_COLUMNS {
        let (key, set) = (name.strip_prefix(prefix).unwrap_or(name), attribute_sets(batch.column(column))?);
        for (row, value) in values.iter_mut().enumerate().filter(|(_, value)| value.is_none()) {
            *value = attributes::get(set(row), key).map(attributes::Value::text);
        }
    }
    Ok(values.into_iter().collect())
}

/// Redacts all free text. `changed` gets the name, the old and the new text of each value that matches.
pub(super) fn redact(
    rule: &TextRule,
    groups: &mut [ResourceSpans],
    changed: &mut dyn FnMut(&str, &str, &str),
) {
    let mut redactor = Redactor { rule, changed };
    for group in groups {
        let of_resource = group.resource.iter_mut().flat_map(|resource| &mut resource.attributes);
        redactor.attributes(of_resource.filter(|attribute| !PLACE_KEYS.contains(&attribute.key.as_str())));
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
                    redactor.text("event", &mut event.name);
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
        self.rule.redacted(text).inspect(|redacted| (self.changed)(name, text, redacted))
    }

    fn text(&mut self, name: &str, text: &mut String) {
        if let Some(redacted) = self.redacted(name, text) {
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
            Some(Value::DoubleValue(number)) if number.fract() == 0.0 => {
                self.redacted(name, &number.to_string())
            }
            Some(Value::BytesValue(bytes)) => self.redacted(name, &String::from_utf8_lossy(bytes)),
            Some(Value::ArrayValue(list)) => {
                return list.values.iter_mut().for_each(|item| self.value(name, item));
            }
            Some(Value::KvlistValue(map)) => return self.attributes(&mut map.values),
            _ => None,
        };
        if let Some(redacted) = redacted {
            any.value = Some(Value::StringValue(redacted));
        }
    }
}

impl TableWrite {
    /// Encodes the spans that the rules leave.
    pub(crate) fn add_by_rules(
        &mut self,
        rules: &[IngestRule],
        batch: &RecordBatch,
    ) -> Result<(), WriteError> {
        let verdicts = verdicts(rules, batch).map_err(unencodable)?;
        self.lost.add_rows(batch, Reason::Dropped, |row| verdicts[*row].is_none());
        let mut by_rules = BTreeMap::<_, Vec<usize>>::new();
        for (row, verdict) in verdicts.iter().enumerate() {
            verdict.iter().for_each(|redacting| by_rules.entry(redacting).or_default().push(row));
        }
        let redacts = by_rules.keys().any(|redacting| !redacting.is_empty());
        if !redacts && !verdicts.contains(&None) {
            return self.add_in_scope(batch);
        }
        let copy_bytes = 2 * batch_bytes(batch) + if redacts { otlp_bytes(batch) } else { 0 };
        self.budget.charge(copy_bytes)?;
        let (mut all, mut has_changed) = (Vec::new(), false);
        for (redacting, rows) in by_rules.into_iter().filter(|_| redacts) {
            let mut groups = to_otlp(rows.into_iter().map(|row| (batch, row)));
            for index in redacting {
                redact(&rules[*index].text, &mut groups, &mut |_, _, _| has_changed = true);
            }
            all.append(&mut groups);
        }
        let kept = if has_changed {
            from_otlp(&all).map(|rows| rows.batch)
        } else if !verdicts.contains(&None) {
            Ok(batch.clone())
        } else {
            // Dictionaries would still hold the names of dropped spans.
            let is_kept: BooleanArray = verdicts.iter().map(Option::is_some).collect();
            filter_record_batch(batch, &is_kept).and_then(|kept| compacted(&kept))
        };
        drop(all);
        let kept = kept.map_err(unencodable)?;
        if kept.num_rows() > 0 {
            self.add_in_scope(&kept)?;
        }
        self.budget.release(copy_bytes);
        Ok(())
    }
}
