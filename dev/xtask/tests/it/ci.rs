//! The scripts in `.ci`: honest skips, fixed steps, a release that resumes, shared builds, and no change to the system unasked.

mod builds;
mod steps;

use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
    process::Command,
};

use sextant_testkit::{kube::output, needs, program, repository};
use tempfile::TempDir;

/// Runs a script in `dir`, which is also its home. It sees the repository as `$0`, and this toolchain but none of its settings.
fn shell(dir: &TempDir, script: &str) -> Result<String, String> {
    let commit = "commit() { git add .; git -c user.name=test -c user.email=test@example.org commit -qm test --allow-empty; }";
    let toolchain = std::path::Path::new(env!("CARGO")).parent().unwrap().display();
    let mut shell = Command::new("bash");
    shell.args(["-ec", &format!("{commit}; {script}")]).arg(repository()).env_clear().env("HOME", dir.path());
    shell.env("PATH", format!("{toolchain}:{}", std::env::var("PATH").unwrap()));
    output(shell.current_dir(dir), "").map(|text| text.trim().to_owned())
}

/// A script on a machine whose only programs, and whose cache, are in `dir`.
fn on_bare_machine(script: &str, dir: &TempDir) -> Command {
    for name in
        "bash cat chmod cut dirname env ln mkdir mktemp nproc realpath rm sed sha256sum tail tee touch wc"
            .split(' ')
    {
        symlink(program(name), dir.path().join(name)).unwrap();
    }
    for (name, body) in [("id", "echo 1000"), ("sudo", r#"echo "$*" >>"$PATH/sudo.log""#)] {
        fs::write(dir.path().join(name), format!("#!/bin/sh\n{body}\n")).unwrap();
        fs::set_permissions(dir.path().join(name), fs::Permissions::from_mode(0o755)).unwrap();
    }
    let mut command = Command::new(repository().join(script));
    command.env_clear().env("PATH", dir.path()).env("XDG_CACHE_HOME", dir.path());
    command
}

#[needs(program = "bash")]
#[test]
fn a_missing_program_is_a_named_skip_and_in_ci_a_failure() {
    for (ci, passes) in [("", true), ("true", false)] {
        let dir = TempDir::new().unwrap();
        let out = on_bare_machine(".ci/run", &dir).arg("browser").env("CI", ci).output().unwrap();
        assert_eq!(out.status.success(), passes, "{out:?}");
        let printed = format!("{out:?}");
        assert!(printed.contains("needs npm") && !printed.contains("== passed"), "{printed}");
    }
}

#[needs(program = "bash")]
#[test]
fn sudo_is_used_only_when_it_is_allowed() {
    for (flag, ci, is_used) in [(None, "", false), (Some("--system"), "", true), (None, "true", true)] {
        let dir = TempDir::new().unwrap();
        let out = on_bare_machine(".ci/run", &dir).args(flag).arg("install").env("CI", ci).output().unwrap();
        assert_eq!(dir.path().join("sudo.log").exists(), is_used, "{out:?}");
        assert_eq!(format!("{out:?}").contains("needs --system"), !is_used, "{out:?}");
    }
}

#[needs(program = "bash")]
#[test]
fn a_step_installs_only_its_own_programs() {
    let every_commit = output(Command::new(repository().join(".ci/run")).arg("--list"), "").unwrap();
    for (steps, expected) in
        [(&*every_commit, "promtool actionlint"), ("browser", "chromium"), ("runtimes", "jdk")]
    {
        let dir = TempDir::new().unwrap();
        let mut install = on_bare_machine(".ci/install", &dir);
        let skipped = output(install.arg(dir.path()).args(steps.lines()), "").unwrap();
        for name in ["promtool", "actionlint", "chromium", "jdk", "minio", "kernels"] {
            assert_eq!(skipped.contains(name), expected.contains(name), "{name} for {steps}: {skipped}");
        }
    }
}

#[needs(program = "bash", program = "git")]
#[test]
fn the_mirror_equals_each_clone_and_keeps_the_times_of_equal_files() {
    let dir = TempDir::new().unwrap();
    let script = r#"
        git init -q first; cd first; cp -r "$0/.ci" .; echo ignored >.gitignore; touch same changed removed damaged; commit
        .ci/mirror ../cache
        (cd ../cache/checkout; echo x | tee damaged ignored >stray; touch -d @1000 *)
        echo new >changed; rm removed; commit
        git clone -q --depth 1 "file://$PWD" ../second; cd ../second
        .ci/mirror ../cache
        diff -r -x .git . ../cache/checkout
        find ../cache/checkout -maxdepth 1 -type f ! -newermt @1000 -printf %f
        rm ../cache/checkout/changed; touch -d @1000 ../cache/checkout/.git/refs/heads
        .ci/mirror ../cache
        diff -r -x .git . ../cache/checkout
        find ../cache/checkout/.git/refs/heads -maxdepth 0 ! -newermt @1000 -printf ,%f"#;
    assert_eq!(shell(&dir, script).unwrap(), "same,heads");
}
