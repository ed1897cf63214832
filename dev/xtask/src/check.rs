//! `cargo xtask check`: lints and tests what a change affects.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Result, ensure};

use crate::{
    test,
    workspace::{Package, Workspace, command, git_paths, output},
};

/// Their tests link or run a whole backend, so they depend on nearly everything and take minutes.
const END_TO_END: &[&str] =
    &["sextant", "sextant-e2e", "sextant-fuzz", "sextant-load-tests", "sextant-querier-engine-tests"];
/// Their tests run programs that Cargo does not build for them.
const RUN_BINARIES: &[&str] = &["sextant-e2e", "sextant-load-tests"];

#[derive(clap::Args)]
pub struct Args {
    /// Check what differs from this commit [default: the upstream branch, or else `main`].
    #[arg(long)]
    since: Option<String>,
    /// Also lint all dependents, and test the direct ones.
    #[arg(long)]
    push: bool,
    /// Also lint and test all dependents, and run the end-to-end tests.
    #[arg(long, conflicts_with = "push")]
    thorough: bool,
    /// Only print what would be checked.
    #[arg(long)]
    dry_run: bool,
}

type Names<'a> = BTreeSet<&'a str>;

/// How far a check goes beyond the changed crates.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Depth {
    Edit,
    Push,
    Thorough,
}

/// What is done to each crate. Every set contains the next one.
struct Affected<'a> {
    /// Their libraries and programs are type-checked.
    checked: Names<'a>,
    /// Their tests and examples are linted too.
    linted: Names<'a>,
    tested: Names<'a>,
}

pub fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let root = &workspace.workspace_root;
    let mut changed = changed_files(root, args.since.as_deref())?;
    let mut steps = BTreeSet::from_iter(changed.iter().flat_map(|file| other_steps(root, file)).copied());
    changed.extend(readers(root, &changed)?);
    let depth = match args {
        Args { thorough: true, .. } => Depth::Thorough,
        Args { push: true, .. } => Depth::Push,
        _ => Depth::Edit,
    };
    let Affected { checked, linted, tested } = affected(workspace, &changed, depth);
    let need_binaries = if depth == Depth::Edit { RUN_BINARIES } else { END_TO_END };
    if need_binaries.iter().any(|name| tested.contains(name)) {
        steps.insert("binaries");
    }
    let list = |names: &Names<'_>| {
        if names.is_empty() { "nothing".into() } else { Vec::from_iter(names.clone()).join(" ") }
    };
    println!("lint and test: {}", list(&tested));
    println!("lint only (--thorough tests them): {}", list(&(&linted - &tested)));
    println!("check only (--push lints their tests): {}", list(&(&checked - &linted)));
    println!("steps of .ci/run: {}", list(&steps));
    if args.dry_run {
        return Ok(());
    }

    let cargo = |before: &str, names: &Names<'_>, after: &str| {
        let mut cargo = command(root, env!("CARGO"));
        cargo.args(before.split(' ')).args(names.iter().flat_map(|name| ["-p", name])).arg("--");
        ensure!(
            names.is_empty() || cargo.args(after.split(' ')).status()?.success(),
            "cargo {before} failed"
        );
        Ok(())
    };
    crate::tidy::run(workspace)?;
    cargo("fmt", &tested, "--check")?;
    cargo("clippy --all-targets", &linted, "-D warnings")?;
    // `cargo check` would not share the results above, and would check the changed crates again.
    cargo("clippy", &(&checked - &linted), "-D warnings")?;
    ensure!(
        steps.is_empty() || command(root, root.join(".ci/run")).args(steps).status()?.success(),
        ".ci/run failed"
    );
    if tested.is_empty() {
        return Ok(());
    }
    let packages = tested.into_iter().map(String::from).collect();
    test::run(workspace, &test::Args { packages, without: vec!["cluster".into()], ..Default::default() })
}

fn changed_files(root: &Path, since: Option<&str>) -> Result<Vec<PathBuf>> {
    let base = |other| output(command(root, "git").args(["merge-base", "--end-of-options", "HEAD", other]));
    let base = since
        .map_or_else(|| base("@{upstream}").or_else(|_| base("main")).or_else(|_| base("HEAD")), base)?;
    let mut files = git_paths(root, &["diff", "-z", "--name-only", "--no-renames", base.trim()])?;
    files.extend(git_paths(root, &["ls-files", "-z", "--others", "--exclude-standard"])?);
    println!("{} files differ from {base:.12}", files.len());
    Ok(files)
}

/// The steps of `.ci/run` that check a file other than Rust. They run in alphabetical order.
fn other_steps(root: &Path, file: &Path) -> &'static [&'static str] {
    let is_script = fs::read(root.join(file)).is_ok_and(|bytes| bytes.starts_with(b"#!"));
    match file.extension().and_then(|extension| extension.to_str()) {
        Some("md") if file.starts_with("docs") => &["manual"],
        Some("rs" | "md" | "toml") => &[],
        _ if file.starts_with("deploy") => &["deploy", "lint"],
        Some("py" | "sh") => &["lint"],
        _ if is_script || file.starts_with(".github") || file.ends_with("openapi.yaml") => &["lint"],
        _ if file.starts_with("ebpf/probes") => &["probes"],
        _ if file.starts_with("ui") || file.starts_with("load-tests/ui") => &["ui"],
        _ => &[],
    }
}

/// The files that include or link to a changed file, and the tests that read a changed page of the manual.
fn readers(root: &Path, changed: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let pages = changed.iter().filter(|file| file.starts_with("docs") || file.as_os_str() == "README.md");
    let pages: Vec<_> = pages.collect();
    let mut files = git_paths(root, &["ls-files", "-z"])?;
    files.retain(|file| {
        // Not `canonicalize`, because the target may have been deleted.
        let is_changed = |relative: &Path| {
            let mut target = file.with_file_name("");
            for part in relative {
                if part != ".." || !target.pop() {
                    target.push(part);
                }
            }
            relative.file_name().is_some() && changed.iter().any(|other| other.starts_with(&target))
        };
        if file.extension().is_none_or(|extension| extension != "rs") {
            return fs::read_link(root.join(file)).is_ok_and(|target| is_changed(&target));
        }
        let is_test = file.iter().any(|part| part == "tests");
        fs::read_to_string(root.join(file)).unwrap_or_default().split('"').any(|literal| {
            let (path, goes_up) = (Path::new(literal), literal.contains("../"));
            (goes_up && is_changed(path))
                || ((goes_up || is_test) && pages.iter().any(|page| path.ends_with(page)))
        })
    });
    Ok(files)
}

fn affected<'a>(workspace: &'a Workspace, changed: &[PathBuf], depth: Depth) -> Affected<'a> {
    let names = |keep: &dyn Fn(&Package) -> bool| -> Names<'a> {
        workspace.packages.iter().filter(|package| keep(package)).map(|package| &*package.name).collect()
    };
    let users = |of: &Names<'_>, with_dev: bool| {
        names(&|package| {
            package.dependencies.iter().any(|d| of.contains(&*d.name) && (with_dev || !d.is_dev()))
        })
    };
    // Only a change to a library can affect other crates.
    let (mut edited, mut libraries) = (Names::new(), Names::new());
    for file in changed.iter().filter(|file| !file.ends_with("README.md")) {
        let path = workspace.workspace_root.join(file);
        let inside = |package: &'a Package| {
            Some((path.strip_prefix(package.manifest_path.parent()?).ok()?, &*package.name))
        };
        if let Some((rest, name)) =
            workspace.packages.iter().filter_map(inside).min_by_key(|(rest, _)| rest.iter().count())
        {
            if !rest.starts_with("results") {
                edited.insert(name);
                libraries
                    .extend((!rest.starts_with("tests") && !rest.starts_with("examples")).then_some(name));
            }
        } else if [
            "Cargo.toml",
            "Cargo.lock",
            "clippy.toml",
            "rustfmt.toml",
            ".cargo",
            ".config",
            "lib/workspace-hack",
        ]
        .iter()
        .any(|name| file.starts_with(name))
        {
            libraries = names(&|_| true);
        }
    }
    let end_to_end = names(&|package| END_TO_END.contains(&&*package.name));
    let direct = &(&libraries | &users(&libraries, true)) - &end_to_end;
    while !users(&libraries, false).is_subset(&libraries) {
        libraries.extend(users(&libraries, false));
    }
    let checked = &edited | &libraries;
    let mut linted = &checked | &users(&libraries, true);
    match depth {
        Depth::Edit => Affected { checked, linted: edited.clone(), tested: edited },
        Depth::Push => Affected { checked: linted.clone(), linted, tested: &edited | &direct },
        Depth::Thorough => {
            if libraries.contains("sextant") {
                linted.extend(end_to_end);
            }
            Affected { checked: linted.clone(), linted: linted.clone(), tested: linted }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[sextant_testkit::needs(program = "git")]
    #[test]
    fn a_shared_file_selects_its_readers() {
        let root = sextant_testkit::repository();
        for (file, reader) in [
            ("dev/fuzz/seeds/cloud_logs/azure", "distributor/tests"),
            ("proto/protos/deleted.proto", "querier/trace-api"),
            ("ruler/receivers/tests/it/peer.yml", "dev/fuzz"),
            ("docs/reference/configuration.md", "sextant/tests"),
            ("docs/alert/built-in-rules.md", "ruler/pack"),
        ] {
            let found = readers(root, &[file.into()]).unwrap();
            assert!(found.iter().any(|path| path.starts_with(reader)), "{file}: {found:?}");
        }
        assert!(readers(root, &["lib/traceql/src/lib.rs".into()]).unwrap().is_empty());
    }

    #[test]
    fn a_change_selects_its_crate_and_its_dependents() {
        let workspace = Workspace::load(Path::new(env!("CARGO_MANIFEST_DIR"))).unwrap();
        for (file, depth, name, expected) in [
            ("lib/traceql/src/lib.rs", Depth::Push, "sextant-traceql", (true, true)),
            ("lib/traceql/src/lib.rs", Depth::Push, "sextant-traceql-eval", (true, true)),
            ("lib/traceql/src/lib.rs", Depth::Push, "sextant-ruler", (true, false)),
            ("lib/traceql/src/lib.rs", Depth::Push, "sextant", (true, false)),
            ("lib/traceql/src/lib.rs", Depth::Thorough, "sextant-e2e", (true, true)),
            ("lib/traceql/src/lib.rs", Depth::Thorough, "sextant-logql-eval", (false, false)),
            ("lib/traceql/tests/it/main.rs", Depth::Thorough, "sextant-traceql-eval", (false, false)),
            ("agent/logs/src/deleted.rs", Depth::Push, "sextant-agent-logs", (true, true)),
            ("agent/src/lib.rs", Depth::Push, "sextant-agent-logs", (false, false)),
            ("agent/README.md", Depth::Push, "sextant-agent", (false, false)),
            ("sextant/src/main.rs", Depth::Push, "sextant", (true, true)),
            ("clippy.toml", Depth::Push, "sextant-model", (true, true)),
            ("Cargo.lock", Depth::Push, "sextant-model", (true, true)),
        ] {
            let Affected { linted, tested, .. } = affected(&workspace, &[file.into()], depth);
            assert_eq!((linted.contains(name), tested.contains(name)), expected, "{file}: {name}");
        }
    }

    #[test]
    fn after_an_edit_dependents_are_only_checked() {
        let workspace = Workspace::load(Path::new(env!("CARGO_MANIFEST_DIR"))).unwrap();
        let found = affected(&workspace, &["lib/traceql/src/lib.rs".into()], Depth::Edit);
        assert_eq!([found.linted, found.tested], [["sextant-traceql"].into(), ["sextant-traceql"].into()]);
        assert!(found.checked.contains("sextant") && !found.checked.contains("sextant-model"));
    }
}
