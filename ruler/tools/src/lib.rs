//! `sextant rules`: checks, tests and backfills rule files.

#![forbid(unsafe_code)]
