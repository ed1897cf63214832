#![no_main]
//! Requests to the Alertmanager's API.

use libfuzzer_sys::fuzz_target;
use sextant_alertmanager::fuzz::fuzz_bodies;

fuzz_target!(|data: &[u8]| fuzz_bodies(data));
