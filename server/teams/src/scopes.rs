//! Set operations on scopes, which include the empty one.

use std::sync::LazyLock;

use sextant_model::{Glob, Scope, ScopeEntry};

static EMPTY: LazyLock<Scope> = LazyLock::new(sextant_security::teams::empty_scope);

/// A scope without data.
pub fn empty() -> Scope {
    EMPTY.clone()
}

pub fn is_empty(scope: &Scope) -> bool {
    scope.entries() == EMPTY.entries()
}

/// One cluster or namespace. A name that no scope can hold gives the empty scope.
pub fn of_place(cluster: Option<&str>, namespace: Option<&str>) -> Scope {
    Scope::from_entries(Vec::from_iter(ScopeEntry::new(cluster, namespace))).unwrap_or_else(empty)
}

pub fn union<'a>(scopes: impl IntoIterator<Item = &'a Scope>) -> Scope {
    let entries = scopes.into_iter().filter(|scope| !is_empty(scope)).flat_map(all_entries);
    Scope::from_entries(entries.cloned().collect()).unwrap_or_else(empty)
}

/// What both contain. Two patterns have nothing in common unless one covers the other.
pub fn intersection(a: &Scope, b: &Scope) -> Scope {
    if b.covers(a) {
        return a.clone();
    }
    let mut entries = Vec::from_iter(a.given().iter().filter(|entry| b.given().contains(entry)).cloned());
    for (own, other) in [(a, b), (b, a)] {
        for entry in all_entries(own) {
            entries.extend(other.entries().iter().filter_map(|bound| narrowed(entry, bound)));
        }
    }
    Scope::from_entries(entries).unwrap_or_else(empty)
}

fn all_entries(scope: &Scope) -> impl Iterator<Item = &ScopeEntry> {
    scope.entries().iter().chain(scope.given())
}

fn narrowed(entry: &ScopeEntry, bound: &ScopeEntry) -> Option<ScopeEntry> {
    let narrower = |a: &Option<Glob>, b: &Option<Glob>| match (a, b) {
        (None, other) | (other, None) => Some(other.clone()),
        (Some(x), Some(y)) if x.matches(y.as_str()) => Some(b.clone()),
        (Some(x), Some(y)) => y.matches(x.as_str()).then(|| a.clone()),
    };
    let names = (narrower(&entry.namespace, &bound.namespace)?, narrower(&entry.cluster, &bound.cluster)?);
    let mut entry = entry.clone();
    (entry.namespace, entry.cluster) = names;
    Some(entry)
}
