//! A tenant as one caller may access it (ADR 31).

use std::{fmt, ops::Deref, sync::Arc};

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::{Gaps, Scope, TenantError, TenantId};

/// A tenant with the caller's [`Scope`], teams, admin rights and [`Gaps`]. Reads and writes of rows require one.
///
/// It has no `Eq`, `Hash`, `Ord` or `Display`, so a key must choose: [`Self::id`] for what all callers share, or
/// [`Self::qualified`] for results. It dereferences to its id, which gives access to no rows. Nothing converts back implicitly.
#[derive(Clone)]
pub struct ScopedTenant {
    id: TenantId,
    caller: Option<Arc<Caller>>,
}

#[derive(Clone, Default)]
struct Caller {
    scope: Option<Scope>,
    teams: Vec<Arc<str>>,
    admin: Option<AdminOf>,
    gaps: Option<Arc<Gaps>>,
}

/// How much of the audit trail a caller may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AdminOf {
    /// The events of this tenant.
    Tenant,
    /// All events.
    AllTenants,
}

impl TenantId {
    /// Access to the whole tenant, without teams, admin rights or gaps. Code that acts for a caller must pass on the caller's
    /// [`ScopedTenant`] instead.
    pub fn unrestricted(&self) -> ScopedTenant {
        ScopedTenant { id: self.clone(), caller: None }
    }
}

impl ScopedTenant {
    /// For a scope that was stored or received, where `None` is the whole tenant.
    pub fn of_owner(id: &TenantId, scope: Option<Scope>) -> Self {
        let whole = id.unrestricted();
        scope.map(|scope| whole.with_scope(scope)).unwrap_or(whole)
    }

    /// Parses the result of [`Self::qualified`] or [`Self::with_team_names`]. Not for text that a client chose.
    pub fn from_qualified(text: &str) -> Result<Self, TenantError> {
        let whole = || Ok(TenantId::new(text)?.unrestricted());
        let Some((id, rest)) = text.strip_suffix('}').and_then(|text| text.split_once('{')) else {
            return whole();
        };
        let (scope, teams) = rest.split_once("}{").unwrap_or((rest, ""));
        let Ok(scope) = scope.parse() else { return whole() };
        let teams = teams.split_terminator(',').map(|name| percent_decode_str(name).decode_utf8_lossy());
        Ok(Self::of_owner(&TenantId::new(id)?, Some(scope)).with_teams(teams))
    }

    /// The tenant's name.
    pub fn id(&self) -> &TenantId {
        &self.id
    }

    /// The names of a request's tenants.
    pub fn ids(tenants: &[Self]) -> Vec<TenantId> {
        tenants.iter().map(|tenant| tenant.id.clone()).collect()
    }

    /// The id, followed by the scope in braces if there is one. That is an invalid id, so no parser can overlook the scope.
    pub fn qualified(&self) -> String {
        self.scope().map_or_else(|| self.id.to_string(), |scope| format!("{}{{{scope}}}", self.id))
    }

    /// [`Self::qualified`], followed by the teams in braces. It is for use within a process.
    pub fn with_team_names(&self) -> String {
        let names = self.teams().iter().map(|name| utf8_percent_encode(name, NON_ALPHANUMERIC).to_string());
        match Vec::from_iter(names).join(",") {
            names if names.is_empty() => self.qualified(),
            names => format!("{}{{{names}}}", self.qualified()),
        }
    }

    /// The part of the tenant that the caller may access. `None` is all of it.
    pub fn scope(&self) -> Option<&Scope> {
        self.caller.as_ref()?.scope.as_ref()
    }

    /// The same tenant and teams with another scope, and without [`Self::admin`] and [`Self::gaps`].
    #[must_use]
    pub fn with_scope(&self, scope: Scope) -> Self {
        if scope.contains("", "") {
            return self.id.unrestricted();
        }
        self.with_caller(Caller { scope: Some(scope), teams: self.teams().to_vec(), ..Caller::default() })
    }

    /// Whether the caller may access all of `scope`, where `None` is the whole tenant.
    pub fn covers(&self, scope: Option<&Scope>) -> bool {
        self.scope().is_none_or(|own| scope.is_some_and(|scope| own.covers(scope)))
    }

    /// The teams that the scope comes from, sorted by name. Without a scope there are none.
    pub fn teams(&self) -> &[Arc<str>] {
        self.caller.as_ref().map_or(&[], |caller| &caller.teams)
    }

    /// Whose share of queues and limits the request uses: its first team's, or else its scope's. `None` without a scope.
    pub fn team(&self) -> Option<Arc<str>> {
        self.teams().first().cloned().or_else(|| Some(self.scope()?.digest().into()))
    }

    /// The same tenant and scope, on behalf of these teams.
    #[must_use]
    pub fn with_teams(&self, teams: impl IntoIterator<Item = impl Into<Arc<str>>>) -> Self {
        if self.scope().is_none() {
            return self.clone();
        }
        let mut teams: Vec<Arc<str>> = teams.into_iter().map(Into::into).collect();
        teams.sort();
        teams.dedup();
        self.with_caller(Caller { teams, ..self.caller() })
    }

    /// Set only for an admin's SQL statements. No text form has it, so it never reaches a stored rule or another member.
    pub fn admin(&self) -> Option<AdminOf> {
        self.caller.as_ref()?.admin
    }

    /// The same tenant and scope, for another kind of caller.
    #[must_use]
    pub fn with_admin(&self, admin: Option<AdminOf>) -> Self {
        self.with_caller(Caller { admin, ..self.caller() })
    }

    /// Set if the caller accepts a partial result. Like [`Self::admin`], it is in no text form.
    pub fn gaps(&self) -> Option<&Arc<Gaps>> {
        self.caller.as_ref()?.gaps.as_ref()
    }

    /// The same tenant for a further read of a request. The request's own tenants come from [`Gaps::attach`].
    #[must_use]
    pub fn with_gaps(&self, gaps: Option<&Arc<Gaps>>) -> Self {
        self.with_caller(Caller { gaps: gaps.cloned(), ..self.caller() })
    }

    fn caller(&self) -> Caller {
        self.caller.as_deref().cloned().unwrap_or_default()
    }

    fn with_caller(&self, caller: Caller) -> Self {
        Self { id: self.id.clone(), caller: Some(Arc::new(caller)) }
    }
}

impl Deref for ScopedTenant {
    type Target = TenantId;

    fn deref(&self) -> &TenantId {
        &self.id
    }
}

impl fmt::Debug for ScopedTenant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ScopedTenant({})", self.qualified())
    }
}

#[cfg(test)]
mod tests {
    use std::hash::Hash;

    use super::*;

    /// Whether a type meets a bound. An inherent constant takes precedence over a trait's, but exists only if the bound holds.
    macro_rules! implements {
        ($type:ty: $bound:path) => {{
            struct Probe<T>(std::marker::PhantomData<T>);
            #[allow(dead_code, reason = "only one of the constants is chosen")]
            trait Otherwise {
                const HOLDS: bool = false;
            }
            impl<T> Otherwise for Probe<T> {}
            #[allow(dead_code, reason = "only one of the constants is chosen")]
            impl<T: $bound> Probe<T> {
                const HOLDS: bool = true;
            }
            Probe::<$type>::HOLDS
        }};
    }

    #[test]
    fn it_is_no_key_and_no_name_converts_to_it() {
        const {
            assert!(implements!(TenantId: Eq) && implements!(TenantId: Hash) && implements!(TenantId: Ord));
            assert!(!implements!(ScopedTenant: PartialEq));
            assert!(!implements!(ScopedTenant: Hash));
            assert!(!implements!(ScopedTenant: fmt::Display));
            assert!(!implements!(ScopedTenant: Default));
            assert!(!implements!(TenantId: Into<ScopedTenant>));
            assert!(!implements!(&TenantId: Into<ScopedTenant>));
        }
    }

    #[test]
    fn only_the_qualified_form_has_the_scope() {
        let text = "a{eu/shop-*,us%7C%7D/}";
        let tenant = ScopedTenant::from_qualified(text).unwrap();
        assert_eq!((tenant.as_str(), tenant.qualified().as_str()), ("a", text));
        assert!(TenantId::new(text).is_err() && ScopedTenant::from_qualified("a{eu}").is_err());
        assert_eq!(tenant.unrestricted().qualified(), "a");
        assert!(!tenant.covers(None) && tenant.unrestricted().covers(tenant.scope()));
    }

    #[test]
    fn teams_last_as_long_as_a_scope() {
        let tenant = ScopedTenant::from_qualified("a{eu/}").unwrap().with_teams(["shop", "cn=é,}{|"]);
        let again = ScopedTenant::from_qualified(&tenant.with_team_names()).unwrap();
        assert_eq!((again.teams(), again.qualified().as_str()), (tenant.teams(), "a{eu/}"));
        assert_eq!(tenant.with_scope("eu/x".parse().unwrap()).team().as_deref(), Some("cn=é,}{|"));
        assert_eq!(tenant.unrestricted().with_teams(["shop"]).team(), None);
    }

    #[test]
    fn another_scope_has_neither_admin_rights_nor_gaps() {
        let whole = TenantId::anonymous().unrestricted();
        let tenant = whole.with_admin(Some(AdminOf::Tenant)).with_gaps(Some(&Arc::default()));
        assert!(tenant.admin().is_some() && tenant.gaps().is_some());
        for other in [tenant.with_scope("eu/".parse().unwrap()), tenant.unrestricted()] {
            assert!(other.admin().is_none() && other.gaps().is_none());
        }
    }
}
