//! `cargo xtask test`: runs the tests whose prerequisites are present, and counts the others by what they lack.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use anyhow::{Result, ensure};
use serde::Deserialize;

use crate::workspace::{self, Workspace, command, output};

#[derive(clap::Args, Default)]
pub struct Args {
    /// Only tests whose name contains one of these.
    pub filters: Vec<String>,
    /// Only tests of these crates [default: all].
    #[arg(short, long = "package")]
    pub packages: Vec<String>,
    /// Only tests that a plain `cargo test` does not run.
    #[arg(long)]
    pub remaining: bool,
    /// Only tests with a prerequisite that starts with one of these, such as `suite` or `program minio`.
    #[arg(long, value_delimiter = ',')]
    pub with: Vec<String>,
    /// Only tests without such a prerequisite.
    #[arg(long, value_delimiter = ',')]
    pub without: Vec<String>,
    /// Fail if a selected test lacks a prerequisite.
    #[arg(long)]
    pub strict: bool,
    /// Only print what would run.
    #[arg(long)]
    pub dry_run: bool,
}

/// Prerequisites such as `program minio`, by test. Runners select by name, so tests of one name share an entry.
type Tests = BTreeMap<String, BTreeSet<String>>;

/// The message of Cargo about an executable that it has built.
#[derive(Deserialize)]
struct Artifact {
    package_id: String,
    executable: PathBuf,
    profile: Profile,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

pub fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let root = &workspace.workspace_root;
    let mut tests = Tests::new();
    for artifact in build(root, args)? {
        let is_default = workspace.workspace_default_members.contains(&artifact.package_id);
        for (name, needs) in list(root, &artifact.executable)? {
            if !(args.remaining && is_default && needs.is_empty()) {
                tests.entry(name).or_default().extend(needs);
            }
        }
    }
    tests.retain(|name, needs| args.selects(name, needs));
    let is_filtered = !args.filters.is_empty() || !args.with.is_empty();
    ensure!(!(is_filtered && tests.is_empty()), "no test matches");

    let skipped = remove_unmet(&mut tests);
    for (reason, count) in &skipped {
        println!("skipped: {count} test(s): {reason}");
    }
    ensure!(!args.strict || skipped.is_empty(), "--strict allows no skipping");
    if args.dry_run || tests.is_empty() {
        tests.keys().for_each(|name| println!("{name}"));
        return Ok(());
    }
    let runner = match workspace::cargo(root, "nextest --version") {
        Ok(_) => "nextest run --no-fail-fast",
        Err(_) => "test --quiet --no-fail-fast",
    };
    let mut cargo = args.cargo(root, runner);
    // A tracer observes all children of its process, and only nextest gives each test its own.
    if tests.values().any(|needs| needs.contains("privilege bpf")) {
        cargo.env("RUST_TEST_THREADS", "1");
    }
    cargo.args(["--", "--include-ignored", "--exact"]).args(tests.keys());
    ensure!(cargo.status()?.success(), "tests failed");
    Ok(())
}

impl Args {
    fn cargo(&self, root: &Path, words: &str) -> std::process::Command {
        let mut cargo = command(root, env!("CARGO"));
        cargo.args(words.split(' ')).args(self.packages.iter().flat_map(|name| ["-p", name]));
        cargo.args(self.packages.is_empty().then_some("--workspace"));
        cargo
    }

    fn selects(&self, name: &str, needs: &BTreeSet<String>) -> bool {
        let is_needed = |start: &String| needs.iter().any(|need| need.starts_with(start));
        (self.filters.is_empty() || self.filters.iter().any(|filter| name.contains(filter)))
            && (self.with.is_empty() || self.with.iter().any(is_needed))
            && !self.without.iter().any(is_needed)
    }
}

fn build(root: &Path, args: &Args) -> Result<Vec<Artifact>> {
    let mut cargo = args.cargo(root, "test --no-run --message-format=json-render-diagnostics");
    let messages = output(cargo.stderr(std::process::Stdio::inherit()))?;
    let executables = messages.lines().filter_map(|line| serde_json::from_str::<Artifact>(line).ok());
    Ok(executables.filter(|artifact| artifact.profile.test).collect())
}

/// The tests of one executable, without the entry points of child processes.
fn list(root: &Path, executable: &Path) -> Result<Tests> {
    let names = |flags: &[&str]| -> Result<Vec<String>> {
        let listed = output(command(root, executable).args(flags))?;
        Ok(listed.lines().filter_map(|line| line.strip_suffix(": test")).map(String::from).collect())
    };
    let mut tests = Tests::from_iter(names(&["--list"])?.into_iter().map(|name| (name, BTreeSet::new())));
    let ignored = names(&["--list", "--ignored"])?;
    if ignored.is_empty() {
        return Ok(tests);
    }
    // The harness prints the reason only when an ignored test is selected.
    let report = output(command(root, executable).args(["--color=never", "--exact"]).args(&ignored))?;
    for name in ignored {
        let line = report.lines().find(|line| line.starts_with(&format!("test {name} "))).unwrap_or_default();
        match line.split_once("ignored, needs ") {
            Some((_, needs)) => tests.insert(name, needs.split(", ").map(String::from).collect()),
            None if line.ends_with("child process entry point") => tests.remove(&name),
            None => anyhow::bail!("{name} would never run: replace its #[ignore] with #[needs]"),
        };
    }
    Ok(tests)
}

/// Removes the tests that lack a prerequisite, and counts them by reason.
fn remove_unmet(tests: &mut Tests) -> BTreeMap<String, usize> {
    let mut skipped = BTreeMap::new();
    for need in BTreeSet::from_iter(tests.values().flatten().cloned()) {
        let (kind, name) = need.split_once(' ').unwrap_or((&need, ""));
        if let Err(reason) = sextant_testkit::find(kind, name) {
            for _ in tests.extract_if(.., |_, needs| needs.contains(&need)) {
                *skipped.entry(reason.clone()).or_default() += 1;
            }
        }
    }
    skipped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[sextant_testkit::needs(program = "sh", program = "cat")]
    #[test]
    fn a_test_runs_only_if_all_its_prerequisites_are_present() {
        let both = ["program sh", "program absent-on-purpose"].map(String::from);
        let mut tests = Tests::from([("a".into(), [both[0].clone()].into()), ("b".into(), both.into())]);
        let skipped = remove_unmet(&mut tests);
        assert_eq!(Vec::from_iter(tests.keys()), ["a"]);
        assert_eq!(skipped, [("needs program absent-on-purpose (.ci/install)".into(), 1)].into());
    }

    #[test]
    fn tests_are_listed_and_selected_by_their_prerequisites() {
        let tests = list(Path::new("."), &std::env::current_exe().unwrap()).unwrap();
        assert!(tests["test::tests::tests_are_listed_and_selected_by_their_prerequisites"].is_empty());
        let needs = &tests["test::tests::a_test_runs_only_if_all_its_prerequisites_are_present"];
        assert_eq!(Vec::from_iter(needs), ["program cat", "program sh"]);
        for (start, is_needed) in [("program c", true), ("program", true), ("suite", false)] {
            let with = Args { with: vec![start.into()], ..Args::default() };
            let without = Args { without: vec![start.into()], ..Args::default() };
            assert_eq!((with.selects("", needs), without.selects("", needs)), (is_needed, !is_needed));
        }
    }
}
