#![no_main]
//! Selectors, times and ids of the Pyroscope API.

use libfuzzer_sys::fuzz_target;
use sextant_profile_api::fuzz::fuzz_parameters;

fuzz_target!(|data: &[u8]| fuzz_parameters(data));
