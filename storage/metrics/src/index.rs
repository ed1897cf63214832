//! The sidecar: label name → value → series.
//!
//! ```text
//! postings     series lists one after the other, equal ones stored once
//! per label    value section: u32 offset of each group of 16 values (from the first group), then the groups;
//!              in a group each value shares a prefix with the one before it:
//!              varint shared, varint rest length, rest, list
//! footer       varint series, varint labels, per label: varint name length, name, varint values,
//!              u64 section offset, varint section length, varint group count, list of all series that have the label
//! trailer      u64 footer offset, u32 footer length, u32 crc32c of the footer, u32 version, "SXIX"
//!
//! list         varint n; n = 1: varint series;  else varint offset in postings, varint length
//! a posting    byte kind; 0: varint first, varint differences − 1;  1: roaring bitmap in its portable format
//! ```
//! A single-value lookup reads the footer, the label's section and one posting list, and parses one group of the
//! section.

use sextant_model::varint::{get as take_varint, put as put_varint};

mod read;
mod write;

pub use read::{IndexFooter, LabelEntry, Section, decode_posting, posting_intersects, walk};
pub use write::write_index;

/// Values per group. A lookup parses one group.
pub const GROUP_VALUES: usize = 16;

/// Size of the trailer in bytes.
pub const TRAILER_BYTES: usize = 24;
const MAGIC: &[u8; 4] = b"SXIX";
const VERSION: u32 = 1;

/// Locates the series that have a label value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListRef {
    /// A single series, stored inline.
    One(u32),
    /// Offset and length of a posting list.
    At(u64, u32),
}
