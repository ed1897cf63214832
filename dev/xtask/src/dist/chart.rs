//! The packaged Helm chart.

use std::{fs, path::Path, process::Command};

use anyhow::{Result, ensure};

use super::{VERSION, output};

/// The value of `image.repository` in the chart's source.
pub const UNPUBLISHED_IMAGE: &str = "sextant";
const SOURCE: &str = "deploy/helm/sextant";

pub fn file_name() -> String {
    format!("sextant-{VERSION}.tgz")
}

/// Writes a chart that installs this version of `image` into the directory `out`.
///
/// It names no digest, because that would silently override a user's `image.tag`.
pub fn build(root: &Path, image: &str, out: &Path) -> Result<()> {
    let scratch = tempfile::tempdir()?;
    let chart = scratch.path().join("sextant");
    output(Command::new("cp").arg("-R").arg(root.join(SOURCE)).arg(&chart))?;
    fs::copy(root.join("LICENSE"), chart.join("LICENSE"))?;

    // Editing the text keeps the comments, which `helm show values` prints.
    let setting = |image| format!("\nimage:\n  repository: {image}\n");
    let unpublished = setting(UNPUBLISHED_IMAGE);
    let values = fs::read_to_string(chart.join("values.yaml"))?;
    ensure!(values.contains(&unpublished), "{SOURCE}/values.yaml lacks {unpublished:?}");
    fs::write(chart.join("values.yaml"), values.replace(&unpublished, &setting(image)))?;

    let package = ["package", "--version", VERSION, "--app-version", VERSION];
    output(Command::new("helm").args(package).arg(chart).current_dir(out)).map(drop)
}
