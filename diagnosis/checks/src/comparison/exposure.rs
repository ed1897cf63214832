//! Divides requests by whether they met the pods that a change started: by their traces, or else by the labels of their counts.

use std::{collections::BTreeSet, ops::RangeInclusive};

use foldhash::HashMap;

use super::{
    BASELINE_MIN, CALLER_POD, CALLER_WORKLOAD, CONCENTRATION, Comparison, Difference, POD, PROMINENCE,
    UNIT_VARIANCE_MIN, VERSION, WORKLOAD, measure,
};
use crate::{
    Change, Evidence, Flow, Harm, MINUTE, Object, Query, SECOND,
    curve::median,
    shift::{CERTAIN, CLEAR, Cell, Scale, Sum, Track, Window, sum},
    tally::Tally,
    view::{Row, View},
};

/// Creation times have whole seconds, and a change is recorded a little late.
pub const ROUNDING: i64 = 5 * SECOND;
/// Traced requests that are this close to a switch of pods count as simultaneous.
const SWITCH: i64 = 10 * SECOND;
/// Old pods that are spared for this long after an onset did not just miss it.
const SPARED: i64 = 30 * SECOND;

/// The pods of a workload that a change started.
#[derive(Clone, Copy)]
pub struct Rollout<'v> {
    pub workload: &'v Object,
    pub change: &'v Change,
}

/// What a request has met: a new pod, only the pods that those replace or stand beside, or neither.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Met {
    New,
    Old,
    Neither,
}

/// The requests of one service from one source, by what they have met.
pub struct Division<'v> {
    service: &'v Object,
    rollout: Rollout<'v>,
    harm: Harm,
    scale: Scale,
    unit_variance: f64,
    pub is_traced: bool,
    /// By [`Met`], and oldest first.
    cells: [Vec<Cell>; 3],
    queries: [Option<&'v Query>; 3],
}

/// What a division says about its change.
pub enum Outcome {
    /// The exposed requests are bad, and the others of the same time are not.
    Separates(Compared),
    /// The others suffer too, but clearly less.
    Leans(Compared),
    /// The others suffer alike, or the exposed ones were fine at first.
    Refutes,
    /// Only the time is left to go by: that of the first exposed requests, if there are any.
    Open(Option<Cell>),
    /// The same, but all bad requests have met the new pods, and no old one was left to compare with.
    Succeeds(Cell),
}

pub struct Compared {
    /// In standard deviations.
    pub score: f64,
    pub period: RangeInclusive<i64>,
    pub evidence: Vec<Evidence>,
}

impl<'v> Rollout<'v> {
    /// The new and the old pods that have served traced requests.
    pub fn pods(self, view: &View<'_>) -> [BTreeSet<String>; 2] {
        let mut pods = [BTreeSet::new(), BTreeSet::new()];
        self.each_request(view, |_, pod, met| {
            if !pods[met as usize].contains(pod) {
                pods[met as usize].insert(pod.to_owned());
            }
        });
        pods
    }

    /// The service under which its requests are counted. A canary may have the name of its elder.
    pub fn service(self, view: &'v View<'_>) -> &'v Object {
        let mut kin = view.cluster.variants(self.workload).chain([self.workload]);
        kin.find(|id| view.traffic.services.contains_key(id)).unwrap_or(self.workload)
    }

    /// The first requests of its pods, which may come long after they have started.
    pub fn first_requests(self, view: &'v View<'_>) -> Option<Cell> {
        let all = Division::all(view, self.service(view), Harm::Failures, Window::at(self.change.time), self);
        all.iter().filter_map(|one| one.cells[Met::New as usize].first().copied()).min_by_key(|cell| cell.end)
    }

    fn is_kin(self, view: &View<'_>, id: &Object) -> bool {
        id == self.workload || view.cluster.variants(self.workload).any(|other| other == id)
    }

    /// The time from which the requests of a pod meet the change. `first` is when the pod was first seen.
    fn reached(self, view: &View<'_>, name: &str, first: i64) -> Option<i64> {
        let (Object { namespace, .. }, since) = (self.workload, self.change.time - ROUNDING);
        view.cluster.owner_of(namespace, name).filter(|owner| owner == self.workload)?;
        if let Some(pod) = view.cluster.get("Pod", namespace, name) {
            // The pods of a StatefulSet reuse their names.
            return Some(pod.created()).filter(|created| *created >= since);
        }
        // One that is gone has the version of its ReplicaSet, if that has others.
        let set = name.rsplit_once('-').map(|(set, _)| set).filter(|set| *set != self.workload.name);
        let siblings = view.cluster.pods_of(self.workload).iter();
        let siblings = siblings.filter(|pod| set.is_some_and(|set| pod.name().starts_with(set)));
        (siblings.map(|pod| pod.created()).min().unwrap_or(first) >= since).then_some(since)
    }

    /// Visits the trace, the pod and the version of each request to the workload and its variants.
    fn each_request<'a>(self, view: &View<'a>, mut visit: impl FnMut(&'a str, &'a str, Met)) {
        let (mut pods, kin) =
            (HashMap::default(), view.cluster.variants(self.workload).chain([self.workload]));
        for request in BTreeSet::from_iter(kin).into_iter().flat_map(|id| view.traces.requests.of(id)) {
            let span = request.span.value;
            if !span.pod.is_empty() {
                let reached =
                    pods.entry(&span.pod).or_insert_with(|| self.reached(view, &span.pod, span.start));
                let is_new = reached.is_some_and(|time| span.start >= time);
                visit(&span.trace_id, &span.pod, if is_new { Met::New } else { Met::Old });
            }
        }
    }

    /// `None` if the part's dimension does not tell versions apart. `of` is the workload that the part is counted under.
    fn met_by_part(self, view: &View<'_>, of: &Object, flow: &Flow, first: i64) -> Option<Met> {
        let (dimension, value) = flow.dimensions.first_key_value().filter(|_| flow.dimensions.len() == 1)?;
        let is_new = match &**dimension {
            POD | CALLER_POD => self.reached(view, value, first).is_some_and(|time| first >= time),
            WORKLOAD | CALLER_WORKLOAD if self.change.diff.is_empty() => *value == self.workload.name,
            VERSION if of == self.workload || !view.traffic.services.contains_key(self.workload) => {
                first >= self.change.time - ROUNDING
            }
            _ => return None,
        };
        Some(if is_new { Met::New } else { Met::Old })
    }

    /// The same for all requests of a workload.
    fn met_by_whole(self, view: &View<'_>, id: &Object) -> Option<Met> {
        match id == self.workload {
            true => self.change.diff.is_empty().then_some(Met::New),
            false if self.is_kin(view, id) => {
                view.traffic.services.contains_key(self.workload).then_some(Met::Old)
            }
            false => Some(Met::Neither),
        }
    }
}

impl<'v> Division<'v> {
    /// One for each source that tells which of a service's requests have met a rollout.
    pub fn all(
        view: &'v View<'_>,
        service: &'v Object,
        harm: Harm,
        window: Window,
        rollout: Rollout<'v>,
    ) -> Vec<Self> {
        let new = |scale, is_traced| {
            let (cells, queries) = Default::default();
            Self { service, rollout, harm, scale, unit_variance: 1.0, is_traced, cells, queries }
        };
        let is_own = rollout.is_kin(view, service);
        let kin = BTreeSet::from_iter(view.cluster.variants(service).filter(|_| is_own).chain([service]));
        let (mut all, mut traces) = (Vec::new(), HashMap::default());
        // A service's own request meets only the pod that serves it.
        let key = |trace: &'v str, pod: &'v str| (trace, if is_own { pod } else { "" });
        rollout.each_request(view, |trace, pod, met| {
            traces.entry(key(trace, pod)).and_modify(|known| *known = met.min(*known)).or_insert(met);
        });
        for with_calls in [false, true].into_iter().take(if harm == Harm::Latency { 2 } else { 1 }) {
            let mut division = new(Scale::Share, true);
            for id in kin.iter().filter(|_| !traces.is_empty()) {
                let requests = view.traces.requests.of(id);
                for (request, is_bad) in
                    requests.iter().zip(Comparison::bad_requests(requests, harm, window, with_calls))
                {
                    let span = request.span;
                    // A request whose own pod is unknown may have met any.
                    let unknown = (!is_own).then_some(Met::Neither);
                    let Some(met) =
                        traces.get(&key(&span.value.trace_id, &span.value.pod)).copied().or(unknown)
                    else {
                        continue;
                    };
                    division.cells[met as usize].push(Cell {
                        start: span.start,
                        end: span.start,
                        sum: Sum::of(is_bad),
                    });
                    division.queries[met as usize] = Some(span.query);
                }
            }
            all.push(division);
        }

        let by_parts = |of: &Object, parts: &[Row<'v, Flow>], dimensions: &[&str]| {
            let of_dimension = |dimension: &&str| {
                let flows = parts.iter().filter(|flow| flow.dimensions.contains_key(*dimension));
                let tracks = flows.filter_map(|flow| {
                    let track = Tally::of_flow(*flow, view.at).track(harm);
                    Some((rollout.met_by_part(view, of, flow, track.cells.first()?.end)?, track))
                });
                Some(Vec::from_iter(tracks)).filter(|tracks| !tracks.is_empty())
            };
            dimensions.iter().find_map(of_dimension)
        };
        let whole = |id: &Object, tally: Option<&Tally<'v>>| {
            Vec::from_iter(rollout.met_by_whole(view, id).zip(tally.map(|tally| tally.own_track(harm))))
        };
        let (mut served, mut called) = (Vec::new(), Vec::new());
        for &id in &kin {
            if let Some(own) = view.traffic.services.get(id).filter(|own| is_own && !own.is_sampled) {
                let parts = by_parts(id, view.metrics.parts.of(id), &[POD, WORKLOAD, VERSION]);
                served.extend(parts.unwrap_or_else(|| whole(id, own.tally.as_ref())));
            }
            for (client, edge) in view.calls_to(id).filter(|(_, edge)| !edge.is_sampled) {
                let parts = view.metrics.edge_parts.of(&(client.clone(), id.clone()));
                let (end, dimensions) =
                    if is_own { (id, &[WORKLOAD][..]) } else { (client, &[CALLER_POD, CALLER_WORKLOAD][..]) };
                let parts = by_parts(end, parts, dimensions).filter(|_| rollout.is_kin(view, end));
                called.extend(parts.unwrap_or_else(|| whole(end, edge.tally.as_ref())));
            }
        }
        for tracks in [served, called] {
            let Some((_, first)) = tracks.first() else { continue };
            let mut division = new(first.scale, false);
            division.count(&tracks, window);
            all.push(division);
        }
        // Without the rollout's own requests, a source may just not see them.
        let has_started = view
            .cluster
            .pods_of(rollout.workload)
            .iter()
            .any(|pod| pod.created() >= rollout.change.time - ROUNDING);
        all.retain(|one| {
            !one.cells[Met::New as usize].is_empty() || (one.is_traced && has_started && is_own)
        });
        all.iter_mut().flat_map(|one| &mut one.cells).for_each(|cells| cells.sort_by_key(|cell| cell.start));
        all
    }

    fn count(&mut self, tracks: &[(Met, Track<'v>)], window: Window) {
        for (met, track) in tracks {
            // A new workload may have the name of an earlier one.
            let own =
                track.cells.iter().filter(|cell| *met != Met::New || cell.end > self.rollout.change.time);
            self.cells[*met as usize].extend(own);
            self.queries[*met as usize] = Some(track.query);
        }
        let pasts = tracks.iter().map(|(_, track)| track.between(window.from, window.onset));
        let variances = pasts.filter(|past| !past.is_empty()).map(|past| self.scale.unit_variance(past));
        self.unit_variance = median(variances).unwrap_or(1.0).max(UNIT_VARIANCE_MIN);
    }

    fn during(&self, met: Met, start: i64, end: i64) -> Sum {
        let cells = self.cells[met as usize].iter().filter(|cell| (start..end).contains(&cell.middle()));
        cells.fold(Sum::default(), |all, cell| all + cell.sum)
    }

    /// `builds_up` says that the fault takes time to do harm.
    pub fn weigh(&self, window: Window, builds_up: bool) -> Outcome {
        let [new, old, _] = &self.cells;
        let since = |met| self.during(met, window.onset, i64::MAX);
        let (exposed, control) = (since(Met::New), since(Met::Old));
        let before = |met| self.during(met, window.from.min(window.onset - 5 * MINUTE), window.onset);
        let baselines = [before(Met::Old), before(Met::Neither), control];
        let Some(usual) = baselines.into_iter().find(|sum| sum.count >= BASELINE_MIN as f64) else {
            return Outcome::Open(new.first().copied());
        };
        let compare = |own, others| Difference::of(self.scale, self.unit_variance, [usual, own], others);
        // The first counts of a series may be incomplete, and a rollout's harm grows with its pods.
        let early =
            new.first().map_or_else(Sum::default, |first| self.during(Met::New, first.end + 1, window.onset));
        let (over_time, overall) = (compare(exposed, [usual, early]), compare(exposed, [usual, control]));
        let was_fine = !builds_up && over_time.leads(CONCENTRATION, CLEAR);
        let beyond = compare(exposed, [before(Met::Neither), since(Met::Neither)]);
        let is_covered = beyond.rise_elsewhere < CLEAR || beyond.covers;

        // Only requests of the same time are compared. Counts do not say when in its last interval an old pod went.
        let overlap = new.first().zip(old.last()).filter(|_| overall.rise >= CLEAR);
        let periods = overlap.into_iter().flat_map(|(first, last)| {
            let margin = if self.is_traced && last.start < first.start + SWITCH { SWITCH } else { 0 };
            let from_first = (!was_fine).then_some((first.start, margin));
            let from_onset = (last.start > window.since + window.slack + SPARED).then_some((window.onset, 0));
            from_first.into_iter().chain(from_onset).map(move |(start, margin)| {
                let own = self.during(Met::New, start, last.start + margin);
                let other = self.during(Met::Old, start - margin, last.start);
                let difference = compare(own, [usual, other]);
                (difference.lead.unwrap_or(0.0), difference, own, other, start - margin..=last.start + margin)
            })
        });
        if let Some((score, difference, own, other, period)) =
            periods.max_by(|a, b| a.0.total_cmp(&b.0)).filter(|_| is_covered)
        {
            let compared = Compared { score, period, evidence: self.evidence(own, other) };
            if difference.leads(CONCENTRATION, CLEAR) && !overall.has_spread() {
                return Outcome::Separates(compared);
            } else if difference.leads(2.0, CERTAIN) {
                return Outcome::Leans(compared);
            }
        }
        if was_fine || overall.has_spread() || !is_covered {
            return Outcome::Refutes;
        }
        let has_begun = over_time.rise_elsewhere >= CLEAR;
        let first =
            new.first().map(|first| Cell { end: if has_begun { window.onset } else { first.end }, ..*first });
        let is_whole = overall.rise >= CERTAIN && CONCENTRATION * control.count < exposed.count;
        first.filter(|_| is_whole).map_or(Outcome::Open(first), Outcome::Succeeds)
    }

    /// The factor by which the new pods differ from the old ones of the same time, for better or worse, if they clearly do.
    pub fn contrast(&self) -> Option<(f64, Vec<Evidence>)> {
        let (start, end) =
            (self.cells[Met::New as usize].first()?.start, self.cells[Met::Old as usize].last()?.start);
        let [own, other] = [Met::New, Met::Old].map(|met| self.during(met, start, end));
        let [low, high] = if own.level() < other.level() { [own, other] } else { [other, own] };
        let factor = (high.level() / low.level()).min(CONCENTRATION * CONCENTRATION);
        // A release is often meant to be faster.
        let least = if own.level() < other.level() { PROMINENCE * PROMINENCE } else { PROMINENCE };
        (self.scale.score(low, high, self.unit_variance) >= CERTAIN && factor >= least)
            .then(|| (factor, self.evidence(own, other)))
    }

    /// How many requests the new pods have had since a time.
    pub fn exposed_since(&self, time: i64) -> f64 {
        let cells = &self.cells[Met::New as usize];
        sum(&cells[cells.partition_point(|cell| cell.end < time)..]).count
    }

    /// The comparison, and the unexposed side again if another query shows it.
    fn evidence(&self, exposed: Sum, control: Sum) -> Vec<Evidence> {
        let ((what, unit), service, changed) =
            (measure(self.scale, self.harm), &self.service.name, &self.rollout.workload.name);
        let [own, other] =
            [exposed, control].map(|sum| format!("{} for the {:.0}", unit(sum.level()), sum.count));
        let claim = format!(
            "The {what} to {service} is {own} that met the new pods of {changed}, and {other} that met the old ones"
        );
        let [new, old, _] = self.queries;
        let mut evidence = Vec::from_iter(new.map(|query| query.shows(claim)));
        if let Some(query) = old.filter(|_| old != new && !self.is_traced) {
            evidence.push(
                query.shows(format!(
                    "The {what} is {} beside the new pods of {changed}",
                    unit(control.level())
                )),
            );
        }
        evidence
    }
}
