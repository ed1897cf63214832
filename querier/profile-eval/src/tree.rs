//! Stacks with their values, as a tree of calls whose nodes are found only when they are visited.
//!
//! It consists of *parts*, such as the trees of blocks as they are stored. A visitor joins the nodes of all parts that have the same callers.

use arrow_array::{Array, StringArray};
use sextant_tables::Stacks;

/// No stack, since stack 0 is nobody's child.
const NONE: u32 = 0;
const NO_FRAME: u32 = u32::MAX;

/// Where a node is in its program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Place<'a> {
    pub function: &'a str,
    /// Empty if unknown.
    pub file: &'a str,
    /// 0 if unknown.
    pub line: u32,
}

/// The stacks of one part that begin with the same frames.
#[derive(Clone, Copy, Debug)]
pub struct Node {
    /// The value of all these stacks.
    pub total: i128,
    /// Its last frame, as a number below [`CallTree::frames`]. Several frames may have the same place.
    pub frame: u32,
    part: u32,
    /// The first stack with these frames, their number, and the first of its children that shares all of them.
    stack: u32,
    depth: u32,
    child: u32,
}

#[derive(Clone, Debug)]
pub(crate) struct Part {
    /// Its symbols are functions.
    stacks: Stacks,
    /// The `file:line` of each symbol.
    sources: Option<StringArray>,
    values: Vec<i64>,
    branches: Vec<Branch>,
}

/// What a visit needs of a stack. It is in one place, because visits jump about in a tree that exceeds the CPU's caches.
#[derive(Clone, Copy, Debug)]
struct Branch {
    /// The sum over the stack and all its descendants.
    total: i128,
    depth: u32,
    /// The first of its own, or [`NO_FRAME`].
    frame: u32,
    /// The children that have a value among their descendants form a list, in order of depth.
    first_child: u32,
    next_sibling: u32,
}

impl Part {
    /// What a part takes for each stack, besides the stacks themselves.
    pub const STACK_BYTES: usize = size_of::<i64>() + size_of::<Branch>();

    pub fn new(stacks: Stacks, sources: Option<StringArray>, values: Vec<i64>) -> Self {
        let branch = |(stack, &value): (usize, &i64)| Branch {
            total: value.into(),
            depth: stacks.depth(stack) as u32,
            frame: stacks.own(stack).first().map_or(NO_FRAME, |&frame| frame as u32),
            first_child: NONE,
            next_sibling: NONE,
        };
        let mut branches = Vec::from_iter(values.iter().enumerate().map(branch));
        let mut is_used = Vec::from_iter(values.iter().map(|&value| value != 0));
        let mut by_depth = Vec::<Vec<u32>>::new();
        for stack in (1..values.len()).rev() {
            if is_used[stack] {
                let (parent, depth) = (stacks.parent(stack), stacks.depth(stack));
                is_used[parent] = true;
                branches[parent].total += branches[stack].total;
                by_depth.resize(by_depth.len().max(depth + 1), Vec::new());
                by_depth[depth].push(stack as u32);
            }
        }
        for stack in by_depth.into_iter().rev().flatten() {
            let sibling = std::mem::replace(&mut branches[stacks.parent(stack as usize)].first_child, stack);
            branches[stack as usize].next_sibling = sibling;
        }
        Self { stacks, sources, values, branches }
    }
}

/// The order of nodes depends on how the query was run.
#[derive(Clone, Debug)]
pub struct CallTree {
    /// Each with the number of its first frame.
    parts: Vec<(u32, Part)>,
    frames: u32,
    /// The most nodes that a response has memory for.
    pub nodes_max: usize,
}

impl Default for CallTree {
    fn default() -> Self {
        Self { parts: Vec::new(), frames: 0, nodes_max: usize::MAX }
    }
}

impl CallTree {
    pub(crate) fn push(&mut self, part: Part) {
        let first = self.frames;
        self.frames += part.stacks.symbols().len() as u32;
        self.parts.push((first, part));
    }

    /// Adds `factor` times another tree.
    pub(crate) fn add_scaled(&mut self, other: Self, factor: f64) {
        self.nodes_max = self.nodes_max.min(other.nodes_max);
        for (_, part) in other.parts {
            if factor == 1.0 {
                self.push(part);
            } else {
                let values =
                    part.values.iter().map(|&value| (value as f64 * factor).round() as i64).collect();
                self.push(Part::new(part.stacks, part.sources, values));
            }
        }
    }

    /// The nodes without a function, one for each part.
    pub fn roots(&self) -> impl Iterator<Item = Node> {
        (0..).zip(&self.parts).map(|(index, (_, part))| Node {
            total: part.branches[0].total,
            frame: 0,
            part: index,
            stack: 0,
            depth: 0,
            child: part.branches[0].first_child,
        })
    }

    /// Visits the callees of a node, and returns the value of the stacks that end at it.
    pub fn callees(&self, node: Node, mut visit: impl FnMut(Node)) -> i128 {
        let (first_frame, Part { stacks, values, branches, .. }) = &self.parts[node.part as usize];
        let (mut rest, mut own) = (Node { depth: node.depth + 1, ..node }, 0);
        while rest.child != NONE && branches[rest.child as usize].depth == node.depth {
            let Branch { total, frame, first_child, next_sibling, .. } = branches[rest.child as usize];
            if frame == NO_FRAME {
                own += total;
            } else {
                visit(Node {
                    total,
                    frame: first_frame + frame,
                    stack: rest.child,
                    child: first_child,
                    ..rest
                });
            }
            rest.total -= total;
            rest.child = next_sibling;
        }
        let stack = node.stack as usize;
        match stacks.own(stack).get(node.depth as usize - stacks.depth(stack)) {
            Some(&frame) if rest.child != NONE || values[stack] != 0 => {
                visit(Node { frame: first_frame + frame as u32, ..rest })
            }
            Some(_) => {}
            None => own += i128::from(values[stack]),
        }
        own
    }

    pub fn frames(&self) -> usize {
        self.frames as usize
    }

    /// The place of a node other than a root.
    pub fn place(&self, node: &Node) -> Place<'_> {
        let (first_frame, part) = &self.parts[node.part as usize];
        let symbol = (node.frame - first_frame) as usize;
        let source = part.sources.as_ref().and_then(|sources| sources.value(symbol).rsplit_once(':'));
        let (file, line) = source.unwrap_or_default();
        Place { function: part.stacks.symbols().value(symbol), file, line: line.parse().unwrap_or(0) }
    }

    /// About how many bytes the tree takes.
    pub fn memory(&self) -> usize {
        let bytes = |(_, part): &(u32, Part)| {
            part.stacks.memory()
                + part.sources.as_ref().map_or(0, Array::get_array_memory_size)
                + Part::STACK_BYTES * part.values.len()
        };
        self.parts.iter().map(bytes).sum()
    }
}
