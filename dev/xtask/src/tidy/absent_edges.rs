//! Keeps code that changes often out of the crates that are slow to compile.

use std::collections::BTreeMap;

use crate::workspace::Workspace;

/// Crates that must not depend on another one, not even indirectly, since each edit to it would compile them again.
struct Absent {
    from: &'static [&'static str],
    to: &'static str,
}

const ABSENT: &[Absent] = &[
    Absent {
        from: &[
            "sextant-querier-engine",
            "sextant-querier-api",
            "sextant-rule-scheduler",
            "sextant-rule-pack",
            "sextant-mcp",
            "sextant-dashboards",
        ],
        to: "sextant-checks",
    },
    Absent { from: &["sextant-rule-scheduler"], to: "sextant-rule-pack" },
    Absent { from: &["sextant-migrate"], to: "sextant-distributor" },
    Absent { from: &["sextant-mcp"], to: "sextant-storage" },
    Absent { from: &["sextant-proto", "sextant-agent"], to: "sextant-limits" },
];

/// The dependencies of each crate, without those of its tests.
type Graph<'a> = BTreeMap<&'a str, Vec<&'a str>>;

pub fn check(workspace: &Workspace) -> Vec<String> {
    let graph = Graph::from_iter(workspace.packages.iter().map(|package| {
        let used = package.dependencies.iter().filter(|dependency| !dependency.is_dev());
        (&*package.name, used.map(|dependency| &*dependency.name).collect())
    }));
    violations(&graph, ABSENT)
}

fn violations(graph: &Graph<'_>, absent: &[Absent]) -> Vec<String> {
    let mut found = Vec::new();
    for Absent { from, to } in absent {
        for name in from.iter().chain([to]).filter(|name| !graph.contains_key(*name)) {
            found.push(format!("{}: there is no crate {name}", file!()));
        }
        for (from, path) in from.iter().filter_map(|from| Some((from, path(graph, from, to)?))) {
            found.push(format!("an edit to {to} must not compile {from} again: {}", path.join(" -> ")));
        }
    }
    found
}

/// A shortest chain of dependencies.
fn path<'a>(graph: &Graph<'a>, from: &'a str, to: &str) -> Option<Vec<&'a str>> {
    let mut paths = vec![vec![from]];
    let mut next = 0;
    while let Some(path) = paths.get(next).cloned() {
        let last = *path.last()?;
        if last == to {
            return Some(path);
        }
        for used in graph.get(last).into_iter().flatten() {
            if paths.iter().all(|known| known.last() != Some(used)) {
                paths.push([&path[..], &[*used]].concat());
            }
        }
        next += 1;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_indirect_edge_and_an_unknown_crate_are_named() {
        let graph = Graph::from([("a", vec!["serde", "b"]), ("b", vec!["c"]), ("c", vec![])]);
        let found = |from, to| violations(&graph, &[Absent { from, to }]).concat();
        assert_eq!(found(&["a"], "c"), "an edit to c must not compile a again: a -> b -> c");
        assert_eq!(found(&["c"], "a"), "");
        assert!(found(&["a"], "d").ends_with("there is no crate d"));
    }
}
