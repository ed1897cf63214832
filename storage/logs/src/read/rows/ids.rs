//! Finds the rows that have a whole id without printing any. The id of a trace is in a row group of each place that it crosses.

use super::{FEW, LogRows};
use crate::{
    columns::Kind,
    read::{Column, LogCandidates, Typed},
    search::{SoughtTexts, TemplateMatch},
    table::FIXED,
};

impl LogRows {
    /// The only rows that may match, if a required string is an id that few of `count` rows have. `columns` are those of
    /// [`Self::columns_within`] that may have a search string, and `leaves` their indexes.
    pub(in crate::read) fn rows_with_id(
        &self,
        candidates: &LogCandidates,
        seen: &[bool],
        leaves: &[usize],
        columns: &[Column],
        count: usize,
    ) -> Option<Vec<u32>> {
        let is_id =
            |text: &&SoughtTexts| !text.is_unwanted && text.values.first().is_some_and(|v| v.id.is_some());
        let text = candidates.texts.iter().find(is_id)?;
        let mut shares = Vec::new();
        for template in (0..seen.len()).filter(|&template| seen[template]) {
            if *text.templates.get(template)? > TemplateMatch::Within {
                return None;
            }
            // A line must match all values of a way, so it is enough to test the first.
            for way in text.ways(template, &self.opened.templates) {
                shares.push(way.first().map(|first| (first.share, first.column))?);
            }
        }
        shares.sort_unstable();
        shares.dedup();
        let mut rows = Vec::new();
        for (share, column) in shares {
            let has_ids = matches!(self.opened.kinds.get(column)?, Kind::Hex | Kind::Uuid);
            let Some(at) = leaves.iter().position(|leaf| *leaf == FIXED.len() + column) else { continue };
            let sought = &text.values[share];
            match sought.id.filter(|_| has_ids) {
                Some(id) => columns[at].rows_with(|values| positions(values, &id), &mut rows),
                None if columns[at].may_have(sought) => return None,
                None => {}
            }
        }
        rows.sort_unstable();
        rows.dedup();
        (rows.len() <= count.div_ceil(FEW)).then_some(rows)
    }
}

fn positions(values: &Typed, id: &[u8; 16]) -> Vec<u32> {
    let Typed::Ids(ids) = values else { return Vec::new() };
    (0..).zip(ids).filter(|(_, own)| *own == id).map(|(position, _)| position).collect()
}
