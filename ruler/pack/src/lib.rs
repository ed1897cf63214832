//! The built-in rules and their runbooks.

#![forbid(unsafe_code)]
