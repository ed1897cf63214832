//! Measures lines without rendering them.

use std::ops::Range;

use sextant_compile_once::compile_once;
use sextant_storage::{ReadStats, Result};

use super::LogRows;
use crate::{LogBlockReader, columns::Kind, render::Template, template::Piece, value::HEXADECIMAL};

impl LogBlockReader {
    /// Reads what [`LogRows::timestamp`] and [`LogRows::line_length`] need. That omits ids, which are most of the bytes.
    #[compile_once]
    pub async fn read_lengths(
        &self,
        group: usize,
        rows: &[Range<u32>],
        stats: &ReadStats,
    ) -> Result<Option<LogRows>> {
        let mark = |_: usize, template: &Template, used: &mut [bool]| {
            for piece in &*template.line {
                if let Piece::Value { column, .. } = piece
                    && let Some(kind) = self.opened.kinds.get(*column)
                {
                    used[*column] = !matches!(kind, Kind::Hex | Kind::Uuid);
                }
            }
            true
        };
        self.read_marked(group, rows, None, true, true, &mark, &[], stats).await
    }
}

impl LogRows {
    /// The bytes of [`Self::line`]. `scratch` is overwritten.
    pub fn line_length(&self, i: usize, scratch: &mut String) -> usize {
        let Some(template) = self.template(i).and_then(|t| self.template_at(t)) else { return 0 };
        let mut value = |column: usize, width: u8| {
            let values = self.columns.get(column)?;
            Some(match *self.opened.kinds.get(column)? {
                Kind::Hex => 32,
                Kind::Uuid => 36,
                Kind::Text => values.values(i)?.text(values.code(i) as usize).len(),
                Kind::Int if width & HEXADECIMAL != 0 => usize::from(width & !HEXADECIMAL),
                Kind::Int => {
                    usize::from(width).max(values.int(i)?.checked_ilog10().unwrap_or(0) as usize + 1)
                }
                kind @ (Kind::Decimal | Kind::Address) => {
                    scratch.clear();
                    values.write(i, kind, width, scratch);
                    scratch.len()
                }
            })
        };
        let length = |piece: &Piece| match piece {
            Piece::Text(text) => text.len(),
            Piece::Clock(style) => style.length(),
            Piece::Value { column, width } => value(*column, *width).unwrap_or(0),
        };
        template.line.iter().map(length).sum()
    }
}
