//! The health of each service and each edge of the call graph, from metrics or else from spans.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Cluster, EXTERNAL, Groups, Health, is_requested,
    metrics::{Metrics, SERIES_READ},
    queues, rows,
    traces::{Samples, Traces},
};
use crate::{
    Case, Harm, MINUTE, Measure, Object, Side, SymptomQuery,
    curve::{Rise, median},
    shift::CLEAR,
    words::has_any,
};

/// Commands that wait for work, and so take longer if there is less.
const BLOCKING_READS: &[&str] = &["BLPOP", "BRPOP", "BLMOVE", "BLMPOP", "BZPOP", "BZMPOP", "XREAD"];
/// Spans are sampled throughout this last period, so a call that first appears in it is new.
const SPANS_READ: i64 = 10 * MINUTE;

#[derive(Default)]
pub struct Traffic<'a> {
    pub services: BTreeMap<Object, Health<'a>>,
    pub edges: BTreeMap<(Object, Object), Health<'a>>,
    /// The edges from a producer to a consumer. Nobody waits for their responses.
    pub queues: BTreeSet<(Object, Object)>,
    /// The edges whose durations say nothing about their servers.
    pub mistimed: BTreeSet<(Object, Object)>,
    /// The services that are abnormal, as they or their clients see it.
    pub degraded: BTreeSet<Object>,
    /// The workloads whose calls fail.
    pub failing_clients: BTreeSet<Object>,
    /// What the request and the alerts say about each service that they name.
    pub symptom_queries: Groups<Object, SymptomQuery>,
}

impl<'a> Traffic<'a> {
    pub fn new(case: &'a Case, cluster: &Cluster<'_>, metrics: &Metrics<'a>, traces: &Traces<'a>) -> Self {
        let (at, mut this) = (case.snapshot.at, Self::default());
        let served: BTreeSet<_> =
            metrics.tallies.keys().map(|key| &key.2).chain(traces.served.keys()).collect();
        let is_asked = |id: &&Object| !case.snapshot.workload.is_empty() && is_requested(&case.snapshot, id);
        let asked = served.into_iter().filter(is_asked).map(|id| (id.clone(), case.symptom_query));
        let alerted = case.alerts.iter().map(|(name, symptom_query)| (cluster.resolve(name), *symptom_query));
        this.symptom_queries = asked.chain(alerted).collect();
        let observed_from =
            (metrics.served_from.or(metrics.observed_from).unwrap_or(at) + MINUTE / 2).max(at - SERIES_READ);
        for ((side, client, server), tally) in &metrics.tallies {
            let ends = (client.clone(), server.clone());
            match side {
                Side::Service => {
                    this.services.insert(
                        ends.1,
                        Health::new(tally.clone(), at, observed_from, this.symptom_queries.of(server)),
                    );
                }
                Side::Queue => drop(this.queues.insert(ends)),
                Side::Server
                    if this.edges.get(&ends).is_some_and(|edge| edge.is_timed || edge.is_abnormal()) => {}
                Side::Client | Side::Server => {
                    let mut tally = tally.clone();
                    // In a protocol that is not parsed, only failed connections count as calls.
                    if let Some(curves) = metrics.edges.get(&ends)
                        && let Some(opened) = curves.get(Measure::Connections)
                        && curves
                            .each(Measure::CallErrors)
                            .all(|(reason, _)| has_any(reason, "connection_|unreachable"))
                    {
                        tally.count_attempts(opened);
                    }
                    this.edges.insert(ends, Health::new(tally, at, observed_from, &[]));
                }
            }
        }
        for (ends, curves) in &metrics.edges {
            this.edges.entry(ends.clone()).or_default().read(curves, metrics.request_times.iter(), at);
        }
        for (id, spans) in &traces.served {
            let known = this.services.get(id);
            if known.is_none_or(|known| known.is_lost(at)) {
                let sampled = of_spans(traces, spans, at, this.symptom_queries.of(id));
                if known.is_none() || sampled.is_measured {
                    this.services.insert(id.clone(), sampled);
                }
            }
        }
        this.forget_lost_calls(traces, at);
        this.add_sampled_calls(traces, at);
        this.edges.retain(|(client, server), _| client != server);
        this.add_delays(traces, at);
        this.ignore_stalls(at, cluster, metrics);
        this.ignore_blocking_reads(case, cluster);
        this.ignore_harmless_calls(metrics);
        queues::mark(&mut this, case, cluster, metrics, traces);
        this
    }

    /// Calls that are no longer reported must not pass for calls that cost nothing. Spans, or else the server's requests, stand in.
    fn forget_lost_calls(&mut self, traces: &Traces<'a>, at: i64) {
        let is_measured = |id| self.services.get(id).is_some_and(|own| own.is_measured);
        for (ends, edge) in &mut self.edges {
            if !edge.is_lost(at) || edge.is_abnormal() || !is_measured(&ends.0) {
                continue;
            }
            match traces.calls.get(ends).map(|calls| of_spans(traces, &calls.seconds, at, &[])) {
                Some(sampled) if sampled.is_measured => *edge = sampled,
                None if is_measured(&ends.1) => *edge = Health::default(),
                _ => {}
            }
        }
    }

    /// The metrics lack calls that got no server span. A sample is noisy, so the client must confirm it.
    fn add_sampled_calls(&mut self, traces: &Traces<'a>, at: i64) {
        for (ends, calls) in &traces.calls {
            if calls.waits.0.len() > calls.seconds.0.len() / 2 {
                self.queues.insert(ends.clone());
            }
            let (known, client) = (self.edges.get(ends), self.services.get(&ends.0));
            let is_felt = client.is_some_and(Health::is_abnormal);
            if known.is_some_and(|edge| edge.is_abnormal() || !is_felt || !calls.has_unanswered) {
                continue;
            }
            let sampled = of_spans(traces, &calls.seconds, at, &[]);
            let is_needed = match known {
                Some(known) => sampled.failing.is_some() || (known.has_stopped && sampled.is_abnormal()),
                None => is_felt || sampled.standing.is_some() || self.services.contains_key(&ends.1),
            };
            // The metrics may know a host under another name, as they do a service in another cluster.
            let others = self
                .edges
                .range((ends.0.clone(), Object::default())..)
                .take_while(|(other, _)| other.0 == ends.0);
            let mut untraced =
                others.filter(|(other, edge)| !edge.is_sampled && !traces.calls.contains_key(other));
            let is_counted = known.is_none()
                && ends.1.kind == EXTERNAL
                && untraced.any(|(other, edge)| {
                    other.1.kind == EXTERNAL
                        && (edge.is_abnormal() || (edge.standing.is_some() && sampled.standing.is_some()))
                });
            if is_needed && !is_counted {
                self.edges.insert(ends.clone(), sampled);
            }
        }
    }

    /// The time in transit is far steadier than that of whole calls, so a few spans show a delay that their sum hides.
    fn add_delays(&mut self, traces: &Traces<'a>, at: i64) {
        for (ends, edge) in self.edges.iter_mut().filter(|(_, edge)| edge.slow.is_none()) {
            edge.slow = traces.calls.get(ends).and_then(|calls| {
                let delay = calls.delay(at)?;
                let earlier = calls.seconds.0.iter().filter(|(span, _)| span.start < delay.since);
                let before = median(earlier.map(|(_, seconds)| *seconds))?;
                Some(Rise { before, now: before + delay.added(), ..delay })
            });
        }
    }

    /// Starting pods and Jobs fill a node for a moment, which delays everything on it.
    fn ignore_stalls(&mut self, at: i64, cluster: &Cluster<'_>, metrics: &Metrics<'_>) {
        let calls = self.edges.iter_mut().map(|((client, server), edge)| ([client, server], edge));
        for (ends, health) in self.services.iter_mut().map(|(id, own)| ([id; 2], own)).chain(calls) {
            if health.slow.is_some_and(|slow| slow.since > at - MINUTE && slow.now < 2.0)
                && health.failing.is_none()
                && ends.iter().any(|id| metrics.full_node(cluster, id, at).is_some())
            {
                health.dismiss(Harm::Latency);
            }
        }
    }

    fn ignore_blocking_reads(&mut self, case: &Case, cluster: &Cluster<'_>) {
        let statements = rows(&case.snapshot.statements);
        for read in statements.filter(|s| BLOCKING_READS.iter().any(|name| s.text.starts_with(name))) {
            let ends = (cluster.resolve(&read.client), cluster.resolve_server(&read.client, &read.server));
            let is_idle = self.slowdown(&ends.0).is_none();
            let edge = self.edges.get_mut(&ends).filter(|_| is_idle);
            for health in edge.into_iter().chain(self.services.get_mut(&ends.1)) {
                health.dismiss(Harm::Latency);
                (health.lag, health.waiting) = (None, None);
            }
        }
    }

    fn ignore_harmless_calls(&mut self, metrics: &Metrics<'_>) {
        for (ends, edge) in &mut self.edges {
            let [near, far] = [&ends.0, &ends.1].map(|end| self.services.get(end));
            // A call that never worked, or that asks for something that does not exist, matters only if the client needs it.
            if let Some(shift) = edge.shifts.get(&Harm::Failures) {
                let is_needed = near.is_some_and(|near| {
                    near.is_abnormal()
                        || near.contrast(Harm::Failures, shift.window).is_some_and(|own| own.score >= CLEAR)
                });
                if !is_needed && (edge.is_client_error() || shift.contrast.before.count == 0.0) {
                    edge.dismiss(Harm::Failures);
                }
            }
            // A client without CPU time reads its responses late.
            if metrics.is_starved(&ends.0) && far.is_none_or(|far| far.slow.is_none()) {
                edge.dismiss(Harm::Latency);
                self.mistimed.insert(ends.clone());
            }
            // Long polls and watches wait by design.
            if near.is_some_and(|near| near.is_measured && !near.is_abnormal())
                && !far.is_some_and(Health::is_abnormal)
            {
                edge.waiting = None;
            }
        }
    }

    /// Derives the sets of workloads, after any change to the health of a service or an edge.
    pub fn summarize(&mut self) {
        let own = self.services.iter().filter(|(_, health)| health.is_abnormal()).map(|(id, _)| id);
        let called = self.edges.iter().filter(|(_, edge)| edge.blames_server()).map(|(ends, _)| &ends.1);
        self.degraded = own.chain(called).cloned().collect();
        let failing = self.edges.iter().filter(|(_, edge)| edge.failing.is_some());
        self.failing_clients = failing.map(|(ends, _)| ends.0.clone()).collect();
    }

    pub fn calls_of(&self, client: &Object) -> impl Iterator<Item = &Health<'a>> {
        let later = self.edges.range((client.clone(), Object::default())..);
        later.take_while(move |(ends, _)| ends.0 == *client).map(|(_, edge)| edge)
    }

    pub fn edge(&self, client: &Object, server: &Object) -> Option<&Health<'a>> {
        self.edges.get(&(client.clone(), server.clone()))
    }

    pub fn is_queue(&self, client: &Object, server: &Object) -> bool {
        !self.queues.is_empty() && self.queues.contains(&(client.clone(), server.clone()))
    }

    pub fn is_degraded(&self, workload: &Object) -> bool {
        self.degraded.contains(workload)
    }

    /// Whether the workload demonstrably serves its requests.
    pub fn is_healthy(&self, workload: &Object) -> bool {
        self.services.get(workload).is_some_and(|health| health.is_measured) && !self.is_degraded(workload)
    }

    /// Whether both ends time their requests, but the client times none of its calls, as if only servers are instrumented.
    pub fn is_untimed(&self, client: &Object, server: &Object) -> bool {
        self.services.contains_key(client)
            && self.services.contains_key(server)
            && self.calls_of(client).all(|edge| !edge.is_timed)
    }

    pub fn lag(&self, workload: &Object) -> Option<Rise<'a>> {
        self.slowdown(workload).or(self.services.get(workload)?.lag)
    }

    pub fn slowdown(&self, workload: &Object) -> Option<Rise<'a>> {
        self.services.get(workload)?.slow
    }
}

fn of_spans<'a>(
    traces: &Traces<'a>,
    spans: &Samples<'a>,
    at: i64,
    symptom_queries: &[SymptomQuery],
) -> Health<'a> {
    let Some(tally) = traces.tally(spans, at) else { return Health::default() };
    let failed =
        spans.0.iter().map(|(span, _)| span.value).filter(|span| span.is_client && span.error.is_some());
    let error = failed.max_by_key(|span| span.start).and_then(|span| span.error.as_deref());
    Health {
        reason: error.filter(|code| !code.contains(' ')).unwrap_or(""),
        is_sampled: true,
        ..Health::new(tally, at, (traces.observed_from + MINUTE).max(at - SPANS_READ), symptom_queries)
    }
}
