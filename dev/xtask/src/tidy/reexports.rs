//! Refuses the re-export of another directory's crate, which hides a dependency from the manifests of its users.

use std::path::Path;

use crate::workspace::Workspace;

/// `file` is relative to the repository.
pub fn check(workspace: &Workspace, file: &Path, text: &str) -> Vec<String> {
    let directory = |name: &str| {
        let package = workspace.packages.iter().find(|package| package.name.replace('-', "_") == name)?;
        package.manifest_path.strip_prefix(&workspace.workspace_root).ok()?.iter().next()
    };
    if file.iter().any(|part| part == "tests") {
        return Vec::new();
    }
    let exported = text.lines().filter_map(|line| line.trim_start().strip_prefix("pub use "));
    exported
        .filter_map(|path| path.trim_start_matches(':').split([':', ' ', ';']).next())
        .filter(|name| directory(name).is_some_and(|other| Some(other) != file.iter().next()))
        .map(|name| format!("{}: do not re-export {name}; let callers import from it", file.display()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_re_export_across_directories_is_refused() {
        let workspace = Workspace::load(Path::new(env!("CARGO_MANIFEST_DIR"))).unwrap();
        for (file, line, count) in [
            ("proto/src/lib.rs", "pub use sextant_model::{Labels};", 1),
            ("proto/src/lib.rs", "    pub use ::sextant_model as model;", 1),
            ("proto/src/lib.rs", "use sextant_model::Labels;", 0),
            ("proto/src/lib.rs", "pub use write::WriteError;", 0),
            ("lib/logql/src/lib.rs", "pub use sextant_model::quote;", 0),
        ] {
            assert_eq!(check(&workspace, Path::new(file), line).len(), count, "{file}: {line}");
        }
    }
}
