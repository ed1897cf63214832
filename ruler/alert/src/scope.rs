//! Which scope an alert or a recorded series is in. A scope of `None` is the whole tenant.
//!
//! An aggregate may have no cluster or namespace, which would hide it from its own team. It gets the patterns of a scope entry as
//! values: `shop-*` matches itself, and otherwise only patterns that cover it.

use sextant_model::{Glob, Labels, SCOPE_LABEL, Scope, ScopeEntry, place::Part};

/// A longer value of [`SCOPE_LABEL`] is replaced by a digest, since labels have a size limit.
const LABEL_BYTES_MAX: usize = 2048;

/// A cluster and a namespace.
pub type Place<'a> = [Option<&'a str>; 2];

/// The cluster and the namespace in labels.
pub fn place(labels: &Labels) -> Place<'_> {
    [Part::Cluster, Part::Namespace].map(|part| part.own(|name| labels.get(name)))
}

/// Like [`place`], without values that stand for several names.
pub fn exact_place(labels: &Labels) -> Place<'_> {
    let (names, spanned) = (place(labels), labels.get(SCOPE_LABEL).and_then(|text| text.parse().ok()));
    let entries = spanned.as_ref().map_or(&[][..], Scope::entries);
    [0, 1].map(|at| {
        names[at].filter(|name| !name.contains('*') && entries.iter().all(|entry| allows(entry, at, name)))
    })
}

fn globs(entry: &ScopeEntry) -> [Option<&Glob>; 2] {
    [entry.cluster.as_ref(), entry.namespace.as_ref()]
}

fn allows(entry: &ScopeEntry, at: usize, name: &str) -> bool {
    globs(entry)[at].is_none_or(|glob| glob.matches(name))
}

/// The entries that allow the names which are given.
pub fn entries_for(scope: &Scope, names: Place<'_>) -> Option<Scope> {
    scope.filter(|entry| (0..2).all(|at| names[at].is_none_or(|name| allows(entry, at, name))))
}

/// Whether an alert is inside.
pub fn contains(scope: Option<&Scope>, labels: &Labels) -> bool {
    scope.is_none_or(|scope| scope.contains_labels(|name| labels.get(name)))
}

/// Puts labels inside. A cluster or namespace that is outside moves to `exported_cluster` or `exported_namespace`.
pub fn confine(scope: Option<&Scope>, labels: Labels) -> Labels {
    let Some(scope) = scope else { return labels };
    let names @ [cluster, namespace] = place(&labels);
    if scope.contains(cluster.unwrap_or(""), namespace.unwrap_or("")) && contains(Some(scope), &labels) {
        return labels;
    }
    let (kept, fitting) = [names, [cluster, None], [None, namespace]]
        .into_iter()
        .find_map(|kept| Some((kept, entries_for(scope, kept)?)))
        .unwrap_or_else(|| ([None; 2], scope.owned()));
    // Routes go by these labels. A pattern is no real namespace, and a whole cluster is the most likely to be shared.
    let entry = fitting.entries().iter().min_by_key(|entry| match &entry.namespace {
        Some(glob) => u8::from(!glob.as_str().contains('*')),
        None => 2,
    });
    let (values, mut confined) = (entry.map(globs).unwrap_or_default(), labels.to_builder());
    for (at, label) in [Part::Cluster.label(), Part::Namespace.label()].into_iter().enumerate() {
        let (None, Some(value)) = (kept[at], values[at]) else { continue };
        confined.set(label, value.as_str());
        if let Some(outside) = names[at] {
            confined.set(&format!("exported_{label}"), outside);
        }
    }
    let is_aggregate = fitting.entries().len() > 1 || kept[1].is_none() && values[1].is_some();
    match fitting.to_string() {
        _ if !is_aggregate => confined.remove(SCOPE_LABEL),
        text if text.len() <= LABEL_BYTES_MAX => confined.set(SCOPE_LABEL, &text),
        _ => confined.set(SCOPE_LABEL, &scope.digest()),
    };
    confined.build()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(text: &str) -> Labels {
        Labels::from_pairs(text.split_whitespace().map(|pair| pair.split_once('=').unwrap())).unwrap()
    }

    #[test]
    fn results_end_up_in_their_scope_and_in_no_other() {
        let other: Scope = "eu/bank,eu/common".parse().unwrap();
        for (scope, given, expected) in [
            ("/shop", "k8s_namespace_name=shop", "k8s_namespace_name=shop"),
            ("us/", "", "cluster=us"),
            ("eu/shop-*", "", "cluster=eu namespace=shop-* sextant_scope=eu/shop-*"),
            ("eu/a,us/b", "namespace=b", "cluster=us namespace=b"),
            ("eu/common,eu/shop", "", "cluster=eu namespace=common sextant_scope=eu/common,eu/shop"),
            ("dev/,eu/a,eu/b*", "", "cluster=eu namespace=b* sextant_scope=dev/,eu/a,eu/b*"),
            ("us/", "cluster=eu namespace=bank", "cluster=us exported_cluster=eu namespace=bank"),
            (
                "/a",
                "cluster=eu namespace=bank",
                "cluster=eu namespace=a exported_namespace=bank sextant_scope=/a",
            ),
            ("/a", "namespace=a sextant_scope=eu/bank", "namespace=a"),
        ] {
            let scope: Scope = scope.parse().unwrap();
            let confined = confine(Some(&scope), labels(given));
            assert_eq!(confined, labels(expected));
            assert!(contains(Some(&scope), &confined) && !contains(Some(&other), &confined), "{confined}");
            assert_eq!(confine(Some(&scope), confined.clone()), confined);
        }
        for text in ["cluster=eu namespace=a*", "cluster=eu namespace=a sextant_scope=eu/a,eu/b"] {
            assert_eq!(exact_place(&labels(text)), [Some("eu"), None]);
        }
    }

    #[test]
    fn an_aggregate_of_too_many_entries_to_list_stays_with_its_owner() {
        let entries = Vec::from_iter((0..256).map(|n| format!("eu/shop-{n}")));
        let [own, part] = [256, 1].map(|count| entries[..count].join(",").parse::<Scope>().unwrap());
        let confined = confine(Some(&own), labels(""));
        assert_eq!(confined, labels(&format!("cluster=eu namespace=shop-0 sextant_scope={}", own.digest())));
        assert!(contains(Some(&own), &confined) && !contains(Some(&part), &confined));
    }
}
