//! Writes the metadata that no template mentions, and decides which names get columns of their own.

use hashbrown::HashMap;

use crate::{
    columns::{ColumnId, Columns, KEY_LENGTH_MAX, Kind},
    metadata::{MetadataColumns, column_name, name_of, shared},
};

/// While a block has at most this many names, even the rarest gets a column.
const FEW_NAMES: usize = 64;
/// Maximum names that get columns for their rows. Each column costs space in every row group.
const NAMES_MAX: usize = 400;
/// Maximum names with columns, including those of copied row groups. Inputs of a merge seldom chose the same names.
const COPIED_NAMES_MAX: usize = 2 * NAMES_MAX;
/// The `n`th name needs `n` in this many of a row group's rows, which leaves room for common names that come late.
const SHARE_BASE: usize = 4096;
/// It also needs this many rows of the sample.
const SAMPLED_MIN: usize = 4;

/// The metadata columns of a block that is being written.
#[derive(Debug, Default)]
pub(crate) struct MetadataWriter {
    /// The names with columns, and the text column that collects their values until the row group ends.
    chosen: HashMap<Box<str>, ColumnId>,
    /// By number.
    shared: HashMap<usize, ColumnId>,
    /// Whether the row group has so few names that those outside of its sample get columns too.
    has_few_names: bool,
    pair: String,
}

impl MetadataWriter {
    /// Chooses names for a row group from those of some of its rows. The choice then stands, so that no name is both in
    /// its own column and in a shared one.
    pub fn begin_group<'a>(
        &mut self,
        sample: impl ExactSizeIterator<Item = impl Iterator<Item = &'a str>>,
        columns: &mut Columns,
    ) {
        let (rows, mut counts) = (sample.len(), HashMap::<&str, usize>::new());
        for name in sample.flatten().filter(|name| !self.chosen.contains_key(*name)) {
            *counts.entry(name).or_default() += 1;
        }
        self.has_few_names = self.chosen.len() + counts.len() <= FEW_NAMES;
        let mut counts = Vec::from_iter(counts);
        counts.sort_unstable_by_key(|&(name, count)| (std::cmp::Reverse(count), name));
        for (name, count) in counts {
            let is_common =
                count >= SAMPLED_MIN && count * SHARE_BASE >= rows * self.chosen.len().max(FEW_NAMES);
            if self.chosen.len() >= NAMES_MAX || !(is_common || self.has_few_names) {
                break;
            }
            self.choose(name, columns);
        }
    }

    /// Gives columns to the names of another block. Returns `false` if they are too many.
    pub fn import(&mut self, other: &MetadataColumns, columns: &mut Columns) -> bool {
        let names = other.named.iter().map(|(name, _)| name.as_str());
        let mut new = Vec::from_iter(names.filter(|name| !self.chosen.contains_key(*name)));
        new.dedup();
        let fits = self.chosen.len() + new.len() <= COPIED_NAMES_MAX;
        if fits {
            new.into_iter().for_each(|name| _ = self.choose(name, columns));
        }
        fits
    }

    /// Returns `None` if the name is too long for a column.
    fn choose(&mut self, name: &str, columns: &mut Columns) -> Option<ColumnId> {
        if name.len() > KEY_LENGTH_MAX {
            return None;
        }
        let column = columns.text(&column_name(name, Kind::Text));
        self.chosen.insert(name.into(), column);
        Some(column)
    }

    /// Adds a pair to a row.
    #[inline]
    pub fn push(&mut self, row: u32, name: &str, value: &str, columns: &mut Columns) {
        let column = match self.chosen.get(name) {
            Some(column) => Some(*column),
            None if self.has_few_names && self.chosen.len() < FEW_NAMES => self.choose(name, columns),
            None => None,
        };
        // A column holds one value per row, even if a source repeats a name.
        if let Some(column) = column.filter(|column| columns.get(*column).rows().last() != Some(&row)) {
            return columns.push_text(column, row, value.as_bytes());
        }
        let number = shared::number_for(name);
        let column = self.shared.entry(number).or_insert_with(|| columns.text(&shared::column_name(number)));
        self.pair.clear();
        shared::put(name, value, &mut self.pair);
        columns.append_text(*column, row, self.pair.as_bytes());
    }

    /// Moves the values of each name to a column of numbers or ids, if all of them are such.
    pub fn end_group(columns: &mut Columns) {
        for id in columns.filled() {
            if let Some(name) = name_of(&columns.get(id).name) {
                columns.narrow(id, |kind| column_name(&name, kind));
            }
        }
    }
}
