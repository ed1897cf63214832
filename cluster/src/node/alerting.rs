//! Manages the node's replica of the alerting state. It is placed like the metadata.

use bytes::Bytes;
use prost::Message;
use sextant_cluster_client::{alerting::founders, message::Request};
use sextant_kv::messages;
use sextant_replication::{Bootstrap, GroupOptions, metadata::State};

use super::{IngesterNode, shards::members};
use crate::alerting::ALERTING_GROUP;

impl IngesterNode {
    pub(super) async fn tend_alerting(&self, state: &State) {
        let Some(group) = self.alerting.group() else {
            let bootstrap = match founders(state) {
                _ if self.alerting.has_log() => Bootstrap::Join,
                Some(founders) if founders.contains(&self.identity.node) => {
                    Bootstrap::Members(members(state, &founders))
                }
                _ => return,
            };
            if let Err(reason) = self.open_alerting(bootstrap).await {
                tracing::error!(%reason, "the replica of the alerting state failed to open");
            }
            return;
        };
        if group.is_leader() {
            self.move_addresses(&group, state).await;
            self.tend_replicas(&group, state, Request::OpenAlerting).await;
        }
    }

    pub(super) async fn open_alerting(&self, bootstrap: Bootstrap) -> Result<(), String> {
        let _one = self.opening.lock().await;
        if self.alerting.group().is_none() {
            let opened = self.alerting.open(GroupOptions { bootstrap, ..self.options.group.clone() }).await;
            self.raft.add(ALERTING_GROUP, self.note_open(ALERTING_GROUP, opened)?);
        }
        Ok(())
    }

    /// Serves the cluster's id followed by a request.
    pub(crate) async fn answer_alerting(&self, mut body: Bytes) -> Result<Bytes, String> {
        let cluster = self.identity.cluster.0.to_be_bytes();
        if !body.starts_with(&cluster) {
            return Err(format!("that node belongs to cluster {}", self.identity.cluster));
        }
        let request = messages::Request::decode(body.split_off(cluster.len())).map_err(|e| e.to_string())?;
        let reply = self.alerting.serve(request.kind.ok_or("unknown request")?).await?;
        Ok(messages::Reply { kind: Some(reply) }.encode_to_vec().into())
    }
}
