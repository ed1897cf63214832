//! Tests of the ingester's public API.

mod compression;
mod crash;
mod delete;
mod fencing;
mod head;
mod lines;
mod memory;
mod old_wal;
mod partitions;
mod scans;
mod service;
mod shares;
mod support;
mod twin;
mod volume;
mod writers;
