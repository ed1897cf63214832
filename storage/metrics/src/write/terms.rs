//! Label names and values of a block's series, each stored once.

use std::hash::BuildHasher;

use hashbrown::{DefaultHashBuilder, HashTable};
use sextant_model::{Labels, varint};

/// Peak bytes per distinct string, excluding its contents: table slots, a posting list and its sidecar entry.
const STRING_BYTES: usize = 160;
/// An upper bound of the bytes per label of a series: its entry, in a vector that grows by doubling, and its posting.
const LABEL_BYTES: usize = 24;

/// Interned label names and values, and the series that have them.
#[derive(Default)]
pub struct Terms {
    names: Strings,
    /// By the id of the name.
    labels: Vec<Label>,
    series: u32,
    memory: usize,
}

#[derive(Default)]
struct Label {
    values: Strings,
    /// The number of series with each value.
    counts: Vec<u32>,
    /// For each series with the label, as varints: twice the id of its value, plus one if the number of skipped series follows.
    entries: Vec<u8>,
    /// The series after the last entry.
    next: u32,
}

/// Yields the ids of the series that have a label, in order, each with the id of its value.
#[derive(Clone, Copy)]
struct Entries<'a> {
    rest: &'a [u8],
    next: u32,
}

impl Entries<'_> {
    fn read(&mut self) -> Option<(u32, u32)> {
        let entry = varint::get(&mut self.rest)?;
        let sid = self.next + if entry & 1 == 1 { varint::get(&mut self.rest)? as u32 } else { 0 };
        self.next = sid + 1;
        Some((sid, (entry >> 1) as u32))
    }
}

/// The values of one label, in the order of their series.
pub struct LabelValues<'a> {
    values: &'a Strings,
    entries: Entries<'a>,
}

impl<'a> LabelValues<'a> {
    /// The next series and its value, unless its id is `end` or more.
    pub fn next_before(&mut self, end: usize) -> Option<(usize, &'a str)> {
        let mut entries = self.entries;
        let (sid, value) = entries.read().filter(|(sid, _)| (*sid as usize) < end)?;
        self.entries = entries;
        Some((sid as usize, self.values.get(value)))
    }
}

impl Terms {
    /// Appends a series.
    pub fn push(&mut self, labels: &Labels) {
        for (name, value) in labels {
            let n = self.names.intern(name) as usize;
            if n == self.labels.len() {
                self.labels.push(Label::default());
                self.memory += 4 * (STRING_BYTES + name.len());
            }
            let label = &mut self.labels[n];
            let (v, skipped) = (label.values.intern(value), self.series - label.next);
            if v as usize == label.counts.len() {
                label.counts.push(0);
                self.memory += STRING_BYTES + 5 * value.len();
            }
            label.counts[v as usize] += 1;
            varint::put(&mut label.entries, u64::from(v) << 1 | u64::from(skipped > 0));
            if skipped > 0 {
                varint::put(&mut label.entries, skipped.into());
            }
            label.next = self.series + 1;
            self.memory += LABEL_BYTES;
        }
        self.series += 1;
    }

    /// An upper bound of the peak memory in bytes, including the copies in the series table and the sidecar.
    pub fn memory(&self) -> usize {
        self.memory
    }

    /// Returns the number of series.
    pub fn series(&self) -> usize {
        self.series as usize
    }

    /// Returns label names with their IDs, sorted by name.
    pub fn sorted_names(&self) -> Vec<(&str, u32)> {
        let mut names: Vec<_> = (0..self.labels.len() as u32).map(|id| (self.names.get(id), id)).collect();
        names.sort_unstable();
        names
    }

    /// Returns a label's values with their series, sorted by value. The series are stored in `buffer`.
    pub fn sorted_values<'a>(&'a self, name: u32, buffer: &'a mut Vec<u32>) -> Vec<(&'a str, &'a [u32])> {
        let (label, mut entries) = (&self.labels[name as usize], self.values(name).entries);
        let starts = label.counts.iter().scan(0u32, |sum, count| {
            *sum += count;
            Some(*sum - count)
        });
        let mut ends = Vec::from_iter(starts);
        buffer.resize(self.frequency(name), 0);
        while let Some((sid, value)) = entries.read() {
            buffer[ends[value as usize] as usize] = sid;
            ends[value as usize] += 1;
        }
        let buffer = &buffer[..];
        let lists =
            ends.iter().zip(&label.counts).map(|(&end, count)| &buffer[(end - count) as usize..end as usize]);
        let mut sorted = Vec::from_iter(lists.zip(0..).map(|(list, value)| (label.values.get(value), list)));
        sorted.sort_unstable_by_key(|(v, _)| *v);
        sorted
    }

    /// Returns the series that have a label, in order.
    pub fn series_with(&self, name: u32) -> impl Iterator<Item = u32> {
        let mut entries = self.values(name).entries;
        std::iter::from_fn(move || Some(entries.read()?.0))
    }

    /// Returns the number of series that have a label.
    pub fn frequency(&self, name: u32) -> usize {
        self.labels[name as usize].counts.iter().sum::<u32>() as usize
    }

    pub fn values(&self, name: u32) -> LabelValues<'_> {
        let label = &self.labels[name as usize];
        LabelValues { values: &label.values, entries: Entries { rest: &label.entries, next: 0 } }
    }
}

/// A string interner with consecutive IDs.
#[derive(Default)]
pub struct Strings {
    text: String,
    ends: Vec<usize>,
    table: HashTable<u32>,
    hasher: DefaultHashBuilder,
    /// The last ID returned. Adjacent series often have the same value.
    last: u32,
}

impl Strings {
    /// Interns a string and returns its ID.
    pub fn intern(&mut self, s: &str) -> u32 {
        if !self.ends.is_empty() && text_of(&self.text, &self.ends, self.last) == s {
            return self.last;
        }
        let hash = self.hasher.hash_one(s);
        let (text, ends, hasher) = (&self.text, &self.ends, &self.hasher);
        let found = self.table.find(hash, |&id| text_of(text, ends, id) == s).copied();
        self.last = match found {
            Some(id) => id,
            None => {
                let id = self.ends.len() as u32;
                self.table.insert_unique(hash, id, |&id| hasher.hash_one(text_of(text, ends, id)));
                self.text.push_str(s);
                self.ends.push(self.text.len());
                id
            }
        };
        self.last
    }

    /// Resolves an ID.
    pub fn get(&self, id: u32) -> &str {
        text_of(&self.text, &self.ends, id)
    }
}

fn text_of<'a>(text: &'a str, ends: &[usize], id: u32) -> &'a str {
    let id = id as usize;
    let from = if id == 0 { 0 } else { ends[id - 1] };
    &text[from..ends[id]]
}
