//! The checks of `cargo xtask tidy`, one function each.

mod absent_edges;
mod crate_order;
mod explicit_guards;
mod layers;
mod one_client;
mod reexports;

use std::path::{Path, PathBuf};

use anyhow::{Result, bail};

use crate::{
    generate,
    workspace::{self, Target, Workspace},
};

/// Modules that may override `unsafe_code = "deny"`. Each explains why in its module docs.
const MAY_BE_UNSAFE: &[&str] = &[
    "agent/src/host/adjtimex.rs",
    "ebpf/src/allocator.rs",
    "ebpf/src/traffic/lease.rs",
    "sextant/src/allocator.rs",
];
const LINES_MAX: usize = 1000;
const DIRECTORIES_MAX: usize = 20;

/// Runs every check and reports all findings at once.
pub fn run(workspace: &Workspace) -> Result<()> {
    let root = &workspace.workspace_root;
    let files = workspace::files(root)?;
    let mut findings = crate_order::check(workspace)?;
    findings.extend(absent_edges::check(workspace));
    findings.extend(layers::check(root, &files)?);
    if std::fs::read_to_string(root.join(generate::FILE))? != generate::features(workspace) {
        findings.push(format!("{} is out of date: run `cargo xtask generate`", generate::FILE));
    }
    unit_tests_are_built(workspace, &files, &mut findings)?;
    markdown_links(root, &files, &mut findings)?;
    rust_files(workspace, &files, &mut findings)?;
    indexes(root, &files, &mut findings)?;
    for f in &findings {
        eprintln!("tidy: {f}");
    }
    if findings.is_empty() {
        println!("tidy: {} files checked", files.len());
        return Ok(());
    }
    bail!("{} findings", findings.len())
}

fn unit_tests_are_built(workspace: &Workspace, files: &[PathBuf], findings: &mut Vec<String>) -> Result<()> {
    for package in &workspace.packages {
        let is_tested = |target: &Target| (target.kind == ["lib"] || target.kind == ["bin"]) && target.test;
        if package.targets.iter().any(is_tested) {
            continue;
        }
        let source = package.manifest_path.with_file_name("src");
        for file in files.iter().filter(|file| file.extension().is_some_and(|e| e == "rs")) {
            let path = workspace.workspace_root.join(file);
            if path.starts_with(&source) && std::fs::read_to_string(path)?.contains("#[cfg(test)]") {
                findings.push(format!("{}: its tests never run, because of `test = false`", file.display()));
            }
        }
    }
    Ok(())
}

fn markdown_links(root: &Path, files: &[PathBuf], findings: &mut Vec<String>) -> Result<()> {
    for file in files.iter().filter(|f| f.extension().is_some_and(|e| e == "md")) {
        let text = std::fs::read_to_string(root.join(file))?;
        let prose: String = text.split('`').step_by(2).collect();
        for target in prose.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next()) {
            if !target.contains(':') && !root.join(file).with_file_name(target).exists() {
                findings.push(format!("{}: broken link to {target}", file.display()));
            }
        }
    }
    Ok(())
}

fn rust_files(workspace: &Workspace, files: &[PathBuf], findings: &mut Vec<String>) -> Result<()> {
    for file in files.iter().filter(|f| f.extension().is_some_and(|e| e == "rs")) {
        let text = std::fs::read_to_string(workspace.workspace_root.join(file))?;
        if !text.lines().any(|l| l.starts_with("//!")) {
            findings.push(format!("{}: the module does not open with `//!`", file.display()));
        }
        findings.extend(one_client::check(&file.to_string_lossy(), &text));
        findings.extend(explicit_guards::check(&file.to_string_lossy(), &text));
        findings.extend(reexports::check(workspace, file, &text));
        let lines = text.lines().count();
        if lines > LINES_MAX {
            findings.push(format!("{}: {lines} lines, above the limit of {LINES_MAX}", file.display()));
        }
        let allows_unsafe = text.lines().any(|l| {
            let line = l.trim_start();
            line.starts_with('#')
                && line.contains("unsafe_code")
                && !line.contains("deny")
                && !line.contains("forbid")
        });
        if allows_unsafe && !MAY_BE_UNSAFE.iter().any(|m| file == Path::new(m)) {
            findings.push(format!(
                "{}: only {} may have unsafe code",
                file.display(),
                MAY_BE_UNSAFE.join(", ")
            ));
        }
        if file.file_name().is_some_and(|n| n == "mod.rs") {
            findings.push(format!("{}: `foo.rs` beside `foo/`, not `mod.rs`", file.display()));
        }
    }
    Ok(())
}

fn indexes(root: &Path, files: &[PathBuf], findings: &mut Vec<String>) -> Result<()> {
    let architecture = std::fs::read_to_string(root.join("ARCHITECTURE.md"))?;
    let mut folders: Vec<String> = files
        .iter()
        .filter(|f| f.components().count() > 1)
        .filter_map(|f| f.components().next().map(|c| c.as_os_str().to_string_lossy().into_owned()))
        .filter(|f| !f.starts_with('.'))
        .collect();
    folders.sort();
    folders.dedup();
    if folders.len() > DIRECTORIES_MAX {
        findings
            .push(format!("{} top-level directories, above the limit of {DIRECTORIES_MAX}", folders.len()));
    }
    let index = std::fs::read_to_string(root.join("docs/README.md"))?;
    for page in files.iter().filter_map(|file| file.strip_prefix("docs").ok()?.to_str()) {
        if page.ends_with(".md") && page.matches('/').count() == 1 && !index.contains(&format!("({page})")) {
            findings.push(format!("docs/README.md: the index does not list {page}"));
        }
    }
    for f in folders.iter().filter(|f| !architecture.contains(&format!("({f})"))) {
        findings.push(format!("ARCHITECTURE.md: the code map does not list {f}/"));
    }
    Ok(())
}
