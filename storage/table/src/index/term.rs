//! The hashes under which a span block's pages are indexed. They are part of the stored format.

use sextant_tables::{
    attributes::{self, Value},
    spans::column::RESOURCE,
};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// A page has some thousand terms, so about one in 3,000 seems to have an absent one.
pub(super) const TERM_BITS: u32 = 24;
/// Among a billion traces, one lookup in 70 finds a wrong block too.
pub(super) const TRACE_BITS: u32 = 36;

/// Shorter words are in most pages.
const WORD_MIN: usize = 4;
/// A longer word is indexed by its start.
const WORD_MAX: usize = 64;
/// A page without words has each marker by chance, about once in 3,000 times, but not this many.
const WORD_MARKERS: u64 = 8;

/// The attribute of resources that is also indexed with the classes of its spans' durations.
const SERVICE_KEY: &str = "service.name";
/// Where the classes after the first begin. Searches mostly name such round numbers.
pub(crate) const DURATION_CLASSES_MS: [i64; 13] =
    [1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10_000];

#[inline]
pub(crate) fn duration_class(ns: i64) -> usize {
    DURATION_CLASSES_MS.partition_point(|least| least * 1_000_000 <= ns)
}

/// Something that a span may have. Columns are those of [`sextant_tables::spans::column`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Term(u64);

impl Term {
    /// A value of a text column. For the column of events, the name of an event.
    pub fn text(column: usize, text: &str) -> Self {
        Self(column as u64).and(b't', text.as_bytes())
    }

    /// A whole word in any value, in any case. A word consists of ASCII letters, digits and `_`. Returns `None` if it is too short.
    ///
    /// Only the pages that have all [`Self::word_markers`] have these terms.
    pub fn word(word: &[u8]) -> Option<Self> {
        if word.len() < WORD_MIN {
            return None;
        }
        let length = word.len().min(WORD_MAX);
        let lower = &mut [0; WORD_MAX][..length];
        lower.copy_from_slice(&word[..length]);
        lower.make_ascii_lowercase();
        Some(Self(0).and(b'w', lower))
    }

    /// The terms of a page whose words are indexed. As terms, they survive the merges of every release. They share a bucket.
    pub fn word_markers() -> impl Iterator<Item = Self> {
        (0..WORD_MARKERS).map(|number| Self(number << (u64::BITS - TERM_BITS)))
    }

    /// An attribute with any value. Those of events and links belong to these columns.
    pub fn key(column: usize, key: &str) -> Self {
        Self(column as u64).and(b'k', key.as_bytes())
    }

    /// An attribute that has this value, or an array with it. Equal numbers of either type are one term.
    pub fn attribute(column: usize, key: &str, value: Value<'_>) -> Self {
        Self::key(column, key).with_value(value)
    }

    /// Like [`Self::attribute`], on a span that lasts at least `least_ns`. Only the term of a service depends on that.
    pub fn lasting(column: usize, key: &str, value: Value<'_>, least_ns: i64) -> Self {
        let class = if (column, key) == (RESOURCE, SERVICE_KEY) { duration_class(least_ns) } else { 0 };
        Self::attribute(column, key, value).reaching(class)
    }

    /// The term on a span of this [`duration_class`] or a higher one.
    pub(crate) fn reaching(self, class: usize) -> Self {
        if class == 0 { self } else { self.and(b'd', &[class as u8]) }
    }

    fn with_value(self, value: Value<'_>) -> Self {
        match value {
            Value::String(text) => self.and(b's', text.as_bytes()),
            Value::Int(number) => self.with_value(Value::Double(number as f64)),
            // Adding zero drops the sign of a zero.
            Value::Double(number) => self.and(b'n', &(number + 0.0).to_le_bytes()),
            Value::Bool(value) => self.and(b'b', &[value.into()]),
            // SQL compares these by their text, so it needs to know where there are any.
            Value::Other(_) => self.and(b'o', &[]),
        }
    }

    fn and(self, kind: u8, bytes: &[u8]) -> Self {
        Self(xxh3_64_with_seed(bytes, self.0.rotate_left(8) ^ u64::from(kind)))
    }

    /// Visits the terms of a set of attributes.
    pub(crate) fn of_set(column: usize, set: &[u8], mut visit: impl FnMut(Self)) {
        for (key, value) in attributes::iter(set) {
            let key = Self::key(column, key);
            visit(key);
            key.with_elements(value, &mut visit);
        }
    }

    /// Visits the terms of a resource's service.
    pub(crate) fn of_service(resource: &[u8], visit: impl FnMut(Self)) {
        if let Some(value) = attributes::get(resource, SERVICE_KEY) {
            Self::key(RESOURCE, SERVICE_KEY).with_elements(value, visit);
        }
    }

    fn with_elements(self, value: Value<'_>, mut visit: impl FnMut(Self)) {
        match value.elements() {
            Some(elements) => elements.for_each(|element| visit(self.with_value(element))),
            None => visit(self.with_value(value)),
        }
    }

    pub(crate) fn stored(self) -> u64 {
        self.0 >> (u64::BITS - TERM_BITS)
    }
}

/// The 36 bits under which every index stores a trace id.
#[inline]
pub fn trace_hash(id: &[u8]) -> u64 {
    xxh3_64(id) >> (u64::BITS - TRACE_BITS)
}

/// Trace ids, hashed and sorted once for their lookup in any number of indexes.
pub struct TraceHashes(pub(super) Vec<u64>);

impl TraceHashes {
    pub fn new(ids: &[impl AsRef<[u8]>]) -> Self {
        let mut hashes = Vec::from_iter(ids.iter().map(|id| trace_hash(id.as_ref())));
        hashes.sort_unstable();
        Self(hashes)
    }
}
