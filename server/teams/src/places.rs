//! Finds the teams that a namespace belongs to, for its Kubernetes objects and its alerts.

use sextant_model::{Glob, Scope, ScopeEntry};
use sextant_security::Right;

use crate::{Owner, Teams, owner::Extent, scopes};

/// A full cache is emptied, since alerts can name any namespace.
const PLACES_MAX: usize = 1 << 16;

impl Teams {
    /// The owner of an object. It is the whole tenant if the object has never been a team's. `stored` is its owner so far.
    pub fn of_object(&self, cluster: &str, namespace: &str, stored: Option<Owner>) -> Owner {
        let had_team = stored.as_ref().is_some_and(|stored| stored.claim.is_some());
        if let Some(stored) = stored.filter(|_| self.is_incomplete) {
            return stored;
        }
        let owner = self.of_namespace(Some(cluster), namespace);
        let only_namespace = || scopes::of_place(Some(cluster), Some(namespace));
        match &owner.scope {
            Some(scope) => {
                let in_cluster = scopes::intersection(scope, &scopes::of_place(Some(cluster), None));
                Owner { scope: Some(in_cluster), ..owner }
            }
            None if self.is_exempt(namespace) => owner,
            // A team wrote these rules, so they gain nothing when it leaves. A claim without teams records that.
            None if had_team => self.owner([], Right::Admin, Extent::Common, &only_namespace()),
            // An object can arrive before its namespace, whose labels may give it to a team.
            None if self.awaits_labels(cluster, namespace) => Owner::new(Some(only_namespace()), ""),
            None => owner,
        }
    }

    /// The teams with the highest permission in a namespace, and what all of them may read. Without a cluster, it is in any.
    /// While a team's scope is unknown, every namespace may be that team's, and has only itself.
    pub fn of_namespace(&self, cluster: Option<&str>, namespace: &str) -> Owner {
        if self.is_exempt(namespace) {
            return Owner::default();
        }
        let mut places = self.places.lock();
        if places.len() >= PLACES_MAX {
            places.clear();
        }
        let find = || match self.is_incomplete {
            true => Owner::new(Some(scopes::of_place(cluster, Some(namespace))), ""),
            false => [Right::Admin, Right::Write, Right::Read]
                .into_iter()
                .find_map(|right| self.holders(cluster, namespace, right))
                .unwrap_or_default(),
        };
        places.entry((cluster.map(str::to_owned), namespace.to_owned())).or_insert_with(find).clone()
    }

    fn is_exempt(&self, namespace: &str) -> bool {
        !self.has_file || self.platform.as_ref().is_some_and(|exempt| exempt.contains("", namespace))
    }

    fn awaits_labels(&self, cluster: &str, namespace: &str) -> bool {
        let key = (cluster.to_owned(), namespace.to_owned());
        self.labels.as_ref().is_some_and(|known| !known.contains_key(&key))
    }

    fn holders(&self, cluster: Option<&str>, namespace: &str, right: Right) -> Option<Owner> {
        let names_it = |entry: &ScopeEntry| {
            named(entry).is_some_and(|glob| glob.matches(namespace))
                && entry.cluster.as_ref().zip(cluster).is_none_or(|(glob, name)| glob.matches(name))
        };
        let has_it = |scope: &Scope| {
            cluster.is_none_or(|cluster| scope.contains(cluster, namespace))
                && scope.entries().iter().any(names_it)
        };
        let readable = |(name, scope): (_, &Scope)| match right {
            Right::Write => Some((name, scopes::intersection(scope, self.scope(name, Right::Read)?))),
            _ => Some((name, scope.clone())),
        };
        let found = self.with_right(right).filter(|(_, scope)| has_it(scope)).filter_map(readable);
        let (mut names, each): (Vec<_>, Vec<_>) = found.filter(|(_, scope)| has_it(scope)).unzip();
        let mut common = each.into_iter().reduce(|common, own| scopes::intersection(&common, &own))?;
        // Whoever administers several teams that only read must not show them each other's data.
        let (readers, others): (Vec<_>, Vec<_>) =
            self.with_right(Right::Read).partition(|(_, scope)| has_it(scope));
        for (name, own) in readers {
            let is_exposed = |other: Scope| {
                let shown = scopes::intersection(&other, &common);
                !scopes::is_empty(&shown) && !own.covers(&shown)
            };
            let mut foreign =
                others.iter().filter_map(|(_, other)| other.filter(|entry| named(entry).is_some()));
            if !own.covers(&common) && foreign.any(is_exposed) {
                common = scopes::intersection(&common, own);
                names.push(name);
            }
        }
        let scope = match has_it(&common) {
            true => common,
            false => scopes::union([&common, &scopes::of_place(cluster, Some(namespace))]),
        };
        Some(self.owner(names, right, Extent::Common, &scope))
    }
}

/// Access to a whole cluster, or to every namespace, makes none a team's own.
fn named(entry: &ScopeEntry) -> Option<&Glob> {
    entry.namespace.as_ref().filter(|glob| glob.as_str().contains(|c| c != '*'))
}
