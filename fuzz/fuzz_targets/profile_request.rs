#![no_main]
//! A request of `push.v1`, Parca or OTLP profiles.

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| sextant_profiles::fuzz::request(data));
