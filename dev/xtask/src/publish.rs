//! `cargo xtask publish`: publishes the packages that `dist` built on a machine of each architecture.
//!
//! Nothing is sent until all packages are checked. Each step replaces what an earlier attempt left, so a failed run can be repeated.
//! This task never handles a credential: skopeo, helm and gh each find their own.

mod github;
mod glibc;
mod index;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;

use self::github::Draft;
use crate::dist::{
    self, Format, PROGRAMS, VERSION, chart,
    tool::{self, output},
};

const CHECKSUMS: &str = "SHA256SUMS";

#[derive(clap::Args)]
pub struct Args {
    /// The release's Git tag, which must be `v` and the workspace's version.
    #[arg(long)]
    tag: String,
    /// Push the image to REGISTRY/sextant and the chart to REGISTRY/charts/sextant, as in `ghcr.io/OWNER`.
    #[arg(long)]
    registry: String,
    /// Reach the registry without TLS.
    #[arg(long)]
    plain_http: bool,
    /// Also publish the files as a release of this GitHub repository.
    #[arg(long, value_name = "OWNER/NAME")]
    github: Option<String>,
    /// Publish only this architecture [default: all].
    #[arg(long)]
    architecture: Option<Architecture>,
    /// The directory with the packages, which also gets the chart and the checksums [default: target/dist].
    #[arg(long)]
    dir: Option<PathBuf>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Architecture {
    #[value(name = "x86_64")]
    X86_64,
    Aarch64,
}

impl Architecture {
    fn file_name(self, format: Format) -> String {
        format.file_name(match self {
            Self::X86_64 => "x86_64",
            Self::Aarch64 => "aarch64",
        })
    }

    fn oci_name(self) -> &'static str {
        match self {
            Self::X86_64 => "amd64",
            Self::Aarch64 => "arm64",
        }
    }
}

pub fn run(root: &Path, args: &Args) -> Result<()> {
    dist::check_tag(&args.tag)?;
    let registry = parse_registry(&args.registry)?;
    tool::require(&["tar", "readelf", "sha256sum", "skopeo", "helm"])?;
    let dir = dist::directory(root, args.dir.as_deref())?;
    let architectures =
        args.architecture.as_ref().map_or(Architecture::value_variants(), std::slice::from_ref);
    let mut files = checked_packages(&dir, architectures)?;
    let layout = index::build(&dir, architectures)?;

    let image = format!("{registry}/sextant");
    let charts = format!("oci://{registry}/charts");
    chart::build(root, &image, &dir)?;
    files.push(chart::file_name());
    fs::write(dir.join(CHECKSUMS), output(Command::new("sha256sum").args(&files).current_dir(&dir))? + "\n")?;
    files.push(CHECKSUMS.to_owned());

    // Opening the draft comes first, because it fails for a finished release, whose image must not change.
    let draft = args.github.as_ref().map(|repository| Draft::open(repository, &args.tag)).transpose()?;
    // The image precedes the chart that refers to it.
    output(
        Command::new("skopeo")
            .args(["copy", "--all", "--preserve-digests", "--retry-times=3"])
            .arg(format!("--dest-tls-verify={}", !args.plain_http))
            .args(["oci:.", &format!("docker://{image}:{VERSION}")])
            .current_dir(&layout),
    )
    .context("cannot push the image; if the registry needs credentials, run `skopeo login`")?;
    output(
        Command::new("helm")
            .args(["push", &chart::file_name(), &charts, &format!("--plain-http={}", args.plain_http)])
            .current_dir(&dir),
    )
    .context("cannot push the chart; if the registry needs credentials, run `helm registry login`")?;

    let summary = format!(
        "- The image is `{image}:{VERSION}`.\n\
         - The chart is `{charts}/sextant`, version {VERSION}.\n\
         - The packages need glibc {} or newer. Their checksums are in `{CHECKSUMS}`.",
        glibc::OLDEST
    );
    if let Some(draft) = draft {
        draft.publish(&dir, &files, &summary)?;
    }
    println!("{summary}");
    Ok(())
}

/// An error does not quote the value, which could be a URL with a password.
fn parse_registry(text: &str) -> Result<String> {
    // GitHub's owners may have capitals, but the name of an image may not.
    let registry = text.trim_end_matches('/').to_lowercase();
    let is_name = |part: &str| {
        !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || "._-:".contains(c))
    };
    // skopeo takes a first part without a dot or a port for a user of Docker Hub.
    let has_host = registry.split('/').next().is_some_and(|host| host.contains(['.', ':']));
    ensure!(
        has_host && registry.split('/').all(is_name),
        "--registry must look like ghcr.io/OWNER or localhost:5000, without a scheme or credentials"
    );
    Ok(registry)
}

/// Returns their file names.
fn checked_packages(dir: &Path, architectures: &[Architecture]) -> Result<Vec<String>> {
    let mut files = Vec::new();
    for architecture in architectures {
        for format in [Format::Tar, Format::Deb, Format::Oci] {
            let file = architecture.file_name(format);
            ensure!(
                dir.join(&file).is_file(),
                "{} lacks {file}; run `cargo xtask dist` on that architecture, or see --architecture",
                dir.display()
            );
            files.push(file);
        }
        // `dist` puts the same binaries into each format.
        let tarball = architecture.file_name(Format::Tar);
        let unpacked = tempfile::tempdir_in(dir)?;
        output(
            Command::new("tar")
                .args(["--strip-components=1", "-xf"])
                .arg(dir.join(&tarball))
                .current_dir(&unpacked),
        )?;
        for program in PROGRAMS {
            let binary = unpacked.path().join(program);
            ensure!(binary.is_file(), "{tarball} lacks {program}");
            glibc::check(&binary).with_context(|| format!("cannot publish {program} of {tarball}"))?;
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registry_is_a_host_and_a_path() {
        assert_eq!(parse_registry("example.org/Owner/").unwrap(), "example.org/owner");
        for text in ["", "owner", "oci://example.org", "me:hunter2@example.org", "example.org/a b"] {
            assert!(!parse_registry(text).unwrap_err().to_string().contains("hunter2"));
        }
    }
}
