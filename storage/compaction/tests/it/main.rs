//! Integration tests against memory, a local directory, MinIO and Azurite.

mod bad_input;
mod batches;
mod caching;
mod cloud;
mod damage;
mod deletions;
mod kills;
mod log_bounds;
mod log_uploads;
mod logs;
mod long_windows;
mod manifest_edits;
mod manifests;
mod merge_memory;
mod merging;
mod other_engines;
mod parts;
mod read_memory;
mod retention;
mod rollups;
mod round_trip;
mod small_reads;
mod spans;
mod store_faults;
mod support;
mod wrong_clocks;
