//! The metadata of rows: what their templates mention, and what the metadata columns have.

use std::collections::BTreeMap;

use sextant_shard::ROW_ID;

use super::LogRows;
use crate::{
    metadata::{
        Holder,
        shared::{self, Picked},
    },
    partial::WantedName,
    read::{Column, NO_CODE},
};

/// The key of every number that only becomes a sample's value.
const ANY_NUMBER: u32 = NO_CODE - 1;

/// Where rows have the values of a wanted name.
pub(crate) struct NameValues {
    /// The name's position among the wanted ones.
    pub name: usize,
    column: usize,
    /// Set if the column is shared.
    picked: Option<Picked>,
    /// See [`WantedName::is_number`].
    is_number: bool,
}

impl LogRows {
    /// Sets `out` to a row's metadata, sorted by name and without the row ID.
    pub fn metadata(&self, i: usize, out: &mut MetadataBuf) {
        out.clear();
        let Some(template) = self.template(i).and_then(|t| self.opened.templates.get(t)) else { return };
        let (row, own) = (self.row(i), &self.opened.metadata);
        for (name, column) in &own.named {
            if let Some(values) = self.columns.get(*column).filter(|values| values.code(i) != NO_CODE) {
                out.push(name, |out| values.write(i, self.opened.kinds[*column], 0, out));
            }
        }
        let named = out.pairs.len();
        row.write(&template.row_id, &mut out.row_id);
        for (name, value) in &template.metadata {
            out.push(name, |out| row.write(value, out));
        }
        let text = |column: usize| self.columns.get(column)?.text(i);
        for (name, value) in own.shared.iter().filter_map(|(_, column)| text(*column)).flat_map(shared::pairs)
        {
            out.push(&name, |out| out.push_str(&value));
        }
        if let Some(more) = self.opened.more.filter(|_| template.more).and_then(text) {
            let mut pairs: BTreeMap<String, String> = serde_json::from_str(more).unwrap_or_default();
            // A merge by an older release may have moved the id here.
            out.row_id.extend(pairs.remove(ROW_ID));
            for (name, value) in pairs {
                out.push(&name, |out| out.push_str(&value));
            }
        }
        // The named columns are sorted, and so is a template.
        if out.pairs.len() > named.max(template.metadata.len()) {
            out.sort();
        }
    }

    /// Finds the values of a wanted name in a column that was read.
    pub(crate) fn add_name(&mut self, at: usize, name: &WantedName, holder: Holder) {
        let Some(column) = self.columns.get(holder.column) else { return };
        let picked = holder.is_shared.then(|| Picked::new(column, &name.name));
        if picked.as_ref().is_none_or(|picked| picked.distinct() > 0) {
            self.names.push(NameValues {
                name: at,
                column: holder.column,
                picked,
                is_number: name.is_number,
            });
        }
    }

    /// The wanted names that metadata columns have.
    #[inline]
    pub(crate) fn names(&self) -> &[NameValues] {
        &self.names
    }

    #[inline]
    fn column_of(&self, values: &NameValues) -> &Column {
        &self.columns[values.column]
    }

    /// A row's value of a name, if it is a number that only becomes a sample's value.
    #[inline]
    fn number_of(&self, values: &NameValues, i: usize) -> Option<i64> {
        if values.is_number { self.column_of(values).int(i) } else { None }
    }

    /// A key for a row's value of a name that is unique within the row group, or [`NO_CODE`] if it has none.
    #[inline]
    pub(crate) fn key_of_name(&self, values: &NameValues, i: usize) -> u32 {
        match &values.picked {
            Some(picked) => picked.code(i),
            None if self.number_of(values, i).is_some() => ANY_NUMBER,
            None => self.column_of(values).key(i),
        }
    }

    /// Appends a row's value of a name.
    pub(crate) fn write_name(&self, values: &NameValues, i: usize, out: &mut String) {
        match &values.picked {
            Some(picked) => out.push_str(picked.text(picked.code(i))),
            None => self.column_of(values).write(i, self.opened.kinds[values.column], 0, out),
        }
    }

    /// Whether a row has the name of its sample's value in a metadata column, which hides a field of the line.
    #[inline]
    pub(crate) fn has_number_name(&self, i: usize) -> bool {
        self.names.iter().any(|values| values.is_number && self.key_of_name(values, i) != NO_CODE)
    }

    /// A row's sample value, if it is in a metadata column of numbers.
    #[inline]
    pub fn number_in_metadata(&self, i: usize) -> Option<f64> {
        self.names.iter().find_map(|values| self.number_of(values, i)).map(|number| number as f64)
    }
}

/// A reusable buffer for one row's metadata.
#[derive(Debug, Default)]
pub struct MetadataBuf {
    text: String,
    pairs: Vec<Pair>,
    row_id: String,
}

/// The offsets of a name and its value, which follows it.
#[derive(Clone, Copy, Debug)]
struct Pair {
    name: usize,
    value: usize,
    end: usize,
}

impl MetadataBuf {
    pub(crate) fn clear(&mut self) {
        self.text.clear();
        self.pairs.clear();
        self.row_id.clear();
    }

    /// The pairs including the row id, for rows from [`crate::LogBlockReader::read_whole`].
    pub(crate) fn stored_pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        let id = (!self.row_id.is_empty()).then_some((ROW_ID, self.row_id.as_str()));
        let is_before = |(name, _): &(&str, &str)| *name < ROW_ID;
        self.pairs().take_while(is_before).chain(id).chain(self.pairs().skip_while(is_before))
    }

    /// Adds a pair. The closure appends the value to the buffer.
    pub(crate) fn push(&mut self, name: &str, value: impl FnOnce(&mut String)) {
        let start = self.text.len();
        self.text.push_str(name);
        value(&mut self.text);
        self.pairs.push(Pair { name: start, value: start + name.len(), end: self.text.len() });
    }

    /// Sorts the pairs by name.
    pub(crate) fn sort(&mut self) {
        // The stable sort benefits from the parts that are sorted already.
        self.pairs.sort_by_key(|pair| &self.text.as_bytes()[pair.name..pair.value]);
    }

    /// Names and values.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> + Clone {
        self.pairs.iter().map(|pair| (&self.text[pair.name..pair.value], &self.text[pair.value..pair.end]))
    }
}
