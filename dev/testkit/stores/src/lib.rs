//! Object stores on loopback, for tests and benchmarks. Each starts with an empty bucket `blocks`.

#![deny(unreachable_pub)]

mod mock;
mod servers;

pub use mock::{Fault, MockStore, Reads};
pub use servers::{AZURITE_KEY, MINIO_SECRET, Server, USER};
