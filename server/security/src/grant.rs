//! Re-checks the permission of a session or stream that outlives a reload of the credentials.

use std::{sync::Arc, time::Duration};

use sextant_model::ScopedTenant;

use crate::{AuthError, Authenticator, Identity, Right};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A credential's permission to read some tenants. The auth layers add it to the extensions of read requests.
#[derive(Clone, Debug)]
pub struct Grant {
    authenticator: Authenticator,
    identity: Identity,
    tenants: Arc<[ScopedTenant]>,
    expires: bool,
}

impl Grant {
    /// `identity` must come from `authenticator`.
    pub fn new(authenticator: Authenticator, identity: Identity, tenants: Arc<[ScopedTenant]>) -> Self {
        Self { authenticator, identity, tenants, expires: true }
    }

    /// For a single response. It ends by itself, so it may outlast a token that was valid for its request.
    #[must_use]
    pub fn without_expiry(self) -> Self {
        Self { expires: false, ..self }
    }

    /// Fails if the credential was removed or signed out, has expired, has a new secret, or may no longer read the tenants.
    pub fn check(&self) -> Result<(), AuthError> {
        let current = self.authenticator.refresh(&self.identity);
        let current = current
            .filter(|current| !(self.expires && current.has_expired()))
            .ok_or(AuthError::Unauthenticated)?;
        if self
            .tenants
            .iter()
            .any(|tenant| tenant.admin().is_some() && tenant.admin() > current.admin_of(tenant))
        {
            return Err(AuthError::NoRight(Right::Admin));
        }
        current.authorize(Right::Read, &self.tenants)
    }

    /// Completes once [`Grant::check`] fails.
    pub async fn revoked(&self) -> AuthError {
        if self.authenticator.is_open_to_all() {
            return std::future::pending().await;
        }
        loop {
            if let Err(error) = self.check() {
                return error;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}
