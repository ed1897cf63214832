//! Tests of the engine over lines in memory and in blocks.

mod answers;
mod cold_bytes;
mod columns;
mod distinct;
mod fields;
mod latency;
mod layouts;
mod lines;
mod long_text;
mod many_streams;
mod memory;
mod metadata;
mod neighbours;
mod remote;
mod scope;
mod scripts;
mod short_ranges;
