//! Columns of metadata that no template mentions. A row has such metadata exactly if its column is not null.
//!
//! In one row group, all values of a name are in one column. That is either a column of its own, whose name tells the
//! metadata's name and kind, or the [`shared`] column that the name's hash selects.

pub(crate) mod shared;

use hashbrown::HashSet;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use sextant_shard::ROW_ID;

use crate::{columns::Kind, read::BlockTemplates, table::Group};

/// The key of [`encode_filled`] in the line table's key-value metadata.
pub(crate) const FILLED_KEY: &str = "sextant.logs.metadata";

const PREFIX: &str = "v_";

/// Capitals are among these, because SQL engines ignore the case of column names.
const ESCAPED: &AsciiSet = &{
    let (mut set, mut capital) = (NON_ALPHANUMERIC.remove(b'_').remove(b'.'), b'A');
    while capital <= b'Z' {
        set = set.add(capital);
        capital += 1;
    }
    set
};

/// The name of the column for the values of one name and kind.
pub(crate) fn column_name(name: &str, kind: Kind) -> String {
    let suffix = if kind == Kind::Int { "_int" } else { kind.suffix() };
    format!("{PREFIX}{}{suffix}", utf8_percent_encode(name, ESCAPED))
}

/// The inverse of [`column_name`]. Returns `None` for other columns.
pub(crate) fn name_of(column: &str) -> Option<String> {
    let (name, _) = column.strip_prefix(PREFIX)?.rsplit_once('_')?;
    Some(percent_decode_str(name).decode_utf8_lossy().into_owned())
}

/// Whether this is the name of a column that this module describes.
pub(crate) fn is_metadata(column: &str) -> bool {
    column.starts_with(PREFIX) || shared::number_of(column).is_some()
}

/// Records which of the metadata columns among `columns` have values: `1` or `0` for each, with commas between row
/// groups. Returns `None` if there are no such columns.
pub(crate) fn encode_filled<'a>(columns: impl Iterator<Item = &'a str>, groups: &[Group]) -> Option<String> {
    let columns = Vec::from_iter(columns.filter(|column| is_metadata(column)));
    let flags = |group: &Group| {
        let filled: HashSet<&str> = group.chunks.iter().map(|(field, _)| field.name().as_str()).collect();
        String::from_iter(columns.iter().map(|column| if filled.contains(column) { '1' } else { '0' }))
    };
    (!columns.is_empty()).then(|| Vec::from_iter(groups.iter().map(flags)).join(","))
}

/// The column that has the values of a name in a row group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Holder {
    /// The position among the value columns.
    pub column: usize,
    /// Whether it is a [`shared`] column, which may also lack the name.
    pub is_shared: bool,
}

/// Where an open block has which metadata. Columns are positions among the value columns.
#[derive(Debug, Default)]
pub(crate) struct MetadataColumns {
    /// The columns of one name each, sorted by name.
    pub named: Vec<(String, usize)>,
    /// The shared columns after their numbers, sorted.
    pub shared: Vec<(usize, usize)>,
    /// By row group, the sorted columns that have values.
    filled: Vec<Vec<usize>>,
    /// The names that templates mention.
    in_templates: HashSet<String>,
    /// Whether a template has metadata in the column `more`.
    has_more: bool,
}

impl MetadataColumns {
    /// `filled` is the value of [`FILLED_KEY`]. Returns `None` if it does not fit the columns.
    pub fn new(columns: &[String], filled: Option<&str>, templates: &BlockTemplates) -> Option<Self> {
        let in_templates = templates.names.iter().filter(|name| *name != ROW_ID).cloned().collect();
        let mut out = Self { has_more: templates.has_more, in_templates, ..Self::default() };
        let all = Vec::from_iter((0..columns.len()).filter(|&column| is_metadata(&columns[column])));
        for &column in &all {
            match shared::number_of(&columns[column]) {
                Some(number) => out.shared.push((number, column)),
                None => out.named.push((name_of(&columns[column])?, column)),
            }
        }
        out.named.sort_unstable();
        out.shared.sort_unstable();
        for flags in filled.unwrap_or_default().split(',') {
            if flags.len() != all.len() {
                return None;
            }
            let columns = all.iter().zip(flags.bytes()).filter(|(_, flag)| *flag == b'1');
            out.filled.push(columns.map(|(column, _)| *column).collect());
        }
        Some(out)
    }

    /// Approximate memory usage in bytes.
    pub fn memory(&self) -> usize {
        let names = self.named.iter().map(|(name, _)| name).chain(&self.in_templates);
        names.map(|name| name.len() + 32).sum::<usize>()
            + self.filled.iter().map(|columns| size_of_val(&columns[..])).sum::<usize>()
    }

    /// The sorted columns that have values in a row group.
    pub fn of_group(&self, group: usize) -> &[usize] {
        self.filled.get(group).map_or(&[], Vec::as_slice)
    }

    /// Returns `None` if the row group has the name at most through its templates.
    pub fn holder(&self, name: &str, group: usize) -> Option<Holder> {
        let is_filled = |column: &usize| self.of_group(group).binary_search(column).is_ok();
        let from = self.named.partition_point(|(own, _)| own.as_str() < name);
        let named = self.named[from..].iter().take_while(|(own, _)| own == name);
        if let Some(column) = named.map(|(_, column)| *column).find(is_filled) {
            return Some(Holder { column, is_shared: false });
        }
        let at = self.shared.binary_search_by_key(&shared::number_for(name), |(number, _)| *number).ok()?;
        Some(self.shared[at].1).filter(is_filled).map(|column| Holder { column, is_shared: true })
    }

    /// Whether a row may have a name through its template.
    pub fn may_be_in_templates(&self, name: &str) -> bool {
        self.has_more || self.in_templates.contains(name)
    }

    /// Whether a row may have any name that `is_wanted` takes, in a column or through its template.
    pub fn may_have(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        let mut names = self.named.iter().map(|(name, _)| name).chain(&self.in_templates);
        self.has_more || !self.shared.is_empty() || names.any(|name| is_wanted(name))
    }
}
