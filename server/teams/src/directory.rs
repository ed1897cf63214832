//! Groups the entries of the credentials file into teams.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use parking_lot::Mutex;
use sextant_model::{Scope, TenantId};
use sextant_security::{
    Authenticator, Right,
    teams::{Member, NamespaceLabels},
};

use crate::{Owner, scopes};

/// A full cache is emptied, since clients can name any tenant.
const TENANTS_MAX: usize = 4096;
/// What remains scoped of a team whose entries have lost their scopes: all that has a cluster or a namespace.
const WIDEST: &str = "*/,/*";

/// The teams of all tenants. Clones share a cache. By default there is no credentials file.
#[derive(Clone, Default)]
pub struct Directory {
    authenticator: Option<Authenticator>,
    platform: Option<Scope>,
    /// With the revision of the credentials.
    cache: Arc<Mutex<HashMap<TenantId, (u64, Arc<Teams>)>>>,
}

/// A tenant's teams at one moment.
#[derive(Default)]
pub struct Teams {
    /// Without a file, owners stay as they are stored.
    pub(crate) has_file: bool,
    pub(crate) is_incomplete: bool,
    pub(crate) by_name: BTreeMap<Arc<str>, Team>,
    pub(crate) platform: Option<Scope>,
    /// Set if a scope selects by them. The scopes are at least as recent.
    pub(crate) labels: Option<Arc<NamespaceLabels>>,
    /// The owners of namespaces, as far as they were asked for.
    pub(crate) places: Mutex<HashMap<(Option<String>, String), Owner>>,
}

pub(crate) struct Team {
    /// The scope of each permission that it has, with its digest.
    scopes: HashMap<Right, (Scope, String)>,
    /// Whether it selects by labels that the process does not know.
    pub is_unknown: bool,
    /// False for agents, which read nothing, and for entries without a scope. They own only what names them.
    pub is_people: bool,
}

impl Directory {
    pub fn new(authenticator: Authenticator) -> Self {
        Self { authenticator: Some(authenticator).filter(|own| !own.is_open_to_all()), ..Self::default() }
    }

    /// Namespaces that match these patterns belong to no team, whoever may read them.
    #[must_use]
    pub fn with_platform(self, namespaces: &[String]) -> Self {
        let each = Vec::from_iter(namespaces.iter().map(|name| scopes::of_place(None, Some(name))));
        Self { platform: Some(scopes::union(&each)), cache: Arc::default(), ..self }
    }

    /// Changes when any team may have. `None` without a credentials file.
    pub fn revision(&self) -> Option<u64> {
        self.authenticator.as_ref().map(Authenticator::revision)
    }

    /// It returns the same allocation until the revision changes.
    pub fn of(&self, tenant: &TenantId) -> Arc<Teams> {
        let (revision, mut cache) = (self.revision().unwrap_or(0), self.cache.lock());
        if let Some((_, teams)) = cache.get(tenant).filter(|(known, _)| *known == revision) {
            return teams.clone();
        }
        let labels = self.authenticator.as_ref().and_then(|own| own.namespaces()?.labels(tenant));
        let mut members = Vec::from_iter(self.authenticator.iter().flat_map(|own| own.members(tenant)));
        members.sort_by(|a, b| a.team.cmp(&b.team));
        let teams = members.chunk_by(|a, b| a.team == b.team).map(|own| (own[0].team.clone(), Team::of(own)));
        let teams = Arc::new(Teams {
            has_file: self.authenticator.is_some(),
            is_incomplete: members.iter().any(|member| member.scope.is_err()),
            by_name: teams.collect(),
            platform: self.platform.clone(),
            labels,
            places: Mutex::default(),
        });
        if cache.len() >= TENANTS_MAX {
            cache.clear();
        }
        cache.insert(tenant.clone(), (revision, teams.clone()));
        teams
    }
}

impl Teams {
    /// Whether the scope of every team is known.
    pub fn is_complete(&self) -> bool {
        !self.is_incomplete
    }

    /// The teams that have a permission in a scope, ordered by name. Agents are none.
    pub fn with_right(&self, right: Right) -> impl Iterator<Item = (&str, &Scope)> {
        let people = self.by_name.iter().filter(|(_, team)| team.is_people && !team.is_unknown);
        people.filter_map(move |(name, team)| Some((&**name, team.scope(right)?)))
    }

    pub(crate) fn scope(&self, name: &str, right: Right) -> Option<&Scope> {
        self.by_name.get(name)?.scope(right)
    }

    /// Empty if the team lacks the permission.
    pub(crate) fn digest(&self, name: &str, right: Right) -> &str {
        self.by_name.get(name).and_then(|team| team.scopes.get(&right)).map_or("", |(_, digest)| digest)
    }

    pub(crate) fn is_unknown(&self, name: &str) -> bool {
        self.by_name.get(name).is_some_and(|team| team.is_unknown)
    }
}

impl Team {
    fn of(members: &[Member]) -> Self {
        let having = |right| members.iter().filter(move |member| member.rights.contains(&right));
        let scope = |right| {
            having(right).next()?;
            let scope = match having(right).all(|member| member.scope == Ok(None)) {
                true => WIDEST.parse().ok()?,
                false => scopes::union(having(right).flat_map(|member| &member.scope).flatten()),
            };
            let digest = if scopes::is_empty(&scope) { String::new() } else { scope.digest() };
            Some((right, (scope, digest)))
        };
        let has_namespace = |member: &Member| {
            member.scope.iter().flatten().flat_map(Scope::entries).any(|entry| entry.namespace.is_some())
        };
        Self {
            scopes: Right::ALL.into_iter().filter_map(scope).collect(),
            is_unknown: members.iter().any(|member| member.scope.is_err()),
            is_people: members.iter().any(|member| member.scope != Ok(None))
                && (having(Right::Read).next().is_some() || having(Right::Admin).any(has_namespace)),
        }
    }

    pub fn scope(&self, right: Right) -> Option<&Scope> {
        self.scopes.get(&right).map(|(scope, _)| scope)
    }
}
