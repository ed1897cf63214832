#![no_main]
//! The rows of a rollup's table of runs.

use libfuzzer_sys::fuzz_target;
use sextant_storage::fuzz;

fuzz_target!(|data: &[u8]| {
    let _ = fuzz::rollup_runs(data);
});
