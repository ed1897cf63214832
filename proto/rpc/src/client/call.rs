//! One call: retries at the shard's leader until an attempt succeeds or the deadline passes.

use std::{sync::atomic::Ordering, time::Duration};

use bytes::Bytes;
use http::uri::PathAndQuery;
use rand::RngExt as _;
use sextant_grpc::{Ending, Frame, FrameCodec, Link, MESSAGE_BYTES_MAX};
use sextant_model::{Backoff, with_causes};
use sextant_proto::FormatVersion;
use sextant_runtime::memory::{self, MemoryUse};
use sextant_shard::{Leader, LocalError, PlacementView, Replica, ShardError, ShardId, out_of_memory};
use tokio::time::Instant;
use tonic::{Code, Status, client::Grpc, metadata::MetadataMap, transport::Channel};

use super::{RemoteShards, ShardState, answers::Answer, channels::Line};
use crate::{
    ACTIVE_FORMAT_HEADER, CHUNKS_HEADER, FORMAT_HEADER, Method, append_link,
    metrics::add,
    wire::{
        self, Malformed,
        refusal::{Refused, decode_refused},
        series::NotTaken,
    },
};

/// Consecutive redirects followed without backoff. Nodes with stale views may redirect in a loop.
const REDIRECTS_MAX: u32 = 2;

/// Why an attempt failed.
enum Failed {
    /// Final, and returned to the caller.
    Final(ShardError),
    /// The node is not the leader. It may have named the leader.
    NotLeader(Option<Leader>, u64),
    /// No response yet, and another node has become the leader.
    Replaced(Leader),
    /// No response, or a retryable error.
    Again(String),
    /// No response before the call's deadline.
    Late(Duration),
}

impl From<LocalError> for Failed {
    fn from(e: LocalError) -> Self {
        match e {
            LocalError::NotLeader { leader, term } => Self::NotLeader(leader, term),
            LocalError::NotHere | LocalError::Shard(ShardError::Unavailable(_)) => Self::Again(e.to_string()),
            LocalError::Shard(e) => Self::Final(e),
        }
    }
}

impl From<Malformed> for Failed {
    fn from(e: Malformed) -> Self {
        Self::Again(format!("cannot decode the response: {e}"))
    }
}

fn describe(status: &Status) -> String {
    match with_causes(status.message(), status) {
        text if text.is_empty() => status.code().to_string(),
        text => text,
    }
}

/// Classifies a status, and returns whether the connection is at fault.
fn failed(status: &Status) -> (Failed, bool) {
    match decode_refused(status.details()) {
        Ok(Refused::Local(e)) => return (e.into(), false),
        Ok(Refused::Protocol(text)) => return (Failed::Again(text), false),
        Err(_) => {}
    }
    match status.code() {
        // Tonic's code for a message over the size limit, on either side.
        Code::OutOfRange => (Failed::Final(ShardError::Limit(describe(status))), false),
        // The certificate lacks the role, or this process is too old: a retry cannot succeed.
        Code::PermissionDenied | Code::Unauthenticated => {
            (Failed::Final(ShardError::Unavailable(describe(status))), false)
        }
        Code::Unavailable | Code::Unknown | Code::Internal => (Failed::Again(describe(status)), true),
        _ => (Failed::Again(describe(status)), false),
    }
}

/// The known leader, or else the next replica in round-robin order, avoiding `but`.
fn candidate(
    view: &PlacementView,
    shard: ShardId,
    state: &ShardState,
    but: Option<&Leader>,
) -> Option<Leader> {
    let is_other = |l: &Leader| but.is_none_or(|but| but != l);
    if let Some((leader, _)) = state.leader.lock().clone().filter(|(l, _)| is_other(l)) {
        return Some(leader);
    }
    let placed = view.shards.get(shard.0 as usize)?;
    let leader = |r: &Replica| Leader { node: r.node, address: r.address.clone() };
    if but.is_none()
        && let Some(known) = placed.replicas.iter().find(|r| Some(r.node) == placed.leader)
    {
        return Some(leader(known));
    }
    let n = placed.replicas.len();
    let turn = state.turn.fetch_add(1, Ordering::Relaxed);
    let mut in_turn = (0..n).map(|i| leader(&placed.replicas[turn.wrapping_add(i) % n]));
    in_turn.clone().find(is_other).or_else(|| in_turn.next())
}

/// The retry state of one call.
struct Attempts<'a> {
    shards: &'a RemoteShards,
    method: Method,
    shard: ShardId,
    deadline: Instant,
    timeout: Duration,
    failures: u32,
    redirects: u32,
    /// The last node that did not respond. Redirects to it are ignored, but it is still tried in round-robin order.
    silent: Option<Leader>,
    last: String,
}

impl Attempts<'_> {
    fn give_up(&self) -> ShardError {
        ShardError::Unavailable(format!(
            "shard {} did not respond to {} within {:?}; last error: {}",
            self.shard.0,
            self.method.label(),
            self.timeout,
            self.last
        ))
    }

    /// Backs off before the next attempt, or until the placement changes. Fails if no time is left.
    async fn pause(&mut self) -> Result<(), ShardError> {
        let (min, max) = self.shards.inner.options.pause;
        let pause = Backoff::new(min, max).delay(self.failures);
        let pause = pause.mul_f64(rand::rng().random_range(0.5..1.5));
        self.failures += 1;
        self.redirects = 0;
        if Instant::now() + pause >= self.deadline {
            return Err(self.give_up());
        }
        let mut placement = self.shards.inner.placement.clone();
        placement.mark_unchanged();
        let changed = async {
            if placement.changed().await.is_err() {
                // The sender is gone, so the placement will not change again.
                std::future::pending().await
            }
        };
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = changed => {}
        }
        Ok(())
    }

    /// Handles a failed attempt. Returns a node to try immediately, or `None` for the next one in round-robin order.
    async fn after(
        &mut self,
        state: &ShardState,
        asked: &Leader,
        why: Failed,
    ) -> Result<Option<Leader>, ShardError> {
        let counters = self.shards.inner.metrics.of(self.method);
        let forget = || {
            let mut known = state.leader.lock();
            if known.as_ref().is_some_and(|(l, _)| l == asked) {
                *known = None;
            }
        };
        match why {
            Failed::Final(e) => return Err(e),
            Failed::NotLeader(Some(leader), term)
                if leader != *asked && self.silent.as_ref() != Some(&leader) =>
            {
                self.last = format!(
                    "node {} at {} is not the leader, and redirects to node {}",
                    asked.node, asked.address, leader.node
                );
                let mut known = state.leader.lock();
                if known.as_ref().is_none_or(|(l, t)| l == asked || *t <= term) {
                    *known = Some((leader.clone(), term));
                }
                drop(known);
                if self.redirects < REDIRECTS_MAX {
                    self.redirects += 1;
                    add(&counters.redirects);
                    return Ok(Some(leader));
                }
            }
            // The leader's own error says more than a redirect to it.
            Failed::NotLeader(Some(leader), _) if leader != *asked => forget(),
            Failed::NotLeader(..) => {
                forget();
                self.last = format!(
                    "node {} at {} is not the leader, and knows of no reachable leader",
                    asked.node, asked.address
                );
            }
            Failed::Replaced(leader) => {
                self.silent = Some(asked.clone());
                self.last = format!(
                    "node {} at {}: no response before node {} became the leader",
                    asked.node, asked.address, leader.node
                );
                add(&counters.retries);
                return Ok(Some(leader));
            }
            Failed::Again(reason) => {
                forget();
                self.silent = Some(asked.clone());
                self.last = format!("node {} at {}: {reason}", asked.node, asked.address);
            }
            Failed::Late(time) => {
                forget();
                self.silent = Some(asked.clone());
                // An earlier error is more informative than an attempt cut short by the deadline.
                if self.last.is_empty() {
                    self.last = format!("node {} at {}: timed out after {time:?}", asked.node, asked.address);
                }
            }
        }
        tracing::debug!(shard = self.shard.0, method = self.method.label(), reason = %self.last, "retrying");
        self.pause().await?;
        add(&counters.retries);
        Ok(None)
    }
}

/// One attempt of a call at one node.
trait Attempt: Sync {
    type Done: Send;

    fn attempt(
        &self,
        leader: &Leader,
        deadline: Instant,
    ) -> impl Future<Output = Result<Self::Done, Failed>> + Send;
}

/// A call whose response is a single message.
struct Write<'a, T> {
    shards: &'a RemoteShards,
    method: Method,
    shard: ShardId,
    body: Bytes,
    decode: fn(&[u8]) -> Result<T, Malformed>,
}

impl<T: Send> Attempt for Write<'_, T> {
    type Done = T;

    async fn attempt(&self, leader: &Leader, deadline: Instant) -> Result<T, Failed> {
        let left = deadline.saturating_duration_since(Instant::now());
        let time = left.min(self.shards.inner.options.attempt_timeout);
        let line = self.shards.line(leader)?;
        let answer = self.shards.wait(self.shard, leader, &line, time, self.send(&line, time)).await?;
        Ok((self.decode)(&answer)?)
    }
}

impl<T> Write<'_, T> {
    async fn send(&self, line: &Line, time: Duration) -> Result<Bytes, Status> {
        let is_small =
            matches!(self.method, Method::Append) && self.body.len() <= append_link::BATCH_BYTES_MAX;
        let link = line.link.lock().clone();
        if let Some(link) = link.filter(|link| is_small && link.is_open() && !link.is_busy()) {
            let (frame, format) =
                (self.shards.frame(self.shard, &self.body), *self.shards.inner.format.borrow());
            let reply = link.call(|number| append_link::encode_request(number, time, format, frame)).await;
            // Whatever ended the link, the retry is a unary call and gets its own error.
            return append_link::decode_reply(reply.map_err(|e| Status::unavailable(describe(&e)))?);
        }
        let (mut grpc, request) = (client(line), self.shards.request(self.shard, &self.body, time));
        grpc.ready().await.map_err(|e| Status::from_error(e.into()))?;
        let response = grpc.unary(request, PathAndQuery::from_static(self.method.path()), FrameCodec).await?;
        let mut link = line.link.lock();
        if is_small
            && response.metadata().contains_key(append_link::OFFER)
            && !link.as_deref().is_some_and(Link::is_open)
        {
            let mut metadata = MetadataMap::new();
            metadata.insert(FORMAT_HEADER, FormatVersion::CURRENT.0.into());
            *link = Some(Link::open(line.channel.clone(), append_link::PATH, metadata, FrameCodec));
        }
        Ok(response.into_inner())
    }
}

/// A call whose response is a stream of parts.
struct Read<'a, B> {
    shards: &'a RemoteShards,
    method: Method,
    shard: ShardId,
    body: Bytes,
    begin: B,
}

impl<A: Answer, B: Fn() -> A + Sync> Attempt for Read<'_, B> {
    type Done = A::Done;

    async fn attempt(&self, leader: &Leader, deadline: Instant) -> Result<A::Done, Failed> {
        let left = deadline.saturating_duration_since(Instant::now());
        let time = left.min(self.shards.inner.options.attempt_timeout);
        let mut request = self.shards.request(self.shard, &self.body, left);
        request.metadata_mut().insert(CHUNKS_HEADER, 1u32.into());
        let line = self.shards.line(leader)?;
        let mut grpc = client(&line);
        // The response starts once the read barrier is passed.
        let stream = async {
            grpc.ready().await.map_err(|e| Status::from_error(e.into()))?;
            grpc.server_streaming(request, PathAndQuery::from_static(self.method.path()), FrameCodec).await
        };
        let mut stream = self.shards.wait(self.shard, leader, &line, time, stream).await?.into_inner();
        let mut answer = (self.begin)();
        let memory = memory::pool(MemoryUse::Query).reservation();
        loop {
            let next = tokio::time::timeout_at(deadline, stream.message()).await;
            let late = |_| Failed::Again("timed out reading the response".to_owned());
            match next.map_err(late)?.map_err(|status| failed(&status).0)? {
                Some(part) => {
                    memory.try_grow(part.len()).map_err(|e| Failed::Final(out_of_memory(e)))?;
                    answer.take(part).map_err(not_taken)?;
                }
                None => return answer.done(memory.into()).map_err(not_taken),
            }
        }
    }
}

pub(super) fn client(line: &Line) -> Grpc<Ending<Channel>> {
    Grpc::new(Ending(line.channel.clone()))
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

impl RemoteShards {
    fn frame(&self, shard: ShardId, body: &Bytes) -> Frame {
        Frame { head: wire::request_head(self.inner.options.cluster, shard), body: body.clone() }
    }

    pub(super) fn request(&self, shard: ShardId, body: &Bytes, time: Duration) -> tonic::Request<Frame> {
        let mut request = tonic::Request::new(self.frame(shard, body));
        request.set_timeout(time);
        request.metadata_mut().insert(FORMAT_HEADER, FormatVersion::CURRENT.0.into());
        request.metadata_mut().insert(ACTIVE_FORMAT_HEADER, self.inner.format.borrow().0.into());
        request
    }

    fn line(&self, leader: &Leader) -> Result<Line, Failed> {
        self.inner.channels.get(&leader.address).map_err(Failed::Again)
    }

    /// Waits for a response until `time` has passed or another node becomes the leader. Drops the channel if the
    /// connection is at fault.
    async fn wait<T>(
        &self,
        shard: ShardId,
        leader: &Leader,
        line: &Line,
        time: Duration,
        answer: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Failed> {
        let answer = tokio::select! {
            biased;
            answer = tokio::time::timeout(time, answer) => answer,
            successor = self.successor(shard, leader) => return Err(Failed::Replaced(successor)),
        };
        match answer {
            Ok(Ok(done)) => Ok(done),
            Ok(Err(status)) if matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled) => {
                Err(Failed::Late(time))
            }
            Ok(Err(status)) => {
                let (why, is_connection) = failed(&status);
                if is_connection {
                    self.inner.channels.failed(&leader.address, line);
                }
                Err(why)
            }
            Err(_) if time < self.inner.options.attempt_timeout => Err(Failed::Late(time)),
            Err(_) => Err(Failed::Again(format!("timed out after {time:?}"))),
        }
    }

    /// Retries until an attempt succeeds or the timeout passes.
    async fn call<A: Attempt>(
        &self,
        method: Method,
        shard: ShardId,
        timeout: Duration,
        attempt: A,
    ) -> Result<A::Done, ShardError> {
        let counters = self.inner.metrics.of(method);
        add(&counters.requests);
        let done = self.try_until(method, shard, timeout, attempt).await;
        if done.is_err() {
            add(&counters.errors);
        }
        done
    }

    async fn try_until<A: Attempt>(
        &self,
        method: Method,
        shard: ShardId,
        timeout: Duration,
        attempt: A,
    ) -> Result<A::Done, ShardError> {
        let inner = &self.inner;
        let deadline = Instant::now() + timeout;
        let mut attempts = Attempts {
            shards: self,
            method,
            shard,
            deadline,
            timeout,
            failures: 0,
            redirects: 0,
            silent: None,
            last: String::new(),
        };
        let (mut named, mut asked): (Option<Leader>, Option<Leader>) = (None, None);
        loop {
            let view = inner.placement.borrow().clone();
            inner.channels.prune(&view);
            let Some(state) = self.state(shard) else {
                // Until it receives the placement, a client knows no shards.
                if view.shard_count > 0 {
                    return Err(ShardError::Unavailable(format!("the cluster has no shard {}", shard.0)));
                }
                "the placement is not known yet".clone_into(&mut attempts.last);
                attempts.pause().await?;
                continue;
            };
            let next = named.take().or_else(|| candidate(&view, shard, &state, asked.as_ref()));
            let Some(leader) = next else {
                "no ingester holds it".clone_into(&mut attempts.last);
                attempts.pause().await?;
                continue;
            };
            match attempt.attempt(&leader, deadline).await {
                Ok(done) => {
                    *state.leader.lock() = Some((leader, 0));
                    return Ok(done);
                }
                Err(why) => named = attempts.after(&state, &leader, why).await?,
            }
            asked = Some(leader);
        }
    }

    /// Sends a write, retrying until it gets a response.
    pub(super) async fn write<T: Send>(
        &self,
        method: Method,
        shard: ShardId,
        body: Bytes,
        decode: fn(&[u8]) -> Result<T, Malformed>,
    ) -> Result<T, ShardError> {
        // Leave room for the request header.
        if body.len() > MESSAGE_BYTES_MAX - 64 {
            return Err(ShardError::Limit(format!(
                "a write of {} bytes for one shard is over the limit of {MESSAGE_BYTES_MAX}",
                body.len()
            )));
        }
        let write = Write { shards: self, method, shard, body, decode };
        self.call(method, shard, self.inner.options.write_timeout, write).await
    }

    /// Sends a read, retrying until it gets a complete response.
    pub(super) async fn read<A: Answer>(
        &self,
        method: Method,
        shard: ShardId,
        body: Bytes,
        begin: impl Fn() -> A + Sync + Send,
    ) -> Result<A::Done, ShardError> {
        let read = Read { shards: self, method, shard, body, begin };
        self.call(method, shard, self.inner.options.read_timeout, read).await
    }
}

fn not_taken(e: NotTaken) -> Failed {
    let limit = |what: &str| {
        Failed::Final(ShardError::Limit(format!("the query selects too many {what} from one shard")))
    };
    match e {
        NotTaken::Malformed(e) => e.into(),
        NotTaken::TooManySeries => limit("series (series_max)"),
        NotTaken::TooManySamples => limit("samples (samples_max)"),
    }
}
