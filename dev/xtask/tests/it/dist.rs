//! Unpacks what `cargo xtask dist` builds and runs the result. `echo` stands in for the binary, which is slow to compress.

use std::process::Command;

use sextant_testkit::{needs, program};

fn package_then(format: &str, script: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    let mut dist = Command::new(env!("CARGO_BIN_EXE_xtask"));
    dist.args(["dist", format, "--out=.", "--binary"]).arg(program("echo"));
    dist.arg("--agent-binary").arg(program("echo"));
    assert!(dist.current_dir(&dir).status().unwrap().success());
    let out = Command::new("sh").args(["-ec", script]).current_dir(&dir).output().unwrap();
    assert!(out.status.success(), "{out:?}");
    String::from_utf8(out.stdout).unwrap()
}

#[needs(program = "tar")]
#[test]
fn tarball_has_the_executables() {
    assert_eq!(
        package_then("tar", "tar xf *.tar.gz; sextant-*/sextant a; sextant-*/sextant-agent b"),
        "a\nb\n"
    );
}

#[needs(program = "dpkg-shlibdeps")]
#[test]
fn deb_has_the_files_that_its_units_use() {
    let script = "dpkg-deb -x *.deb .; dpkg-deb -f *.deb Depends
        for unit in usr/lib/systemd/system/*; do .$(sed -n s/^ExecStart=//p $unit); done; cat etc/sextant/*.yaml";
    let out = package_then("deb", script);
    for part in [
        "libc6 (>=",
        "--config=/etc/sextant/sextant.yaml",
        "--config=/etc/sextant/agent.yaml",
        "data_dir: /var/lib/sextant\n",
        "data_dir: /var/lib/sextant-agent",
    ] {
        assert!(out.contains(part), "{part:?} is not in {out}");
    }
}

#[needs(program = "umoci", program = "chroot", privilege = "mount")]
#[test]
fn image_runs_without_the_hosts_libraries() {
    let script = "mkdir image; tar -C image -xf *.oci.tar; umoci unpack --image image:$(umoci ls --layout image) bundle
        chroot --userspec=65532:65532 bundle/rootfs /usr/bin/sextant a
        chroot --userspec=65532:65532 bundle/rootfs /usr/bin/sextant-agent b";
    assert_eq!(package_then("oci", script), "a\nb\n");
}

#[needs(program = "helm")]
#[test]
fn packaged_chart_renders() {
    let out = package_then(
        "chart",
        "helm template sextant sextant-*.tgz --kube-version 1.35 --set objectStore=s3://bucket --set image.repository=sextant",
    );
    assert!(out.contains("kind: StatefulSet"), "{out}");
}

#[needs(program = "tar", program = "dpkg-shlibdeps", program = "umoci")]
#[test]
fn every_package_has_the_licences_of_what_it_holds() {
    let print = "cat LICENSE THIRD-PARTY*";
    let text = package_then("tar", &format!("tar xf *.tar.gz; cd sextant-*/; {print}"));
    let image = "tar xf *.oci.tar; umoci raw unpack --rootless --image .:$(umoci ls --layout .) root; cd root
        test -s usr/share/doc/libc6/copyright; grep -q '^Source: glibc' var/lib/dpkg/status.d/libc6";
    for (format, unpack) in [("deb", "dpkg-deb -x *.deb ."), ("oci", image)] {
        assert!(
            package_then(format, &format!("{unpack}; cd usr/share/doc/sextant; {print}")) == text,
            "{format}"
        );
    }
    for part in ["@codemirror/", "SIL Open Font License", "Rust Standard Library"] {
        assert!(text.contains(part), "{part}");
    }
    let entry = |name: &str| text.split("\n\n").find(|entry| entry.starts_with(&format!("{name} ")));
    for (name, file, words) in [
        ("datafusion", "NOTICE.txt", "Apache DataFusion"),
        // Only the agent has this crate.
        ("aya", "LICENSE-MIT", "Permission is hereby granted"),
        // These bundle C code.
        ("libmimalloc-sys", "mimalloc/LICENSE", "Microsoft"),
        ("lz4-sys", "liblz4/lib/LICENSE", "Yann Collet"),
        // These have no licence file.
        ("alloc-stdlib", "LICENSE of alloc-no-stdlib", "Dropbox"),
        ("openraft", "Standard text", "Apache License"),
    ] {
        let line = entry(name).expect(name).lines().find_map(|line| line.split_once(&format!("{file}: ")));
        let (_, number) = line.expect(file);
        let licence = text.split("\n======== ").find(|licence| licence.starts_with(number)).unwrap();
        assert!(licence.contains(words), "{name}: {licence}");
    }
    assert_eq!(entry("libfuzzer-sys"), None);
}

#[needs(program = "tar")]
#[test]
fn a_release_needs_its_own_version_in_the_tag_and_the_binaries() {
    let dir = tempfile::tempdir().unwrap();
    for (tag, error) in
        [("v0.0.1", "needs the tag v"), (concat!("v", env!("CARGO_PKG_VERSION")), "is not sextant")]
    {
        let mut dist = Command::new(env!("CARGO_BIN_EXE_xtask"));
        dist.args(["dist", "tar", "--out=.", "--tag", tag, "--binary"]).arg(program("echo"));
        let out = dist.arg("--agent-binary").arg(program("echo")).current_dir(&dir).output().unwrap();
        assert!(!out.status.success() && String::from_utf8_lossy(&out.stderr).contains(error), "{out:?}");
    }
}
