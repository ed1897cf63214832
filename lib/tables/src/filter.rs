//! Row filters that heads and blocks apply alike: the bounds of a scan, and deletions.

use std::{ops::RangeInclusive, sync::Arc};

use arrow_array::{
    Array, ArrayRef, BooleanArray,
    cast::AsArray,
    types::{TimestampNanosecondType, UInt64Type},
};
use arrow_buffer::BooleanBuffer;
use arrow_schema::ArrowError;
use hashbrown::HashSet;
use sextant_model::Matcher;

use crate::{Column, Result, Table, as_sql, sql_type, texts};

/// Values of a table's lookup key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keys {
    sorted: Arc<[Box<[u8]>]>,
    set: Arc<HashSet<Box<[u8]>>>,
}

impl Keys {
    pub fn new(keys: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Self {
        let set: HashSet<Box<[u8]>> = keys.into_iter().map(|key| key.as_ref().into()).collect();
        let mut sorted: Vec<_> = set.iter().cloned().collect();
        sorted.sort_unstable();
        Self { sorted: sorted.into(), set: Arc::new(set) }
    }

    pub fn sorted(&self) -> &[Box<[u8]>] {
        &self.sorted
    }

    fn mask(&self, column: &ArrayRef) -> Result<BooleanBuffer> {
        if let Some(ids) = column.as_fixed_size_binary_opt() {
            // Sorted rows repeat their key.
            let mut last: Option<(&[u8], bool)> = None;
            return Ok(BooleanBuffer::collect_bool(ids.len(), |row| {
                let id = ids.value(row);
                let known = last.filter(|(before, _)| *before == id);
                last.insert(known.unwrap_or_else(|| (id, self.set.contains(id)))).1 && ids.is_valid(row)
            }));
        }
        let has = |text: Option<&str>| text.is_some_and(|text| self.set.contains(text.as_bytes()));
        Ok(texts(column)?.iter().map(has).collect())
    }
}

/// The rows that a scan reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    /// Unix nanoseconds.
    pub time: RangeInclusive<i64>,
    /// Only rows with one of these lookup keys.
    pub keys: Option<Keys>,
    /// Only rows from WAL entries after this position.
    pub after_position: u64,
}

impl Default for Selection {
    fn default() -> Self {
        Self { time: i64::MIN..=i64::MAX, keys: None, after_position: 0 }
    }
}

impl Selection {
    pub fn overlaps(&self, time: &RangeInclusive<i64>) -> bool {
        self.time.start() <= time.end() && time.start() <= self.time.end()
    }

    pub fn covers(&self, time: &RangeInclusive<i64>) -> bool {
        self.time.contains(time.start()) && self.time.contains(time.end())
    }

    /// The filters that select these rows from rows within `time`.
    pub fn filters(&self, table: Table, time: &RangeInclusive<i64>) -> Vec<Filter> {
        let mut filters = Vec::new();
        if let (Some(keys), Some(column)) = (self.keys.clone(), table.lookup_key) {
            filters.push(Filter::new(vec![Column::Stored(column)], move |columns| keys.mask(&columns[0])));
        }
        if !self.covers(time) {
            filters.push(Filter::time(table, self.time.clone()));
        }
        if let after @ 1.. = self.after_position {
            filters.push(Filter::new(vec![Column::Stored(table.position)], move |columns| {
                let positions = columns[0].as_primitive::<UInt64Type>().values();
                Ok(BooleanBuffer::collect_bool(positions.len(), |row| {
                    crate::origin::position(positions[row]) > after
                }))
            }));
        }
        filters
    }
}

/// What a reader needs of the rows that it selects. A block may then answer from less than its rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Detail {
    #[default]
    Rows,
    /// Which distinct rows there are, but not how often. A filter on the time may only repeat a bound of the selection.
    Distinct,
    /// Likewise, but only which keys each column of attributes, events or links has in any row.
    Keys,
    /// The sum of a profile's `value` for each distinct row of the other columns.
    Sums,
    /// The sum of a profile's `value` for each stack, and the bounds of the times. The stacks may come as [`Stacks`](crate::Stacks).
    Trees,
}

type Test = dyn Fn(&[ArrayRef]) -> Result<BooleanBuffer> + Send + Sync;

/// A condition on some columns.
#[derive(Clone)]
pub struct Filter {
    /// Not empty.
    pub columns: Vec<Column>,
    test: Arc<Test>,
}

impl Filter {
    pub fn new(
        columns: Vec<Column>,
        test: impl Fn(&[ArrayRef]) -> Result<BooleanBuffer> + Send + Sync + 'static,
    ) -> Self {
        Self { columns, test: Arc::new(test) }
    }

    /// Which rows to keep, given the arrays of [`Self::columns`].
    pub fn test(&self, columns: &[ArrayRef]) -> Result<BooleanBuffer> {
        (self.test)(columns)
    }

    pub fn time(table: Table, range: RangeInclusive<i64>) -> Self {
        Self::new(vec![Column::Stored(table.time)], move |columns| {
            let times = columns[0].as_primitive::<TimestampNanosecondType>().values();
            Ok(BooleanBuffer::collect_bool(times.len(), |row| range.contains(&times[row])))
        })
    }

    /// Keeps the rows that a deletion spares. It deletes rows within `range_ms` that match all matchers of any selector.
    /// A matcher names a column or `column.key`, and sees the text that SQL shows; a missing value is empty.
    pub fn deletion(table: Table, selectors: &[Vec<Matcher>], range_ms: RangeInclusive<i64>) -> Result<Self> {
        let mut columns = vec![Column::Stored(table.time)];
        for Matcher { name, .. } in selectors.iter().flatten() {
            let is_plain = |column: &Column| {
                !matches!(column, Column::Frame(..)) && !sql_type(table, column).is_nested()
            };
            let column = Column::parse(table, name).filter(is_plain);
            columns.push(column.ok_or_else(|| {
                let table = table.name();
                ArrowError::InvalidArgumentError(format!(
                    "{name:?} is neither a plain column of {table} nor an attribute column followed by a dot and a key"
                ))
            })?);
        }
        let (selectors, named) = (selectors.to_vec(), columns.clone());
        Ok(Self::new(columns, move |arrays| {
            let times = arrays[0].as_primitive::<TimestampNanosecondType>().values();
            let in_range = |row: usize| range_ms.contains(&times[row].div_euclid(1_000_000));
            let in_range = BooleanBuffer::collect_bool(times.len(), in_range);
            let mut deleted = BooleanBuffer::new_unset(times.len());
            let mut inputs = named.iter().zip(arrays).skip(1);
            for selector in &selectors {
                let mut matching = in_range.clone();
                for (matcher, (column, array)) in selector.iter().zip(&mut inputs) {
                    let texts = texts(&as_sql(column, array)?)?;
                    let texts = texts.iter();
                    matching = &matching & &texts.map(|text| matcher.matches(text.unwrap_or(""))).collect();
                }
                deleted = &deleted | &matching;
            }
            Ok(!&deleted)
        }))
    }
}

/// The rows that pass all filters, or `None` if all do. `read` provides a column.
pub fn filter_rows(
    filters: &[Filter],
    read: impl Fn(&Column) -> Result<ArrayRef>,
) -> Result<Option<BooleanArray>> {
    let mut kept: Option<BooleanBuffer> = None;
    for filter in filters {
        let passed = filter.test(&filter.columns.iter().map(&read).collect::<Result<Vec<_>>>()?)?;
        kept = Some(kept.map_or_else(|| passed.clone(), |kept| &kept & &passed));
    }
    Ok(kept.filter(|kept| kept.count_set_bits() < kept.len()).map(|kept| BooleanArray::new(kept, None)))
}
