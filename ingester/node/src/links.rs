//! Reaches the link tables of a cluster's ingesters (ADR 25), and reports a table's metrics.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use prost::Message;
use sextant_cluster_client::{
    ClusterClient, Discovery,
    links::{PATH, RemoteLinks},
};
use sextant_links::{Batch, Exchange, Found, LinkTable, Links, Replicas, Replies, ShardedLinks};
use sextant_proto::{FormatVersion, rpc::Placement};
use sextant_replication::metadata::{INGESTER, MemberInfo, MemberState, State};
use sextant_runtime::metrics::Metrics;
use tokio::sync::watch;

/// Ends a call before its batch is cancelled, because only a failed call makes the client reconnect.
const PATIENCE: Duration = Duration::from_millis(950);

/// Divides links by key once all members can. Until then, each tenant has one ingester.
pub struct ClusterLinks {
    format: watch::Receiver<FormatVersion>,
    by_tenant: RemoteLinks,
    by_key: ShardedLinks,
}

impl ClusterLinks {
    pub fn new(discovery: Arc<Discovery>, client: ClusterClient) -> Self {
        Self {
            format: Placement::format(&*discovery),
            by_tenant: RemoteLinks::new(discovery.clone(), client.clone()),
            by_key: ShardedLinks::new(Arc::new(Ingesters { discovery, client })),
        }
    }
}

#[async_trait]
impl Links for ClusterLinks {
    async fn exchange(&self, tenant: &str, exchange: Exchange) -> Result<Found, String> {
        self.exchange_from(tenant, None, exchange).await
    }

    async fn exchange_from(
        &self,
        tenant: &str,
        cluster: Option<&str>,
        exchange: Exchange,
    ) -> Result<Found, String> {
        let links: &dyn Links =
            if *self.format.borrow() >= FormatVersion::V4 { &self.by_key } else { &self.by_tenant };
        links.exchange_from(tenant, cluster, exchange).await
    }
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

/// Adds the metrics of a link table to `metrics`.
pub fn collect_links(table: &LinkTable, metrics: &mut Metrics) {
    let mut m = metrics.group("sextant_links");
    let help = "How far the slowest agent that trace linking waits for is behind, up to 8 s.";
    m.add("lag_seconds", help, table.lag(Instant::now()).as_secs_f64());
    m.add(
        "evicted_total",
        "Recent calls that the full link table dropped, which may cut eBPF traces.",
        table.evicted(),
    );
}
