//! Sums samples by stack.

use arrow_array::{
    Array, ArrayRef, StringArray,
    cast::AsArray,
    types::{Int64Type, TimestampNanosecondType},
};
use hashbrown::HashMap;
use prost::Message;
use sextant_tables::{Result, Stacks, profiles::column, symbol_lists};

use crate::{
    Merged,
    aggregate::invalid_state,
    lists::{EMPTY, ListSums, State},
    tree::Part,
};

/// Copying a stack costs about as much as keeping this many of a tree.
const COPY_COST: usize = 32;

/// Looks up a batch's symbols when they are first used.
struct Symbols<'a> {
    texts: &'a StringArray,
    /// The id of each text, and its frame without a source.
    ids: Vec<Option<(u32, i32)>>,
}

impl<'a> Symbols<'a> {
    fn new(texts: &'a StringArray) -> Self {
        Self { texts, ids: vec![None; texts.len()] }
    }

    #[inline]
    fn id(&mut self, sums: &mut ListSums, key: i32) -> (u32, i32) {
        *self.ids[key as usize].get_or_insert_with(|| {
            let text = sums.text(self.texts.value(key as usize));
            (text, sums.frame([text, EMPTY]))
        })
    }
}

/// The sum of some samples.
pub(crate) struct StackSums {
    /// Its tree has only what was [absorbed](Self::absorb).
    merged: Merged,
    lists: ListSums,
    /// Trees of blocks, with a value for each stack. The last may get more.
    trees: Vec<(Stacks, Vec<i64>)>,
    /// Beyond this size, further trees are copied to `lists`, where equal stacks meet.
    tree_bytes_max: usize,
}

impl Merged {
    /// The sum of some stacks. Each has its functions, the outermost first, with their `file:line` or an empty text.
    pub fn of_stacks<'a>(stacks: impl IntoIterator<Item = (Vec<[&'a str; 2]>, i64)>) -> Result<Self> {
        let mut sums = StackSums::new(0);
        for (frames, value) in stacks {
            let frames = Vec::from_iter(frames.into_iter().map(|texts| {
                let texts = texts.map(|text| sums.lists.text(text));
                sums.lists.frame(texts)
            }));
            let stack = sums.lists.stack(&frames);
            sums.lists.add(stack, value);
        }
        sums.finish()
    }

    /// Adds `factor` times another sum.
    pub fn add_scaled(&mut self, other: Self, factor: f64) {
        if let Some(time) = &other.time {
            self.cover(*time.start(), *time.end(), other.period);
        }
        self.tree.add_scaled(other.tree, factor);
    }

    pub(crate) fn columns(with_sources: bool) -> Vec<usize> {
        let always = [column::VALUE, column::TIME, column::DURATION, column::PERIOD, column::STACK];
        always.into_iter().chain(with_sources.then_some(column::SOURCES)).collect()
    }

    fn cover(&mut self, start: i64, end: i64, period: i64) {
        let (first, last) = self.time.clone().map_or((start, end), |time| time.into_inner());
        self.time = Some(first.min(start)..=last.max(end));
        self.period = self.period.max(period);
    }
}

impl StackSums {
    pub(crate) fn new(tree_bytes_max: usize) -> Self {
        Self { merged: Merged::default(), lists: ListSums::default(), trees: Vec::new(), tree_bytes_max }
    }

    pub(crate) fn add_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        let numbers = |index: usize| columns[index].as_primitive::<Int64Type>().values();
        let times = columns[1].as_primitive::<TimestampNanosecondType>().values();
        let ends = times.iter().zip(numbers(2)).map(|(start, duration)| start.saturating_add(*duration));
        if let (Some(start), Some(end), Some(period)) =
            (times.iter().min(), ends.max(), numbers(3).iter().max())
        {
            self.merged.cover(*start, end, *period);
        }
        if let Some((tree, stacks)) = Stacks::of_column(&columns[4]) {
            let sums = self.values_of(tree);
            for (&stack, &value) in stacks.iter().zip(numbers(0)) {
                sums[stack as usize] = sums[stack as usize].saturating_add(value);
            }
            return Ok(());
        }
        let (functions, stack) = symbol_lists(&columns[4])?;
        let sources = columns.get(5).map(|sources| symbol_lists(sources)).transpose()?;
        let mut functions = Symbols::new(functions);
        let mut sources = sources.map(|(texts, list)| (Symbols::new(texts), list));
        // Most stacks of a batch repeat, and hashing one costs less than walking it.
        let (sums, mut known, mut frames) = (&mut self.lists, HashMap::new(), Vec::new());
        for (row, &value) in numbers(0).iter().enumerate() {
            let (stack, places) = (stack(row), sources.as_ref().map_or(&[][..], |(_, list)| list(row)));
            let number = *known.entry((stack, places)).or_insert_with(|| {
                frames.clear();
                for (depth, &key) in stack.iter().enumerate() {
                    let (function, alone) = functions.id(sums, key);
                    let source = sources
                        .as_mut()
                        .zip(places.get(depth))
                        .map(|((symbols, _), &key)| symbols.id(sums, key).0);
                    frames.push(source.map_or(alone, |source| sums.frame([function, source])));
                }
                sums.stack(&frames)
            });
            sums.add(number, value);
        }
        Ok(())
    }

    /// The rows of a tree mostly come together.
    fn values_of(&mut self, tree: Stacks) -> &mut [i64] {
        if !self.trees.last().is_some_and(|(last, _)| last.is_same(&tree)) {
            self.settle_tree();
            let values = vec![0; tree.count()];
            self.trees.push((tree, values));
        }
        self.trees.last_mut().map_or(&mut [], |(_, values)| values)
    }

    /// Copies the stacks of the last tree to the lists, if few of them have a value or the trees take too much memory.
    fn settle_tree(&mut self) {
        let is_large = self.trees.len() > 1 && self.tree_bytes() > self.tree_bytes_max;
        let is_copied = |(_, values): &mut (Stacks, Vec<i64>)| {
            is_large || values.iter().filter(|value| **value != 0).count() * COPY_COST < values.len()
        };
        let Some((tree, values)) = self.trees.pop_if(is_copied) else { return };
        let (mut functions, mut frames) = (Symbols::new(tree.symbols()), Vec::new());
        for (stack, value) in values.into_iter().enumerate().filter(|(_, value)| *value != 0) {
            frames.clear();
            tree.push_frames(stack, &mut frames);
            frames.iter_mut().for_each(|frame| *frame = functions.id(&mut self.lists, *frame).1);
            let stack = self.lists.stack(&frames);
            self.lists.add(stack, value);
        }
    }

    fn tree_bytes(&self) -> usize {
        self.trees.iter().map(|(tree, values)| tree.memory() + Part::STACK_BYTES * values.len()).sum()
    }

    /// Only batches of lists have a state. Trees are not sent to other queriers.
    pub(crate) fn state(&self) -> Result<Vec<u8>> {
        let mut state = self.lists.state()?;
        state.period = self.merged.period;
        state.time.extend(self.merged.time.iter().flat_map(|time| [*time.start(), *time.end()]));
        self.trees.is_empty().then(|| state.encode_to_vec()).ok_or_else(invalid_state)
    }

    pub(crate) fn add_state(&mut self, state: &[u8]) -> Result<()> {
        let state = State::decode(state).map_err(|_| invalid_state())?;
        if let [start, end] = state.time[..] {
            self.merged.cover(start, end, state.period);
        }
        self.lists.add_state(&state)
    }

    /// Adds the sum of other samples.
    pub(crate) fn absorb(&mut self, other: Self) -> Result<()> {
        self.merged.add_scaled(other.finish()?, 1.0);
        Ok(())
    }

    pub(crate) fn memory(&self) -> usize {
        self.merged.tree.memory() + self.lists.memory() + self.tree_bytes()
    }

    pub(crate) fn finish(mut self) -> Result<Merged> {
        self.settle_tree();
        self.merged.tree.push(self.lists.finish()?);
        for (stacks, values) in self.trees {
            self.merged.tree.push(Part::new(stacks, None, values));
        }
        Ok(self.merged)
    }
}
