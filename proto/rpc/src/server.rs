//! The RPC server: a tonic service that exposes a node's shards.

mod read;

use std::{
    convert::Infallible,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures::{FutureExt as _, Stream, StreamExt as _, stream};
use sextant_grpc::{Frame, FrameCodec, LinkService, MESSAGE_BYTES_MAX, Share, SharePermit, admit};
use sextant_proto::FormatVersion;
use sextant_runtime::memory::{self, MemoryPool, MemoryUse};
use sextant_shard::{LocalError, LocalShards, Placement, ShardError, ShardId};
use tokio::{sync::watch, time::Instant};
use tonic::{
    Code, Status,
    body::Body,
    codegen::{Body as HttpBody, Service, StdError},
    server::{Grpc, NamedService, ServerStreamingService, UnaryService},
};

use self::read::Read;
use crate::{
    ACTIVE_FORMAT_HEADER, FORMAT_HEADER, Method, RpcMetrics, STATUS_TEXT_MAX, VERSION, append_link,
    check_format,
    metrics::add,
    wire::{
        self, BadHead, Malformed, Opened,
        refusal::{Refused, cut, encode_refused},
    },
};

/// Requests up to this size have a share of their own, which a heavy tenant's waiting batches cannot fill.
const SMALL_REQUEST_BYTES: usize = 128 << 10;
/// Requests other than appends are admitted without a reservation up to this size, so that reads work under write overload.
const FREE_REQUEST_BYTES: usize = 64 << 10;

/// One node's `sextant.v1.Shards` gRPC service, to be added to a tonic router. Clones share their shards and counters.
///
/// Requests from another cluster or in a newer protocol version are rejected. A request's work is cancelled if its
/// caller disconnects or its `grpc-timeout` expires. An append on a link cannot be cancelled otherwise.
#[derive(Clone)]
pub struct ShardServer {
    inner: Arc<Inner>,
}

#[derive(Clone)]
struct Inner {
    cluster: u128,
    local: Arc<dyn LocalShards>,
    metrics: Arc<RpcMetrics>,
    small: Share,
    large: Share,
    responses: Arc<MemoryPool>,
    format: watch::Receiver<FormatVersion>,
    links_closed: Option<watch::Receiver<bool>>,
}

impl Inner {
    /// Counts a request, and rejects a caller that is too old.
    fn begin(&self, method: Method, supported: FormatVersion) -> Result<(), Status> {
        add(&self.metrics.of(method).requests);
        check_format(supported, *self.format.borrow()).map_err(|reason| {
            add(&self.metrics.of(method).errors);
            Status::permission_denied(reason)
        })
    }

    async fn append_linked(
        self: Arc<Self>,
        supported: FormatVersion,
        mut message: Bytes,
    ) -> Result<Bytes, Status> {
        let method = Method::Append;
        self.begin(method, supported)?;
        let (timeout, format) = append_link::decode_request(&mut message)?;
        let _memory = self.reserve(method, message.len())?;
        let deadline = Instant::now().checked_add(timeout);
        let call = Call { inner: self, method, deadline, format };
        call.in_time(call.write(message)).await
    }

    fn reserve(&self, method: Method, bytes: usize) -> Result<SharePermit, Status> {
        let cost = match method {
            // The batch, and its copy as a WAL payload.
            Method::Append => bytes.saturating_mul(2),
            _ => bytes.saturating_sub(FREE_REQUEST_BYTES),
        };
        let share = if bytes <= SMALL_REQUEST_BYTES { &self.small } else { &self.large };
        share.try_reserve(cost).ok_or_else(|| {
            let reason = format!(
                "out of ingest memory: requests in flight fill {} bytes; retry later or raise the ingester's --memory-limit",
                share.capacity()
            );
            local_error(ShardError::Overloaded(reason).into())
        })
    }
}

fn format_header(headers: &http::HeaderMap, name: &str) -> FormatVersion {
    let version = headers.get(name).and_then(|value| value.to_str().ok()?.parse().ok());
    version.map_or(FormatVersion::V1, FormatVersion)
}

impl ShardServer {
    /// Creates a service for a node's shards. `cluster` is the cluster id.
    pub fn new(cluster: u128, local: Arc<dyn LocalShards>) -> Self {
        Self::with_pools(cluster, local, memory::pool(MemoryUse::Ingest), memory::pool(MemoryUse::Query))
    }

    /// Like [`ShardServer::new`], with custom memory pools: `ingest` for requests, `query` for responses.
    pub fn with_pools(
        cluster: u128,
        local: Arc<dyn LocalShards>,
        ingest: &Arc<MemoryPool>,
        query: &Arc<MemoryPool>,
    ) -> Self {
        let (small, large, responses) = (Share::new(ingest, 1), Share::new(ingest, 3), query.clone());
        let format = watch::channel(FormatVersion::V1).1;
        Self {
            inner: Arc::new(Inner {
                cluster,
                local,
                metrics: Arc::default(),
                small,
                large,
                responses,
                format,
                links_closed: None,
            }),
        }
    }

    /// Rejects callers that do not support the cluster's format version.
    pub fn requiring_format_of(mut self, placement: &dyn Placement) -> Self {
        Arc::make_mut(&mut self.inner).format = placement.format();
        self
    }

    /// Offers links for small appends. `closed` ends them, which a graceful shutdown needs.
    pub fn with_links_until(mut self, closed: watch::Receiver<bool>) -> Self {
        Arc::make_mut(&mut self.inner).links_closed = Some(closed);
        self
    }

    /// The server's counters.
    pub fn metrics(&self) -> &RpcMetrics {
        &self.inner.metrics
    }
}

impl NamedService for ShardServer {
    const NAME: &'static str = "sextant.v1.Shards";
}

type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;
type Answers = Pin<Box<dyn Stream<Item = Result<Frame, Status>> + Send>>;

impl<B> Service<http::Request<B>> for ShardServer
where
    B: HttpBody + Send + 'static,
    B::Error: Into<StdError> + Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let inner = self.inner.clone();
        Box::pin(async move {
            let supported = format_header(request.headers(), FORMAT_HEADER);
            if request.uri().path() == append_link::PATH
                && let Some(closed) = inner.links_closed.clone()
            {
                let handle = move |number, message| {
                    inner
                        .clone()
                        .append_linked(supported, message)
                        .map(move |done| append_link::encode_reply(number, done))
                };
                let mut grpc =
                    Grpc::new(FrameCodec).max_decoding_message_size(append_link::MESSAGE_BYTES_MAX);
                return Ok(grpc.streaming(LinkService { handle, closed }, request).await);
            }
            let Some(method) = Method::of_path(request.uri().path()) else {
                return Ok(Status::unimplemented("no such method").into_http());
            };
            let timeout = request.headers().get("grpc-timeout").and_then(|v| parse_timeout(v.to_str().ok()?));
            let deadline = timeout.and_then(|t| Instant::now().checked_add(t));
            if let Err(status) = inner.begin(method, supported) {
                return Ok(status.into_http());
            }
            let format = format_header(request.headers(), ACTIVE_FORMAT_HEADER);
            let call = Call { inner: inner.clone(), method, deadline, format };
            let (request, _memory) = admit(request, move |bytes| inner.reserve(method, bytes));
            let max =
                if matches!(method, Method::Append) { MESSAGE_BYTES_MAX } else { wire::REQUEST_BYTES_MAX };
            let mut grpc =
                Grpc::new(FrameCodec).apply_max_message_size_config(Some(max), Some(MESSAGE_BYTES_MAX));
            Ok(if method.is_unary() {
                grpc.unary(call, request).await
            } else {
                grpc.server_streaming(call, request).await
            })
        })
    }
}

/// Parses a `grpc-timeout` header: up to 8 digits and a unit.
fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let n: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(n * 3600),
        "M" => Duration::from_secs(n * 60),
        "S" => Duration::from_secs(n),
        "m" => Duration::from_millis(n),
        "u" => Duration::from_micros(n),
        "n" => Duration::from_nanos(n),
        _ => return None,
    })
}

fn status(refused: &Refused) -> Status {
    let text = refused.text();
    Status::with_details(
        Code::from(refused.class().grpc()),
        cut(&text, STATUS_TEXT_MAX),
        encode_refused(refused).into(),
    )
}

fn local_error(e: LocalError) -> Status {
    status(&Refused::Local(e))
}

fn malformed(e: Malformed) -> Status {
    local_error(ShardError::Malformed(format!("cannot decode the request: {e}")).into())
}

fn too_late() -> Status {
    Status::deadline_exceeded("request deadline exceeded")
}

/// One request.
#[derive(Clone)]
struct Call {
    inner: Arc<Inner>,
    method: Method,
    deadline: Option<Instant>,
    /// The version that the caller may have encoded a write in.
    format: FormatVersion,
}

impl Call {
    async fn in_time<T>(&self, work: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        let done = match self.deadline {
            Some(at) => tokio::time::timeout_at(at, work).await.unwrap_or_else(|_| Err(too_late())),
            None => work.await,
        };
        if done.is_err() {
            add(&self.inner.metrics.of(self.method).errors);
        }
        done
    }

    fn open(&self, message: Bytes) -> Result<(ShardId, Bytes), Status> {
        let refused = |text: String| Err(status(&Refused::Protocol(text)));
        let opened = wire::open_request(&message);
        // The body shares the message's memory.
        drop(message);
        let Opened { cluster, shard, body } = match opened {
            Ok(opened) => opened,
            Err(BadHead::Version(theirs)) => {
                return refused(format!(
                    "protocol version {theirs} is not supported: this node reads versions up to {VERSION}"
                ));
            }
            Err(BadHead::Short) => return refused("the request header is truncated".to_owned()),
        };
        let ours = self.inner.cluster;
        if cluster != ours {
            tracing::warn!(theirs = %format_args!("{cluster:032x}"), "rejected a request from another cluster");
            return refused(format!(
                "the request is from cluster {cluster:032x}, this node belongs to cluster {ours:032x}"
            ));
        }
        Ok((shard, body))
    }

    async fn write(&self, message: Bytes) -> Result<Bytes, Status> {
        let (shard, body) = self.open(message)?;
        let local = &self.inner.local;
        local.observe_format(self.format);
        Ok(match self.method {
            Method::Append => {
                wire::encode_append_outcome(&local.append(shard, body).await.map_err(local_error)?)
            }
            Method::Layout => {
                let (version, from_ms) = wire::layout::decode_request(&body).map_err(malformed)?;
                let (version, ahead) =
                    local.record_layout(shard, version, from_ms).await.map_err(local_error)?;
                wire::layout::encode_recorded(version, &ahead)
            }
            Method::DeleteSignal => {
                let deletion = wire::tenants::decode_delete_signal(&body).map_err(malformed)?;
                let is_done = local.delete_signal(shard, deletion).await.map_err(local_error)?;
                wire::tenants::encode_signal_deleted(is_done)
            }
            Method::DeleteRows => {
                let (table, request) = wire::tables::decode_delete_rows(&body).map_err(malformed)?;
                wire::tables::encode_rows_deleted(
                    local.delete_rows(shard, table, request).await.map_err(local_error)?,
                )
            }
            _ => {
                let request = wire::decode_delete(&body).map_err(malformed)?;
                wire::encode_delete_outcome(&local.delete(shard, request).await.map_err(local_error)?)
            }
        })
    }

    /// Returns once the read barrier is passed. The read itself runs while its response is streamed.
    async fn read(&self, message: Bytes) -> Result<Answers, Status> {
        let (shard, body) = self.open(message)?;
        let read = Read::new(self.inner.local.clone(), shard, self.inner.responses.clone());
        let read = read.prepare(self.method, &body).map_err(malformed)?;
        drop(body);
        self.inner.local.ready_to_read(shard).await.map_err(local_error)?;
        Ok(read)
    }

    /// Ends the stream at the deadline, and counts its errors.
    fn guarded(self, answers: Answers) -> Answers {
        let sleep = self.deadline.map(|at| Box::pin(tokio::time::sleep_until(at)));
        let state = (answers, sleep, self);
        Box::pin(stream::unfold(state, |(mut answers, mut sleep, call)| async move {
            let late = async {
                match &mut sleep {
                    Some(sleep) => sleep.await,
                    None => std::future::pending().await,
                }
            };
            let next = tokio::select! {
                biased;
                () = late => Some(Err(too_late())),
                next = answers.next() => next,
            };
            match next? {
                Ok(part) => Some((Ok(part), (answers, sleep, call))),
                Err(e) => {
                    add(&call.inner.metrics.of(call.method).errors);
                    // Dropping the stream cancels the read.
                    let ended: Answers = Box::pin(stream::empty());
                    Some((Err(e), (ended, None, call)))
                }
            }
        }))
    }
}

impl UnaryService<Bytes> for Call {
    type Response = Frame;
    type Future = BoxFuture<Result<tonic::Response<Frame>, Status>>;

    fn call(&mut self, request: tonic::Request<Bytes>) -> Self::Future {
        let call = self.clone();
        Box::pin(async move {
            let mut response =
                tonic::Response::new(Frame::whole(call.in_time(call.write(request.into_inner())).await?));
            if call.inner.links_closed.is_some() {
                response.metadata_mut().insert(append_link::OFFER, 1u32.into());
            }
            Ok(response)
        })
    }
}

impl ServerStreamingService<Bytes> for Call {
    type Response = Frame;
    type ResponseStream = Answers;
    type Future = BoxFuture<Result<tonic::Response<Answers>, Status>>;

    fn call(&mut self, request: tonic::Request<Bytes>) -> Self::Future {
        let call = self.clone();
        Box::pin(async move {
            let answers = call.in_time(call.read(request.into_inner())).await?;
            Ok(tonic::Response::new(call.guarded(answers)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_read() {
        let table = [
            ("1H", Some(3_600_000_000_000)),
            ("2M", Some(120_000_000_000)),
            ("3S", Some(3_000_000_000)),
            ("99999999m", Some(99_999_999_000_000)),
            ("5u", Some(5000)),
            ("7n", Some(7)),
            ("", None),
            ("S", None),
            ("999999999S", None),
            ("-1S", None),
            ("+1S", None),
            ("1s", None),
            ("1é", None),
        ];
        for (text, nanos) in table {
            assert_eq!(parse_timeout(text), nanos.map(Duration::from_nanos), "{text:?}");
        }
    }
}
