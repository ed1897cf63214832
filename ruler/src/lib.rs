//! The ruler role.

#![forbid(unsafe_code)]
