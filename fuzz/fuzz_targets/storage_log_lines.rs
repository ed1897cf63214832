#![no_main]
//! Log lines, split into templates and values.

use libfuzzer_sys::fuzz_target;
use sextant_storage::fuzz;

fuzz_target!(|data: &[u8]| {
    let _ = fuzz::log_lines(data);
});
