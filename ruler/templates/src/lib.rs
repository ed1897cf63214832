//! Notification templates.

#![forbid(unsafe_code)]
