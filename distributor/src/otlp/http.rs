//! OTLP over HTTP, independent of the server: takes headers and a body, and returns a status, headers and a body.

use bytes::Bytes;
use prost::Message;
use sextant_model::{ErrorClass, TenantId};
use sextant_proto::WriteError;

use super::{
    OtlpOptions, Payload, logs, metrics,
    payload::{LOGS, METRICS, PROFILES, Signal, TRACES},
};
use crate::{
    Caller, Distributor,
    body::{EVERY_ENCODING, Encoding as Compression, decompress_within, media_type},
    logs::fuzz_intake,
    memory::Budget,
    traces,
};

/// The request headers that OTLP uses.
#[derive(Clone, Debug, Default)]
pub struct OtlpHeaders {
    /// `Content-Type`.
    pub content_type: Option<String>,
    /// `Content-Encoding`.
    pub content_encoding: Option<String>,
}

/// A response, encoded in the request's content type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtlpAnswer {
    /// The HTTP status.
    pub status: u16,
    /// The content type of the body.
    pub content_type: &'static str,
    /// `Retry-After`, in seconds.
    pub retry_after_s: Option<u32>,
    /// The signal's `Export…ServiceResponse`; `google.rpc.Status` for errors.
    pub body: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Encoding {
    Protobuf,
    Json,
}

impl Encoding {
    fn content_type(self) -> &'static str {
        match self {
            Self::Protobuf => "application/x-protobuf",
            Self::Json => "application/json",
        }
    }
}

/// `google.rpc.Status`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct RpcStatus {
    /// gRPC code.
    #[prost(int32, tag = "1")]
    pub code: i32,
    /// A human-readable message.
    #[prost(string, tag = "2")]
    pub message: String,
    /// Details.
    #[prost(message, repeated, tag = "3")]
    pub details: Vec<RpcAny>,
}

/// `google.protobuf.Any`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct RpcAny {
    /// The type of the value.
    #[prost(string, tag = "1")]
    pub type_url: String,
    /// The encoded value.
    #[prost(bytes = "vec", tag = "2")]
    pub value: Vec<u8>,
}

/// Handles a metrics export. Everything that the response does not reject is durable. The tenant's `max_request_bytes`
/// limits the body both as sent and decompressed.
pub async fn export_metrics(
    distributor: &Distributor,
    caller: Caller<'_>,
    headers: &OtlpHeaders,
    body: Bytes,
    options: &OtlpOptions,
) -> OtlpAnswer {
    let tenant = caller.tenant;
    let (encoding, payload) = receive(METRICS, distributor, tenant, headers, body);
    let result = async { metrics::write(distributor, caller, &payload?, options).await };
    match result.await {
        Ok(response) => {
            let partial = response.partial_success.as_ref();
            let partial = partial.map(|p| ("rejectedDataPoints", p.rejected_data_points, &*p.error_message));
            success(encoding, &response, partial)
        }
        Err(e) => error(encoding, &e),
    }
}

/// Handles a logs export, with the same guarantee and limit as [`export_metrics`].
pub async fn export_logs(
    distributor: &Distributor,
    caller: Caller<'_>,
    headers: &OtlpHeaders,
    body: Bytes,
) -> OtlpAnswer {
    let tenant = caller.tenant;
    let (encoding, payload) = receive(LOGS, distributor, tenant, headers, body);
    let result = async { logs::write(distributor, caller, &payload?).await };
    match result.await {
        Ok(response) => {
            let partial = response.partial_success.as_ref();
            let partial = partial.map(|p| ("rejectedLogRecords", p.rejected_log_records, &*p.error_message));
            success(encoding, &response, partial)
        }
        Err(e) => error(encoding, &e),
    }
}

/// Handles a traces export, with the same guarantee and limit as [`export_metrics`].
pub async fn export_traces(
    distributor: &Distributor,
    caller: Caller<'_>,
    headers: &OtlpHeaders,
    body: Bytes,
) -> OtlpAnswer {
    let tenant = caller.tenant;
    let (encoding, payload) = receive(TRACES, distributor, tenant, headers, body);
    let result = async { traces::otlp::write(distributor, caller, payload?).await };
    match result.await {
        Ok(response) => {
            let partial = response.partial_success.as_ref();
            let partial = partial.map(|p| ("rejectedSpans", p.rejected_spans, &*p.error_message));
            success(encoding, &response, partial)
        }
        Err(e) => error(encoding, &e),
    }
}

/// Handles a profiles export, with the same guarantee and limit as [`export_metrics`].
pub(crate) async fn export_profiles(
    distributor: &Distributor,
    caller: Caller<'_>,
    headers: &OtlpHeaders,
    body: Bytes,
) -> OtlpAnswer {
    let tenant = caller.tenant;
    let (encoding, payload) = receive(PROFILES, distributor, tenant, headers, body);
    let result = async { distributor.export_profiles(caller, payload?).await };
    match result.await {
        Ok(response) => {
            let partial = response.partial_success.as_ref();
            let partial = partial.map(|p| ("rejectedProfiles", p.rejected_profiles, &*p.error_message));
            success(encoding, &response, partial)
        }
        Err(e) => error(encoding, &e),
    }
}

/// Counts a request's body and checks its headers. Also returns the encoding of the response.
fn receive(
    signal: Signal,
    distributor: &Distributor,
    tenant: &TenantId,
    headers: &OtlpHeaders,
    body: Bytes,
) -> (Encoding, Result<Payload, WriteError>) {
    distributor.usage().received(tenant, body.len());
    let sent = content_type(headers.content_type.as_deref());
    let encoding = sent.as_ref().map_or(Encoding::Protobuf, |encoding| *encoding);
    let compression = sent.and_then(|_| Compression::of(headers.content_encoding.as_deref(), EVERY_ENCODING));
    let (is_json, bytes_max) = (encoding == Encoding::Json, distributor.max_request_bytes(tenant));
    let payload = compression.map(|compression| Payload { signal, body, compression, is_json, bytes_max });
    (encoding, payload.inspect_err(|e| distributor.usage().failed(tenant, e)))
}

fn fuzz_payload(signal: Signal, raw: &[u8], is_json: bool) -> Payload {
    Payload::uncompressed(signal, Bytes::copy_from_slice(raw), is_json)
}

/// Fuzz target: translates arbitrary bytes as a protobuf or JSON metrics request, with all options off and then on.
#[doc(hidden)]
pub fn fuzz_otlp(raw: &[u8], is_json: bool) {
    let payload = fuzz_payload(METRICS, raw, is_json);
    let all = OtlpOptions {
        label_key_prefix: true,
        keep_underscore_runs: true,
        promote_all_resource_attributes: true,
        promote_scope: true,
        convert_histograms_to_nhcb: true,
        type_and_unit_labels: true,
        identify_resources: true,
        keep_identifying_resource_attributes: true,
        has_scoped_readers: true,
        place_bytes_max: 8,
        ..OtlpOptions::default()
    };
    for options in [OtlpOptions::default(), all] {
        _ = futures::executor::block_on(metrics::check(
            &TenantId::anonymous().unrestricted(),
            &payload,
            &options,
            Budget::unlimited(),
        ));
    }
}

/// Fuzz target: decodes arbitrary bytes as a protobuf or JSON logs request and checks that the batches parse.
#[doc(hidden)]
pub fn fuzz_otlp_logs(raw: &[u8], is_json: bool) {
    if let Ok(message) = fuzz_payload(LOGS, raw, is_json).message(&Budget::unlimited()) {
        fuzz_intake(|intake| _ = logs::read(&message, &sextant_limits::OtlpLogs::default(), intake));
    }
}

/// Fuzz target: decompresses arbitrary bytes with each supported encoding.
#[doc(hidden)]
pub fn fuzz_otlp_body(body: &[u8]) {
    for compression in EVERY_ENCODING {
        if let Ok(raw) =
            decompress_within(*compression, Bytes::copy_from_slice(body), 1 << 20, &Budget::unlimited())
        {
            assert!(raw.len() <= 1 << 20);
        }
    }
}

fn content_type(header: Option<&str>) -> Result<Encoding, WriteError> {
    match media_type(header).as_str() {
        "application/x-protobuf" | "application/protobuf" => Ok(Encoding::Protobuf),
        "application/json" => Ok(Encoding::Json),
        other => Err(WriteError::new(
            ErrorClass::UnsupportedMediaType,
            format!(
                "content type {other:?} is not accepted; expected application/x-protobuf or application/json"
            ),
        )),
    }
}

/// A 200 response. For JSON, `partial` holds the name of the count field, the rejected count and the reason.
fn success(encoding: Encoding, response: &impl Message, partial: Option<(&str, i64, &str)>) -> OtlpAnswer {
    let body = match (encoding, partial) {
        (Encoding::Protobuf, _) => response.encode_to_vec(),
        (Encoding::Json, None) => b"{}".to_vec(),
        (Encoding::Json, Some((name, rejected, reason))) => {
            serde_json::json!({"partialSuccess": {name: rejected.to_string(), "errorMessage": reason}})
                .to_string()
                .into_bytes()
        }
    };
    OtlpAnswer { status: 200, content_type: encoding.content_type(), retry_after_s: None, body }
}

/// The response to a request that failed before its body was read.
pub fn error_answer(headers: &OtlpHeaders, e: &WriteError) -> OtlpAnswer {
    error(content_type(headers.content_type.as_deref()).unwrap_or(Encoding::Protobuf), e)
}

fn error(encoding: Encoding, e: &WriteError) -> OtlpAnswer {
    // The only 5xx codes that OTLP clients retry are 502, 503 and 504.
    let status = if e.class == ErrorClass::Internal { 503 } else { e.class.http() };
    let body = match encoding {
        Encoding::Protobuf => {
            RpcStatus { code: e.class.grpc(), message: e.reason.clone(), details: Vec::new() }.encode_to_vec()
        }
        Encoding::Json => {
            serde_json::json!({"code": e.class.grpc(), "message": e.reason}).to_string().into_bytes()
        }
    };
    OtlpAnswer { status, content_type: encoding.content_type(), retry_after_s: e.retry_after_s, body }
}
