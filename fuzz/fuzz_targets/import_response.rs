#![no_main]
//! A remote read response, streamed or not, and its chunks.

use libfuzzer_sys::fuzz_target;
use sextant_import::fuzz_response;

fuzz_target!(|data: &[u8]| {
    fuzz_response(data);
});
