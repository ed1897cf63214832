//! Stores rule groups, runs them, and serves their APIs.

#![forbid(unsafe_code)]
