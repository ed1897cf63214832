#![no_main]
//! The Alertmanager's matchers.

use libfuzzer_sys::fuzz_target;
use sextant_alert_routing::fuzz::fuzz_matchers;

fuzz_target!(|data: &[u8]| fuzz_matchers(data));
