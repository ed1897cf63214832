//! `compare`: counts the values of each attribute among the selected spans and among the others.
//!
//! The key of a series has a scope, a name, whether the spans are selected, and a value. Ids make millions of them.

use std::{cmp::Reverse, ops::Range};

use hashbrown::{HashMap, HashSet};
use sextant_tables::attributes::{self, Value};
use sextant_traceql::{Compare, Field, Intrinsic, Scope};

use super::{
    Grid, Result, Sets,
    cells::{Cell, Cells, Place},
    finish::{filled, label},
};
use crate::{
    Condition, Inputs,
    expr::{At, Expr},
    reader::Series,
    scalar::Scalar,
};

pub(super) struct Comparison {
    selection: Condition,
    window: Option<Range<u64>>,
    intrinsics: Vec<(String, Expr)>,
    sets: Vec<Sets>,
}

impl Comparison {
    pub fn new(query: &Compare, intrinsics: &[Intrinsic], scopes: &[Scope], inputs: &mut Inputs) -> Self {
        let fields = intrinsics.iter().copied().map(Field::Intrinsic);
        Self {
            intrinsics: fields.map(|field| (field.to_string(), Expr::field(&field, inputs))).collect(),
            selection: Condition::compile(&query.selection, inputs),
            window: query.window.clone(),
            sets: scopes.iter().map(|&scope| Sets::new(scope, inputs)).collect(),
        }
    }

    /// Adds spans, each with its time and its step.
    pub fn add<'a>(&self, cells: &mut Cells, spans: impl Iterator<Item = (At<'a>, i64, u32)>) -> Result<()> {
        let mut add = |scope: &str, (name, value): (&str, Scalar<'_>), (is_selected, step), count| {
            if value != Scalar::Nil {
                let series = cells.series([
                    Scalar::String(scope),
                    Scalar::String(name),
                    Scalar::Bool(is_selected),
                    value,
                ]);
                cells.add_cell(Place { series, step, bucket: 0 }, Cell { count, ..Cell::of(0.0) });
            }
        };
        // Spans share their resources, so those are counted first, by their address.
        let mut resources = HashMap::<_, (&[u8], u64)>::new();
        for (at, time, step) in spans {
            let in_window = self.window.as_ref().is_none_or(|window| window.contains(&(time as u64)));
            let place = (in_window && self.selection.find(at)?.is_some(), step);
            self.intrinsics.iter().for_each(|(name, field)| add("", (name, field.value(at)), place, 1));
            for sets in &self.sets {
                if sets.0 != Scope::Resource {
                    sets.attributes(at)
                        .for_each(|(key, value)| add(sets.0.as_str(), (key, value.into()), place, 1));
                } else if let Some(set) = at.view(sets.1).bytes(at.row) {
                    resources.entry((std::ptr::from_ref(set), place)).or_insert((set, 0)).1 += 1;
                }
            }
        }
        for ((_, place), (set, count)) in resources {
            attributes::iter(set)
                .for_each(|(key, value)| add(Scope::Resource.as_str(), (key, value.into()), place, count));
        }
        Ok(())
    }
}

/// The number of attributes that have a series.
pub(super) fn names(cells: &Cells) -> usize {
    HashSet::<_>::from_iter(cells.series.keys().map(|key| Scalar::split_key(key, 2).0)).len()
}

/// For each attribute and side, the counts of all spans that have it and of its most frequent values.
pub(super) fn finish(cells: &Cells, top_n: usize, grid: Grid) -> Vec<Series> {
    let mut totals = vec![0; cells.series_count()];
    cells.cells.iter().for_each(|(place, cell)| totals[place.series as usize] += cell.count);
    let mut by_side = HashMap::<_, Vec<_>>::new();
    for (key, &series) in &cells.series {
        let (side, value) = Scalar::split_key(key, 3);
        by_side.entry(side).or_default().push((Reverse(totals[series as usize]), value, series as usize));
    }
    let named = |(side, values)| match Vec::from_iter(Scalar::read_key(side))[..] {
        [Scalar::String(scope), Scalar::String(name), Scalar::Bool(is_selected)] => Some((
            (if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }, is_selected),
            values,
        )),
        _ => None,
    };
    let mut sides = Vec::from_iter(by_side.into_iter().filter_map(named));
    sides.sort_unstable_by(|a, b| a.0.cmp(&b.0));

    // For each series, the results that it counts in: its side's total, and its own.
    let (mut out, mut outputs, mut truncated) = (Vec::new(), vec![[None; 2]; totals.len()], None);
    for ((name, is_selected), mut values) in sides {
        let mut add = |meta: &str, text: &str, value: Scalar<'_>| {
            let labels = vec![label(meta, Value::String(text)), (name.clone(), value.to_otlp())];
            out.push(Series { labels, samples: filled(grid, []), exemplars: Vec::new() });
            Some(out.len() as u32 - 1)
        };
        let side = if is_selected { "selection" } else { "baseline" };
        let total = add("__meta_type", &format!("{side}_total"), Scalar::Nil);
        values.iter().for_each(|&(.., series)| outputs[series][0] = total);
        if values.len() > top_n {
            if truncated.replace(name.clone()).as_ref() != Some(&name) {
                add("__meta_error", "__too_many_values__", Scalar::Nil);
            }
            values.select_nth_unstable(top_n);
            values.truncate(top_n);
        }
        values.sort_unstable();
        for (_, value, series) in values {
            outputs[series][1] =
                Scalar::read_key(value).next().and_then(|value| add("__meta_type", side, value));
        }
    }
    for (place, cell) in &cells.cells {
        for output in outputs[place.series as usize].into_iter().flatten() {
            if let Some((_, count)) = out[output as usize].samples.get_mut(place.step as usize) {
                *count += cell.count as f64;
            }
        }
    }
    out
}
