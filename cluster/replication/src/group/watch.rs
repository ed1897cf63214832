//! Sends heartbeats, and decides when a member may start an election.
//!
//! Openraft 0.9 relies on timeouts alone: a frozen process starts an election as soon as it resumes, and a partitioned
//! one does so repeatedly. Neither can win, but its higher term deposes the leader when it rejoins. Elections are
//! therefore disabled unless consecutive heartbeats were missed, and a majority of voters respond that they have no
//! leader either.

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use openraft::{Raft, RaftMetrics, ServerState, error::Fatal, metrics::RaftServerMetrics};
use parking_lot::Mutex;
use tokio::time::{Instant, Interval, MissedTickBehavior};

use crate::{Member, NoAnswer, NodeId, Request, network::GroupNetwork, store::GroupLog, types::TypeConfig};

/// Missed heartbeats after which the leader is presumed dead. Also the length of the leader lease.
pub(super) const SILENT_HEARTBEATS_MAX: u32 = 6;

/// All groups of a node tick at once, so they share a wakeup, and their heartbeats to one node can share a packet. A freeze of any
/// length counts as one tick.
fn ticks(origin: Instant, period: Duration) -> Interval {
    let mut ticks = tokio::time::interval_at(origin, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}

/// Tracks whether a member's leader is alive.
pub(crate) struct Watch {
    raft: Raft<TypeConfig>,
    /// Weak, because the tasks outlive the group by a tick, and must not keep the WAL's files open.
    log: Weak<GroupLog>,
    heartbeat: Duration,
    heard: Mutex<Instant>,
    abstains: AtomicBool,
}

impl Watch {
    pub(super) fn new(raft: Raft<TypeConfig>, log: Weak<GroupLog>, heartbeat: Duration) -> Self {
        Self { raft, log, heartbeat, heard: Mutex::new(Instant::now()), abstains: AtomicBool::new(false) }
    }

    /// How long an election takes at most, unless its votes are split.
    pub(super) fn election_time(&self) -> Duration {
        self.heartbeat * SILENT_HEARTBEATS_MAX * 2
    }

    /// Records a message from a leader.
    pub(super) fn hear(&self) {
        *self.heard.lock() = Instant::now();
    }

    /// Whether the leader has been silent long enough to be presumed dead.
    pub(super) fn is_silent(&self) -> bool {
        self.heard.lock().elapsed() >= self.heartbeat * SILENT_HEARTBEATS_MAX
    }

    /// The leader known to this member, with its address. `None` if it is presumed dead.
    pub(crate) fn leader(&self) -> Option<(NodeId, Member)> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow();
        let id = metrics.current_leader.filter(|id| *id == metrics.id || !self.is_silent())?;
        Some((id, metrics.membership_config.membership().get_node(&id)?.clone()))
    }

    /// Like [`Watch::leader`], but never this member. Used to redirect a rejected proposal or read.
    pub(crate) fn other_leader(&self) -> Option<(NodeId, Member)> {
        let own = self.raft.server_metrics().borrow().id;
        self.leader().filter(|(id, _)| *id != own)
    }

    /// Permanently stops this member from starting elections.
    pub(super) fn abstain(&self) {
        self.abstains.store(true, Ordering::Release);
    }

    pub(super) fn abstains(&self) -> bool {
        self.abstains.load(Ordering::Acquire)
            || self.log.upgrade().is_some_and(|log| log.state.lock().has_forgotten())
    }

    /// Runs until Raft stops, at the rate of openraft's own heartbeats.
    pub(super) async fn send_heartbeats(self: Arc<Self>, origin: Instant) {
        let (mut ticks, mut server) = (ticks(origin, self.heartbeat * 3 / 2), self.raft.server_metrics());
        let has_followers = |m: &RaftServerMetrics<NodeId, Member>| {
            m.state == ServerState::Leader && m.membership_config.nodes().any(|(id, _)| *id != m.id)
        };
        while server.wait_for(has_followers).await.is_ok() {
            ticks.tick().await;
            if self.raft.trigger().heartbeat().await.is_err() {
                return;
            }
        }
    }

    /// Enables and disables elections until Raft stops.
    pub(super) async fn run(self: Arc<Self>, network: GroupNetwork, origin: Instant) {
        let mut ticks = ticks(origin, self.heartbeat);
        let metrics = self.raft.metrics();
        // A member that has just started may have missed any number of heartbeats.
        let mut missed = SILENT_HEARTBEATS_MAX;
        while metrics.has_changed().is_ok() {
            ticks.tick().await;
            let (state, has_ended) = {
                let now = metrics.borrow();
                (now.state, now.running_state.is_err())
            };
            if has_ended {
                break;
            }
            let is_led = state == ServerState::Leader || self.heard.lock().elapsed() < 2 * self.heartbeat;
            missed = if is_led { 0 } else { missed + 1 };
            let may_stand = missed >= SILENT_HEARTBEATS_MAX && !self.abstains() && {
                let now = metrics.borrow().clone();
                self.majority_has_no_leader(&now, &network).await
            };
            self.raft.runtime_config().elect(may_stand && !self.abstains());
        }
        if let Err(error @ (Fatal::StorageError(_) | Fatal::Panicked)) = &metrics.borrow().running_state {
            tracing::error!(group = network.group.0, %error, "a replica has stopped until the process restarts");
        }
    }

    /// Whether a majority of voters respond that they neither lead nor hear from a leader.
    async fn majority_has_no_leader(
        &self,
        metrics: &RaftMetrics<NodeId, Member>,
        network: &GroupNetwork,
    ) -> bool {
        let members = metrics.membership_config.membership();
        let mut free = BTreeSet::from([metrics.id]);
        let is_majority = |free: &BTreeSet<NodeId>| {
            members
                .get_joint_config()
                .iter()
                .all(|voters| voters.intersection(free).count() * 2 > voters.len())
        };
        let mut answers: FuturesUnordered<_> = members
            .voter_ids()
            .filter(|id| *id != metrics.id)
            .filter_map(|id| members.get_node(&id).map(|member| (id, member)))
            .map(|(id, member)| async move {
                let answer = network.network.send(network.group, id, member, Request::ReadIndex);
                // Slow members must count too, or no leader would ever be elected.
                (id, tokio::time::timeout(self.heartbeat * SILENT_HEARTBEATS_MAX, answer).await)
            })
            .collect();
        while !is_majority(&free) {
            match answers.next().await {
                Some((id, Ok(Err(NoAnswer::NotLeader(None))))) => drop(free.insert(id)),
                // This voter is the leader or hears from one.
                Some((_, Ok(Ok(_) | Err(NoAnswer::NotLeader(Some(_)))))) | None => return false,
                Some(_) => {}
            }
        }
        true
    }
}
