//! A trie of previously seen lines, keyed by the literals between their values.
//!
//! Programs log the same few line formats repeatedly. If the text up to a value matches an earlier line, the value is
//! parsed the same way, with no word, key or template lookups. A line that does not match is split by the full walk,
//! and adds its own branch once its template is known.
//!
//! Lines round-trip regardless of the trie's contents, because literals are compared and each value is parsed by the
//! walk's own rules.
//!
//! The trie is larger than a core's cache. Most nodes have one short literal followed by one value, and store both
//! inline.

use smallvec::SmallVec;

use super::{
    Found,
    read::{Form, Place, Read},
};
use crate::{clock::Style, columns::ColumnId};

/// Maximum total number of branches.
const BRANCHES_MAX: usize = 1 << 16;
/// Maximum branches per node. New branches are inserted in sorted order.
const NODE_BRANCHES_MAX: usize = 1024;
/// Maximum templates per line format that differ only in metadata.
const SORTS_MAX: usize = 16;
/// Maximum distinct metadata layouts. A new one is compared with each.
const METADATA_MAX: usize = 512;

/// The timestamp in a line.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    pub start: usize,
    pub end: usize,
    pub style: Style,
}

/// What follows a literal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// The end of the line.
    End { line: u32 },
    /// The line's timestamp.
    Clock { style: Style, node: u32 },
    /// A value.
    Value { form: Form, width: u8, column: ColumnId, node: u32 },
}

/// A literal and everything seen after it.
#[derive(Debug)]
pub(super) struct Branch {
    pub text: SmallVec<u8, 24>,
    pub next: SmallVec<Next, 2>,
    /// The longest other branch of the node that is a prefix of this one.
    within: Option<u16>,
}

/// The source of a metadata value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Told {
    /// Equal to the line's value at this index.
    Value(usize),
    /// A literal in the template.
    Text(Box<str>),
    /// Any row id: all share one column.
    RowId,
}

/// A line format.
#[derive(Debug)]
struct Line {
    /// Its part of the template's key.
    key: Box<[u8]>,
    /// Pairs of metadata layout ID and template ID.
    templates: SmallVec<(u32, u32), 4>,
}

/// The continuations seen after a value.
#[derive(Debug, Default)]
pub(super) struct Node {
    /// Sorted by text.
    branches: SmallVec<Branch, 1>,
    /// Length of the prefix that all branches share.
    common: usize,
    /// The [`key`] of each branch after the common prefix. Lookups usually need nothing else.
    keys: Vec<u64>,
}

/// Packs the first bytes of a string into an integer that sorts like the string.
#[inline]
fn key(text: &[u8]) -> u64 {
    match text.first_chunk() {
        Some(eight) => u64::from_be_bytes(*eight),
        None => text.iter().enumerate().fold(0, |key, (i, &b)| key | u64::from(b) << (56 - 8 * i)),
    }
}

/// Whether `text` starts with `with`. Prefixes are usually a few bytes, so calling `memcmp` would cost more than the
/// comparison.
#[inline(always)]
fn begins(text: &[u8], with: &[u8]) -> bool {
    /// Compares the overlapping first and last `N` bytes, avoiding a loop that the CPU could mispredict.
    #[inline(always)]
    fn ends<const N: usize>(a: &[u8], b: &[u8]) -> bool {
        (a.first_chunk::<N>() == b.first_chunk()) & (a.last_chunk::<N>() == b.last_chunk())
    }
    let Some(text) = text.get(..with.len()) else { return false };
    match with.len() {
        0 => true,
        1..4 => ends::<1>(text, with) & (text[with.len() / 2] == with[with.len() / 2]),
        4..8 => ends::<4>(text, with),
        8..=16 => ends::<8>(text, with),
        17..=32 => ends::<16>(text, with),
        _ => text == with,
    }
}

impl Node {
    /// Returns the longest branch that is a prefix of `rest`.
    #[inline(always)]
    pub fn longest(&self, rest: &[u8]) -> Option<&Branch> {
        let mut branch = match &self.branches[..] {
            [only] => only,
            all => &all[self.last_before(rest)?],
        };
        while !begins(rest, &branch.text) {
            branch = self.shorter(branch)?;
        }
        Some(branch)
    }

    /// Returns the longest branch that is a proper prefix of `branch`.
    #[inline]
    pub fn shorter(&self, branch: &Branch) -> Option<&Branch> {
        branch.within.map(|i| &self.branches[usize::from(i)])
    }

    /// Returns the last branch that sorts at or before `rest`. Every branch that is a prefix of `rest` is also a prefix
    /// of that one.
    #[inline]
    fn last_before(&self, rest: &[u8]) -> Option<usize> {
        let behind = rest.get(self.common..)?;
        let own = key(behind);
        let last = self.keys.partition_point(|k| *k <= own).checked_sub(1)?;
        // If only one branch has this key, that holds however its full text sorts.
        if last == 0 || self.keys[last - 1] != own {
            return Some(last);
        }
        let start = self.keys[..last].partition_point(|k| *k < own);
        let before = |b: &Branch| b.text[self.common..] <= *behind;
        (start + self.branches[start..=last].partition_point(before)).checked_sub(1)
    }

    /// Returns the branch for a literal, creating it if there is room, and whether it is new.
    fn branch(&mut self, text: &[u8]) -> Option<(&mut Branch, bool)> {
        let at = self.branches.partition_point(|b| *b.text < *text);
        let is_new = self.branches.get(at).is_none_or(|b| *b.text != *text);
        if is_new {
            if self.branches.len() >= NODE_BRANCHES_MAX {
                return None;
            }
            self.branches.insert(at, Branch { text: text.into(), next: SmallVec::new(), within: None });
            if let [first, .., last] = &self.branches[..] {
                self.common = first.text.iter().zip(&last.text).take_while(|(a, b)| a == b).count();
            } else {
                self.common = text.len();
            }
            self.keys = self.branches.iter().map(|b| key(&b.text[self.common..])).collect();
            for i in at..self.branches.len() {
                let of = |n: &u16| &self.branches[usize::from(*n)];
                let mut before = std::iter::successors((i as u16).checked_sub(1), |n| of(n).within);
                self.branches[i].within = before.find(|n| begins(&self.branches[i].text, &of(n).text));
            }
        }
        Some((&mut self.branches[at], is_new))
    }
}

/// A trie of known line formats, which lets matching lines skip the full walk.
#[derive(Debug)]
pub(super) struct Tracks {
    nodes: Vec<Node>,
    branches: usize,
    lines: Vec<Line>,
    /// The distinct metadata layouts. Lines share a small number of them.
    metadata: Vec<Vec<(Box<str>, Told)>>,
}

impl Default for Tracks {
    fn default() -> Self {
        Self { nodes: vec![Node::default()], branches: 0, lines: Vec::new(), metadata: Vec::new() }
    }
}

impl Tracks {
    /// Returns a node by ID. The root is 0.
    #[inline]
    pub fn node(&self, node: u32) -> &Node {
        &self.nodes[node as usize]
    }

    /// Records a line that the walk has split.
    pub fn learn(&mut self, line: &[u8], found: &[Found], clock: Option<Clock>, key: &[u8]) {
        if self.branches < BRANCHES_MAX && found.iter().all(|f| f.form.is_some()) {
            // If there is no room, the line is not recorded.
            let _ = self.grow_line(line, found, clock, key);
        }
    }

    fn grow_line(
        &mut self,
        line: &[u8],
        found: &[Found],
        mut clock: Option<Clock>,
        key: &[u8],
    ) -> Option<()> {
        let (mut node, mut from) = (0, 0);
        for f in found {
            if let Some(c) = clock.take_if(|c| c.start < f.start as usize) {
                node = self.grow(node, &line[from..c.start], Next::Clock { style: c.style, node: 0 })?;
                from = c.end;
            }
            let next = Next::Value { form: f.form?, width: f.width, column: f.column, node: 0 };
            node = self.grow(node, &line[from..f.start as usize], next)?;
            from = f.end as usize;
        }
        if let Some(c) = clock {
            node = self.grow(node, &line[from..c.start], Next::Clock { style: c.style, node: 0 })?;
            from = c.end;
        }
        let own = self.lines.len() as u32;
        if self.grow(node, &line[from..], Next::End { line: own })? == own {
            self.lines.push(Line { key: key.into(), templates: SmallVec::new() });
        }
        Some(())
    }

    /// Returns the node or line ID that follows `text` and `next`, creating it if there is room.
    fn grow(&mut self, node: u32, text: &[u8], next: Next) -> Option<u32> {
        let new = self.nodes.len() as u32;
        let (branch, is_new) = self.nodes[node as usize].branch(text)?;
        self.branches += usize::from(is_new);
        let known = &mut branch.next;
        if let Some(there) = known.iter().find_map(|k| k.where_like(&next)) {
            return Some(there);
        }
        known.push(next.to(new));
        if let Next::End { line } = next {
            return Some(line);
        }
        self.nodes.push(Node::default());
        Some(new)
    }

    /// A line's part of its template's key.
    pub fn key(&self, line: u32) -> &[u8] {
        &self.lines[line as usize].key
    }

    /// Returns the template for a line format and metadata, if the combination was seen before.
    #[inline]
    pub fn template(&self, of: u32, metadata: &[(&str, &str)], line: &str, found: &[Found]) -> Option<u32> {
        let is = |a: &[u8], b: &str| a.len() == b.len() && begins(a, b.as_bytes());
        let is_told = |told: &Told, text: &str| match told {
            Told::RowId => true,
            Told::Text(known) => is(known.as_bytes(), text),
            Told::Value(i) => {
                found.get(*i).is_some_and(|f| is(&line.as_bytes()[f.start as usize..f.end as usize], text))
            }
        };
        let fits = |known: &[(Box<str>, Told)]| {
            known.len() == metadata.len()
                && known
                    .iter()
                    .zip(metadata)
                    .all(|((name, told), m)| is_told(told, m.1) && is(name.as_bytes(), m.0))
        };
        let mut templates = self.lines[of as usize].templates.iter();
        templates.find(|(sort, _)| fits(&self.metadata[*sort as usize])).map(|(_, template)| *template)
    }

    /// Records the template for a line format with this metadata.
    pub fn add_template(&mut self, of: u32, metadata: Vec<(Box<str>, Told)>, template: u32) {
        let templates = &mut self.lines[of as usize].templates;
        if templates.len() == SORTS_MAX || self.metadata.len() == METADATA_MAX {
            return;
        }
        let sort = self.metadata.iter().position(|known| *known == metadata).unwrap_or_else(|| {
            self.metadata.push(metadata);
            self.metadata.len() - 1
        });
        templates.push((sort as u32, template));
    }
}

impl Next {
    /// Returns the value's context, if this is a value.
    #[inline]
    pub fn place(&self) -> Option<Place> {
        if let Self::Value { form, .. } = self { Some(form.place) } else { None }
    }

    /// Whether this is a value of the same form as `read` at `place`.
    #[inline]
    pub fn is_like(&self, place: Place, read: &Read) -> bool {
        matches!(self, Self::Value { form, width, .. }
            if (form.place, form.sort, *width) == (place, read.sort, read.width))
    }

    /// Returns a copy that leads to `node`.
    fn to(self, node: u32) -> Self {
        match self {
            Self::End { .. } => self,
            Self::Clock { style, .. } => Self::Clock { style, node },
            Self::Value { form, width, column, .. } => Self::Value { form, width, column, node },
        }
    }

    /// Returns this entry's target if it equals `other` in everything else.
    fn where_like(&self, other: &Self) -> Option<u32> {
        match *self {
            Self::End { line } => matches!(other, Self::End { .. }).then_some(line),
            Self::Clock { node, .. } | Self::Value { node, .. } => (other.to(node) == *self).then_some(node),
        }
    }
}

impl Found {
    /// Creates a value that was parsed at a known position of `column`.
    pub(super) fn again(read: Read, column: ColumnId) -> Self {
        let Read { start, end, width, value, .. } = read;
        Self { column, start: start as u32, end: end as u32, width, value, form: None }
    }
}
