//! Random trees of calls across clusters whose clocks differ by hours, and whose agents stall for up to five seconds.

use std::{
    collections::{HashMap, HashSet},
    ops::Range,
    time::{Duration, Instant},
};

use sextant_ebpf_linking::{Io, Linker, SpanIds};
use sextant_ebpf_protocols::{
    Direction::{self, Read, Write},
    Role::{self, Client, Server},
};
use sextant_links::{Due, Exchange, Found, LinkTable, Pace};
use sextant_testkit::Mutator;

use crate::node::{MS, Node, OK, get, io};

const NODES: usize = 4;
const TRACES: u64 = 150;

/// A connection, which has one request, and one of its ends.
type End = (u64, Role);

struct World {
    random: Mutator<'static>,
    events: [Vec<(Io<'static>, Role)>; NODES],
    /// The trace and the parent of each span.
    truth: HashMap<End, (u64, Option<End>)>,
    now_ns: u64,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut world = Self {
            random: Mutator::new(seed, &[]),
            events: Default::default(),
            truth: HashMap::new(),
            now_ns: 0,
        };
        for trace in 0..TRACES {
            world.now_ns = trace * 200 * MS;
            world.request(trace, None, 0);
        }
        world
    }

    /// Node 0 has the roots, and nothing else. A request's thread has the number of its connection.
    fn request(&mut self, trace: u64, caller: Option<(usize, u64)>, depth: usize) {
        let id = self.truth.len() as u64 + 1;
        let node = caller.map_or(0, |_| 1 + self.random.below(NODES - 1));
        self.truth.insert((id, Server), (trace, caller.map(|_| (id, Client))));
        if let Some(caller) = caller {
            self.truth.insert((id, Client), (trace, Some((caller.1, Server))));
            self.event(caller, (id, Client), Write);
        }
        self.event((node, id), (id, Server), Read);
        for _ in 0..if depth < 6 { self.random.below(3) } else { 0 } {
            self.request(trace, Some((node, id)), depth + 1);
        }
        self.event((node, id), (id, Server), Write);
        if let Some(caller) = caller {
            self.event(caller, (id, Client), Read);
        }
    }

    /// Some steps take longer than the table remembers.
    fn event(&mut self, (node, thread): (usize, u64), (id, role): End, direction: Direction) {
        let most_ms = if self.random.below(50) == 0 { 60_000 } else { 50 };
        self.now_ns += (1 + self.random.below(most_ms) as u64) * MS;
        self.events[node].push((io(id, role, direction, thread, self.now_ns), role));
    }

    /// Returns the stored spans. The backend is down during `outage_s`, and loses its table.
    fn run(&mut self, ratio: f32, rates: [u64; NODES], outage_s: Range<u64>) -> HashMap<End, SpanIds> {
        let (start, mut table) = (Instant::now(), LinkTable::new(usize::MAX));
        let mut nodes: [_; NODES] =
            std::array::from_fn(|i| Node::new(Linker::new(ratio, rates[i], i as u64)));
        self.events.iter_mut().for_each(|events| events.sort_by_key(|(io, _)| !io.time_ns));
        let end_ns = self.events[0][0].0.time_ns + 20_000 * MS;
        let mut paces: [Pace; NODES] = Default::default();
        let mut stalled_until_ns = [0; NODES];
        for now_ns in (1000 * MS..end_ns).step_by(250 * MS as usize) {
            let is_down = outage_s.contains(&(now_ns / 1000 / MS));
            if is_down {
                table = LinkTable::new(usize::MAX);
            }
            for (i, node) in nodes.iter_mut().enumerate() {
                if now_ns < stalled_until_ns[i] {
                    continue;
                }
                // A table that has just started knows of no stalled agent.
                if outage_s.is_empty() && self.random.below(40) == 0 {
                    stalled_until_ns[i] = now_ns + self.random.below(5000) as u64 * MS;
                }
                let (read_ns, skew_ns) =
                    (now_ns - self.random.below(1000) as u64 * MS, i as u64 * 3_600_000 * MS);
                while let Some((io, role)) = self.events[i].pop_if(|(io, _)| io.time_ns < read_ns) {
                    let text = if (role == Server) == (io.direction == Read) { &get("/") } else { OK };
                    node.feed(Io { time_ns: io.time_ns + skew_ns, ..io }, text);
                }
                let Some(due) = paces[i].poll(read_ns + skew_ns, node.linker.due_keys(read_ns + skew_ns))
                else {
                    node.release(true);
                    continue;
                };
                let exchange = node.linker.next_exchange(read_ns + skew_ns).unwrap_or_default();
                let lag_ms = (due != Due::Leave).then_some(((now_ns - read_ns) / MS) as u32);
                let cluster = Some(["eu", "us"][i % 2].to_owned());
                let exchange = Exchange { agent: i as u64, lag_ms, cluster, ..exchange };
                let now = start + Duration::from_nanos(now_ns);
                let found = if is_down { Found::default() } else { table.apply("a", &exchange, now) };
                node.linker.resolve(&exchange.lookups, &found);
                node.release(true);
            }
        }
        assert!(nodes.iter().all(|node| node.held.is_empty()));
        nodes.into_iter().flat_map(|node| node.spans).map(|(id, role, ids)| ((id, role), ids)).collect()
    }

    /// Checks that each span has its true parent, in its own trace. Returns the number of traces, and of the spans that they lack.
    fn check(&self, spans: &HashMap<End, SpanIds>) -> (u64, usize) {
        for (end, span) in spans {
            let parent = self.truth[end].1.map(|parent| spans[&parent]);
            assert_eq!(span.parent_id, parent.map(|parent| parent.span_id));
            assert!(parent.is_none_or(|parent| parent.trace_id == span.trace_id));
        }
        let traces: HashSet<_> = spans.keys().map(|end| self.truth[end].0).collect();
        assert_eq!(spans.values().map(|span| span.trace_id).collect::<HashSet<_>>().len(), traces.len());
        (
            traces.len() as u64,
            self.truth.values().filter(|(trace, _)| traces.contains(trace)).count() - spans.len(),
        )
    }
}

#[test]
fn traces_are_kept_or_dropped_whole() {
    for seed in 1..4 {
        for (ratio, first_rate, expected) in
            [(1.0, 2000, TRACES..=TRACES), (0.3, 2000, 25..=65), (1.0, 2, 25..=65)]
        {
            let mut world = World::new(seed);
            let spans = world.run(ratio, [first_rate, 2000, 2000, 2000], 0..0);
            let (traces, missing) = world.check(&spans);
            assert!(
                expected.contains(&traces) && missing == 0,
                "seed {seed}: {traces} traces lack {missing} spans"
            );
        }
    }
}

#[test]
fn a_busy_node_downstream_leaves_no_dangling_parent() {
    let mut world = World::new(4);
    let spans = world.run(1.0, [2000, 2, 2000, 2000], 0..0);
    assert!(matches!(world.check(&spans), (TRACES, 1..)));
}

#[test]
fn an_outage_costs_links_but_no_spans() {
    for outage_s in [10..15, 0..u64::MAX] {
        let mut world = World::new(5);
        let spans = world.run(1.0, [2000; NODES], outage_s.clone());
        for (end, (trace, parent)) in &world.truth {
            let (found, parent) = (spans[end].parent_id, parent.map(|parent| spans[&parent].span_id));
            let may_be_cut = end.1 == Server && trace / 5 < outage_s.end;
            assert!(found == parent || (found.is_none() && may_be_cut));
        }
    }
}
