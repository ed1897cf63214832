//! Counts each finished request, and makes spans of some.

mod estimates;
mod naming;
mod origin;
mod peer_cache;

use std::{collections::VecDeque, mem, rc::Rc, sync::atomic::Ordering::Relaxed, task::Poll};

use sextant_agent_source::{Checkpoint, now_ns};
use sextant_ebpf_linking::Place;
use sextant_ebpf_protocols::{Lookups, Protocol, Request, Role};
use tokio::sync::mpsc;

use self::{naming::Naming, origin::Origin, peer_cache::PeerCache};
use super::{
    Delivery, MAX_LABEL_SETS, METRICS_INTERVAL, SKIP_INSTRUMENTED, SPANS_PER_SECOND, Tracing,
    attribution::{Attribution, Link, Names, Owner},
    edges::{Edges, is_counted_here},
    hops::Counts,
    hosts::NodeAddresses,
    reader::{SECOND_NS, monotonic_ns},
    spans::{Counted, Spans},
    stats::Loss,
    totals::{Observation, Totals},
    unreadable::UnreadableEnds,
};

/// Requests that wait for their names, or for their process's first export. Beyond it, the oldest does without.
const WAITING_MAX: usize = 16_384;
/// Of the requests that wait for their trace's id. Beyond it, the oldest's trace starts on this node.
const HELD_BYTES_MAX: usize = 20 << 20;
/// What a held request needs beside itself.
const HELD_OVERHEAD_BYTES: usize = 200;
/// The executables that contain the kubelet.
const KUBELETS: [&str; 4] = ["kubelet", "kubelite", "k3s", "k3s-server"];

pub(super) struct Report<'a> {
    pub attribution: Attribution<'a>,
    tracing: &'a Tracing,
    deliveries: mpsc::Sender<Delivery>,
    lookups: Lookups<Origin>,
    /// A buffer for what `lookups` releases.
    released: Vec<(Request, Origin)>,
    waiting: VecDeque<(Request, Origin)>,
    held: VecDeque<Box<(Request, Origin, Names)>>,
    held_bytes: usize,
    is_finishing: bool,
    naming: Naming<'a>,
    estimates: VecDeque<estimates::Exchange>,
    pub unreadable: UnreadableEnds,
    peer_cache: PeerCache,
    edges: Edges<'a>,
    node: NodeAddresses,
    spans: Spans<'a>,
    pub totals: Totals,
    skips_instrumented: bool,
    totals_interval_ns: u64,
    now_ns: u64,
    spans_sent_ns: u64,
    totals_sent_ns: u64,
}

impl<'a> Report<'a> {
    pub fn new(tracing: &'a Tracing, deliveries: mpsc::Sender<Delivery>) -> Self {
        let (config, now_ns) = (&tracing.context.config, monotonic_ns());
        Self {
            attribution: Attribution::new(tracing),
            tracing,
            deliveries,
            lookups: Lookups::default(),
            released: Vec::new(),
            waiting: VecDeque::new(),
            held: VecDeque::new(),
            held_bytes: 0,
            is_finishing: false,
            naming: Naming::new(&tracing.routes),
            estimates: VecDeque::new(),
            unreadable: UnreadableEnds::new(tracing.context.pods.is_some()),
            peer_cache: PeerCache::new(config.integer(SPANS_PER_SECOND.path) > 0),
            edges: Edges::new(&tracing.context.cluster_name),
            node: NodeAddresses::default(),
            spans: Spans::new(tracing),
            totals: Totals::new(config.integer(MAX_LABEL_SETS.path) as usize),
            skips_instrumented: config.flag(SKIP_INSTRUMENTED.path),
            totals_interval_ns: config.duration(METRICS_INTERVAL.path).as_nanos() as u64,
            now_ns,
            spans_sent_ns: now_ns,
            totals_sent_ns: now_ns,
        }
    }

    /// Whether the requests of a process get no spans, and so must be nobody's parent.
    pub fn skips(&self, owner: &Owner) -> bool {
        self.skips_instrumented && owner.is_instrumented()
    }

    pub fn can_hold_more(&self) -> bool {
        self.held_bytes < HELD_BYTES_MAX / 2
    }

    pub fn add(&mut self, link: &Rc<Link>, request: Request, place: Place) {
        link.is_http.set(matches!(request.protocol, Protocol::Http | Protocol::FastCgi | Protocol::Grpc));
        if let Some((name, addresses)) = request.resolved() {
            self.attribution.resolved.insert(link.endpoints.network, link.owner.process.pid, name, addresses);
        }
        self.accept(request, Origin { link: link.clone(), is_connect: false, place });
    }

    /// Counts a connection that a client could not open as one failed request.
    pub fn add_failed_connection(
        &mut self,
        link: &Rc<Link>,
        reason: &'static str,
        start_ns: u64,
        end_ns: u64,
        place: Place,
    ) {
        // The protocol is unknown. An HTTP request without a method has no attribute but its error.
        let mut request = Request::new(Protocol::Http, Role::Client, start_ns);
        (request.end_ns, request.error) = (end_ns.max(start_ns), reason.into());
        self.accept(request, Origin { link: link.clone(), is_connect: true, place });
    }

    /// The labels of a connection's edge, and whether this end counts it. A hop and a probe have none.
    pub fn edge_of(
        &mut self,
        link: &Link,
        is_server: bool,
        may_wait: bool,
    ) -> Poll<Option<([String; 7], bool)>> {
        let Some(names) = self.attribution.names(link, is_server, self.now_ns, may_wait) else {
            return Poll::Pending;
        };
        if names.counts != Counts::Everywhere
            || self.may_be_probe(link, &names, is_server)
            || (names.peer.is_none() && self.edges.has_observed_client(link))
        {
            return Poll::Ready(None);
        }
        let labels = self.edges.labels(link, &names, is_server, self.now_ns).map(str::to_owned);
        Poll::Ready(Some((labels, is_counted_here(&names, is_server, false))))
    }

    /// Without a request to tell, any connection from the kubelet or its node to a pod is taken for a probe.
    fn may_be_probe(&mut self, link: &Link, names: &Names, is_server: bool) -> bool {
        let is_peer_pod = names.peer.as_ref().is_some_and(|peer| !peer.namespace.is_empty());
        match is_server {
            true => self.is_from_node(link, names),
            false => is_peer_pod && KUBELETS.contains(&link.owner.process.executable.as_str()),
        }
    }

    pub fn is_probe(&mut self, link: &Link, request: &Request) -> bool {
        let (process, remote) = (&link.owner.process, link.endpoints.remote.ip());
        let specified = self.tracing.context.pods.as_ref().and_then(|pods| {
            let pod = match request.role {
                Role::Server if self.node.contains(remote, self.now_ns) => {
                    link.owner.identity.borrow().pod.clone()
                }
                Role::Client if KUBELETS.contains(&process.executable.as_str()) => {
                    pods.find(|pod| pod.ips.contains(&remote))
                }
                _ => None,
            }?;
            Some(pods.has_custom_probe(&pod.uid, |path, agent| request.is_get(path, agent)))
        });
        link.is_probe(request) || specified == Some(true)
    }

    fn is_from_node(&mut self, link: &Link, names: &Names) -> bool {
        names.own.pod.is_some() && self.node.contains(link.endpoints.remote.ip(), self.now_ns)
    }

    fn accept(&mut self, mut request: Request, origin: Origin) {
        request.include_handshake();
        let owner = &origin.link.owner;
        owner.exports.note(&request);
        if self.skips_instrumented && owner.exports.are_seen() {
            self.tracing.stats.instrumented.fetch_add(1, Relaxed);
            return;
        }
        self.lookups.add(owner.process.pid, request, origin, &mut self.released);
        self.count_released();
    }

    fn count_released(&mut self) {
        let mut released = mem::take(&mut self.released);
        for (request, origin) in released.drain(..) {
            self.try_count(request, origin, true);
            if self.waiting.len() > WAITING_MAX
                && let Some((request, origin)) = self.waiting.pop_front()
            {
                self.try_count(request, origin, false);
            }
        }
        self.released = released;
    }

    /// Retries the waiting requests, and delivers what is due. All events before `now_ns` have been read.
    pub fn advance(&mut self, now_ns: u64) {
        if now_ns < self.now_ns + SECOND_NS / 25 {
            return;
        }
        self.now_ns = now_ns;
        self.lookups.expire(now_ns, &mut self.released);
        self.count_released();
        self.retry(true);
        self.release(HELD_BYTES_MAX);
        self.attribution.expire(now_ns);
        if now_ns - self.spans_sent_ns >= SECOND_NS {
            self.retry_estimates(true);
            self.send_spans();
        }
        if now_ns >= self.totals_due_ns() {
            self.edges.expire(now_ns);
            self.naming.count_due(now_ns, &mut self.totals);
            self.send_totals();
        }
    }

    pub fn totals_due_ns(&self) -> u64 {
        self.totals_sent_ns + self.totals_interval_ns
    }

    pub fn finish(mut self, handover: Checkpoint) {
        self.is_finishing = true;
        self.lookups.expire(u64::MAX, &mut self.released);
        self.count_released();
        self.retry(false);
        self.release(0);
        self.retry_estimates(false);
        self.naming.count_due(u64::MAX, &mut self.totals);
        self.send_spans();
        self.send_totals();
        self.deliver(Delivery::Handover(handover));
    }

    fn retry(&mut self, may_wait: bool) {
        for _ in 0..self.waiting.len() {
            if let Some((request, origin)) = self.waiting.pop_front() {
                self.try_count(request, origin, may_wait);
            }
        }
    }

    fn try_count(&mut self, request: Request, origin: Origin, may_wait: bool) {
        let exports = &origin.link.owner.exports;
        if self.skips_instrumented && exports.are_expected() {
            if exports.are_seen() {
                self.tracing.stats.instrumented.fetch_add(1, Relaxed);
                return;
            } else if may_wait && exports.may_follow(&request, self.now_ns) {
                return self.waiting.push_back((request, origin));
            }
        }
        match self.attribution.names(&origin.link, request.role == Role::Server, self.now_ns, may_wait) {
            Some(names) if origin.is_connect && self.may_be_probe(&origin.link, &names, false) => {}
            Some(names) if origin.is_pending(&request, &names, &mut self.unreadable, self.now_ns) => {
                self.held_bytes += request.memory_bytes() + HELD_OVERHEAD_BYTES;
                self.held.push_back(Box::new((request, origin, names)));
                self.release(HELD_BYTES_MAX);
            }
            Some(names) => self.count(origin, &names, request),
            None => self.waiting.push_back((request, origin)),
        }
    }

    /// Counts the oldest held requests, as far as their traces are known or they exceed `bytes_max`.
    fn release(&mut self, bytes_max: usize) {
        // At such a rate, some requests are not even looked up.
        if self.held_bytes > HELD_BYTES_MAX {
            self.doubt_links();
        }
        while let Some(held) = self.held.pop_front_if(|held| {
            self.held_bytes > bytes_max
                || !held.1.is_pending(&held.0, &held.2, &mut self.unreadable, self.now_ns)
        }) {
            let (request, origin, names) = *held;
            self.held_bytes -= request.memory_bytes() + HELD_OVERHEAD_BYTES;
            self.tracing.stats.lose(Loss::Links, origin.place.is_pending().into());
            self.count(origin, &names, request);
        }
    }

    fn count(&mut self, origin: Origin, names: &Names, mut request: Request) {
        let stands_in = self.stands_in(&origin, &request, names);
        let is_announced = self.is_announced(&origin, &request, names);
        let is_unlinked = origin.place.is_unlinked();
        let Origin { link, is_connect, place } = origin;
        let (service, is_server) = (&*names.own.service, request.role == Role::Server);
        let is_probe = self.is_probe(&link, &request);
        if names.counts != Counts::Nowhere && !is_probe {
            link.owner.note_readable(&request);
        }
        let is_first = self.naming.apply(service, &mut request);
        let name = if is_connect { "connect".to_owned() } else { request.name() };
        // An announced call counts at its client. Outside Kubernetes, that knows only the address of a server on another host.
        let counts_at_client = is_server && is_announced && (names.peer.is_some() || names.own.pod.is_some());
        if counts_at_client && names.peer.is_none() {
            self.edges.note_observed_client(&link, self.now_ns);
        }
        let is_forwarded = !is_server && is_announced && request.parent.is_some();
        let has_edge = names.counts == Counts::Everywhere
            && !is_probe
            && !counts_at_client
            && (is_forwarded || stands_in || is_counted_here(names, is_server, request.parent.is_some()));
        let counted = Counted { name: &name, is_probe, has_edge, is_forwarded };
        let observation = Observation {
            duration_ns: request.latency_ns(),
            is_unknown: request.is_outcome_unknown(),
            is_error: request.is_error(),
            trace_id: self.spans.add(&link, names, &request, counted, place),
        };
        match (names.counts, is_probe) {
            (Counts::Nowhere, _) => {}
            (_, true) if is_server => self.totals.add_probe(service, names.namespace(), &observation),
            (_, true) => {}
            _ if request.is_exempt() => {}
            (_, false) => {
                if is_unlinked {
                    self.totals.add_unlinked_call(service, names.namespace());
                }
                if has_edge {
                    let error = if names.peer.is_some() { request.client_error() } else { &request.error };
                    self.count_edge(&link, names, &request, error, &observation);
                }
                if is_first {
                    self.naming.defer(request, names, observation, self.now_ns, &mut self.totals);
                } else {
                    self.totals.add_call(service, names.namespace(), is_server, &name, &observation);
                }
            }
        }
        self.tracing.stats.requests.fetch_add(1, Relaxed);
        if self.spans.is_full() {
            self.send_spans();
        }
    }

    fn count_edge(
        &mut self,
        link: &Link,
        names: &Names,
        request: &Request,
        error: &str,
        observation: &Observation,
    ) {
        let is_server = request.role == Role::Server;
        let mut labels = self.edges.labels(link, names, is_server, self.now_ns);
        if request.protocol.is_database() && (names.peer.is_some() || !is_server) {
            labels[2] = "database";
        }
        self.totals.add_edge(labels, error, &Observation { is_error: !error.is_empty(), ..*observation });
    }

    fn send_spans(&mut self) {
        self.spans_sent_ns = self.now_ns;
        if let Some(request) = self.spans.take() {
            let spans = request.items;
            if !self.deliver(Delivery::Spans(request)) {
                self.tracing.stats.lose(Loss::Buffer, spans);
            }
        }
    }

    /// It waits only at the end, when no events can pile up, and all held spans come at once.
    fn deliver(&self, delivery: Delivery) -> bool {
        match self.is_finishing {
            true => self.deliveries.blocking_send(delivery).is_ok(),
            false => self.deliveries.try_send(delivery).is_ok(),
        }
    }

    fn send_totals(&mut self) {
        if self.is_finishing || self.deliveries.capacity() > 0 {
            let snapshot = self.totals.snapshot(now_ns() / 1_000_000);
            self.deliver(Delivery::Totals(snapshot));
            self.totals_sent_ns = self.now_ns;
        }
    }
}
