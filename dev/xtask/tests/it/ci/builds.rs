//! The compiler's wrappers, on a small workspace with our scripts.

use sextant_testkit::needs;
use tempfile::TempDir;

use super::shell;

/// A repository `work`, whose optimised package has a dependency outside it.
fn workspace() -> TempDir {
    let dir = TempDir::new().unwrap();
    let script = r#"
        cargo new -q --lib --vcs none library; cargo new -q work; cd work
        cp -r "$0/.ci" "$0/.cargo" .; echo '#!/bin/sh' >.ci/install
        printf 'library.path = "%s"\n[profile.dev]\nopt-level = 2\n' ~/library >>Cargo.toml
        mkdir tests examples; touch src/lib.rs tests/it.rs; cp src/main.rs examples/one.rs
        cargo generate-lockfile -q --offline; commit"#;
    shell(&dir, script).unwrap();
    dir
}

#[needs(program = "bash", program = "git", program = "clippy-driver")]
#[test]
fn a_planted_warning_fails_ci_in_every_kind_of_target_and_on_every_run() {
    let dir = workspace();
    let check = || shell(&dir, "CI=true work/.ci/run clippy");
    assert!(check().unwrap().contains("== passed"));
    for (file, attribute) in [
        ("src/lib.rs", ""),
        ("src/lib.rs", "#[cfg(test)]"),
        ("src/main.rs", ""),
        ("tests/it.rs", ""),
        ("examples/one.rs", ""),
    ] {
        // A build without Clippy in the same directory must not make it look checked.
        let plant = format!(
            "cd work; echo '{attribute} fn _planted() -> u8 {{ return 1; }}' >>{file}; commit
             CARGO_INCREMENTAL=0 CARGO_TARGET_DIR=~/.cache/sextant/target cargo test -q --no-run"
        );
        shell(&dir, &plant).unwrap();
        for _ in 0..2 {
            assert!(check().unwrap_err().contains("needless_return"), "{file}");
        }
        shell(&dir, "git -C work reset -q --hard HEAD~").unwrap();
    }
    check().unwrap();
    shell(&dir, "cd work; sed -i 's/-D warnings/& -D clippy::print_stdout/' .ci/rustc; commit").unwrap();
    assert!(check().unwrap_err().contains("print_stdout"));
}

#[needs(program = "bash", program = "git", program = "clippy-driver")]
#[test]
fn checkouts_share_dependencies_and_never_take_an_edit_as_fresh() {
    // Each edit is older than the other checkout's build.
    let script = r#"
        export CARGO_INCREMENTAL=0 CARGO_TARGET_DIR=~/target
        edit() { echo "fn main() { println!(\"$1\") }" >src/main.rs; }
        ci() { CI=true ~/clone/.ci/run binaries >&2; ~/target/debug/work; }
        git clone -q work clone
        for round in 1 2; do
            cd ~/work; edit "work$round"
            cd ~/clone; edit "clone$round"; commit
            ci; cargo run -q
            cd ~/work; cargo run -q; ci
        done
        find ~/target -name "liblibrary-*.rlib" | wc -l"#;
    let printed = shell(&workspace(), script).unwrap().replace('\n', " ");
    assert_eq!(printed, "clone1 clone1 work1 clone1 clone2 clone2 work2 clone2 1");
}

#[needs(program = "bash", program = "git")]
#[test]
fn only_test_binaries_of_the_dev_profile_lose_their_optimisation() {
    let script = r#"
        printf '#!/bin/sh\necho "$*" >>~/calls\nexec rustc "$@"\n' >spy; chmod +x spy; cd work
        for profile in dev release; do RUSTC=~/spy cargo test -q --no-run --profile $profile; done
        grep opt-level ~/calls"#;
    let calls = shell(&workspace(), script).unwrap();
    assert!(calls.contains("opt-level=0") && calls.contains("/release/build"));
    for call in calls.lines() {
        let is_dev_test = call.contains(" --test ") && call.contains("/debug/build");
        assert_eq!(call.ends_with("opt-level=0"), is_dev_test, "{call}");
    }
}
