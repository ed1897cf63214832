//! Tests of each log receiver and of what the shards receive from it.

mod bad_input;
mod detected;
mod elasticsearch;
mod fields;
mod fuzz;
mod identity;
mod jsonline;
mod limits;
mod loki;
mod otlp;
// The benchmark uses it too.
#[allow(dead_code)]
pub mod push;
pub mod stored;
mod syslog;
mod truncated;
