//! Counts each finished request, and makes spans of some.

use std::{collections::VecDeque, net::IpAddr, rc::Rc, sync::atomic::Ordering::Relaxed};

use hashbrown::{HashMap, HashSet};
use sextant_agent_source::now_ns;
use sextant_ebpf_protocols::{Limiter, Protocol, Request, Role};
use tokio::sync::mpsc;

use super::{
    Delivery, MAX_LABEL_SETS, METRICS_INTERVAL, SKIP_INSTRUMENTED, Tracing,
    attribution::{Attribution, Link, Names, Owner},
    reader::{SECOND_NS, monotonic_ns},
    spans::Spans,
    stats::Loss,
    totals::{Observation, Totals},
};

/// Requests that wait for their names. Beyond it, the oldest does without.
const WAITING_MAX: usize = 16_384;
const LIMITERS_MAX: usize = 1024;
/// Unknown servers that appear in the service graph by address. Further ones are `external`.
const ADDRESSES_MAX: usize = 64;

pub(super) struct Report<'a> {
    pub attribution: Attribution<'a>,
    tracing: &'a Tracing,
    deliveries: mpsc::Sender<Delivery>,
    waiting: VecDeque<(Rc<Link>, Request)>,
    /// By service, for clients and for servers.
    limiters: HashMap<String, [Limiter; 2]>,
    addresses: HashSet<IpAddr>,
    spans: Spans<'a>,
    totals: Totals,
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
            waiting: VecDeque::new(),
            limiters: HashMap::new(),
            addresses: HashSet::new(),
            spans: Spans::new(tracing),
            totals: Totals::new(config.integer(MAX_LABEL_SETS.path) as usize),
            skips_instrumented: config.flag(SKIP_INSTRUMENTED.path),
            totals_interval_ns: config.duration(METRICS_INTERVAL.path).as_nanos() as u64,
            now_ns,
            spans_sent_ns: now_ns,
            totals_sent_ns: now_ns,
        }
    }

    pub fn add(&mut self, link: &Rc<Link>, request: Request) {
        if self.skips_instrumented && is_instrumented(&link.owner, &request) {
            self.tracing.stats.instrumented.fetch_add(1, Relaxed);
            return;
        }
        self.try_count(link, request, true);
        if self.waiting.len() > WAITING_MAX
            && let Some((link, request)) = self.waiting.pop_front()
        {
            self.try_count(&link, request, false);
        }
    }

    /// Retries the waiting requests, and delivers what is due. All events before `now_ns` have been read.
    pub fn advance(&mut self, now_ns: u64) {
        if now_ns < self.now_ns + SECOND_NS / 25 {
            return;
        }
        self.now_ns = now_ns;
        self.retry(true);
        self.attribution.expire(now_ns);
        if now_ns - self.spans_sent_ns >= SECOND_NS {
            self.send_spans();
        }
        if now_ns - self.totals_sent_ns >= self.totals_interval_ns {
            self.send_totals();
        }
    }

    pub fn finish(mut self) {
        self.retry(false);
        self.send_spans();
        self.send_totals();
    }

    fn retry(&mut self, may_wait: bool) {
        for _ in 0..self.waiting.len() {
            if let Some((link, request)) = self.waiting.pop_front() {
                self.try_count(&link, request, may_wait);
            }
        }
    }

    fn try_count(&mut self, link: &Rc<Link>, request: Request, may_wait: bool) {
        match self.attribution.names(link, self.now_ns, may_wait) {
            Some(names) => self.count(link, &names, request),
            None => self.waiting.push_back((link.clone(), request)),
        }
    }

    fn count(&mut self, link: &Link, names: &Names, mut request: Request) {
        let (service, is_server) = (&*names.own.service, request.role == Role::Server);
        if self.limiters.len() >= LIMITERS_MAX && !self.limiters.contains_key(service) {
            self.limiters.clear();
        }
        self.limiters.entry_ref(service).or_default()[usize::from(is_server)].apply(&mut request);
        let name = request.name();
        let observation = Observation {
            duration_ns: request.end_ns - request.start_ns,
            is_error: request.is_error(),
            trace_id: self.spans.add(link, names, &request, &name),
        };
        let namespace = names.own.pod.as_ref().map_or("", |pod| &pod.namespace);
        self.totals.add_call(service, namespace, is_server, &name, &observation);
        self.count_edge(link, names, &request, &observation);
        self.tracing.stats.requests.fetch_add(1, Relaxed);
        if self.spans.is_full() {
            self.send_spans();
        }
    }

    /// If both ends are observed, one counts the edge. That is the client, whose view no NAT distorts, unless the request has a
    /// `traceparent`: then the client may be instrumented, and is skipped.
    fn count_edge(&mut self, link: &Link, names: &Names, request: &Request, observation: &Observation) {
        let (own, is_server) = (&*names.own.service, request.role == Role::Server);
        if names.peer.as_ref().is_some_and(|peer| peer.is_observed) && is_server != request.parent.is_some() {
            return;
        }
        let is_database = matches!(request.protocol, Protocol::Postgres | Protocol::Mysql | Protocol::Redis);
        let known = if is_database { "database" } else { "" };
        match (&names.peer, is_server) {
            (Some(peer), true) => self.totals.add_edge(&peer.service, own, known, observation),
            (Some(peer), false) => self.totals.add_edge(own, &peer.service, known, observation),
            (None, true) => self.totals.add_edge("user", own, "virtual_node", observation),
            (None, false) if is_database => {
                self.totals.add_edge(own, request.protocol.name(), known, observation)
            }
            (None, false) => {
                let ip = link.endpoints.remote.ip();
                if self.addresses.len() < ADDRESSES_MAX {
                    self.addresses.insert(ip);
                }
                let server =
                    if self.addresses.contains(&ip) { ip.to_string() } else { "external".to_owned() };
                self.totals.add_edge(own, &server, "virtual_node", observation);
            }
        }
    }

    fn send_spans(&mut self) {
        self.spans_sent_ns = self.now_ns;
        if let Some(request) = self.spans.take() {
            let spans = request.items;
            if self.deliveries.try_send(Delivery::Spans(request)).is_err() {
                self.tracing.stats.lose(Loss::Buffer, spans);
            }
        }
    }

    fn send_totals(&mut self) {
        if let Ok(slot) = self.deliveries.try_reserve() {
            slot.send(Delivery::Totals(self.totals.snapshot(now_ns() / 1_000_000)));
            self.totals_sent_ns = self.now_ns;
        }
    }
}

/// Whether a process exports spans of its own. One that also receives spans is a proxy or a collector.
fn is_instrumented(owner: &Owner, request: &Request) -> bool {
    let is_export = match request.protocol {
        Protocol::Http => request.target.ends_with("/v1/traces") && request.operation == "POST",
        Protocol::Grpc => request.operation == "opentelemetry.proto.collector.trace.v1.TraceService/Export",
        _ => false,
    };
    let (mut sends, mut receives) = owner.otlp.get();
    *(if request.role == Role::Client { &mut sends } else { &mut receives }) |= is_export;
    owner.otlp.set((sends, receives));
    sends && !receives
}
