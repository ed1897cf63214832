//! Matches the two ends of a request by its key: on this node if both are here, or else through the link table.

use std::{collections::BTreeSet, rc::Rc};

use hashbrown::HashMap;
use sextant_links::{Exchange, Found, KEYS_MAX, Link};

use crate::{SECOND_NS, place::Span};

/// By then, the agents upstream have published the calls that led to a request, unless they are behind.
const LOOKUP_DELAY_NS: u64 = 2 * SECOND_NS;
/// A request may wait in the server's backlog for longer than the table remembers it.
const REPUBLISH_NS: u64 = 5 * SECOND_NS;
/// Of calls, and of requests. Further ones are not linked.
const UNMATCHED_MAX: usize = 57_000;

#[derive(Default)]
pub(crate) struct Hops {
    /// Calls whose server was not seen, when each is to be published, and the `id_low` that it was published with if that may be revoked.
    calls: HashMap<u64, (Rc<Span>, u64, Option<u64>)>,
    /// Requests whose client was not seen.
    requests: HashMap<u64, Rc<Span>>,
    /// The starts and keys of those that are still to be looked up.
    lookups: BTreeSet<(u64, u64)>,
}

impl Hops {
    pub fn add_call(&mut self, key: u64, call: &Rc<Span>) {
        // A write over TLS may be reported after its read. It is still published, since the server's calls may refer to its key.
        if let Some(request) = self.requests.remove(&key) {
            pair(call, &request);
        }
        if self.calls.len() < UNMATCHED_MAX {
            call.is_announced.set(Some(true));
            self.calls.insert(key, (call.clone(), 0, None));
        }
    }

    pub fn add_request(&mut self, key: u64, request: &Rc<Span>) {
        if let Some((call, ..)) = self.calls.remove(&key) {
            pair(&call, request);
        } else if self.requests.len() < UNMATCHED_MAX
            && self.requests.try_insert(key, request.clone()).is_ok()
        {
            request.is_announced.set(None);
            self.lookups.insert((request.start_ns, key));
        } else {
            request.finalize();
        }
    }

    pub fn due_keys(&self, now_ns: u64) -> usize {
        let lookups = self.lookups.range(..(now_ns.saturating_sub(LOOKUP_DELAY_NS), 0));
        let mut keys = lookups.take(KEYS_MAX).count();
        for (call, due_ns, tentative_id) in self.calls.values() {
            if keys >= KEYS_MAX || tentative_id.is_some_and(|id| id != call.trace().id_low) {
                return KEYS_MAX;
            }
            keys += usize::from(*due_ns < now_ns);
        }
        keys
    }

    pub fn next_exchange(&mut self, now_ns: u64) -> Option<Exchange> {
        let mut calls = Vec::new();
        self.calls.retain(|&key, (call, due_ns, tentative_id)| {
            if tentative_id.is_some_and(|id| id != call.trace().id_low) {
                *due_ns = 0;
            }
            *tentative_id = call.is_tentative().then(|| call.trace().id_low);
            let is_kept = call.is_open.get() || tentative_id.is_some();
            if *due_ns >= now_ns || calls.len() == KEYS_MAX {
                return *due_ns == 0 || is_kept;
            }
            calls.push(Link { key, trace: call.trace() });
            *due_ns = now_ns.saturating_add(REPUBLISH_NS);
            is_kept
        });
        let mut exchange = Exchange { calls, ..Exchange::default() };
        let due = self.lookups.extract_if(..(now_ns.saturating_sub(LOOKUP_DELAY_NS), 0), |_| true);
        for (start_ns, key) in due.filter(|(_, key)| self.requests.contains_key(key)).take(KEYS_MAX) {
            exchange.lookups.push(key);
            exchange.waited_ms.push(((now_ns - start_ns) / 1_000_000).try_into().unwrap_or(u32::MAX));
        }
        (exchange.calls.len() + exchange.lookups.len() > 0).then_some(exchange)
    }

    pub fn resolve(&mut self, lookups: &[u64], found: &Found) {
        for Link { key, trace } in &found.links {
            if let Some(request) = self.requests.get(key) {
                request.is_announced.set(Some(true));
                if request.is_unresolved() {
                    request.join(*key, *trace);
                }
            }
        }
        let mut deferred = found.deferred.iter().peekable();
        for key in lookups {
            if deferred.next_if_eq(&key).is_some() {
                self.lookups.extend(self.requests.get(key).map(|request| (request.start_ns, *key)));
            } else if let Some(request) = self.requests.remove(key) {
                request.is_announced.update(|is| is.or(Some(false)));
                request.finalize();
            }
        }
    }
}

fn pair(call: &Rc<Span>, request: &Rc<Span>) {
    call.is_announced.set(Some(true));
    request.is_announced.set(Some(true));
    if request.is_unresolved() {
        request.follow(call);
    }
}
