//! An ingester's gRPC services `sextant.v1.Cluster` and `sextant.v1.AlertingState`.

use std::{
    convert::Infallible,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Instant,
};

use bytes::Bytes;
use prost::Message;
use sextant_cluster_client::{
    client::COMMIT_PATH,
    clock, links,
    message::{Answer, Envelope, MESSAGE_VERSION, REPAIR_PATH, Refusal, Reply, Request},
};
use sextant_grpc::{Frame, FrameCodec, MESSAGE_BYTES_MAX};
use sextant_links::{Batch, LinkTable};
use sextant_proto::FormatVersion;
use sextant_rpc::check_format;
use sextant_runtime::memory::{self, MemoryUse};
use tonic::{
    Status,
    body::Body,
    codec::CompressionEncoding,
    codegen::{Body as HttpBody, Service, StdError},
    server::{Grpc, NamedService, UnaryService},
};

use crate::node::IngesterNode;

/// The `sextant.v1.Cluster` gRPC service, to be added to a tonic router. Clones share the node.
pub type ClusterService = NodeService<false>;
/// The `sextant.v1.AlertingState` gRPC service. It is separate because fewer roles may call it. It also serves the link table, surveys, recoveries, commits and clocks.
pub type AlertingService = NodeService<true>;

/// An empty link table, of a size that suits this process's memory.
pub fn link_table() -> LinkTable {
    LinkTable::new(memory::pool(MemoryUse::Ingest).capacity() / 4)
}

/// A service whose messages are byte strings.
#[derive(Clone)]
pub struct NodeService<const IS_ALERTING: bool> {
    node: Arc<IngesterNode>,
    key_prefixes: Arc<KeyPrefixes>,
    may: fn(&http::Extensions, Privilege) -> bool,
}

/// What not every caller of a service may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Privilege {
    /// Changing the metadata or a group.
    Change,
    /// Adding a block to a manifest.
    Commit,
}

type KeyPrefixes = dyn Fn(&http::Extensions) -> Vec<&'static str> + Send + Sync;

impl AlertingService {
    /// Restricts each caller to the keys with the prefixes that follow from its request's extensions. All keys of a request must have
    /// the same one.
    #[must_use]
    pub fn with_key_prefixes(
        self,
        prefixes: impl Fn(&http::Extensions) -> Vec<&'static str> + Send + Sync + 'static,
    ) -> Self {
        Self { key_prefixes: Arc::new(prefixes), ..self }
    }
}

impl<const IS_ALERTING: bool> NodeService<IS_ALERTING> {
    pub(crate) fn new(node: Arc<IngesterNode>) -> Self {
        Self { node, key_prefixes: Arc::new(|_| vec![""]), may: |_, _| true }
    }

    /// Gives each caller only the privileges that follow from its request's extensions.
    #[must_use]
    pub fn with_privileges(self, may: fn(&http::Extensions, Privilege) -> bool) -> Self {
        Self { may, ..self }
    }

    fn exchange_links(&self, body: &[u8]) -> Result<Bytes, String> {
        let batch = Batch::decode(body).map_err(|e| e.to_string())?;
        let own = self.node.identity().cluster;
        if batch.cluster != own.0.to_be_bytes() {
            return Err(Refusal::OtherCluster(own).to_string());
        }
        Ok(self.node.links.serve(&batch, Instant::now()).encode_to_vec().into())
    }

    async fn answer(&self, body: &[u8], may_change: bool) -> Answer {
        let envelope: Envelope =
            serde_json::from_slice(body).map_err(|e| Refusal::Failed(format!("malformed request: {e}")))?;
        if envelope.version > MESSAGE_VERSION {
            let reason = format!("message version {}, this node reads {MESSAGE_VERSION}", envelope.version);
            return Err(Refusal::Failed(reason));
        }
        if envelope.cluster != self.node.identity().cluster {
            return Err(Refusal::OtherCluster(self.node.identity().cluster));
        }
        let supported = envelope.format.map_or(FormatVersion::V1, FormatVersion);
        check_format(supported, self.node.required_format()).map_err(Refusal::Refused)?;
        if !may_change && !matches!(envelope.request, Request::Hello | Request::State { .. }) {
            return Err(Refusal::Refused(
                "the role of this certificate may only read the cluster's state".to_owned(),
            ));
        }
        self.node.clone().answer(envelope.request).await
    }
}

struct Call<const IS_ALERTING: bool> {
    service: NodeService<IS_ALERTING>,
    uri: http::Uri,
}

type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

impl<const IS_ALERTING: bool> UnaryService<Bytes> for Call<IS_ALERTING> {
    type Response = Frame;
    type Future = BoxFuture<Result<tonic::Response<Frame>, Status>>;

    fn call(&mut self, request: tonic::Request<Bytes>) -> Self::Future {
        let (service, uri) = (self.service.clone(), self.uri.clone());
        let (_, caller, body) = request.into_parts();
        Box::pin(async move {
            if IS_ALERTING {
                let reply = match uri.path() {
                    REPAIR_PATH => service.node.answer_repair(body).await,
                    clock::PATH => service.node.answer_clocks(&body),
                    links::PATH => service.exchange_links(&body),
                    COMMIT_PATH if (service.may)(&caller, Privilege::Commit) => {
                        service.node.answer_commit(body).await
                    }
                    COMMIT_PATH => Err("only the ingester role may commit a flush".to_owned()),
                    _ => service.node.answer_alerting(body, &(service.key_prefixes)(&caller)).await,
                };
                return Ok(tonic::Response::new(Frame::whole(reply.map_err(Status::aborted)?)));
            }
            let answer = service.answer(&body, (service.may)(&caller, Privilege::Change)).await;
            let body = serde_json::to_vec(&answer).map_err(|e| Status::internal(e.to_string()))?;
            let mut response = tonic::Response::new(Frame::whole(body.into()));
            // Every process gets the whole state whenever one renews its lease.
            if !matches!(answer, Ok(Reply::State(_))) {
                response.disable_compression();
            }
            Ok(response)
        })
    }
}

impl<B, const IS_ALERTING: bool> Service<http::Request<B>> for NodeService<IS_ALERTING>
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
        let service = self.clone();
        Box::pin(async move {
            let max = Some(MESSAGE_BYTES_MAX);
            let mut grpc = Grpc::new(FrameCodec).apply_max_message_size_config(max, max);
            if !IS_ALERTING {
                grpc = grpc.send_compressed(CompressionEncoding::Gzip);
            }
            Ok(grpc.unary(Call { service, uri: request.uri().clone() }, request).await)
        })
    }
}

impl<const IS_ALERTING: bool> NamedService for NodeService<IS_ALERTING> {
    const NAME: &'static str = if IS_ALERTING { "sextant.v1.AlertingState" } else { "sextant.v1.Cluster" };
}
