//! The history of objects in the head of one shard and in its blocks.

mod age;
mod read;
mod reconcile;

use std::{ops::RangeInclusive, sync::Arc};

use arrow_array::RecordBatch;
use serde_json::json;
use sextant_history::{History, version_rows};
use sextant_ingester::{Ingester, IngesterConfig};
use sextant_kubernetes::{Action, Version};
use sextant_model::{ScopedTenant, TenantId};
use sextant_shard::ShardId;
use sextant_storage::{BlockCache, METRICS, Manifests, ObjectStore, open_store};
use sextant_storage_table::TableSource;
use sextant_tables::{Table, TableBatch, kubernetes::resources};

const SECOND: i64 = 1_000_000_000;
const ALWAYS: RangeInclusive<i64> = 0..=i64::MAX;
const CLUSTER: &str = "one";

/// A version of a ConfigMap, whose data and resource version are `value`.
fn version(second: i64, action: Action, name: &str, value: i64) -> Version {
    let id = json!({"cluster": CLUSTER, "api_version": "v1", "kind": "ConfigMap", "namespace": "shop", "name": name, "uid": format!("uid-{name}")});
    Version {
        time: second * SECOND,
        id: serde_json::from_value(id).unwrap(),
        resource_version: if action == Action::Deleted { String::new() } else { value.to_string() },
        action,
        workload: "cart".into(),
        manager: "kubectl-edit".into(),
        object: json!({"data": {"a": value}}).to_string(),
        ..Version::default()
    }
}

struct Store {
    ingester: Arc<Ingester>,
    source: TableSource,
    tenant: ScopedTenant,
    _dir: tempfile::TempDir,
}

impl Store {
    async fn new() -> Self {
        Self::on(open_store("memory://", &Default::default()).unwrap()).await
    }

    async fn on(store: Arc<dyn ObjectStore>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let manifests = Arc::new(Manifests::new(store, METRICS, Default::default()));
        let data_dir = dir.path().to_owned();
        let config = IngesterConfig { data_dir, shards: 1, log_segment_bytes: 1 << 20, ..Default::default() };
        let ingester = Ingester::open(config, manifests.clone()).await.unwrap();
        let source = TableSource { manifests, shards: ingester.clone(), cache: BlockCache::new(8 << 20) };
        Self { ingester, source, tenant: TenantId::anonymous().unrestricted(), _dir: dir }
    }

    fn history(&self) -> History<'_> {
        History { source: &self.source, tenant: &self.tenant, reserve: &|_| true }
    }

    async fn append(&self, table: Table, rows: RecordBatch) {
        let batch = TableBatch::encode(self.tenant.as_str(), table, 1, &rows).unwrap();
        self.source.shards.append(ShardId(0), batch).await.unwrap();
    }

    async fn write(&self, versions: &[Version]) {
        if !versions.is_empty() {
            self.append(resources(), version_rows(CLUSTER, versions).unwrap()).await;
        }
    }
}
