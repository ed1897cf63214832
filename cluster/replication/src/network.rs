//! The network interface between members of a group. It is independent of gRPC; whoever opens a group supplies the
//! transport.
//!
//! Openraft 0.9 keeps one append request in flight per follower, with a timeout of one heartbeat interval. A large
//! request on a slow link would time out and restart forever, so [`Peer`] keeps it running. The next attempt, which
//! starts at the same entry, waits for the response to the one in flight.
//!
//! After each commit, openraft immediately notifies every follower in a separate message, which delays the next
//! entries. Under write load, those entries carry the same commit index a moment later. [`Peer`] therefore delays
//! commit notifications by [`NEWS_PAUSE`], which saves half of all messages. If nothing reads a follower's state, it
//! gets none, and learns of a commit from later entries or a heartbeat. [`Pace`] decides which followers are sent entries
//! immediately.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use openraft::{
    AnyError, Snapshot,
    error::{Fatal, NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory},
    raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse},
};
use tokio::{task::JoinHandle, time::Instant};

use crate::{
    GroupId, Member, NodeId,
    pace::{self, Pace},
    store::entry_bytes,
    types::{LogId, TypeConfig, Vote},
};

/// Raft's AppendEntries request, sent by the leader.
pub type AppendRequest = AppendEntriesRequest<TypeConfig>;
/// The response to an [`AppendRequest`].
pub type AppendReply = AppendEntriesResponse<NodeId>;
/// The response to a [`BallotRequest`].
pub type BallotReply = VoteResponse<NodeId>;

/// Raft's request for a vote.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BallotRequest {
    /// The candidate's vote request.
    pub request: VoteRequest<NodeId>,
    /// Whether this is a leadership transfer, so that the voter need not wait for the leader's lease to expire.
    pub hand_over: bool,
}

/// The leader's checkpoint, for a member that needs purged entries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckpointRequest {
    /// The leader's vote.
    pub vote: Vote,
    /// The content of a checkpoint file.
    pub file: Bytes,
}

/// The leader's request that a follower start an election immediately.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandOverRequest {
    /// The leader's vote.
    pub vote: Vote,
    /// The leader's last entry, which the follower must have.
    pub last: Option<LogId>,
}

/// A request from one member to another.
#[derive(Debug, Clone)]
pub enum Request {
    /// Entries, or a heartbeat.
    Append(AppendRequest),
    /// A candidate's request for a vote.
    Ballot(BallotRequest),
    /// A checkpoint to install.
    Checkpoint(CheckpointRequest),
    /// A request to become the leader.
    HandOver(HandOverRequest),
    /// A request for the index that must be applied before a linearizable read.
    ReadIndex,
}

/// The response to the [`Request`] of the same name.
#[derive(Debug, PartialEq, Eq)]
pub enum Reply {
    /// Whether the entries were accepted.
    Append(AppendReply),
    /// Whether the vote was granted.
    Ballot(BallotReply),
    /// The member's vote. If it equals the sender's, the checkpoint is durable and installed.
    Checkpoint(Vote),
    /// The follower has started an election. Its later requests show whether it won.
    HandOver,
    /// A Raft index.
    ReadIndex(u64),
}

/// A request failed. Unless it was rejected, it is unknown whether the peer acted on it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoAnswer {
    /// The request was not sent, was lost, or timed out.
    #[error("no response: {0}")]
    Unreachable(String),
    /// The node is reachable, but does not have the group open.
    #[error("group {0} is not open on that node")]
    NoGroup(GroupId),
    /// The address belongs to a node of another cluster.
    #[error("that address belongs to cluster {theirs}, this is cluster {ours}")]
    OtherCluster {
        /// The sender's cluster.
        ours: ClusterId,
        /// The receiver's cluster.
        theirs: ClusterId,
    },
    /// The address belongs to another node of the cluster.
    #[error("expected node {asked}, but that address belongs to node {found}")]
    OtherNode {
        /// The intended recipient.
        asked: NodeId,
        /// The actual recipient.
        found: NodeId,
    },
    /// The node does not lead the group.
    #[error("that node does not lead the group; the leader is {0:?}")]
    NotLeader(Option<NodeId>),
    /// The node rejected the request: its group has stopped, its disk is full, or the request is malformed.
    #[error("refused: {0}")]
    Refused(String),
}

/// The identity of a deployment. Nodes of different clusters never communicate, regardless of their addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub struct ClusterId(pub u128);

impl std::fmt::Display for ClusterId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl serde::Serialize for ClusterId {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> serde::Deserialize<'de> for ClusterId {
    /// Parses the hexadecimal form that [`std::fmt::Display`] writes.
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = std::borrow::Cow::<'de, str>::deserialize(deserializer)?;
        u128::from_str_radix(&text, 16).map(Self).map_err(serde::de::Error::custom)
    }
}

/// Delivers requests to the [`Handler`] of other members.
///
/// Requests may be lost, duplicated or reordered, which Raft tolerates. Dropping the future abandons the request.
#[async_trait]
pub trait Network: Send + Sync + 'static {
    /// Sends one request and waits for the response.
    async fn send(
        &self,
        group: GroupId,
        to: NodeId,
        member: &Member,
        request: Request,
    ) -> Result<Reply, NoAnswer>;
}

/// Handles requests from other members. Implemented by [`crate::Group`].
#[async_trait]
pub trait Handler: Send + Sync + 'static {
    /// Handles one request.
    async fn handle(&self, request: Request) -> Result<Reply, NoAnswer>;
}

/// A network that reaches no one, for single-member groups.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoNetwork;

#[async_trait]
impl Network for NoNetwork {
    async fn send(&self, _: GroupId, to: NodeId, _: &Member, _: Request) -> Result<Reply, NoAnswer> {
        Err(NoAnswer::Unreachable(format!("no network to node {to}")))
    }
}

/// Adapts a group's network to openraft's interface.
#[derive(Clone)]
pub(crate) struct GroupNetwork {
    pub(crate) group: GroupId,
    pub(crate) network: Arc<dyn Network>,
    /// The term in which this node was told to start an election, or 0.
    pub(crate) hand_over_term: Arc<AtomicU64>,
    pub(crate) retry_pause_max: Duration,
    pub(crate) pace: Arc<Pace>,
    pub(crate) notifies_commits: bool,
}

/// The connection to one member.
pub(crate) struct Peer {
    to: NodeId,
    member: Member,
    network: GroupNetwork,
    under_way: Option<UnderWay>,
    told: Option<Told>,
    news: Option<News>,
    /// When a request last had the commit index.
    commit_sent: Instant,
}

/// The vote and commit index last sent to the member. Cleared when a request fails.
struct Told {
    vote: Vote,
    commit: Option<LogId>,
}

/// A delayed commit notification. Cancelled if entries are sent first, because they carry the commit index too.
struct News(JoinHandle<()>);

impl Drop for News {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// An append request that is still in flight after openraft stopped waiting for it.
struct UnderWay {
    vote: Vote,
    prev: Option<LogId>,
    last: Option<LogId>,
    answer: JoinHandle<Result<Reply, NoAnswer>>,
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        self.answer.abort();
    }
}

type Failed = RPCError<NodeId, Member, RaftError<NodeId>>;

/// How long a commit notification waits for entries to piggyback on.
const NEWS_PAUSE: Duration = Duration::from_millis(10);

/// Small requests tell a follower whose state is not read of commits only this often. Applying their entries together saves a wakeup
/// and cold caches for each.
const APPLY_PAUSE: Duration = Duration::from_millis(50);
const SMALL_BYTES: usize = 64 << 10;

/// The initial backoff after a member was unreachable.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(20);

impl RaftNetworkFactory<TypeConfig> for GroupNetwork {
    type Network = Peer;

    async fn new_client(&mut self, target: NodeId, node: &Member) -> Peer {
        Peer {
            to: target,
            member: node.clone(),
            network: self.clone(),
            under_way: None,
            told: None,
            news: None,
            commit_sent: Instant::now(),
        }
    }
}

fn failed(error: &NoAnswer) -> Failed {
    RPCError::Unreachable(Unreachable::new(error))
}

fn unexpected() -> Failed {
    RPCError::Network(NetworkError::new(&AnyError::error("response type does not match the request")))
}

impl Peer {
    async fn send(&self, request: Request) -> Result<Reply, NoAnswer> {
        let network = &self.network;
        network.network.send(network.group, self.to, &self.member, request).await
    }

    /// Sends a request without entries after a delay, and ignores the response.
    fn tell_later(&self, request: AppendRequest) -> News {
        let GroupNetwork { group, network, .. } = self.network.clone();
        let (to, member) = (self.to, self.member.clone());
        News(tokio::spawn(async move {
            tokio::time::sleep(NEWS_PAUSE).await;
            // If this fails, the next heartbeat carries the commit index.
            let _ = network.send(group, to, &member, Request::Append(request)).await;
        }))
    }

    #[expect(clippy::result_large_err, reason = "openraft takes this error unboxed")]
    async fn append(&mut self, rpc: AppendRequest) -> Result<AppendReply, Failed> {
        let last = rpc.entries.last().map(|e| e.log_id);
        if last.is_none() {
            return match self.send(Request::Append(rpc)).await.map_err(|e| failed(&e))? {
                Reply::Append(reply) => Ok(reply),
                _ => Err(unexpected()),
            };
        }
        // Reuse the request in flight even if the new one has more entries. Otherwise it would restart from the
        // beginning.
        let taken_up = self
            .under_way
            .as_ref()
            .is_some_and(|u| u.vote == rpc.vote && u.prev == rpc.prev_log_id && u.last <= last);
        if taken_up {
            // Send a heartbeat, so that the follower does not presume the leader dead in the meantime.
            let heartbeat = AppendRequest {
                vote: rpc.vote,
                prev_log_id: rpc.prev_log_id,
                entries: Vec::new(),
                leader_commit: rpc.leader_commit,
            };
            drop(self.spawn(heartbeat));
        } else {
            let (vote, prev) = (rpc.vote, rpc.prev_log_id);
            self.under_way = Some(UnderWay { vote, prev, last, answer: self.spawn(rpc) });
        }
        let Some(under_way) = &mut self.under_way else { return Err(unexpected()) };
        let answer = (&mut under_way.answer).await;
        let sent_up_to = under_way.last;
        self.under_way = None;
        let answer = answer.unwrap_or_else(|e| Err(NoAnswer::Unreachable(e.to_string())));
        match answer.map_err(|e| failed(&e))? {
            Reply::Append(AppendReply::Success) if sent_up_to < last => {
                Ok(AppendReply::PartialSuccess(sent_up_to))
            }
            Reply::Append(reply) => Ok(reply),
            _ => Err(unexpected()),
        }
    }

    fn spawn(&self, request: AppendRequest) -> JoinHandle<Result<Reply, NoAnswer>> {
        let GroupNetwork { group, network, .. } = self.network.clone();
        let (to, member) = (self.to, self.member.clone());
        tokio::spawn(async move { network.send(group, to, &member, Request::Append(request)).await })
    }
}

impl RaftNetwork<TypeConfig> for Peer {
    async fn append_entries(&mut self, mut rpc: AppendRequest, _: RPCOption) -> Result<AppendReply, Failed> {
        let (vote, commit) = (rpc.vote, rpc.leader_commit);
        if rpc.entries.is_empty()
            && let Some(told) = self.told.as_mut().filter(|t| t.vote == vote && t.commit < commit)
        {
            told.commit = commit;
            self.news = self.network.notifies_commits.then(|| self.tell_later(rpc));
            return Ok(AppendReply::Success);
        }
        let (entries, bytes) = (rpc.entries.len(), rpc.entries.iter().map(entry_bytes).sum::<usize>());
        if entries > 0 {
            self.network.pace.begin(self.to, pace::is_behind(entries, bytes)).await;
        }
        if entries > 0
            && bytes < SMALL_BYTES
            && !self.network.notifies_commits
            && self.commit_sent.elapsed() < APPLY_PAUSE
        {
            rpc.leader_commit = None;
        } else {
            self.commit_sent = Instant::now();
        }
        (self.told, self.news) = (None, None);
        let answer = self.append(rpc).await;
        let is_taken = matches!(answer, Ok(AppendReply::Success | AppendReply::PartialSuccess(_)));
        if entries > 0 {
            self.network.pace.end(self.to, is_taken);
        }
        self.told = is_taken.then_some(Told { vote, commit });
        answer
    }

    async fn vote(
        &mut self,
        request: VoteRequest<NodeId>,
        _: RPCOption,
    ) -> Result<VoteResponse<NodeId>, Failed> {
        let hand_over = self.network.hand_over_term.load(Ordering::Acquire) == request.vote.leader_id.term;
        let ballot = BallotRequest { request, hand_over };
        match self.send(Request::Ballot(ballot)).await.map_err(|e| failed(&e))? {
            Reply::Ballot(reply) => Ok(reply),
            _ => Err(unexpected()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<NodeId>, StreamingError<TypeConfig, Fatal<NodeId>>> {
        let request = Request::Checkpoint(CheckpointRequest { vote, file: *snapshot.snapshot });
        let unreachable = |e: &NoAnswer| StreamingError::Unreachable(Unreachable::new(e));
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            answer = self.send(request) => match answer.map_err(|e| unreachable(&e))? {
                Reply::Checkpoint(vote) => Ok(SnapshotResponse::new(vote)),
                _ => Err(unreachable(&NoAnswer::Refused("unexpected response to a checkpoint".to_owned()))),
            },
        }
    }

    /// The backoff is capped at one heartbeat interval, so that a returning member hears from its leader before it
    /// starts an election.
    fn backoff(&self) -> Backoff {
        let mut backoff = sextant_model::Backoff::new(RETRY_PAUSE_MIN, self.network.retry_pause_max);
        Backoff::new(std::iter::repeat_with(move || backoff.next_delay()))
    }
}
