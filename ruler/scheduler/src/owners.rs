//! The [owner](sextant_alert::owner) of a group.
//!
//! A group's alerts and errors belong to the owner that it was evaluated for. They continue if a team's scope changes, and end
//! before it runs for an owner that is no team.

use bytes::Bytes;
use prost::Message;
use sextant_alert::{
    owner,
    room::ByteShare,
    scope::{confine, place},
};
use sextant_kv::Table;
use sextant_model::{Labels, Scope, TenantId};
use sextant_teams::{Directory, Owner, Right, Teams, shares};

use crate::{
    Source,
    keys::{self, GROUP, GroupId, STATUS},
    messages::{Definition, Ownership},
};

/// The new value for an entry of the alerting state, if it is a group whose owner has changed.
pub fn follow_teams(directory: &Directory, key: &str, value: &Bytes) -> Option<Vec<u8>> {
    let (id, _) = GroupId::of_key(key).filter(|(id, kind)| *kind == GROUP && id.source.is_limited())?;
    let (old, teams) = (Definition::decode(value.clone()).ok()?, directory.of(&id.tenant));
    let new = if id.source == Source::Kubernetes {
        old.of_object(&teams, Some(old.stored_owner()))
    } else {
        let mut new = old.owned_by(&teams.follow(old.stored_owner(), Right::Admin));
        if new.owner != old.owner && new.home.is_empty() && !old.stored_owner().is_suspended() {
            new.home =
                place(&confine(old.scope().as_ref(), Labels::empty()))[1].unwrap_or_default().to_owned();
        }
        new
    };
    if new.owner != old.owner && new.stored_owner().is_suspended() {
        let (tenant, teams) = (&id.tenant, new.stored_owner().names());
        tracing::warn!(%tenant, namespace = new.namespace, group = new.name, ?teams, "a group stops: {}", owner::SUSPENDED);
    }
    if new.claim != old.claim && !new.claim.is_empty() && new.stored_owner().teams().next().is_none() {
        tracing::warn!(tenant = %id.tenant, object = new.namespace, group = new.name, "a group has lost its team, and now reads only its own namespace");
    }
    (new != old).then(|| new.encode_to_vec())
}

/// The parts of `kubernetes/CLUSTER/NAMESPACE/NAME`.
pub(crate) fn object_of(origin: &str) -> Option<[&str; 3]> {
    let (place, name) = origin.strip_prefix("kubernetes/")?.rsplit_once('/')?;
    place.rsplit_once('/').map(|(cluster, namespace)| [cluster, namespace, name])
}

/// The groups that count towards the limits, each with the team in whose share it does.
pub(crate) fn holders(table: &Table, tenant: &TenantId) -> Vec<(GroupId, String)> {
    let prefix = keys::prefix(tenant, GROUP);
    let all =
        keys::scan::<Ownership>(table, &prefix).filter_map(|(key, of)| Some((GroupId::of_key(key)?.0, of)));
    all.filter(|(id, _)| id.source.is_limited()).map(|(id, of)| (id, shares::holder(&of.claim))).collect()
}

/// The limit for about `added` bytes of a team's keys of one kind.
pub(crate) fn byte_share(
    table: &Table,
    tenant: &TenantId,
    limit: u64,
    team: &str,
    kind: &str,
    added: usize,
) -> ByteShare {
    let size =
        |id: &GroupId| table.scan(&id.key(kind)).map(|(key, value)| key.len() + value.len()).sum::<usize>();
    let held =
        || holders(table, tenant).iter().filter(|(_, holder)| holder == team).map(|(id, _)| size(id)).sum();
    ByteShare::new(table, tenant, limit, team, added, held)
}

impl Ownership {
    pub(crate) fn scope(&self) -> Option<Scope> {
        owner::decode(&self.owner)
    }

    pub(crate) fn stored(&self) -> Owner {
        owner::stored(&self.owner, &self.claim)
    }

    /// For an uploaded group. Access changes together with the credentials, before the stored scope has followed.
    pub(crate) fn current(&self, teams: &Teams) -> Owner {
        teams.current(self.stored(), Right::Admin)
    }
}

impl GroupId {
    /// That of its definition, if it has one.
    pub fn ownership(&self, table: &Table) -> Option<Ownership> {
        keys::read(table, &self.key(GROUP))
    }

    /// The owner of its alerts and errors, which outlast the definition.
    pub fn state_owner(&self, table: &Table) -> Option<Scope> {
        keys::read(table, &self.key(STATUS)).or_else(|| self.ownership(table))?.scope()
    }
}

impl Definition {
    pub(crate) fn scope(&self) -> Option<Scope> {
        owner::decode(&self.owner)
    }

    /// The group as YAML.
    pub(crate) fn text(&self) -> &str {
        if self.owner.is_empty() { &self.yaml } else { &self.owned_yaml }
    }

    pub(crate) fn stored_owner(&self) -> Owner {
        owner::stored(&self.owner, &self.claim)
    }

    /// Gives the group of an object to the team of its namespace.
    pub(crate) fn of_object(&self, teams: &Teams, stored: Option<Owner>) -> Self {
        let Some([cluster, namespace, _]) = object_of(&self.namespace) else { return self.clone() };
        let owner = teams.of_object(cluster, namespace, stored);
        Self { home: owner.scope().map_or("", |_| namespace).to_owned(), ..self.owned_by(&owner) }
    }

    pub(crate) fn owned_by(&self, owner: &Owner) -> Self {
        let (text, scope) = (self.text().to_owned(), owner.scope());
        let (yaml, owned_yaml) = if scope.is_some() { (String::new(), text) } else { (text, String::new()) };
        Self {
            namespace: self.namespace.clone(),
            name: self.name.clone(),
            yaml,
            owned_yaml,
            owner: owner::encode(scope),
            claim: owner.claim(),
            home: self.home.clone(),
            ..*self
        }
    }
}
