//! Which steps `.ci/run` and `.ci/release` run, in a repository where every check is a stand-in.

use std::collections::BTreeSet;

use sextant_testkit::needs;
use tempfile::TempDir;

use super::shell;

/// Each stand-in evaluates `$HOOK`, in which `$call` is its command line.
fn repository() -> TempDir {
    let dir = TempDir::new().unwrap();
    let script = r#"
        git init -q work; cd work; cp -r "$0/.ci" "$0/.cargo" .; touch Cargo.{toml,lock}; mkdir -p ../shared/conformance
        for program in .ci/{install,lint} {ui,deploy}/check docs/site/{build,test} dev/fuzz/run dev/release/{agents,scopes} \
            load-tests/{accidents,bench,healing,upgrade} lib/workspace-hack/any ~/bin/{cargo,npm,sphinx-build,kubernetes-validate} \
            ~/.cache/sextant/{venv/bin/python3,target/debug/xtask,released/old/sextant-agent}; do
            mkdir -p "${program%/*}"; printf '#!/bin/bash\ncall="$0 $*"; eval "$HOOK"\n' >"$program"; chmod +x "$program"
        done
        sed -i 's/^released=[0-9a-f]*/released=old/' .ci/release; commit; git tag old"#;
    shell(&dir, script).unwrap();
    dir
}

/// Whether the line succeeds, and the steps whose headings have this prefix.
fn run(dir: &TempDir, prefix: &str, line: &str) -> (bool, Vec<String>) {
    let printed = shell(dir, &format!("cd work; PATH=~/bin:$PATH; {line} || echo FAILED")).unwrap();
    let steps = printed.lines().filter_map(|line| line.strip_prefix(prefix)?.split_once(" ("));
    (!printed.ends_with("FAILED"), steps.map(|(step, _)| step.to_owned()).collect())
}

fn list(dir: &TempDir, line: &str) -> Vec<String> {
    shell(dir, &format!("work/.ci/{line} --list")).unwrap().lines().map(String::from).collect()
}

#[needs(program = "bash", program = "git")]
#[test]
fn ci_runs_the_listed_steps_whatever_the_clock_and_earlier_runs_say() {
    let dir = repository();
    let expected = BTreeSet::from_iter(list(&dir, "run").into_iter().chain(["passed".to_owned()]));
    for seconds in [0, 0, 86_400] {
        let (passed, steps) = run(&dir, "== ", &format!("env SECONDS={seconds} CI=true .ci/run"));
        assert_eq!((passed, &BTreeSet::from_iter(steps)), (true, &expected));
    }
    for failing in [
        "install",
        "lint",
        "cargo?build",
        "fmt",
        "site/build",
        "deploy",
        "xtask?cluster",
        "no-run",
        "releases::",
    ] {
        let (passed, steps) = run(&dir, "== ", &format!("HOOK='[[ $call != *{failing}* ]]' CI=true .ci/run"));
        assert!(!passed && !steps.contains(&"passed".to_owned()), "{failing}");
    }
    assert_eq!(run(&dir, "== ", ".ci/run lint tset"), (false, vec![]));
    let (passed, steps) = run(&dir, "== ", "HOOK='[[ $call != *site/build* ]]' .ci/run manual tidy");
    assert_eq!((passed, &*steps.join(" ")), (false, "manual tidy"));
}

#[needs(program = "bash", program = "git")]
#[test]
fn another_clone_cannot_replace_the_files_of_a_running_check() {
    let script = r#"
        git clone -q work other; (cd other; touch foreign; commit); mkfifo printed
        start_other='HOOK= ~/other/.ci/run lint >~/printed & exec <~/printed; read -r first; ls foreign || echo "$first"; cat <&0 &'
        HOOK="[[ \$0 != *lint ]] || { $start_other }" CI=true work/.ci/run lint"#;
    let printed = shell(&repository(), script).unwrap();
    assert!(
        printed.contains("waiting for another run") && printed.matches("== passed").count() == 2,
        "{printed}"
    );
}

#[needs(program = "bash", program = "git")]
#[test]
fn every_step_has_a_schedule_and_is_part_of_a_release() {
    let dir = repository();
    let defined = |script| {
        let names =
            shell(&dir, &format!(r"sed -nE 's/^(step|check)_(.*)\(\).*/\2/p' work/.ci/{script}")).unwrap();
        BTreeSet::from_iter(names.lines().filter(|name| *name != "install").map(String::from))
    };
    assert_eq!(
        BTreeSet::from_iter([list(&dir, "run"), list(&dir, "run --nightly")].concat()),
        defined("run")
    );
    assert_eq!(BTreeSet::from_iter(list(&dir, "release")), &defined("run") | &defined("release"));
}

#[needs(program = "bash", program = "git")]
#[test]
fn a_release_resumes_and_passes_only_with_all_steps_on_one_tree() {
    let dir = repository();
    // The long steps would start a cluster.
    shell(&dir, "cd work; sed -i 's/^nightly=.*/nightly=(thorough)/' .ci/run; commit").unwrap();
    let all = list(&dir, "release");
    let at = |name| all.iter().position(|step| step == name).unwrap();
    let only = |name| &all[at(name)..=at(name)];
    for (line, passes, steps) in [
        ("HOOK='[[ $call != *scopes* ]]' .ci/release", false, &all[..=at("upgrade")]),
        (
            "HOOK='[[ $call != *healing* ]] || kill -9 $PPID' .ci/release --resume",
            false,
            &all[at("upgrade")..=at("faults-small")],
        ),
        (".ci/release --resume", true, &all[at("faults-small")..]),
        // Another commit of the same files has the same tree.
        ("commit; .ci/release --resume", true, &[]),
        ("HOOK=false .ci/release fuzz", false, only("fuzz")),
        ("FUZZ_SECONDS=1 .ci/release --resume", false, only("fuzz")),
        ("HOOK='touch edit' .ci/release --resume", false, only("fuzz")),
        (".ci/release --resume", false, &[]),
        (".ci/release fuzz", true, only("fuzz")),
        ("rm edit; .ci/release --resume", true, only("fuzz")),
        ("touch edit; commit; rmdir ../shared/conformance; .ci/release --resume", false, &all),
        ("mkdir ../shared/conformance; .ci/release --resume", true, only("suites")),
        (".ci/release", true, &all),
    ] {
        let line = format!("export CARGO_TARGET_DIR=~/.cache/sextant/target TMPDIR=~; {line}");
        assert_eq!(run(&dir, "== release: ", &line), (passes, steps.to_vec()), "{line}");
    }
}
