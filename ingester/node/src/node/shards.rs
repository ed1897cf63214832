//! Reconciles the node's shard replicas with the metadata.

use std::collections::BTreeMap;

use sextant_cluster_client::lineage::{Creation, position_floor};
use sextant_replication::{Bootstrap, Group, GroupId, Member, NodeId, StateMachine, metadata::State};
use sextant_shard::ShardId;

use super::{CHANGE_PATIENCE, IngesterNode};

impl IngesterNode {
    /// Opens the shards that the metadata assigns to this node, and maintains those it holds.
    pub(super) async fn tend_shards(&self, state: &State) {
        self.ingester.set_shard_count(state.shards.len() as u32);
        self.ingester
            .set_position_floor(Creation::of(state).map_or(0, |creation| position_floor(creation.floor)));
        let me = self.identity.node;
        let is_mine = |shard: u32| state.shards.get(&shard).is_some_and(|s| s.replicas.contains(&me));
        for (&shard, record) in state.shards.iter().filter(|(s, _)| is_mine(**s)) {
            if self.ingester.group(ShardId(shard)).is_none() {
                let has_log = self.ingester.wal().groups().contains(&GroupId(u64::from(shard)));
                let bootstrap = if has_log {
                    Bootstrap::Join
                } else {
                    Bootstrap::Members(members(state, &record.replicas))
                };
                if let Err(reason) = self.open(GroupId(shard.into()), bootstrap).await {
                    tracing::error!(shard, %reason, "failed to open a shard");
                }
            }
        }
        for shard in self.ingester.held() {
            self.close_if_removed(GroupId(shard.0.into()), !is_mine(shard.0)).await;
            if let Some(group) = self.ingester.group(shard).filter(Group::is_leader) {
                self.move_addresses(&group, state).await;
            }
        }
    }

    /// Updates the group with the addresses that its members last registered.
    pub(super) async fn move_addresses<S: StateMachine>(&self, group: &Group<S>, state: &State) {
        for (node, member) in group.members() {
            let Some(known) = state.members.get(&node) else { continue };
            if known.info.address != member.address {
                let now = Member { address: known.info.address.clone() };
                if let Err(error) = group.update_address(node, now, CHANGE_PATIENCE).await {
                    tracing::warn!(%node, %error, "failed to update a member's address");
                }
            }
        }
    }
}

/// The initial members of a new group, with their addresses.
pub(super) fn members(state: &State, replicas: &[NodeId]) -> BTreeMap<NodeId, Member> {
    let member = |node: &NodeId| {
        let address = state.members.get(node)?.info.address.clone();
        Some((*node, Member { address }))
    };
    replicas.iter().filter_map(member).collect()
}
