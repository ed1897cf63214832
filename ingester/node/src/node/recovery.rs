//! A node's part in a recovery: it rebuilds a group from its own replica, or finds that it was given up and stays out.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::{join, join_all};
use sextant_cluster_client::{
    discovery, format,
    lineage::{Creation, Mark, position_floor},
    message::{RepairRequest, Reply, Request, number_of},
};
use sextant_replication::{
    Bootstrap, GroupId, Member, NodeId,
    metadata::{ALERTING_GROUP, Command, METADATA_GROUP, State},
};
use sextant_shard::ShardId;
use tokio::time::{sleep, timeout};

use super::{HELLO_PATIENCE, IngesterNode};
use crate::{alerting, bucket::RECOVERED_WITHOUT};

/// How often the bucket is asked, for a node that no member of the recovered cluster can reach.
const BAR_INTERVAL: Duration = Duration::from_secs(60);
const HEARTBEAT_PAUSE: Duration = Duration::from_secs(2);
/// Longer than a round of the planner that waits for silent members.
const HEARTBEAT_PATIENCE: Duration = Duration::from_secs(8);

impl IngesterNode {
    pub(crate) async fn answer_repair(self: Arc<Self>, body: Bytes) -> Result<Bytes, String> {
        match self.decode(&body)? {
            RepairRequest::Report => {}
            RepairRequest::ReportAndProbe => self.probe_wanted.notify_one(),
            RepairRequest::ConfirmNoLeader => self.confirm_no_leader().await?,
            RepairRequest::Bar(nodes) => {
                for node in nodes {
                    self.bucket.bar(node).await?;
                }
            }
            // Spawned, so that the group is not left closed if the caller disconnects.
            RepairRequest::Rebuild { group, last_term, term, floor, learners } => {
                let node = self.clone();
                let rebuilt = tokio::spawn(async move {
                    node.rebuild(GroupId(group), last_term, term, floor, learners).await
                });
                rebuilt.await.map_err(|e| e.to_string())??;
            }
        }
        serde_json::to_vec(&self.report()).map(Bytes::from).map_err(|e| e.to_string())
    }

    /// While members are silent, the metadata leader shows in the bucket that it has a majority. They may only be cut off.
    pub(super) async fn show_leadership(&self) {
        loop {
            self.misses_members.notified().await;
            if let Err(error) = self.bucket.write_heartbeat().await {
                tracing::debug!(%error, "failed to write the leader's heartbeat");
            }
            sleep(HEARTBEAT_PAUSE).await;
        }
    }

    async fn confirm_no_leader(&self) -> Result<(), String> {
        let Some(before) = self.bucket.read_heartbeat().await? else { return Ok(()) };
        sleep(HEARTBEAT_PATIENCE).await;
        match self.bucket.read_heartbeat().await? == Some(before) {
            true => Ok(()),
            false => Err("the silent ingesters have a majority and still write to the bucket, so this side is only cut off. Repair the network".to_owned()),
        }
    }

    async fn rebuild(
        &self,
        group: GroupId,
        last_term: Option<u64>,
        term: u64,
        floor: u64,
        mut members: BTreeMap<NodeId, String>,
    ) -> Result<(), String> {
        let payload = match group {
            METADATA_GROUP => Command::skip_to(floor).encode().map_err(|e| e.to_string())?,
            ALERTING_GROUP => alerting::skip_to(floor),
            _ => {
                let payload =
                    self.ingester.recovery_payload(ShardId(number_of(group)), position_floor(floor));
                payload.await.map_err(|e| e.to_string())?
            }
        };
        tracing::warn!(%group, "rebuilding a group from this replica alone");
        members.insert(self.identity.node, self.options.info.address.clone());
        let members = members.into_iter().map(|(node, address)| (node, Member { address })).collect();
        let forced = {
            let opening = self.opening.lock().await;
            if self.ingester.wal().last_entry(group).map(|last| last.0) != last_term {
                return Err("the group has had a leader since the survey".to_owned());
            }
            self.close(group, &opening).await;
            self.ingester.wal().force_sole_voter(group, self.identity.node, members, term, payload).await
        };
        self.open(group, Bootstrap::Join).await?;
        forced.map_err(|e| e.to_string())
    }

    /// Asks the bucket and the other members whether this node was given up while it was away. Neither has to respond.
    pub(super) async fn check_standing(&self) {
        let Some(own) = self.metadata().map(|metadata| metadata.state()) else { return };
        let asked = discovery::addresses(&self.options.peers, &own).into_iter().map(|address| async move {
            let request = Request::State { after: 0, wait_ms: 0 };
            if let Ok(Reply::State(state)) = self.client.call(&address, request, HELLO_PATIENCE).await {
                self.compare_history(&state);
            }
        });
        let _ = join(join_all(asked), timeout(HELLO_PATIENCE, self.bucket.check_bar())).await;
    }

    fn compare_history(&self, other: &State) {
        let me = self.identity.node;
        let own =
            self.metadata().map(|metadata| metadata.state()).filter(|own| own.members.contains_key(&me));
        let is_superseded =
            own.zip(Creation::of(other)).is_some_and(|(own, creation)| match Creation::of(&own) {
                Some(own) => own.id < creation.id,
                None => !format::is_new(&own) && !other.members.contains_key(&me),
            });
        if is_superseded {
            self.bucket.note_bar("the cluster was created again while it was away");
        } else if Mark::Barred.is_on(other, me) {
            self.bucket.note_bar(RECOVERED_WITHOUT);
        }
    }

    /// Returns the reason.
    pub(super) async fn until_barred(&self) -> &str {
        let follow = async {
            let mut changes = self.discovery.watch();
            loop {
                self.compare_history(&self.discovery.state());
                if changes.changed().await.is_err() {
                    return;
                }
            }
        };
        let poll = async {
            while !self.bucket.barred.initialized() {
                let _ = self.bucket.check_bar().await;
                sleep(BAR_INTERVAL).await;
            }
        };
        tokio::select! {
            reason = self.bucket.barred.wait() => reason,
            _ = join(follow, poll) => self.bucket.barred.wait().await,
        }
    }
}
