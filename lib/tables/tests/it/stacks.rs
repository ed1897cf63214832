//! Trees of stacks.

use arrow_array::StringArray;
use arrow_buffer::OffsetBuffer;
use sextant_tables::{Stacks, StacksBuilder};

#[test]
fn equal_stacks_have_one_number_and_come_back_whole() {
    // All lists of up to five of three symbols, in a scattered order and twice.
    let list = |n: u32| {
        std::iter::successors(n.checked_sub(1), |n| (n / 3).checked_sub(1)).map(|n| n as i32 % 3).collect()
    };
    let lists: Vec<Vec<i32>> = (0..2 * 364).map(|n| list((n * 101 + 300) % 364)).collect();
    let mut builder = StacksBuilder::default();
    let numbers = Vec::from_iter(lists.iter().map(|list| builder.add(list)));
    let stacks = builder.finish(StringArray::from(vec!["a", "b", "c"])).unwrap();
    assert_eq!((stacks.count(), &numbers[..364]), (364, &numbers[364..]));
    for (list, number) in lists.iter().zip(numbers) {
        let mut frames = Vec::new();
        stacks.push_frames(number, &mut frames);
        assert_eq!(frames, *list);
    }
}

#[test]
fn stacks_that_form_no_tree_are_an_error() {
    let new = |parents: [i32; 3], depths: [i32; 3], frames: [i32; 3]| {
        let numbers = [parents, depths, frames].map(|numbers| numbers.to_vec().into());
        Stacks::new(numbers, OffsetBuffer::from_lengths([0, 2, 1]), StringArray::from(vec!["a"])).is_ok()
    };
    assert!(new([0, 0, 1], [0, 0, 2], [0; 3]));
    for (parents, depths) in [
        ([0, 2, 1], [0, 1, 1]),
        ([0, 0, -1], [0, 0, 1]),
        ([0, 0, 1], [0, 0, 3]),
        ([0, 0, 1], [0; 3]),
        ([0; 3], [-1, 0, 0]),
    ] {
        assert!(!new(parents, depths, [0; 3]), "{parents:?} {depths:?}");
    }
    assert!(!new([0, 0, 1], [0, 0, 2], [0, 1, 0]));
}
