//! `cargo xtask dist`: builds the packages for this machine's architecture, each with its format's standard tool.

pub mod chart;
mod deb;
mod image;
mod licences;
mod stage;
pub mod tool;

use std::{
    env, fs,
    path::{Path, PathBuf, absolute},
    process::Command,
};

use anyhow::{Result, ensure};
use clap::ValueEnum;

use self::{stage::Stage, tool::output};

pub const VERSION: &str = env!("CARGO_PKG_VERSION");
const REPOSITORY: &str = env!("CARGO_PKG_REPOSITORY");
const DESCRIPTION: &str = "Observability backend and agent for Kubernetes";
const BACKEND: &str = "sextant";
const AGENT: &str = "sextant-agent";
/// Each name is that of a binary and of its crate.
pub const PROGRAMS: [&str; 2] = [BACKEND, AGENT];

#[derive(clap::Args)]
pub struct Args {
    /// Formats to build [default: all].
    formats: Vec<Format>,
    /// Package this binary instead of building the release profile.
    #[arg(long)]
    binary: Option<PathBuf>,
    /// The agent's binary, with `--binary` [default: `sextant-agent` beside it].
    #[arg(long, requires = "binary")]
    agent_binary: Option<PathBuf>,
    /// Output directory [default: target/dist].
    #[arg(long)]
    out: Option<PathBuf>,
    /// Fail unless this Git tag and both binaries have the workspace's version.
    #[arg(long)]
    tag: Option<String>,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum Format {
    /// A tarball with the binaries.
    Tar,
    /// A Debian package with systemd units.
    Deb,
    /// An OCI image archive.
    Oci,
    /// The packaged Helm chart.
    Chart,
}

struct Binary {
    name: &'static str,
    path: PathBuf,
}

impl Format {
    pub fn file_name(self, architecture: &str) -> String {
        let stem = stem(architecture);
        match self {
            Self::Tar => format!("{stem}.tar.gz"),
            Self::Deb => format!("{stem}.deb"),
            Self::Oci => format!("{stem}.oci.tar"),
            Self::Chart => chart::file_name(),
        }
    }

    fn tools(self) -> &'static [&'static str] {
        match self {
            Self::Tar => &["tar"],
            Self::Deb => &["dpkg-shlibdeps"],
            Self::Oci => &["umoci", "dpkg-query"],
            Self::Chart => &["helm"],
        }
    }
}

pub fn run(root: &Path, args: &Args) -> Result<()> {
    let formats = if args.formats.is_empty() { Format::value_variants() } else { &args.formats };
    // Report a wrong tag, a missing tool or a missing licence before the long build.
    if let Some(tag) = &args.tag {
        check_tag(tag)?;
    }
    for format in formats {
        tool::require(format.tools())?;
    }
    let licences = tempfile::tempdir()?;
    let mut binaries = Vec::new();
    if formats != [Format::Chart] {
        licences::write(root, licences.path())?;
        binaries = find_or_build(root, args)?;
    }
    let out = directory(root, args.out.as_deref())?;
    fs::create_dir_all(&out)?;
    for format in formats {
        let dir = tempfile::tempdir_in(&out)?;
        let stage = Stage { root, binaries: &binaries, licences: licences.path(), dir: dir.path() };
        let file = format.file_name(env::consts::ARCH);
        match format {
            Format::Tar => tarball(&stage, &file),
            Format::Deb => deb::build(&stage, &file),
            Format::Oci => image::build(&stage, &file),
            Format::Chart => chart::build(root, chart::UNPUBLISHED_IMAGE, dir.path()),
        }?;
        fs::rename(dir.path().join(&file), out.join(&file))?;
        println!("{}", out.join(file).display());
    }
    Ok(())
}

pub fn check_tag(tag: &str) -> Result<()> {
    ensure!(
        tag.strip_prefix('v') == Some(VERSION),
        "the tag is {tag:?}, but the version in Cargo.toml needs the tag v{VERSION}"
    );
    Ok(())
}

/// The absolute path of the directory with the packages.
pub fn directory(root: &Path, chosen: Option<&Path>) -> Result<PathBuf> {
    Ok(absolute(chosen.unwrap_or(&target(root).join("dist")))?)
}

fn target(root: &Path) -> PathBuf {
    env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from)
}

fn stem(architecture: &str) -> String {
    format!("sextant-{VERSION}-{}-{architecture}", env::consts::OS)
}

fn find_or_build(root: &Path, args: &Args) -> Result<Vec<Binary>> {
    let backend = match &args.binary {
        Some(path) => absolute(path)?,
        None => build(root)?.join(BACKEND),
    };
    let beside = Some(backend.with_file_name(AGENT)).filter(|path| path.is_file());
    let mut binaries = vec![Binary { name: BACKEND, path: backend }];
    if let Some(path) = args.agent_binary.clone().or(beside) {
        binaries.push(Binary { name: AGENT, path: absolute(path)? });
    } else {
        ensure!(args.tag.is_none(), "a release needs {AGENT}; see --agent-binary");
        eprintln!("warning: the packages will lack {AGENT}; see --agent-binary");
    }
    for Binary { name, path } in &binaries {
        ensure!(path.is_file(), "there is no binary at {}", path.display());
        if args.tag.is_some() {
            let printed = output(Command::new(path).arg("--version"))?;
            ensure!(
                printed.split_whitespace().take(2).eq([*name, VERSION]),
                "{} is not {name} {VERSION}: its version is {printed:?}",
                path.display()
            );
        }
    }
    Ok(binaries)
}

/// Returns the directory of the binaries.
fn build(root: &Path) -> Result<PathBuf> {
    let target = absolute(target(root))?;
    // One at a time, or the agent would get the backend's features of the crates that they share.
    for package in PROGRAMS {
        let build = ["build", "--release", "--locked", "--package", package, "--target-dir"];
        output(crate::workspace::command(root, env!("CARGO")).args(build).arg(&target))?;
    }
    Ok(target.join("release"))
}

fn tarball(stage: &Stage<'_>, file: &str) -> Result<()> {
    let dir = stem(env::consts::ARCH);
    stage.install_binaries(&dir)?;
    stage.install_licences(&dir)?;
    stage.install("README.md", &format!("{dir}/README.md"), "644")?;
    stage.run(&format!("tar --owner=0 --group=0 -czf {file} {dir}")).map(drop)
}
