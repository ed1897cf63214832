//! Sums the values of stacks that come as lists of frames, by building a tree of them.

use std::sync::Arc;

use arrow_array::StringArray;
use hashbrown::HashMap;
use prost::{
    Message,
    bytes::Bytes,
    encoding::{decode_varint, encode_varint},
};
use sextant_tables::{Result, StacksBuilder};

use crate::{aggregate::invalid_state, tree::Part};

/// The id of the empty text.
pub(crate) const EMPTY: u32 = 0;

/// A partial result: a node for each frame. Node 0 is the root. The packed lists stay encoded, which takes a third of the memory.
#[derive(Message)]
pub(crate) struct State {
    #[prost(string, repeated, tag = "1")]
    texts: Vec<String>,
    /// The parent, function and source of each node.
    #[prost(bytes = "bytes", tag = "2")]
    places: Bytes,
    /// The value of each node, as `sint64`.
    #[prost(bytes = "bytes", tag = "3")]
    values: Bytes,
    #[prost(int64, tag = "4")]
    pub period: i64,
    /// The start and the end, or nothing.
    #[prost(int64, repeated, tag = "5")]
    pub time: Vec<i64>,
}

pub(crate) struct ListSums {
    stacks: StacksBuilder,
    values: Vec<i64>,
    /// The ids of the function and the source of each frame.
    frames: Vec<[u32; 2]>,
    frame_ids: HashMap<[u32; 2], i32>,
    texts: Vec<Arc<str>>,
    text_ids: HashMap<Arc<str>, u32>,
    text_bytes: usize,
}

impl Default for ListSums {
    fn default() -> Self {
        let (stacks, frames, frame_ids, texts, text_ids) = Default::default();
        let mut sums = Self { stacks, values: vec![0], frames, frame_ids, texts, text_ids, text_bytes: 0 };
        sums.text("");
        sums
    }
}

impl ListSums {
    pub fn text(&mut self, text: &str) -> u32 {
        if let Some(&id) = self.text_ids.get(text) {
            return id;
        }
        let (id, text) = (self.texts.len() as u32, Arc::<str>::from(text));
        self.text_bytes += text.len();
        self.texts.push(text.clone());
        self.text_ids.insert(text, id);
        id
    }

    /// The frame with these texts as its function and its source.
    #[inline]
    pub fn frame(&mut self, texts: [u32; 2]) -> i32 {
        *self.frame_ids.entry(texts).or_insert_with(|| {
            self.frames.push(texts);
            self.frames.len() as i32 - 1
        })
    }

    /// The number of the stack with these frames, the outermost first.
    pub fn stack(&mut self, frames: &[i32]) -> usize {
        let stack = self.stacks.add(frames);
        self.values.resize(self.values.len().max(stack + 1), 0);
        stack
    }

    pub fn add(&mut self, stack: usize, value: i64) {
        self.values[stack] = self.values[stack].saturating_add(value);
    }

    pub fn memory(&self) -> usize {
        let texts = self.text_ids.allocation_size() + 32 * self.texts.len() + self.text_bytes;
        let frames = self.frame_ids.allocation_size() + 8 * self.frames.capacity();
        self.stacks.memory() + Part::STACK_BYTES * self.values.len() + frames + texts
    }

    /// The functions of all frames, or their sources.
    fn symbols(&self, side: usize) -> StringArray {
        StringArray::from_iter_values(self.frames.iter().map(|frame| &self.texts[frame[side] as usize]))
    }

    pub fn finish(self) -> Result<Part> {
        let sources = self.frames.iter().any(|[_, source]| *source != EMPTY).then(|| self.symbols(1));
        let functions = self.symbols(0);
        Ok(Part::new(self.stacks.finish(functions)?, sources, self.values))
    }

    pub fn state(&self) -> Result<State> {
        let stacks = self.stacks.clone().finish(self.symbols(0))?;
        let (([.., frames], ends, _), mut places) = (stacks.parts(), vec![0; 3]);
        // The node of a stack's frame at a depth, where its own frames have one.
        let node = |stack: usize, depth: usize| ends[stack] as usize + depth - stacks.depth(stack);
        let mut sums = vec![0; frames.len() + 1];
        for (stack, &value) in self.values.iter().enumerate() {
            let mut parent = node(stacks.parent(stack), stacks.depth(stack));
            for (id, &frame) in (ends[stack] as usize + 1..).zip(stacks.own(stack)) {
                let [function, source] = self.frames[frame as usize].map(u64::from);
                [std::mem::replace(&mut parent, id) as u64, function, source]
                    .into_iter()
                    .for_each(|number| encode_varint(number, &mut places));
            }
            sums[parent] = value;
        }
        let mut values = Vec::new();
        sums.into_iter()
            .for_each(|value: i64| encode_varint(((value << 1) ^ (value >> 63)) as u64, &mut values));
        let texts = self.texts.iter().map(|text| (**text).to_owned()).collect();
        Ok(State { texts, places: places.into(), values: values.into(), period: 0, time: Vec::new() })
    }

    pub fn add_state(&mut self, state: &State) -> Result<()> {
        let texts: Vec<_> = state.texts.iter().map(|text| self.text(text)).collect();
        let (mut places, mut values) = (&state.places[..], &state.values[..]);
        let next = |list: &mut &[u8]| decode_varint(list).map_err(|_| invalid_state());
        let text = |index: u64| texts.get(index as usize).copied().ok_or_else(invalid_state);
        let (mut nodes, mut frames) = (Vec::<(u32, i32)>::new(), Vec::new());
        while !values.is_empty() {
            let (parent, function, source) = (next(&mut places)?, next(&mut places)?, next(&mut places)?);
            if parent >= nodes.len().max(1) as u64 {
                return Err(invalid_state());
            }
            nodes.push((parent as u32, self.frame([text(function)?, text(source)?])));
            let value @ 1.. = next(&mut values)? else { continue };
            let callers = std::iter::successors(Some(nodes.len() - 1), |&node| Some(nodes[node].0 as usize));
            frames.clear();
            frames.extend(callers.take_while(|&node| node > 0).map(|node| nodes[node].1));
            frames.reverse();
            let stack = self.stack(&frames);
            self.add(stack, (value >> 1) as i64 ^ -((value & 1) as i64));
        }
        Ok(())
    }
}
