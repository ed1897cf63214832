#![no_main]
//! A pprof file, which is also written and read again.

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| sextant_profiles::fuzz::pprof(data));
