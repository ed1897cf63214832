//! The names of SQL's tables and table functions, and who may see them.

use sextant_model::{AdminOf, ScopedTenant};
use sextant_tables::{Table, audit};

pub(crate) const CHANGES: &str = "changes";
pub(crate) const INCIDENTS: &str = "incidents";
pub(crate) const USAGE: &str = "usage";

/// The functions that stand for a table and read Sextant's data. The querier role registers `diagnosis`.
pub const TABLE_FUNCTIONS: [&str; 8] = [
    "promql",
    "logql",
    "traceql",
    "changes_around",
    "resources_at",
    "resources_diff",
    "diagnosis",
    "incidents_during",
];

/// The tables that a query can use.
pub fn tables() -> Vec<&'static str> {
    let stored = Table::all().into_iter().map(Table::name);
    ["logs", "metrics", "samples"].into_iter().chain(stored).chain([CHANGES, INCIDENTS, USAGE]).collect()
}

/// [`tables`], and the audit trail if the caller may read it.
pub fn tables_of(tenants: &[ScopedTenant]) -> Vec<&'static str> {
    tables().into_iter().chain(admin_of(tenants).map(|_| audit::NAME)).collect()
}

/// What the caller is in every one of `tenants`.
pub(crate) fn admin_of(tenants: &[ScopedTenant]) -> Option<AdminOf> {
    tenants.iter().map(ScopedTenant::admin).min().flatten()
}
