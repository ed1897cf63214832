//! Handles requests from the other members of a group.

use std::sync::atomic::Ordering;

use async_trait::async_trait;
use openraft::{Snapshot, SnapshotMeta, raft::VoteRequest};

use crate::{
    AppendReply, AppendRequest, BallotRequest, CheckpointRequest, Group, HandOverRequest, Handler, NoAnswer,
    NodeId, ReadError, Reply, Request, StateMachine, applier,
    checkpoint::{self, Position},
    record::record_bytes,
    store::{EntryRecord, NoRoom, Purpose, entry_bytes},
    types::{LogId, Vote},
};

/// Bytes of committed entries that may wait in memory for the state machine.
const UNAPPLIED_BYTES_MAX: usize = 8 << 20;

fn refused(error: impl ToString) -> NoAnswer {
    NoAnswer::Refused(error.to_string())
}

#[async_trait]
impl<S: StateMachine> Handler for Group<S> {
    async fn handle(&self, request: Request) -> Result<Reply, NoAnswer> {
        match request {
            Request::Append(append) => self.on_append(append).await,
            Request::Ballot(ballot) => self.on_ballot(ballot).await,
            Request::Checkpoint(checkpoint) => self.on_checkpoint(checkpoint).await.map(Reply::Checkpoint),
            Request::HandOver(hand_over) => self.on_hand_over(&hand_over).await,
            Request::ReadIndex => match self.read_barrier().await {
                Ok(index) => Ok(Reply::ReadIndex(index)),
                Err(ReadError::NotLeader { leader }) => Err(NoAnswer::NotLeader(leader.map(|(id, _)| id))),
                Err(other) => Err(refused(other)),
            },
        }
    }
}

impl<S: StateMachine> Group<S> {
    /// Rejects entries up front if there is no disk space for them. Openraft cannot undo an append, so the group would
    /// stop.
    async fn on_append(&self, request: AppendRequest) -> Result<Reply, NoAnswer> {
        if request.entries.iter().any(|entry| entry_bytes(entry) > 0) {
            self.wait_for_state_machine().await;
        }
        // Payloads are opaque, so a follower knows a seal only by its size.
        const SEAL_BYTES_MAX: usize = 512;
        let may_seal = request.entries.iter().all(|entry| entry_bytes(entry) <= SEAL_BYTES_MAX);
        let purpose = if may_seal { Purpose::Seal } else { Purpose::Replication };
        let records = request.entries.iter().map(|entry| EntryRecord::new(self.inner.log.id, entry));
        let bytes = records.map(|record| record_bytes(record.body_bytes())).sum();
        // A heartbeat must neither wait for space nor be rejected.
        let reserved = match request.entries.is_empty() {
            true => None,
            false => match self.inner.store.reserve(self.inner.log.id, bytes, purpose).await {
                Ok(reserved) => Some(reserved),
                Err(NoRoom::Disk(reason)) => return Err(refused(format!("no disk space: {reason}"))),
                Err(NoRoom::Log { .. }) => return Err(refused("the WAL is full")),
            },
        };
        let reply = self.inner.raft.append_entries(request).await.map_err(refused);
        drop(reserved);
        let reply = reply?;
        if !matches!(reply, AppendReply::HigherVote(_)) {
            self.inner.watch.hear();
        }
        Ok(Reply::Append(reply))
    }

    /// openraft queues committed entries without a bound, and a follower that catches up can receive faster than it applies.
    async fn wait_for_state_machine(&self) {
        let (committed, backlog) = {
            let state = self.inner.log.state.lock();
            let unapplied = self.last_applied() + 1..=state.committed.map_or(0, |c| c.index);
            (state.committed, unapplied.map_while(|i| state.slot(i)).map(|s| s.bytes as usize).sum::<usize>())
        };
        if backlog > UNAPPLIED_BYTES_MAX {
            // If Raft has stopped, the append fails next.
            let mut metrics = self.inner.raft.metrics();
            let _ = metrics.wait_for(|m| m.last_applied >= committed || m.running_state.is_err()).await;
        }
    }

    async fn on_ballot(&self, ballot: BallotRequest) -> Result<Reply, NoAnswer> {
        if ballot.request.last_log_id < self.inner.log.state.lock().discarded {
            return Err(refused("the candidate lacks entries that this member once had"));
        }
        if ballot.hand_over {
            self.forget_lease(&ballot).await?;
        }
        let request = ballot.request.clone();
        let reply = self.inner.raft.vote(ballot.request).await.map_err(refused)?;
        if !reply.vote_granted {
            self.stand_instead(&request).await?;
        }
        Ok(Reply::Ballot(reply))
    }

    /// Starts an election in the next term if the candidate is missing entries that we have, and our leader is silent
    /// too. Such a candidate cannot win. Openraft 0.9 makes it back off for a long time while we wait for our own
    /// timeout, and if we then campaign in its term, one of us has to wait again.
    async fn stand_instead(&self, request: &VoteRequest<NodeId>) -> Result<(), NoAnswer> {
        let inner = &self.inner;
        let (vote, last) = self.vote_and_last();
        let may_stand = !self.is_leader() && inner.watch.is_silent() && !inner.watch.abstains();
        if !may_stand || request.last_log_id >= last || vote >= Some(request.vote) {
            return Ok(());
        }
        self.take_vote(request.vote).await?;
        inner.raft.trigger().elect().await.map_err(refused)
    }

    /// This member's vote and last log id on disk.
    fn vote_and_last(&self) -> (Option<Vote>, Option<LogId>) {
        let state = self.inner.log.state.lock();
        (state.vote, state.last_log_id())
    }

    /// Adopts another member's uncommitted vote, as granting a ballot would, and changes nothing else. Any request with
    /// a higher vote has that effect, so this installs an empty snapshot.
    async fn take_vote(&self, vote: Vote) -> Result<(), NoAnswer> {
        let nothing = Snapshot { meta: SnapshotMeta::default(), snapshot: Box::default() };
        self.inner.raft.install_full_snapshot(vote, nothing).await.map(|_| ()).map_err(refused)
    }

    /// Ends the leader lease for a leadership transfer. In openraft 0.9, a voter that has heard from its leader always
    /// rejects other candidates until the lease expires. The lease belongs to the committed vote, so replacing that
    /// with the candidate's vote ends it. The ballot itself, with its Raft log check, follows.
    async fn forget_lease(&self, ballot: &BallotRequest) -> Result<(), NoAnswer> {
        let request = &ballot.request;
        let (vote, last) = self.vote_and_last();
        if request.vote.committed || vote >= Some(request.vote) || request.last_log_id < last {
            return Ok(());
        }
        self.take_vote(request.vote).await
    }

    async fn on_hand_over(&self, request: &HandOverRequest) -> Result<Reply, NoAnswer> {
        let inner = &self.inner;
        if inner.watch.abstains() {
            return Err(refused("this member is shutting down"));
        }
        let (vote, last) = self.vote_and_last();
        if vote != Some(request.vote) {
            return Err(refused("the sender is not this member's leader"));
        }
        if last < request.last {
            return Err(refused("this member has not caught up with its leader"));
        }
        inner.network.hand_over_term.store(request.vote.leader_id.term + 1, Ordering::Release);
        inner.raft.trigger().elect().await.map_err(refused)?;
        Ok(Reply::HandOver)
    }

    /// Stores the leader's checkpoint as this member's own, then has Raft install it. Returns this member's vote, which
    /// equals the sender's unless the sender was deposed.
    ///
    /// | Crash after | State when the group is reopened |
    /// |---|---|
    /// | writing the file | the previous checkpoint and the WAL, as if nothing had been received |
    /// | the rename | the new checkpoint and the WAL, which `open` purges up to it |
    /// | the purge | the new checkpoint and the WAL after it |
    async fn on_checkpoint(&self, request: CheckpointRequest) -> Result<Vote, NoAnswer> {
        let inner = &self.inner;
        let own_vote = inner.raft.metrics().borrow().vote;
        if own_vote > request.vote {
            return Ok(own_vote);
        }
        let (position, _) = checkpoint::decode(&request.file, inner.id).map_err(refused)?;
        let _one_at_a_time = inner.checkpointing.lock().await;
        if self.is_ahead(&position) {
            let (store, id, file) = (inner.store.clone(), inner.id, request.file.clone());
            let write = inner.store.blocking(move || {
                let options = store.options();
                checkpoint::replace(options, id, &[&file])?;
                (options.fault_hook)("checkpoint.before_install")
            });
            write.await.map_err(refused)?.map_err(refused)?;
        }
        let snapshot = applier::snapshot(&position, request.file);
        let reply = inner.raft.install_full_snapshot(request.vote, snapshot).await;
        reply.map(|r| r.vote).map_err(refused)
    }

    /// Whether the checkpoint covers more than this member has applied.
    fn is_ahead(&self, position: &Position) -> bool {
        let progress = &self.inner.progress;
        position.log_id.index > progress.last_applied() && Some(position.log_id) > progress.checkpoint()
    }
}
