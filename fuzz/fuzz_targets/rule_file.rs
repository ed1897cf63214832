#![no_main]
//! A rule file.

use libfuzzer_sys::fuzz_target;
use sextant_rules::fuzz_rule_file;

fuzz_target!(|data: &[u8]| fuzz_rule_file(data));
