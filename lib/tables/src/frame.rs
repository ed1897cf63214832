//! One symbol of each list of symbols, which a scan can return without the lists.

use std::{fmt, sync::Arc};

use arrow_array::{Array, ArrayRef, Int32Array, StringArray};

use crate::{Dictionary, Result, Stacks, symbol_lists};

/// Which frame of a stack.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Frame {
    /// As in SQL, 1 is the first and -1 the last.
    At(i64),
    /// The one with this text.
    Named(Arc<str>),
}

impl fmt::Display for Frame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::At(position) => write!(f, "{position}"),
            Self::Named(name) => write!(f, "={name}"),
        }
    }
}

impl Frame {
    /// The inverse of its `Display`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        text.strip_prefix('=')
            .map(|name| Self::Named(name.into()))
            .or_else(|| text.parse().ok().map(Self::At))
    }

    /// The frame of each row of a column of [`symbols_type`](crate::symbols_type), or null.
    pub fn of_lists(&self, column: &dyn Array) -> Result<ArrayRef> {
        let (symbols, list) = symbol_lists(column)?;
        let is_named = self.marks(symbols);
        let find = |list: &[i32]| match self {
            Self::At(position) => Some(list[depth(*position, list.len())?]),
            Self::Named(_) => list.iter().copied().find(|&frame| is_named[frame as usize]),
        };
        frames((0..column.len()).map(|row| find(list(row))).collect(), symbols)
    }

    /// The same for the numbers of stacks in a tree.
    pub(crate) fn of_tree(&self, numbers: &[i32], stacks: &Stacks) -> Result<ArrayRef> {
        let (is_named, mut list) = (self.marks(stacks.symbols()), Vec::new());
        let mut find = |stack: usize| match self {
            Self::At(position) => Some(stacks.frame(stack, depth(*position, stacks.length(stack))?)),
            Self::Named(_) => {
                list.clear();
                stacks.push_frames(stack, &mut list);
                list.iter().copied().find(|&frame| is_named[frame as usize])
            }
        };
        frames(numbers.iter().map(|&stack| find(stack as usize)).collect(), stacks.symbols())
    }

    /// If it has a name, whether each symbol is that.
    fn marks(&self, symbols: &StringArray) -> Vec<bool> {
        let Self::Named(name) = self else { return Vec::new() };
        symbols.iter().map(|symbol| symbol == Some(name)).collect()
    }
}

/// The index of a position in a list.
fn depth(position: i64, length: usize) -> Option<usize> {
    let index = if position < 0 { position + length as i64 } else { position - 1 };
    usize::try_from(index).ok().filter(|&index| index < length)
}

fn frames(keys: Int32Array, symbols: &StringArray) -> Result<ArrayRef> {
    Ok(Arc::new(Dictionary::try_new(keys, Arc::new(symbols.clone()))?))
}
