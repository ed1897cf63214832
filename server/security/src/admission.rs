//! Notices that a caller's scope changes during a request about what teams own.
//!
//! The auth layer resolves the caller's scope, and the handler resolves those of owners later. If the team gains a namespace in between,
//! the caller no longer covers its own rules. A listing would omit them, and a new rule would stay limited to the earlier scope.

use std::sync::Arc;

use sextant_model::ScopedTenant;

use crate::{
    Authenticator, Identity, Right,
    routes::{self, Api, Route},
};

/// The error of such a request.
pub const ACCESS_CHANGED: &str = "your access has changed during this request; retry";

/// The routes outside the ruler's API whose handlers resolve owners.
const ROUTES_WITH_OWNERS: [&Route; 7] = [
    routes::DASHBOARDS,
    routes::SAVE_DASHBOARD,
    routes::DASHBOARD,
    routes::DELETE_DASHBOARD,
    routes::RULES,
    routes::RULE_OBJECTS,
    routes::ALERTS,
];

tokio::task_local! {
    static CURRENT: Arc<Admission>;
}

/// Whether the caller of this task's request now has another scope than the request. Ask after resolving owners, and before storing.
pub fn has_access_changed() -> bool {
    CURRENT.try_with(|admission| admission.is_outdated()).unwrap_or(false)
}

/// The scopes with which a request was admitted.
pub(crate) struct Admission {
    pub authenticator: Authenticator,
    pub identity: Identity,
    pub right: Right,
    pub tenants: Vec<ScopedTenant>,
}

impl Admission {
    pub fn is_needed(route: &Route, tenants: &[ScopedTenant]) -> bool {
        tenants.iter().any(|tenant| tenant.scope().is_some())
            && (route.api == Api::Ruler || ROUTES_WITH_OWNERS.iter().any(|known| known.name == route.name))
    }

    pub fn is_outdated(&self) -> bool {
        let Some(identity) = self.authenticator.refresh(&self.identity) else { return true };
        let Ok(now) = identity.restrict(self.right, &ScopedTenant::ids(&self.tenants)) else { return true };
        now.iter()
            .zip(&self.tenants)
            .any(|(now, then)| now.scope() != then.scope() || now.teams() != then.teams())
    }

    /// Lets a handler call [`has_access_changed`].
    pub fn around<F: Future>(self: Arc<Self>, handler: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, handler)
    }
}
