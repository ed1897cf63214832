//! Keeps the query engine's top-level modules free of cycles: each uses only those that its `lib.rs` lists before it.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

const SOURCE: &str = "querier/engine/src";

/// `files` are relative to `root`.
pub fn check(root: &Path, files: &[PathBuf]) -> Result<Vec<String>> {
    let read = |file: &Path| {
        std::fs::read_to_string(root.join(file)).with_context(|| format!("cannot read {}", file.display()))
    };
    let docs = read(&Path::new(SOURCE).join("lib.rs"))?;
    let order = order(&docs);
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| file.extension().is_some_and(|e| e == "rs")) {
        let top = file.strip_prefix(SOURCE).ok().and_then(|path| Path::new(path.iter().next()?).file_stem());
        let Some(module) = top.and_then(|name| name.to_str()).filter(|name| *name != "lib") else { continue };
        for violation in violations(&order, module, &read(file)?) {
            findings.push(format!("{}: {violation} in {SOURCE}/lib.rs", file.display()));
        }
    }
    Ok(findings)
}

/// The modules in the items of the crate's numbered list, which name them before a colon.
fn order(docs: &str) -> Vec<&str> {
    let items = docs.lines().filter_map(|line| {
        let (number, item) = line.strip_prefix("//! ")?.split_once(". ")?;
        number.parse::<u8>().ok().and(item.split(':').next())
    });
    items.flat_map(|item| item.split('`').skip(1).step_by(2)).collect()
}

fn violations(order: &[&str], module: &str, text: &str) -> Vec<String> {
    let Some(position) = order.iter().position(|name| *name == module) else {
        return vec![format!("`{module}` is not among the layers")];
    };
    let code = Vec::from_iter(text.lines().filter(|line| !line.trim_start().starts_with("//"))).join("\n");
    let used = code.split("crate::").skip(1).flat_map(first_segments);
    // This also refuses the root's re-exports, which would hide the module that an item comes from.
    let refused = used.filter(|name| !order[..=position].contains(name));
    refused.map(|name| format!("`crate::{name}` is not a module that precedes `{module}`")).collect()
}

/// The first name of the path, or of each path in the braces, that `text` begins with.
fn first_segments(text: &str) -> Vec<&str> {
    let mut starts = Vec::new();
    let mut depth = 0;
    for (index, byte) in text.bytes().enumerate() {
        match byte {
            b'{' => depth += 1,
            b'}' => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            break;
        }
        if depth == 1 && matches!(byte, b'{' | b',') {
            starts.push(index + 1);
        }
    }
    if starts.is_empty() {
        starts.push(0);
    }
    let name =
        |start: usize| text[start..].trim_start().split(|c: char| !c.is_alphanumeric() && c != '_').next();
    starts.into_iter().filter_map(name).filter(|name| !name.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_module_uses_only_earlier_ones() {
        let order =
            order("//! One. `x`\n//! 1. `error`, `engine`: see `sql`.\n//! 2. `sql`: the top.\nmod x;");
        assert_eq!(order, ["error", "engine", "sql"]);
        let refused = |name| vec![format!("`crate::{name}` is not a module that precedes `engine`")];
        for (text, expected) in [
            ("use crate::{\n    engine::Nodes,\n    error::{QueryError, sql},\n};", Vec::new()),
            ("/// See [`crate::sql`].\npub(crate) fn f() {}", Vec::new()),
            ("use crate::{error::{A, B}, sql::Share};", refused("sql")),
            ("fn f() { crate::sql::tables(); }", refused("sql")),
            ("use crate::Querier;", refused("Querier")),
        ] {
            assert_eq!(violations(&order, "engine", text), expected, "{text}");
        }
        assert_eq!(violations(&order, "x", ""), ["`x` is not among the layers"]);
    }
}
