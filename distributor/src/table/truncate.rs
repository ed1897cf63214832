//! Cuts the spans above `max_row_size`, and marks them. This follows the masks, which might not match half a secret.

use arrow_array::{RecordBatch, UInt64Array};
use arrow_select::take::{take, take_record_batch};
use opentelemetry_proto::tonic::{
    common::v1::{AnyValue, KeyValue, any_value::Value},
    trace::v1::{ResourceSpans, Span},
};
use sextant_model::place::Part;
use sextant_proto::WriteError;
use sextant_tables::{
    ArrowError, batch_bytes,
    spans::{column::TRACE_ID, from_otlp, otlp_bytes, to_otlp},
};

use super::{TableWrite, unencodable};

/// The attribute of a span that was cut.
const MARK: &str = "sextant.truncated";
/// Shorter strings would be useless, so a span that still does not fit is rejected.
const STRING_BYTES_MIN: usize = 128;
/// A list may keep one item for this many bytes that a string may keep.
const BYTES_PER_ITEM: usize = 16;

impl TableWrite {
    /// Encodes these rows of a batch of spans. The allowed size of their parts is halved until each fits.
    #[cold]
    pub(super) fn encode_truncated(
        &mut self,
        batch: &RecordBatch,
        mut rows: Vec<usize>,
    ) -> Result<(), WriteError> {
        let mut batch = batch.clone();
        let mut string_bytes = self.limits.max_row_size as usize / 2;
        while !rows.is_empty() && string_bytes >= STRING_BYTES_MIN {
            let copy_bytes = 2 * batch_bytes(&batch);
            self.budget.charge(copy_bytes)?;
            let indexes = UInt64Array::from_iter_values(rows.iter().map(|row| *row as u64));
            batch = take_record_batch(&batch, &indexes).map_err(unencodable)?;
            let decoded_bytes = otlp_bytes(&as_one_trace(&batch).map_err(unencodable)?);
            self.budget.charge(decoded_bytes)?;
            let mut groups = to_otlp((0..rows.len()).map(|row| (&batch, row)));
            for group in &mut groups {
                Cutter { string_bytes, items: string_bytes / BYTES_PER_ITEM }.group(group);
            }
            batch = from_otlp(&groups).map_err(unencodable)?.batch;
            rows = self.encode_fitting(&batch)?;
            self.budget.release(copy_bytes + decoded_bytes);
            string_bytes /= 2;
        }
        self.reject_oversized(&batch, &rows);
        Ok(())
    }
}

/// [`otlp_bytes`] counts a resource once for each trace, but here all traces are decoded together.
fn as_one_trace(batch: &RecordBatch) -> Result<RecordBatch, ArrowError> {
    let mut columns = batch.columns().to_vec();
    columns[TRACE_ID] = take(&columns[TRACE_ID], &UInt64Array::from_value(0, batch.num_rows()), None)?;
    RecordBatch::try_new(batch.schema(), columns)
}

/// Cuts every string and list to these sizes. What it drops is added to OTLP's counts of dropped items.
struct Cutter {
    string_bytes: usize,
    items: usize,
}

impl Cutter {
    fn group(&self, group: &mut ResourceSpans) {
        if let Some(resource) = &mut group.resource {
            self.attributes(&mut resource.attributes, &mut resource.dropped_attributes_count);
        }
        for by_scope in &mut group.scope_spans {
            if let Some(scope) = &mut by_scope.scope {
                self.string(&mut scope.name);
                self.string(&mut scope.version);
                self.attributes(&mut scope.attributes, &mut scope.dropped_attributes_count);
            }
            for span in &mut by_scope.spans {
                self.span(span);
            }
        }
    }

    fn span(&self, span: &mut Span) {
        self.string(&mut span.name);
        self.string(&mut span.trace_state);
        if let Some(status) = &mut span.status {
            self.string(&mut status.message);
        }
        self.list(&mut span.events, &mut span.dropped_events_count);
        for event in &mut span.events {
            self.string(&mut event.name);
            self.attributes(&mut event.attributes, &mut event.dropped_attributes_count);
        }
        self.list(&mut span.links, &mut span.dropped_links_count);
        for link in &mut span.links {
            self.string(&mut link.trace_state);
            self.attributes(&mut link.attributes, &mut link.dropped_attributes_count);
        }
        span.attributes.retain(|attribute| attribute.key != MARK);
        self.attributes(&mut span.attributes, &mut span.dropped_attributes_count);
        let value = Some(AnyValue { value: Some(Value::BoolValue(true)) });
        span.attributes.push(KeyValue { key: MARK.to_owned(), value, ..KeyValue::default() });
    }

    fn attributes(&self, attributes: &mut Vec<KeyValue>, dropped: &mut u32) {
        let mut room = self.items;
        attributes.retain_mut(|KeyValue { key, value, .. }| {
            // These say who owns the span, which has been checked.
            if key == "service.name" || Part::spelled(key).is_some() {
                return true;
            }
            if room == 0 || key.len() > self.string_bytes {
                *dropped = dropped.saturating_add(1);
                return false;
            }
            room -= 1;
            if let Some(value) = value {
                self.value(value);
            }
            true
        });
    }

    /// The decoder has limited the depth.
    fn value(&self, any: &mut AnyValue) {
        match &mut any.value {
            Some(Value::StringValue(string)) => self.string(string),
            Some(Value::BytesValue(bytes)) => bytes.truncate(self.string_bytes),
            Some(Value::ArrayValue(list)) => {
                list.values.truncate(self.items);
                list.values.iter_mut().for_each(|item| self.value(item));
            }
            Some(Value::KvlistValue(map)) => self.attributes(&mut map.values, &mut 0),
            _ => {}
        }
    }

    fn list<T>(&self, list: &mut Vec<T>, dropped: &mut u32) {
        *dropped = dropped.saturating_add(list.len().saturating_sub(self.items) as u32);
        list.truncate(self.items);
    }

    fn string(&self, string: &mut String) {
        string.truncate(string.floor_char_boundary(self.string_bytes));
    }
}
