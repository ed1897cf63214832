//! Follows the requests of a node from their start to their end.

use std::{mem, rc::Rc};

use hashbrown::{HashMap, HashSet};
use sextant_ebpf_protocols::{Connection, Request, Role};
use sextant_links::{Exchange, Found, Trace};

use crate::{
    Flow, Io, Place,
    flow::Open,
    hash,
    hops::Hops,
    parents::Parents,
    place::Span,
    pools::{LineageId, Pools},
    sampling::Sampler,
};

/// The parents of at least this many unused connections are remembered.
const CONNECTS: usize = 3500;
/// At least this many received `traceparent` headers are remembered.
const RECEIVED: usize = 14_000;

#[derive(Default)]
struct Caller {
    parent: Option<Rc<Span>>,
    lineage: Option<LineageId>,
}

/// Places the requests of one node. Times are on any one clock of that node.
pub struct Linker {
    parents: Parents,
    pools: Pools,
    hops: Hops,
    sampler: Sampler,
    /// The parents of `connect` calls by socket: the newer and the older.
    connects: [HashMap<u64, Caller>; 2],
    /// Hashes of a process and a `traceparent` that it has received: the newer and the older.
    received: [HashSet<u64>; 2],
    seed: u64,
    ids: u64,
}

impl Linker {
    /// Ids follow from `seed`, which must be random.
    pub fn new(sample_ratio: f32, spans_per_second: u64, seed: u64) -> Self {
        let (parents, hops, connects) = Default::default();
        Self {
            parents,
            pools: Pools::default(),
            hops,
            sampler: Sampler::new(sample_ratio, spans_per_second as f64),
            connects,
            received: Default::default(),
            seed,
            ids: 0,
        }
    }

    /// Call it after `parser` was fed the bytes of `io`, with the requests that they finished.
    pub fn transfer(&mut self, flow: &mut Flow, parser: &Connection, io: &Io<'_>, finished: &[Request]) {
        let Some(role) = parser.role().filter(|_| !self.sampler.is_off()) else { return };
        flow.advance(parser, role, io);
        if io.carries_requests(role) {
            self.begin_new(flow, parser, io);
        } else if let Some(Open { serving: Some(serving), .. }) = flow.open.borrow().front()
            // Not `100 Continue`, nor HTTP/2's control frames.
            && parser.open_requests().next().is_none_or(|request| !request.status.is_empty())
        {
            self.parents.respond(serving, io);
        }
        // A failed login, for example, is a request only in hindsight.
        for request in finished {
            self.begin(flow, request, io);
        }
    }

    /// Ends a request of a connection.
    pub fn finish(&mut self, flow: &mut Flow, request: &Request) -> Place {
        let index = request.offset().and_then(|offset| flow.find(offset).ok());
        match index.and_then(|index| flow.open.borrow_mut().remove(index)) {
            Some(Open { place, .. }) => {
                place.span.is_open.set(false);
                place
            }
            None => {
                let span = self.unlinked(request, None);
                self.place(span)
            }
        }
    }

    /// Notes the parent of a `connect`, in case it fails.
    pub fn connect(&mut self, io: &Io<'_>) {
        let caller = self.caller(None, io);
        if caller.parent.is_some() || caller.lineage.is_some() {
            if self.connects[0].len() >= CONNECTS {
                self.connects[1] = mem::take(&mut self.connects[0]);
            }
            self.connects[0].insert(io.socket, caller);
        }
    }

    /// The place of a `connect` that has failed.
    pub fn failed_connect(&mut self, socket: u64, start_ns: u64) -> Place {
        let caller = self.connects.iter_mut().find_map(|callers| callers.remove(&socket));
        let span = self.call(None, start_ns, caller.unwrap_or_default());
        self.place(span)
    }

    /// The number of calls and lookups for [`sextant_links::Pace`]. A revocation cannot wait, so it counts as a full exchange.
    pub fn due_keys(&mut self, now_ns: u64) -> usize {
        self.pools.expire(now_ns);
        self.hops.due_keys(now_ns)
    }

    /// What is due for the link table, given that all events before `now_ns` were fed. Call it at that pace, until it
    /// returns `None`. With `u64::MAX`, everything is due.
    pub fn next_exchange(&mut self, now_ns: u64) -> Option<Exchange> {
        self.pools.expire(now_ns);
        self.hops.next_exchange(now_ns)
    }

    /// Must follow each exchange. If that failed, nothing was found.
    pub fn resolve(&mut self, lookups: &[u64], found: &Found) {
        self.hops.resolve(lookups, found);
    }

    /// Forgets idle threads and closed sockets. Call it every second or so.
    pub fn expire(&mut self, now_ns: u64) {
        self.parents.expire(now_ns);
        self.pools.expire(now_ns);
    }

    fn begin_new(&mut self, flow: &mut Flow, parser: &Connection, io: &Io<'_>) {
        let placed = flow.placed;
        for request in parser.open_requests() {
            let Some(offset) = request.offset() else { continue };
            if offset < placed {
                // A `traceparent` may come after the first bytes.
                if let (Some(parent), Ok(index)) = (request.parent, flow.find(offset))
                    && flow.open.borrow()[index].place.span.parent_id()
                        != Some(u64::from_be_bytes(parent.span_id))
                {
                    let earlier = flow.open.borrow_mut().remove(index).map(|open| open.place.end.clone());
                    self.begin(flow, request, io);
                    if let Some(end) = earlier.filter(|end| end.is_announced.get() != Some(false)) {
                        flow.open.borrow_mut()[index].place.end = end;
                    }
                }
                return;
            }
            flow.placed = flow.placed.max(offset + 1);
            self.begin(flow, request, io);
        }
    }

    /// Does nothing if the request has begun.
    fn begin(&mut self, flow: &mut Flow, request: &Request, io: &Io<'_>) {
        let Some(offset) = request.offset() else { return };
        let Err(index) = flow.find(offset) else { return };
        let (key, start_ns, stream) = (flow.key(request, io), request.start_ns, request.stream());
        let cause = stream.and_then(|stream| flow.take_cause(stream)).or(io.cause);
        let is_forwarded = self.is_forwarded(request, io.pid);
        let span = match (request.parent, request.role, key) {
            (None, Role::Client, _) => {
                self.connects[0].remove(&io.socket);
                let caller = self.caller(Some(request), &Io { cause, ..*io });
                let span = self.call(key, start_ns, caller);
                key.into_iter().for_each(|key| self.hops.add_call(key, &span));
                span
            }
            (None, Role::Server, Some(key)) => {
                let trace = Trace { id_high: key, is_provisional: true, ..self.new_trace(start_ns) };
                let span = Span::new(self.new_id(), start_ns, None, trace);
                self.hops.add_request(key, &span);
                span
            }
            (Some(_), Role::Client, Some(key)) if is_forwarded => {
                let span = self.unlinked(request, Some(key));
                self.hops.add_call(key, &span);
                span
            }
            (Some(_), Role::Server, Some(key)) => {
                let span = self.unlinked(request, None);
                self.hops.add_request(key, &span);
                span
            }
            _ => self.unlinked(request, None),
        };
        let serving =
            (request.role == Role::Server).then(|| self.parents.serve(&span, &flow.open, io)).flatten();
        flow.open.borrow_mut().insert(index, Open { offset, stream, place: self.place(span), serving });
    }

    /// Notes a server's `traceparent`, and tells whether a call passes one on unchanged, which no instrumented process does.
    fn is_forwarded(&mut self, request: &Request, pid: u32) -> bool {
        let Some(parent) = request.parent else { return false };
        let header = hash(u64::from_be_bytes(parent.span_id), pid.into());
        if request.role == Role::Server {
            if self.received[0].len() >= RECEIVED {
                self.received[1] = mem::take(&mut self.received[0]);
            }
            self.received[0].insert(header);
        }
        request.role == Role::Client && self.received.iter().any(|headers| headers.contains(&header))
    }

    fn caller(&mut self, call: Option<&Request>, io: &Io<'_>) -> Caller {
        Caller { parent: self.parents.find(call, io), lineage: io.lineage() }
    }

    fn call(&mut self, key: Option<u64>, start_ns: u64, Caller { parent, lineage }: Caller) -> Rc<Span> {
        let is_late = parent.is_none();
        let span = Span::new(key.unwrap_or_else(|| self.new_id()), start_ns, None, self.new_trace(start_ns));
        // While the bucket is overdrawn, the new trace is dropped, and with it all that the call leads to.
        if let Some(parent) =
            parent.filter(|parent| parent.start_ns <= start_ns && !self.sampler.is_overdrawn())
        {
            span.follow(&parent);
        }
        self.pools.judge(&span, is_late, lineage);
        span
    }

    /// A span with no parent but that of its `traceparent`.
    fn unlinked(&mut self, request: &Request, id: Option<u64>) -> Rc<Span> {
        let mut trace = self.new_trace(request.start_ns);
        if let Some(parent) = request.parent.filter(|_| !self.sampler.is_off()) {
            let id = u128::from_be_bytes(parent.trace_id);
            trace = Trace {
                id_high: (id >> 64) as u64,
                id_low: id as u64,
                is_sampled: Some(parent.is_sampled),
                ..trace
            };
        }
        let parent_id = request.parent.map(|parent| u64::from_be_bytes(parent.span_id));
        Span::new(id.unwrap_or_else(|| self.new_id()), request.start_ns, parent_id, trace)
    }

    fn place(&self, span: Rc<Span>) -> Place {
        Place { charge: self.sampler.charge(&span.trace()), end: span.clone(), span }
    }

    fn new_trace(&mut self, now_ns: u64) -> Trace {
        Trace { id_high: self.new_id(), id_low: self.new_id(), ..self.sampler.admit(now_ns) }
    }

    fn new_id(&mut self) -> u64 {
        self.ids += 1;
        hash(self.ids, self.seed)
    }
}
