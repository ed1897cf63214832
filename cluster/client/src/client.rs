//! Sends cluster requests to one node, or to whichever of several is the leader.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use http::uri::PathAndQuery;
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use sextant_grpc::{Connect, Frame, FrameCodec};
use sextant_model::with_causes;
use sextant_proto::FormatVersion;
use sextant_replication::{ClusterId, GroupId, metadata};
use tonic::{client::Grpc, codec::CompressionEncoding, transport::Channel};

use crate::{
    clock,
    message::{Answer, Envelope, MESSAGE_VERSION, REPAIR_PATH, Refusal, RepairRequest, Reply, Request},
    survey::NodeReport,
};

pub const PATH: &str = "/sextant.v1.Cluster/Call";
pub const COMMIT_PATH: &str = "/sextant.v1.AlertingState/Commit";

const PROPOSE_ATTEMPT: Duration = Duration::from_secs(5);
const PROPOSE_PAUSE: Duration = Duration::from_millis(100);

/// Why a call failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The node was unreachable or timed out. It may have acted on the request.
    #[error("{address}: {reason}")]
    NoAnswer {
        /// The node's address.
        address: String,
        /// What happened.
        reason: String,
    },
    /// The node rejected the request.
    #[error("{address}: {refusal}")]
    Refused {
        /// The node's address.
        address: String,
        /// The reason.
        refusal: Refusal,
    },
    /// There is no known node to call.
    #[error("no ingester is known (cluster.peers)")]
    Nobody,
}

/// A client for the cluster service. Clones share connections.
#[derive(Clone)]
pub struct ClusterClient {
    inner: Arc<Inner>,
}

struct Inner {
    cluster: ClusterId,
    connect: Connect,
    /// Keyed by address. A failed channel is recreated.
    channels: Mutex<HashMap<String, Channel>>,
    /// The addresses that have responded since their last failure.
    in_touch: Mutex<HashSet<String>>,
    /// The address at which each group last acted on a request.
    leaders: Mutex<HashMap<GroupId, String>>,
}

impl ClusterClient {
    /// Creates a client for one cluster.
    pub fn new(cluster: ClusterId, connect: Connect) -> Self {
        Self {
            inner: Arc::new(Inner {
                cluster,
                connect,
                channels: Mutex::default(),
                in_touch: Mutex::default(),
                leaders: Mutex::default(),
            }),
        }
    }

    /// The cluster.
    pub fn cluster(&self) -> ClusterId {
        self.inner.cluster
    }

    /// What creates its channels.
    pub fn connect(&self) -> Connect {
        self.inner.connect.clone()
    }

    fn channel(&self, address: &str) -> Result<Channel, String> {
        if let Some(channel) = self.inner.channels.lock().get(address) {
            return Ok(channel.clone());
        }
        let channel = (self.inner.connect)(address)?;
        self.inner.channels.lock().insert(address.to_owned(), channel.clone());
        Ok(channel)
    }

    /// Sends a request to one node.
    pub async fn call(&self, address: &str, request: Request, within: Duration) -> Result<Reply, CallError> {
        let malformed =
            |e: serde_json::Error| CallError::NoAnswer { address: address.to_owned(), reason: e.to_string() };
        let format = Some(FormatVersion::CURRENT.0);
        let envelope = Envelope { version: MESSAGE_VERSION, cluster: self.inner.cluster, format, request };
        let body = serde_json::to_vec(&envelope).map_err(malformed)?;
        let answer = self.send(address, PATH, body.into(), within).await?;
        let answer: Answer = serde_json::from_slice(&answer).map_err(malformed)?;
        answer.map_err(|refusal| CallError::Refused { address: address.to_owned(), refusal })
    }

    /// Asks an ingester for its report, or for a step of a recovery.
    pub async fn repair(
        &self,
        address: &str,
        request: &RepairRequest,
        within: Duration,
    ) -> Result<NodeReport, CallError> {
        self.send_json(address, REPAIR_PATH, request, within).await
    }

    /// Has an ingester commit a flush, and returns whether it did.
    pub async fn commit(
        &self,
        address: &str,
        flush: &(impl Serialize + Sync),
        within: Duration,
    ) -> Result<bool, CallError> {
        self.send_json(address, COMMIT_PATH, flush, within).await
    }

    async fn send_json<T: DeserializeOwned>(
        &self,
        address: &str,
        path: &'static str,
        request: &(impl Serialize + Sync),
        within: Duration,
    ) -> Result<T, CallError> {
        let malformed =
            |e: serde_json::Error| CallError::NoAnswer { address: address.to_owned(), reason: e.to_string() };
        let body = serde_json::to_vec(&(self.inner.cluster, request)).map_err(malformed)?;
        serde_json::from_slice(&self.send(address, path, body.into(), within).await?).map_err(malformed)
    }

    pub(crate) fn leaders(&self) -> &Mutex<HashMap<GroupId, String>> {
        &self.inner.leaders
    }

    /// Makes one gRPC call.
    pub async fn send(
        &self,
        address: &str,
        path: &'static str,
        body: Bytes,
        within: Duration,
    ) -> Result<Bytes, CallError> {
        let call = async {
            // Clocks come first, so that a process with a wrong one gets no state, lease or shard to act on.
            let is_first = clock::is_kept() && !self.inner.in_touch.lock().contains(address);
            if is_first {
                let _ = Box::pin(self.exchange_clocks(address)).await;
            }
            let answer = self.unary(address, path, body).await?;
            if is_first {
                self.inner.in_touch.lock().insert(address.to_owned());
            }
            Ok(answer)
        };
        self.within(address, within, Box::pin(call)).await
    }

    pub(crate) async fn within<T>(
        &self,
        address: &str,
        limit: Duration,
        call: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        let answer = tokio::time::timeout(limit, call).await;
        answer.unwrap_or_else(|_| Err(self.no_answer(address, format!("timed out after {limit:?}"))))
    }

    pub(crate) async fn unary(
        &self,
        address: &str,
        path: &'static str,
        body: Bytes,
    ) -> Result<Bytes, CallError> {
        let no_answer = |reason: String| self.no_answer(address, reason);
        let mut grpc = Grpc::new(self.channel(address).map_err(no_answer)?)
            .accept_compressed(CompressionEncoding::Gzip)
            .max_decoding_message_size(sextant_grpc::MESSAGE_BYTES_MAX);
        grpc.ready().await.map_err(|e| no_answer(with_causes(&e.to_string(), &e)))?;
        let request = tonic::Request::new(Frame::whole(body));
        match grpc.unary(request, PathAndQuery::from_static(path), FrameCodec).await {
            Ok(answer) => Ok(answer.into_inner()),
            Err(status) if status.code() == tonic::Code::Aborted => {
                let refusal = Refusal::Failed(status.message().to_owned());
                Err(CallError::Refused { address: address.to_owned(), refusal })
            }
            Err(status) => Err(no_answer(with_causes(status.message(), &status))),
        }
    }

    /// Also drops the connection.
    fn no_answer(&self, address: &str, reason: String) -> CallError {
        self.inner.channels.lock().remove(address);
        self.inner.in_touch.lock().remove(address);
        CallError::NoAnswer { address: address.to_owned(), reason }
    }

    /// Finds the metadata leader among `addresses` and has it apply a command. Retries if the outcome is unknown, which
    /// is safe for all commands.
    pub async fn propose(
        &self,
        addresses: &[String],
        command: &metadata::Command,
        within: Duration,
    ) -> Result<u64, CallError> {
        let deadline = tokio::time::Instant::now() + within;
        let (request, mut known) = (Request::Propose(command.clone()), None);
        loop {
            let until = deadline.min(tokio::time::Instant::now() + PROPOSE_ATTEMPT);
            let error = match self.at_leader(metadata::METADATA_GROUP, addresses, &request, until).await {
                Ok(Reply::Proposed(result)) => return Ok(result),
                Ok(other) => CallError::NoAnswer {
                    address: "the metadata leader".to_owned(),
                    reason: format!("unexpected response: {other:?}"),
                },
                Err(e @ CallError::Refused { refusal: Refusal::Refused(_), .. }) => return Err(e),
                Err(error) => error,
            };
            // The last attempt may have had too little time to learn the cause.
            if tokio::time::Instant::now() + PROPOSE_PAUSE >= deadline {
                return Err(known.unwrap_or(error));
            }
            known = Some(error);
            tokio::time::sleep(PROPOSE_PAUSE).await;
        }
    }
}
