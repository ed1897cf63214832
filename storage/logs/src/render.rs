//! Reconstructs text from a template and columns.

use std::{ops::Deref, sync::OnceLock};

use sextant_shard::ROW_ID;

use super::{
    clock,
    columns::Kind,
    read::Column,
    template::{Piece, TemplateText, parse},
};

/// The pieces of a template's line. They are parsed on first use, because most queries need few templates or none.
#[derive(Debug)]
pub(crate) struct Line {
    format: String,
    /// The number of value columns in its block.
    columns: usize,
    pieces: OnceLock<Option<Vec<Piece>>>,
}

/// Returns `None` if the format string is invalid, or names a column that the block lacks.
fn pieces_of(format: &str, columns: usize) -> Option<Vec<Piece>> {
    let is_missing = |piece: &Piece| matches!(piece, Piece::Value { column, .. } if *column >= columns);
    parse(format).filter(|pieces| !pieces.iter().any(is_missing))
}

impl Line {
    fn pieces(&self) -> Option<&[Piece]> {
        self.pieces.get_or_init(|| pieces_of(&self.format, self.columns)).as_deref()
    }

    /// An invalid line has no pieces, and reading its rows must fail.
    pub fn is_valid(&self) -> bool {
        self.pieces().is_some()
    }

    /// Its first pieces, each with one of `flags`. Without flags, it is not parsed.
    pub fn with<'a>(&'a self, flags: &'a [bool]) -> impl Iterator<Item = (&'a Piece, bool)> {
        let pieces: &[Piece] = if flags.is_empty() { &[] } else { self };
        pieces.iter().zip(flags.iter().copied())
    }
}

impl Deref for Line {
    type Target = [Piece];

    #[inline]
    fn deref(&self) -> &[Piece] {
        self.pieces().unwrap_or_default()
    }
}

/// A parsed template.
#[derive(Debug)]
pub(crate) struct Template {
    pub line: Line,
    pub metadata: Vec<(String, Vec<Piece>)>,
    /// The value of [`ROW_ID`], if any. It is kept out of `metadata`, which hides it from queries.
    pub row_id: Vec<Piece>,
    pub more: bool,
}

impl Template {
    /// Returns `None` if a format string of the metadata is invalid.
    pub fn new(text: TemplateText, columns: usize) -> Option<Self> {
        let metadata =
            text.metadata.into_iter().map(|(name, value)| Some((name, pieces_of(&value, columns)?)));
        let mut metadata: Vec<(String, Vec<Piece>)> = metadata.collect::<Option<_>>()?;
        let at = metadata.iter().position(|(name, _)| name == ROW_ID);
        let row_id = at.map(|at| metadata.remove(at).1).unwrap_or_default();
        Some(Self {
            line: Line { format: text.line, columns, pieces: OnceLock::new() },
            metadata,
            row_id,
            more: text.more,
        })
    }

    /// Stands for one that cannot be decoded.
    pub fn invalid() -> Self {
        let line = Line { format: String::new(), columns: 0, pieces: OnceLock::from(None) };
        Self { line, metadata: Vec::new(), row_id: Vec::new(), more: false }
    }
}

/// Marks the columns that some pieces read.
pub(crate) fn mark_columns(pieces: &[Piece], used: &mut [bool]) {
    for piece in pieces {
        if let Piece::Value { column, .. } = piece
            && let Some(used) = used.get_mut(*column)
        {
            *used = true;
        }
    }
}

/// The values of one row, for rendering pieces.
#[derive(Clone, Copy)]
pub(crate) struct Row<'a> {
    pub columns: &'a [Column],
    pub kinds: &'a [Kind],
    /// The row's index in its group.
    pub row: usize,
    /// Its timestamp, nanoseconds.
    pub ts: i64,
    /// The time in the line minus the timestamp, microseconds.
    pub dt: i64,
}

impl Row<'_> {
    /// Appends the text of some pieces.
    #[inline]
    pub fn write(&self, pieces: &[Piece], out: &mut String) {
        for piece in pieces {
            match piece {
                Piece::Text(text) => out.push_str(text),
                Piece::Value { column, width } => {
                    if let (Some(values), Some(kind)) = (self.columns.get(*column), self.kinds.get(*column)) {
                        values.write(self.row, *kind, *width, out);
                    }
                }
                Piece::Clock(style) => clock::write(*style, self.ts, self.dt, out),
            }
        }
    }
}
