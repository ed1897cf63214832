#![no_main]
//! A unit test of rules.

use libfuzzer_sys::fuzz_target;
use sextant_rule_tools::fuzz_rule_test;

fuzz_target!(|data: &[u8]| fuzz_rule_test(data));
