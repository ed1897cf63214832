//! Tests of the whole crate over memory, a local folder and, where it is installed, an S3 server.

mod bad_input;
mod caching;
mod damage;
mod deletions;
mod kills;
mod log_bounds;
mod logs;
mod manifests;
mod merging;
mod other_engines;
#[path = "../../../sextant/tests/it/ports.rs"]
mod ports;
mod round_trip;
mod s3;
mod support;
