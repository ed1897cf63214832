//! Decodes the Arrow records that Parca's agent writes.
//!
//! The schemas are those of `reporter/arrow.go` and `reporter/arrow_v2.go` in <https://github.com/parca-dev/parca-agent>. A record has
//! a row for each sample. In version 2, a row holds its stack. In version 1 it holds an id, and the server asks for the stacks.

#![forbid(unsafe_code)]
#![deny(unreachable_pub)]

mod column;
mod ipc;
mod samples;
mod stacks;

use sextant_profiles::{Error, Limits};

pub use self::{samples::decode, stacks::request_stacks};

type Result<T> = std::result::Result<T, Error>;

/// Reads the bytes as a stream of samples, which a stream of stacks may follow.
#[doc(hidden)]
pub fn fuzz_records(data: &[u8]) {
    const END_OF_STREAM: [u8; 8] = [0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0];
    const BYTES_MAX: usize = 1 << 20;
    let end = data.windows(END_OF_STREAM.len()).position(|bytes| bytes == END_OF_STREAM);
    let (samples, stacks) = data.split_at(end.map_or(data.len(), |at| at + END_OF_STREAM.len()));
    let used = std::cell::Cell::new(0);
    let reserve = |bytes: usize| used.replace(used.get() + bytes) + bytes < 16 * BYTES_MAX;
    let limits = Limits::reserving(BYTES_MAX, &reserve);
    _ = request_stacks(samples, &limits);
    for profile in decode(samples, stacks, &limits).unwrap_or_default() {
        for sample in &profile.samples {
            assert_eq!(sample.values.len(), profile.sample_types.len());
            assert!(sample.stack.iter().all(|frame| (*frame as usize) < profile.frames.len()));
        }
    }
}
