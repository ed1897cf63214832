#![no_main]
//! A notification template.

use libfuzzer_sys::fuzz_target;
use sextant_alert_templates::testing::fuzz_notification_template;

fuzz_target!(|data: &[u8]| fuzz_notification_template(data));
