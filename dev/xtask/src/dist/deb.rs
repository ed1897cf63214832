//! The Debian package, with systemd units.

use std::fs;

use anyhow::Result;

use super::{DESCRIPTION, REPOSITORY, Stage, VERSION};

pub fn build(stage: &Stage<'_>, file: &str) -> Result<()> {
    let binaries = stage.install_binaries("debian/tmp/usr/bin")?;
    stage.install_licences("debian/tmp/usr/share/doc/sextant")?;
    stage.install("LICENSE", "debian/tmp/usr/share/doc/sextant/copyright", "644")?;
    for (file, dir, mode) in [
        ("sextant.service", "usr/lib/systemd/system", "644"),
        ("sextant.yaml", "etc/sextant", "644"),
        ("sextant-agent.service", "usr/lib/systemd/system", "644"),
        ("agent.yaml", "etc/sextant", "644"),
        ("prerm", "DEBIAN", "755"),
    ] {
        stage.install(format!("deploy/debian/{file}"), &format!("debian/tmp/{dir}/{file}"), mode)?;
    }
    // dpkg-shlibdeps requires this file, but needs nothing from it.
    fs::write(stage.dir.join("debian/control"), "Source: sextant\n\nPackage: sextant\nArchitecture: any\n")?;
    let libraries = stage.run(&format!("dpkg-shlibdeps -O {binaries}"))?;
    let depends = libraries.replace("shlibs:Depends=", ", ");
    let architecture = stage.run("dpkg --print-architecture")?;
    // dpkg sorts 1.0.0~rc.1 before 1.0.0, but 1.0.0-rc.1 after it.
    let version = VERSION.replace('-', "~");
    let control = format!(
        "Package: sextant\nVersion: {version}\nArchitecture: {architecture}\nDepends: ca-certificates{depends}\n\
         Maintainer: The Sextant authors\nSection: net\nPriority: optional\n\
         Homepage: {REPOSITORY}\nDescription: {DESCRIPTION}\n"
    );
    fs::write(stage.dir.join("debian/tmp/DEBIAN/control"), control)?;
    fs::write(
        stage.dir.join("debian/tmp/DEBIAN/conffiles"),
        "/etc/sextant/sextant.yaml\n/etc/sextant/agent.yaml\n",
    )?;
    stage.run(&format!("dpkg-deb --root-owner-group -Zgzip -z6 --build debian/tmp {file}"))?;
    Ok(())
}
