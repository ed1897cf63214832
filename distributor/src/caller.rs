//! Who sends a write request.

use sextant_model::ScopedTenant;

use crate::rate::QueueId;

/// The tenant of a write request, and its sender as the rate limits know it.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub(crate) tenant: &'a ScopedTenant,
    pub(crate) queue: Option<QueueId>,
}

/// A caller whose sender is unknown.
impl<'a> From<&'a ScopedTenant> for Caller<'a> {
    fn from(tenant: &'a ScopedTenant) -> Self {
        Self { tenant, queue: None }
    }
}
