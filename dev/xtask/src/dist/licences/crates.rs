//! Finds the third-party crates in the binaries, and the licence files in their sources.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use anyhow::Result;
use serde::Deserialize;

use crate::{dist::PROGRAMS, workspace::cargo};

/// A file is a licence or a notice if its name, or that of a directory above it, has one of these words.
const LICENCE_WORDS: [&str; 10] = [
    "license",
    "licenses",
    "licence",
    "unlicense",
    "copying",
    "copyright",
    "notice",
    "notices",
    "authors",
    "patents",
];
/// These directories are not compiled, and some have other licences: the programs of lz4 are under the GPL.
const UNUSED_DIRECTORIES: [&str; 6] = [".github", "benches", "contrib", "examples", "programs", "tests"];

#[derive(Default, Deserialize)]
pub struct Crate {
    pub name: String,
    pub version: String,
    /// An SPDX expression.
    pub license: Option<String>,
    pub authors: Vec<String>,
    pub repository: Option<String>,
    /// The registry, which our own crates lack.
    pub source: Option<String>,
    pub manifest_path: PathBuf,
}

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Crate>,
}

pub fn linked(root: &Path) -> Result<Vec<Crate>> {
    // `workspace-hack` lists every dependency of the workspace, but links none.
    let flags = "--locked --edges=normal,no-proc-macro --prune=workspace-hack --prefix=none --color=never";
    let tree = cargo(root, &format!("tree {flags} -p {}", PROGRAMS.join(" -p ")))?;
    let linked: BTreeSet<&str> = tree.lines().filter_map(|line| line.split(" (").next()).collect();
    let metadata = cargo(root, "metadata --locked --format-version=1 --filter-platform=host-tuple")?;
    let mut crates = serde_json::from_str::<Metadata>(&metadata)?.packages;
    crates.retain(|c| {
        let id = format!("{} v{}", c.name, c.version);
        c.source.is_some() && linked.contains(id.as_str())
    });
    Ok(crates)
}

impl Crate {
    pub fn path(&self, file: &Path) -> PathBuf {
        self.manifest_path.with_file_name(file)
    }

    /// Returns paths relative to the crate. Those in subdirectories are mostly of bundled code, such as C libraries.
    pub fn licence_files(&self) -> Result<BTreeSet<PathBuf>> {
        let mut files = BTreeSet::new();
        let mut pending = vec![PathBuf::new()];
        while let Some(dir) = pending.pop() {
            for entry in fs::read_dir(self.path(&dir))? {
                let entry = entry?;
                let path = dir.join(entry.file_name());
                if entry.file_type()?.is_dir() {
                    if !UNUSED_DIRECTORIES.iter().any(|unused| path.ends_with(unused)) {
                        pending.push(path);
                    }
                } else if is_licence(&path) {
                    files.insert(path);
                }
            }
        }
        Ok(files)
    }
}

fn is_licence(path: &Path) -> bool {
    let path = path.to_string_lossy().to_lowercase();
    !path.ends_with(".rs")
        && path.split(|c: char| !c.is_alphabetic()).any(|word| LICENCE_WORDS.contains(&word))
}
