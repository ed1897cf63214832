#![no_main]
//! An `alertmanager.yml`.

use libfuzzer_sys::fuzz_target;
use sextant_alert_routing::fuzz::fuzz_config;

fuzz_target!(|data: &[u8]| fuzz_config(data));
