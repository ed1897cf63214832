//! A search index over a block's templates, in which shared parts are checked once.
//!
//! Templates from one program share most of their literals and nearly all of the bytes next to their values. A search
//! scans the distinct literals in one pass, evaluates each distinct boundary between two parts once, and examines only
//! the templates with a boundary that the search string can cross.

use std::hash::Hash;

use hashbrown::HashMap;
use sextant_model::{Beside, Holds, LinePart};

use super::TextFinder;
use crate::{render::Template, template::Piece, value::HEXADECIMAL};

/// Maps distinct literals and part boundaries to the templates that have them.
#[derive(Debug, Default)]
pub(crate) struct TemplateIndex {
    /// The distinct literals, concatenated, and their end offsets.
    text: Vec<u8>,
    ends: Vec<u32>,
    having: Lists,
    /// The distinct boundaries.
    borders: Vec<(Beside, Beside)>,
    at_border: Lists,
    /// For each template, a bitmask of the [`Holds`] classes of its values.
    pub holds: Vec<u16>,
    /// For each template, the number of digits in its longest [`Holds::ShortHex`].
    pub short_hex: Vec<u8>,
}

/// Concatenated lists of template IDs.
#[derive(Debug, Default)]
struct Lists {
    ends: Vec<u32>,
    templates: Vec<u32>,
}

impl Lists {
    fn of(&self, i: usize) -> &[u32] {
        let from = i.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.templates[from as usize..self.ends[i] as usize]
    }
}

/// Assigns IDs to distinct items and records the templates that have each.
struct Numbering<T> {
    numbers: HashMap<T, u32>,
    things: Vec<T>,
    /// By item, the number of its templates and the last of them.
    seen: Vec<(u32, u32)>,
    /// Distinct (item ID, template) pairs in template order.
    found: Vec<(u32, u32)>,
}

impl<T: Hash + Eq + Copy> Numbering<T> {
    fn new() -> Self {
        Self { numbers: HashMap::new(), things: Vec::new(), seen: Vec::new(), found: Vec::new() }
    }

    fn add(&mut self, thing: T, template: u32) {
        let number = *self.numbers.entry(thing).or_insert_with(|| {
            self.things.push(thing);
            self.seen.push((0, u32::MAX));
            self.things.len() as u32 - 1
        });
        let (count, last) = &mut self.seen[number as usize];
        if std::mem::replace(last, template) != template {
            *count += 1;
            self.found.push((number, template));
        }
    }

    /// Returns the distinct items in ID order and the templates that have each.
    fn finish(self) -> (Vec<T>, Lists) {
        let starts =
            self.seen.iter().scan(0, |start, (count, _)| Some(std::mem::replace(start, *start + count)));
        let (mut ends, mut templates) = (Vec::from_iter(starts), vec![0; self.found.len()]);
        for (number, template) in self.found {
            let end: &mut u32 = &mut ends[number as usize];
            templates[*end as usize] = template;
            *end += 1;
        }
        (self.things, Lists { ends, templates })
    }
}

/// The bit for a value class in [`TemplateIndex::holds`].
pub(crate) fn bit(holds: Holds) -> u16 {
    1 << holds as u16
}

impl TemplateIndex {
    /// Builds the index. `part` describes a piece's text.
    pub fn new<'a>(templates: &'a [Template], part: impl Fn(&'a Piece) -> LinePart<'a>) -> Self {
        let (mut texts, mut borders) = (Numbering::<&str>::new(), Numbering::new());
        let mut out = Self::default();
        for (number, template) in (0..).zip(templates) {
            let (mut before, mut kinds, mut short_hex) = (None, 0, 0);
            for piece in &*template.line {
                let (first, last) = match part(piece) {
                    LinePart::Text(text) => {
                        let (Some(first), Some(last)) = (text.bytes().next(), text.bytes().last()) else {
                            continue;
                        };
                        texts.add(text, number);
                        (Beside::Byte(first), Beside::Byte(last))
                    }
                    LinePart::Value(holds) => {
                        kinds |= bit(holds);
                        if let (Holds::ShortHex, Piece::Value { width, .. }) = (holds, piece) {
                            short_hex = short_hex.max(width & !HEXADECIMAL);
                        }
                        (Beside::Value(holds), Beside::Value(holds))
                    }
                };
                if let Some(before) = before.replace(last) {
                    borders.add((before, first), number);
                }
            }
            out.holds.push(kinds);
            out.short_hex.push(short_hex);
        }
        let (texts, having) = texts.finish();
        out.having = having;
        for text in texts {
            out.text.extend_from_slice(text.as_bytes());
            out.ends.push(out.text.len() as u32);
        }
        (out.borders, out.at_border) = borders.finish();
        out
    }

    /// All literals, concatenated.
    pub fn text(&self) -> &[u8] {
        &self.text
    }

    /// Returns the templates with a literal that contains the search string. May yield duplicates.
    pub fn with_text<'a>(&'a self, finder: &'a TextFinder) -> impl Iterator<Item = u32> + 'a {
        let (mut from, length) = (0, finder.len());
        let next = move || {
            loop {
                let at = from + finder.find(self.text.get(from..)?)?;
                let i = self.ends.partition_point(|&end| end as usize <= at);
                let end = *self.ends.get(i)? as usize;
                if at + length <= end {
                    from = end;
                    return Some(i);
                }
                // The match spans two literals.
                from = at + 1;
            }
        };
        std::iter::from_fn(next).flat_map(|i| self.having.of(i)).copied()
    }

    /// Returns the templates with a boundary that `is_wanted` accepts. May yield duplicates.
    pub fn with_border(&self, is_wanted: impl Fn(Beside, Beside) -> bool) -> impl Iterator<Item = u32> {
        let wanted =
            self.borders.iter().enumerate().filter(move |(_, (before, after))| is_wanted(*before, *after));
        wanted.flat_map(|(i, _)| self.at_border.of(i)).copied()
    }
}
