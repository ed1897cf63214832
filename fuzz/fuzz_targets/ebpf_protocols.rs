#![no_main]
//! The reads and writes of a traced connection, in any protocol.

libfuzzer_sys::fuzz_target!(|data: &[u8]| sextant_ebpf_protocols::fuzz::fuzz_connection(data));
