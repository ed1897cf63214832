//! OTLP and Jaeger over gRPC. The one message of a call is unframed here, because tonic would decompress and decode it outside the memory budget.

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Request, Response, header::CONTENT_TYPE};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use prost::Message;
use sextant_model::{ErrorClass, ScopedTenant};
use sextant_proto::WriteError;
use tonic::{Code, Status, body::Body, server::NamedService};
use tower::Service;

use super::{
    OtlpOptions, Payload,
    http::{RpcAny, RpcStatus},
    logs, metrics,
    payload::{LOGS, METRICS, PROFILES, Signal, TRACES},
};
use crate::{
    Caller, Distributor,
    body::{EVERY_ENCODING, Encoding, text_of, too_large},
    rate::QueueId,
    traces::{
        self,
        jaeger::{self, JAEGER, model::PostSpansResponse},
    },
};

/// A message starts with a compression flag and a big-endian length.
const PREFIX_BYTES: usize = 5;

/// Resolves a call's tenant from the value of `x-scope-orgid`.
pub type TenantOf = Arc<dyn Fn(Option<&str>) -> Result<ScopedTenant, String> + Send + Sync>;

/// The metrics service. The tenant's `max_request_bytes` limits a message both as sent and decompressed.
#[derive(Clone)]
pub struct MetricsReceiver(Receiver, Arc<OtlpOptions>);

/// The logs service, with the same limit.
#[derive(Clone)]
pub struct LogsReceiver(Receiver);

/// The traces service, with the same limit.
#[derive(Clone)]
pub struct TracesReceiver(Receiver);

/// The profiles service, with the same limit.
#[derive(Clone)]
pub(crate) struct ProfilesReceiver(Receiver);

/// Jaeger's collector service, with the same limit.
#[derive(Clone)]
pub struct JaegerReceiver(Receiver);

/// Creates the metrics service for a distributor.
pub fn metrics_service(
    distributor: Arc<Distributor>,
    options: OtlpOptions,
    tenant: TenantOf,
) -> MetricsReceiver {
    MetricsReceiver(Receiver { distributor, tenant }, Arc::new(options))
}

/// Creates the logs service for a distributor.
pub fn logs_service(distributor: Arc<Distributor>, tenant: TenantOf) -> LogsReceiver {
    LogsReceiver(Receiver { distributor, tenant })
}

/// Creates the traces service for a distributor.
pub fn traces_service(distributor: Arc<Distributor>, tenant: TenantOf) -> TracesReceiver {
    TracesReceiver(Receiver { distributor, tenant })
}

/// Creates the profiles service for a distributor.
pub(crate) fn profiles_service(distributor: Arc<Distributor>, tenant: TenantOf) -> ProfilesReceiver {
    ProfilesReceiver(Receiver { distributor, tenant })
}

/// Creates Jaeger's collector service for a distributor.
pub fn jaeger_service(distributor: Arc<Distributor>, tenant: TenantOf) -> JaegerReceiver {
    JaegerReceiver(Receiver { distributor, tenant })
}

/// Implements a service with one method, which the type's `write` handles.
macro_rules! service {
    ($type:ty, $name:literal, $method:literal, $signal:expr) => {
        impl NamedService for $type {
            const NAME: &'static str = $name;
        }

        impl Service<Request<Body>> for $type {
            type Response = Response<Body>;
            type Error = Infallible;
            type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

            fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
                Poll::Ready(Ok(()))
            }

            fn call(&mut self, request: Request<Body>) -> Self::Future {
                let service = self.clone();
                Box::pin(respond(async move {
                    let queue = QueueId::of(request.headers(), request.extensions());
                    let (tenant, payload) = service.0.read($method, $signal, request).await?;
                    service.write(Caller { tenant: &tenant, queue }, payload).await.map_err(|e| status(&e))
                }))
            }
        }
    };
}

service!(MetricsReceiver, "opentelemetry.proto.collector.metrics.v1.MetricsService", "Export", METRICS);
service!(LogsReceiver, "opentelemetry.proto.collector.logs.v1.LogsService", "Export", LOGS);
service!(TracesReceiver, "opentelemetry.proto.collector.trace.v1.TraceService", "Export", TRACES);
service!(
    ProfilesReceiver,
    "opentelemetry.proto.collector.profiles.v1development.ProfilesService",
    "Export",
    PROFILES
);
service!(JaegerReceiver, "jaeger.api_v2.CollectorService", "PostSpans", JAEGER);

impl MetricsReceiver {
    async fn write(&self, caller: Caller<'_>, payload: Payload) -> Result<impl Message + use<>, WriteError> {
        metrics::write(&self.0.distributor, caller, &payload, &self.1).await
    }
}

impl LogsReceiver {
    async fn write(&self, caller: Caller<'_>, payload: Payload) -> Result<impl Message + use<>, WriteError> {
        logs::write(&self.0.distributor, caller, &payload).await
    }
}

impl TracesReceiver {
    async fn write(&self, caller: Caller<'_>, payload: Payload) -> Result<impl Message + use<>, WriteError> {
        traces::otlp::write(&self.0.distributor, caller, payload).await
    }
}

impl ProfilesReceiver {
    async fn write(&self, caller: Caller<'_>, payload: Payload) -> Result<impl Message + use<>, WriteError> {
        self.0.distributor.export_profiles(caller, payload).await
    }
}

impl JaegerReceiver {
    async fn write(&self, caller: Caller<'_>, payload: Payload) -> Result<PostSpansResponse, WriteError> {
        self.0.distributor.ingest_spans_or_fail(caller, payload, jaeger::read_protobuf).await?;
        Ok(PostSpansResponse {})
    }
}

#[derive(Clone)]
struct Receiver {
    distributor: Arc<Distributor>,
    tenant: TenantOf,
}

impl Receiver {
    /// The tenant and the message of a call to `method`.
    async fn read(
        &self,
        method: &str,
        signal: Signal,
        request: Request<Body>,
    ) -> Result<(ScopedTenant, Payload), Status> {
        let (head, body) = request.into_parts();
        if head.uri.path().rsplit('/').next() != Some(method) {
            return Err(Status::unimplemented(format!("only the {method} method is implemented")));
        }
        let header = head.headers.get("x-scope-orgid").map(|v| v.to_str());
        let header =
            header.transpose().map_err(|_| Status::unauthenticated("x-scope-orgid is not valid ASCII"))?;
        let tenant = (self.tenant)(header).map_err(Status::unauthenticated)?;
        let usage = self.distributor.usage();
        let reject = |e: WriteError| {
            usage.failed(&tenant, &e);
            status(&e)
        };
        let encoding = Encoding::of(text_of(&head.headers, "grpc-encoding"), EVERY_ENCODING)
            .inspect_err(|e| usage.failed(&tenant, e))
            .map_err(|e| Status::unimplemented(e.reason))?;
        let bytes_max = self.distributor.max_request_bytes(&tenant);
        let frame = match Limited::new(body, bytes_max.saturating_add(PREFIX_BYTES)).collect().await {
            Ok(collected) => collected.to_bytes(),
            Err(e) if e.is::<LengthLimitError>() => return Err(reject(too_large(bytes_max))),
            Err(e) => return Err(Status::from_error(e)),
        };
        usage.received(&tenant, frame.len());
        let compression =
            compression_of(&frame, encoding).map_err(|reason| reject(signal.malformed(reason)))?;
        Ok((
            tenant,
            Payload { signal, body: frame.slice(PREFIX_BYTES..), compression, is_json: false, bytes_max },
        ))
    }
}

fn compression_of(frame: &[u8], encoding: Encoding) -> Result<Encoding, &'static str> {
    let ([flag, len @ ..], message) = frame.split_first_chunk::<PREFIX_BYTES>().ok_or("no message")?;
    match flag {
        _ if u32::from_be_bytes(*len) as usize != message.len() => {
            Err("the call must hold exactly one message")
        }
        0 => Ok(Encoding::Identity),
        1 if encoding != Encoding::Identity => Ok(encoding),
        _ => Err("invalid compression flag"),
    }
}

async fn respond<M: Message>(
    export: impl Future<Output = Result<M, Status>>,
) -> Result<Response<Body>, Infallible> {
    let mut response = export.await.map_or_else(Status::into_http, |message| {
        let message = message.encode_to_vec();
        let frame = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", HeaderValue::from_static("0"));
        // Mapping hides the size: after a Content-Length, some clients do not wait for the trailers.
        let body = Full::new(Bytes::from(frame)).map_frame(|frame| frame);
        Response::new(Body::new(body.with_trailers(async { Some(Ok(trailers)) })))
    });
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    headers.insert("grpc-accept-encoding", HeaderValue::from_static("gzip,zstd,deflate,snappy,identity"));
    Ok(response)
}

/// `google.rpc.RetryInfo`.
#[derive(Clone, PartialEq, Message)]
struct RetryInfo {
    #[prost(message, optional, tag = "1")]
    retry_delay: Option<RetryDelay>,
}

/// `google.protobuf.Duration`.
#[derive(Clone, PartialEq, Message)]
struct RetryDelay {
    #[prost(int64, tag = "1")]
    seconds: i64,
}

/// Converts an error to a gRPC status. Clients retry RESOURCE_EXHAUSTED only with `RetryInfo`, which an oversized
/// message never gets.
fn status(e: &WriteError) -> Status {
    let code = match e.class {
        ErrorClass::Internal => Code::Unavailable,
        class => Code::from_i32(class.grpc()),
    };
    let Some(seconds) = e.retry_after_s else { return Status::new(code, e.reason.clone()) };
    let info = RetryInfo { retry_delay: Some(RetryDelay { seconds: i64::from(seconds) }) };
    let details =
        RpcAny { type_url: "type.googleapis.com/google.rpc.RetryInfo".into(), value: info.encode_to_vec() };
    let full = RpcStatus { code: code as i32, message: e.reason.clone(), details: vec![details] };
    Status::with_details(code, e.reason.clone(), full.encode_to_vec().into())
}
