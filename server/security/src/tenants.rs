//! Extracts a request's tenants. `TenantId` validates each id, so one that is a path is rejected.

use http::{HeaderMap, Method, Request};
use sextant_model::{Tenancy, TenantId};

use crate::{
    error::AuthError,
    identity::{Identity, Right},
    routes::{Access, access},
};

/// The HTTP header and gRPC metadata key that names tenants.
pub const TENANT_HEADER: &str = "x-scope-orgid";

const THANOS_HEADER: &str = "thanos-tenant";
/// Thanos' name for no tenant.
const THANOS_DEFAULT: &str = "default-tenant";

/// Copies the tenant that a write names in Thanos' header to [`TENANT_HEADER`].
pub(crate) fn apply_thanos_tenant<B>(request: &mut Request<B>) -> Result<(), AuthError> {
    let values = request.headers().get_all(THANOS_HEADER).iter();
    let named =
        Vec::from_iter(values.filter(|value| !value.is_empty() && **value != THANOS_DEFAULT).cloned());
    let is_write = || access(request.method(), request.uri().path()) == Access::Tenants(Right::Write);
    if named.is_empty() || request.method() == Method::DELETE || !is_write() {
        return Ok(());
    }
    for tenant in named {
        if request.headers().get_all(TENANT_HEADER).iter().any(|other| !other.is_empty() && *other != tenant)
        {
            return Err(AuthError::ConflictingTenants);
        }
        request.headers_mut().insert(TENANT_HEADER, tenant);
    }
    Ok(())
}

/// The `|`-separated tenants in the header, sorted and deduplicated. `None` if the header is missing or empty.
pub fn named_tenants(headers: &HeaderMap) -> Result<Option<Vec<TenantId>>, AuthError> {
    let mut values = headers.get_all(TENANT_HEADER).iter();
    let Some(value) = values.next() else { return Ok(None) };
    // With a repeated header, one reader might use the first value and another the last.
    if values.next().is_some() {
        return Err(AuthError::MalformedTenants);
    }
    let text = value.to_str().map_err(|_| AuthError::MalformedTenants)?;
    if text.is_empty() {
        return Ok(None);
    }
    let mut tenants =
        text.split('|').map(|id| TenantId::new(id)?.for_client()).collect::<Result<Vec<_>, _>>()?;
    tenants.sort();
    tenants.dedup();
    Ok(Some(tenants))
}

/// A request's tenants: those in the header, or else the credential's only tenant, or else `anonymous`, as far as `tenancy` allows.
pub(crate) fn tenants_of(
    headers: &HeaderMap,
    identity: &Identity,
    tenancy: Tenancy,
) -> Result<Vec<TenantId>, AuthError> {
    if tenancy == Tenancy::Off {
        return Ok(vec![TenantId::anonymous()]);
    }
    if let Some(named) = named_tenants(headers)? {
        return Ok(named);
    }
    match identity.default_tenant() {
        Some(own) => Ok(vec![own.clone()]),
        None if tenancy == Tenancy::Optional => Ok(vec![TenantId::anonymous()]),
        None => Err(AuthError::NoTenant),
    }
}
