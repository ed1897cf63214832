//! Finds or creates the cluster, and registers the node as a member.
//!
//! A node that has a metadata replica opens it. Otherwise it queries all peers. If any knows of a cluster, it joins
//! that one. If all report none, and no other member that the bucket names has survived,
//! the first peer creates it, with all of them as members. A replica that was opened but
//! never heard of the cluster (its leader died first) reports none, so that creation can be retried.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use sextant_cluster_client::{
    format,
    lineage::Mark,
    message::{Reply, Request},
    status,
};
use sextant_proto::FormatVersion;
use sextant_replication::{
    Bootstrap, Member, NodeId,
    metadata::{Command, METADATA_GROUP, MemberState, State},
};
use tokio::time::Instant;

use super::{HELLO_PATIENCE, IngesterNode};

/// Delay between attempts to find the cluster.
const LOOK_PAUSE: Duration = Duration::from_millis(300);

/// The result of querying the peers.
enum Found {
    /// A cluster exists. `is_member` is whether this node is in its metadata group.
    Cluster { is_member: bool },
    /// No cluster exists. Holds all peers.
    Nothing(BTreeMap<NodeId, Member>),
    /// Inconclusive, for example because some peers did not respond.
    Unclear(String),
}

impl IngesterNode {
    pub(super) async fn find(self: &Arc<Self>) {
        if self.ingester.wal().groups().contains(&METADATA_GROUP) {
            self.open_metadata_until_open(Bootstrap::Join).await;
            return;
        }
        let (mut said, started) = (String::new(), Instant::now());
        loop {
            match self.look(started).await {
                Found::Cluster { is_member } => {
                    if is_member {
                        self.open_metadata_until_open(Bootstrap::Join).await;
                    }
                    return;
                }
                Found::Nothing(members) => {
                    let is_first = self.options.peers.first() == Some(&self.options.info.address);
                    if is_first {
                        tracing::info!(members = members.len(), "creating the cluster");
                        return self.open_metadata_until_open(Bootstrap::Members(members)).await;
                    }
                    // The first peer creates the cluster, and its requests need a group to be open here.
                    self.open_metadata_until_open(Bootstrap::Join).await;
                }
                Found::Unclear(reason) if reason != said => {
                    tracing::info!(%reason, "waiting for the other peers");
                    said = reason;
                }
                Found::Unclear(_) => {}
            }
            tokio::time::sleep(LOOK_PAUSE).await;
        }
    }

    async fn look(&self, started: Instant) -> Found {
        let asked = self.options.peers.iter().map(|p| self.client.call(p, Request::Hello, HELLO_PATIENCE));
        let answers = join_all(asked).await;
        let mut members = BTreeMap::new();
        let mut missing = Vec::new();
        for (address, answer) in self.options.peers.iter().zip(answers) {
            match answer {
                // The cluster is being created right now.
                Ok(Reply::Hello { is_made: true, members, .. }) if members.is_empty() => {
                    missing.push(format!("{address}: membership not known yet"));
                }
                Ok(Reply::Hello { is_made: true, members, .. }) => {
                    return Found::Cluster { is_member: members.contains(&self.identity.node) };
                }
                Ok(Reply::Hello { node, .. }) => {
                    members.insert(node, Member { address: address.clone() });
                }
                Ok(_) => missing.push(format!("{address}: unexpected response")),
                Err(e) => missing.push(e.to_string()),
            }
        }
        if !missing.is_empty() {
            return Found::Unclear(missing.join("; "));
        }
        if members.len() < self.options.peers.len() {
            return Found::Unclear("two addresses in cluster.peers refer to the same node".to_owned());
        }
        match self.find_survivor(started.elapsed()).await {
            Ok(Some(address)) => {
                self.discovery.add_peer(address);
                return Found::Cluster { is_member: false };
            }
            Ok(None) => {}
            Err(reason) => return Found::Unclear(reason),
        }
        if !members.contains_key(&self.identity.node) {
            let reason =
                format!("{} is not among cluster.peers, and there is no cluster", self.options.info.address);
            return Found::Unclear(reason);
        }
        Found::Nothing(members)
    }

    /// Becomes a member, or updates its record. Returns the pinned format version that it reported.
    async fn register(&self) -> Result<FormatVersion, String> {
        let node = self.identity.node;
        let init = Command::Init {
            cluster: self.identity.cluster,
            shards: self.options.shards,
            replication: self.options.replication,
        };
        let within = Duration::from_secs(10);
        let propose = async |command: Command| {
            let addresses = self.discovery.addresses();
            self.client.propose(&addresses, &command, within).await.map_err(|e| e.to_string())
        };
        propose(init).await?;
        self.until_no_older_member_runs().await;
        let mut reported = None;
        // A node gets shards only after it has pinned what was required when it joined. Later versions wait for its report.
        let pinned = loop {
            let pinned = self.pin_format().await?;
            if reported.replace(pinned) == Some(pinned) {
                break pinned;
            }
            let info = format::with_report(&self.options.info, Some(pinned));
            let revision = propose(Command::Register { node, info }).await?;
            let mut states = self.discovery.watch();
            if tokio::time::timeout(within, states.wait_for(|s| s.revision >= revision)).await.is_err() {
                return Err(format!("metadata revision {revision} did not arrive within {within:?}"));
            }
        };
        if Mark::Silent.is_on(&self.discovery.state(), node) {
            propose(Mark::Silent.set(node, false)).await?;
        }
        if self.discovery.state().members.get(&node).is_some_and(|m| m.state == MemberState::Joining) {
            propose(Command::SetMemberState { node, state: MemberState::Active }).await?;
        }
        Ok(pinned)
    }

    /// Explains why this node cannot join, if another member has its name.
    pub(super) fn name_conflict(&self) -> Option<String> {
        let (state, name) = (self.discovery.state(), &self.options.info.name);
        let mut others = state.members.iter().filter(|(node, _)| **node != self.identity.node);
        let (_, other) = others.find(|(_, m)| m.info.name == *name && m.state != MemberState::Left)?;
        Some(match other.info.address == self.options.info.address {
            true => status::lost_disk(name),
            false => format!(
                "the member at {} is also named {name}. Change cluster.node_name or, if that member is lost, run \
                 `sextant ingester remove {name}`",
                other.info.address
            ),
        })
    }

    /// Registers, and again whenever the cluster requires a newer format version, or has given up on this node for its silence.
    pub(super) async fn stay_registered(&self) {
        let mut states = self.discovery.watch();
        let mut said = String::new();
        loop {
            match self.register().await {
                Ok(pinned) => {
                    let is_due = |state: &Arc<State>| {
                        match state.members.get(&self.identity.node).map(|me| me.state) {
                            // Registering would make a removed node join again.
                            Some(MemberState::Left) => Mark::Silent.is_on(state, self.identity.node),
                            Some(_) => format::required(state).min(FormatVersion::CURRENT) > pinned,
                            None => true,
                        }
                    };
                    if states.wait_for(is_due).await.is_err() {
                        return;
                    }
                }
                Err(reason) => {
                    let reason = self.name_conflict().unwrap_or(reason);
                    if reason != said {
                        tracing::warn!(%reason, "this node is not a member yet");
                        said = reason;
                    }
                    tokio::time::sleep(LOOK_PAUSE).await;
                }
            }
        }
    }
}
