//! Label sets, represented by a single canonical byte encoding.
//!
//! Labels are sorted by name. Each is encoded as the varint length of the name, the name, the varint length of the
//! value, and the value. Names are unique and values are non-empty. Equal sets have equal bytes, so equality is a byte
//! comparison.

use std::{cmp::Ordering, fmt};

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use crate::varint::{self, string_at};

/// The label that holds the metric name.
pub const METRIC_NAME: &str = "__name__";

/// 128-bit hash (XXH3) of the canonical label bytes: a series' identity within a tenant.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct SeriesId(pub u128);

/// An immutable canonical label set that is cheap to clone. Its bytes may be a slice of a larger buffer, which stays
/// allocated as long as any set refers to it.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Labels(Bytes);

/// An invalid label set.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LabelError {
    /// Two labels have the same name.
    #[error("duplicate label name {0:?}")]
    Duplicate(String),
    /// A label's name is empty.
    #[error("empty label name (value {0:?})")]
    EmptyName(String),
    /// The bytes are truncated, not UTF-8, unsorted, or contain an empty value.
    #[error("malformed label bytes: {0}")]
    Malformed(&'static str),
}

impl Labels {
    /// The empty set.
    pub fn empty() -> Self {
        Self(Bytes::new())
    }

    /// Creates a set from pairs. Labels with an empty value are dropped, as in Prometheus. Duplicate or empty names are
    /// an error.
    pub fn from_pairs<N: AsRef<str>, V: AsRef<str>>(
        pairs: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Self, LabelError> {
        let mut builder = LabelsBuilder::default();
        let mut seen: Vec<(String, String)> =
            pairs.into_iter().map(|(n, v)| (n.as_ref().to_owned(), v.as_ref().to_owned())).collect();
        seen.sort();
        for pair in seen.windows(2) {
            if pair[0].0 == pair[1].0 {
                return Err(LabelError::Duplicate(pair[0].0.clone()));
            }
        }
        for (name, value) in seen {
            if name.is_empty() {
                return Err(LabelError::EmptyName(value));
            }
            builder.set(&name, &value);
        }
        Ok(builder.build())
    }

    /// Creates a set from bytes in the canonical encoding, after validating them.
    pub fn from_canonical_bytes(bytes: &[u8]) -> Result<Self, LabelError> {
        check(bytes)?;
        Ok(Self(Bytes::copy_from_slice(bytes)))
    }

    /// Like [`Self::from_canonical_bytes`], without copying.
    pub fn from_canonical(bytes: Bytes) -> Result<Self, LabelError> {
        check(&bytes)?;
        Ok(Self(bytes))
    }

    /// Creates a set from bytes that this crate encoded (head arenas, cached blocks), without validating them.
    /// Non-canonical bytes cause wrong results, but never undefined behaviour.
    pub fn from_trusted_bytes(bytes: &[u8]) -> Self {
        Self(Bytes::copy_from_slice(bytes))
    }

    /// Like [`Self::from_trusted_bytes`], without copying.
    pub fn from_trusted(bytes: Bytes) -> Self {
        Self(bytes)
    }

    /// The canonical encoding.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The series' identity within its tenant.
    pub fn series_id(&self) -> SeriesId {
        SeriesId(xxh3_128(&self.0))
    }

    /// Iterates over the labels in name order.
    pub fn iter(&self) -> LabelIter<'_> {
        LabelIter(&self.0)
    }

    /// Like [`Self::iter`], but skips the check for UTF-8, which takes most of its time.
    #[inline]
    pub fn iter_bytes(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let (bytes, mut at) = (&self.0[..], 0);
        std::iter::from_fn(move || {
            (at < bytes.len()).then(|| {
                let name = string_at(bytes, at);
                let value = string_at(bytes, name.end);
                at = value.end;
                (&bytes[name], &bytes[value])
            })
        })
    }

    /// Returns the value of a label, or `None` if it is absent.
    pub fn get(&self, name: &str) -> Option<&str> {
        std::str::from_utf8(self.iter_bytes().find(|(n, _)| *n == name.as_bytes())?.1).ok()
    }

    /// The value of `__name__`, or `""`.
    pub fn metric_name(&self) -> &str {
        self.get(METRIC_NAME).unwrap_or("")
    }

    /// Returns the number of labels.
    pub fn len(&self) -> usize {
        self.iter_bytes().count()
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The labels whose name `keep` accepts.
    pub fn filter(&self, mut keep: impl FnMut(&str) -> bool) -> Self {
        let mut out = Vec::with_capacity(self.0.len());
        for (n, v) in self.iter_bytes() {
            if std::str::from_utf8(n).is_ok_and(&mut keep) {
                put(&mut out, n, v);
            }
        }
        Self(out.into())
    }

    /// A builder that starts from this set.
    pub fn to_builder(&self) -> LabelsBuilder {
        LabelsBuilder { pairs: self.iter().map(|(n, v)| (n.to_owned(), v.to_owned())).collect() }
    }
}

/// Validates the canonical encoding.
fn check(bytes: &[u8]) -> Result<(), LabelError> {
    if is_canonical_ascii(bytes) { Ok(()) } else { check_each(bytes) }
}

/// A fast test that most valid sets pass. In ASCII, every length takes one byte and every string is UTF-8.
fn is_canonical_ascii(mut rest: &[u8]) -> bool {
    fn short<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
        let len = varint::byte(rest)?;
        rest.split_off(..usize::from(len))
    }
    if !rest.is_ascii() {
        return false;
    }
    let mut last: &[u8] = &[];
    while !rest.is_empty() {
        match (short(&mut rest), short(&mut rest)) {
            (Some(name), Some([_, ..])) if last < name => last = name,
            _ => return false,
        }
    }
    true
}

fn check_each(bytes: &[u8]) -> Result<(), LabelError> {
    let mut rest = bytes;
    let mut last: Option<&str> = None;
    while !rest.is_empty() {
        let name = take(&mut rest)?;
        let value = take(&mut rest)?;
        if name.is_empty() {
            return Err(LabelError::EmptyName(value.to_owned()));
        }
        if value.is_empty() {
            return Err(LabelError::Malformed("empty value"));
        }
        match last.map(|l| l.cmp(name)) {
            Some(Ordering::Equal) => return Err(LabelError::Duplicate(name.to_owned())),
            Some(Ordering::Greater) => return Err(LabelError::Malformed("names out of order")),
            _ => last = Some(name),
        }
    }
    Ok(())
}

impl Ord for Labels {
    /// Prometheus' order: pair by pair, name then value; a prefix comes first.
    fn cmp(&self, other: &Self) -> Ordering {
        compare_labels(&self.0, &other.0)
    }
}

/// Compares two label sets in the canonical encoding, in the order of [`Labels`].
pub fn compare_labels(a: &[u8], b: &[u8]) -> Ordering {
    // Neighbors share most of their bytes, so find the first difference and then the string that holds it.
    let words = a.as_chunks::<8>().0.iter().zip(b.as_chunks::<8>().0);
    let mut same = 8 * words.take_while(|(a, b)| a == b).count();
    same += a[same..].iter().zip(&b[same..]).take_while(|(a, b)| a == b).count();
    if same == a.len().min(b.len()) {
        return a.len().cmp(&b.len());
    }
    let mut at = 0;
    loop {
        let text = string_at(a, at);
        if text.end > same {
            return a[text].cmp(&b[string_at(b, at)]);
        }
        at = text.end;
    }
}

impl PartialOrd for Labels {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Default for Labels {
    fn default() -> Self {
        Self::empty()
    }
}

/// The display adapter returned by [`Labels::pairs`].
struct Pairs<'a>(&'a Labels);

impl fmt::Display for Pairs<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (i, (n, v)) in self.0.iter().enumerate() {
            let comma = if i > 0 { ", " } else { "" };
            if crate::matcher::is_valid_label_name(n) {
                write!(f, "{comma}{n}={v:?}")?
            } else {
                write!(f, "{comma}{n:?}={v:?}")?
            }
        }
        f.write_str("}")
    }
}

impl Labels {
    /// Formats the set as in Prometheus' error messages: `{__name__="name", a="b"}`.
    pub fn pairs(&self) -> impl fmt::Display {
        Pairs(self)
    }
}

impl fmt::Display for Labels {
    /// Prometheus' text format, `name{a="b"}`. Names that are not legacy names are quoted.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.metric_name();
        let quoted_name = !name.is_empty() && !crate::matcher::is_valid_legacy_metric_name(name);
        if !quoted_name {
            f.write_str(name)?;
        }
        if !quoted_name && !name.is_empty() && self.len() == 1 {
            return Ok(());
        }
        f.write_str("{")?;
        let mut first = true;
        if quoted_name {
            write!(f, "{name:?}")?;
            first = false;
        }
        for (n, v) in self.iter().filter(|(n, _)| *n != METRIC_NAME) {
            if !first {
                f.write_str(", ")?;
            }
            first = false;
            if crate::matcher::is_valid_label_name(n) {
                write!(f, "{n}={v:?}")?
            } else {
                write!(f, "{n:?}={v:?}")?
            }
        }
        f.write_str("}")
    }
}

impl fmt::Debug for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl<'a> IntoIterator for &'a Labels {
    type Item = (&'a str, &'a str);
    type IntoIter = LabelIter<'a>;

    fn into_iter(self) -> LabelIter<'a> {
        self.iter()
    }
}

/// Iterates over canonical label bytes.
#[derive(Clone)]
pub struct LabelIter<'a>(&'a [u8]);

impl<'a> LabelIter<'a> {
    /// Iterates over trusted bytes in the canonical encoding. Stops early at malformed input.
    pub fn over(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }
}

impl<'a> Iterator for LabelIter<'a> {
    type Item = (&'a str, &'a str);

    fn next(&mut self) -> Option<Self::Item> {
        if self.0.is_empty() {
            return None;
        }
        let name = take(&mut self.0).ok()?;
        let value = take(&mut self.0).ok()?;
        Some((name, value))
    }
}

/// Builds a label set; setting an empty value removes the label.
#[derive(Default, Clone, Debug)]
pub struct LabelsBuilder {
    /// Sorted by name, unique, no empty value.
    pairs: Vec<(String, String)>,
}

impl LabelsBuilder {
    /// Sets a label, replacing any with the same name. An empty value removes it.
    pub fn set(&mut self, name: &str, value: &str) -> &mut Self {
        match self.pairs.binary_search_by(|(n, _)| n.as_str().cmp(name)) {
            Ok(i) if value.is_empty() => drop(self.pairs.remove(i)),
            Ok(i) => value.clone_into(&mut self.pairs[i].1),
            Err(_) if value.is_empty() => {}
            Err(i) => self.pairs.insert(i, (name.to_owned(), value.to_owned())),
        }
        self
    }

    /// Removes a label.
    pub fn remove(&mut self, name: &str) -> &mut Self {
        self.set(name, "")
    }

    /// The value set for a name.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.pairs.binary_search_by(|(n, _)| n.as_str().cmp(name)).ok().map(|i| self.pairs[i].1.as_str())
    }

    /// Iterates over the labels in name order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.pairs.iter().map(|(n, v)| (n.as_str(), v.as_str()))
    }

    /// Builds the canonical set.
    pub fn build(&self) -> Labels {
        // `Bytes` allocates again for a vector with spare room.
        let size = |text: &String| text.len() + 1 + (text.len() | 1).ilog2() as usize / 7;
        let mut out = Vec::with_capacity(self.pairs.iter().map(|(n, v)| size(n) + size(v)).sum());
        for (n, v) in &self.pairs {
            put(&mut out, n, v);
        }
        Labels(out.into())
    }
}

/// Appends one label in the canonical encoding; the caller keeps names in order and unique and values non-empty.
pub(crate) fn put(out: &mut Vec<u8>, name: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
    for text in [name.as_ref(), value.as_ref()] {
        varint::put(out, text.len() as u64);
        out.extend_from_slice(text);
    }
}

#[inline(always)]
fn take<'a>(rest: &mut &'a [u8]) -> Result<&'a str, LabelError> {
    let (n, len) = match varint::decode(rest) {
        Ok((n, len @ ..=5)) => (n as usize, len),
        Err(_) if rest.len() <= 5 => return Err(LabelError::Malformed("truncated length")),
        _ => return Err(LabelError::Malformed("length too large")),
    };
    if len > 1 && rest[len - 1] == 0 {
        // Reject non-minimal varints: a set with two encodings would be two series.
        return Err(LabelError::Malformed("non-minimal length encoding"));
    }
    *rest = &rest[len..];
    if n > rest.len() {
        return Err(LabelError::Malformed("truncated string"));
    }
    let (text, tail) = rest.split_at(n);
    *rest = tail;
    std::str::from_utf8(text).map_err(|_| LabelError::Malformed("text is not UTF-8"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_are_not_canonical_are_refused() {
        let table: [(&[u8], &str); 9] = [
            (b"\x01", "truncated string"),
            (b"\x01a", "truncated length"),
            (b"\x01a\x02b", "truncated string"),
            (b"\x80\x80\x80\x80\x80\x01", "length too large"),
            (b"\x81\x00a\x01b", "non-minimal length encoding"),
            (b"\x01a\x81\x80\x00b", "non-minimal length encoding"),
            (b"\x01a\x00", "empty value"),
            (b"\x01b\x01x\x01a\x01x", "names out of order"),
            (b"\x01a\x01\xff", "text is not UTF-8"),
        ];
        for (bytes, reason) in table {
            let e = Labels::from_canonical_bytes(bytes).unwrap_err();
            assert!(matches!(e, LabelError::Malformed(r) if r == reason), "{bytes:?}: {e}");
        }
        let e = Labels::from_canonical_bytes(b"\x01a\x01x\x01a\x01y").unwrap_err();
        assert!(matches!(e, LabelError::Duplicate(_)), "{e}");
        let e = Labels::from_canonical_bytes(b"\x00\x01x").unwrap_err();
        assert!(matches!(e, LabelError::EmptyName(_)), "{e}");
    }

    #[test]
    fn the_fast_test_accepts_exactly_the_valid_ascii_sets() {
        const BYTES: [u8; 4] = [0, 1, 2, 0x81];
        let mut accepted = 0;
        for len in 0..=8 {
            for number in 0..BYTES.len().pow(len) {
                let bytes = Vec::from_iter((0..len).map(|i| BYTES[number >> (2 * i) & 3]));
                let expected = bytes.is_ascii() && check_each(&bytes).is_ok();
                assert_eq!(is_canonical_ascii(&bytes), expected, "{bytes:?}");
                accepted += usize::from(expected);
            }
        }
        assert!(accepted > 100, "{accepted}");
    }

    #[test]
    fn order_of_pairs_does_not_matter_and_empty_values_go() {
        let a = Labels::from_pairs([("b", "2"), ("__name__", "m"), ("a", "1"), ("z", "")]).unwrap();
        let b = Labels::from_pairs([("a", "1"), ("b", "2"), ("__name__", "m")]).unwrap();
        assert_eq!(a, b);
        assert_eq!(a.series_id(), b.series_id());
        assert_eq!(a.to_string(), r#"m{a="1", b="2"}"#);
        assert_eq!(Labels::from_canonical_bytes(a.as_bytes()).unwrap(), a);
        assert_eq!(a.filter(|n| n != "a").to_string(), r#"m{b="2"}"#);
    }

    #[test]
    fn bad_sets_are_refused() {
        assert!(matches!(Labels::from_pairs([("a", "1"), ("a", "2")]), Err(LabelError::Duplicate(_))));
        assert!(matches!(Labels::from_pairs([("", "1")]), Err(LabelError::EmptyName(_))));
        for bad in [
            &b"\x01"[..],
            b"\x01a\x05b",
            b"\x01b\x01x\x01a\x01x",
            b"\x01a\x00",
            b"\x01a\x01\xff",
            b"\xff\xff\xff\xff\xff\xff",
        ] {
            assert!(Labels::from_canonical_bytes(bad).is_err(), "{bad:?}");
        }
    }
}
