#![no_main]
//! A JFR recording, and the labels of one.

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| sextant_profiles::fuzz::jfr(data));
