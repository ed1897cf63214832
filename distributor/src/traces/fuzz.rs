//! Fuzz targets of the trace decoders.

use std::sync::Arc;

use bytes::Bytes;
use opentelemetry_proto::tonic::trace::v1::TracesData;
use prost::Message;
use sextant_model::TenantId;
use sextant_shard::ShardId;
use sextant_tables::{TableBatch, row_hashes, spans};

use super::{Decoder, Spans, jaeger, otlp, zipkin};
use crate::{
    memory::Budget,
    otlp::{Payload, Signal, TRACES},
    table::TableWrite,
};

/// Decodes a request, and checks that its batches parse and that their spans convert to OTLP and back.
fn fuzz(signal: Signal, decoder: Decoder, raw: &[u8], is_json: bool) {
    let (table, shards) = (spans::table(), sextant_shard::Routes::fixed([ShardId(0), ShardId(1)]));
    let mut write = TableWrite::new(
        &TenantId::anonymous().unrestricted(),
        table,
        Arc::default(),
        shards,
        0,
        Budget::unlimited(),
    );
    if Spans::read(
        &Payload::uncompressed(signal, Bytes::copy_from_slice(raw), is_json),
        decoder,
        &Default::default(),
        &mut write,
    )
    .is_err()
    {
        return;
    }
    let hashes = |rows| {
        let mut hashes = row_hashes(&rows, &table.identity).expect("the columns of spans");
        hashes.sort_unstable();
        hashes
    };
    for batch in write.batches() {
        let rows = TableBatch::parse(batch).expect("a valid header").rows(0).expect("a valid stream");
        let request = spans::to_otlp((0..rows.num_rows()).map(|row| (&rows, row)));
        let again = spans::from_otlp(&request).expect("valid spans");
        assert_eq!(hashes(again.batch), hashes(rows));
    }
}

/// Fuzz target: an OTLP traces request in protobuf or JSON.
pub fn fuzz_otlp_traces(raw: &[u8], is_json: bool) {
    fuzz(TRACES, otlp::read, raw, is_json);
    if let Some(rows) = spans::from_protobuf(raw, usize::MAX) {
        let request = TracesData::decode(raw).expect("the generated decoder accepts more");
        assert_eq!(spans::from_otlp(&request.resource_spans).expect("valid spans").batch, rows);
    }
}

/// Fuzz target: Zipkin's spans in protobuf or JSON.
pub fn fuzz_zipkin(raw: &[u8], is_json: bool) {
    fuzz(zipkin::ZIPKIN, if is_json { zipkin::read_json } else { zipkin::read_protobuf }, raw, false);
}

/// Fuzz target: the message of Jaeger's `PostSpans`.
pub fn fuzz_jaeger_grpc(raw: &[u8]) {
    fuzz(jaeger::JAEGER, jaeger::read_protobuf, raw, false);
}

/// Fuzz target: a Jaeger batch in Thrift.
pub fn fuzz_jaeger_thrift(raw: &[u8]) {
    fuzz(jaeger::JAEGER, jaeger::read_thrift, raw, false);
}
