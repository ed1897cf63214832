//! An owner, its stored form, and who has access to what it owns.
//!
//! It is stored as two texts: the scope in which it has an effect, which is all that earlier releases store and read, and its *claim*,
//! which says whose scope that is.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sextant_model::{Scope, ScopedTenant};

use crate::scopes;

/// By default it is the whole tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Owner {
    pub(crate) scope: Option<Scope>,
    /// `None` until teams have adopted the owner.
    pub(crate) claim: Option<Claim>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claim {
    /// The digest of each team's last scope, by which a renamed team is recognized. Without teams, the scope is fixed.
    pub teams: BTreeMap<String, String>,
    pub extent: Extent,
}

/// How the scope follows from those of the teams.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Extent {
    /// All that any of them has.
    All,
    /// What any of them has of this.
    Within(Scope),
    /// It may be any one of theirs. It gains what all of them have, and keeps what one still has.
    Common,
}

impl Owner {
    /// From its stored form. A corrupt claim counts as none.
    pub fn new(scope: Option<Scope>, claim: &str) -> Self {
        Self { claim: scope.as_ref().and_then(|_| serde_json::from_str(claim).ok()), scope }
    }

    /// Where it has an effect. `None` is the whole tenant.
    pub fn scope(&self) -> Option<&Scope> {
        self.scope.as_ref()
    }

    /// The text to store beside the scope.
    pub fn claim(&self) -> String {
        self.claim.as_ref().and_then(|claim| serde_json::to_string(claim).ok()).unwrap_or_default()
    }

    /// Ordered by name.
    pub fn teams(&self) -> impl Iterator<Item = &str> {
        self.claim.iter().flat_map(|claim| claim.teams.keys()).map(String::as_str)
    }

    /// [`Self::teams`] for a response.
    pub fn names(&self) -> Vec<String> {
        self.teams().map(str::to_owned).collect()
    }

    /// Whether nothing is left of its scope, as when its team was removed.
    pub fn is_suspended(&self) -> bool {
        self.scope().is_some_and(scopes::is_empty)
    }

    /// Whether a request that names one of the two also means the other.
    pub fn is_like(&self, other: &Self) -> bool {
        self.scope().map(Scope::entries) == other.scope().map(Scope::entries)
            && (!self.is_suspended() || self.teams().any(|name| other.teams().any(|own| own == name)))
    }

    /// Whether a caller may see and change what it owns.
    pub fn is_within(&self, caller: &ScopedTenant) -> bool {
        match self.is_suspended() {
            true => caller.scope().is_none() || self.has_member(caller),
            false => caller.covers(self.scope()),
        }
    }

    /// Whether someone in several teams has saved it for all of them, and the caller is in one.
    pub fn is_shared_with(&self, caller: &ScopedTenant) -> bool {
        self.claim.as_ref().is_some_and(|claim| claim.extent == Extent::All && claim.teams.len() > 1)
            && self.has_member(caller)
    }

    pub fn is_visible_to(&self, caller: &ScopedTenant) -> bool {
        self.is_within(caller) || self.is_shared_with(caller)
    }

    fn has_member(&self, caller: &ScopedTenant) -> bool {
        self.teams().any(|team| caller.teams().iter().any(|own| **own == *team))
    }
}
