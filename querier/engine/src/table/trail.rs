//! Decides which rows of the audit trail a statement may read. No other code opens that table for a caller.

use std::sync::Arc;

use datafusion::catalog::TableProvider;
use sextant_model::{AdminOf, Gaps, ScopedTenant, TenantId};
use sextant_tables::{Keys, Selection, audit};

use super::{Provider, table_data};
use crate::{catalog::admin_of, engine::Engine, error::QueryError};

/// The table, or `None` if the caller may not see it in the catalog.
pub(crate) async fn audit_trail(
    engine: &Engine,
    tenants: &[ScopedTenant],
    needs_rows: bool,
) -> Result<Option<Arc<dyn TableProvider>>, QueryError> {
    // The scan applies keys before the statement's filters, whose errors could quote other tenants' rows.
    let keys = match admin_of(tenants) {
        Some(AdminOf::AllTenants) => None,
        Some(AdminOf::Tenant) => Some(Keys::new(tenants.iter().map(|tenant| tenant.as_str()))),
        None if needs_rows => {
            return Err(QueryError::Forbidden(
                "audit_trail needs the admin permission, without a scope".to_owned(),
            ));
        }
        None => return Ok(None),
    };
    let owner = needs_rows.then(|| TenantId::audit().unrestricted().with_gaps(Gaps::of(tenants)));
    let data = table_data(engine, owner.as_slice(), audit::table(), None).await?;
    Ok(Some(Provider::sql(data, Selection { keys, ..Selection::default() })))
}
