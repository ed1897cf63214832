//! Writes an OTLP traces request.

use opentelemetry_proto::tonic::{
    collector::trace::v1::{
        ExportTracePartialSuccess, ExportTraceServiceRequest, ExportTraceServiceResponse,
    },
    trace::v1::{ResourceSpans, Span},
};
use prost::Message;
use sextant_proto::WriteError;
use sextant_tables::spans::from_protobuf;

use super::{PART_BYTES, Spans};
use crate::{
    Caller, Distributor,
    otlp::{MALFORMED_ID, Payload, TRACES},
};

/// Shared by both transports.
pub(crate) async fn write(
    distributor: &Distributor,
    caller: Caller<'_>,
    payload: Payload,
) -> Result<ExportTraceServiceResponse, WriteError> {
    let summary = distributor.ingest_spans(caller, payload, read).await?;
    let partial_success = (summary.rejected_rows > 0).then(|| ExportTracePartialSuccess {
        rejected_spans: summary.rejected_rows as i64,
        error_message: summary.reasons.join("; "),
    });
    Ok(ExportTraceServiceResponse { partial_success })
}

pub(super) fn read(raw: &[u8], spans: &mut Spans<'_>) -> Result<(), WriteError> {
    let parts = TRACES.split(raw)?;
    if parts.len() == 1 && raw.len() <= PART_BYTES {
        return read_part(raw, spans);
    }
    for part in parts {
        read_part(&TRACES.message(raw, &part, &spans.budget)?, spans)?;
        spans.budget.release(part.bytes());
    }
    Ok(())
}

fn read_part(message: &[u8], spans: &mut Spans<'_>) -> Result<(), WriteError> {
    // Enough for spans without attributes, which grow most.
    let memory = 6 * message.len().clamp(1 << 10, PART_BYTES);
    let charged = memory + 2 * message.len();
    spans.budget.charge(charged)?;
    let rows = from_protobuf(message, memory);
    if let Some(rows) = &rows {
        spans.count(rows.num_rows())?;
        spans.write.add(rows)?;
    }
    spans.budget.release(charged);
    if rows.is_some() { Ok(()) } else { read_decoded(message, spans) }
}

/// For a message that has anything to reject, repair or normalize.
fn read_decoded(message: &[u8], spans: &mut Spans<'_>) -> Result<(), WriteError> {
    let (mut request, charged) = TRACES.decode_whole::<ExportTraceServiceRequest>(message, &spans.budget)?;
    for scope in request.resource_spans.iter_mut().flat_map(|resource| &mut resource.scope_spans) {
        for span in scope.spans.extract_if(.., |span| malformed_id(span).is_some()) {
            let id = malformed_id(&span).unwrap_or_default();
            spans.reject(&span.name, format_args!("the {id} is not a string of hexadecimal bytes"))?;
        }
    }
    let repeated = request.resource_spans.iter().map(repeated_bytes).sum();
    spans.budget.charge(repeated)?;
    spans.add(request.resource_spans)?;
    spans.budget.release(charged + repeated);
    Ok(())
}

/// The column `origin` repeats some fields of a resource for each of its scopes, as JSON with up to six bytes per byte.
fn repeated_bytes(group: &ResourceSpans) -> usize {
    const ENTITY_BYTES: usize = 16;
    let entities = group.resource.iter().flat_map(|resource| &resource.entity_refs);
    let bytes =
        entities.map(|entity| ENTITY_BYTES + entity.encoded_len()).sum::<usize>() + group.schema_url.len();
    6 * bytes * group.scope_spans.len()
}

/// Names an id that could not be read from JSON.
fn malformed_id(span: &Span) -> Option<&'static str> {
    let own =
        [("trace id", &span.trace_id), ("span id", &span.span_id), ("parent span id", &span.parent_span_id)];
    let links = span
        .links
        .iter()
        .flat_map(|link| [("trace id of a link", &link.trace_id), ("span id of a link", &link.span_id)]);
    own.into_iter().chain(links).find(|(_, id)| *id == MALFORMED_ID).map(|(name, _)| name)
}
