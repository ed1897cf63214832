//! Lists of symbols in a block (ADR 16). The file has the number of each list in a tree of [`Stacks`].
//!
//! In version 1, it has a text of numbers, such as `0 7 12`, which are indexes into the symbols of the whole block.

use std::sync::Arc;

use arrow_array::{Array, ArrayRef, Int32Array, StringArray, builder::StringBuilder, cast::AsArray};
use arrow_buffer::OffsetBuffer;
use arrow_schema::ArrowError;
use hashbrown::HashMap;

use crate::{Dictionary, Frame, Result, Stacks, StacksBuilder, symbol_lists, symbols_array};

/// The symbols of a block that is being written.
#[derive(Clone, Debug, Default)]
pub(super) struct NewSymbols {
    numbers: HashMap<String, u32>,
    pub bytes: usize,
}

impl NewSymbols {
    pub(super) fn in_order(&self) -> Vec<&str> {
        let mut symbols = vec![""; self.numbers.len()];
        self.numbers.iter().for_each(|(symbol, &number)| symbols[number as usize] = symbol);
        symbols
    }

    fn number(&mut self, symbol: &str) -> u32 {
        let next = self.numbers.len() as u32;
        *self.numbers.entry_ref(symbol).or_insert_with(|| {
            self.bytes += symbol.len();
            next
        })
    }

    /// Returns `number` of the frames of each row, which it calls once for equal rows.
    fn number_lists(
        &mut self,
        column: &dyn Array,
        mut number: impl FnMut(&[i32]) -> usize,
    ) -> Result<Int32Array> {
        let (symbols, list) = symbol_lists(column)?;
        let (mut numbers, mut known, mut frames) = (vec![None; symbols.len()], HashMap::new(), Vec::new());
        let key = |row| {
            *known.entry(list(row)).or_insert_with(|| {
                frames.clear();
                for key in list(row).iter().map(|&key| key as usize) {
                    frames.push(*numbers[key].get_or_insert_with(|| self.number(symbols.value(key))) as i32);
                }
                number(&frames) as i32
            })
        };
        Ok(Int32Array::from_iter_values((0..column.len()).map(key)))
    }

    /// Converts a column of [`symbols_type`](crate::symbols_type) to that of a file of version 1.
    pub(super) fn encode(&mut self, column: &dyn Array) -> Result<ArrayRef> {
        let (mut texts, mut text, mut digits) = (StringBuilder::new(), String::new(), itoa::Buffer::new());
        let keys = self.number_lists(column, |frames| {
            text.clear();
            frames.iter().for_each(|&frame| text.extend([" ", digits.format(frame)]));
            texts.append_value(text.trim_start());
            texts.offsets_slice().len() - 2
        })?;
        Ok(Arc::new(Dictionary::try_new(keys, Arc::new(texts.finish()))?))
    }
}

/// The tree of one column that is being written.
#[derive(Clone, Debug, Default)]
pub(super) struct NewTree {
    symbols: NewSymbols,
    stacks: StacksBuilder,
}

impl NewTree {
    /// Converts a column of [`symbols_type`](crate::symbols_type) to that of the file.
    pub(super) fn encode(&mut self, column: &dyn Array) -> Result<ArrayRef> {
        Ok(Arc::new(self.symbols.number_lists(column, |frames| self.stacks.add(frames))?))
    }

    /// Its size once it is read.
    pub(super) fn bytes(&self) -> usize {
        self.symbols.bytes + size_of::<i32>() * self.stacks.frames()
    }

    pub(super) fn finish(self) -> Result<Stacks> {
        self.stacks.finish(self.symbols.in_order().into())
    }
}

/// The inverse of [`NewTree::encode`].
pub(super) fn of_tree(numbers: &Int32Array, stacks: &Stacks) -> Result<ArrayRef> {
    lists(numbers.values(), stacks.symbols(), |stack, out| {
        (stack < stacks.count()).then(|| stacks.push_frames(stack, out))
    })
}

/// One frame of each list of [`of_tree`].
pub(super) fn frames_of_tree(numbers: &Int32Array, stacks: &Stacks, frame: &Frame) -> Result<ArrayRef> {
    if numbers.values().iter().any(|&stack| stack as usize >= stacks.count()) {
        return Err(unknown());
    }
    frame.of_tree(numbers.values(), stacks)
}

fn unknown() -> ArrowError {
    ArrowError::ParseError("unknown stack or symbol".to_owned())
}

/// The inverse of [`NewSymbols::encode`].
pub(super) fn of_texts(column: &Dictionary, symbols: &StringArray) -> Result<ArrayRef> {
    let texts: &StringArray = column.values().as_string();
    lists(column.keys().values(), symbols, |entry, out| {
        texts
            .value(entry)
            .split_ascii_whitespace()
            .try_for_each(|number| number.parse().ok().map(|number| out.push(number)))
    })
}

/// The lists of some `entries`, whose frames `push` appends. The result has only the symbols that it uses, so its size is that of its rows.
fn lists(
    entries: &[i32],
    symbols: &StringArray,
    push: impl Fn(usize, &mut Vec<i32>) -> Option<()>,
) -> Result<ArrayRef> {
    let (mut keys, mut lengths) = (Vec::<i32>::new(), Vec::with_capacity(entries.len()));
    let (mut key_of, mut used) = (vec![-1; symbols.len()], Vec::new());
    let mut decoded: HashMap<i32, std::ops::Range<usize>> = HashMap::new();
    for &entry in entries {
        let start = keys.len();
        if let Some(earlier) = decoded.get(&entry) {
            keys.extend_from_within(earlier.clone());
        } else {
            push(entry as usize, &mut keys).ok_or_else(unknown)?;
            for frame in &mut keys[start..] {
                let key = key_of.get_mut(*frame as usize).ok_or_else(unknown)?;
                if *key < 0 {
                    *key = used.len() as i32;
                    used.push(symbols.value(*frame as usize));
                }
                *frame = *key;
            }
            decoded.insert(entry, start..keys.len());
        }
        i32::try_from(keys.len()).map_err(|_| ArrowError::OffsetOverflowError(keys.len()))?;
        lengths.push(keys.len() - start);
    }
    Ok(Arc::new(symbols_array(OffsetBuffer::from_lengths(lengths), keys, StringArray::from(used))?))
}
