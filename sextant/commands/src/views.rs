//! `sextant views`, which prints DuckDB views of a tenant's live blocks. It reads the bucket, and calls no running process.

use std::{fmt::Write, path::Path, sync::Arc};

use anyhow::{Context, Result, ensure};
use clap::{Arg, Command};
use futures::{StreamExt, TryStreamExt, stream};
use object_store::ObjectStoreExt;
use sextant_config::Config;
use sextant_model::{STALE_NAN_BITS, TenantId};
use sextant_shard::ROW_ID;
use sextant_storage::{
    BlockMeta, METRICS, ManifestOptions, Manifests, StoreOptions, names, open_store, paths,
};
use sextant_tables::{Column, Signal, Table, sql_type};

pub const NAME: &str = "views";
/// It has the statement that decodes a block of samples.
const BLOCK_FORMAT: &str = include_str!("../../../docs/internals/block-format.md");
const READS_AT_ONCE: usize = 16;
const UNION: &str = "\nUNION ALL\n";

pub fn command() -> Command {
    let tenant = Arg::new("tenant").value_name("TENANT").default_value("anonymous");
    Command::new(NAME).about("Print DuckDB views of a tenant's live blocks in the object store").arg(tenant)
}

pub fn run(tenant: &str, config: &Config, options: &StoreOptions) -> Result<String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { Bucket::open(TenantId::new(tenant)?, config, options)?.views().await })
}

struct Bucket {
    /// As DuckDB names it.
    root: String,
    manifests: Arc<Manifests>,
    tenant: TenantId,
}

impl Bucket {
    fn open(tenant: TenantId, config: &Config, options: &StoreOptions) -> Result<Self> {
        let local = || {
            let dir = Path::new(config.text("data_dir")).join("objects");
            let found = dir.canonicalize().map(|dir| format!("file://{}", dir.display()));
            found.with_context(|| format!("set --object-store or --data-dir: cannot open {}", dir.display()))
        };
        let url = config.optional("object_store").map_or_else(local, |url| Ok(url.to_owned()))?;
        let store = open_store(&url, options)?;
        let manifests = Arc::new(Manifests::new(store, METRICS, ManifestOptions::default()));
        Ok(Self {
            root: url.trim_start_matches("file://").trim_end_matches('/').to_owned(),
            manifests,
            tenant,
        })
    }

    async fn views(&self) -> Result<String> {
        let mut out = String::new();
        for signal in Signal::all() {
            let manifest = self.manifests.of(signal).refresh(&self.tenant).await?;
            let (name, object) = match signal {
                Signal::Metrics => ("samples", names::SERIES),
                Signal::Table(table) => (table.name(), names::ROWS),
                Signal::Logs => ("logs", names::LINES),
            };
            let blocks = manifest
                .blocks
                .iter()
                .filter(|block| block.samples > 0 && block.objects.contains_key(object));
            let blocks = Vec::from_iter(blocks);
            let mut select = match signal {
                _ if blocks.is_empty() => continue,
                Signal::Metrics => self.samples(&blocks)?,
                Signal::Table(table) => self.table(table, &blocks),
                Signal::Logs => self.logs(&blocks).await?,
            };
            if blocks.iter().any(|block| !manifest.tombstones_of(block).is_empty()) {
                let reason = format!(
                    "blocks of {name} still hold deleted rows: POST /api/v1/admin/tsdb/clean_tombstones, and print the views again"
                );
                eprintln!("sextant: {reason}");
                select = format!("FROM ({select}) WHERE error('{reason}')");
            }
            writeln!(out, "CREATE OR REPLACE VIEW {name} AS\n{select};\n")?;
        }
        ensure!(!out.is_empty(), "the tenant {} has no blocks in {}", self.tenant.as_str(), self.root);
        Ok(out)
    }

    /// The location of an object, as a string literal.
    fn file(&self, signal: Signal, block: &BlockMeta, name: &str) -> String {
        let path = paths::object(&self.tenant, signal.name(), block.id, name);
        format!("'{}'", format!("{}/{path}", self.root).replace('\'', "''"))
    }

    /// Makes a statement that expects to run in a block's directory run anywhere.
    fn located(&self, signal: Signal, block: &BlockMeta, select: &str) -> String {
        let locate =
            |sql: String, name: &String| sql.replace(&format!("'{name}'"), &self.file(signal, block, name));
        block.objects.keys().fold(select.to_owned(), locate)
    }

    fn samples(&self, blocks: &[&BlockMeta]) -> Result<String> {
        let select = BLOCK_FORMAT
            .split_once("block-sql:begin -->\n```sql\n")
            .and_then(|(_, rest)| rest.split_once("```"));
        let (select, _) = select.context("the statement for samples is missing")?;
        let part = |block: &&BlockMeta| {
            format!("SELECT *, {} AS seq FROM ({})", block.seq, self.located(Signal::Metrics, block, select))
        };
        Ok(format!(
            "SELECT labels['__name__'] AS name, epoch_ms(ts::BIGINT) AS time, value, labels\n\
             FROM (SELECT labels, ts, arg_max(value, seq) AS value FROM ({}) GROUP BY ALL)\n\
             WHERE NOT isnan(value) OR value::BIT <> {STALE_NAN_BITS}::BIGINT::BIT",
            Vec::from_iter(blocks.iter().map(part)).join(UNION)
        ))
    }

    async fn logs(&self, blocks: &[&BlockMeta]) -> Result<String> {
        let parts = stream::iter(blocks).map(|block| self.lines(block)).buffered(READS_AT_ONCE);
        let parts = parts.try_collect::<Vec<_>>().await?.join(UNION);
        Ok(format!("SELECT ts AS time, line, labels, metadata FROM (SELECT DISTINCT * FROM ({parts}))"))
    }

    /// The lines of a block, with the id that tells a repeated line from a resent one.
    async fn lines(&self, block: &BlockMeta) -> Result<String> {
        let path = paths::object(&self.tenant, Signal::Logs.name(), block.id, names::LINES_SQL);
        let bytes = self.manifests.store().get(&path).await?.bytes().await?;
        let select =
            self.located(Signal::Logs, block, str::from_utf8(&bytes).with_context(|| path.to_string())?);
        let row_id = if select.contains(&format!("'{ROW_ID}'")) { "l.row_id" } else { "NULL" };
        let metadata = match select.contains(", l.more\n") {
            true => "map_concat(metadata, coalesce(more, '{}')::JSON::MAP(VARCHAR, VARCHAR))",
            false => "metadata",
        };
        let select = select.replacen("SELECT ", &format!("SELECT {row_id} AS row_id, "), 1);
        Ok(format!("SELECT ts, line, labels, {metadata} AS metadata, row_id FROM ({select})"))
    }

    fn table(&self, table: Table, blocks: &[&BlockMeta]) -> String {
        let files =
            Vec::from_iter(blocks.iter().map(|block| self.file(Signal::Table(table), block, names::ROWS)));
        // Ids are the only columns that SQL shows as text although they are stored as bytes.
        let ids = table.spec.schema.fields().iter().enumerate().filter(|(index, field)| {
            sql_type(table, &Column::Stored(*index)).is_string() && !field.data_type().is_string()
        });
        let ids = Vec::from_iter(ids.map(|(_, field)| format!("lower(hex({0})) AS {0}", field.name())));
        let mut select = "SELECT * EXCLUDE (wal_position)".to_owned();
        if !ids.is_empty() {
            select += &format!(" REPLACE ({})", ids.join(", "));
        }
        select += &format!("\nFROM read_parquet([\n  {}], union_by_name = true)", files.join(",\n  "));
        if !table.spec.unique_key.is_empty() {
            let key = [table.spec.unique_key, table.spec.sort_key].concat().join("\", \"");
            select += &format!(
                "\nQUALIFY row_number() OVER (PARTITION BY \"{key}\" ORDER BY {}) = 1",
                table.spec.time
            );
        }
        select
    }
}
