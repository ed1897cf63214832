//! The scripts in `.ci`: honest skips, slow steps, and no change to the system unasked.

use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
    process::Command,
};

use sextant_testkit::{kube::output, needs, program, repository};
use tempfile::TempDir;

/// A script on a machine whose only programs, and whose cache, are in `dir`.
fn on_bare_machine(script: &str, dir: &TempDir) -> Command {
    for name in "bash cat chmod dirname env mkdir mktemp nproc realpath rm sed tail tee touch wc".split(' ') {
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
        assert!(format!("{out:?}").contains("needs npm"), "{out:?}");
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

#[needs(program = "bash", program = "git")]
#[test]
fn a_slow_step_is_left_out_only_if_it_passed_with_the_same_inputs() {
    let (dir, cache) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    for (action, unchanged) in [
        (r#"cp -r "$0/.ci" .; mkdir ebpf docs; touch ebpf/a.c; .ci/slow passed kernels HEAD"#, ""),
        ("git init -q; commit", ""),
        (".ci/slow passed kernels HEAD; .ci/slow passed compare HEAD", "compare kernels"),
        ("touch docs/a.png ebpf/README.md; commit", "compare kernels"),
        ("touch ebpf/untracked.c; .ci/slow passed kernels HEAD", "compare"),
        ("commit; touch docs/b.png; commit", "compare"),
        ("export SEXTANT_CI_BASE=HEAD~", "compare incidents kernels runtimes"),
        ("export SEXTANT_CI_BASE=unknown", ""),
        (".ci/slow passed kernels HEAD", "compare kernels"),
        (".ci/slow started kernels", "compare"),
        (".ci/slow passed kernels ''; .ci/slow passed kernels HEAD~2", "compare"),
        (".ci/slow passed kernels HEAD", "compare kernels"),
        ("rm ebpf/a.c", "compare"),
        ("touch Cargo.lock", ""),
    ] {
        let commit =
            "commit() { git add .; git -c user.name=test -c user.email=test@example.org commit -qm test; }";
        let mut shell = Command::new("bash");
        shell.args(["-ec", &format!("{commit}; {action}; .ci/slow unchanged")]).arg(repository());
        shell.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", cache.path());
        let printed = output(shell.current_dir(&dir), "").unwrap();
        assert_eq!(printed.trim().replace('\n', " "), unchanged, "{action}");
    }
}

#[needs(program = "bash", program = "git")]
#[test]
fn the_mirror_equals_each_clone_and_keeps_the_times_of_equal_files() {
    let dir = TempDir::new().unwrap();
    let script = r#"
        commit() { git add .; git -c user.name=test -c user.email=test@example.org commit -qm test; }
        git init -q first; cd first; cp -r "$0/.ci" .; echo ignored >.gitignore; touch same changed removed damaged; commit
        .ci/mirror ../cache
        (cd ../cache/checkout; echo x | tee damaged ignored >stray; touch -d @1000 *)
        echo new >changed; rm removed; commit
        git clone -q --depth 1 "file://$PWD" ../second; cd ../second
        .ci/mirror ../cache
        diff -r -x .git . ../cache/checkout
        find ../cache/checkout -maxdepth 1 -type f ! -newermt @1000 -printf %f"#;
    let mut shell = Command::new("bash");
    shell.args(["-ec", script]).arg(repository());
    shell.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", dir.path());
    assert_eq!(output(shell.current_dir(&dir), "").unwrap().trim(), "same");
}
