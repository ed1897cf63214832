//! Table specifications, and the registry of the tables that this process knows.

use std::{
    fmt,
    ops::Deref,
    sync::{Arc, LazyLock},
};

use arrow_array::{ArrayRef, RecordBatch, UInt64Array, new_null_array};
use arrow_schema::{ArrowError, DataType, Field, Schema, SchemaRef};
use parking_lot::RwLock;
use sextant_model::{TenantId, place::Part};

use crate::{Result, alerts, audit, kubernetes, profiles, spans, time_type};

/// The column that the ingester appends to every table: the WAL position of the entry that brought the row.
pub const POSITION: &str = "wal_position";

/// The columns that say where a row comes from, with the resource attributes that fill them. The first present one applies.
pub const IDENTITY_COLUMNS: [(&str, &[&str]); 6] = [
    ("cluster", &Part::Cluster.attributes()),
    ("namespace", &Part::Namespace.attributes()),
    ("pod", &Part::Pod.attributes()),
    ("container", &Part::Container.attributes()),
    ("node", &Part::Node.attributes()),
    ("service_name", &["service.name"]),
];

/// Declares the fields of a schema or struct, and a constant with the index of each.
macro_rules! indexed_fields {
    ($function:ident: $($constant:ident $name:literal $type:expr, $nullable:literal;)+) => {
        pub(super) fn $function() -> arrow_schema::Fields {
            vec![$(Field::new($name, $type, $nullable)),+].into()
        }
        indexed_fields!(@index 0; $($constant)+);
    };
    (@index $index:expr; $constant:ident $($rest:ident)*) => {
        pub const $constant: usize = $index;
        indexed_fields!(@index $constant + 1; $($rest)*);
    };
    (@index $index:expr;) => {};
}
pub(crate) use indexed_fields;

/// Everything that Sextant needs to know to store and query a table. Keys name columns of `schema`.
#[derive(Clone, Debug)]
pub struct TableSpec {
    /// Identifies the table in the WAL. Never reused.
    pub id: u8,
    /// The name in SQL, in the bucket and in the limits file.
    pub name: &'static str,
    /// The columns. A later release may only append nullable ones.
    pub schema: SchemaRef,
    /// A non-null column of [`time_type`], by which rows are pruned and expire.
    pub time: &'static str,
    /// Rows with equal values go to one shard.
    pub shard_key: &'static [&'static str],
    /// The order of rows in a block.
    pub sort_key: &'static [&'static str],
    /// Rows with equal values count once. If it is empty, only rows that are equal in all columns do.
    pub unique_key: &'static [&'static str],
    /// An id or text column by which rows can be looked up. Blocks have a Bloom filter for it.
    pub lookup_key: Option<&'static str>,
    /// Set if a row describes something until a later row does.
    pub state_key: Option<StateKey>,
}

/// Says what a row describes. Retention spares the latest expired row of each key, so the state is known at any later time.
#[derive(Clone, Copy, Debug)]
pub struct StateKey {
    pub columns: &'static [&'static str],
    /// A text column, and its value in a row that says that the thing is gone.
    pub end: (&'static str, &'static str),
}

/// A specification with its keys resolved to column indexes.
#[derive(Debug)]
pub struct Resolved {
    pub spec: TableSpec,
    /// The columns of the specification, then [`POSITION`].
    pub stored: SchemaRef,
    pub time: usize,
    pub position: usize,
    pub shard_key: Vec<usize>,
    pub sort_key: Vec<usize>,
    /// The columns by which duplicates are recognized.
    pub identity: Vec<usize>,
    pub lookup_key: Option<usize>,
}

/// A registered table.
#[derive(Clone, Copy)]
pub struct Table(&'static Resolved);

static TABLES: LazyLock<RwLock<Vec<Table>>> = LazyLock::new(|| {
    let built_in = [spans::spec()].into_iter().chain(kubernetes::specs()).chain([
        alerts::spec(),
        profiles::spec(),
        audit::spec(),
    ]);
    RwLock::new(built_in.map(|spec| resolve(spec).expect("built-in tables are valid")).collect())
});

fn resolve(spec: TableSpec) -> Result<Table> {
    let invalid = |reason: &str| Err(ArrowError::SchemaError(format!("table {}: {reason}", spec.name)));
    let schema = &spec.schema;
    let indexes = |names: &[&str]| names.iter().map(|name| schema.index_of(name)).collect::<Result<Vec<_>>>();
    let time = schema.index_of(spec.time)?;
    let position = schema.fields().len();
    if *schema.field(time).data_type() != time_type() || schema.field(time).is_nullable() {
        return invalid("the time column must be a non-null timestamp in nanoseconds and UTC");
    }
    if spec.shard_key.is_empty() || spec.sort_key.is_empty() {
        return invalid("the shard key and the sort key must not be empty");
    }
    if spec.name.is_empty() || !spec.name.bytes().all(|b| b.is_ascii_lowercase() || b == b'_') {
        return invalid("the name must consist of lowercase letters and underscores");
    }
    if let Some(StateKey { columns, end }) = spec.state_key {
        indexes(&[columns, &[end.0]].concat())?;
    }
    let mut fields = schema.fields().to_vec();
    fields.push(Arc::new(Field::new(POSITION, DataType::UInt64, false)));
    Ok(Table(Box::leak(Box::new(Resolved {
        stored: Arc::new(Schema::new(fields)),
        time,
        position,
        shard_key: indexes(spec.shard_key)?,
        sort_key: indexes(spec.sort_key)?,
        identity: if spec.unique_key.is_empty() {
            (0..position).collect()
        } else {
            indexes(spec.unique_key)?
        },
        lookup_key: spec.lookup_key.map(|name| schema.index_of(name)).transpose()?,
        spec,
    }))))
}

impl Table {
    /// Adds a table to this process. Call it before any role starts.
    pub fn register(spec: TableSpec) -> Result<Self> {
        let mut tables = TABLES.write();
        let is_taken = tables.iter().any(|table| table.spec.id == spec.id || table.name() == spec.name);
        if is_taken || [Signal::Metrics, Signal::Logs].iter().any(|signal| signal.name() == spec.name) {
            return Err(ArrowError::SchemaError(format!("table {}: its id or name is taken", spec.name)));
        }
        let table = resolve(spec)?;
        tables.push(table);
        Ok(table)
    }

    /// The tables of tenants, in the order of their registration. The [`audit`] trail is not among them.
    pub fn all() -> Vec<Self> {
        TABLES.read().iter().copied().filter(|table| table.name() != audit::NAME).collect()
    }

    pub fn named(name: &str) -> Option<Self> {
        TABLES.read().iter().copied().find(|table| table.name() == name)
    }

    pub fn with_id(id: u8) -> Option<Self> {
        TABLES.read().iter().copied().find(|table| table.spec.id == id)
    }

    pub fn name(self) -> &'static str {
        self.0.spec.name
    }

    /// Converts rows as written to rows as stored. Columns that the writer did not know yet become null.
    pub fn stored_batch(self, rows: &RecordBatch, position: u64) -> Result<RecordBatch> {
        let count = rows.num_rows();
        let column = |field: &Arc<Field>| match rows.column_by_name(field.name()) {
            Some(column) => column.clone(),
            None => new_null_array(field.data_type(), count),
        };
        let mut columns: Vec<ArrayRef> = self.spec.schema.fields().iter().map(column).collect();
        columns.push(Arc::new(UInt64Array::from_value(position, count)));
        RecordBatch::try_new(self.stored.clone(), columns)
    }
}

impl Deref for Table {
    type Target = Resolved;

    fn deref(&self) -> &Resolved {
        self.0
    }
}

impl PartialEq for Table {
    fn eq(&self, other: &Self) -> bool {
        self.spec.id == other.spec.id
    }
}

impl Eq for Table {}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A kind of data. Each has its own head partitions, blocks and manifest per tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    Metrics,
    Logs,
    Table(Table),
}

impl Signal {
    pub fn all() -> Vec<Self> {
        [Self::Metrics, Self::Logs].into_iter().chain(Table::all().into_iter().map(Self::Table)).collect()
    }

    /// [`Self::all`] and the audit trail.
    pub fn stored() -> Vec<Self> {
        Self::all().into_iter().chain([Self::Table(audit::table())]).collect()
    }

    /// The signals that a tenant can have.
    pub fn of(tenant: &TenantId) -> Vec<Self> {
        if *tenant == TenantId::audit() { vec![Self::Table(audit::table())] } else { Self::all() }
    }

    /// The name in the bucket's paths.
    pub fn name(self) -> &'static str {
        match self {
            Self::Metrics => "metrics",
            Self::Logs => "logs",
            Self::Table(table) => table.name(),
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::stored().into_iter().find(|signal| signal.name() == name)
    }
}
