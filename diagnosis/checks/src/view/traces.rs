//! Summarizes spans: the own time of operations, the time between client and server, and the deepest errors.

use std::collections::{BTreeMap, BTreeSet};

use foldhash::{HashMap, HashMapExt};

use super::{
    Cluster, EXTERNAL, Groups, Row, Trouble,
    requests::{Forest, Request, seconds},
    rows,
};
use crate::{
    Case, Evidence, Object, SECOND, Span,
    curve::{Curve, FRESH, Rise, Threshold, median},
    tally::Tally,
    words::{has_any, quote},
};

const STEP: i64 = 10 * SECOND;
const DELAYED: Threshold = Threshold { factor: 4.0, margin: 0.05 };

/// One value for each of some spans.
#[derive(Default)]
pub struct Samples<'a>(pub Vec<(Row<'a, Span>, f64)>);

#[derive(Default)]
pub struct Traces<'a> {
    /// The spans through which requests enter each workload.
    pub served: BTreeMap<Object, Samples<'a>>,
    pub calls: BTreeMap<(Object, Object), Calls<'a>>,
    /// For each operation, the seconds that no child covers.
    pub own_time: BTreeMap<(Object, &'a str), Samples<'a>>,
    /// For a server's operation and each client, 1 if the client made no further call in that request, and otherwise 0.
    pub last_calls: BTreeMap<(Object, &'a str), BTreeMap<Object, Samples<'a>>>,
    /// Failed spans without a failed child, oldest first.
    deepest_errors: Groups<Object, Row<'a, Span>>,
    /// The recent ones among them whose errors are not as frequent as before.
    pub new_errors: Groups<Object, Row<'a, Span>>,
    /// Oldest first.
    pub requests: Groups<Object, Request<'a>>,
    /// The workloads and hosts that spans come from or call.
    pub peers: Vec<Object>,
    /// The consumers of each queue.
    pub readers: BTreeMap<&'a str, BTreeSet<Object>>,
    /// When each producer sent the messages that no consumer took.
    pub unconsumed: Groups<Object, i64>,
    pub observed_from: i64,
    /// By trace.
    weights: HashMap<&'a str, f64>,
}

#[derive(Default)]
pub struct Calls<'a> {
    pub seconds: Samples<'a>,
    /// The client's seconds minus the server's.
    pub transit: Samples<'a>,
    /// The seconds that messages spent in a queue.
    pub waits: Samples<'a>,
    /// Whether a call failed and left no span at its server.
    pub has_unanswered: bool,
}

/// The fields of [`Traces`] that grow with every span, by the indexes of peers. Their names are slow to copy and compare.
#[derive(Default)]
struct Indexed<'a> {
    served: HashMap<usize, Samples<'a>>,
    requests: HashMap<usize, Vec<Request<'a>>>,
    own_time: HashMap<(usize, &'a str), Samples<'a>>,
    calls: HashMap<[usize; 2], Calls<'a>>,
    last_calls: HashMap<(usize, &'a str, usize), Samples<'a>>,
}

impl<'a> Traces<'a> {
    pub fn new(case: &'a Case, cluster: &Cluster<'_>) -> Self {
        let mut spans: Vec<_> = rows(&case.snapshot.spans)
            .filter(|s| (0..=case.snapshot.at).contains(&s.start) && s.duration_ns >= 0)
            .collect();
        spans.sort_by_cached_key(|span| span.start);
        let by_id: HashMap<_, _> =
            spans.iter().enumerate().map(|(i, s)| ((&s.trace_id, &s.span_id), i)).collect();
        let parents: Vec<_> =
            spans.iter().map(|s| by_id.get(&(&s.trace_id, &s.parent_id)).copied()).collect();
        let mut this = Self { observed_from: spans.first().map_or(0, |span| span.start), ..Self::default() };
        let mut details = vec![None; spans.len()];
        for detail in &case.span_details {
            by_id
                .get(&(&detail.trace_id, &detail.span_id))
                .iter()
                .for_each(|index| details[**index] = Some(detail));
            let weight = detail.weight.filter(|weight| weight.is_finite() && *weight > 1.0);
            this.weights.extend(weight.map(|weight| (&*detail.trace_id, weight)));
        }
        let (mut children, mut owners) = (vec![Vec::new(); spans.len()], Vec::new());
        let (mut last_call, mut services) = (HashMap::new(), HashMap::new());
        for (index, (span, parent)) in spans.iter().zip(&parents).enumerate() {
            owners.push(
                *services
                    .entry(&span.service)
                    .or_insert_with(|| this.add_peer(cluster.resolve(&span.service))),
            );
            parent.iter().for_each(|parent| children[*parent].push(index));
            if span.is_client {
                last_call.insert((&span.trace_id, &span.service), span.start);
            }
        }
        let forest = Forest { spans: &spans, children: &children, owners: &owners, hosts: &[] };
        let hosts = this.add_unanswered(cluster, &forest);
        let forest = Forest { hosts: &hosts, ..forest };
        // Several service names may stand for one workload.
        let (mut firsts, mut indexed) = (BTreeMap::new(), Indexed::default());
        let same =
            Vec::from_iter(this.peers.iter().enumerate().map(|(at, id)| *firsts.entry(id).or_insert(at)));
        for (index, span) in spans.iter().enumerate() {
            let own = same[owners[index]];
            let (owner, name) = (&this.peers[own], span.value.name.as_str());
            let children: Vec<_> = children[index].iter().map(|child| spans[*child].value).collect();
            if span.error.is_some() && children.iter().all(|child| child.error.is_none()) {
                this.deepest_errors.add(owner.clone(), *span);
            }
            if span.is_producer && span.error.is_none() && children.is_empty() {
                this.unconsumed.add(owner.clone(), span.start);
            }
            if span.is_client {
                continue;
            }
            indexed.own_time.entry((own, name)).or_default().add(span, own_ns(span, &children));
            let parent = parents[index].map(|parent| (&spans[parent], same[owners[parent]]));
            if parent.is_some_and(|(parent, _)| parent.service == span.service) {
                continue;
            }
            indexed.served.entry(own).or_default().add(span, span.duration_ns);
            let (detail, caller) =
                (details[index], parent.map_or("", |(parent, _)| &parent.value.service.name));
            let request = Request { span: *span, detail, caller, calls: forest.calls(index) };
            indexed.requests.entry(own).or_default().push(request);
            if let Some(queue) = detail.and_then(|detail| detail.dimensions.get("queue")) {
                this.readers.entry(queue).or_default().insert(owner.clone());
            }
            let Some((parent, client)) = parent else { continue };
            let unanswered =
                || this.calls.remove(&(this.peers[client].clone(), owner.clone())).unwrap_or_default();
            let calls = indexed.calls.entry([client, own]).or_insert_with(unanswered);
            let is_message = parent.is_producer || detail.is_some_and(|detail| detail.is_consumer);
            let call = if parent.is_client && !is_message { parent } else { span };
            calls.seconds.add(call, call.duration_ns);
            if is_message {
                calls.waits.add(span, (span.start - parent.start).saturating_sub(parent.duration_ns));
            } else if parent.is_client {
                calls.transit.add(call, call.duration_ns - span.duration_ns);
                let is_last = last_call[&(&call.trace_id, &call.service)] == call.start;
                indexed.last_calls.entry((own, name, client)).or_default().0.push((*call, is_last.into()));
            }
        }
        this.add_named(indexed);
        this
    }

    fn add_named(&mut self, Indexed { served, requests, own_time, calls, last_calls }: Indexed<'a>) {
        let id = |index: usize| self.peers[index].clone();
        self.served.extend(served.into_iter().map(|(own, all)| (id(own), all)));
        self.requests.0.extend(requests.into_iter().map(|(own, all)| (id(own), all)));
        self.own_time.extend(own_time.into_iter().map(|((own, name), all)| ((id(own), name), all)));
        self.calls.extend(calls.into_iter().map(|(ends, all)| (ends.map(id).into(), all)));
        for ((own, name, client), all) in last_calls {
            self.last_calls.entry((id(own), name)).or_default().insert(id(client), all);
        }
    }

    fn add_peer(&mut self, peer: Object) -> usize {
        self.peers.push(peer);
        self.peers.len() - 1
    }

    /// A server leaves no span if it hangs or is not instrumented, so its host must identify it. Returns that peer for each span.
    fn add_unanswered(&mut self, cluster: &Cluster<'_>, forest: &Forest<'_, 'a>) -> Vec<Option<usize>> {
        let Forest { spans, children, owners, .. } = *forest;
        let calls = spans.iter().enumerate().filter(|(_, span)| span.is_client && !span.host.is_empty());
        let by_host: Groups<_, _> = calls.map(|(index, span)| ((owners[index], &span.host), index)).collect();
        // The host of a producer is the broker, but its children are consumers.
        let answers = |call: &usize| if spans[*call].is_producer { &[][..] } else { &children[*call][..] };
        let mut hosts = vec![None; spans.len()];
        for ((client, host), calls) in by_host.0 {
            let answer = calls.iter().rev().flat_map(answers).find(|child| owners[**child] != client);
            let client = self.peers[client].clone();
            let server = match (answer, cluster.service_at(&client.namespace, host)) {
                (Some(child), _) => self.peers[owners[*child]].clone(),
                (None, Some(service)) => cluster.servers(&service.id()).swap_remove(0),
                // The name of a service in another cluster has slashes.
                _ if host.contains(['.', '/']) && !host.starts_with("127.") && !host.contains(".svc") => {
                    Object::new(EXTERNAL, "", host)
                }
                _ => continue,
            };
            let peer = self.add_peer(server.clone());
            let known = self.calls.entry((client, server)).or_default();
            for call in calls.into_iter().filter(|call| answers(call).is_empty() && was_sent(&spans[*call])) {
                hosts[call] = Some(peer);
                known.seconds.add(&spans[call], spans[call].duration_ns);
                known.has_unanswered |= spans[call].error.is_some();
            }
        }
        hosts
    }

    /// Selects the errors that came with each workload's trouble, whose start `onset` tells.
    pub fn select_errors(&mut self, at: i64, onset: impl Fn(&Object) -> Option<i64>) {
        self.new_errors = Groups::default();
        for (id, errors) in &self.deepest_errors.0 {
            let since = onset(id).unwrap_or(at - FRESH) - FRESH / 3;
            let requests = self.requests.of(id);
            let earlier = requests.partition_point(|request| request.span.start < since);
            let kinds: Groups<_, _> =
                errors.iter().map(|span| ((&span.name, &span.error), span.start)).collect();
            for span in errors.iter().filter(|span| span.start > at - FRESH) {
                let starts = kinds.of(&(&span.name, &span.error));
                let old = starts.partition_point(|start| *start < since);
                if (starts.len() - old) * earlier >= 2 * old * (requests.len() - earlier) {
                    self.new_errors.add(id.clone(), *span);
                }
            }
        }
    }

    pub fn weight(&self, span: &Span) -> f64 {
        self.weights.get(&*span.trace_id).copied().unwrap_or(1.0)
    }

    pub fn tally(&self, samples: &Samples<'a>, at: i64) -> Option<Tally<'a>> {
        Tally::of_spans(&samples.0, at, |span| self.weight(span))
    }

    pub fn deepest_error(&self, workload: &Object) -> Option<Evidence> {
        let span = self.new_errors.of(workload).last()?;
        let claim = quote(&format!("The deepest failed span is {}: {}", span.name, span.error.as_deref()?));
        Some(Evidence {
            trace_id: Some(span.trace_id.clone()),
            ..span.query.shows(claim.trim_end_matches(':'))
        })
    }
}

impl<'a> Calls<'a> {
    /// A rise in the time that most calls spend in transit.
    pub fn delay(&self, at: i64) -> Option<Rise<'a>> {
        self.transit.medians()?.rise(at, DELAYED)
    }
}

impl<'a> Samples<'a> {
    fn add(&mut self, span: &Row<'a, Span>, nanoseconds: i64) {
        self.0.push((*span, seconds(nanoseconds)));
    }

    pub fn medians(&self) -> Option<Curve<'a>> {
        let steps: Groups<_, _> = self.0.iter().map(|sample| (sample.0.start / STEP, *sample)).collect();
        let points = steps.0.values().filter_map(|step| {
            Some((step[step.len() / 2].0.start, median(step.iter().map(|(_, value)| *value))?))
        });
        Some(Curve { points: points.collect(), query: self.0.last()?.0.query })
    }

    /// Links the evidence to the latest trace with at least this value.
    pub fn with_trace(&self, value: f64, evidence: Evidence) -> Evidence {
        Evidence {
            trace_id: self.0.iter().rfind(|sample| sample.1 >= value).map(|(span, _)| span.trace_id.clone()),
            ..evidence
        }
    }
}

/// Whether a call left its client. An error must show that, by a status or by what the server did.
fn was_sent(call: &Span) -> bool {
    let error = call.error.as_deref().unwrap_or("").to_ascii_lowercase();
    match Trouble::of_message(&error) {
        Some(trouble) => {
            !matches!(trouble, Trouble::Dns | Trouble::Pool | Trouble::Connections | Trouble::Memory)
        }
        None => {
            !error.contains(' ')
                || has_any(&error, "time|deadline|reset|closed|eof|hang up|unavailable|status| 50| 429")
        }
    }
}

/// The children are sorted by their start, and may overlap.
fn own_ns(span: &Span, children: &[&Span]) -> i64 {
    let end = |span: &Span| span.start.saturating_add(span.duration_ns);
    let (mut own, mut covered_until) = (span.duration_ns, span.start);
    for child in children {
        let until = end(child).min(end(span));
        own -= (until - child.start.max(covered_until)).max(0);
        covered_until = covered_until.max(until);
    }
    own
}
