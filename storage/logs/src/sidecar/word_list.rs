//! The list of the words in string columns.
//!
//! ```text
//! u8 completeness | varint length of the decoded list (the words, each with a newline before and after) |
//! zstd-compressed, per word: u8 prefix length shared with the previous word, remaining bytes, newline
//! completeness: 0 partial, 3 complete, 4 complete with `0` for each run of digits; 1, 2: as 3, 4 without ID classes
//! ```

use std::sync::OnceLock;

use bytes::Bytes;
use sextant_model::varint;

/// How complete a word list is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum WordList {
    /// Only some words.
    #[default]
    Some = 0,
    /// All words, with IDs replaced by their class.
    All = 3,
    /// All words, with `0` in place of each run of digits.
    Shapes = 4,
}

/// The words in string columns, for substring search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Words {
    /// Whether the list is complete.
    pub list: WordList,
    /// The words, each with a newline before and after.
    pub text: Vec<u8>,
}

/// A word list that is decoded when a search first needs it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PackedWords {
    list: WordList,
    packed: Bytes,
    length: usize,
    words: OnceLock<Words>,
}

impl Words {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![self.list as u8];
        varint::put(&mut out, self.text.len() as u64);
        out.extend_from_slice(&pack_words(&self.text));
        out
    }
}

impl PackedWords {
    /// Returns `None` if the header is invalid.
    pub(super) fn decode(section: &Bytes) -> Option<Self> {
        let mut r = &section[..];
        let list = match varint::byte(&mut r)? {
            1 | 3 => WordList::All,
            2 | 4 => WordList::Shapes,
            _ => WordList::Some,
        };
        let length =
            usize::try_from(varint::get(&mut r)?).ok().filter(|length| *length <= WORDS_BYTES_MAX)?;
        Some(Self { list, packed: section.slice_ref(r), length, words: OnceLock::new() })
    }

    /// A list that cannot be decoded rules nothing out.
    pub fn get(&self) -> &Words {
        self.words.get_or_init(|| {
            let text = unpack_words(&self.packed, self.length);
            text.map_or_else(Words::default, |text| Words { list: self.list, text })
        })
    }

    /// Bytes once it is decoded.
    pub fn memory(&self) -> usize {
        self.packed.len() + self.length
    }
}

/// Upper bound on the size of a word list. See `WORDS_MAX`, which limits it when words are collected.
const WORDS_BYTES_MAX: usize = 16 << 20;
const WORDS_LEVEL: i32 = 3;

fn pack_words(text: &[u8]) -> Vec<u8> {
    let (mut out, mut last): (Vec<u8>, &[u8]) = (Vec::with_capacity(text.len()), b"");
    for word in text.split(|&b| b == b'\n').filter(|w| !w.is_empty()) {
        let common = word.iter().zip(last).take(255).take_while(|(a, b)| a == b).count();
        out.push(common as u8);
        out.extend_from_slice(&word[common..]);
        out.push(b'\n');
        last = word;
    }
    // Can only fail for lack of memory.
    zstd::bulk::compress(&out, WORDS_LEVEL).unwrap_or_default()
}

fn unpack_words(packed: &[u8], length: usize) -> Option<Vec<u8>> {
    let packed = zstd::bulk::decompress(packed, 2 * length + 1).ok()?;
    let mut text = Vec::with_capacity(length);
    text.push(b'\n');
    let (mut rest, mut last) = (&packed[..], 1);
    while let Some((&common, behind)) = rest.split_first() {
        let end = behind.iter().position(|&b| b == b'\n')?;
        let start = text.len();
        let common = last..last + usize::from(common);
        if common.end > start || start + common.len() + end > length {
            return None;
        }
        text.extend_from_within(common);
        text.extend_from_slice(&behind[..=end]);
        (rest, last) = (&behind[end + 1..], start);
    }
    (text.len() == length).then_some(text)
}
