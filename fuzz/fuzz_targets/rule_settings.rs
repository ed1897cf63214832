#![no_main]
//! The ruler's part of a `prometheus.yml`.

use libfuzzer_sys::fuzz_target;
use sextant_rule_scheduler::fuzz_prometheus_file;

fuzz_target!(|data: &[u8]| fuzz_prometheus_file(data));
