//! The inverted index: term (label name and value) → series refs.
//!
//! A term is keyed by its canonical bytes, which are in the label arena as part of the first series that had the term.
//! Series are added in ref order and a target's series are consecutive, so most terms are a single run of refs and need
//! no memory beyond their entry. Other terms use a list, or a roaring bitmap above [`LIST_MAX`].

use std::{hash::BuildHasher, ops::Range};

use foldhash::fast::RandomState;
use hashbrown::{HashMap, HashTable};
use roaring::{MultiOps, RoaringBitmap};

use super::series::{SeriesRef, SeriesTable, Span};

/// A list of this many refs uses as much memory as the bitmap that replaces it.
const LIST_MAX: usize = 64;

/// A term's index.
pub(crate) type TermId = u32;

enum Refs {
    Run(Range<SeriesRef>),
    List(Vec<SeriesRef>),
    Bitmap(Box<RoaringBitmap>),
}

struct Term {
    /// Name and value, each with its length, as in the label bytes.
    span: Span,
    refs: Refs,
    role: Role,
}

/// Marks the labels that together identify a series' target.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    None,
    Job,
    Instance,
}

/// An inverted index from label pairs to series refs.
#[derive(Default)]
pub(crate) struct Postings {
    terms: Vec<Term>,
    by_bytes: HashTable<TermId>,
    names: HashMap<Box<str>, Vec<TermId>, RandomState>,
    /// Randomly seeded against collision attacks. Term order and ids do not depend on it.
    hasher: RandomState,
    /// The labels of the last added series. The next series usually shares most of them, at the same positions.
    last: Vec<(Range<usize>, TermId)>,
    last_series: Option<SeriesRef>,
    scratch: Vec<(Range<usize>, TermId)>,
}

/// The end offset of the length-prefixed string at `at`. The bytes must be canonical.
fn text_end(bytes: &[u8], at: usize) -> usize {
    sextant_model::varint::string_at(bytes, at).end
}

impl Postings {
    /// Adds a series, whose ref must exceed all earlier ones. Returns its terms for `job` and `instance`.
    pub(crate) fn add(
        &mut self,
        table: &SeriesTable,
        series: SeriesRef,
        memory: &mut usize,
    ) -> (Option<TermId>, Option<TermId>) {
        let mut target = (None, None);
        let labels = table.label_bytes(series);
        let before = self.last_series.map_or(&[][..], |s| table.label_bytes(s));
        let mut now = std::mem::take(&mut self.scratch);
        now.clear();
        let mut at = 0;
        while at < labels.len() {
            let end = text_end(labels, text_end(labels, at)).min(labels.len());
            let bytes = &labels[at..end];
            let same = self.last.get(now.len()).filter(|(r, _)| before[r.clone()] == *bytes);
            let term = match same {
                Some((_, term)) => *term,
                None => self.term(table, bytes, table.span(series, at..end), memory),
            };
            let t = &mut self.terms[term as usize];
            t.refs.push(series, memory);
            match t.role {
                Role::None => {}
                Role::Job => target.0 = Some(term),
                Role::Instance => target.1 = Some(term),
            }
            now.push((at..end, term));
            at = end;
        }
        self.scratch = std::mem::replace(&mut self.last, now);
        self.last_series = Some(series);
        target
    }

    fn term(&mut self, table: &SeriesTable, bytes: &[u8], span: Span, memory: &mut usize) -> TermId {
        let key = self.hasher.hash_one(bytes);
        let terms = &self.terms;
        if let Some(&id) = self.by_bytes.find(key, |&id| table.bytes(terms[id as usize].span) == bytes) {
            return id;
        }
        let id = self.terms.len() as TermId;
        let before = self.tables_memory();
        let name = split(bytes).0;
        let role = match name {
            "job" => Role::Job,
            "instance" => Role::Instance,
            _ => Role::None,
        };
        self.terms.push(Term { span, refs: Refs::Run(0..0), role });
        let (terms, hasher) = (&self.terms, &self.hasher);
        let rehash = |&id: &TermId| hasher.hash_one(table.bytes(terms[id as usize].span));
        self.by_bytes.insert_unique(key, id, rehash);
        *memory += self.tables_memory() - before;
        match self.names.get_mut(name) {
            Some(ids) => {
                let capacity = ids.capacity();
                ids.push(id);
                *memory += (ids.capacity() - capacity) * 4;
            }
            None => {
                *memory += name.len() + 64;
                self.names.insert(name.into(), vec![id]);
            }
        }
        id
    }

    fn tables_memory(&self) -> usize {
        self.terms.capacity() * size_of::<Term>() + self.by_bytes.allocation_size()
    }

    /// The label names in use.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.names.keys().map(AsRef::as_ref)
    }

    /// The terms of a label name, in arrival order.
    pub(crate) fn terms(&self, name: &str) -> &[TermId] {
        self.names.get(name).map_or(&[], Vec::as_slice)
    }

    /// A term's value.
    pub(crate) fn value<'a>(&self, table: &'a SeriesTable, term: TermId) -> &'a str {
        split(table.bytes(self.terms[term as usize].span)).1
    }

    /// The term of a name and value.
    pub(crate) fn find(&self, table: &SeriesTable, name: &str, value: &str) -> Option<TermId> {
        let mut bytes = Vec::with_capacity(name.len() + value.len() + 4);
        for text in [name, value] {
            super::bits::put_varint(&mut bytes, text.len() as u64);
            bytes.extend_from_slice(text.as_bytes());
        }
        let same = |&id: &TermId| table.bytes(self.terms[id as usize].span) == bytes;
        self.by_bytes.find(self.hasher.hash_one(&bytes[..]), same).copied()
    }

    /// The series of any of the terms. Adding single refs to a run container is slow, so each kind is united on its own first.
    pub(crate) fn union(&self, terms: &[TermId]) -> RoaringBitmap {
        let (mut runs, mut lists, mut bitmaps) = (RoaringBitmap::new(), RoaringBitmap::new(), Vec::new());
        for &term in terms {
            match &self.terms[term as usize].refs {
                Refs::Run(r) => {
                    runs.insert_range(r.clone());
                }
                Refs::List(l) => lists.extend(l),
                Refs::Bitmap(b) => bitmaps.push(&**b),
            }
        }
        bitmaps.union() | lists | runs
    }

    /// Intersects a set with a term's series.
    pub(crate) fn intersect_into(&self, term: TermId, set: &mut RoaringBitmap) {
        match &self.terms[term as usize].refs {
            Refs::Run(r) => {
                set.remove_range(..r.start);
                set.remove_range(r.end..);
            }
            Refs::List(l) => *set = l.iter().copied().filter(|&r| set.contains(r)).collect(),
            Refs::Bitmap(b) => *set &= &**b,
        }
    }

    /// Whether any of a term's series is in `set` and passes `test`.
    pub(crate) fn any(
        &self,
        term: TermId,
        set: &RoaringBitmap,
        mut test: impl FnMut(SeriesRef) -> bool,
    ) -> bool {
        match &self.terms[term as usize].refs {
            Refs::Run(r) => set.range(r.clone()).any(test),
            Refs::List(l) => l.iter().any(|&r| set.contains(r) && test(r)),
            Refs::Bitmap(b) if set.len() < b.len() => set.iter().any(|r| b.contains(r) && test(r)),
            Refs::Bitmap(b) => b.iter().any(|r| set.contains(r) && test(r)),
        }
    }
}

/// Splits a term's bytes into name and value.
fn split(bytes: &[u8]) -> (&str, &str) {
    split_checked(bytes).unwrap_or(("", ""))
}

fn split_checked(bytes: &[u8]) -> Option<(&str, &str)> {
    let name_end = text_end(bytes, 0);
    let len_of = |at: usize| (at..bytes.len()).take_while(|&i| bytes[i] >= 0x80).count() + 1;
    let name = bytes.get(len_of(0)..name_end)?;
    let value = bytes.get(name_end + len_of(name_end)..)?;
    Some((std::str::from_utf8(name).ok()?, std::str::from_utf8(value).ok()?))
}

impl Refs {
    fn push(&mut self, series: SeriesRef, memory: &mut usize) {
        match self {
            Self::Run(r) if r.start == r.end => *r = series..series + 1,
            Self::Run(r) if r.end == series => r.end += 1,
            Self::Run(r) => {
                if r.len() < LIST_MAX {
                    let list: Vec<_> = r.clone().chain([series]).collect();
                    *memory += list.capacity() * 4 + 16;
                    *self = Self::List(list);
                } else {
                    let mut set = RoaringBitmap::new();
                    set.insert_range(r.clone());
                    set.insert(series);
                    // One run container would slow down every union that it is part of.
                    set.remove_run_compression();
                    *self = Self::bitmap(set, memory);
                }
            }
            Self::List(l) if l.len() < LIST_MAX => {
                let capacity = l.capacity();
                l.push(series);
                *memory += (l.capacity() - capacity) * 4;
            }
            Self::List(l) => {
                l.push(series);
                let set = l.iter().copied().collect();
                *memory -= l.capacity() * 4;
                *self = Self::bitmap(set, memory);
            }
            Self::Bitmap(b) => {
                // Refs only grow, so this appends.
                if b.try_push(series).is_ok() {
                    *memory += 2;
                }
            }
        }
    }

    /// Counts the bitmap's container overhead up front. Later pushes count as two bytes each.
    fn bitmap(set: RoaringBitmap, memory: &mut usize) -> Self {
        *memory += size_of::<RoaringBitmap>() + set.serialized_size() + 64;
        Self::Bitmap(Box::new(set))
    }
}

#[cfg(test)]
mod tests {
    use sextant_model::Labels;

    use super::*;

    #[test]
    fn a_union_has_the_series_of_every_kind_of_term() {
        // Runs, a long run that is resumed, lists and bitmaps, over two containers.
        let value = |series: u32| match series {
            ..200 | 69_000.. => "resumed".to_owned(),
            200..1_000 => format!("run-{}", series / 100),
            1_000..2_000 => format!("list-{}", series % 50),
            _ => format!("bitmap-{}", series % 20),
        };
        let values = Vec::from_iter((0..70_000).map(value));
        let (mut table, mut postings, mut memory) = (SeriesTable::default(), Postings::default(), 0);
        for (index, value) in values.iter().enumerate() {
            let labels = Labels::from_pairs([("a", value.as_str()), ("i", &index.to_string())]).unwrap();
            let series =
                table.insert(SeriesTable::hash(labels.as_bytes()), labels.as_bytes(), 0, &mut memory);
            postings.add(&table, series, &mut memory);
        }
        for part in ["", "absent", "r", "1", "list", "e"] {
            let mut terms = postings.terms("a").to_vec();
            terms.retain(|&term| postings.value(&table, term).contains(part));
            let expected =
                (0..).zip(&values).filter(|(_, value)| value.contains(part)).map(|(series, _)| series);
            assert!(postings.union(&terms).iter().eq(expected), "{part:?}");
        }
    }
}
