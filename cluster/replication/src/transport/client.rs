//! The transport's client: one lazily connected channel per address, shared by all groups.

use std::{
    collections::HashMap,
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use http::uri::PathAndQuery;
use parking_lot::Mutex;
use sextant_grpc::{Ending, Link, Share, SharePermit};
use sextant_model::{Backoff, with_causes};
use sextant_runtime::memory::{self, MemoryPool, MemoryUse};
use tonic::{
    Code, Status,
    client::Grpc,
    metadata::MetadataMap,
    transport::{Channel, Endpoint},
};

use crate::{
    ClusterId, GroupId, Member, Network, NoAnswer, NodeId, Reply, Request,
    transport::{
        CONNECTION_WINDOW_BYTES, LINK_BYTES_MAX, LINK_OFFER, LINK_PATH, MESSAGE_BYTES_MAX,
        STREAM_WINDOW_BYTES,
        codec::{self, Address},
        frame::{Frame, FrameCodec},
    },
};

/// Creates the channel to a member. It must connect lazily, because it runs on the request path, although under no
/// lock. It is called again after a connection failure, to resolve names and reload certificates.
pub type Connect = Arc<dyn Fn(&Member) -> Result<Channel, String> + Send + Sync>;

/// Settings of [`GrpcNetwork`].
#[derive(Clone)]
pub struct GrpcNetworkOptions {
    /// The cluster id. Nodes of other clusters reject our requests.
    pub cluster: ClusterId,
    /// This node.
    pub node: NodeId,
    /// Creates channels. Default: [`plain_connect`].
    pub connect: Connect,
    /// Timeout for requests other than checkpoints. Default 30 s. Openraft gives up earlier, but a large append request
    /// keeps running, and this ends it if the peer hangs.
    pub request_timeout: Duration,
    /// Timeout for sending and installing a checkpoint. Default 120 s.
    pub checkpoint_timeout: Duration,
    /// Minimum and maximum backoff between connection attempts. Default 20 ms to 250 ms, which is below the election
    /// timeout, so that a returning member hears from its leader before it starts an election.
    pub reconnect_pause: (Duration, Duration),
    /// Maximum message size in bytes. Default 160 MiB.
    pub message_bytes_max: usize,
}

impl GrpcNetworkOptions {
    /// The defaults.
    pub fn new(cluster: ClusterId, node: NodeId) -> Self {
        Self {
            cluster,
            node,
            connect: plain_connect(),
            request_timeout: Duration::from_secs(30),
            checkpoint_timeout: Duration::from_secs(120),
            reconnect_pause: (Duration::from_millis(20), Duration::from_millis(250)),
            message_bytes_max: MESSAGE_BYTES_MAX,
        }
    }
}

impl fmt::Debug for GrpcNetworkOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GrpcNetworkOptions")
            .field("cluster", &self.cluster)
            .field("node", &self.node)
            .field("request_timeout", &self.request_timeout)
            .field("reconnect_pause", &self.reconnect_pause)
            .finish_non_exhaustive()
    }
}

/// An endpoint with the transport's settings: keepalive (detects a partitioned peer within 10 s), a 2 s connect
/// timeout, no Nagle delay, and windows that fit a whole request. `scheme` is `http` or `https`. The caller adds TLS
/// and connects lazily.
pub fn endpoint(scheme: &str, member: &Member) -> Result<Endpoint, String> {
    let uri = format!("{scheme}://{}", member.address);
    let endpoint = Endpoint::from_shared(uri).map_err(|e| format!("address {:?}: {e}", member.address))?;
    Ok(endpoint
        .connect_timeout(Duration::from_secs(2))
        .tcp_nodelay(true)
        .tcp_keepalive(Some(Duration::from_secs(10)))
        .http2_keep_alive_interval(Duration::from_secs(5))
        .keep_alive_timeout(Duration::from_secs(5))
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES))
}

/// Connects without TLS.
pub fn plain_connect() -> Connect {
    Arc::new(|member| Ok(endpoint("http", member)?.connect_lazy()))
}

/// The connection state of one address.
#[derive(Default)]
struct Line {
    channel: Option<Channel>,
    /// The link on that channel, once the node has offered one.
    link: Option<Arc<Link<Frame>>>,
    /// Failures since the last response.
    failures: u32,
    /// The end of the backoff. Requests fail immediately until then.
    not_before: Option<Instant>,
    last_error: String,
    /// The part of the send buffers that this address may use.
    quota: Option<Share>,
}

/// [`Network`] over gRPC. Clones share their connections.
#[derive(Clone)]
pub struct GrpcNetwork {
    inner: Arc<Inner>,
}

struct Inner {
    options: GrpcNetworkOptions,
    /// Keyed by address. Bounded by the addresses that members have had since startup.
    lines: Mutex<HashMap<String, Line>>,
    memory: Share,
}

impl GrpcNetwork {
    /// Creates a client, without connecting.
    pub fn new(options: GrpcNetworkOptions) -> Self {
        Self::with_pool(options, memory::pool(MemoryUse::Ingest))
    }

    fn with_pool(options: GrpcNetworkOptions, pool: &Arc<MemoryPool>) -> Self {
        Self { inner: Arc::new(Inner { options, lines: Mutex::default(), memory: Share::new(pool, 2) }) }
    }

    /// Waits for room in the send buffers. One address gets at most half of them, so that a frozen peer does not block the others.
    async fn reserve(&self, address: &str, bytes: usize) -> [SharePermit; 2] {
        let all = &self.inner.memory;
        let half = || Share::new(&MemoryPool::new(MemoryUse::Ingest, all.capacity()), 4);
        let quota = self
            .inner
            .lines
            .lock()
            .entry(address.to_owned())
            .or_default()
            .quota
            .get_or_insert_with(half)
            .clone();
        [quota.reserve(bytes).await, all.reserve(bytes.min(quota.capacity())).await]
    }

    fn channel(&self, member: &Member) -> Result<(Channel, Option<Arc<Link<Frame>>>), NoAnswer> {
        let unreachable = |reason: String| NoAnswer::Unreachable(reason);
        if member.address.is_empty() {
            return Err(unreachable("the member has no address".to_owned()));
        }
        {
            let mut lines = self.inner.lines.lock();
            let line = lines.entry(member.address.clone()).or_default();
            if line.not_before.is_some_and(|at| Instant::now() < at) {
                let Line { failures, last_error, .. } = line;
                return Err(unreachable(format!("{last_error} ({failures} failures, backing off)")));
            }
            line.link.take_if(|link| !link.is_open());
            if let Some(channel) = &line.channel {
                return Ok((channel.clone(), line.link.clone()));
            }
        }
        let made = (self.inner.options.connect)(member);
        if let Err(reason) = &made {
            self.failed(&member.address, reason);
        }
        let channel = made.map_err(unreachable)?;
        let mut lines = self.inner.lines.lock();
        let line = lines.entry(member.address.clone()).or_default();
        Ok((line.channel.get_or_insert(channel).clone(), line.link.clone()))
    }

    /// Opens a link for later small requests.
    fn link(&self, address: &str) {
        if let Some(line) = self.inner.lines.lock().get_mut(address)
            && let (Some(channel), None) = (&line.channel, &line.link)
        {
            line.link = Some(Link::open(channel.clone(), LINK_PATH, MetadataMap::new(), FrameCodec));
        }
    }

    fn failed(&self, address: &str, reason: &str) {
        let (min, max) = self.inner.options.reconnect_pause;
        let mut lines = self.inner.lines.lock();
        let line = lines.entry(address.to_owned()).or_default();
        // Requests on the same connection fail together, and count as one failure.
        if line.not_before.is_some_and(|at| Instant::now() < at) {
            return;
        }
        (line.channel, line.link) = (None, None);
        line.failures = line.failures.saturating_add(1);
        let pause = Backoff::new(min, max).delay(line.failures - 1);
        line.not_before = Some(Instant::now() + pause);
        reason.clone_into(&mut line.last_error);
    }

    fn answered(&self, address: &str) {
        if let Some(line) = self.inner.lines.lock().get_mut(address) {
            line.failures = 0;
            line.not_before = None;
        }
    }
}

fn path(request: &Request) -> PathAndQuery {
    PathAndQuery::from_static(match request {
        Request::Append(_) => "/sextant.replication.v1.Raft/Append",
        Request::Ballot(_) => "/sextant.replication.v1.Raft/Ballot",
        Request::Checkpoint(_) => "/sextant.replication.v1.Raft/Checkpoint",
        Request::HandOver(_) => "/sextant.replication.v1.Raft/HandOver",
        Request::ReadIndex => "/sextant.replication.v1.Raft/ReadIndex",
    })
}

#[async_trait]
impl Network for GrpcNetwork {
    async fn send(
        &self,
        group: GroupId,
        to: NodeId,
        member: &Member,
        request: Request,
    ) -> Result<Reply, NoAnswer> {
        let options = &self.inner.options;
        let (channel, link) = self.channel(member)?;
        let address = Address { cluster: options.cluster, from: options.node, to, group };
        let frame = codec::encode_request(&address, &request);
        let (bytes, max) = (frame.bytes(), options.message_bytes_max);
        if bytes > max {
            return Err(NoAnswer::Refused(format!("a message of {bytes} bytes is over the limit of {max}")));
        }
        let timeout = match request {
            Request::Checkpoint(_) => options.checkpoint_timeout,
            _ => options.request_timeout,
        };
        let path = path(&request);
        // The frame holds the payloads, so the request's references to them are not needed while it is in flight.
        drop(request);
        let call = async {
            if let Some(link) = link.filter(|_| bytes <= LINK_BYTES_MAX) {
                return link.call(|number| frame.numbered(number)).await;
            }
            let is_large = bytes > LINK_BYTES_MAX;
            let _memory = if is_large { Some(self.reserve(&member.address, bytes).await) } else { None };
            let mut grpc =
                Grpc::new(Ending(channel)).max_decoding_message_size(max).max_encoding_message_size(max);
            grpc.ready().await.map_err(|e| Status::unavailable(e.to_string()))?;
            let response = grpc.unary(tonic::Request::new(frame), path, FrameCodec).await?;
            if response.metadata().contains_key(LINK_OFFER) {
                self.link(&member.address);
            }
            Ok(response.into_inner())
        };
        let answer = tokio::time::timeout(timeout, call).await;
        let answer = answer.map_err(|_| NoAnswer::Unreachable(format!("timed out after {timeout:?}")))?;
        match answer {
            Ok(reply) => {
                self.answered(&member.address);
                let reply = codec::decode_reply(&reply);
                reply.map_err(|bad| NoAnswer::Unreachable(format!("bad reply: {bad}")))?
            }
            Err(status) if matches!(status.code(), Code::InvalidArgument | Code::Unimplemented) => {
                self.answered(&member.address);
                Err(NoAnswer::Refused(status.message().to_owned()))
            }
            Err(status) => {
                let reason = with_causes(status.message(), &status);
                if matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Internal) {
                    self.failed(&member.address, &reason);
                }
                Err(NoAnswer::Unreachable(format!("{}: {reason}", member.address)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_frozen_peer_holds_half_of_the_send_buffers_at_most() {
        let pool = MemoryPool::new(MemoryUse::Ingest, 32 << 20);
        let network = GrpcNetwork::with_pool(GrpcNetworkOptions::new(ClusterId(1), NodeId(1)), &pool);
        let reserve = |peer, mib: usize| network.reserve(peer, mib << 20).now_or_never();
        let frozen = reserve("frozen", 40).expect("an entry of any size can be sent");
        assert!(reserve("frozen", 1).is_none());
        let _healthy = reserve("healthy", 4).unwrap();
        assert_eq!(pool.used(), 8 << 20);
        assert!(reserve("third", 1).is_none());
        drop(frozen);
        assert!(reserve("third", 1).is_some());
    }
}
