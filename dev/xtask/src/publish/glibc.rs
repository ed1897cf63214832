//! Keeps a newer build machine from silently raising the glibc that users need.

use std::{path::Path, process::Command};

use anyhow::{Result, ensure};

use super::output;

/// The version that deploy/README.md promises.
pub const OLDEST: &str = "2.35";

/// Reads the binary without running it, so its architecture does not matter.
pub fn check(binary: &Path) -> Result<()> {
    check_versions(&output(Command::new("readelf").args(["--version-info", "--wide"]).arg(binary))?)
}

fn check_versions(listing: &str) -> Result<()> {
    for needed in listing.split_whitespace().filter_map(|word| word.strip_prefix("GLIBC_")) {
        // A name instead of a number, such as ABI_DT_RELR, marks a feature of a recent loader.
        ensure!(
            numbers(needed).is_some() && numbers(needed) <= numbers(OLDEST),
            "it needs GLIBC_{needed}, but a release must run on glibc {OLDEST}; see docs/internals/releasing.md"
        );
    }
    Ok(())
}

fn numbers(version: &str) -> Option<Vec<u32>> {
    version.split('.').map(|part| part.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_compare_as_numbers() {
        for (version, allowed) in
            [("2.2.5", true), ("2.9", true), (OLDEST, true), ("2.100", false), ("ABI_DT_RELR", false)]
        {
            assert_eq!(
                check_versions(&format!("Name: GLIBC_{version}  Flags: none")).is_ok(),
                allowed,
                "{version}"
            );
        }
    }

    #[test]
    fn the_manual_states_the_version() {
        let page = std::fs::read_to_string(sextant_testkit::repository().join("deploy/README.md")).unwrap();
        assert!(page.contains(&format!("glibc {OLDEST} or newer")));
    }
}
