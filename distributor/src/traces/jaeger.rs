//! Translates Jaeger's spans to OTLP.

#[allow(dead_code)]
pub(crate) mod model {
    include!(concat!(env!("OUT_DIR"), "/jaeger.api_v2.rs"));
}
mod thrift;

use opentelemetry_proto::tonic::{
    common::v1::{AnyValue, ArrayValue, KeyValue, any_value::Value},
    trace::v1::{Span, span},
};
use prost_types::Timestamp;
use sextant_proto::WriteError;

use self::model::{Batch, PostSpansRequest, Process, SpanRef, SpanRefType, ValueType};
pub(super) use self::thrift::read as read_thrift;
use super::{
    PART_BYTES, Spans,
    translate::{self, DROPPED_ATTRIBUTES, SERVICE_NAME, SPAN_BYTES, attribute, count, last, take, text},
};
use crate::otlp::{
    Levels, Signal,
    schema::{
        Kind::{Base64, Message, Text},
        Schema, many, one,
    },
};

pub(crate) static JAEGER: Signal = Signal {
    name: "Jaeger",
    schema: &Schema(&[one(1, "batch", Message(&BATCH))]),
    levels: Levels { children: &[&[1], &[1]], part_bytes: PART_BYTES },
};
// The fields that take memory or hold text.
static BATCH: Schema = Schema(&[many(1, "spans", Message(&SPAN)), one(2, "process", Message(&PROCESS))]);
static PROCESS: Schema = Schema(&[one(1, "serviceName", Text), many(2, "tags", Message(&TAG))]);
static SPAN: Schema = Schema(&[
    one(3, "operationName", Text),
    many(4, "references", Message(&Schema(&[]))),
    many(8, "tags", Message(&TAG)),
    many(9, "logs", Message(&Schema(&[many(2, "fields", Message(&TAG))]))),
    one(10, "process", Message(&PROCESS)),
    many(12, "warnings", Text),
]);
static TAG: Schema = Schema(&[one(1, "key", Text), one(3, "vStr", Text), one(7, "vBinary", Base64)]);

const SAMPLED: u32 = 1;
const DEBUG: u32 = 2;

pub(crate) fn read_protobuf(raw: &[u8], spans: &mut Spans<'_>) -> Result<(), WriteError> {
    spans.each_part(JAEGER, raw, |request: PostSpansRequest, spans| {
        add(request.batch.unwrap_or_default(), spans)
    })
}

fn add(batch: Batch, spans: &mut Spans<'_>) -> Result<(), WriteError> {
    let bytes = batch.spans.len() * SPAN_BYTES;
    spans.budget.charge(bytes)?;
    let (mut common, mut groups) =
        (translate::new_group(resource(batch.process.unwrap_or_default())), Vec::new());
    for mut span in batch.spans {
        let (process, name) = (span.process.take(), std::mem::take(&mut span.operation_name));
        let Some(span) = to_otlp(span) else {
            spans.reject(&name, "a timestamp is before the year 1970")?;
            continue;
        };
        let group =
            process.map_or(&mut common, |process| translate::group_of(&mut groups, resource(process)));
        translate::push(group, Span { name, ..span });
    }
    groups.push(common);
    spans.add(groups)?;
    spans.budget.release(bytes);
    Ok(())
}

fn resource(process: Process) -> Vec<KeyValue> {
    let mut tags = attributes(process.tags);
    if !process.service_name.is_empty() {
        tags.push(attribute(SERVICE_NAME, Value::StringValue(process.service_name)));
    }
    tags
}

fn attributes(tags: Vec<model::KeyValue>) -> Vec<KeyValue> {
    let convert = |tag: model::KeyValue| {
        let value = match tag.v_type() {
            ValueType::String => Value::StringValue(tag.v_str),
            ValueType::Bool => Value::BoolValue(tag.v_bool),
            ValueType::Int64 => Value::IntValue(tag.v_int64),
            ValueType::Float64 => Value::DoubleValue(tag.v_float64),
            ValueType::Binary => Value::BytesValue(tag.v_binary),
        };
        attribute(tag.key, value)
    };
    tags.into_iter().map(convert).collect()
}

/// Unix nanoseconds, or `None` if they are negative.
fn unix_nanos(time: Option<Timestamp>, after: prost_types::Duration) -> Option<u64> {
    let time = time.unwrap_or_default();
    let seconds = i128::from(time.seconds) + i128::from(after.seconds);
    let nanos = seconds * 1_000_000_000 + i128::from(time.nanos) + i128::from(after.nanos);
    u64::try_from(nanos.min(u64::MAX.into())).ok()
}

/// The span without its name, or `None` if a time is negative.
fn to_otlp(span: model::Span) -> Option<Span> {
    let trace_id = translate::trace_id(span.trace_id);
    let mut references = span.references;
    references.iter_mut().for_each(|to| to.trace_id = translate::trace_id(std::mem::take(&mut to.trace_id)));
    let first = |kind| references.iter().find(|to| to.trace_id == trace_id && to.ref_type() == kind);
    let parent = first(SpanRefType::ChildOf).or_else(|| first(SpanRefType::FollowsFrom)).cloned();
    // A parent that the span follows from is also a link, which records the type.
    references.retain(|to| to.ref_type() == SpanRefType::FollowsFrom || Some(to) != parent.as_ref());

    let mut tags = attributes(span.tags);
    if span.flags & DEBUG != 0 {
        tags.push(attribute("jaeger.debug", Value::BoolValue(true)));
    }
    if !span.warnings.is_empty() {
        let values = span.warnings.into_iter().map(|text| AnyValue { value: Some(Value::StringValue(text)) });
        tags.push(attribute("jaeger.warnings", Value::ArrayValue(ArrayValue { values: values.collect() })));
    }
    Some(Span {
        trace_id,
        span_id: span.span_id,
        parent_span_id: parent.map(|parent| parent.span_id).unwrap_or_default(),
        flags: span.flags & SAMPLED,
        start_time_unix_nano: unix_nanos(span.start_time, Default::default())?,
        end_time_unix_nano: unix_nanos(span.start_time, span.duration.unwrap_or_default())?,
        attributes: tags,
        events: span.logs.into_iter().map(event).collect::<Option<_>>()?,
        links: references.into_iter().map(link).collect(),
        ..Span::default()
    })
}

/// OpenTracing puts the name in the field `event`, and older OpenTelemetry exporters in `message`.
fn event(log: model::Log) -> Option<span::Event> {
    let mut fields = attributes(log.fields);
    Some(span::Event {
        time_unix_nano: unix_nanos(log.timestamp, Default::default())?,
        name: take(&mut fields, "event", text)
            .or_else(|| text(last(&fields, "message")?))
            .unwrap_or_default(),
        dropped_attributes_count: take(&mut fields, DROPPED_ATTRIBUTES, count).unwrap_or(0),
        attributes: fields,
    })
}

fn link(to: SpanRef) -> span::Link {
    let kind = to.ref_type().as_str_name().to_ascii_lowercase();
    let attributes = vec![attribute("opentracing.ref_type", Value::StringValue(kind))];
    span::Link { trace_id: to.trace_id, span_id: to.span_id, attributes, ..span::Link::default() }
}
