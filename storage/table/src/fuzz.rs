//! Fuzzer entry points. Each accepts arbitrary bytes and must not panic or allocate more than a small multiple of the
//! input size. Each returns `true` if the input was accepted.

use arrow_array::StringArray;
use arrow_buffer::OffsetBuffer;
use sextant_tables::Stacks;

use crate::index::walk_span_index;

/// The `index` of a span block.
pub fn sidecar(bytes: &[u8]) -> bool {
    walk_span_index(bytes).is_some()
}

/// The decoded rows of a tree in `stacks.parquet`. Each has a byte for its parent, its depth and its number of frames, and then those.
pub fn stacks(mut bytes: &[u8]) -> bool {
    let number = |byte: &u8| i32::from(byte.cast_signed());
    let (mut parents, mut depths, mut lengths, mut frames) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    while let [parent, depth, length, rest @ ..] = bytes
        && let Some((own, rest)) = rest.split_at_checked(usize::from(*length))
    {
        parents.push(number(parent));
        depths.push(number(depth));
        lengths.push(own.len());
        frames.extend(own.iter().map(number));
        bytes = rest;
    }
    let (numbers, symbols) = ([parents, depths, frames].map(Into::into), StringArray::from(vec![""; 100]));
    let Ok(stacks) = Stacks::new(numbers, OffsetBuffer::from_lengths(lengths), symbols) else { return false };
    for stack in 0..stacks.count() {
        let mut frames = Vec::new();
        stacks.push_frames(stack, &mut frames);
        assert!(frames.ends_with(stacks.own(stack)) && frames.iter().all(|frame| (0..100).contains(frame)));
    }
    true
}
