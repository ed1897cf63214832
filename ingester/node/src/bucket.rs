//! What a cluster keeps in the bucket, because it must outlast every data directory.
//!
//! ```text
//! cluster/record        the latest `Record`, as JSON
//! cluster/barred/NODE   exists if a recovery has given up that node
//! cluster/heartbeat     rewritten by the metadata leader while members are silent
//! cluster/probes/NODE   written and read by a node that doubts its access
//! ```

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use object_store::{ObjectStore, ObjectStoreExt};
use serde::{Deserialize, Serialize};
use sextant_cluster_client::{discovery, layout, lineage::Creation, recovery::BAR_LEASE};
use sextant_model::with_causes;
use sextant_replication::{NodeId, metadata::State};
use sextant_shard::Layout;
use tokio::{
    sync::{Mutex, SetOnce},
    time::{Instant, timeout},
};

const RECORD: &str = "cluster/record";
const HEARTBEAT: &str = "cluster/heartbeat";
const PATIENCE: Duration = Duration::from_secs(20);
pub(crate) const PROBE_PATIENCE: Duration = Duration::from_secs(5);
pub(crate) const RECOVERED_WITHOUT: &str = "`sextant cluster recover` has rebuilt its groups without it";

/// What the next creation of the cluster needs to know of this one.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) creation: u64,
    /// The shard count that it was created with.
    pub(crate) shards: u32,
    pub(crate) layout: Layout,
    pub(crate) peers: Vec<String>,
    /// The addresses of its ingesters.
    pub(crate) ingesters: Vec<String>,
}

impl Record {
    pub(crate) fn of(state: &State, creation: Creation, peers: &[String]) -> serde_json::Result<Self> {
        Ok(Self {
            creation: creation.id,
            shards: state.cluster.map_or(0, |cluster| cluster.shards),
            layout: layout::of(state)?,
            peers: peers.to_vec(),
            ingesters: discovery::addresses(&[], state),
        })
    }

    /// Whether the same processes may follow both clusters. A restored copy of a bucket has the record of another installation.
    pub(crate) fn shares(&self, peers: &[String]) -> bool {
        self.peers.iter().any(|peer| peers.contains(peer))
    }
}

/// One node's access to those objects.
pub(crate) struct Bucket {
    store: Arc<dyn ObjectStore>,
    node: NodeId,
    /// When the last check for a bar began.
    checked: Mutex<Option<Instant>>,
    /// Why this node is barred, whether the bucket or another member said so.
    pub(crate) barred: SetOnce<String>,
}

fn bar_path(node: NodeId) -> String {
    format!("cluster/barred/{node}")
}

async fn within<T>(
    limit: Duration,
    call: impl Future<Output = object_store::Result<T>>,
) -> Result<T, String> {
    let done = timeout(limit, call)
        .await
        .map_err(|_| format!("the object store did not respond within {limit:?}"))?;
    done.map_err(|error| with_causes(&format!("the object store failed: {error}"), &error))
}

impl Bucket {
    pub(crate) fn new(store: Arc<dyn ObjectStore>, node: NodeId) -> Self {
        Self { store, node, checked: Mutex::default(), barred: SetOnce::new() }
    }

    async fn get(&self, path: &str) -> object_store::Result<Option<Bytes>> {
        match self.store.get(&path.into()).await {
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            found => found?.bytes().await.map(Some),
        }
    }

    async fn put(&self, path: &str, content: Vec<u8>) -> object_store::Result<()> {
        self.store.put(&path.into(), content.into()).await.map(drop)
    }

    pub(crate) async fn read_record(&self) -> Result<Option<Record>, String> {
        let found = within(PATIENCE, self.get(RECORD)).await?;
        let invalid =
            |error| format!("the object {RECORD} is corrupt ({error}); delete it, and restart every process");
        found.map(|bytes| serde_json::from_slice(&bytes).map_err(invalid)).transpose()
    }

    pub(crate) async fn write_record(&self, record: &Record) -> Result<(), String> {
        within(PATIENCE, self.put(RECORD, serde_json::to_vec(record).map_err(|e| e.to_string())?)).await
    }

    /// The level that 0.5.0 has stored, as JSON.
    pub(crate) async fn read_level(&self) -> Result<Option<String>, String> {
        let found = within(PATIENCE, self.get("compatibility")).await?;
        Ok(found.map(|json| String::from_utf8_lossy(&json).into_owned()))
    }

    pub(crate) async fn read_heartbeat(&self) -> Result<Option<Bytes>, String> {
        within(PATIENCE, self.get(HEARTBEAT)).await
    }

    pub(crate) async fn write_heartbeat(&self) -> Result<(), String> {
        within(PATIENCE, self.put(HEARTBEAT, sextant_model::clock::now_ms().to_string().into())).await
    }

    pub(crate) async fn bar(&self, node: NodeId) -> Result<(), String> {
        within(PATIENCE, self.put(&bar_path(node), b"barred".into())).await
    }

    pub(crate) fn note_bar(&self, cause: &str) {
        let _ = self.barred.set(format!(
            "this ingester is barred, because {cause}. Empty its data directory and restart it"
        ));
    }

    /// Fails if this node was barred more than [`BAR_LEASE`] ago. It also fails if that cannot be read.
    pub(crate) async fn check_bar(&self) -> Result<(), String> {
        let called = Instant::now();
        let mut checked = self.checked.lock().await;
        if checked.is_none_or(|at| at + BAR_LEASE <= called) {
            let begun = Instant::now();
            if within(PATIENCE, self.get(&bar_path(self.node))).await?.is_some() {
                self.note_bar(RECOVERED_WITHOUT);
            }
            *checked = Some(begun);
        }
        self.barred.get().cloned().map_or(Ok(()), Err)
    }

    pub(crate) async fn probe(&self) -> Result<(), String> {
        let path = format!("cluster/probes/{}", self.node);
        let both = futures::future::try_join(self.put(&path, b"probe".into()), self.get(&path));
        within(PROBE_PATIENCE, both).await.map(drop)
    }
}
