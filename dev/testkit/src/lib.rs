//! The harness of all tests and benchmarks. The parsers' tests use it too, so it has no heavy dependency.
//!
//! Declare prerequisites with [`needs`], locate them with [`program`] and [`suite`].

pub mod kube;
pub mod manual;
mod mutate;
mod ports;
mod probe;
mod process;
pub mod usage;
mod wait;

use std::path::{Path, PathBuf};

pub use mutate::{Mutator, mutations};
pub use ports::{free_address, free_port};
pub use probe::{find, repository};
pub use process::{Process, run};
pub use rustix::process::Signal;
pub use sextant_testkit_macros::needs;
pub use wait::{eventually, eventually_async, until, until_async, within};

/// Fails the test if a prerequisite is missing. [`needs`] inserts this call.
#[track_caller]
pub fn require(kind: &str, name: &str) -> PathBuf {
    match probe::find(kind, name) {
        Ok(path) => path,
        Err(reason) => panic!("missing prerequisite: this test {reason}"),
    }
}

/// The path of a peer program.
#[track_caller]
pub fn program(name: &str) -> PathBuf {
    require("program", name)
}

/// The path of an upstream conformance suite, or of a file in one.
#[track_caller]
pub fn suite(path: &str) -> PathBuf {
    require("suite", path)
}

/// How much of a slow, seeded test to run: `quick` by default, and `all` if `SEXTANT_THOROUGH` is set, as it is every night.
pub fn cases<T>(quick: T, all: T) -> T {
    if std::env::var_os("SEXTANT_THOROUGH").is_some() { all } else { quick }
}

/// The directory of our own test scripts for a query language.
pub fn corpus(language: &str) -> PathBuf {
    repository().join("dev/testkit/corpus").join(language)
}

/// The files in `dir` with this extension, sorted. Fails if there are none, so that an empty suite cannot pass.
pub fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).unwrap_or_else(|e| panic!("{}: {e}", dir.display()));
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.expect("a directory entry").path()).collect();
    paths.retain(|path| path.extension().is_some_and(|e| e == extension));
    paths.sort();
    assert!(!paths.is_empty(), "no *.{extension} files in {}", dir.display());
    paths
}
