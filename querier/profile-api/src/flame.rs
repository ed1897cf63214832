//! Orders call trees, prunes them to their largest nodes, and lays them out as a flame graph.
//!
//! Nothing here recurses, and nothing depends on the order of a tree's nodes.

use std::{
    array,
    cmp::Reverse,
    collections::{BinaryHeap, HashMap},
    ops::Range,
};

use sextant_profile_eval::{CallTree, NodeId, Place};
use sextant_runtime::memory::{MemoryUse, Reservation, pool};

use crate::call::{Error, Result};

/// Pyroscope's default for flame graphs.
pub const NODES_DEFAULT: usize = 8192;
pub const NODES_MAX: usize = 1 << 20;
/// About what a kept node takes here and in the response.
const NODE_BYTES: usize = 512;

const ROOT: Place<'static> = Place { function: "total", file: "", line: 0 };
const OTHER: Place<'static> = Place { function: "other", file: "", line: 0 };

/// The number of nodes that a request asks for. A negative one is as many as allowed.
pub fn node_limit(requested: Option<i64>, default: usize) -> usize {
    match requested {
        None | Some(0) => default,
        Some(n) => usize::try_from(n).unwrap_or(NODES_MAX).min(NODES_MAX),
    }
}

/// A stack, with its values in each of `N` trees.
#[derive(Clone, Copy)]
pub struct Node<'a, const N: usize> {
    pub parent: usize,
    pub depth: usize,
    pub place: Place<'a>,
    pub own: [i64; N],
    pub total: [i64; N],
}

/// One tree, or the union of the two trees of a diff.
pub struct Flame<'a, const N: usize> {
    /// Level by level, starting with the root. Siblings are adjacent, and sorted by name.
    pub nodes: Vec<Node<'a, N>>,
    memory: Reservation,
}

/// A flame graph in Pyroscope's encoding.
pub struct Levels<const N: usize> {
    pub names: Vec<String>,
    /// For each node and tree, the gap to the previous node of its level, its total and its self value; then the index of its name.
    pub levels: Vec<Vec<i64>>,
    pub totals: [i64; N],
    pub max_self: i64,
}

impl<const N: usize> Levels<N> {
    pub fn total(&self) -> i64 {
        self.totals.into_iter().fold(0, i64::saturating_add)
    }
}

impl<'a, const N: usize> Flame<'a, N> {
    /// Keeps the `limit` nodes with the largest totals. The pruned callees of a node become one named `other`, so no total changes.
    pub fn new(trees: [&'a CallTree; N], limit: usize) -> Result<Self> {
        let mut flame = Self { nodes: Vec::new(), memory: pool(MemoryUse::Query).reservation() };
        let size: usize = trees.iter().map(|tree| tree.nodes().len()).sum();
        flame.reserve(size * 20 + size.min(limit) * NODE_BYTES)?;
        let candidates = choose(&trees.map(Indexed::new), limit);

        flame.nodes.push(candidates[0].node);
        let (mut callees, mut parent) = (vec![candidates[0].callees.clone()], 0);
        while let Some(range) = callees.get(parent).cloned() {
            let (depth, mut level) = (flame.nodes[parent].depth + 1, Vec::new());
            let mut pruned = None;
            for candidate in &candidates[range.unwrap_or_default()] {
                match candidate.callees {
                    Some(_) => level.push((candidate.node, candidate.callees.clone())),
                    None => pruned = Some(sum(pruned.unwrap_or([0; N]), candidate.node.total)),
                }
            }
            if let Some(pruned) = pruned {
                // A function may be named `other` too, and siblings must differ.
                let at = level.partition_point(|(node, _)| key(&node.place) < key(&OTHER));
                if level.get(at).is_none_or(|(node, _)| node.place != OTHER) {
                    level
                        .insert(at, (Node { parent, depth, place: OTHER, own: [0; N], total: [0; N] }, None));
                }
                let other = &mut level[at].0;
                (other.own, other.total) = (sum(other.own, pruned), sum(other.total, pruned));
            }
            for (node, range) in level {
                flame.nodes.push(Node { parent, depth, ..node });
                callees.push(range);
            }
            parent += 1;
        }
        Ok(flame)
    }

    /// Takes memory from the pool of queries, until the flame graph is dropped.
    pub fn reserve(&self, bytes: usize) -> Result<()> {
        self.memory.try_grow(bytes).map_err(|e| Error::new(e.class(), e))
    }

    pub fn levels(&self) -> Levels<N> {
        let (mut names, mut indexes) = (Vec::new(), HashMap::new());
        let mut levels: Vec<Vec<i64>> = Vec::new();
        // For each node, where its next callee starts. A node's self value lies before its callees.
        let mut next: Vec<[i64; N]> = Vec::with_capacity(self.nodes.len());
        let mut previous_end = [0; N];
        for node in &self.nodes {
            if node.depth == levels.len() {
                levels.push(Vec::new());
                previous_end = [0; N];
            }
            let start = next.get(node.parent).copied().unwrap_or([0; N]);
            let level = &mut levels[node.depth];
            let gap = |side: usize| start[side].saturating_sub(previous_end[side]);
            level.extend((0..N).flat_map(|side| [gap(side), node.total[side], node.own[side]]));
            level.push(*indexes.entry(node.place.function).or_insert_with(|| {
                names.push(node.place.function.to_owned());
                names.len() as i64 - 1
            }));
            previous_end = sum(start, node.total);
            if let Some(next) = next.get_mut(node.parent) {
                *next = previous_end;
            }
            next.push(sum(start, node.own));
        }
        let max_self = self.nodes.iter().flat_map(|node| node.own).max().unwrap_or(0);
        Levels { names, levels, totals: self.nodes[0].total, max_self }
    }
}

fn sum<const N: usize>(a: [i64; N], b: [i64; N]) -> [i64; N] {
    array::from_fn(|side| a[side].saturating_add(b[side]))
}

fn key<'a>(place: &Place<'a>) -> (&'a str, &'a str, u32) {
    (place.function, place.file, place.line)
}

/// A tree with the totals and callees of its nodes.
struct Indexed<'a> {
    tree: &'a CallTree,
    totals: Vec<i64>,
    /// The root ends a list, since it is nobody's callee.
    first_callee: Vec<NodeId>,
    next_sibling: Vec<NodeId>,
}

impl<'a> Indexed<'a> {
    fn new(tree: &'a CallTree) -> Self {
        let mut first_callee = vec![CallTree::ROOT; tree.nodes().len()];
        let mut next_sibling = first_callee.clone();
        for (id, node) in tree.nodes().iter().enumerate().skip(1) {
            next_sibling[id] = std::mem::replace(&mut first_callee[node.parent as usize], id as NodeId);
        }
        Self { tree, totals: tree.totals(), first_callee, next_sibling }
    }

    fn callees(&self, id: NodeId) -> impl Iterator<Item = NodeId> {
        let some = |id: NodeId| (id != CallTree::ROOT).then_some(id);
        std::iter::successors(some(self.first_callee[id as usize]), move |id| {
            some(self.next_sibling[*id as usize])
        })
    }
}

/// A kept node, or one of its callees.
struct Candidate<'a, const N: usize> {
    node: Node<'a, N>,
    /// The tree nodes that it stands for.
    members: Range<usize>,
    /// Other candidates, sorted by name. `None` if this one is pruned.
    callees: Option<Range<usize>>,
}

/// Descends from the root, always into the largest node, so that the caller of a kept node is kept too.
fn choose<'a, const N: usize>(trees: &[Indexed<'a>; N], limit: usize) -> Vec<Candidate<'a, N>> {
    let candidate = |place, members: &[(usize, NodeId)], range: Range<usize>| {
        let mut node = Node { parent: 0, depth: 0, place, own: [0; N], total: [0; N] };
        for &(side, id) in &members[range.clone()] {
            let Indexed { tree, totals, .. } = &trees[side];
            node.own[side] = node.own[side].saturating_add(tree.nodes()[id as usize].self_value);
            node.total[side] = node.total[side].saturating_add(totals[id as usize]);
        }
        Candidate { node, members: range, callees: None }
    };
    let mut members: Vec<_> = (0..N).map(|side| (side, CallTree::ROOT)).collect();
    let mut candidates = vec![candidate(ROOT, &members, 0..N)];
    let (mut largest, mut callees) = (BinaryHeap::from([(0, Reverse(0))]), Vec::new());
    for _ in 0..=limit {
        let Some((_, Reverse(kept))) = largest.pop() else { break };
        callees.clear();
        for &(side, id) in &members[candidates[kept].members.clone()] {
            let tree = trees[side].tree;
            callees
                .extend(trees[side].callees(id).map(|id| (tree.place(&tree.nodes()[id as usize]), side, id)));
        }
        callees.sort_unstable_by_key(|(place, ..)| key(place));
        let first = candidates.len();
        for alike in callees.chunk_by(|a, b| a.0 == b.0) {
            members.extend(alike.iter().map(|&(_, side, id)| (side, id)));
            let callee = candidate(alike[0].0, &members, members.len() - alike.len()..members.len());
            let size = callee.node.total.iter().map(|total| total.unsigned_abs()).max().unwrap_or(0);
            largest.push((size, Reverse(candidates.len())));
            candidates.push(callee);
        }
        candidates[kept].callees = Some(first..candidates.len());
    }
    candidates
}
