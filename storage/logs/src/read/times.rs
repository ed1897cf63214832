//! Reads the lines of a row group by their times. A row group of quiet places covers hours, of which a query may want seconds.

use std::ops::Range;

use sextant_compile_once::compile_once;
use sextant_storage::{ReadStats, Result};

use super::{DISTANCE, LogBlockReader, LogNeeds, LogRows, TEMPLATE, TIME, pages_of_all};
use crate::{
    pages::{GROUP_PAGES, PAGE_ROWS},
    table::FIXED,
};

impl LogBlockReader {
    /// The timestamps of a row group, as far as their pages are cached. Deleted rows are among them.
    pub fn cached_times(&self, group: usize) -> LogRows {
        let total = self.groups().get(group).map_or(0, |group| group.rows);
        LogRows::of_times(self.opened.clone(), total as usize, self.cached(group, TIME))
    }

    /// Adds the text and metadata of some rows whose timestamps [`Self::read`] has returned. A column is decoded only in the pages
    /// where one of these rows has a value.
    #[compile_once]
    pub async fn add_lines(
        &self,
        group: usize,
        rows: &[Range<u32>],
        read: &mut LogRows,
        stats: &ReadStats,
    ) -> Result<()> {
        let pages = pages_of_all(rows);
        if pages == 0 {
            return Ok(());
        }
        read.take_templates(&self.load(group, pages, &[TEMPLATE], stats).await?.remove(0), pages);
        let positions = rows.iter().flat_map(|span| read.positions(span));
        let mut templates = Vec::from_iter(positions.filter_map(|i| Some((i / PAGE_ROWS, read.pattern(i)?))));
        let count = templates.len();
        templates.sort_unstable();
        templates.dedup();
        let needs = LogNeeds { text: true, metadata: true, patterns: false };
        let mut used = vec![vec![false; self.opened.columns.len()]; GROUP_PAGES as usize];
        for (page, number) in templates {
            if let Some(template) = self.opened.templates.get(number) {
                self.check_templates([template])?;
                self.mark_needed(template, needs, &mut used[page]);
            }
        }
        for (_, used) in used.iter_mut().enumerate().filter(|(page, _)| pages & 1 << page != 0) {
            self.opened.metadata.of_group(group).iter().for_each(|&column| used[column] = true);
        }
        let pages_with =
            |column: usize| used.iter().rev().fold(0, |pages, page| pages << 1 | u8::from(page[column]));
        let values = (0..self.opened.columns.len()).map(|column| (FIXED.len() + column, pages_with(column)));
        let wanted =
            Vec::from_iter([(DISTANCE, pages)].into_iter().chain(values).filter(|(_, pages)| *pages != 0));
        let columns = self.load_each(group, rows, &wanted, stats).await?;
        read.take_columns(columns, &Vec::from_iter(wanted.iter().map(|(leaf, _)| *leaf)), rows, pages, count);
        Ok(())
    }
}
