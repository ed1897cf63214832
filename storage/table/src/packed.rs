//! One column of a page of spans, decoded for the cache: its distinct values, and a 16-bit key for each row. A condition on one
//! column is tested once per value, whatever its language, and rows are then selected by their keys.

use std::sync::Arc;

use arrow_array::{
    Array, ArrayRef, BinaryArray, FixedSizeBinaryArray, Int32Array, StringArray, UInt16Array, UInt32Array,
    builder::{BinaryBuilder, Int32Builder},
    cast::AsArray,
    types::{Int32Type, UInt32Type},
};
use arrow_buffer::ToByteSlice;
use arrow_schema::DataType;
use arrow_select::{dictionary::garbage_collect_any_dictionary, take::take};
use hashbrown::HashMap;
use sextant_tables::{Dictionary, Filter, Result};

use super::mask::Mask;

/// A page with more values than this rarely has only those of other pages.
const REMEMBERED_MAX: usize = 128;

/// Whether each value has passed a filter.
pub(super) type Verdicts<'a> = HashMap<Option<&'a [u8]>, bool>;

pub(super) struct Packed {
    values: ArrayRef,
    /// `None` if each row has a value of its own.
    keys: Option<UInt16Array>,
    /// The parts of `values`, if that is a dictionary.
    entries: Option<(Int32Array, BinaryArray)>,
    pub memory: usize,
}

/// Numbers values in the order of their first rows.
#[derive(Default)]
struct Distinct<'a> {
    keys: HashMap<Option<&'a [u8]>, u16>,
    first_rows: Vec<u32>,
}

impl<'a> Distinct<'a> {
    fn key(&mut self, row: usize, value: Option<&'a [u8]>) -> u16 {
        *self.keys.entry(value).or_insert_with(|| {
            self.first_rows.push(row as u32);
            (self.first_rows.len() - 1) as u16
        })
    }

    /// The keys of values that come in runs.
    fn of_runs<const WIDTH: usize>(&mut self, values: &'a [u8]) -> Vec<u16> {
        let mut keys = Vec::with_capacity(values.len() / WIDTH);
        for run in values.as_chunks::<WIDTH>().0.chunk_by(|a, b| a == b) {
            keys.resize(keys.len() + run.len(), self.key(keys.len(), Some(&run[0])));
        }
        keys
    }
}

impl Packed {
    /// `array` has at most 65,536 rows.
    pub(super) fn new(array: ArrayRef) -> Result<Self> {
        let mut distinct = Distinct::default();
        let keys = if let Some(dictionary) = array.as_dictionary_opt::<Int32Type>() {
            let (entries, values) = (dictionary.keys(), dictionary.values());
            let (texts, bytes) = (values.as_string_opt::<i32>(), values.as_binary_opt::<i32>());
            let value = |entry| {
                texts.map(|texts| texts.value(entry).as_bytes()).or_else(|| Some(bytes?.value(entry)))
            };
            let null = entries.nulls().and_then(|nulls| nulls.iter().position(|is_valid| !is_valid));
            let mut keys = vec![null.map_or(0, |row| distinct.key(row, None)); array.len()];
            let mut known = vec![None; values.len()];
            let set = |row: usize| {
                let entry = entries.value(row) as usize;
                keys[row] = *known[entry].get_or_insert_with(|| distinct.key(row, value(entry)));
            };
            match entries.nulls() {
                Some(nulls) => nulls.valid_indices().for_each(set),
                None => (0..array.len()).for_each(set),
            }
            keys
        } else if let (Some(counts), 0) = (array.as_primitive_opt::<UInt32Type>(), array.null_count()) {
            distinct.of_runs::<4>(counts.values().to_byte_slice())
        } else if let (Some(ids), 0) = (array.as_fixed_size_binary_opt(), array.null_count())
            && ids.value_length() == 16
        {
            distinct.of_runs::<16>(ids.value_data())
        } else {
            return Ok(Self {
                memory: array.get_array_memory_size(),
                values: array.clone(),
                keys: None,
                entries: None,
            });
        };
        let values = take(&array, &UInt32Array::from(distinct.first_rows), None)?;
        let values = values
            .as_any_dictionary_opt()
            .map_or_else(|| Ok(values.clone()), garbage_collect_any_dictionary)?;
        let entries = values.as_dictionary_opt::<Int32Type>().and_then(|dictionary| {
            let texts = dictionary.values().as_string_opt::<i32>().cloned().map(BinaryArray::from);
            Some((dictionary.keys().clone(), texts.or_else(|| dictionary.values().as_binary_opt().cloned())?))
        });
        Ok(Self {
            entries,
            memory: values.get_array_memory_size() + size_of_val(&*keys),
            values,
            keys: Some(keys.into()),
        })
    }

    /// Moves its rows to those of a mask, in a page of `rows`. The others must not be read.
    pub(super) fn spread(self, mask: &Mask, rows: usize) -> Self {
        let mut keys = vec![0; rows];
        mask.rows().enumerate().for_each(|(own, row)| keys[row] = self.key(own) as u16);
        Self { memory: self.memory + size_of_val(&*keys), keys: Some(keys.into()), ..self }
    }

    /// The rows at some [`Mask::indexes`].
    pub(super) fn take(&self, rows: Option<&UInt32Array>) -> Result<ArrayRef> {
        match (&self.keys, rows) {
            (None, None) => Ok(self.values.clone()),
            (None, Some(rows)) => take(&self.values, rows, None),
            (Some(keys), None) => take(&self.values, keys, None),
            (Some(keys), Some(rows)) => {
                take(&self.values, &rows.unary::<_, UInt32Type>(|row| keys.value(row as usize).into()), None)
            }
        }
    }

    #[inline]
    fn key(&self, row: usize) -> usize {
        self.keys.as_ref().map_or(row, |keys| keys.value(row).into())
    }

    /// The value of a dictionary column that a key stands for, unless it is null.
    #[inline]
    fn entry(&self, key: usize) -> Option<&[u8]> {
        let (entries, bytes) = self.entries.as_ref()?;
        entries.is_valid(key).then(|| bytes.value(entries.value(key) as usize))
    }

    /// The selected rows of one or more pages.
    pub(super) fn join(pages: &[Arc<Self>], masks: &[Mask]) -> Result<ArrayRef> {
        if let ([page], [mask]) = (pages, masks) {
            return page.take(mask.indexes().as_ref());
        }
        let rows = masks.iter().map(|mask| mask.count).sum();
        let DataType::Dictionary(_, value_type) = pages[0].values.data_type() else {
            let mut places = Vec::with_capacity(rows);
            for (page, mask) in masks.iter().enumerate() {
                places.extend(mask.rows().map(|row| (page, pages[page].key(row))));
            }
            return interleave(&Vec::from_iter(pages.iter().map(|page| &*page.values)), &places);
        };
        let (mut keys, mut values) =
            (Int32Builder::with_capacity(rows), BinaryBuilder::with_capacity(64, 1024));
        let mut known = Vec::new();
        for (page, mask) in pages.iter().zip(masks) {
            known.clear();
            known.resize(page.values.len(), None);
            for key in mask.rows().map(|row| page.key(row)) {
                keys.append_option(*known[key].get_or_insert_with(|| {
                    values.append_value(page.entry(key)?);
                    Some(values.offsets_slice().len() as i32 - 2)
                }));
            }
        }
        let values: ArrayRef = match **value_type {
            DataType::Utf8 => Arc::new(StringArray::try_from_binary(values.finish())?),
            _ => Arc::new(values.finish()),
        };
        Ok(Arc::new(Dictionary::try_new(keys.finish(), values)?))
    }

    /// Drops the rows that fail a filter on this column alone. Returns `false` instead if it is cheaper to test each row.
    pub(super) fn narrow<'a>(
        &'a self,
        mask: &mut Mask,
        filter: &Filter,
        known: &mut Verdicts<'a>,
    ) -> Result<bool> {
        let count = self.entries.as_ref().map_or_else(|| self.values.len(), |(entries, _)| entries.len());
        let Some(keys) = self.keys.as_ref().filter(|_| count <= mask.count) else { return Ok(false) };
        let remembered = if self.entries.is_some() && count <= REMEMBERED_MAX { count } else { 0 };
        let (values, mut passed) = ((0..remembered).map(|key| self.entry(key)), Vec::with_capacity(count));
        passed.extend(values.clone().map_while(|value| known.get(&value).copied()));
        if passed.len() < count {
            passed.clear();
            passed.extend(&filter.test(std::slice::from_ref(&self.values))?);
            known.extend(values.zip(passed.iter().copied()));
        }
        mask.retain_keys(keys.values(), &passed);
        Ok(true)
    }
}

/// Arrow's `interleave`, which has no kernel for ids.
pub(super) fn interleave(arrays: &[&dyn Array], places: &[(usize, usize)]) -> Result<ArrayRef> {
    let Some(&DataType::FixedSizeBinary(width)) = arrays.first().map(|array| array.data_type()) else {
        return arrow_select::interleave::interleave(arrays, places);
    };
    let arrays = Vec::from_iter(arrays.iter().map(|array| array.as_fixed_size_binary()));
    let ids =
        places.iter().map(|&(array, row)| arrays[array].is_valid(row).then(|| arrays[array].value(row)));
    Ok(Arc::new(FixedSizeBinaryArray::try_from_sparse_iter_with_size(ids, width)?))
}
