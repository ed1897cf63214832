//! Reads of a table's recent rows.

use std::sync::Arc;

use arrow_array::RecordBatch;
use bytes::Bytes;
use sextant_model::{Scope, ScopedTenant, TenantId};
use sextant_tables::{Column, Keys, Selection, Table};

use crate::{ShardError, messages};
use sextant_runtime::memory::Reservation;

/// A read of one table in one shard's head.
#[derive(Clone, Debug)]
pub struct TableScan {
    /// A shard may leave out the rows that have a cluster and are outside its scope. The reader must still apply the scope.
    pub tenant: ScopedTenant,
    pub table: Table,
    /// Only generations after this position, which the manifest in use does not cover.
    pub after: u64,
    pub columns: Vec<Column>,
    pub selection: Selection,
}

/// The result of a [`TableScan`].
#[derive(Default)]
pub struct TableRows {
    /// In no particular order.
    pub batches: Vec<RecordBatch>,
    /// The scan saw all rows up to this WAL position, and maybe later ones.
    pub position: u64,
    /// Accounts for batches that were copied or came over the network. Keep it for as long as them.
    pub memory: Option<Arc<Reservation>>,
}

impl From<&TableScan> for messages::ScanTableRequest {
    fn from(scan: &TableScan) -> Self {
        let Selection { time, keys, after_position } = &scan.selection;
        let keys = keys.as_ref().map(|keys| messages::Keys {
            keys: keys.sorted().iter().map(|key| Bytes::copy_from_slice(key)).collect(),
        });
        let (start, end, after_position) = (*time.start(), *time.end(), *after_position);
        Self {
            tenant: scan.tenant.to_string(),
            table: scan.table.name().to_owned(),
            after: scan.after,
            columns: scan.columns.iter().map(|column| column.name(scan.table)).collect(),
            selection: Some(messages::Selection { start, end, keys, after_position }),
        }
    }
}

impl TableScan {
    /// The scan that a member sent. The scope travels beside the message.
    pub fn received(request: messages::ScanTableRequest, scope: Option<Scope>) -> Result<Self, ShardError> {
        let table = known_table(&request.table)?;
        let column = |name: &String| Column::parse(table, name).ok_or_else(|| unknown("column", name));
        let messages::Selection { start, end, keys, after_position } = request.selection.unwrap_or_default();
        let id = TenantId::new(&request.tenant).map_err(|e| ShardError::Malformed(e.to_string()))?;
        Ok(Self {
            tenant: ScopedTenant::of_owner(&id, scope),
            table,
            after: request.after,
            columns: request.columns.iter().map(column).collect::<Result<_, _>>()?,
            selection: Selection { time: start..=end, keys: keys.map(|k| Keys::new(k.keys)), after_position },
        })
    }
}

/// The table that a request names.
pub fn known_table(name: &str) -> Result<Table, ShardError> {
    Table::named(name).ok_or_else(|| unknown("table", name))
}

fn unknown(what: &str, name: &str) -> ShardError {
    ShardError::Unavailable(format!("unknown {what} {name:?}: the caller runs a newer release"))
}
