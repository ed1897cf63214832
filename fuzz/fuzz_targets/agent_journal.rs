#![no_main]
//! A journal file.

use libfuzzer_sys::fuzz_target;
use sextant_agent_logs::fuzz_journal;

fuzz_target!(|data: &[u8]| fuzz_journal(data));
