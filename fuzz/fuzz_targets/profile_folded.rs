#![no_main]
//! Folded stacks, and the parameters of `/ingest`.

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| sextant_profiles::fuzz::folded(data));
