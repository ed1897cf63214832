//! Compares the bad requests of a service with its good ones, by each value of each dimension. It reads spans, and flows with dimensions.

mod difference;
pub mod exposure;
pub mod links;
pub mod release;

use std::collections::{BTreeMap, BTreeSet};

use self::difference::{CONCENTRATION, COVERED, Difference, PROMINENCE};
use crate::{
    Evidence, Harm, Object, Query,
    curve::median,
    shift::{CERTAIN, CLEAR, Scale, Sum, Track, Window, sum},
    tally::Tally,
    view::{Call, Groups, Request, View},
    words::{percent, quote, seconds},
};

/// Of dimensions that select the same requests, the first is named. Attributes follow these.
const PREFERENCE: [&str; 7] = [WORKLOAD, VERSION, POD, NODE, ZONE, "route", "caller"];
pub const WORKLOAD: &str = "workload";
pub const VERSION: &str = "version";
pub const POD: &str = "pod";
pub const NODE: &str = "node";
pub const ZONE: &str = "zone";
/// These divide the calls on an edge by their sender.
const CALLER_POD: &str = "caller_pod";
const CALLER_WORKLOAD: &str = "caller_workload";
/// A smaller count is no baseline.
const BASELINE_MIN: usize = 10;
/// Pods differ a little even if their durations are steady.
const UNIT_VARIANCE_MIN: f64 = 0.3;

/// A dimension and a value.
pub type Key<'v> = (&'v str, &'v str);

/// The requests of one service around an onset.
pub struct Comparison<'v> {
    pub service: &'v Object,
    /// Whether it leaves out all that callees add.
    pub is_own: bool,
    harm: Harm,
    scale: Scale,
    unit_variance: f64,
    query: &'v Query,
    all: Group<'v>,
    pub groups: BTreeMap<Key<'v>, Group<'v>>,
}

#[derive(Clone, Default)]
pub struct Group<'v> {
    before: Sum,
    now: Sum,
    pub pods: BTreeSet<&'v str>,
    /// The first and the last time of its requests since the onset.
    period: Option<(i64, i64)>,
    /// That of a bad request.
    trace_id: Option<&'v str>,
}

impl<'v> Comparison<'v> {
    /// One for each source that has requests since the onset.
    pub fn all(view: &'v View<'_>, id: &'v Object, harm: Harm, window: Window) -> impl Iterator<Item = Self> {
        let has_calls = harm == Harm::Latency
            && view.traces.requests.of(id).iter().any(|request| !request.calls.is_empty());
        let mut sources = vec![Self::of_spans(view, id, harm, window, false)];
        sources.extend(has_calls.then(|| Self::of_spans(view, id, harm, window, true)));
        // Flows with other dimensions count the same requests again.
        let partitions: Groups<_, _> = view
            .metrics
            .parts
            .of(id)
            .iter()
            .map(|flow| (Vec::from_iter(flow.value.dimensions.keys()), *flow))
            .collect();
        for flows in partitions.0.into_values() {
            let parts = flows
                .into_iter()
                .map(|flow| (Tally::of_flow(flow, view.at).track(harm), Some(&flow.value.dimensions), ""));
            sources.push(Self::of_tracks(view, id, harm, window, parts));
        }
        let edges = view.calls_to(id).filter(|(_, edge)| !edge.is_sampled);
        let callers =
            edges.filter_map(|(client, edge)| Some((edge.tally.as_ref()?.track(harm), None, &*client.name)));
        sources.push(Self::of_tracks(view, id, harm, window, callers));
        sources.into_iter().flatten().filter(move |one| harm != Harm::Backlog && one.all.now.count > 0.0)
    }

    fn new(service: &'v Object, harm: Harm, scale: Scale, query: &'v Query) -> Self {
        Self {
            service,
            is_own: false,
            harm,
            scale,
            unit_variance: 1.0,
            query,
            all: Group::default(),
            groups: BTreeMap::new(),
        }
    }

    /// Whether each request is bad, only by what does not come from a traced callee. Empty if none has a duration to compare with.
    fn bad_requests(requests: &[Request<'_>], harm: Harm, window: Window, with_calls: bool) -> Vec<bool> {
        if harm == Harm::Failures {
            // A callee whose failures the service tolerates does not excuse its own.
            let mut outcomes = BTreeMap::<_, Sum>::new();
            for request in requests {
                for call in request.calls.iter().filter(|call| call.has_failed_at_server()) {
                    let known = outcomes.entry(call.server).or_default();
                    *known = *known + Sum::of(request.span.error.is_some());
                }
            }
            let excuses =
                |call: &Call| call.has_failed_at_server() && outcomes[&call.server].level() >= COVERED;
            return requests
                .iter()
                .map(|one| one.span.error.is_some() && !one.calls.iter().any(excuses))
                .collect();
        }
        let own = |request: &Request<'_>| request.own_seconds(with_calls);
        let earlier = &requests[..requests.partition_point(|request| request.span.start < window.onset)];
        let routes: Groups<_, _> = earlier.iter().map(|one| (&one.span.name, own(one))).collect();
        let limits: BTreeMap<_, _> =
            routes.0.into_iter().filter_map(|(route, usual)| Some((route, limit(usual)?))).collect();
        let of_any = limit(earlier.iter().map(own).collect())
            .or_else(|| Some(2.0 * median(requests.iter().map(own))?));
        let Some(of_any) = of_any else { return Vec::new() };
        let excesses: Vec<_> =
            requests.iter().map(|one| own(one) - limits.get(&one.span.name).unwrap_or(&of_any)).collect();
        let margin = best_margin(excesses.split_at(earlier.len()).into());
        excesses.into_iter().map(|excess| excess > margin).collect()
    }

    fn of_spans(
        view: &'v View<'_>,
        id: &'v Object,
        harm: Harm,
        window: Window,
        with_calls: bool,
    ) -> Option<Self> {
        let requests = view.traces.requests.of(id);
        let mut this = Self::new(id, harm, Scale::Share, requests.last()?.span.query);
        this.is_own = harm == Harm::Latency && !with_calls;
        let mut places = BTreeMap::new();
        for (request, is_bad) in requests.iter().zip(Self::bad_requests(requests, harm, window, with_calls)) {
            let (span, mut part) = (request.span.value, Group::default());
            if span.start < window.onset {
                part.before = Sum::of(is_bad);
            } else {
                part.period = Some((span.start, span.start));
                (part.now, part.trace_id) = (Sum::of(is_bad), is_bad.then_some(&*span.trace_id));
            }
            let place = places.entry(&span.pod).or_insert_with(|| place(view, id, &span.pod));
            let derived = place.iter().copied().chain([("route", &*span.name), ("caller", request.caller)]);
            this.add(&part, &span.pod, request.detail.map(|detail| &detail.dimensions), derived);
        }
        Some(this)
    }

    /// Each part has its dimensions, or else its caller.
    fn of_tracks(
        view: &'v View<'_>,
        id: &'v Object,
        harm: Harm,
        window: Window,
        parts: impl Iterator<Item = (Track<'v>, Option<&'v BTreeMap<String, String>>, &'v str)>,
    ) -> Option<Self> {
        let (mut this, mut variances) = (None, Vec::new());
        for (track, dimensions, caller) in parts {
            let before = track.between(window.from, window.onset);
            let now = track.since(window.present);
            let period = now.first().zip(now.last()).map(|(first, last)| (first.start, last.end));
            let part = Group { before: sum(before), now: sum(now), period, ..Group::default() };
            variances.push(track.scale.unit_variance(before));
            let pod = dimensions.and_then(|all| all.get(POD)).map_or("", String::as_str);
            let this = this.get_or_insert_with(|| Self::new(id, harm, track.scale, track.query));
            if part.now.level() > this.groups.values().map(|group| group.now.level()).fold(0.0, f64::max) {
                this.query = track.query;
            }
            this.add(&part, pod, dimensions, place(view, id, pod).into_iter().chain([("caller", caller)]));
        }
        Some(Self { unit_variance: median(variances)?.max(UNIT_VARIANCE_MIN), ..this? })
    }

    fn add(
        &mut self,
        part: &Group<'v>,
        pod: &'v str,
        given: Option<&'v BTreeMap<String, String>>,
        derived: impl Iterator<Item = Key<'v>>,
    ) {
        let include = |group: &mut Group<'v>| {
            (group.before, group.now) = (group.before + part.before, group.now + part.now);
            group.period =
                group.period.into_iter().chain(part.period).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
            group.trace_id = part.trace_id.or(group.trace_id);
            if part.now.count > 0.0 {
                group.pods.insert(pod);
            }
        };
        include(&mut self.all);
        let derived =
            derived.filter(|(dimension, _)| given.is_none_or(|given| !given.contains_key(*dimension)));
        let given =
            given.into_iter().flatten().map(|(dimension, value)| (dimension.as_str(), value.as_str()));
        for key in given.chain(derived).filter(|(_, value)| !value.is_empty()) {
            include(self.groups.entry(key).or_default());
        }
    }

    pub fn difference(&self, group: &Group<'_>) -> Difference {
        let others = self.all.now - group.now;
        // New pods have no past of their own.
        let baseline = |own: Sum| {
            [own, self.all.before].into_iter().find(|sum| sum.count >= BASELINE_MIN as f64).unwrap_or(others)
        };
        let is_new =
            CONCENTRATION * group.before.count * self.all.now.count < group.now.count * self.all.before.count;
        let (before, others_before) = (
            baseline(if is_new { self.all.before - group.before } else { group.before }),
            baseline(self.all.before - group.before),
        );
        Difference::of(self.scale, self.unit_variance, [before, group.now], [others_before, others])
    }

    /// Whether a group has clearly risen by less than a quarter of what another has.
    pub fn is_spared(&self, group: &Group<'_>, added: f64) -> bool {
        let own = self.difference(group).added;
        let if_alike = group.now.at(group.now.level() - own + added);
        own < added / CONCENTRATION && self.scale.score(group.now, if_alike, self.unit_variance) >= CLEAR
    }

    /// Whether a pod elsewhere is spared although it is as new as the newest pod of a place.
    pub fn spares_new_pods(&self, view: &View<'_>, key: Key<'v>, added: f64) -> bool {
        let version = |pod: &str| {
            let pod = view.cluster.get("Pod", &self.service.namespace, pod)?;
            Some((pod.created(), pod.value["metadata"]["ownerReferences"][0]["name"].as_str()))
        };
        let here = &self.groups[&key].pods;
        let Some((_, newest)) = here.iter().filter_map(|pod| version(pod)).max() else { return false };
        self.groups.iter().any(|((dimension, pod), group)| {
            *dimension == POD
                && !here.contains(pod)
                && version(pod).is_some_and(|(_, owner)| owner == newest)
                && self.is_spared(group, added)
        })
    }

    /// A group's share of all that was added.
    pub fn excess(&self, key: Key<'v>) -> f64 {
        let added = |group: &Group<'_>| self.difference(group).added.max(f64::EPSILON) * group.now.count;
        (added(&self.groups[&key]) / added(&self.all)).min(1.0)
    }

    pub fn is_like(&self, other: &Self) -> bool {
        self.scale == other.scale
    }

    /// The group to which the fault is confined.
    pub fn culprit(&self) -> Option<Key<'v>> {
        // A value that appeared with the fault, in all pods, may be its effect, such as a status.
        let is_candidate = |key: &Key<'_>, group: &Group<'_>| {
            PREFERENCE.contains(&key.0)
                || self.groups.iter().any(|(other, known)| other.0 == key.0 && known.before.count > 0.0)
                || group.now.level() < 1.0
        };
        // Nor is it telling if the other requests just lack a dimension, as those of deleted pods do, or if they came earlier in a drift.
        let has_peers = |key: &Key<'_>| {
            let middle = self.groups[key].period.map(|(first, last)| first.midpoint(last));
            !PREFERENCE.contains(&key.0)
                || self.groups.iter().any(|(other, known)| {
                    other.0 == key.0 && other != key && known.period.map(|(_, last)| last) >= middle
                })
        };
        let confined = self.groups.iter().filter_map(|(key, group)| {
            let difference = self.difference(group);
            (difference.is_confined(CERTAIN) && is_candidate(key, group) && has_peers(key))
                .then_some((*key, difference.fit))
        });
        let confined: Vec<_> = confined.collect();
        let best = confined.iter().map(|(_, fit)| *fit).reduce(f64::max)?;
        let equals = confined.into_iter().filter(|(_, fit)| *fit >= best - 1.0).map(|(key, _)| key);
        equals.min_by_key(|key| PREFERENCE.iter().position(|name| *name == key.0).unwrap_or(usize::MAX))
    }

    /// How the requests with a value differ. It must be among the groups.
    pub fn of(&self, key: Key<'v>) -> Difference {
        self.difference(&self.groups[&key])
    }

    pub fn evidence(&self, key: Key<'v>) -> Evidence {
        let (group, name) = (&self.groups[&key], &self.service.name);
        let (own, others) = (group.now.level(), self.all.now - group.now);
        let (what, unit) = measure(self.scale, self.harm);
        let (usual, when) =
            if others.count >= 1.0 { (others, "otherwise") } else { (group.before, "before") };
        let (dimension, value) = (quote(key.0), quote(key.1));
        let claim = format!(
            "The {what} to {name} is {} for the {dimension} {value}, and {} {when}",
            unit(own),
            unit(usual.level())
        );
        Evidence { trace_id: group.trace_id.map(str::to_owned), ..self.query.shows(claim) }
    }
}

/// What a level is called, and how it is written.
fn measure(scale: Scale, harm: Harm) -> (&'static str, fn(f64) -> String) {
    match (scale, harm) {
        (Scale::Share, Harm::Failures) => ("share of failed requests", percent),
        (Scale::Share, _) => ("share of slow requests", percent),
        _ => ("duration of requests", seconds),
    }
}

/// The seconds from which a request is slow: a quarter above those that nine of ten used to stay within.
fn limit(mut usual: Vec<f64>) -> Option<f64> {
    let rank = (usual.len() >= BASELINE_MIN).then_some(usual.len() * 9 / 10)?;
    Some(1.25 * *usual.select_nth_unstable_by(rank, f64::total_cmp).1)
}

/// The excess over the limit that best tells later requests from earlier ones. A few very slow ones would drown among the slightly slow.
fn best_margin(periods: [&[f64]; 2]) -> f64 {
    const MARGINS: [f64; 5] = [1.6, 0.4, 0.1, 0.025, 0.0];
    let scored = MARGINS.map(|margin| {
        let [before, now] =
            periods.map(|all| all.iter().fold(Sum::default(), |sum, excess| sum + Sum::of(*excess > margin)));
        (Scale::Share.score(before, now, 1.0), margin)
    });
    scored.into_iter().max_by(|a, b| a.0.total_cmp(&b.0)).map_or(0.0, |(_, margin)| margin)
}

/// The dimensions that follow from a pod.
pub fn place<'v>(view: &'v View<'_>, id: &Object, name: &'v str) -> Vec<Key<'v>> {
    let mut keys = vec![(POD, name)];
    let owner =
        view.cluster.owner_of(&id.namespace, name).and_then(|owner| view.cluster.workloads.get(&owner));
    keys.extend(owner.map(|owner| (WORKLOAD, &*owner.id.name)));
    if let Some(pod) = view.cluster.get("Pod", &id.namespace, name) {
        let label = |object: &'v serde_json::Value, name: &str| object["metadata"]["labels"][name].as_str();
        let version =
            ["app.kubernetes.io/version", "version", "pod-template-hash", "controller-revision-hash"];
        let zone = view
            .cluster
            .get("Node", "", pod.node())
            .and_then(|node| label(node.value, "topology.kubernetes.io/zone"));
        keys.push((NODE, pod.node()));
        keys.extend(zone.map(|zone| (ZONE, zone)));
        keys.extend(version.into_iter().find_map(|name| Some((VERSION, label(pod.value, name)?))));
    }
    keys
}
