#![no_main]
//! Requests to save a dashboard.

use libfuzzer_sys::fuzz_target;
use sextant_dashboards::fuzz_upload;

fuzz_target!(|data: &[u8]| fuzz_upload(data));
