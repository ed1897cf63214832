//! Gathers the licences and notices of everything in the binaries. `cargo deny` decides which licences are allowed.

mod crates;

use std::{
    fmt::Write,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};

use self::crates::Crate;
use super::output;
use crate::workspace;

/// Files of the repository, and their names in a package.
const COPIED: [(&str, &str); 3] = [
    ("LICENSE", "LICENSE"),
    ("ui/dist/assets/licenses.txt", "THIRD-PARTY-ui.txt"),
    ("ui/dist/assets/licenses-inter.txt", "THIRD-PARTY-font.txt"),
];
/// The introduction, with the attributions that no crate's source has.
const PREFACE: &str = include_str!("licences/preface.txt");
/// The standard texts that a crate without a licence file can get, in order of preference.
const STANDARD_LICENCES: [&str; 4] = ["Apache-2.0", "MIT", "BSD-2-Clause", "ISC"];

/// A list of components, and their texts. Hundreds of crates share a few texts, so each text is printed once.
#[derive(Default)]
struct Notices {
    list: String,
    texts: Vec<String>,
}

/// Fills the directory `out`.
pub fn write(root: &Path, out: &Path) -> Result<()> {
    for (from, to) in COPIED {
        fs::copy(root.join(from), out.join(to)).context(from)?;
    }
    let sysroot = output(workspace::command(root, "rustc").arg("--print=sysroot"))?;
    let rust_docs = Path::new(&sysroot).join("share/doc/rust");
    fs::copy(rust_docs.join("COPYRIGHT-library.html"), out.join("THIRD-PARTY-rust-std.html")).with_context(
        || format!("{sysroot} lacks the standard library's licences; install Rust with rustup"),
    )?;

    let standard_texts = rust_docs.join("licenses");
    let mut notices = Notices::default();
    notices.list.push_str("\nlibbpf (macros in the eBPF probes)\n  Licence: BSD-2-Clause\n");
    notices.add_text("Standard text", &standard_texts.join("BSD-2-Clause.txt"))?;
    let crates = crates::linked(root)?;
    for krate in &crates {
        notices.add_crate(krate, &crates, &standard_texts)?;
    }
    Ok(fs::write(out.join("THIRD-PARTY.txt"), notices.render()?)?)
}

impl Notices {
    fn add_crate(&mut self, krate: &Crate, all: &[Crate], standard_texts: &Path) -> Result<()> {
        let Crate { name, version, .. } = krate;
        let licence = krate.license.as_deref().unwrap_or("not declared");
        writeln!(self.list, "\n{name} {version}\n  Licence: {licence}")?;
        if let Some(repository) = &krate.repository {
            writeln!(self.list, "  Source: {repository}")?;
        }
        if !krate.authors.is_empty() {
            writeln!(self.list, "  Authors: {}", krate.authors.join(", "))?;
        }
        let files = krate.licence_files()?;
        for file in &files {
            self.add_text(&file.to_string_lossy(), &krate.path(file))?;
        }
        if files.iter().any(|file| is_own_licence(file)) {
            return Ok(());
        }
        // A repository of several crates often publishes its licence with only one of them.
        let is_sibling = |other: &&Crate| {
            other.repository.is_some()
                && other.repository == krate.repository
                && other.license == krate.license
        };
        for sibling in all.iter().filter(is_sibling) {
            let mut files = sibling.licence_files()?;
            files.retain(|file| is_own_licence(file));
            for file in &files {
                self.add_text(&format!("{} of {}", file.display(), sibling.name), &sibling.path(file))?;
            }
            if !files.is_empty() {
                return Ok(());
            }
        }
        let file = standard_text(licence).with_context(|| {
            format!("{name} {version} has no licence file, and its licence ({licence}) is none of {STANDARD_LICENCES:?}")
        })?;
        self.add_text("Standard text", &standard_texts.join(file))
    }

    fn add_text(&mut self, title: &str, path: &Path) -> Result<()> {
        let bytes = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        let text = String::from_utf8_lossy(&bytes).trim_end().replace("\r\n", "\n");
        let index = self.texts.iter().position(|known| *known == text).unwrap_or(self.texts.len());
        if index == self.texts.len() {
            self.texts.push(text);
        }
        Ok(writeln!(self.list, "  {title}: [text {}]", index + 1)?)
    }

    fn render(&self) -> Result<String> {
        let mut page = format!("{PREFACE}{}", self.list);
        for (index, text) in self.texts.iter().enumerate() {
            writeln!(page, "\n======== [text {}] ========\n\n{text}", index + 1)?;
        }
        Ok(page)
    }
}

/// Tells the terms of the crate itself from mere notices, and from the terms of code that it bundles.
fn is_own_licence(file: &Path) -> bool {
    let name = file.to_string_lossy().to_lowercase();
    !name.contains('/') && (name.contains("licen") || name.contains("copying"))
}

/// The file with a text that alone satisfies an SPDX expression.
fn standard_text(expression: &str) -> Option<PathBuf> {
    if expression.contains(" AND ") {
        return None;
    }
    // Older crates write `/` for `OR`.
    let choices = expression.replace(" OR ", "/");
    let chosen =
        STANDARD_LICENCES.iter().find(|id| choices.split('/').any(|choice| choice.trim() == **id))?;
    Some(format!("{chosen}.txt").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crate_without_a_licence_file_needs_a_standard_text_that_suffices() {
        let dir = tempfile::tempdir().unwrap();
        for file in ["NOTICE", "MIT.txt"] {
            fs::write(dir.path().join(file), file).unwrap();
        }
        let texts = |licence: &str| {
            let manifest_path = dir.path().join("Cargo.toml");
            let krate = Crate { license: Some(licence.into()), manifest_path, ..Crate::default() };
            let mut notices = Notices::default();
            notices.add_crate(&krate, &[], dir.path()).map(|()| notices.texts)
        };
        for licence in ["MIT", "Zlib OR MIT", "Unlicense / MIT"] {
            assert_eq!(texts(licence).unwrap(), ["NOTICE", "MIT.txt"]);
        }
        for licence in ["Zlib", "MIT-0", "(ISC OR MIT OR Zlib) AND NCSA"] {
            assert!(texts(licence).unwrap_err().to_string().contains("has no licence file"));
        }
    }
}
