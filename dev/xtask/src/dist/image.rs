//! The container image. It has no base image, so it needs neither a registry nor a container engine.

use std::{collections::BTreeSet, fs, process::Command};

use anyhow::{Context, Result, ensure};

use super::{DESCRIPTION, REPOSITORY, Stage, VERSION, output};

const CERTIFICATES: &str = "/etc/ssl/certs/ca-certificates.crt";
/// Debian's copyright files refer to the texts in this directory.
const COMMON_LICENCES: &str = "/usr/share/common-licenses";
/// The user and group that the chart runs the backend as.
const USER: &str = "65532:65532";
/// GitHub's registry links an image to its repository by `source`.
const LABELS: [(&str, &str); 3] =
    [("source", REPOSITORY), ("version", VERSION), ("description", DESCRIPTION)];

pub fn build(stage: &Stage<'_>, file: &str) -> Result<()> {
    let binaries = stage.install_binaries("rootfs/usr/bin")?;
    stage.install_licences("rootfs/usr/share/doc/sextant")?;
    install_system_files(stage, &binaries)?;
    stage.run("install -d -m 1777 rootfs/tmp rootfs/var/lib/sextant")?;
    stage.run("tar --owner=0 --group=0 -C rootfs -cf layer.tar .")?;

    let image = format!("--image=image:{VERSION}");
    stage.run("umoci init --layout image")?;
    stage.run(&format!("umoci new {image}"))?;
    stage.run(&format!("umoci raw add-layer {image} layer.tar"))?;
    output(
        Command::new("umoci")
            .args(["config", &image, "--config.entrypoint=sextant", "--config.env=PATH=/usr/bin"])
            .args(["--config.user", USER, "--config.workingdir=/var/lib/sextant"])
            .args(LABELS.map(|(key, value)| format!("--config.label=org.opencontainers.image.{key}={value}")))
            .current_dir(stage.dir),
    )?;
    stage.run("umoci gc --layout image")?;
    stage.run(&format!("tar --owner=0 --group=0 -C image -cf {file} oci-layout index.json blobs")).map(drop)
}

/// Copies this machine's CA certificates and shared libraries, with the licences and versions of their packages.
fn install_system_files(stage: &Stage<'_>, binaries: &str) -> Result<()> {
    let copy = |path: &str, mode| stage.install(path, &format!("rootfs{path}"), mode);
    copy(CERTIFICATES, "644")?;
    let mut packages = BTreeSet::from(["ca-certificates".to_owned()]);
    let libraries = stage.run(&format!("ldd {binaries}"))?;
    ensure!(!libraries.contains("not found"), "the binaries need libraries that are not here:\n{libraries}");
    for library in BTreeSet::from_iter(libraries.split_whitespace().filter(|word| word.starts_with('/'))) {
        copy(library, "755")?;
        packages.insert(package_of(stage, library)?);
    }
    for package in &packages {
        let name = package.split_once(':').map_or(package.as_str(), |(name, _architecture)| name);
        copy(&format!("/usr/share/doc/{name}/copyright"), "644")?;
        // The status names the exact source package, where distroless images also keep it.
        let status = stage.dir.join("status");
        fs::write(&status, stage.run(&format!("dpkg-query --status {package}"))? + "\n")?;
        stage.install(status, &format!("rootfs/var/lib/dpkg/status.d/{name}"), "644")?;
    }
    for entry in fs::read_dir(COMMON_LICENCES).context(COMMON_LICENCES)? {
        copy(&entry?.path().to_string_lossy(), "644")?;
    }
    Ok(())
}

fn package_of(stage: &Stage<'_>, library: &str) -> Result<String> {
    // Depending on the release, dpkg knows the same file under /lib or under /usr/lib.
    let path = fs::canonicalize(library)?;
    let found =
        stage.run(&format!("dpkg-query --search *{}", path.to_string_lossy().trim_start_matches("/usr")));
    let package = found.ok().and_then(|line| Some(line.split_once(": ")?.0.to_owned()));
    package.with_context(|| format!("{library} is in no Debian package, so its licence is unknown"))
}
