//! Evaluates retention rules for the rows of a table.

use std::ops::RangeInclusive;

use arrow_array::{Array, ArrayRef, StringArray, cast::AsArray, types::TimestampNanosecondType};
use arrow_buffer::BooleanBuffer;
use sextant_model::Matcher;
use sextant_relabel::Condition;
use sextant_tables::{ArrowError, Column, Filter, Table, as_sql, texts};

/// The rows of a time range that meet retention rules. A matcher sees what it does in a [deletion](Filter::deletion).
#[derive(Clone)]
pub struct RowRules {
    rules: Condition,
    range_ms: RangeInclusive<i64>,
    /// Each name in the rules, once.
    names: Vec<String>,
    /// The time, followed by the column of each name.
    columns: Vec<Column>,
}

impl RowRules {
    /// Fails if a name stands for no plain column or attribute.
    pub fn new(table: Table, rules: &Condition, range_ms: RangeInclusive<i64>) -> Result<Self, ArrowError> {
        let mut names = Vec::from_iter(rules.matchers().into_iter().map(|matcher| matcher.name.clone()));
        names.sort_unstable();
        names.dedup();
        let selector = names.iter().map(|name| Matcher::equal(name, "")).collect();
        let columns = Filter::deletion(table, &[selector], range_ms.clone())?.columns;
        Ok(Self { rules: rules.clone(), range_ms, names, columns })
    }

    /// The columns that [`Self::selectors`] takes.
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// Passes these rows.
    pub fn matching(self) -> Filter {
        Filter::new(self.columns.clone(), move |arrays| self.test(arrays))
    }

    /// Passes all other rows.
    pub fn sparing(self) -> Filter {
        Filter::new(self.columns.clone(), move |arrays| Ok(!&self.test(arrays)?))
    }

    /// The [selector](Condition::selector_of) of each of these rows in a batch.
    pub fn selectors(&self, arrays: &[ArrayRef]) -> Result<impl Iterator<Item = Vec<Matcher>>, ArrowError> {
        let values = self.values(arrays)?;
        let rows = Vec::from_iter(self.in_range(arrays).set_indices());
        let of_row = move |row| self.rules.selector_of(&mut |matcher| self.matches(matcher, &values, row));
        Ok(rows.into_iter().filter_map(of_row))
    }

    fn test(&self, arrays: &[ArrayRef]) -> Result<BooleanBuffer, ArrowError> {
        let in_range = self.in_range(arrays);
        if in_range.count_set_bits() == 0 {
            return Ok(in_range);
        }
        let values = self.values(arrays)?;
        Ok(BooleanBuffer::collect_bool(in_range.len(), |row| {
            in_range.value(row) && self.rules.holds(&mut |matcher| self.matches(matcher, &values, row))
        }))
    }

    fn in_range(&self, arrays: &[ArrayRef]) -> BooleanBuffer {
        let times = arrays[0].as_primitive::<TimestampNanosecondType>().values();
        BooleanBuffer::collect_bool(times.len(), |row| {
            self.range_ms.contains(&times[row].div_euclid(1_000_000))
        })
    }

    /// The texts of each name.
    fn values(&self, arrays: &[ArrayRef]) -> Result<Vec<StringArray>, ArrowError> {
        self.columns
            .iter()
            .zip(arrays)
            .skip(1)
            .map(|(column, array)| texts(&as_sql(column, array)?))
            .collect()
    }

    fn matches(&self, matcher: &Matcher, values: &[StringArray], row: usize) -> bool {
        let values = &values[self.names.partition_point(|name| *name < matcher.name)];
        matcher.matches(if values.is_valid(row) { values.value(row) } else { "" })
    }
}
