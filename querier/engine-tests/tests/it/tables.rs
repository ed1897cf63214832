//! One suite for every table. Its rows follow from a table's specification, and it registers a table of its own to show that
//! a specification is all that the write path, storage and queries need.

mod deletion;
mod distribution;
mod faults;
mod incidents;
mod partial;
mod places;
mod profiles;
mod scopes;
mod storage;
mod writes;

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Once},
    time::Duration,
};

use arrow_array::RecordBatch;
use arrow_cast::display::{ArrayFormatter, FormatOptions};
use arrow_schema::{DataType, Field, Schema};
use sextant_compactor::{Compactor, CompactorConfig};
use sextant_limits::{Limits, TenantLimits};
use sextant_model::{ScopedTenant, TenantId};
use sextant_querier_engine::{DataSource, Querier, QuerierConfig};
use sextant_shard::ShardClient;
use sextant_storage::{BlockCache, Manifest, ManifestOptions, Manifests};
use sextant_storage_compaction::{SeriesDeletion, delete_rows};
use sextant_tables::{Column, Signal, Table, TableSpec, as_sql, shared_type, text_type, time_type};
pub use sextant_testkit_fixtures::rows;

use crate::stack::Stack;

const SHARDS: u32 = 2;

/// All tables, including one that differs from `spans` in every key.
fn tables() -> Vec<Table> {
    static REGISTER: Once = Once::new();
    REGISTER.call_once(|| {
        let schema = Schema::new(vec![
            Field::new("cluster", text_type(), true),
            Field::new("kind", text_type(), false),
            Field::new("uid", text_type(), false),
            Field::new("version", DataType::Int64, false),
            Field::new("seen", time_type(), false),
            Field::new("ratio", DataType::Float64, true),
            Field::new("is_ready", DataType::Boolean, true),
            Field::new("note", DataType::Utf8, true),
            Field::new("fields", DataType::Binary, false),
            Field::new("owner", shared_type(), false),
        ]);
        let spec = TableSpec {
            id: 200,
            name: "revisions",
            schema: Arc::new(schema),
            time: "seen",
            shard_key: &["uid"],
            sort_key: &["cluster", "kind", "uid", "seen"],
            unique_key: &["uid", "version"],
            lookup_key: Some("uid"),
            state_key: None,
        };
        Table::register(spec).unwrap();
    });
    Table::all()
}

/// Rows as sorted lines of text.
fn lines(batches: &[RecordBatch]) -> Vec<String> {
    let (options, mut lines) = (FormatOptions::new().with_null("NULL"), Vec::new());
    for batch in batches {
        let columns = batch.columns().iter().map(|column| ArrayFormatter::try_new(column, &options).unwrap());
        let columns: Vec<_> = columns.collect();
        for row in 0..batch.num_rows() {
            let cells: Vec<_> =
                columns.iter().map(|column| column.value(row).try_to_string().unwrap()).collect();
            lines.push(cells.join("|"));
        }
    }
    lines.sort();
    lines
}

/// The roles, and one tenant's rows of one table.
struct Fixture {
    stack: Stack,
    folder: PathBuf,
    table: Table,
    tenant: ScopedTenant,
}

impl Fixture {
    async fn open(folder: &Path, table: Table) -> Self {
        let stack = Stack::open(folder, SHARDS, 1).await;
        Self {
            stack,
            folder: folder.to_owned(),
            table,
            tenant: TenantId::new("rows").unwrap().unrestricted(),
        }
    }

    /// Stops the roles without a flush. Returns their directory.
    async fn close(self) -> PathBuf {
        self.stack.ingester.shutdown().await;
        self.folder
    }

    async fn restart(self) -> Self {
        let table = self.table;
        Self::open(&self.close().await, table).await
    }

    fn limit(&self, limits: TenantLimits) {
        self.stack.limits.replace(Limits::default().with_override(self.tenant.id().clone(), limits));
    }

    async fn write(&self, numbers: impl IntoIterator<Item = u64>) {
        let batch = rows::batch(self.table, numbers);
        let count = batch.num_rows() as u64;
        let summary = self.stack.distributor.write_table(&self.tenant, self.table, batch).await.unwrap();
        assert_eq!((summary.rows, summary.rejected_rows), (count, 0), "{summary:?}");
    }

    async fn flush(&self) {
        self.stack.ingester.flush_now().await.unwrap();
    }

    async fn compact(&self) {
        self.stack.flush_and_compact(&self.tenant).await;
    }

    /// Deletes the rows that match a selector, at any time.
    async fn delete(&self, selector: &str) {
        self.delete_through(&*self.stack.ingester, selector, (i64::MIN, i64::MAX)).await;
    }

    /// Makes the shards store copies of earlier rows.
    async fn forget_rows(&self) {
        self.delete(&self.expand(r#"{"$attributes.absent"="yes"}"#)).await;
    }

    async fn delete_through(&self, shards: &dyn ShardClient, selector: &str, (start, end): (i64, i64)) {
        let selectors = vec![sextant_promql::parse_metric_selector(selector).unwrap()];
        let deletion = SeriesDeletion { tenant: self.tenant.id().clone(), selectors, start, end };
        delete_rows(shards, &self.stack.source.manifests, self.table, &deletion).await.unwrap();
    }

    /// Runs a compactor without a deletion delay until the bucket has no replaced blocks.
    async fn remove_replaced_blocks(&self) {
        let config = CompactorConfig { interval: Duration::from_millis(5), delete_delay: Duration::ZERO };
        let DataSource { store, manifests, .. } = self.stack.source.clone();
        let compactor = Compactor::new(config, self.stack.limits.clone(), store, manifests);
        let (stop, stopped) = tokio::sync::watch::channel(false);
        let wait = async {
            while !self.manifest().await.retired.is_empty() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            stop.send_replace(true);
        };
        let both = async { tokio::join!(compactor.run(stopped), wait) };
        tokio::time::timeout(Duration::from_secs(120), both).await.expect("replaced blocks are removed");
    }

    async fn manifest(&self) -> Arc<Manifest> {
        self.stack.source.manifests.of(Signal::Table(self.table)).refresh(&self.tenant).await.unwrap()
    }

    /// The rows in blocks, including duplicates and deleted rows that a query would hide.
    async fn block_rows(&self) -> u64 {
        self.manifest().await.blocks.iter().map(|block| block.samples).sum()
    }

    /// The Parquet files in the bucket.
    fn files(&self) -> Vec<PathBuf> {
        let blocks = format!("objects/tenants/{}/{}/blocks", self.tenant.id(), self.table.name());
        let blocks = std::fs::read_dir(self.folder.join(blocks)).into_iter().flatten();
        blocks.map(|block| block.unwrap().path().join("rows.parquet")).filter(|file| file.exists()).collect()
    }

    /// A source with nothing cached.
    fn cold_source(&self) -> DataSource {
        let store = self.stack.source.store.clone();
        let manifests = Arc::new(Manifests::new(store, sextant_storage::METRICS, ManifestOptions::default()));
        DataSource { manifests, cache: BlockCache::new(64 << 20), ..self.stack.source.clone() }
    }

    fn querier_of(&self, source: DataSource) -> Querier {
        Querier::new(source, self.stack.limits.clone(), QuerierConfig::default()).unwrap()
    }

    /// Fills in `$table`, `$time`, `$key` (the lookup key) and `$attributes`.
    fn expand(&self, text: &str) -> String {
        let spec = &self.table.spec;
        text.replace("$table", spec.name)
            .replace("$time", spec.time)
            .replace("$key", spec.lookup_key.unwrap_or(spec.shard_key[0]))
            .replace("$attributes", rows::attributes(self.table).name())
    }

    async fn ask(&self, querier: &Querier, sql: &str) -> Result<Vec<String>, String> {
        let answer = querier.sql(std::slice::from_ref(&self.tenant), &self.expand(sql)).await;
        answer.map(|answer| lines(&answer.batches)).map_err(|e| e.to_string())
    }

    async fn sql(&self, sql: &str) -> Vec<String> {
        self.ask(&self.stack.querier, sql).await.unwrap_or_else(|e| panic!("{}: {e}", self.expand(sql)))
    }

    /// Checks that the table has exactly these rows, in every column.
    async fn expect(&self, what: &str, numbers: impl IntoIterator<Item = u64>) {
        self.expect_from(&self.stack.querier, what, "true", numbers).await;
    }

    async fn expect_where(&self, what: &str, condition: &str, numbers: impl IntoIterator<Item = u64>) {
        self.expect_from(&self.stack.querier, what, condition, numbers).await;
    }

    async fn expect_from(
        &self,
        querier: &Querier,
        what: &str,
        condition: &str,
        numbers: impl IntoIterator<Item = u64>,
    ) {
        let sql = self.expand(&format!("SELECT * FROM $table WHERE {condition}"));
        let found = self.ask(querier, &sql).await.unwrap_or_else(|e| panic!("{what}: {sql}: {e}"));
        let batch = rows::batch(self.table, numbers);
        let shown = batch.columns().iter().enumerate();
        let shown = shown.map(|(index, array)| ("", as_sql(&Column::Stored(index), array).unwrap()));
        let expected = lines(&[RecordBatch::try_from_iter(shown).unwrap()]);
        let difference = found.iter().zip(&expected).find(|(found, expected)| found != expected);
        assert_eq!((found.len(), difference), (expected.len(), None), "{what}: {sql}");
    }
}
