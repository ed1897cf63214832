//! Finds the covered rows of a row group that contain search strings.

use std::cmp::Reverse;

use futures::future::try_join_all;
use roaring::RoaringBitmap;
use sextant_storage::{ReadStats, Result};

use super::{
    ANYWHERE, CLASSES, COVERED, PART_ROWS, PLACES, UNLISTED, WordIndex,
    lists::Reader,
    place_of,
    terms::{Class, LONG_ID, Term, each_key, each_term},
};
use crate::{
    LogBlockReader, LogSearch,
    masks::Masks,
    search::TextFinder,
    tokens::{address_middles, of_word},
};

/// A string is looked up by this many of its keys, and as many of its escapes and words.
const TERMS_MAX: usize = 4;

/// The covered rows of a row group, and those of them that satisfy a search.
#[derive(Debug)]
pub(crate) struct CoveredRows {
    pub all: RoaringBitmap,
    /// The rows that do.
    pub sure: RoaringBitmap,
    /// These and the rows whose text must be checked.
    pub possible: RoaringBitmap,
}

impl CoveredRows {
    /// For a row group whose index is not consulted.
    pub fn unknown(rows: u32) -> Self {
        let all = first_rows(rows);
        Self { possible: all.clone(), sure: RoaringBitmap::new(), all }
    }
}

fn first_rows(count: u32) -> RoaringBitmap {
    let mut rows = RoaringBitmap::new();
    rows.insert_range(..count);
    rows
}

/// What the index can tell about one string.
pub(crate) struct WordQuery {
    /// The most selective first.
    keys: Vec<Key>,
    escapes: Vec<Class>,
    /// Searches of the vocabulary, the longest first.
    words: Vec<TextFinder>,
    /// Whether the string is just a word, so that every line with a matching word contains it.
    is_word: bool,
}

struct Key {
    hash: u32,
    /// The class of its id, with the length of a long one if it cannot be a part of another.
    class: Class,
}

impl WordQuery {
    pub fn new(text: &str, ignores_case: bool) -> Self {
        let (bytes, mut words, mut escapes) = (text.as_bytes(), Vec::new(), Vec::new());
        let mut keys = Vec::from_iter(
            address_middles(bytes).map(|it| (it.len(), Key { hash: of_word(it), class: Class::ADDRESS })),
        );
        each_term(bytes, &mut Masks::default(), |term| match term {
            Term::Word(at) => words.push(at),
            Term::Escape(class) => escapes.extend((escapes.len() < TERMS_MAX).then_some(class)),
            Term::Id(at, mut class) => {
                let length = at.len().min(LONG_ID);
                if at.start > 0 && at.end < bytes.len() {
                    class.length = LONG_ID as u8;
                }
                each_key(&bytes[at], |hash| keys.push((length, Key { hash, class })));
            }
        });
        // Ids that are numbered in sequence differ at their ends.
        keys.reverse();
        keys.sort_by_key(|(length, key)| Reverse((key.class.length, *length)));
        let keys = keys.into_iter().take(TERMS_MAX).map(|(_, key)| key).collect();
        words.sort_by_key(|at| Reverse(at.len()));
        let is_word = words.first() == Some(&(0..text.len()));
        let border = |is_within: bool| if is_within { "\n" } else { "" };
        let words = words.into_iter().take(TERMS_MAX).map(|at| {
            let word = [border(at.start > 0), &text[at.clone()], border(at.end < text.len())].concat();
            TextFinder::new(&word, ignores_case)
        });
        Self { keys, escapes, words: words.collect(), is_word }
    }

    /// Whether it looks for an id, which few row groups have.
    pub fn has_keys(&self) -> bool {
        !self.keys.is_empty()
    }

    /// The rows that contain the string, and those of `possible` that may.
    async fn find(
        &self,
        reader: &Reader<'_>,
        mut possible: RoaringBitmap,
    ) -> Result<(RoaringBitmap, RoaringBitmap)> {
        for key in &self.keys {
            if possible.is_empty() {
                break;
            }
            if let Some(rows) = reader.with_key(key).await? {
                possible &= rows;
            }
        }
        for escape in &self.escapes {
            match reader
                .index
                .classes
                .iter()
                .position(|class| class == escape)
                .filter(|_| !possible.is_empty())
            {
                Some(at) => possible &= reader.rows(&[CLASSES + at as u32]).await?,
                None => possible.clear(),
            }
        }
        let (mut sure, mut lists) = (RoaringBitmap::new(), Vec::new());
        if !possible.is_empty() && !self.words.is_empty() {
            let first = reader.index.first_word();
            let find = |vocabulary: &[u8]| {
                lists.extend(self.words.iter().map(|word| matching(vocabulary, word, first)))
            };
            reader.vocabulary(find).await?;
        }
        let mut unlisted = RoaringBitmap::new();
        if reader.index.has_unlisted && !lists.is_empty() {
            unlisted = reader.rows(&[UNLISTED]).await?;
        }
        for words in lists {
            if possible.is_empty() {
                break;
            }
            let rows = reader.rows(&words).await?;
            possible &= &rows | &unlisted;
            if self.is_word {
                sure = rows;
            }
        }
        Ok((sure, possible))
    }
}

/// The lists of the words that match, given that of the first word.
fn matching(vocabulary: &[u8], word: &TextFinder, first: u32) -> Vec<u32> {
    // The search continues at the newline before the word with this list.
    let (mut rest, mut list, mut found) = (vocabulary, first, Vec::new());
    while let Some(at) = word.find(rest) {
        let (before, behind) = rest.split_at(at + 1);
        let newlines = memchr::memchr_iter(b'\n', before).count() as u32;
        found.push(list + newlines.saturating_sub(1));
        list += newlines.max(1);
        rest = &behind[memchr::memchr(b'\n', behind).unwrap_or(behind.len())..];
    }
    found
}

impl Reader<'_> {
    /// The rows that may have a key's id. Returns `None` for all.
    async fn with_key(&self, key: &Key) -> Result<Option<RoaringBitmap>> {
        let (bucket, first) = place_of(key.hash, self.index.bucket_bits);
        let parts = self.within(self.index.first_bucket() + bucket, first..first + PLACES).await?;
        if parts.contains(&(first + ANYWHERE)) {
            return Ok(None);
        }
        let classes = (CLASSES..).zip(&self.index.classes);
        let longer = classes.filter(|(_, class)| class.may_extend(key.class));
        let longer = Vec::from_iter(longer.map(|(list, _)| list));
        let mut rows = if longer.is_empty() { RoaringBitmap::new() } else { self.rows(&longer).await? };
        for start in parts.into_iter().map(|number| (number - first) * PART_ROWS) {
            rows.insert_range(start..start + PART_ROWS);
        }
        Ok(Some(rows))
    }
}

impl LogBlockReader {
    /// Searches the word index of a row group.
    pub(crate) async fn search_words(
        &self,
        group: usize,
        index: &WordIndex,
        search: &LogSearch,
        stats: &ReadStats,
    ) -> Result<CoveredRows> {
        let reader = Reader { block: self, group, index, stats };
        let all = match self.is_covered(group) {
            true => first_rows(index.rows),
            false => reader.rows(&[COVERED]).await?,
        };
        let (mut sure, mut possible) = (all.clone(), all.clone());
        for list in search.in_order_of_cost() {
            let (mut any_sure, mut any_possible) = (RoaringBitmap::new(), RoaringBitmap::new());
            let mut finds = Vec::new();
            for query in list.queries() {
                finds.push(query.find(&reader, possible.clone()));
            }
            for (own_sure, own_possible) in try_join_all(finds).await? {
                any_sure |= own_sure;
                any_possible |= own_possible;
            }
            if list.is_unwanted {
                sure -= any_possible;
                possible -= any_sure;
            } else {
                sure &= any_sure;
                possible &= any_possible;
            }
        }
        Ok(CoveredRows { all, sure, possible })
    }
}
