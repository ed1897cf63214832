//! Corrupt records. `sextant/tests/it/parca.py` has encoded the seeds, and checks what valid ones store.

use std::cell::Cell;

use sextant_parca::{decode, fuzz_records, request_stacks};
use sextant_profiles::{Error, Limits};
use sextant_testkit::{Mutator, cases, repository};

fn seed(name: &str) -> Vec<u8> {
    std::fs::read(repository().join("dev/fuzz/seeds/profile_parca").join(name)).unwrap()
}

#[test]
fn compression_changes_no_profile() {
    let [plain, lz4, zstd] =
        ["v2", "v2_lz4", "v2_zstd"].map(|name| decode(&seed(name), &[], &Limits::new(1 << 20)).unwrap());
    assert!(!plain.is_empty() && plain == lz4 && plain == zstd);
}

#[test]
fn a_run_of_two_billion_rows_stops_at_the_budget() {
    let used = Cell::new(0);
    let reserve = |bytes: usize| used.replace(used.get() + bytes) < 1 << 20;
    let result = request_stacks(&seed("long_run"), &Limits::reserving(1 << 20, &reserve));
    assert!(matches!(result, Err(Error::TooLarge(_))), "{result:?}");
}

#[test]
fn corrupt_records_cause_no_panic() {
    let mut random = Mutator::new(1, &[]);
    for valid in ["v1", "v2", "v2_lz4", "v2_zstd"].map(seed) {
        // An insertion would shift every offset, and fail at the first check.
        for _ in 0..cases(150, 5000) {
            let mut bytes = valid.clone();
            for _ in 0..=random.below(3) {
                bytes[random.below(valid.len())] = [0, 1, 2, 0x7f, 0x80, 0xff][random.below(6)];
            }
            fuzz_records(&bytes);
        }
    }
}
