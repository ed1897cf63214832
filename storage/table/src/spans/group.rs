//! Converts the rows of one row group to columns and index entries.
//!
//! Each attribute of each row costs one lookup, which gives its column, its dictionary code and its entry in the index.

use arrow_array::{
    Array, ArrayRef, RecordBatch,
    builder::BinaryBuilder,
    cast::AsArray,
    types::{Int32Type, Int64Type, TimestampNanosecondType},
};
use hashbrown::HashMap;
use sextant_tables::{
    Layout,
    attributes::{self, Value},
    spans::{self, column, event, link},
};

use super::{PageSet, dictionary::DictionaryColumn, words::Words};
use crate::{
    index::{DURATION_CLASSES_MS, IndexBuilder, Pair, SpanPage, Term, duration_class, trace_hash},
    write::PAGE_ROWS,
};

/// Longer values stay in the residual.
const PROMOTED_BYTES_MAX: usize = 64 << 10;

/// A distinct attribute.
struct Attribute {
    /// Its promoted column and its code there.
    promoted: Option<(u16, u32)>,
    pages: PageSet,
    is_residual: bool,
}

pub(super) struct Group<'a> {
    batches: &'a [RecordBatch],
    /// The batch and row of each row, in order.
    places: &'a [(usize, usize)],
    terms: HashMap<Term, PageSet>,
    words: Words,
}

fn page_of(row: usize) -> PageSet {
    1 << (row / PAGE_ROWS)
}

impl<'a> Group<'a> {
    pub fn new(batches: &'a [RecordBatch], places: &'a [(usize, usize)]) -> Self {
        Self { batches, places, terms: HashMap::with_capacity(places.len()), words: Words::default() }
    }

    /// A column of each batch.
    fn sources<T>(&self, column: usize, cast: impl Fn(&'a ArrayRef) -> T) -> Vec<T> {
        self.batches.iter().map(|batch| cast(batch.column(column))).collect()
    }

    fn note(&mut self, term: Term, pages: PageSet) {
        *self.terms.entry(term).or_default() |= pages;
    }

    fn note_text(&mut self, column: usize, text: &str, pages: PageSet) {
        self.note(Term::text(column, text), pages);
        self.words.text(text, pages);
    }

    fn note_set(&mut self, column: usize, set: &[u8], pages: PageSet) {
        Term::of_set(column, set, |term| self.note(term, pages));
        self.words.set(set, pages);
    }

    /// Gathers a column of texts or shared attributes.
    pub fn dictionary(&mut self, column: usize) -> DictionaryColumn {
        let is_nullable = spans::table().stored.field(column).is_nullable();
        // With each batch, the new codes of its own.
        let mut sources = self.sources(column, |array| {
            let nulls = array.logical_nulls().filter(|_| is_nullable);
            (array.as_dictionary::<Int32Type>(), nulls, Vec::<Option<u32>>::new())
        });
        let (mut out, mut codes, mut distinct) =
            (DictionaryColumn::with_capacity(self.places.len()), HashMap::new(), Vec::new());
        for (row, &(batch, at)) in self.places.iter().enumerate() {
            let (array, nulls, known) = &mut sources[batch];
            if nulls.as_ref().is_some_and(|nulls| nulls.is_null(at)) {
                continue;
            }
            let (key, values) = (array.keys().values()[at] as usize, array.values());
            if known.len() <= key {
                known.resize(values.len(), None);
            }
            let code = *known[key].get_or_insert_with(|| {
                let text = values.as_string_opt::<i32>().map(|texts| texts.value(key));
                let bytes = text.map_or_else(|| values.as_binary::<i32>().value(key), str::as_bytes);
                *codes.entry(bytes).or_insert_with(|| {
                    distinct.push((text, bytes, 0));
                    out.define(Value::Other(bytes))
                })
            });
            distinct[code as usize].2 |= page_of(row);
            out.set(row, code);
        }
        if column == column::RESOURCE {
            self.service_durations(distinct.iter().map(|(_, set, _)| *set), out.codes());
        }
        for (text, set, pages) in distinct {
            match text {
                Some(text) => self.note_text(column, text, pages),
                None => self.note_set(column, set, pages),
            }
        }
        out
    }

    /// Notes which duration classes each service reaches. `codes` has the resource of each row.
    fn service_durations(&mut self, resources: impl ExactSizeIterator<Item = &'a [u8]>, codes: &[u32]) {
        let durations = self.sources(column::DURATION, |array| array.as_primitive::<Int64Type>());
        let mut classes = vec![[0; DURATION_CLASSES_MS.len() + 1]; resources.len()];
        for (row, (&(batch, at), &code)) in self.places.iter().zip(codes).enumerate() {
            classes[code as usize][duration_class(durations[batch].value(at))] |= page_of(row);
        }
        for (resource, classes) in resources.zip(classes) {
            Term::of_service(resource, |service| {
                let mut pages = 0;
                for (class, own) in classes.iter().enumerate().rev().skip_while(|(_, own)| **own == 0) {
                    pages |= own;
                    self.note(service.reaching(class), pages);
                }
            });
        }
    }

    /// Splits the spans' attributes. Returns the promoted columns by their index in the file, and the residual, whose keys it
    /// passes to `residual_key`.
    pub fn attributes(
        &mut self,
        layout: &Layout,
        mut residual_key: impl FnMut(&str),
    ) -> (Vec<DictionaryColumn>, ArrayRef) {
        let sources = self.sources(column::ATTRIBUTES, |array| array.as_binary::<i32>());
        let mut columns =
            Vec::from_iter(layout.schema().fields().iter().map(|_| DictionaryColumn::default()));
        let mut distinct = HashMap::<&[u8], Attribute>::with_capacity(self.places.len());
        let (mut residual, mut rest) = (BinaryBuilder::with_capacity(self.places.len(), 0), Vec::new());
        for (row, &(batch, at)) in self.places.iter().enumerate() {
            for entry in attributes::singletons(sources[batch].value(at)) {
                let known = distinct.entry(entry).or_insert_with(|| {
                    let promoted = attributes::entries(entry)
                        .next()
                        .filter(|(_, value)| value.len() <= PROMOTED_BYTES_MAX)
                        .and_then(|(key, value)| {
                            let index = layout.promoted_index(column::ATTRIBUTES, key, value)?;
                            Some((index as u16, columns[index].define(Value::decode(value))))
                        });
                    Attribute { promoted, pages: 0, is_residual: false }
                });
                known.pages |= page_of(row);
                if !known.promoted.is_some_and(|(index, code)| columns[usize::from(index)].set(row, code)) {
                    known.is_residual = true;
                    rest.extend_from_slice(entry);
                }
            }
            residual.append_value(&rest);
            rest.clear();
        }
        for (entry, Attribute { pages, is_residual, .. }) in distinct {
            self.note_set(column::ATTRIBUTES, entry, pages);
            if is_residual {
                attributes::iter(entry).for_each(|(key, _)| residual_key(key));
            }
        }
        (columns, std::sync::Arc::new(residual.finish()))
    }

    /// Notes the terms of events or links, given the indexes of their fields.
    fn items(&mut self, column: usize, attributes: usize, name: Option<usize>) {
        let sources = self.sources(column, |array| array.as_list::<i32>());
        // Stack traces are long, and repeat.
        let mut distinct = HashMap::<&[u8], PageSet>::new();
        for (row, &(batch, at)) in self.places.iter().enumerate() {
            let ends = sources[batch].value_offsets();
            for item in ends[at] as usize..ends[at + 1] as usize {
                let fields = sources[batch].values().as_struct().columns();
                let set = fields[attributes].as_binary::<i32>().value(item);
                for entry in attributes::singletons(set) {
                    *distinct.entry(entry).or_default() |= page_of(row);
                }
                if let Some(name) = name {
                    self.note_text(column, fields[name].as_string::<i32>().value(item), page_of(row));
                }
            }
        }
        for (entry, pages) in distinct {
            self.note_set(column, entry, pages);
        }
    }

    /// Adds the group's pages to the index, after all dictionaries and the attributes were gathered.
    pub fn index(mut self, index: &mut IndexBuilder) {
        self.items(column::EVENTS, event::ATTRIBUTES, Some(event::NAME));
        self.items(column::LINKS, link::ATTRIBUTES, None);
        let starts = self.sources(column::TIME, |array| array.as_primitive::<TimestampNanosecondType>());
        let durations = self.sources(column::DURATION, |array| array.as_primitive::<Int64Type>());
        let ids = self.sources(column::TRACE_ID, |array| array.as_fixed_size_binary());
        let (first_page, mut traces) = (index.pages.len() as u32, Vec::new());
        for (page, places) in self.places.chunks(PAGE_ROWS).enumerate() {
            let (mut least, mut most, mut previous) = ([i64::MAX; 2], [i64::MIN; 3], &[][..]);
            for &(batch, at) in places {
                let (start, duration, id) =
                    (starts[batch].value(at), durations[batch].value(at), ids[batch].value(at));
                least = [least[0].min(start), least[1].min(duration)];
                most = [
                    most[0].max(start),
                    most[1].max(duration),
                    most[2].max(start.saturating_add(duration.max(0))),
                ];
                if std::mem::replace(&mut previous, id) != id {
                    traces.push(Pair::new(trace_hash(id), page as u32));
                }
            }
            index.pages.push(SpanPage {
                group: 0,
                rows: page * PAGE_ROWS..page * PAGE_ROWS + places.len(),
                start: least[0]..=most[0],
                end_max: most[2],
                duration: least[1]..=most[1],
            });
        }
        let mut terms = Vec::with_capacity(2 * self.terms.len());
        let all = (0..self.places.len()).step_by(PAGE_ROWS).fold(0, |all, row| all | page_of(row));
        for (term, mut pages) in self.terms.into_iter().chain(self.words.finish(all)) {
            while pages != 0 {
                terms.push(Pair::new(term.stored(), pages.trailing_zeros()));
                pages &= pages - 1;
            }
        }
        index.traces.add(traces, first_page..index.pages.len() as u32);
        index.terms.add(terms, first_page..index.pages.len() as u32);
    }
}
