//! A request's identity, with its permissions and tenants.

use std::{fmt, str::FromStr, sync::Arc};

use sextant_model::{Scope, ScopedTenant, TenantId, clock};

use crate::{
    error::AuthError,
    sso::Login,
    teams::{Selection, empty_scope},
};

/// A permission that a request needs. None implies another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Right {
    /// Querying data and its metadata.
    Read,
    /// Sending data.
    Write,
    /// Flushing, deleting and draining.
    Admin,
}

impl Right {
    /// All permissions.
    pub const ALL: [Self; 3] = [Self::Read, Self::Write, Self::Admin];

    /// Its name in the credentials file.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Admin => "admin",
        }
    }
}

impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Right {
    type Err = ();

    fn from_str(name: &str) -> Result<Self, ()> {
        Self::ALL.into_iter().find(|r| r.as_str() == name).ok_or(())
    }
}

/// The tenants that a credential is valid for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TenantScope {
    /// Every tenant, including those that do not exist yet.
    All,
    /// Only these tenants.
    Only(Vec<TenantId>),
}

impl TenantScope {
    /// Stands for the tenants that no credential names: the file allows `*` only in the sense of all tenants.
    pub fn any_other() -> TenantId {
        TenantId::new("*").expect("a valid id")
    }
}

/// What one credential or group is granted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Binding {
    pub rights: Vec<Right>,
    pub tenants: TenantScope,
    /// Without what `selection` adds.
    pub scope: Option<Scope>,
    pub selection: Option<Arc<Selection>>,
    pub team: Arc<str>,
}

impl Binding {
    pub(crate) fn is_for(&self, tenant: &TenantId) -> bool {
        self.tenants == TenantScope::All || self.named_tenants().contains(tenant)
    }

    pub(crate) fn scope_in(&self, tenant: &TenantId) -> Result<Option<Scope>, AuthError> {
        match &self.selection {
            _ if self.is_unscoped() => Ok(None),
            Some(selection) => selection.scope_in(tenant).map(Some),
            None => Ok(self.scope.clone()),
        }
    }

    fn named_tenants(&self) -> &[TenantId] {
        match &self.tenants {
            TenantScope::All => &[],
            TenantScope::Only(own) => own,
        }
    }

    fn is_unscoped(&self) -> bool {
        self.scope.as_ref().is_none_or(|scope| scope.contains("", ""))
    }
}

/// Halving avoids quadratic time for hundreds of groups.
fn union(scopes: &[Scope]) -> Scope {
    match scopes.split_at(scopes.len() / 2) {
        ([], []) => empty_scope(),
        ([], [only]) => only.clone(),
        (left, right) => union(left).union(&union(right)),
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Inner {
    name: String,
    /// Kept apart, so that a permission of one group never applies in the scope of another.
    bindings: Vec<Binding>,
    /// Of all bindings.
    tenants: TenantScope,
}

/// The owner of a credential. The layers add it to a request's extensions. Holds no secret.
#[derive(Clone)]
pub struct Identity(Arc<Inner>, Proof);

/// How an identity was established, so that it can be checked again.
#[derive(Clone, Default)]
struct Proof {
    fingerprint: Option<Fingerprint>,
    login: Option<Arc<Login>>,
    expires_s: Option<i64>,
}

/// A digest of a credential's user and hashed secret, which identifies it across reloads.
pub(crate) type Fingerprint = [u8; 32];

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Identity").field(&self.0).finish()
    }
}

impl PartialEq for Identity {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl Eq for Identity {}

impl Identity {
    /// Creates an identity. `name` appears in logs.
    pub fn new(name: &str, rights: Vec<Right>, tenants: TenantScope) -> Self {
        Self::with_bindings(
            name,
            vec![Binding { rights, tenants, scope: None, selection: None, team: name.into() }],
        )
    }

    pub(crate) fn with_bindings(name: &str, bindings: Vec<Binding>) -> Self {
        let named = bindings.iter().try_fold(Vec::new(), |mut all, binding| {
            let TenantScope::Only(own) = &binding.tenants else { return None };
            all.extend(Vec::from_iter(own.iter().filter(|tenant| !all.contains(*tenant)).cloned()));
            Some(all)
        });
        let tenants = named.map_or(TenantScope::All, TenantScope::Only);
        Self(Arc::new(Inner { name: name.to_owned(), bindings, tenants }), Proof::default())
    }

    fn bindings(&self, right: Right) -> impl Iterator<Item = &Binding> {
        self.0.bindings.iter().filter(move |binding| binding.rights.contains(&right))
    }

    pub(crate) fn with_fingerprint(self, fingerprint: Fingerprint) -> Self {
        Self(self.0, Proof { fingerprint: Some(fingerprint), ..self.1 })
    }

    pub(crate) fn fingerprint(&self) -> Option<Fingerprint> {
        self.1.fingerprint
    }

    pub(crate) fn with_login(self, login: Arc<Login>) -> Self {
        Self(self.0, Proof { login: Some(login), ..self.1 })
    }

    pub(crate) fn login(&self) -> Option<&Arc<Login>> {
        self.1.login.as_ref()
    }

    pub(crate) fn with_expiry(self, expires_s: Option<i64>) -> Self {
        Self(self.0, Proof { expires_s, ..self.1 })
    }

    /// When its session or token expires, in Unix seconds.
    pub fn expires_s(&self) -> Option<i64> {
        self.1.expires_s
    }

    pub(crate) fn has_expired(&self) -> bool {
        self.1.expires_s.is_some_and(|expiry| expiry <= clock::now_s())
    }

    /// False for a user who is in no group of the file.
    pub(crate) fn has_permissions(&self) -> bool {
        !self.0.bindings.is_empty()
    }

    /// An identity with all permissions. Used if no credentials are configured.
    pub fn everyone() -> Self {
        Self::new("everyone", Right::ALL.to_vec(), TenantScope::All)
    }

    /// The name of its credential or user.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// The tenants it is valid for, with any permission and in any scope.
    pub fn tenants(&self) -> &TenantScope {
        &self.0.tenants
    }

    /// Checks that it has the permission, regardless of tenant.
    pub fn require(&self, right: Right) -> Result<(), AuthError> {
        if self.bindings(right).next().is_some() { Ok(()) } else { Err(AuthError::NoRight(right)) }
    }

    /// The tenants that its credential or groups name, even if it is valid for all. They may repeat.
    pub fn named_tenants(&self) -> impl Iterator<Item = &TenantId> {
        self.0.bindings.iter().flat_map(Binding::named_tenants)
    }

    /// The same caller with only the tenants for all of which it has the permission. Fails if there is none.
    pub(crate) fn unscoped(&self, right: Right) -> Result<Self, AuthError> {
        let first = self.bindings(right).next().ok_or(AuthError::NoRight(right))?;
        let whole = Vec::from_iter(self.bindings(right).filter(|binding| binding.is_unscoped()).cloned());
        if whole.is_empty() {
            self.authorize(
                right,
                &[first
                    .named_tenants()
                    .first()
                    .cloned()
                    .unwrap_or_else(TenantScope::any_other)
                    .unrestricted()],
            )?;
        }
        Ok(Self(Self::with_bindings(self.name(), whole).0, self.1.clone()))
    }

    /// Each of `tenants`, which must not be empty, with the scope in which it has the permission there.
    pub fn restrict(&self, right: Right, tenants: &[TenantId]) -> Result<Vec<ScopedTenant>, AuthError> {
        self.require(right)?;
        if tenants.is_empty() {
            return Err(AuthError::NoTenant);
        }
        let restrict = |tenant: &TenantId| {
            let bindings = Vec::from_iter(self.bindings(right).filter(|binding| binding.is_for(tenant)));
            if bindings.is_empty() {
                return Err(AuthError::OtherTenant { right, tenant: tenant.clone(), scope: None });
            }
            if bindings.iter().any(|binding| binding.is_unscoped()) {
                return Ok(tenant.unrestricted());
            }
            let scopes = bindings.iter().filter_map(|binding| binding.scope_in(tenant).transpose());
            let mut scopes = scopes.collect::<Result<Vec<_>, _>>()?;
            if scopes.len() > 1 {
                let empty = empty_scope();
                scopes.retain(|scope| *scope != empty);
            }
            let teams = bindings.iter().map(|binding| binding.team.clone());
            Ok(ScopedTenant::of_owner(tenant, Some(union(&scopes))).with_teams(teams))
        };
        tenants.iter().map(restrict).collect()
    }

    /// Checks that it has the permission for each of `tenants`, which must not be empty: in the tenant's scope, or else for all of it.
    pub fn authorize(&self, right: Right, tenants: &[ScopedTenant]) -> Result<(), AuthError> {
        let own = self.restrict(right, &ScopedTenant::ids(tenants))?;
        // Streams check this for each frame, and comparing is much cheaper than covering.
        match own
            .into_iter()
            .zip(tenants)
            .find(|(own, asked)| own.scope() != asked.scope() && !own.covers(asked.scope()))
        {
            None => Ok(()),
            Some((own, _)) => {
                Err(AuthError::OtherTenant { right, tenant: own.id().clone(), scope: own.scope().cloned() })
            }
        }
    }

    /// Checks that it has the permission for all tenants, as needed to inspect or change the whole process.
    pub fn authorize_all(&self, right: Right) -> Result<(), AuthError> {
        self.require(right)?;
        let is_for_all = |binding: &Binding| binding.tenants == TenantScope::All && binding.is_unscoped();
        if self.bindings(right).any(is_for_all) { Ok(()) } else { Err(AuthError::NotAllTenants(right)) }
    }

    pub(crate) fn has_scope(&self) -> bool {
        !self.0.bindings.iter().all(Binding::is_unscoped)
    }

    /// The tenant for a request that names none, if the credential is valid for exactly one.
    pub fn default_tenant(&self) -> Option<&TenantId> {
        match &self.0.tenants {
            TenantScope::Only(own) if own.len() == 1 => own.first(),
            _ => None,
        }
    }
}
