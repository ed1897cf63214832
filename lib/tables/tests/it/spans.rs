//! Spans from OTLP to rows and back.

use arrow_array::RecordBatch;
use opentelemetry_proto::tonic::{
    common::v1::{AnyValue, KeyValue, KeyValueList, any_value},
    trace::v1::{ResourceSpans, TracesData},
};
use prost::Message;
use sextant_tables::spans::{self, PART_FLAGS};
use sextant_testkit_fixtures::traceql::data::{Event, Link, Span, T0, Value, text, to_otlp};

fn span() -> Span {
    let attributes = vec![("a", Value::Array(vec![Value::Bool(true)])), ("b", Value::Int(-1))];
    let events = vec![Event { time: T0 + 1, name: "retry", attributes: vec![("c", Value::Float(0.5))] }];
    let links = vec![Link { trace: 8, span: 9, attributes: vec![("d", text("é"))] }];
    let resource = vec![("service.name", text("shop"))];
    let span = Span { attributes, events, links, resource, name: "GET", scope: "sdk", ..Span::default() };
    Span { trace: 1, id: 2, parent: 3, kind: 2, status: 1, start: T0, end: T0 + 5, ..span }
}

fn decoded(batches: &[RecordBatch]) -> Vec<ResourceSpans> {
    spans::to_otlp(batches.iter().flat_map(|batch| (0..batch.num_rows()).map(move |row| (batch, row))))
}

#[test]
fn valid_spans_round_trip_beside_invalid_ones() {
    let valid = [span(), Span { id: 3, parent: 0, kind: 5, status: 2, events: vec![], ..span() }];
    let invalid = [Span { trace: 0, ..span() }, Span { id: 0, ..span() }];
    let rows = spans::from_otlp(&to_otlp(&[invalid, valid.clone()].concat()).resource_spans).unwrap();
    assert_eq!((rows.rejected, decoded(&[rows.batch])), (2, to_otlp(&valid).resource_spans));
}

#[test]
fn a_part_is_merged_into_its_span() {
    let part = Span { name: "", kind: 0, status: 2, end: T0, attributes: vec![("b", text("new"))], ..span() };
    let mut request = to_otlp(&[part, span()]).resource_spans;
    request[0].scope_spans[0].spans[0].flags = PART_FLAGS;
    let mut batches = vec![spans::from_otlp(&request).unwrap().batch];
    spans::merge_parts(&mut batches).unwrap();
    let mut merged = Span { status: 2, ..span() };
    merged.attributes[1].1 = text("new");
    assert_eq!(decoded(&batches), to_otlp(&[merged]).resource_spans);
}

#[test]
fn a_part_moves_no_span_to_another_cluster() {
    let placed = |name: Option<&'static str>| Span {
        resource: Vec::from_iter(name.map(|name| ("k8s.cluster.name", text(name)))),
        ..span()
    };
    let (eu, us) = (Some("eu"), Some("us"));
    for (of_part, of_span, rows) in [(eu, eu, 1), (None, eu, 1), (eu, us, 2), (eu, None, 2)] {
        let mut request = [of_part, of_span].map(|name| to_otlp(&[placed(name)]).resource_spans).concat();
        request[0].scope_spans[0].spans[0].flags = PART_FLAGS;
        let mut batches = vec![spans::from_otlp(&request).unwrap().batch];
        spans::merge_parts(&mut batches).unwrap();
        assert_eq!(batches.iter().map(RecordBatch::num_rows).sum::<usize>(), rows, "{of_part:?} {of_span:?}");
    }
}

#[test]
fn protobuf_gives_the_rows_of_the_generated_decoder_whichever_byte_changes() {
    let mut request = to_otlp(&[span(), Span { id: 3, parent: 0, scope: "other", ..span() }]);
    let group = &mut request.resource_spans[0];
    group.schema_url = "url".to_owned();
    let attributes = &mut group.scope_spans[0].spans[0].attributes;
    let map = any_value::Value::KvlistValue(KeyValueList { values: attributes.clone() });
    attributes.push(KeyValue { value: Some(AnyValue { value: Some(map) }), ..attributes[0].clone() });
    let (encoded, mut accepted) = (request.encode_to_vec(), 0);
    assert!(spans::from_protobuf(&encoded, 1 << 20).is_some());
    assert!(spans::from_protobuf(&encoded, 1 << 10).is_none());
    for (at, change) in (0..encoded.len()).flat_map(|at| [1, 2, 8, 0x80].map(|change| (at, change))) {
        let mut changed = encoded.clone();
        changed[at] ^= change;
        let Some(batch) = spans::from_protobuf(&changed, 1 << 20) else { continue };
        let rows = spans::from_otlp(&TracesData::decode(&*changed).unwrap().resource_spans).unwrap();
        assert_eq!((rows.rejected, rows.batch), (0, batch), "byte {at} ^ {change}");
        accepted += 1;
    }
    assert!(accepted > encoded.len());
}
