#![no_main]
//! An edit of a tenant's manifest.

use libfuzzer_sys::fuzz_target;
use sextant_storage::fuzz;

fuzz_target!(|data: &[u8]| {
    let _ = fuzz::manifest_edit(data);
});
