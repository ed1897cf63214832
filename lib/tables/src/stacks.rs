//! Lists of symbols as a tree, in which each stores only what it does not share with an earlier one (ADR 16).

use std::sync::Arc;

use arrow_array::{Array, ArrayRef, Int32Array, StringArray, StructArray, cast::AsArray, types::Int32Type};
use arrow_buffer::{OffsetBuffer, ScalarBuffer};
use arrow_schema::ArrowError;
use hashbrown::HashMap;

use crate::{Dictionary, Result, size, symbols_array};

/// Stands for the frame after the last.
const END: i32 = -1;

/// A stack consists of the first `depth` frames of its `parent`, and then its own. Stack 0 is empty.
///
/// A parent comes before its children, and at least one of its own frames is among those that they share, unless it is stack 0.
#[derive(Clone, Debug)]
pub struct Stacks {
    /// All of the following, as the values of a dictionary.
    array: ArrayRef,
    parents: ScalarBuffer<i32>,
    depths: ScalarBuffer<i32>,
    ends: OffsetBuffer<i32>,
    /// Indexes of symbols.
    frames: ScalarBuffer<i32>,
    symbols: StringArray,
}

impl Stacks {
    /// `ends` divide the `frames` among the stacks.
    pub fn new(
        [parents, depths, frames]: [ScalarBuffer<i32>; 3],
        ends: OffsetBuffer<i32>,
        symbols: StringArray,
    ) -> Result<Self> {
        let lists = symbols_array(ends.clone(), frames.clone(), symbols.clone())?;
        let numbers =
            |numbers: &ScalarBuffer<i32>| Arc::new(Int32Array::new(numbers.clone(), None)) as ArrayRef;
        let fields = vec![
            ("parent", numbers(&parents)),
            ("depth", numbers(&depths)),
            ("frames", Arc::new(lists) as _),
        ];
        let stacks =
            Self { array: Arc::new(StructArray::try_from(fields)?), parents, depths, ends, frames, symbols };
        let is_child = |stack: usize| match stacks.parent(stack) {
            0 => stacks.depth(stack) == 0,
            parent => {
                parent < stack
                    && (stacks.depth(parent) + 1..=stacks.length(parent)).contains(&stacks.depth(stack))
            }
        };
        let is_tree = stacks.count() > 0 && (0..stacks.count()).all(is_child) && stacks.length(0) == 0;
        is_tree.then_some(stacks).ok_or_else(|| ArrowError::ParseError("the stacks form no tree".to_owned()))
    }

    /// A column whose rows are the stacks with these numbers.
    pub fn column(&self, numbers: Int32Array) -> Result<ArrayRef> {
        Ok(Arc::new(Dictionary::try_new(numbers, self.array.clone())?))
    }

    /// The inverse of [`Self::column`]. `None` for any other column.
    pub fn of_column(column: &dyn Array) -> Option<(Self, &[i32])> {
        let column = column.as_dictionary_opt::<Int32Type>()?;
        let [parents, depths, lists] = column.values().as_struct_opt()?.columns() else { return None };
        let numbers = |array: &ArrayRef| Some(array.as_primitive_opt::<Int32Type>()?.values().clone());
        let lists = lists.as_list_opt::<i32>()?;
        let frames = lists.values().as_dictionary_opt::<Int32Type>()?;
        let stacks = Self {
            array: column.values().clone(),
            parents: numbers(parents)?,
            depths: numbers(depths)?,
            ends: lists.offsets().clone(),
            frames: frames.keys().values().clone(),
            symbols: frames.values().as_string_opt()?.clone(),
        };
        Some((stacks, column.keys().values()))
    }

    /// Whether both are clones of one value.
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.array, &other.array)
    }

    /// The arguments of [`Self::new`].
    pub fn parts(&self) -> ([&ScalarBuffer<i32>; 3], &OffsetBuffer<i32>, &StringArray) {
        ([&self.parents, &self.depths, &self.frames], &self.ends, &self.symbols)
    }

    pub fn count(&self) -> usize {
        self.parents.len()
    }

    pub fn symbols(&self) -> &StringArray {
        &self.symbols
    }

    #[inline]
    pub fn parent(&self, stack: usize) -> usize {
        self.parents[stack] as usize
    }

    #[inline]
    pub fn depth(&self, stack: usize) -> usize {
        self.depths[stack] as usize
    }

    /// The frames that follow those of its parent.
    #[inline]
    pub fn own(&self, stack: usize) -> &[i32] {
        &self.frames[self.ends[stack] as usize..self.ends[stack + 1] as usize]
    }

    /// The number of all its frames.
    #[inline]
    pub fn length(&self, stack: usize) -> usize {
        self.depth(stack) + self.own(stack).len()
    }

    /// The frame of a stack that has `depth` others before it.
    #[inline]
    pub(crate) fn frame(&self, mut stack: usize, depth: usize) -> i32 {
        while depth < self.depth(stack) {
            stack = self.parent(stack);
        }
        self.own(stack)[depth - self.depth(stack)]
    }

    /// Appends all frames of a stack, the outermost first.
    pub fn push_frames(&self, mut stack: usize, out: &mut Vec<i32>) {
        let (start, mut end) = (out.len(), self.length(stack));
        out.resize(start + end, 0);
        while end > 0 {
            let depth = self.depth(stack);
            out[start + depth..start + end].copy_from_slice(&self.own(stack)[..end - depth]);
            (stack, end) = (self.parent(stack), depth);
        }
    }

    pub fn memory(&self) -> usize {
        size::held(&self.array)
    }
}

/// Numbers distinct stacks.
#[derive(Clone, Debug)]
pub struct StacksBuilder {
    parents: Vec<i32>,
    depths: Vec<i32>,
    ends: Vec<i32>,
    frames: Vec<i32>,
    /// Stacks by their parent, their depth and their first frame.
    children: HashMap<[i32; 3], i32>,
}

impl Default for StacksBuilder {
    fn default() -> Self {
        Self {
            parents: vec![0],
            depths: vec![0],
            ends: vec![0, 0],
            frames: Vec::new(),
            children: HashMap::new(),
        }
    }
}

impl StacksBuilder {
    /// Returns the number of a stack, whose frames are indexes of symbols.
    pub fn add(&mut self, mut rest: &[i32]) -> usize {
        let (mut stack, mut depth) = (0, 0);
        loop {
            let own = &self.frames[self.ends[stack] as usize..self.ends[stack + 1] as usize];
            let shared = own.iter().zip(rest).take_while(|(a, b)| a == b).count();
            (depth, rest) = (depth + shared as i32, &rest[shared..]);
            if rest.is_empty() && shared == own.len() {
                return stack;
            }
            let (key, next) =
                ([stack as i32, depth, rest.first().copied().unwrap_or(END)], self.parents.len() as i32);
            let child = *self.children.entry(key).or_insert(next);
            if child == next {
                self.parents.push(stack as i32);
                self.depths.push(depth);
                self.frames.extend_from_slice(rest);
                self.ends.push(self.frames.len() as i32);
                return child as usize;
            }
            stack = child as usize;
        }
    }

    pub fn memory(&self) -> usize {
        let numbers = [&self.parents, &self.depths, &self.ends, &self.frames].map(Vec::capacity);
        size_of::<i32>() * numbers.iter().sum::<usize>() + self.children.allocation_size()
    }

    /// The frames that it stores.
    pub fn frames(&self) -> usize {
        self.frames.len()
    }

    pub fn finish(self, symbols: StringArray) -> Result<Stacks> {
        i32::try_from(self.frames.len()).map_err(|_| ArrowError::OffsetOverflowError(self.frames.len()))?;
        Stacks::new(
            [self.parents, self.depths, self.frames].map(Into::into),
            OffsetBuffer::new(self.ends.into()),
            symbols,
        )
    }
}
