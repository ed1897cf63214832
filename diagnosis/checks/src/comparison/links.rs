//! Compares the two ends of a bad link by their other edges.

use crate::{EXTERNAL, Object, view::View};

/// One end, and how many of its edges have the fault or are known to be spared. The link itself has it.
#[derive(Clone, Copy)]
pub struct End<'v> {
    pub id: &'v Object,
    /// Whether it is more than a name for the callers outside.
    pub is_inside: bool,
    pub hit: usize,
    pub spared: usize,
}

/// Takes the client and the server, and returns first the one that fits better. `has_fault` is `None` for an edge that cannot tell.
pub fn compare<'v>(
    view: &View<'_>,
    link: [&'v Object; 2],
    has_fault: impl Fn(&(Object, Object)) -> Option<bool>,
) -> [End<'v>; 2] {
    let (callers, callees) = (&view.dependencies.callers, &view.dependencies.callees);
    let mut ends = link.map(|id| {
        let inbound = callers.of(id).iter().map(|client| (client.clone(), id.clone()));
        let edges = inbound.chain(callees.of(id).iter().map(|server| (id.clone(), server.clone())));
        let edges = edges.filter(|ends| ends.0.kind != EXTERNAL && view.traffic.edges.contains_key(ends));
        let known = Vec::from_iter(edges.filter_map(|ends| has_fault(&ends)));
        let hit = known.iter().filter(|is_hit| **is_hit).count();
        End {
            id,
            is_inside: id.kind != EXTERNAL || callees.of(id).is_empty(),
            hit,
            spared: known.len() - hit,
        }
    });
    // One spared edge speaks against an end as much as many do. In a tie, the server comes first.
    ends.sort_by_key(|end| (end.is_inside, end.hit, end.spared == 0));
    ends.reverse();
    ends
}

impl End<'_> {
    /// Whether the fault is in more of its edges than in the other end's, and in most of them.
    pub fn beats(self, other: Self) -> bool {
        self.hit > other.hit && self.hit > self.spared
    }
}
