//! Chooses the owner of what a request stores.

use sextant_model::{ErrorClass, Scope, ScopedTenant};
use sextant_security::{ACCESS_CHANGED, Right, has_access_changed};

use crate::{
    Owner, Teams,
    owner::{Claim, Extent},
    scopes,
};

/// The length of the parameter `scope`. Each alert of a group stores it.
const SCOPE_BYTES_MAX: usize = 8 << 10;

/// The parameters by which a request names an owner.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wish {
    team: Option<String>,
    scope: Option<Scope>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum OwnerError {
    #[error("invalid parameter \"scope\": {0}")]
    InvalidScope(String),
    #[error("invalid parameter \"team\": no team {0:?} has the {1} permission")]
    NoTeam(String, Right),
    #[error("the parameter {0:?} exceeds your own scope")]
    Wider(&'static str),
    #[error("the labels of namespaces are unavailable, so the team's scope is unknown; retry later")]
    Unknown,
    #[error("{ACCESS_CHANGED}")]
    Changed,
}

impl OwnerError {
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::InvalidScope(_) | Self::NoTeam(..) => ErrorClass::BadRequest,
            Self::Wider(_) => ErrorClass::Forbidden,
            Self::Unknown | Self::Changed => ErrorClass::Unavailable,
        }
    }
}

/// Fails if the caller of this task's request may have an earlier scope than the [`Teams`] that it has looked up.
pub fn confirm_access() -> Result<(), OwnerError> {
    if has_access_changed() { Err(OwnerError::Changed) } else { Ok(()) }
}

impl Wish {
    pub fn new(team: Option<&str>, scope: Option<&str>) -> Result<Self, OwnerError> {
        let parse = |text: &str| match text.len() {
            // The union drops what only a querier may add to a scope.
            ..=SCOPE_BYTES_MAX => text.parse().map(|scope| scopes::union([&scope])),
            _ => Err(format!("it has more than {SCOPE_BYTES_MAX} bytes")),
        };
        let scope = scope.map(parse).transpose().map_err(OwnerError::InvalidScope)?;
        Ok(Self { team: team.map(str::to_owned), scope })
    }

    pub fn scope(&self) -> Option<&Scope> {
        self.scope.as_ref()
    }
}

impl Teams {
    /// The owner of an object that needs `right`. `kept` is that of the object which it replaces, and which the caller may change.
    pub fn choose(
        &self,
        caller: &ScopedTenant,
        right: Right,
        wish: &Wish,
        kept: Option<Owner>,
    ) -> Result<Owner, OwnerError> {
        confirm_access()?;
        if wish.scope.as_ref().is_some_and(|scope| !caller.covers(Some(scope)) && !scopes::is_empty(scope)) {
            return Err(OwnerError::Wider("scope"));
        }
        let kept = kept.filter(|kept| wish.scope.is_none() || wish.scope == kept.scope);
        Ok(match (&wish.team, kept, &wish.scope) {
            (Some(team), _, within) => self.of_team(caller, right, team, within.as_ref())?,
            (None, Some(kept), _) => kept,
            (None, None, Some(scope)) if scope.contains("", "") => Owner::default(),
            (None, None, Some(scope)) => self.of_part(caller, right, scope),
            (None, None, None) => self.of_caller(caller, right),
        })
    }

    /// The default owner. It has exactly the caller's scope.
    pub fn of_caller(&self, caller: &ScopedTenant, right: Right) -> Owner {
        let Some(scope) = caller.scope() else { return Owner::default() };
        let names = || caller.teams().iter().map(|name| &**name);
        // A team that has all of it need not share with the caller's narrower teams.
        let widest = Vec::from_iter(
            names().filter(|name| self.scope(name, right).is_some_and(|own| own.covers(scope))),
        );
        let names = if widest.is_empty() { names().collect() } else { widest };
        let all = scopes::union(names.iter().filter_map(|name| self.scope(name, right)));
        match names[..] {
            [] => Owner::new(Some(scope.clone()), ""),
            _ if scope.covers(&all) => self.owner(names, right, Extent::All, scope),
            _ => self.owner(names, right, Extent::Within(scope.clone()), scope),
        }
    }

    fn of_team(
        &self,
        caller: &ScopedTenant,
        right: Right,
        name: &str,
        within: Option<&Scope>,
    ) -> Result<Owner, OwnerError> {
        let (is_member, all) = (caller.teams().iter().any(|own| **own == *name), self.scope(name, right));
        // The error must not tell whether another team exists.
        if !is_member && !caller.covers(all.filter(|all| !scopes::is_empty(all))) {
            return Err(OwnerError::Wider("team"));
        }
        if !is_member && caller.scope().is_some() && within.is_some_and(scopes::is_empty) {
            return Err(OwnerError::Wider("team"));
        }
        // This is how a listing shows a suspended owner, whose team may be gone.
        if let Some(none) = within.filter(|within| scopes::is_empty(within)) {
            return Ok(self.owner([name], right, Extent::Within(none.clone()), none));
        }
        if self.is_unknown(name) {
            return Err(OwnerError::Unknown);
        }
        let all = all.ok_or_else(|| OwnerError::NoTeam(name.to_owned(), right))?;
        if within.is_some_and(|within| !all.covers(within)) {
            return Err(OwnerError::InvalidScope(format!("it exceeds the scope of the team {name:?}")));
        }
        Ok(match within.or(caller.scope().filter(|own| !own.covers(all) && !scopes::is_empty(all))) {
            Some(part) => {
                self.owner([name], right, Extent::Within(part.clone()), &scopes::intersection(part, all))
            }
            None => self.owner([name], right, Extent::All, all),
        })
    }

    /// A named scope never grows, and it loses what the caller's teams lose.
    fn of_part(&self, caller: &ScopedTenant, right: Right, scope: &Scope) -> Owner {
        let overlaps = |all: &Scope| !scopes::is_empty(&scopes::intersection(scope, all));
        let own = caller.teams().iter().map(|name| &**name);
        let names: Vec<_> = match caller.scope() {
            Some(_) if scopes::is_empty(scope) => own.collect(),
            Some(_) => own.filter(|name| self.scope(name, right).is_some_and(overlaps)).collect(),
            None => self.names_where(right, |all| all == scope),
        };
        self.owner(names, right, Extent::Within(scope.clone()), scope)
    }

    pub(crate) fn names_where(&self, right: Right, accepts: impl Fn(&Scope) -> bool) -> Vec<&str> {
        let found = self.with_right(right).filter(|(_, scope)| !scopes::is_empty(scope) && accepts(scope));
        found.map(|(name, _)| name).collect()
    }

    pub(crate) fn owner<'a>(
        &self,
        names: impl IntoIterator<Item = &'a str>,
        right: Right,
        extent: Extent,
        scope: &Scope,
    ) -> Owner {
        let teams = names.into_iter().map(|name| (name.to_owned(), self.digest(name, right).to_owned()));
        Owner { scope: Some(scope.clone()), claim: Some(Claim { teams: teams.collect(), extent }) }
    }
}
