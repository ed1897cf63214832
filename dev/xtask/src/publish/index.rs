//! Joins the images of several architectures under one index, which neither umoci nor skopeo can create.
//!
//! The format is <https://github.com/opencontainers/image-spec/blob/main/image-index.md>.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Architecture, Format, output};

const MEDIA_TYPE: &str = "application/vnd.oci.image.index.v1+json";

/// Returns an OCI layout whose only entry is the index of the image archives in `dir`.
pub fn build(dir: &Path, architectures: &[Architecture]) -> Result<TempDir> {
    let layout = tempfile::tempdir_in(dir)?;
    let entries = layout.path().join("index.json");
    let mut manifests = Vec::new();
    for architecture in architectures {
        // Blobs are named by their content, so an archive overwrites only the list of entries.
        let archive = architecture.file_name(Format::Oci);
        output(Command::new("tar").arg("-xf").arg(dir.join(&archive)).current_dir(&layout))?;
        let inspect = ["inspect", "--format={{.Architecture}}", "oci:."];
        let found = output(Command::new("skopeo").args(inspect).current_dir(&layout))?;
        ensure!(found == architecture.oci_name(), "{archive} has an image for {found}");
        let entry = &serde_json::from_slice::<Value>(&fs::read(&entries)?)?["manifests"][0];
        manifests.push(json!({
            "mediaType": entry["mediaType"],
            "digest": entry["digest"],
            "size": entry["size"],
            "platform": {"os": "linux", "architecture": found},
        }));
    }
    // skopeo copies one entry of a layout, so the index must be a blob that an entry points to.
    let blob = index(&manifests);
    fs::write(&entries, &blob)?;
    let printed = output(Command::new("sha256sum").stdin(fs::File::open(&entries)?))?;
    let (hash, _) = printed.split_once(' ').context("sha256sum printed no hash")?;
    fs::rename(&entries, layout.path().join("blobs/sha256").join(hash))?;
    let entry = json!({"mediaType": MEDIA_TYPE, "digest": format!("sha256:{hash}"), "size": blob.len()});
    fs::write(entries, index(&[entry]))?;
    Ok(layout)
}

fn index(manifests: &[Value]) -> String {
    json!({"schemaVersion": 2, "mediaType": MEDIA_TYPE, "manifests": manifests}).to_string()
}
