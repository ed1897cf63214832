//! A scratch directory in which one package is built.

use std::{fs, path::Path, process::Command};

use anyhow::Result;

use super::{Binary, output};

pub struct Stage<'a> {
    pub root: &'a Path,
    pub binaries: &'a [Binary],
    /// The directory of the files that must accompany the binaries.
    pub licences: &'a Path,
    pub dir: &'a Path,
}

impl Stage<'_> {
    /// Returns their paths, separated by spaces.
    pub fn install_binaries(&self, dir: &str) -> Result<String> {
        let install = |binary: &Binary| {
            let path = format!("{dir}/{}", binary.name);
            self.install(&binary.path, &path, "755").map(|()| path)
        };
        Ok(self.binaries.iter().map(install).collect::<Result<Vec<_>>>()?.join(" "))
    }

    pub fn install_licences(&self, dir: &str) -> Result<()> {
        for entry in fs::read_dir(self.licences)? {
            let entry = entry?;
            self.install(entry.path(), &format!("{dir}/{}", entry.file_name().display()), "644")?;
        }
        Ok(())
    }

    /// Copies a file, given as an absolute path or relative to the repository.
    pub fn install(&self, from: impl AsRef<Path>, to: &str, mode: &str) -> Result<()> {
        output(
            Command::new("install").args(["-D", "-m", mode]).arg(self.root.join(from)).arg(self.dir.join(to)),
        )
        .map(drop)
    }

    /// Runs a command whose arguments contain no spaces.
    pub fn run(&self, line: &str) -> Result<String> {
        let words: Vec<&str> = line.split_whitespace().collect();
        output(Command::new(words[0]).args(&words[1..]).current_dir(self.dir))
    }
}
