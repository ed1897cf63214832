//! An ingester as a cluster member: joins the cluster, and reconciles its shards with the metadata.
//!
//! [`joining`] finds or creates the cluster. The node then manages its [`shards`] and its [`metadata`] replica, if it
//! has one, and serves [`requests`]. While it leads the metadata, it runs the [`planner`].

mod alerting;
mod joining;
mod lasting;
mod layout;
mod lease_clock;
mod members;
mod metadata;
mod planner;
mod recovery;
mod replicas;
mod report;
mod requests;
mod shards;
#[cfg(test)]
mod simulation;
mod succession;
mod transfer;
mod upgrade;

use std::{collections::BTreeMap, num::NonZeroU32, sync::Arc, time::Duration};

use futures::future::join_all;
use parking_lot::Mutex;
use sextant_cluster_client::{RemoteAdmin, client::ClusterClient, discovery::Discovery};
use sextant_compile_once::compile_once;
use sextant_ingester::{Ingester, ShardStateMachine};
use sextant_replication::{
    Group, GroupId, GroupMetrics, GroupOptions, StateMachine,
    metadata::{ALERTING_GROUP, METADATA_GROUP, MemberInfo, MemberState, MetadataGroup},
    transport::RaftService,
};
use sextant_shard::ShardId;
use tokio::{
    sync::{Notify, watch},
    task::JoinSet,
    time::Instant,
};

use crate::{
    AlertingReplica, AlertingService, ClusterService, Identity,
    bucket::Bucket,
    committers::Committers,
    metrics::{self, Obstacle},
    tracker::{REPLACE_AFTER, Tracker},
};

/// The planner's pause outside tests.
pub const PLANNER_PAUSE: Duration = Duration::from_secs(2);
/// Timeout for a peer's response to a hello request.
const HELLO_PATIENCE: Duration = Duration::from_secs(2);
/// How often the node reconciles its groups if nothing changes.
const TEND_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout for a membership change. Shorter than the caller's timeout.
const CHANGE_PATIENCE: Duration = Duration::from_secs(10);
/// Time limit for transferring leadership during shutdown.
const LEAVE_PATIENCE: Duration = Duration::from_secs(5);

/// Settings of an ingester node.
#[derive(Clone)]
pub struct NodeOptions {
    /// Addresses of the initial ingesters. Must be the same list in every process.
    pub peers: Vec<String>,
    /// The node's member record. Peers connect to its address.
    pub info: MemberInfo,
    /// The number of shards. Used if this creates the cluster.
    pub shards: u32,
    /// Replicas per shard. Used if this creates the cluster.
    pub replication: u32,
    /// Settings of every Raft group, including the network to the other nodes.
    pub group: GroupOptions,
    /// The planner's delay between rounds if nothing changes, and after a failed step. See [`PLANNER_PAUSE`].
    pub planner_pause: Duration,
    /// The program's version, for display.
    pub version: String,
}

/// An ingester's membership in the cluster.
pub struct IngesterNode {
    options: NodeOptions,
    identity: Identity,
    ingester: Arc<Ingester>,
    raft: RaftService,
    client: ClusterClient,
    discovery: Arc<Discovery>,
    metadata: watch::Sender<Option<MetadataGroup>>,
    alerting: AlertingReplica,
    pub(crate) links: sextant_links::LinkTable,
    /// Whether this process is shutting down.
    leaving: watch::Sender<bool>,
    tracker: Mutex<Tracker>,
    lease_clock: Mutex<lease_clock::LeaseClock>,
    replace_after: Mutex<Duration>,
    tenant_shards: Mutex<Option<u32>>,
    /// The planner's running and failed steps.
    moving: Mutex<Vec<String>>,
    bucket: Arc<Bucket>,
    /// Why the last probe of the bucket failed.
    bucket_error: Mutex<Option<String>>,
    probe_wanted: Notify,
    /// Notified by each round of the planner in which a member is silent.
    misses_members: Notify,
    /// Why a new cluster cannot be created yet.
    creation_error: Mutex<Option<String>>,
    /// Groups are opened and closed one at a time.
    opening: tokio::sync::Mutex<()>,
    /// Held from the check of a member's change until it is applied.
    changing_members: Arc<tokio::sync::Mutex<()>>,
    tasks: Mutex<JoinSet<()>>,
    /// Since when each open replica has seemed to be removed from its group.
    strays: Mutex<BTreeMap<GroupId, Instant>>,
    /// Why the last attempt to open a group failed.
    open_errors: Mutex<BTreeMap<GroupId, String>>,
}

impl IngesterNode {
    /// Creates a node, which only serves requests until it is run. Must be called within a Tokio runtime.
    pub fn new(
        options: NodeOptions,
        identity: Identity,
        ingester: Arc<Ingester>,
        raft: RaftService,
        client: ClusterClient,
    ) -> Arc<Self> {
        // Poll the node's own replica first, to avoid going over the network.
        let mut peers = vec![options.info.address.clone()];
        peers.extend(options.peers.iter().filter(|p| **p != options.info.address).cloned());
        let discovery = Discovery::start(peers, client.clone());
        let bucket = Arc::new(Bucket::new(ingester.bucket(), identity.node));
        let guard = bucket.clone();
        ingester.guard_commits(Box::new(move || {
            let bucket = guard.clone();
            Box::pin(async move { bucket.check_bar().await })
        }));
        let committers = Arc::new(Committers::new(identity.node, discovery.clone(), client.clone()));
        ingester.forward_commits(Box::new(move |request| {
            let committers = committers.clone();
            Box::pin(async move { committers.forward(&request).await })
        }));
        Arc::new(Self {
            alerting: AlertingReplica::new(ingester.wal().clone(), identity.node),
            links: crate::link_table(),
            options,
            identity,
            ingester,
            raft,
            client,
            discovery,
            metadata: watch::Sender::new(None),
            leaving: watch::Sender::new(false),
            tracker: Mutex::default(),
            lease_clock: Mutex::default(),
            replace_after: Mutex::new(REPLACE_AFTER),
            tenant_shards: Mutex::default(),
            moving: Mutex::default(),
            bucket,
            bucket_error: Mutex::default(),
            probe_wanted: Notify::new(),
            misses_members: Notify::new(),
            creation_error: Mutex::default(),
            opening: tokio::sync::Mutex::default(),
            changing_members: Arc::default(),
            tasks: Mutex::default(),
            strays: Mutex::default(),
            open_errors: Mutex::default(),
        })
    }

    /// Sets how long the planner waits for a silent member before it replaces its replicas. The default is five minutes.
    pub fn set_replace_after(&self, silence: Duration) {
        *self.replace_after.lock() = silence;
    }

    /// Has tenants start on this many shards instead of a third, and widen with their load. A cluster keeps the first such number.
    pub fn set_tenant_shards(&self, shards: NonZeroU32) {
        *self.tenant_shards.lock() = Some(shards.get());
    }

    fn admin(&self) -> RemoteAdmin {
        RemoteAdmin::new(self.discovery.clone(), self.client.clone())
    }

    /// The gRPC service for cluster requests from other processes.
    pub fn service(self: &Arc<Self>) -> ClusterService {
        ClusterService::new(self.clone())
    }

    /// The gRPC service for the alerting state.
    pub fn alerting_service(self: &Arc<Self>) -> AlertingService {
        AlertingService::new(self.clone())
    }

    /// This node's identity.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The cluster's state and placement.
    pub fn discovery(&self) -> &Arc<Discovery> {
        &self.discovery
    }

    /// Joins or creates the cluster, then reconciles this node's groups until the future is dropped.
    #[compile_once]
    pub async fn run(self: &Arc<Self>) {
        Box::pin(self.find()).await;
        Box::pin(self.check_standing()).await;
        tokio::select! {
            biased;
            reason = Box::pin(self.until_barred()) => tracing::error!("{reason}"),
            () = Box::pin(self.take_part()) => {}
        }
        let opening = self.opening.lock().await;
        join_all(self.raft.groups().into_iter().map(|group| self.close(group, &opening))).await;
        drop(opening);
        std::future::pending().await
    }

    async fn take_part(&self) {
        tokio::join!(Box::pin(self.stay_registered()), Box::pin(self.raise_format()), Box::pin(self.work()));
    }

    async fn work(&self) {
        self.discovery.until_admitted().await;
        let tend = async {
            let mut changes = self.discovery.watch();
            loop {
                self.tend().await;
                let _ = tokio::time::timeout(TEND_INTERVAL, changes.changed()).await;
            }
        };
        tokio::join!(
            Box::pin(self.tend_alerting()),
            Box::pin(self.run_planner()),
            Box::pin(self.keep_record()),
            Box::pin(self.show_leadership()),
            Box::pin(self.watch_bucket()),
            Box::pin(self.alerting.run_checkpoints()),
            self.follow_format(),
            Box::pin(self.complete_layout_changes()),
            Box::pin(tend)
        );
    }

    async fn tend(&self) {
        let state = self.discovery.state();
        self.tend_shards(&state).await;
        self.discard_pinning_replica().await;
        let Some(metadata) = self.metadata() else { return };
        if self.failure().is_some() {
            // A replica that applies nothing must not lead or vote.
            return metadata.group().shutdown().await;
        }
        self.shorten_log(&metadata).await;
        if metadata.group().is_leader() {
            self.move_addresses(metadata.group(), &state).await;
        }
    }

    /// Transfers leadership of its groups to caught-up members before shutdown, so that no one waits for an election.
    #[compile_once]
    pub async fn hand_over(&self) {
        let deadline = Instant::now() + LEAVE_PATIENCE;
        let shards = self.ingester.held();
        let groups = shards.iter().filter_map(|s| self.ingester.group(*s));
        let one = async |group: Group<ShardStateMachine>| self.give_up(&group, deadline).await;
        join_all(groups.map(one)).await;
        if let Some(group) = self.alerting.group() {
            self.give_up(&group, deadline).await;
        }
        if let Some(metadata) = self.metadata() {
            self.give_up(metadata.group(), deadline).await;
        }
        self.leaving.send_replace(true);
    }

    /// Stops the replicas of the metadata and of the alerting state. The ingester's own shutdown stops the shards.
    #[compile_once]
    pub async fn shutdown(&self) {
        let _one = self.opening.lock().await;
        self.tasks.lock().abort_all();
        for group in self.raft.groups() {
            self.raft.remove(group);
        }
        self.alerting.shutdown().await;
        let metadata = self.metadata.send_replace(None);
        if let Some(metadata) = metadata {
            metadata.group().shutdown().await;
        }
    }

    /// The problems that keep this node from working, each with a description. Empty if there are none.
    pub fn obstacles(&self) -> Vec<(Obstacle, String)> {
        if let Some(reason) = self.bucket.barred.get().cloned().or_else(|| self.creation_error.lock().clone())
        {
            return vec![(Obstacle::Membership, reason)];
        }
        let mut all = Vec::new();
        let state = self.discovery.state();
        let me = state.members.get(&self.identity.node);
        let mut membership = |text: &str| all.push((Obstacle::Membership, text.to_owned()));
        match me.map(|m| m.state) {
            None => membership(
                self.name_conflict().as_deref().unwrap_or("waiting for: membership in the cluster"),
            ),
            Some(MemberState::Left) => membership("this node was removed from the cluster"),
            Some(_) => {}
        }
        for (&shard, record) in state.shards.iter() {
            if record.replicas.contains(&self.identity.node) && self.ingester.group(ShardId(shard)).is_none()
            {
                let text = match self.open_errors.lock().get(&GroupId(shard.into())) {
                    Some(error) => format!("shard {shard} failed to open: {error}"),
                    None => format!("waiting for: shard {shard}"),
                };
                all.push((Obstacle::ShardNotOpen, text));
            }
        }
        if let Some(error) = self.open_errors.lock().get(&METADATA_GROUP) {
            all.push((Obstacle::Membership, format!("the metadata replica failed to open: {error}")));
        }
        all.extend(
            self.open_errors.lock().get(&ALERTING_GROUP).map(|error| (Obstacle::Membership, error.clone())),
        );
        all.extend(
            self.failure().into_iter().chain(self.alerting_failure()).map(|text| (Obstacle::Stalled, text)),
        );
        if let Some(m) = self.metadata_metrics() {
            metrics::of_group("the metadata", &m, &mut all);
        }
        let is_mine = |shard: &ShardId| {
            state.shards.get(&shard.0).is_some_and(|s| s.replicas.contains(&self.identity.node))
        };
        for (shard, m) in self.shard_metrics().into_iter().filter(|(shard, _)| is_mine(shard)) {
            metrics::of_group(&format!("shard {}", shard.0), &m, &mut all);
        }
        metrics::of_log(self.ingester.wal().stats().sync_us_max, &mut all);
        all
    }

    /// Why this node's metadata replica has stopped. It stays stopped until the process restarts.
    pub fn failure(&self) -> Option<String> {
        let metadata = self.metadata()?;
        let group = metadata.group();
        let reason = match group.state_machine().stopped_at() {
            Some(version) => format!("its WAL has a command of version {version}; upgrade this ingester"),
            None if group.is_running() => return None,
            None => group.metrics().stopped.unwrap_or_else(|| "its Raft task has exited".to_owned()),
        };
        Some(format!("the metadata replica has stopped: {reason}"))
    }

    /// Why this node's replica of the alerting state has stopped.
    pub fn alerting_failure(&self) -> Option<String> {
        self.alerting.failure()
    }

    /// The state of this node's replica of the alerting state.
    pub fn alerting_metrics(&self) -> Option<GroupMetrics> {
        self.alerting.group().map(|group| group.metrics())
    }

    /// Remembers the outcome of opening a group for [`Self::obstacles`].
    fn note_open<T>(&self, group: GroupId, opened: Result<T, impl ToString>) -> Result<T, String> {
        let mut errors = self.open_errors.lock();
        errors.remove(&group);
        opened.map_err(|error| errors.entry(group).or_insert(error.to_string()).clone())
    }

    /// Metrics of this node's metadata replica.
    pub fn metadata_metrics(&self) -> Option<GroupMetrics> {
        self.metadata().map(|m| m.group().metrics())
    }

    pub(crate) fn shard_metrics(&self) -> Vec<(ShardId, GroupMetrics)> {
        let one = |s: ShardId| Some((s, self.ingester.group(s)?.metrics()));
        self.ingester.held().into_iter().filter_map(one).collect()
    }

    async fn give_up<S: StateMachine>(&self, group: &Group<S>, deadline: Instant) {
        group.abstain();
        if !group.is_leader() {
            return;
        }
        let mut others: Vec<_> = group.metrics().followers.into_iter().filter(|f| f.is_voter).collect();
        others.sort_by_key(|f| f.lag);
        for other in others {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() || self.transfer(group, other.node, left).await.is_ok() {
                return;
            }
        }
    }
}
