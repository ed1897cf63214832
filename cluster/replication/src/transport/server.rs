//! The transport's server: the groups open on this node, and the tonic service that routes to them.

use std::{
    collections::HashMap,
    convert::Infallible,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use parking_lot::RwLock;
use sextant_grpc::{LinkService, Share, admit};
use sextant_runtime::memory::{self, MemoryUse};
use tokio::sync::watch;
use tonic::{
    Status,
    body::Body,
    codegen::{Body as HttpBody, Service, StdError},
    metadata::MetadataValue,
    server::{Grpc, NamedService, UnaryService},
};

use crate::{
    ClusterId, GroupId, Handler, NoAnswer, NodeId, Reply,
    transport::{
        LINK_BYTES_MAX, LINK_OFFER, LINK_PATH, MESSAGE_BYTES_MAX, codec,
        frame::{Frame, FrameCodec},
    },
};

/// One node's `sextant.replication.v1.Raft` gRPC service, to be added to a tonic router. Clones share their groups.
///
/// Add groups after opening them, and remove them before shutting them down. A request for any other group gets
/// [`NoAnswer::NoGroup`], and one for another cluster or node is rejected.
#[derive(Clone)]
pub struct RaftService {
    inner: Arc<Inner>,
}

struct Inner {
    cluster: ClusterId,
    node: NodeId,
    message_bytes_max: usize,
    groups: RwLock<HashMap<GroupId, Arc<dyn Handler>>>,
    closed: watch::Sender<bool>,
    memory: Share,
}

impl RaftService {
    /// Creates a service without groups, with the default message size limit (160 MiB).
    pub fn new(cluster: ClusterId, node: NodeId) -> Self {
        Self::with_limit(cluster, node, MESSAGE_BYTES_MAX)
    }

    /// Like [`RaftService::new`], with a custom message size limit in bytes.
    pub fn with_limit(cluster: ClusterId, node: NodeId, message_bytes_max: usize) -> Self {
        let (groups, closed) = (RwLock::default(), watch::Sender::new(false));
        let memory = Share::new(memory::pool(MemoryUse::Ingest), 2);
        Self { inner: Arc::new(Inner { cluster, node, message_bytes_max, groups, closed, memory }) }
    }

    /// Starts serving a group, replacing any with the same id. The handler, and thus the group, is kept alive until it
    /// is removed.
    pub fn add(&self, group: GroupId, handler: impl Handler) {
        self.inner.groups.write().insert(group, Arc::new(handler));
    }

    /// Stops serving a group. Returns whether it was being served.
    pub fn remove(&self, group: GroupId) -> bool {
        self.inner.groups.write().remove(&group).is_some()
    }

    /// Ids of the groups being served, sorted.
    pub fn groups(&self) -> Vec<GroupId> {
        let mut ids: Vec<_> = self.inner.groups.read().keys().copied().collect();
        ids.sort_unstable();
        ids
    }

    /// Closes other nodes' streams once their running requests complete. Without this, a graceful server shutdown waits
    /// for as long as those nodes run.
    pub fn close(&self) {
        self.inner.closed.send_replace(true);
    }

    /// Handles one message. A malformed one is rejected with the reason.
    async fn take(&self, message: Bytes) -> Frame {
        let inner = &self.inner;
        let decoded = codec::decode_request(&message);
        // The decoded request shares the message's buffer.
        drop(message);
        let (address, request) = match decoded {
            Ok(decoded) => decoded,
            Err(bad) => return codec::encode_reply(&Err(NoAnswer::Refused(bad.to_string()))),
        };
        let reply: Result<Reply, NoAnswer> = if address.cluster != inner.cluster {
            tracing::warn!(theirs = %address.cluster, from = %address.from, "rejected a request from another cluster");
            Err(NoAnswer::OtherCluster { ours: address.cluster, theirs: inner.cluster })
        } else if address.to != inner.node {
            Err(NoAnswer::OtherNode { asked: address.to, found: inner.node })
        } else {
            let handler = inner.groups.read().get(&address.group).cloned();
            match handler {
                Some(handler) => handler.handle(request).await,
                None => Err(NoAnswer::NoGroup(address.group)),
            }
        };
        codec::encode_reply(&reply)
    }
}

struct Call(RaftService);

type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

impl UnaryService<Bytes> for Call {
    type Response = Frame;
    type Future = BoxFuture<Result<tonic::Response<Frame>, Status>>;

    fn call(&mut self, request: tonic::Request<Bytes>) -> Self::Future {
        let service = self.0.clone();
        Box::pin(async move {
            let mut response = tonic::Response::new(service.take(request.into_inner()).await);
            response.metadata_mut().insert(LINK_OFFER, MetadataValue::from_static("1"));
            Ok(response)
        })
    }
}

impl<B> Service<http::Request<B>> for RaftService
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

    /// Unary requests are dispatched by message kind. Their method names only serve tracing.
    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let service = self.clone();
        Box::pin(async move {
            let max = Some(service.inner.message_bytes_max);
            let mut grpc = Grpc::new(FrameCodec).apply_max_message_size_config(max, max);
            Ok(match request.uri().path() {
                LINK_PATH => {
                    let closed = service.inner.closed.subscribe();
                    let handle = move |number, message| {
                        let service = service.clone();
                        async move { service.take(message).await.numbered(number) }
                    };
                    grpc.streaming(LinkService { handle, closed }, request).await
                }
                _ => {
                    let inner = service.inner.clone();
                    let (request, _memory) = admit(request, move |bytes| {
                        // Heartbeats and votes always pass. Small appends are bounded too: a group has one in flight.
                        let permit = inner.memory.try_reserve(if bytes > LINK_BYTES_MAX { bytes } else { 0 });
                        permit.ok_or_else(|| {
                            Status::resource_exhausted("out of ingest memory for Raft requests")
                        })
                    });
                    grpc.unary(Call(service), request).await
                }
            })
        })
    }
}

impl NamedService for RaftService {
    const NAME: &'static str = "sextant.replication.v1.Raft";
}
