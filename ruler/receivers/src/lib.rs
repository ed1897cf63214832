//! Delivers notifications.

#![forbid(unsafe_code)]
