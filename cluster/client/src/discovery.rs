//! Follows the metadata from a process that has no replica of it, by long-polling any ingester that responds.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use parking_lot::Mutex;
use sextant_proto::FormatVersion;
use sextant_replication::metadata::{INGESTER, MemberState, State};
use sextant_shard::{Layout, Placement, PlacementView, Replica, ShardPlacement};
use tokio::{sync::watch, task::JoinHandle};
use tracing::warn;

use crate::{
    admission::{self, Admission},
    client::{CallError, ClusterClient},
    format, layout, lineage,
    message::{Reply, Request},
};

/// How long a long poll waits for a change. A hung node is abandoned slightly later.
const WAIT: Duration = Duration::from_secs(5);
const PATIENCE: Duration = Duration::from_secs(7);
/// Backoff after a node fails to respond.
const PAUSE: Duration = Duration::from_millis(200);

/// Tracks the latest known state until dropped. The state never goes back to an older revision, or to an earlier creation of the cluster.
///
/// Until the process is admitted, its placement is empty and its format is unknown, so it can reach no shard.
pub struct Discovery {
    peers: Arc<Mutex<Vec<String>>>,
    state: watch::Receiver<Arc<State>>,
    placement: watch::Receiver<Arc<PlacementView>>,
    format: watch::Receiver<FormatVersion>,
    layout: watch::Receiver<Arc<Layout>>,
    admission: watch::Receiver<Admission>,
    /// Why no ingester can be reached or, before the first state, why there is none.
    failure: watch::Receiver<Option<CallError>>,
    task: JoinHandle<()>,
}

impl Drop for Discovery {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Discovery {
    /// Starts polling: first `peers`, then every ingester listed in the state.
    pub fn start(peers: Vec<String>, client: ClusterClient) -> Arc<Self> {
        let peers = Arc::new(Mutex::new(peers));
        let (states, state) = watch::channel(Arc::new(State::default()));
        let (placements, placement) = watch::channel(Arc::new(PlacementView::default()));
        let (failures, failure) = watch::channel(None);
        let (formats, format) = watch::channel(FormatVersion::V1);
        let (layouts, layout) = watch::channel(Arc::default());
        let (admissions, admission) = watch::channel(Admission::Unknown);
        let senders = Senders { states, placements, formats, layouts, admissions, failures };
        let known_peers = peers.clone();
        // One task runs both, so that the placement is never published from two states at once.
        let task = tokio::spawn(async move {
            tokio::join!(follow(&known_peers, &client, &senders), senders.admit(&known_peers, &client));
        });
        Arc::new(Self { peers, state, placement, format, layout, admission, failure, task })
    }

    /// The latest state. Its revision is 0 until one has been received.
    pub fn state(&self) -> Arc<State> {
        self.state.borrow().clone()
    }

    /// Watches the latest state.
    pub fn watch(&self) -> watch::Receiver<Arc<State>> {
        self.state.clone()
    }

    /// Watches whether this process may work.
    pub fn admission(&self) -> watch::Receiver<Admission> {
        self.admission.clone()
    }

    /// Returns once this process may work. Before that, it must change neither the bucket nor the cluster.
    pub async fn until_admitted(&self) {
        let mut admission = self.admission();
        if admission.wait_for(|admission| *admission == Admission::Granted).await.is_err() {
            std::future::pending().await
        }
    }

    /// Fails with the reason if this process may not work yet.
    pub fn check_admitted(&self) -> Result<(), String> {
        let admission = self.admission.borrow().clone();
        match admission {
            Admission::Granted => Ok(()),
            Admission::Unknown => Err(self.obstacle().unwrap_or_else(|| admission.to_string())),
            _ => Err(admission.to_string()),
        }
    }

    /// The addresses of the ingesters: the peers and the members.
    pub fn addresses(&self) -> Vec<String> {
        addresses(&self.peers.lock(), &self.state())
    }

    /// Also asks an ingester that is not among the configured peers.
    pub fn add_peer(&self, address: String) {
        self.peers.lock().push(address);
    }

    /// Why the shards cannot be used; `None` when each is placed and some ingester responds.
    pub fn obstacle(&self) -> Option<String> {
        let state = self.state();
        let failure = self.failure.borrow().as_ref().map(ToString::to_string);
        if let Some(reason) =
            failure.or_else(|| state.cluster.is_none().then(|| self.peers.lock().join(", ")))
        {
            return Some(format!("no ingester of the cluster responds ({reason})"));
        }
        // Shards that are still being added hold up nothing.
        let in_use = self.layout.borrow().status().shards;
        let bare = state.shards.range(..in_use).find(|(_, record)| record.replicas.is_empty());
        if let Some((shard, _)) = bare {
            return Some(format!("shard {shard} has no ingesters yet"));
        }
        let admission = self.admission.borrow();
        (*admission != Admission::Granted).then(|| admission.to_string())
    }
}

#[deny(clippy::missing_trait_methods)]
impl Placement for Discovery {
    fn shards(&self) -> watch::Receiver<Arc<PlacementView>> {
        self.placement.clone()
    }

    fn format(&self) -> watch::Receiver<FormatVersion> {
        self.format.clone()
    }

    fn layout(&self) -> Option<watch::Receiver<Arc<Layout>>> {
        Some(self.layout.clone())
    }
}

pub fn addresses(peers: &[String], state: &State) -> Vec<String> {
    let mut all = peers.to_vec();
    for member in state.members.values() {
        if member.info.role == INGESTER
            && member.state != MemberState::Left
            && !all.contains(&member.info.address)
        {
            all.push(member.info.address.clone());
        }
    }
    all
}

struct Senders {
    states: watch::Sender<Arc<State>>,
    placements: watch::Sender<Arc<PlacementView>>,
    formats: watch::Sender<FormatVersion>,
    layouts: watch::Sender<Arc<Layout>>,
    admissions: watch::Sender<Admission>,
    failures: watch::Sender<Option<CallError>>,
}

impl Senders {
    async fn admit(&self, peers: &Mutex<Vec<String>>, client: &ClusterClient) {
        admission::wait(client, peers, self.states.subscribe(), &self.admissions).await;
        let state = self.states.borrow().clone();
        self.publish_placement(&state);
        self.admissions.send_replace(Admission::Granted);
    }

    fn publish(&self, state: State) {
        match layout::of(&state) {
            Ok(layout) => drop(self.layouts.send_replace(Arc::new(layout))),
            Err(error) => tracing::error!(%error, "cannot read the shard layout"),
        }
        if *self.admissions.borrow() == Admission::Granted {
            self.publish_placement(&state);
        }
        self.states.send_replace(Arc::new(state));
    }

    fn publish_placement(&self, state: &State) {
        // Before the placement, so that the first write to a new cluster has its version.
        let active = format::active(state).min(FormatVersion::CURRENT);
        if active > *self.formats.borrow() {
            self.formats.send_replace(active);
        }
        self.placements.send_if_modified(|view| {
            let new = view_of(state);
            let is_new = new != **view;
            if is_new {
                *view = Arc::new(new);
            }
            is_new
        });
    }
}

async fn follow(peers: &Mutex<Vec<String>>, client: &ClusterClient, senders: &Senders) {
    let Senders { states, failures, .. } = senders;
    let mut turn = 0;
    loop {
        let known = states.borrow().clone();
        let all = addresses(&peers.lock(), &known);
        let Some(address) = all.get(turn % all.len().max(1)) else { return };
        // No long poll during an outage: the first response makes the process ready again.
        let wait_ms = if failures.borrow().is_some() { 0 } else { WAIT.as_millis() as u64 };
        let reply = client.call(address, Request::State { after: known.revision, wait_ms }, PATIENCE).await;
        let failure = match &reply {
            // Shards work without a metadata leader, so any ingester that accepts this process counts.
            Err(error) if known.cluster.is_none() || !any_accepts(client, &all, &Request::Hello).await => {
                Some(error.clone())
            }
            _ => None,
        };
        if let (None, Some(error)) = (failures.send_replace(failure.clone()), failure) {
            warn!(%error, "no ingester of the cluster responds");
        }
        match reply {
            Ok(Reply::State(state)) if lineage::order(&state) > lineage::order(&known) => {
                senders.publish(*state);
            }
            // No change. Move on to the next node anyway, because one that was removed or partitioned from the metadata
            // group never sees changes.
            Ok(Reply::State(state)) if state.revision == known.revision => turn += 1,
            // This node is behind, or did not respond.
            _ => {
                turn += 1;
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

pub(crate) async fn any_accepts(client: &ClusterClient, addresses: &[String], request: &Request) -> bool {
    let mut calls: FuturesUnordered<_> =
        addresses.iter().map(|a| client.call(a, request.clone(), WAIT)).collect();
    while let Some(reply) = calls.next().await {
        if reply.is_ok() {
            return true;
        }
    }
    false
}

fn view_of(state: &State) -> PlacementView {
    // Writers must not encode batches before a new cluster has chosen its format version.
    if !format::may_place(state) {
        return PlacementView::default();
    }
    let replica = |node: &sextant_replication::NodeId| {
        let member = state.members.get(node)?;
        Some(Replica { node: node.0, address: member.info.address.clone() })
    };
    let shard = |record: &sextant_replication::metadata::ShardRecord| ShardPlacement {
        replicas: record.replicas.iter().filter_map(replica).collect(),
        leader: record.replicas.first().map(|n| n.0),
    };
    PlacementView {
        shard_count: state.shards.len() as u32,
        shards: state.shards.values().map(shard).collect(),
    }
}
