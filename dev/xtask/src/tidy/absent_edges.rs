//! Keeps code that changes often out of the crates that are slow to compile.

use std::collections::BTreeMap;

use crate::workspace::Workspace;

/// Crates that must not depend on another one, not even indirectly, since each edit to it would compile them again.
struct Absent {
    to: &'static str,
    from: &'static [&'static str],
}

/// The names omit `sextant-`.
const ABSENT: &[Absent] = &[
    // Features that change every week.
    Absent {
        to: "checks",
        from: &[
            "querier-engine",
            "querier-api",
            "rule-scheduler",
            "rule-pack",
            "mcp",
            "dashboards",
            "commands",
            "http",
            "member",
        ],
    },
    Absent { to: "rule-pack", from: &["rule-scheduler"] },
    Absent {
        to: "limits",
        from: &[
            "proto",
            "shard",
            "server",
            "agent",
            "storage",
            "storage-metrics",
            "storage-logs",
            "storage-table",
            "diagnosis",
            "mcp",
            "commands",
            "http",
        ],
    },
    Absent { to: "distributor", from: &["migrate", "member"] },
    // The roles, which the parts of the binary do not need.
    Absent { to: "querier-engine", from: &["commands", "http", "member"] },
    Absent { to: "ruler", from: &["commands", "http", "member"] },
    Absent { to: "ingester", from: &["commands", "http"] },
    // Formats and their merges.
    Absent { to: "storage", from: &["mcp"] },
    Absent {
        to: "storage-logs",
        from: &["storage-metrics", "storage-table", "backup", "history", "distributor", "generator", "ruler"],
    },
    Absent { to: "storage-metrics", from: &["storage-logs", "storage-table"] },
    Absent { to: "storage-table", from: &["storage-logs", "storage-metrics"] },
    Absent {
        to: "storage-compaction",
        from: &["backup", "ingester", "distributor", "generator", "querier-engine", "ruler"],
    },
    // The shard protocol and its transport.
    Absent {
        to: "shard",
        from: &["agent", "server", "process", "kv", "replication", "rule-scheduler", "alertmanager"],
    },
    Absent {
        to: "rpc",
        from: &["ingester", "cluster-client", "querier-engine", "compactor", "distributor", "ruler"],
    },
    Absent { to: "process", from: &["querier-engine", "querier-api"] },
];

/// The workspace's crates that each one depends on, without those of its tests.
type Graph<'a> = BTreeMap<&'a str, Vec<&'a str>>;

pub fn check(workspace: &Workspace) -> Vec<String> {
    let graph = Graph::from_iter(workspace.packages.iter().map(|package| {
        let used = package
            .dependencies
            .iter()
            .filter(|dependency| dependency.path.is_some() && !dependency.is_dev());
        (short(&package.name), used.map(|dependency| short(&dependency.name)).collect())
    }));
    violations(&graph, ABSENT)
}

fn short(name: &str) -> &str {
    name.strip_prefix("sextant-").unwrap_or(name)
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
