//! Orders call trees, prunes them to their largest nodes, and lays them out as a flame graph.
//!
//! Nothing here recurses, and nothing depends on the order of a tree's nodes.

use std::{array, cmp::Reverse, collections::BinaryHeap, ops::Range};

use hashbrown::HashMap;
use sextant_profile_eval::{CallTree, Node as Member, Place};
use sextant_runtime::memory::{MemoryUse, Reservation, pool};

use crate::call::{Error, Result};

/// Pyroscope's default for flame graphs.
pub const NODES_DEFAULT: usize = 8192;
pub const NODES_MAX: usize = 1 << 20;
/// About what a kept node takes here and in the response.
const NODE_BYTES: usize = 512;

/// The memory of the nodes that are looked at is reserved in steps of this size.
const RESERVED_BYTES: usize = 64 << 10;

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
        let limit = trees.iter().map(|tree| tree.nodes_max).fold(limit, usize::min);
        let Chosen { candidates, kept, places } = flame.choose(trees, limit)?;

        let (own, total) = (kept[0].own, candidates[0].total);
        flame.nodes.push(Node { parent: 0, depth: 0, place: ROOT, own, total });
        let (mut callees, mut parent) = (vec![Some(kept[0].callees.clone())], 0);
        while let Some(range) = callees.get(parent).cloned() {
            let (depth, mut level) = (flame.nodes[parent].depth + 1, Vec::new());
            let mut pruned = None;
            for &Candidate { place, total, kept: index, .. } in &candidates[range.unwrap_or_default()] {
                match index.map(|index| &kept[index as usize]) {
                    Some(Kept { own, callees }) => {
                        level.push((
                            Node { parent, depth, place: places[place as usize], own: *own, total },
                            Some(callees.clone()),
                        ));
                    }
                    None => pruned = Some(sum(pruned.unwrap_or([0; N]), total)),
                }
            }
            level.sort_unstable_by_key(|(node, _)| node.place);
            if let Some(pruned) = pruned {
                // A function may be named `other` too, and siblings must differ.
                let at = level.partition_point(|(node, _)| node.place < OTHER);
                if level.get(at).is_none_or(|(node, _)| node.place != OTHER) {
                    level
                        .insert(at, (Node { parent, depth, place: OTHER, own: [0; N], total: [0; N] }, None));
                }
                let other = &mut level[at].0;
                (other.own, other.total) = (sum(other.own, pruned), sum(other.total, pruned));
            }
            for (node, range) in level {
                flame.nodes.push(node);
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

fn clamped<const N: usize>(values: [i128; N]) -> [i64; N] {
    values.map(|value| value.clamp(i64::MIN.into(), i64::MAX.into()) as i64)
}

/// A kept node, or one of its callees.
struct Candidate<const N: usize> {
    place: u32,
    total: [i64; N],
    /// The nodes of the trees that it stands for.
    members: Range<u32>,
    /// `None` if it is pruned.
    kept: Option<u32>,
}

impl<const N: usize> Candidate<N> {
    fn size(&self) -> u64 {
        self.total.iter().map(|total| total.unsigned_abs()).max().unwrap_or(0)
    }
}

struct Kept<const N: usize> {
    own: [i64; N],
    /// Candidates, the largest first.
    callees: Range<usize>,
}

struct Chosen<'a, const N: usize> {
    /// Both begin with the root.
    candidates: Vec<Candidate<N>>,
    kept: Vec<Kept<N>>,
    places: Vec<Place<'a>>,
}

impl<'a, const N: usize> Flame<'a, N> {
    /// Descends from the root, always into the largest node, so that the caller of a kept node is kept too. Among equal nodes,
    /// it takes the one whose caller came first, and then the first by name.
    fn choose(&self, trees: [&'a CallTree; N], limit: usize) -> Result<Chosen<'a, N>> {
        let candidate = |place, members: &[(u32, usize, Member)], range: Range<usize>| {
            let mut total = [0; N];
            members[range.clone()].iter().for_each(|(_, side, member)| total[*side] += member.total);
            Candidate {
                place,
                total: clamped(total),
                members: range.start as u32..range.end as u32,
                kept: None,
            }
        };
        // Each with its place and its tree.
        let mut members =
            Vec::from_iter((0..N).flat_map(|side| trees[side].roots().map(move |root| (0, side, root))));
        let (mut candidates, mut kept) = (vec![candidate(0, &members, 0..members.len())], Vec::new());
        let (mut places, mut numbers) = (vec![ROOT], HashMap::new());
        let mut of_frames = trees.map(|tree| vec![0_u32; tree.frames()]);
        // Of the callees of each kept node, the largest that is not kept yet, and where those callees end.
        let (mut largest, mut reserved) = (BinaryHeap::from([(0, Reverse(0), 1)]), 0);
        while kept.len() <= limit
            && let Some((_, Reverse(index), end)) = largest.pop()
        {
            largest.extend(
                candidates[index + 1..end].first().map(|next| (next.size(), Reverse(index + 1), end)),
            );
            let (first_member, mut own) = (members.len(), [0; N]);
            for at in candidates[index].members.clone() {
                let (_, side, caller) = members[at as usize];
                own[side] += trees[side].callees(caller, |callee| {
                    let number = &mut of_frames[side][callee.frame as usize];
                    if *number == 0 {
                        *number = *numbers.entry(trees[side].place(&callee)).or_insert_with_key(|place| {
                            places.push(*place);
                            places.len() as u32 - 1
                        });
                    }
                    members.push((*number, side, callee));
                });
            }
            members[first_member..].sort_unstable_by_key(|(place, ..)| *place);
            let (first, mut start) = (candidates.len(), first_member);
            for alike in members[first_member..].chunk_by(|a, b| a.0 == b.0) {
                candidates.push(candidate(alike[0].0, &members, start..start + alike.len()));
                start += alike.len();
            }
            let place = |callee: &Candidate<N>| &places[callee.place as usize];
            candidates[first..]
                .sort_unstable_by(|a, b| b.size().cmp(&a.size()).then_with(|| place(a).cmp(place(b))));
            largest.extend(
                candidates.get(first).map(|callee| (callee.size(), Reverse(first), candidates.len())),
            );
            candidates[index].kept = Some(kept.len() as u32);
            kept.push(Kept { own: clamped(own), callees: first..candidates.len() });
            let bytes = size_of_val(&members[..])
                + size_of_val(&candidates[..])
                + size_of_val(largest.as_slice())
                + kept.len() * NODE_BYTES;
            if bytes > reserved {
                let more = (bytes - reserved).next_multiple_of(RESERVED_BYTES);
                self.reserve(more)?;
                reserved += more;
            }
        }
        Ok(Chosen { candidates, kept, places })
    }
}
