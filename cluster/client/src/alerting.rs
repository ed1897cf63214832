//! Reaches the alerting state on the ingesters. The first write records the group's founders in the metadata, and they create it.

use std::{future::ready, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt as _, future::select_ok, stream};
use parking_lot::Mutex;
use prost::Message;
use sextant_kv::{
    Backend,
    messages::{Changes, Reply, Request, Wait, reply, request},
};
use sextant_replication::{
    NodeId,
    metadata::{Command, State, repair},
};
use tokio::time::{Instant, sleep, timeout};

use crate::{ClusterClient, Discovery, discovery, survey::Survey};

const PATH: &str = "/sextant.v1.AlertingState/Call";
const NAMESPACE: &str = "alerting";
const FOUNDERS: &str = "founders";
/// The number of the group's founders.
pub const REPLICAS: usize = 3;
const ATTEMPT: Duration = Duration::from_secs(5);
const PROBE: Duration = Duration::from_secs(2);
/// How often the ingesters are asked for a new leader while a response is overdue.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// No attempt begins later than this.
const PATIENCE: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(200);

/// The first members of the group, once it is needed.
pub fn founders(state: &State) -> Option<Vec<NodeId>> {
    serde_json::from_str(&state.value(NAMESPACE, FOUNDERS)?.text).ok()
}

/// The alerting state of a cluster.
pub struct RemoteAlerting {
    discovery: Arc<Discovery>,
    client: ClusterClient,
    leader: Mutex<Option<String>>,
    /// Pending calls take turns to probe, so that their number adds no load.
    probing: tokio::sync::Mutex<()>,
}

impl RemoteAlerting {
    pub fn new(discovery: Arc<Discovery>, client: ClusterClient) -> Self {
        Self { discovery, client, leader: Mutex::default(), probing: tokio::sync::Mutex::default() }
    }

    fn encode(&self, request: request::Kind) -> Bytes {
        let request = Request { kind: Some(request) }.encode_to_vec();
        [&self.client.cluster().0.to_be_bytes()[..], &request].concat().into()
    }

    async fn send(&self, address: &str, body: Bytes, within: Duration) -> Result<reply::Kind, String> {
        let reply = self.client.send(address, PATH, body, within).await.map_err(|e| e.to_string())?;
        Reply::decode(reply).ok().and_then(|reply| reply.kind).ok_or_else(|| "unknown reply".to_owned())
    }

    /// Asks the ingesters at once, so that one that hangs costs nothing. Only the leader answers.
    async fn find_leader(&self, addresses: &[String]) -> Result<String, String> {
        let probe = self.encode(request::Kind::Wait(Wait { after: u64::MAX }));
        let ask = |address: &String| {
            let (address, probe) = (address.clone(), probe.clone());
            Box::pin(async move { self.send(&address, probe, PROBE).await.map(|_| address) })
        };
        if addresses.is_empty() {
            return Err(crate::CallError::Nobody.to_string());
        }
        let (leader, _) =
            select_ok(addresses.iter().map(ask)).await.map_err(|e| format!("no leader ({e})"))?;
        Ok(self.leader.lock().insert(leader).clone())
    }

    /// Completes once another ingester leads. A hung leader is replaced long before a call to it times out.
    async fn replaced(&self, leader: &str) {
        let _turn = self.probing.lock().await;
        if self.leader.lock().as_ref().is_some_and(|known| known != leader) {
            return;
        }
        // Configured peers are left out, because one may be another name of the same leader.
        let mut others = discovery::addresses(&[], &self.discovery.state());
        others.retain(|address| address != leader);
        // Probes overlap, because one that precedes the election waits for the hung ingesters.
        stream::repeat(PROBE_INTERVAL)
            .then(sleep)
            .map(|()| self.find_leader(&others))
            .buffer_unordered(usize::MAX)
            .any(|found| ready(found.is_ok()))
            .await;
    }

    async fn found(&self, state: &State) -> Result<(), String> {
        if let Some(obstacle) = self.discovery.obstacle() {
            return Err(obstacle);
        }
        let survey = Survey::take(&self.client, state).await;
        let founders = repair::founders(state, |node| survey.can_vote(node));
        let value = serde_json::to_string(&founders).ok().filter(|_| !founders.is_empty());
        let record = Command::Put {
            namespace: NAMESPACE.to_owned(),
            key: FOUNDERS.to_owned(),
            expected: Some(0),
            value: Some(value.ok_or("no ingester is active")?),
        };
        self.client
            .propose(&self.discovery.addresses(), &record, ATTEMPT)
            .await
            .map_err(|e| e.to_string())?;
        // Until then, this process would read an empty state.
        timeout(ATTEMPT, self.founded()).await.map_err(|_| "the metadata is behind".to_owned())
    }

    async fn founded(&self) {
        let _ = self.discovery.watch().wait_for(|state| founders(state).is_some()).await;
    }

    async fn attempt(&self, request: &request::Kind) -> Result<reply::Kind, String> {
        self.discovery.check_admitted()?;
        let state = self.discovery.state();
        if state.value(NAMESPACE, FOUNDERS).is_none() {
            match request {
                request::Kind::Read(read) if read.since == 0 => {
                    return Ok(reply::Kind::Changes(Changes::default()));
                }
                request::Kind::Wait(wait) if wait.after == 0 => {
                    let _ = timeout(ATTEMPT, self.founded()).await;
                    return Ok(reply::Kind::Revision(0));
                }
                // A reader that knows a revision has outlived an earlier cluster.
                _ => self.found(&state).await?,
            }
        }
        let known = self.leader.lock().clone();
        let leader = match known {
            Some(leader) => leader,
            None => self.find_leader(&self.discovery.addresses()).await?,
        };
        let is_long_poll = matches!(request, request::Kind::Wait(_));
        let reply = tokio::select! {
            biased;
            reply = self.send(&leader, self.encode(request.clone()), ATTEMPT) => reply,
            () = self.replaced(&leader), if !is_long_poll => Err(format!("{leader} is no longer the leader")),
        };
        reply.inspect_err(|_| drop(self.leader.lock().take_if(|known| *known == leader)))
    }
}

#[async_trait]
impl Backend for RemoteAlerting {
    async fn call(&self, request: request::Kind) -> Result<reply::Kind, String> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            match self.attempt(&request).await {
                Err(_) if Instant::now() < deadline => sleep(PAUSE).await,
                done => return done,
            }
        }
    }
}
