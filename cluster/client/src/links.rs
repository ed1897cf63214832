//! Reaches the link tables of a cluster's ingesters (ADR 25).

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use prost::Message;
use sextant_links::{Batch, Replicas, Replies, ShardedLinks};
use sextant_replication::metadata::{INGESTER, MemberInfo, MemberState, State};

use crate::{ClusterClient, Discovery};

/// A method of the service that only the data roles may call.
pub const PATH: &str = "/sextant.v1.AlertingState/Links";

/// Ends a call before its batch is cancelled, because only a failed call makes the client reconnect.
const PATIENCE: Duration = Duration::from_millis(950);

/// The link tables of a cluster, which divide the links by key.
pub fn connect(discovery: Arc<Discovery>, client: ClusterClient) -> ShardedLinks {
    ShardedLinks::new(Arc::new(Ingesters { discovery, client }))
}

struct Ingesters {
    discovery: Arc<Discovery>,
    client: ClusterClient,
}

fn active(state: &State) -> impl Iterator<Item = &MemberInfo> {
    let members = state.members.values().filter(|member| member.state == MemberState::Active);
    members.map(|member| &member.info).filter(|info| info.role == INGESTER)
}

#[async_trait]
impl Replicas for Ingesters {
    fn names(&self) -> Vec<String> {
        active(&self.discovery.state()).map(|info| info.name.clone()).collect()
    }

    async fn send(&self, name: &str, mut batch: Batch) -> Result<Replies, String> {
        let state = self.discovery.state();
        let address = &active(&state).find(|info| info.name == name).ok_or("it is not active")?.address;
        batch.cluster = self.client.cluster().0.to_be_bytes().into();
        let reply = self.client.send(address, PATH, batch.encode_to_vec().into(), PATIENCE).await;
        let body = reply.map_err(|error| error.to_string())?;
        Replies::decode(body).map_err(|error| error.to_string())
    }
}
