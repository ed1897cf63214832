//! The release on GitHub. It is a draft, which users do not see, until it has all its files.

use std::{path::Path, process::Command};

use anyhow::{Result, ensure};

use super::{output, tool};

const RELEASE_NOTES: &str = "docs/reference/release-notes.md";

pub struct Draft<'a> {
    repository: &'a str,
    tag: &'a str,
}

impl<'a> Draft<'a> {
    /// Creates the draft, or takes over that of a failed attempt. Fails if the release is already published.
    pub fn open(repository: &'a str, tag: &'a str) -> Result<Self> {
        tool::require(&["gh"])?;
        let draft = Self { repository, tag };
        // `gh release view` would exit alike for a missing release and for a failed request.
        let releases = format!("repos/{repository}/releases");
        let filter = format!(r#".[] | select(.tag_name == "{tag}") | .draft"#);
        let is_draft = output(Command::new("gh").args(["api", "--paginate", &releases, "--jq", &filter]))?;
        ensure!(
            is_draft.lines().all(|line| line == "true"),
            "{tag} is already released in {repository}; a change needs a new version"
        );
        if is_draft.is_empty() {
            let prerelease = format!("--prerelease={}", tag.contains('-'));
            output(draft.gh("create").args([
                "--draft",
                "--verify-tag",
                "--title",
                tag,
                "--notes=",
                &prerelease,
            ]))?;
        }
        Ok(draft)
    }

    pub fn publish(self, dir: &Path, files: &[String], summary: &str) -> Result<()> {
        output(self.gh("upload").arg("--clobber").args(files).current_dir(dir))?;
        let url = format!("https://github.com/{}/blob/{}/{RELEASE_NOTES}", self.repository, self.tag);
        let notes = format!("Read [the release notes]({url}) before you upgrade.\n\n{summary}");
        output(self.gh("edit").args(["--draft=false", "--notes", &notes])).map(drop)
    }

    fn gh(&self, action: &str) -> Command {
        let mut command = Command::new("gh");
        command.args(["release", action, self.tag, "--repo", self.repository]);
        command
    }
}
