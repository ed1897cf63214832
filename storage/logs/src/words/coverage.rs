//! Chooses the rows that a row group's word index covers.

use crate::search::OTHER_SPELLINGS;

/// If at most one row in this many has no long text, the index covers those too, so that a search needs no templates.
const UNCOVERED_SHARE: usize = 4;

#[derive(Default)]
pub(crate) struct Coverage {
    /// By row, whether a search in any case would find its line through the index.
    is_possible: Vec<bool>,
    has_long_text: Vec<bool>,
}

impl Coverage {
    /// Adds the next row.
    #[inline]
    pub fn push(&mut self, line: &str) {
        self.is_possible
            .push(line.is_ascii() || !OTHER_SPELLINGS.iter().any(|(_, other)| line.contains(other)));
        self.has_long_text.push(false);
    }

    /// Covers the rows of a column with long text. Returns the positions of those that it cannot cover.
    pub fn add_long_text(&mut self, rows: &[u32]) -> Vec<u32> {
        rows.iter().for_each(|&row| self.has_long_text[row as usize] = true);
        (0..)
            .zip(rows)
            .filter(|(_, row)| !self.is_possible[**row as usize])
            .map(|(position, _)| position)
            .collect()
    }

    pub fn rows(&self) -> impl Iterator<Item = u32> {
        let count = self.has_long_text.len();
        let is_all = self.has_long_text.iter().filter(|has| !**has).count() * UNCOVERED_SHARE <= count;
        (0..count)
            .filter(move |&row| self.is_possible[row] && (is_all || self.has_long_text[row]))
            .map(|row| row as u32)
    }
}
