#![no_main]
//! A receiver, and a notification for it.

use libfuzzer_sys::fuzz_target;
use sextant_alert_receivers::fuzz::fuzz_receiver;

fuzz_target!(|data: &[u8]| fuzz_receiver(data));
