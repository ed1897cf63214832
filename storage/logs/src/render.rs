//! Reconstructs text from a template and columns.

use sextant_shard::ROW_ID;

use super::{
    clock,
    columns::Kind,
    read::Column,
    template::{Piece, TemplateText, parse},
};

/// A parsed template.
#[derive(Debug)]
pub(crate) struct Template {
    pub line: Vec<Piece>,
    pub metadata: Vec<(String, Vec<Piece>)>,
    /// The value of [`ROW_ID`], if any. It is kept out of `metadata`, which hides it from queries.
    pub row_id: Vec<Piece>,
    pub more: bool,
}

impl Template {
    /// Returns `None` if a format string is invalid.
    pub fn new(text: &TemplateText) -> Option<Self> {
        let metadata = text.metadata.iter().map(|(name, value)| Some((name.clone(), parse(value)?)));
        let mut metadata: Vec<(String, Vec<Piece>)> = metadata.collect::<Option<_>>()?;
        let at = metadata.iter().position(|(name, _)| name == ROW_ID);
        let row_id = at.map(|at| metadata.remove(at).1).unwrap_or_default();
        Some(Self { line: parse(&text.line)?, metadata, row_id, more: text.more })
    }

    /// Approximate memory usage in bytes.
    pub fn memory(&self) -> usize {
        let of = |piece: &Piece| {
            size_of::<Piece>() + if let Piece::Text(text) = piece { text.capacity() } else { 0 }
        };
        let metadata = self.metadata.iter().flat_map(|(_, pieces)| pieces);
        size_of::<Self>() + self.metadata.len() * 64 + self.line.iter().chain(metadata).map(of).sum::<usize>()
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
