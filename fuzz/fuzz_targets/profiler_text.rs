#![no_main]
//! A perf map, a file of `/proc`, or a mangled name.

use libfuzzer_sys::fuzz_target;
use sextant_ebpf_symbols::fuzz::fuzz_text;

fuzz_target!(|data: &[u8]| fuzz_text(data));
