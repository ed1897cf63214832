//! Bounds the names of each service's requests, and keeps one-off paths out of metric labels.

use std::collections::VecDeque;

use hashbrown::HashMap;
use sextant_ebpf_protocols::{Limiter, Patterns, Request, Role};

use crate::requests::{
    attribution::Names,
    reader::SECOND_NS,
    totals::{Observation, Totals},
};

const LIMITERS_MAX: usize = 1024;
const FIRSTS_MAX: usize = 2048;
/// The first request of a route waits at least this long for a second, so that it can count under the route's name too.
const FIRST_WAIT_NS: u64 = SECOND_NS;

struct First {
    request: Request,
    service: String,
    namespace: String,
    observation: Observation,
    due_ns: u64,
}

pub(super) struct Naming<'a> {
    patterns: &'a Patterns,
    /// By service, for clients and for servers.
    limiters: HashMap<String, [Limiter; 2]>,
    firsts: VecDeque<First>,
}

impl<'a> Naming<'a> {
    pub fn new(patterns: &'a Patterns) -> Self {
        Self { patterns, limiters: HashMap::new(), firsts: VecDeque::new() }
    }

    /// Returns whether the request is the first of its route.
    pub fn apply(&mut self, service: &str, request: &mut Request) -> bool {
        if self.patterns.apply(request) {
            return false;
        }
        let limiter = self.limiter(service, request.role);
        limiter.apply(request);
        request.protocol.has_http_semantics() && limiter.one_off_label(&request.target).is_some()
    }

    /// Counts the first request of a route later.
    pub fn defer(
        &mut self,
        request: Request,
        names: &Names,
        observation: Observation,
        now_ns: u64,
        totals: &mut Totals,
    ) {
        let (service, namespace) = (names.own.service.clone(), names.namespace().to_owned());
        self.firsts.push_back(First {
            request,
            service,
            namespace,
            observation,
            due_ns: now_ns + FIRST_WAIT_NS,
        });
        self.count_due(0, totals);
    }

    pub fn count_due(&mut self, now_ns: u64, totals: &mut Totals) {
        let excess = self.firsts.len().saturating_sub(FIRSTS_MAX - 1);
        for _ in 0..self.firsts.partition_point(|first| first.due_ns <= now_ns).max(excess) {
            let Some(First { mut request, service, namespace, observation, .. }) = self.firsts.pop_front()
            else {
                return;
            };
            if let Some(label) = self.limiter(&service, request.role).one_off_label(&request.target) {
                request.target = label;
            }
            totals.add_call(
                &service,
                &namespace,
                request.role == Role::Server,
                &request.name(),
                &observation,
            );
        }
    }

    fn limiter(&mut self, service: &str, role: Role) -> &mut Limiter {
        if self.limiters.len() >= LIMITERS_MAX && !self.limiters.contains_key(service) {
            self.limiters.clear();
        }
        &mut self.limiters.entry_ref(service).or_default()[usize::from(role == Role::Server)]
    }
}
