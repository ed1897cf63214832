//! Checks every workspace crate's dependencies against the code map in `ARCHITECTURE.md`.

use std::path::Path;

use anyhow::Result;

use crate::workspace::{Package, Workspace, cargo};

/// Every crate below one of these directories belongs to that role.
const ROLES: &[&str] = &["agent", "distributor", "ingester", "compactor", "querier", "ruler"];
const MAY_USE_DATAFUSION: &[&str] = &[
    "sextant-querier",
    "sextant-querier-engine",
    "sextant-querier-api",
    "sextant-querier-postgres",
    "sextant-querier-sql",
    "sextant",
];
/// Name prefixes of crates that would make the agent large, even as indirect dependencies.
const TOO_LARGE_FOR_AGENT: &[&str] = &["arrow", "datafusion", "openraft", "parquet", "sextant-logql"];

pub fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let root = &workspace.workspace_root;
    let architecture = std::fs::read_to_string(root.join("ARCHITECTURE.md"))?;
    let mut found = violations(&architecture, workspace);
    let agent = cargo(root, "tree --package=sextant-agent --edges=normal --prefix=none")?;
    let used = TOO_LARGE_FOR_AGENT.iter().filter(|name| agent.lines().any(|line| line.starts_with(*name)));
    found.extend(used.map(|name| format!("sextant-agent may not depend on {name}: it runs on every node")));
    let lacks_hack = |p: &&Package| {
        !p.is_proc_macro()
            && !p.dependencies.is_empty()
            && p.dependencies.iter().all(|d| d.name != "workspace-hack")
    };
    found.extend(
        workspace
            .packages
            .iter()
            .filter(lacks_hack)
            .map(|p| format!("{} must depend on workspace-hack", p.name)),
    );
    Ok(found)
}

/// The top-level directories in the first column of the code map.
fn documented_order(architecture: &str) -> Vec<&str> {
    let section = architecture.split("\n## ").find(|s| s.starts_with("Code map")).unwrap_or_default();
    let cells = section.lines().filter_map(|line| line.strip_prefix('|')?.split('|').next());
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect()
}

fn violations(architecture: &str, workspace: &Workspace) -> Vec<String> {
    let (root, order) = (&workspace.workspace_root, documented_order(architecture));
    let position = |dirs: &[&str], dir: &Path| dirs.iter().position(|top| dir.starts_with(root.join(top)));
    let (rank, role) = (|dir: &Path| position(&order, dir), |dir: &Path| position(ROLES, dir));
    let mut found = Vec::new();
    for Package { name, manifest_path, dependencies, .. } in &workspace.packages {
        let dir = manifest_path.with_file_name("");
        let Some(own_rank) = rank(&dir) else {
            found.push(format!("{name} is missing from the code map in ARCHITECTURE.md"));
            continue;
        };
        for dependency in dependencies.iter().filter(|d| !d.is_dev()) {
            let reason = match &dependency.path {
                Some(path) if rank(path) > Some(own_rank) => "it comes later in the code map",
                Some(path) if role(&dir).zip(role(path)).is_some_and(|(a, b)| a != b) => {
                    "it belongs to another role"
                }
                Some(_)
                    if dependency.name == "sextant-logql"
                        && own_rank < rank(&root.join("server")).unwrap_or(0) =>
                {
                    "every change to LogQL would rebuild most crates; use sextant-selector"
                }
                None if dependency.name.starts_with("datafusion")
                    && !MAY_USE_DATAFUSION.contains(&name.as_str()) =>
                {
                    "only the querier uses DataFusion"
                }
                _ => continue,
            };
            found.push(format!("{name} may not depend on {}: {reason}", dependency.name));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::Dependency;

    #[test]
    fn each_rule_reports_its_violation() {
        let map =
            "# A\n## Code map\n| `model/` | `new` |\n| `agent/` | |\n| `querier/` | |\n## B\n| `new` | |";
        for (from, to, kind, expected) in [
            ("agent", "model", None, None),
            ("querier", "querier/eval", None, None),
            ("model", "agent", Some("dev"), None),
            ("model", "agent", None, Some("comes later")),
            ("model", "agent", Some("build"), Some("comes later")),
            ("querier/eval", "agent", None, Some("another role")),
            ("agent", "datafusion", None, Some("only the querier")),
            ("new", "model", None, Some("missing from the code map")),
        ] {
            let path = (to != "datafusion").then(|| Path::new("/w").join(to));
            let dependencies =
                vec![Dependency { name: to.into(), kind: kind.map(Into::into), path, ..Default::default() }];
            let package = Package {
                name: from.into(),
                manifest_path: format!("/w/{from}/Cargo.toml").into(),
                dependencies,
                targets: Vec::new(),
            };
            let found = violations(
                map,
                &Workspace { workspace_root: "/w".into(), packages: vec![package], ..Default::default() },
            );
            assert!(
                expected.map_or(found.is_empty(), |e| found.concat().contains(e)),
                "{from} -> {to}: {found:?}"
            );
        }
    }
}
