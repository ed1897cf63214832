//! Drops rows using filters that consume a line part by part.
//!
//! A filter's state after a prefix of a line is an integer. Rows of one template differ in only a few values, mostly
//! dictionary-encoded, so state transitions are memoized per literal and per dictionary value.

use std::{ops::Range, sync::Arc};

use sextant_model::{LineFilter, PartsReader, ToldBy};

use super::{DICTIONARY_MAX, LogCandidates, LogRows};
use crate::{pages::PAGE_ROWS, table::FIXED, template::Piece};

/// A transition that has not been computed yet.
const UNKNOWN: u32 = u32::MAX;
/// The filter cannot decide incrementally, so the line must be reconstructed.
const LOST: u32 = u32::MAX - 1;

/// A filter and, for each template, what determines whether its lines pass.
#[derive(Clone, Debug)]
pub(crate) struct FilteredTemplates {
    pub filter: Arc<dyn LineFilter>,
    pub told_by: Vec<ToldBy>,
}

/// A part of a template's lines.
enum Step {
    /// Text that is constant or ignored by the filter, with the next state for each current state.
    Text(String, Vec<u32>),
    /// An index into the [`Values`] list, and the value's piece.
    Value(usize, Piece),
    Time(Piece),
}

/// Memoized transitions for a column's values at one width.
struct Values {
    column: usize,
    width: u8,
    /// The next state, indexed by current state and value code.
    behind: Vec<Vec<u32>>,
}

/// The state of one filter over a set of rows.
struct Reading<'a> {
    rows: &'a LogRows,
    filter: &'a dyn LineFilter,
    reader: Box<dyn PartsReader + 'a>,
    values: Vec<Values>,
    text: String,
}

impl LogRows {
    /// Returns the columns that filters inspect for the templates in `seen`, and whether they inspect timestamps.
    pub(in crate::read) fn columns_filtered(
        &self,
        candidates: &LogCandidates,
        seen: &[bool],
    ) -> (Vec<usize>, bool) {
        let (mut all, mut times) = (vec![false; self.opened.columns.len()], false);
        for (number, _) in seen.iter().enumerate().filter(|(_, seen)| **seen) {
            for filter in &candidates.filters {
                let Some(ToldBy::Values(looks)) = filter.told_by.get(number) else { continue };
                let line = &self.opened.templates[number].line;
                for (piece, _) in line.iter().zip(looks).filter(|(_, looks)| **looks) {
                    match piece {
                        Piece::Value { column, .. } => all[*column] = true,
                        Piece::Clock(_) => times = true,
                        Piece::Text(_) => {}
                    }
                }
            }
        }
        ((0..all.len()).filter(|&c| all[c]).map(|c| FIXED.len() + c).collect(), times)
    }

    /// Drops rows that filters reject, for templates whose values decide the result.
    pub(in crate::read) fn keep_filtered(&mut self, rows: &[Range<u32>], candidates: &LogCandidates) {
        let mut gone = if self.gone.is_empty() { vec![false; self.total] } else { self.gone.to_vec() };
        for FilteredTemplates { filter, told_by } in &candidates.filters {
            let (reader, values) = (filter.reader(), Vec::new());
            let mut reading = Reading { rows: self, filter: &**filter, reader, values, text: String::new() };
            // One-based index into `known` for each template. The entry is `None` if the template's values do not
            // decide the result.
            let (mut by_template, mut known) = (vec![0u32; told_by.len()], Vec::new());
            for part in rows.iter().flat_map(|r| self.parts(r)) {
                let from = part.start % PAGE_ROWS;
                let here = self.templates[part.start / PAGE_ROWS].all().get(from..from + part.len());
                for (i, &template) in part.zip(here.unwrap_or_default()) {
                    let Some(place) = by_template.get_mut(template as usize).filter(|_| !gone[i]) else {
                        continue;
                    };
                    if *place == 0 {
                        known.push(reading.steps(template as usize, told_by));
                        *place = known.len() as u32;
                    }
                    if let Some(steps) = &mut known[*place as usize - 1] {
                        gone[i] = !reading.keeps(i, steps);
                    }
                }
            }
        }
        self.gone = Arc::new(gone);
    }
}

impl Reading<'_> {
    /// Returns the steps for evaluating a template's lines.
    fn steps(&mut self, template: usize, told_by: &[ToldBy]) -> Option<Vec<Step>> {
        let ToldBy::Values(looks) = told_by.get(template)? else { return None };
        let (mut steps, mut fixed) = (Vec::new(), String::new());
        for (piece, &looks) in self.rows.opened.templates[template].line.iter().zip(looks) {
            match piece {
                Piece::Text(text) => {
                    fixed.push_str(text);
                    continue;
                }
                _ if !looks => {
                    fixed.push('0');
                    continue;
                }
                _ => steps.push(Step::Text(std::mem::take(&mut fixed), Vec::new())),
            }
            steps.push(match *piece {
                Piece::Value { column, width } => Step::Value(self.values_of(column, width), piece.clone()),
                _ => Step::Time(piece.clone()),
            });
        }
        steps.push(Step::Text(fixed, Vec::new()));
        Some(steps)
    }

    fn values_of(&mut self, column: usize, width: u8) -> usize {
        let known = self.values.iter().position(|v| (v.column, v.width) == (column, width));
        known.unwrap_or_else(|| {
            self.values.push(Values { column, width, behind: Vec::new() });
            self.values.len() - 1
        })
    }

    fn keeps(&mut self, i: usize, steps: &mut [Step]) -> bool {
        let mut read = 0;
        for step in &mut *steps {
            read = match step {
                Step::Text(text, behind) => {
                    let known = entry(behind, read);
                    if *known == UNKNOWN {
                        *known = self.reader.after(read, text).unwrap_or(LOST);
                    }
                    *known
                }
                Step::Value(values, piece) => self.behind_value(i, read, *values, piece),
                Step::Time(piece) => self.behind_piece(i, read, piece),
            };
            if read == LOST {
                return self.keeps_line(i, steps);
            }
            if self.reader.is_settled(read) {
                break;
            }
        }
        match self.reader.keeps(read) {
            Some(keeps) => keeps,
            None => self.keeps_line(i, steps),
        }
    }

    fn behind_value(&mut self, i: usize, read: u32, values: usize, piece: &Piece) -> u32 {
        let known = &mut self.values[values];
        let code = self.rows.code(i, known.column);
        if code as usize >= DICTIONARY_MAX {
            return self.behind_piece(i, read, piece);
        }
        if known.behind.len() <= read as usize {
            known.behind.resize_with(read as usize + 1, Vec::new);
        }
        let behind = *entry(&mut known.behind[read as usize], code);
        if behind != UNKNOWN {
            return behind;
        }
        let behind = self.behind_piece(i, read, piece);
        self.values[values].behind[read as usize][code as usize] = behind;
        behind
    }

    fn behind_piece(&mut self, i: usize, read: u32, piece: &Piece) -> u32 {
        self.text.clear();
        self.rows.row(i).write(std::slice::from_ref(piece), &mut self.text);
        self.reader.after(read, &self.text).unwrap_or(LOST)
    }

    /// Evaluates the filter on the whole line.
    fn keeps_line(&mut self, i: usize, steps: &[Step]) -> bool {
        self.text.clear();
        for step in steps {
            match step {
                Step::Text(text, _) => self.text.push_str(text),
                Step::Value(_, piece) | Step::Time(piece) => {
                    self.rows.row(i).write(std::slice::from_ref(piece), &mut self.text);
                }
            }
        }
        self.filter.keeps(&self.text)
    }
}

/// Returns the entry at `at`, growing the vector if necessary.
#[inline]
fn entry(all: &mut Vec<u32>, at: u32) -> &mut u32 {
    let at = at as usize;
    if all.len() <= at {
        all.resize(at + 1, UNKNOWN);
    }
    &mut all[at]
}
