//! Connects the ruler to the other roles of its process.

use std::{net::SocketAddr, sync::Arc};

use anyhow::Result;
use arrow_array::RecordBatch;
use async_trait::async_trait;
use sextant_distributor::Distributor;
use sextant_kv::{Leases, Store};
use sextant_model::TenantId;
use sextant_proto::{WriteError, WriteFence};
use sextant_querier::Querier;
use sextant_ruler::{Dependencies, RowSink, Ruler};
use sextant_server::Process;
use sextant_storage::TableSource;
use sextant_tables::Table;

use crate::{cluster, shards::Shards};

struct Rows(Arc<Distributor>);

#[async_trait]
impl RowSink for Rows {
    async fn write_rows(
        &self,
        tenant: &TenantId,
        table: Table,
        rows: RecordBatch,
        fence: WriteFence,
    ) -> Result<u64, WriteError> {
        Ok(self.0.write_table_fenced(tenant, table, rows, fence).await?.rejected_rows)
    }
}

/// Starts the ruler. `http` is the address of the process's HTTP listener.
pub async fn start(
    process: &mut Process,
    shards: &Shards,
    store: Store,
    querier: Querier,
    distributor: Arc<Distributor>,
    tables: TableSource,
    http: Option<SocketAddr>,
) -> Result<Ruler> {
    let address =
        http.map_or_else(|| "localhost".to_owned(), |http| cluster::http_address(&process.config, http).1);
    let leases = match shards {
        Shards::Here(_, replica) => {
            let (replica, shutdown) = (replica.clone(), process.until_shutdown());
            process.add_task(async move {
                tokio::select! {
                    () = shutdown => {}
                    () = replica.run_checkpoints() => {}
                }
            });
            // The replica is open, so rule files can be compared with their last good versions at once.
            store.sync().await?;
            Leases::alone()
        }
        Shards::Cluster(_) => Leases::shared(store.clone(), &cluster::name(&process.config, Some(&address))),
    };
    let dependencies = Dependencies {
        store,
        leases,
        queries: Arc::new(querier.clone()),
        history_of: Arc::new(move |tenants| querier.history_reader(tenants)),
        tables,
        samples: distributor.clone(),
        rows: Arc::new(Rows(distributor)),
        own_url: format!("{}://{address}", if process.tls.is_some() { "https" } else { "http" }),
    };
    sextant_ruler::start(process, dependencies)
}
