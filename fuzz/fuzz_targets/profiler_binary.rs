#![no_main]
//! An ELF file of a profiled process.

use libfuzzer_sys::fuzz_target;
use sextant_ebpf_symbols::fuzz::fuzz_binary;

fuzz_target!(|data: &[u8]| drop(fuzz_binary(data)));
