//! Series by the workload, edge, node or claim that they describe.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use super::{Cluster, Groups, Row, rows};
use crate::{
    Case, Evidence, Flow, MINUTE, Measure, Object, Side,
    curve::{Curve, Rise, STEP, Threshold},
    shift::BLIP,
    tally::Tally,
    words::percent,
};

/// Every series of this last period is read, so one that first appears in it is new.
pub const SERIES_READ: i64 = 25 * MINUTE;
const BUSIER: Threshold = Threshold { factor: 2.0, margin: 0.04 };
const THROTTLED: Threshold = Threshold { factor: 2.0, margin: 0.25 };
/// From this share of its limit on average, a container is throttled in its bursts.
const SATURATED: f64 = 0.7;
/// A server with this share of its limit used and of its periods throttled needs no healthy past to compare with.
const PINNED: f64 = 0.9;

/// Series by measure and detail.
#[derive(Default)]
pub struct Curves<'a>(BTreeMap<(Measure, &'a str), Curve<'a>>);

#[derive(Default)]
pub struct Metrics<'a> {
    /// A container's series is the highest among the workload's pods, so that it continues across releases.
    pub objects: BTreeMap<Object, Curves<'a>>,
    pub edges: BTreeMap<(Object, Object), Curves<'a>>,
    /// By side, client and server. A service is its own client.
    pub tallies: BTreeMap<(Side, Object, Object), Tally<'a>>,
    /// The flows that count a part of a service's requests.
    pub parts: Groups<Object, Row<'a, Flow>>,
    /// The same for the calls on an edge, as its client sees them.
    pub edge_parts: Groups<(Object, Object), Row<'a, Flow>>,
    /// When the first requests were measured.
    pub observed_from: Option<i64>,
    /// The same for served requests. Programs make calls as they start, long before they get traffic.
    pub served_from: Option<i64>,
    /// The steps at which any requests were measured.
    pub request_times: BTreeSet<i64>,
    /// The workloads whose CPU usage or throttling rose.
    pub busy: BTreeMap<Object, Busy<'a>>,
}

pub struct Busy<'a> {
    pub container: &'a str,
    pub since: i64,
    pub usage: Option<Rise<'a>>,
    pub throttling: Option<Rise<'a>>,
    pub is_starved: bool,
}

impl<'a> Metrics<'a> {
    pub fn new(case: &'a Case, cluster: &Cluster<'_>) -> Self {
        use Measure::*;
        let (snapshot, mut this) = (&case.snapshot, Self::default());
        for row in rows(&snapshot.series) {
            let (series, subject) = (row.value, &row.value.subject);
            let is_container = matches!(series.measure, Cpu | Throttling | Memory);
            let object = match series.measure {
                _ if is_container => cluster.owner_of(&subject.namespace, &subject.name),
                VolumeUsage => Some(Object::new("PersistentVolumeClaim", &subject.namespace, &subject.name)),
                NodeCpu | NodeMemory | NodeRetransmits => Some(Object::new("Node", "", &subject.name)),
                _ => Some(cluster.resolve_peer(&series.peer, subject)),
            };
            let Some(object) = object else { continue };
            let curves = match series.peer.name.is_empty() {
                true => this.objects.entry(object).or_default(),
                false => {
                    this.edges.entry((object, cluster.resolve_server(subject, &series.peer))).or_default()
                }
            };
            let curve =
                curves.0.entry((series.measure, &series.detail)).or_insert_with(|| Curve::new(row.query));
            let points =
                || series.points.iter().filter(|(time, value)| *time <= snapshot.at && value.is_finite());
            // The evidence quotes the series that contributes most at the end.
            if points().next_back().map(|(time, value)| (time, value)) > curve.points.last_key_value() {
                curve.query = row.query;
            }
            // Building a map at once is far cheaper than inserting each point.
            let is_first = curve.points.is_empty();
            if is_first {
                curve.points = points().copied().collect();
            }
            for (time, value) in points().filter(|_| !is_first) {
                let all = curve.points.entry(*time).or_default();
                *all = if is_container || series.measure == RoundTripSeconds {
                    all.max(*value)
                } else {
                    *all + value
                };
            }
            if matches!(series.measure, Requests | Calls) {
                this.request_times.extend(points().map(|(time, _)| time));
            }
        }
        this.count(case, cluster);
        for (id, curves) in &this.objects {
            let busy = curves.each(Cpu).filter_map(|(container, cpu)| {
                let usage = cpu.rise(snapshot.at, BUSIER);
                let throttling =
                    curves.0.get(&(Throttling, container)).map(|curve| curve.padded(cpu.points.keys()));
                let limit = cluster.workloads.get(id)?.limit(container, "cpu");
                let throttling = throttling.and_then(|curve| {
                    curve.rise(snapshot.at, THROTTLED).or_else(|| {
                        let (since, now) = (curve.start()?, curve.now(snapshot.at)?);
                        let is_pinned = now >= PINNED
                            && cpu.now(snapshot.at)? >= PINNED * limit?
                            && snapshot.at - since >= BLIP
                            && !cluster.services.of(id).is_empty();
                        is_pinned.then_some(Rise { since, before: now, now, query: curve.query })
                    })
                });
                let since = usage.or(throttling)?.since;
                let is_starved = throttling.is_some()
                    || usage.zip(limit).is_some_and(|(u, limit)| u.now >= SATURATED * limit);
                Some(Busy { container, since, usage, throttling, is_starved })
            });
            this.busy.extend(busy.max_by_key(|busy| busy.is_starved).map(|busy| (id.clone(), busy)));
        }
        this
    }

    /// Makes tallies of the flows, or else of the series. Flows in turn provide the series of rates.
    fn count(&mut self, case: &'a Case, cluster: &Cluster<'_>) {
        use Measure::*;
        let at = case.snapshot.at;
        for flow in rows(&case.flows) {
            let (client, server) = match flow.side {
                Side::Service => (cluster.resolve(&flow.server), cluster.resolve(&flow.server)),
                _ => (
                    cluster.resolve_peer(&flow.server, &flow.client),
                    cluster.resolve_server(&flow.client, &flow.server),
                ),
            };
            if flow.dimensions.is_empty() {
                match self.tallies.entry((flow.side, client, server)) {
                    Entry::Occupied(mut known) => known.get_mut().add(Tally::of_flow(flow, at)),
                    Entry::Vacant(place) => drop(place.insert(Tally::of_flow(flow, at))),
                }
            } else if flow.side == Side::Service {
                self.parts.add(server, flow);
            } else if flow.side == Side::Client {
                self.edge_parts.add((client, server), flow);
            }
        }
        self.lend_pasts(cluster);
        self.observed_from = self.request_times.first().copied();
        for ((side, client, server), tally) in &self.tallies {
            let (curves, measure) = match side {
                Side::Service => (self.objects.entry(server.clone()).or_default(), Requests),
                _ => (self.edges.entry((client.clone(), server.clone())).or_default(), Calls),
            };
            let rate = curves.0.entry((measure, "")).or_insert_with(|| tally.load().curve(at));
            self.observed_from = self.observed_from.into_iter().chain(rate.start()).min();
            if *side == Side::Service {
                self.served_from = self.served_from.into_iter().chain(rate.start()).min();
            }
        }
        if let Some(first) = self.observed_from.filter(|_| self.request_times.is_empty()) {
            let ends = rows(&case.snapshot.series).filter_map(|series| Some(series.points.last()?.0));
            let last = ends.filter(|end| *end <= at).max().unwrap_or(at);
            self.request_times.extend((first.max(at - SERIES_READ)..=last).rev().step_by(STEP as usize));
        }
        let services = self.objects.iter().map(|(id, curves)| (Side::Service, id, id, curves));
        let edges = self.edges.iter().flat_map(|((client, server), curves)| {
            [Side::Client, Side::Server].map(|side| (side, client, server, curves))
        });
        for (side, client, server, curves) in services.chain(edges) {
            let measures = match side {
                Side::Service => [Requests, FailedRequests, RequestSeconds],
                Side::Client => [Calls, FailedCalls, ClientSeconds],
                _ => [Calls, FailedCalls, ServerSeconds],
            };
            if let [Some(total), failed, time] = measures.map(|measure| curves.get(measure))
                && (side != Side::Server || time.is_some())
            {
                let key = (side, client.clone(), server.clone());
                self.tallies.entry(key).or_insert_with(|| Tally::of_rates(total, failed, time));
            }
        }
    }

    /// A canary has no past of its own, so it is measured against that of the workload that it stands beside. So are its edges.
    fn lend_pasts(&mut self, cluster: &Cluster<'_>) {
        let kin = |id: &Object| BTreeSet::from_iter(cluster.variants(id).chain([id]).cloned());
        let mut pasts = Vec::new();
        for (key @ (side, client, server), tally) in &self.tallies {
            let (Some(start), clients, servers) = (tally.start(), kin(client), kin(server)) else { continue };
            let keys =
                clients.iter().flat_map(|from| servers.iter().map(|to| (*side, from.clone(), to.clone())));
            let elder = keys
                .filter_map(|key| self.tallies.get(&key))
                .filter_map(|other| Some((other.start()?, other)));
            if let Some((_, elder)) =
                elder.min_by_key(|(first, _)| *first).filter(|(first, _)| *first < start - MINUTE)
            {
                pasts.push((key.clone(), tally.after(elder)));
            }
        }
        self.tallies.extend(pasts);
    }

    pub fn tally(&self, side: Side, client: &Object, server: &Object) -> Option<&Tally<'a>> {
        self.tallies.get(&(side, client.clone(), server.clone()))
    }

    pub fn get(&self, object: &Object, measure: Measure) -> Option<&Curve<'a>> {
        self.objects.get(object)?.get(measure)
    }

    /// The node of a workload, if it has no CPU time left.
    pub fn full_node(&self, cluster: &Cluster<'_>, workload: &Object, at: i64) -> Option<(Object, Evidence)> {
        let node = Object::new("Node", "", cluster.node_of(workload)?);
        let load = self.get(&node, Measure::NodeCpu)?;
        let usage = load.now(at).filter(|usage| *usage >= 0.95)?;
        Some((node, load.query.shows(format!("The node's CPU usage is {}", percent(usage)))))
    }

    pub fn is_starved(&self, workload: &Object) -> bool {
        self.busy.get(workload).is_some_and(|busy| busy.is_starved)
    }
}

impl<'a> Curves<'a> {
    pub fn get(&self, measure: Measure) -> Option<&Curve<'a>> {
        self.0.get(&(measure, ""))
    }

    /// The series of each container or reason.
    pub fn each(&self, measure: Measure) -> impl Iterator<Item = (&'a str, &Curve<'a>)> {
        self.0.iter().filter(move |(key, _)| key.0 == measure).map(|(key, curve)| (key.1, curve))
    }
}
