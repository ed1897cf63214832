//! Distributor, ingester, compactor and querier on a temporary directory: the real write path without sockets.

use std::{path::Path, sync::Arc};

use sextant_compactor::{Compactor, CompactorConfig};
use sextant_distributor::{Distributor, DistributorConfig};
use sextant_grpc::plain_connect;
use sextant_ingester::{Ingester, IngesterConfig};
use sextant_limits::LimitsHandle;
use sextant_model::{ScopedTenant, TenantId};
use sextant_proto::FormatVersion;
use sextant_querier_engine::{DataSource, Querier, QuerierConfig, Workers};
use sextant_shard::ShardClient;
use sextant_storage::{
    BlockCache, Manifest, ManifestOptions, Manifests, StoreOptions, open_store, upload_block,
};
use sextant_storage_table::{TableSource, write_table_block};
use sextant_tables::{Column, Selection, Signal, Table};

/// The roles.
pub struct Stack {
    pub distributor: Arc<Distributor>,
    pub ingester: Arc<Ingester>,
    pub querier: Querier,
    pub compactor: Arc<Compactor>,
    /// What queriers read.
    pub source: DataSource,
    pub limits: LimitsHandle,
    _folder: Option<tempfile::TempDir>,
}

impl Stack {
    /// Starts the roles with this many shards.
    pub async fn start(shards: u32) -> Self {
        Self::start_with(shards, 1).await
    }

    /// The same with several queriers that distribute every eligible query, over gRPC on loopback.
    pub async fn start_with(shards: u32, queriers: usize) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let stack = Self::open(folder.path(), shards, queriers).await;
        Self { _folder: Some(folder), ..stack }
    }

    /// The same on a directory that may have data. The bucket is its subdirectory `objects`.
    pub async fn open(folder: &Path, shards: u32, queriers: usize) -> Self {
        Self::open_with(folder, IngesterConfig { shards, ..IngesterConfig::default() }, queriers).await
    }

    pub async fn open_with(folder: &Path, config: IngesterConfig, queriers: usize) -> Self {
        let objects = folder.join("objects");
        std::fs::create_dir_all(&objects).unwrap();
        let store = open_store(&format!("file://{}", objects.display()), &StoreOptions::default()).unwrap();
        let manifests =
            Arc::new(Manifests::new(store.clone(), sextant_storage::METRICS, ManifestOptions::default()));
        let config = IngesterConfig { data_dir: folder.to_owned(), log_segment_bytes: 8 << 20, ..config };
        let ingester = Ingester::open(config, manifests.clone()).await.unwrap();
        let limits = LimitsHandle::default();
        let distributor =
            Arc::new(Distributor::new(DistributorConfig::default(), limits.clone(), ingester.clone()));
        let cache = BlockCache::new(64 << 20);
        let source = DataSource {
            store: store.clone(),
            manifests: manifests.clone(),
            shards: ingester.clone(),
            cache,
        };
        let querier = match queriers {
            1 => Querier::new(source.clone(), limits.clone(), QuerierConfig::default()).unwrap(),
            n => sharing(n, &source, &limits, &[]).await,
        };
        let compactor =
            Arc::new(Compactor::new(CompactorConfig::default(), limits.clone(), store, manifests));
        Self { distributor, ingester, querier, compactor, source, limits, _folder: None }
    }

    /// Flushes and merges everything.
    pub async fn flush_and_compact(&self, tenant: &TenantId) {
        self.ingester.flush_now().await.unwrap();
        self.compactor.compact(tenant).await.unwrap();
    }

    /// Stores the rows in the only shard of another stack as earlier releases did: spans without an index, and stacks without trees.
    pub async fn add_released_block(&self, other: &Self, tenant: &ScopedTenant, table: Table) {
        let DataSource { manifests, shards, cache, .. } = other.source.clone();
        let view = TableSource { manifests, shards, cache }.view(tenant, table, None).await.unwrap();
        let shard = other.ingester.shards_of(tenant).next().unwrap();
        let columns = Vec::from_iter((0..=table.position).map(Column::Stored));
        let rows = view.recent(shard, &columns, &Selection::default()).await.unwrap();
        let files = write_table_block(table, rows.batches, FormatVersion::V4).unwrap().unwrap();
        upload_block(&self.source.store, tenant, &files).await.unwrap();
        let add = |old: &Manifest| {
            let mut new = old.clone();
            new.blocks.push(files.meta.clone());
            Ok(new)
        };
        let manifests = self.source.manifests.of(Signal::Table(table));
        manifests.commit_blocks(tenant, &[files.meta.id], add).await.unwrap();
    }
}

/// Starts queriers that serve as each other's workers, and returns the first. They also know of `others`, which may be down.
pub async fn sharing(n: usize, source: &DataSource, limits: &LimitsHandle, others: &[&str]) -> Querier {
    all_sharing(n, source, limits, others).await.remove(0)
}

/// Like [`sharing`], but returns them all.
pub async fn all_sharing(
    n: usize,
    source: &DataSource,
    limits: &LimitsHandle,
    others: &[&str],
) -> Vec<Querier> {
    let mut sockets = Vec::new();
    for _ in 0..n {
        sockets.push(tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap());
    }
    let mut addresses: Vec<String> = sockets.iter().map(|s| s.local_addr().unwrap().to_string()).collect();
    addresses.extend(others.iter().map(|&o| o.to_owned()));
    let mut queriers = Vec::new();
    for (socket, own) in sockets.into_iter().zip(addresses.clone()) {
        let all = addresses.clone();
        let workers = Workers { own, addresses: Arc::new(move || all.clone()), connect: plain_connect() };
        let config = QuerierConfig { distribute_samples: 0, ..QuerierConfig::default() };
        let source = DataSource { cache: BlockCache::new(64 << 20), ..source.clone() };
        let querier = Querier::with_workers(source, limits.clone(), config, Some(workers)).unwrap();
        let service = querier.worker_service();
        let incoming = tonic::transport::server::TcpIncoming::from(socket).with_nodelay(Some(true));
        tokio::spawn(tonic::transport::Server::builder().add_service(service).serve_with_incoming(incoming));
        // Its service holds nothing of it. Its threads and files must end with the test's runtime.
        let kept = querier.clone();
        tokio::spawn(async move {
            let _kept = kept;
            std::future::pending::<()>().await;
        });
        queriers.push(querier);
    }
    queriers
}

/// The value of `sextant_querier_<name>_total`.
pub fn counter(querier: &Querier, name: &str) -> u64 {
    let (mut text, prefix) = (String::new(), format!("sextant_querier_{name}_total "));
    querier.metrics().render(&mut text);
    text.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok()).unwrap()
}
