//! Sums samples by stack.

use arrow_array::{
    ArrayRef, StringArray,
    cast::AsArray,
    types::{Int64Type, TimestampNanosecondType},
};
use hashbrown::HashMap;
use prost::Message;
use sextant_tables::{Result, profiles::column, symbol_lists};

use crate::{CallTree, Merged, NodeId, aggregate::invalid_state};

/// A partial result. Node 0 is the root.
#[derive(Message)]
struct State {
    #[prost(string, repeated, tag = "1")]
    texts: Vec<String>,
    /// The parent, function and source of each node.
    #[prost(uint32, repeated, tag = "2")]
    places: Vec<u32>,
    #[prost(sint64, repeated, tag = "3")]
    values: Vec<i64>,
    #[prost(int64, tag = "4")]
    period: i64,
    /// The start and the end, or nothing.
    #[prost(int64, repeated, tag = "5")]
    time: Vec<i64>,
}

/// Looks up a batch's symbols in a tree when they are first used.
struct Symbols<'a> {
    texts: &'a StringArray,
    ids: Vec<Option<u32>>,
}

impl<'a> Symbols<'a> {
    fn new(texts: &'a StringArray) -> Self {
        Self { texts, ids: vec![None; texts.offsets().len()] }
    }

    #[inline]
    fn id(&mut self, tree: &mut CallTree, key: i32) -> u32 {
        *self.ids[key as usize].get_or_insert_with(|| tree.intern(self.texts.value(key as usize)))
    }
}

impl Merged {
    pub(crate) fn columns(with_sources: bool) -> Vec<usize> {
        let always = [column::VALUE, column::TIME, column::DURATION, column::PERIOD, column::STACK];
        always.into_iter().chain(with_sources.then_some(column::SOURCES)).collect()
    }

    fn cover(&mut self, start: i64, end: i64, period: i64) {
        let (first, last) = self.time.clone().map_or((start, end), |time| time.into_inner());
        self.time = Some(first.min(start)..=last.max(end));
        self.period = self.period.max(period);
    }

    pub(crate) fn add_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        let numbers = |index: usize| columns[index].as_primitive::<Int64Type>().values();
        let times = columns[1].as_primitive::<TimestampNanosecondType>().values();
        for ((start, duration), period) in times.iter().zip(numbers(2)).zip(numbers(3)) {
            self.cover(*start, start.saturating_add(*duration), *period);
        }
        let (functions, stack) = symbol_lists(&columns[4])?;
        let sources = columns.get(5).map(|sources| symbol_lists(sources)).transpose()?;
        let mut functions = Symbols::new(functions);
        let mut sources = sources.map(|(texts, list)| (Symbols::new(texts), list));
        // Most stacks of a batch repeat, and hashing one costs less than walking it.
        let (tree, mut leaves) = (&mut self.tree, HashMap::new());
        for (row, &value) in numbers(0).iter().enumerate() {
            let (stack, places) = (stack(row), sources.as_ref().map_or(&[][..], |(_, list)| list(row)));
            let leaf = *leaves.entry((stack, places)).or_insert_with(|| {
                stack.iter().enumerate().fold(CallTree::ROOT, |caller, (depth, &key)| {
                    let function = functions.id(tree, key);
                    let source = sources.as_mut().zip(places.get(depth));
                    let source = source.map_or(CallTree::EMPTY, |((symbols, _), &key)| symbols.id(tree, key));
                    tree.child(caller, function, source)
                })
            });
            tree.add_value(leaf, value);
        }
        Ok(())
    }

    pub(crate) fn state(&self) -> Vec<u8> {
        let nodes = self.tree.nodes();
        State {
            texts: self.tree.texts().map(str::to_owned).collect(),
            places: nodes.iter().flat_map(|node| [node.parent, node.function, node.source]).collect(),
            values: nodes.iter().map(|node| node.self_value).collect(),
            period: self.period,
            time: self.time.iter().flat_map(|time| [*time.start(), *time.end()]).collect(),
        }
        .encode_to_vec()
    }

    pub(crate) fn add_state(&mut self, state: &[u8]) -> Result<()> {
        let state = State::decode(state).map_err(|_| invalid_state())?;
        if let [start, end] = state.time[..] {
            self.cover(start, end, state.period);
        }
        let texts: Vec<_> = state.texts.iter().map(|text| self.tree.intern(text)).collect();
        let mut nodes: Vec<NodeId> = Vec::with_capacity(state.values.len());
        for (place, value) in state.places.chunks_exact(3).zip(state.values) {
            let own =
                |ids: &[u32], index: usize| ids.get(place[index] as usize).copied().ok_or_else(invalid_state);
            let node = match nodes.is_empty() {
                true => CallTree::ROOT,
                false => self.tree.child(own(&nodes, 0)?, own(&texts, 1)?, own(&texts, 2)?),
            };
            self.tree.add_value(node, value);
            nodes.push(node);
        }
        Ok(())
    }
}
