//! Development tasks: see `cargo xtask --help`.

mod check;
mod cluster;
mod dist;
mod generate;
mod publish;
mod store_proxy;
mod test;
mod tidy;
mod workspace;

use std::{fs, path::Path};

use anyhow::{Context, Result};
use clap::Parser;

use crate::workspace::Workspace;

/// Development tasks.
#[derive(Parser)]
enum Task {
    /// Lint and test what a change affects.
    Check(check::Args),
    /// Run the tests whose prerequisites are present, including those that `cargo test` ignores.
    Test(test::Args),
    /// Update the workspace's list of dependency features.
    Generate,
    /// Check crate order, module docs, file sizes, unsafe code, Markdown links, indexes and generated files.
    Tidy,
    /// Generate docs/reference/configuration.md from the key table and docs/reference/metrics.md from the roles' metrics.
    Docs,
    /// Build the release packages.
    Dist(dist::Args),
    /// Publish what `dist` built: the image, the chart, the packages and their checksums.
    Publish(publish::Args),
    /// Run each role as its own process on this machine, restart any that exit, and stop them all on exit.
    Cluster(Box<cluster::Args>),
    /// The fault-injecting proxy in front of a cluster's object store.
    #[command(hide = true)]
    StoreProxy(store_proxy::Args),
}

fn main() -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .context("cannot find the workspace directory")?;
    match Task::parse() {
        Task::Check(args) => check::run(&Workspace::load(root)?, &args),
        Task::Test(args) => test::run(&Workspace::load(root)?, &args),
        Task::Generate => fs::write(root.join(generate::FILE), generate::features(&Workspace::load(root)?))
            .context(generate::FILE),
        Task::Tidy => tidy::run(&Workspace::load(root)?),
        Task::Docs => docs(root),
        Task::Dist(args) => dist::run(root, &args),
        Task::Publish(args) => publish::run(root, &args),
        Task::Cluster(args) => cluster::run(&args),
        Task::StoreProxy(args) => store_proxy::run(&args),
    }
}

fn docs(root: &Path) -> Result<()> {
    for (word, file) in [
        ("config-reference", "docs/reference/configuration.md"),
        ("metrics-reference", "docs/reference/metrics.md"),
    ] {
        let text = workspace::cargo(root, &format!("run --quiet --package sextant -- {word}"))?;
        fs::write(root.join(file), text).context(file)?;
    }
    Ok(())
}
