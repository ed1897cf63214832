//! Finds the changes of other objects that can have harmed a suspect: those near it in the call graph, and those that share a server,
//! a node or a quota with it.

use std::collections::BTreeSet;

use sextant_kubernetes::containers;

use super::{
    Candidate, PLAIN_SIGN, PROMPT, SKEW, Support,
    releases::{began_with, is_canary, is_prompt, is_rollout, of_workload, symptoms, took_effect},
};
use crate::{
    Category, Change, Cohort, EXTERNAL, Harm, MINUTE, Object,
    comparison::{
        Comparison, NODE, POD, ZONE,
        exposure::{Division, ROUNDING, Rollout},
    },
    curve::STEP,
    shift::{CLEAR, Window},
    suspect::Suspect,
    view::{Pod, Row, Trouble, View, Workload, amount},
    words::has_any,
};

/// Of one suspect, the nearest in time first.
const COMPARED_MAX: usize = 16;
/// The kinds that decide where a call goes, and whether it may.
const ROUTING: &str = "VirtualService|DestinationRule|ServiceEntry|ServiceProfile|Route|Ingress|NetworkPolicy|Authorization|Authentication";

pub(super) fn all<'a>(view: &View<'a>, suspect: &Suspect) -> Vec<Candidate<'a>> {
    let Some(since) = suspect.finding.since else { return Vec::new() };
    if suspect.finding.object.kind == "Node" {
        return Vec::from_iter(newcomers(view, suspect, since).filter(|_| suspect.finding.check == "places"));
    }
    let (symptoms, mut found) = (symptoms(view, suspect), Vec::new());
    let origins = BTreeSet::from_iter(symptoms.iter().map(|(id, ..)| *id));
    // A check that knows the reason yields only to a comparison, or to a change that brings that reason about.
    let is_open = suspect.finding.check == "requests";
    let ends = match loses_calls(suspect) {
        true => origins.iter().copied().chain(&suspect.workloads).collect(),
        false if is_open => origins.clone(),
        false => BTreeSet::new(),
    };
    let around = ends.into_iter().flat_map(|id| surroundings(view, suspect, id, since));
    let around = Vec::from_iter(around.filter(|one| is_open || one.support > Support::Timing));
    if origins.is_empty() {
        return around;
    }
    let [direct, near] = [1, 2].map(|hops| within(view, &origins, hops));
    // Traces show whether a workload further away is on the requests' way.
    let is_traced = |id: &Object| {
        origins.iter().any(|own| own.namespace == id.namespace && view.traces.served.contains_key(own))
    };
    let changed =
        view.cluster.workloads.values().filter(|one| {
            !suspect.workloads.contains(&one.id) && (near.contains(&one.id) || is_traced(&one.id))
        });
    let distance = |one: &Workload<'_>| {
        let objects = one.data().into_iter().chain([one.id.clone()]);
        objects.flat_map(|id| view.changes.of(&id)).map(|change| change.time.abs_diff(since)).min()
    };
    let mut changed = Vec::from_iter(changed.filter_map(|one| Some((distance(one)?, one))));
    changed.sort_by_key(|(distance, _)| *distance);
    let mut intruders = Vec::new();
    for (_, workload) in changed.into_iter().take(COMPARED_MAX) {
        let is_direct = kin(view, &workload.id).any(|id| direct.contains(id));
        let is_unseen = !is_traced(&workload.id)
            || !kin(view, &workload.id).any(|id| view.traces.served.contains_key(id));
        for candidate in of_workload(view, suspect, workload, false) {
            let is_compared = !candidate.evidence.is_empty();
            match candidate.support {
                _ if is_compared => found.push(candidate),
                // Only its requests suffer, so the fault shows in it too.
                _ if suspect.confined_to.as_ref().is_some_and(|cohort| is_caller(cohort, workload)) => {
                    found.push(Candidate { support: Support::Place, is_own: true, ..candidate });
                }
                // The time of a change does not explain why only some pods or callers suffer.
                _ if suspect.confined_to.as_ref().is_some_and(|cohort| excludes(cohort, workload)) => {}
                Support::Timing if is_direct => {
                    found.extend(with_signs(view, suspect, &symptoms, workload, candidate))
                }
                _ if is_direct => found.push(candidate),
                support if support > Support::Timing || (is_unseen && near.contains(&workload.id)) => {
                    let distant = Candidate { support: Support::Distant, ..candidate };
                    found.extend(with_signs(view, suspect, &symptoms, workload, distant));
                }
                _ => {}
            }
        }
        intruders.extend(intruder(view, suspect, &symptoms, workload));
    }
    found.retain(|one| is_open || matches!(one.support, Support::Comparison(_)));
    let is_saturated = suspect.finding.category == Category::Cpu;
    intruders.retain(|one| is_open || (is_saturated && one.support > Support::Timing));
    found.into_iter().chain(intruders).chain(around).collect()
}

/// Whether calls do not reach their server, so that what decides their way is a part of the fault's place.
fn loses_calls(suspect: &Suspect) -> bool {
    matches!(suspect.finding.category, Category::Network | Category::Service)
}

fn kin<'v>(view: &'v View<'_>, id: &'v Object) -> impl Iterator<Item = &'v Object> + Clone {
    view.cluster.variants(id).chain([id])
}

fn is_caller(Cohort { dimension, value }: &Cohort, changed: &Workload<'_>) -> bool {
    dimension == "caller" && changed.id.name == *value
}

fn excludes(Cohort { dimension, value }: &Cohort, changed: &Workload<'_>) -> bool {
    [POD, NODE, ZONE].contains(&&**dimension)
        || (dimension == "caller" && !changed.id.name.starts_with(value))
}

/// A peer outside, or a gateway in another namespace, does not make its other peers neighbours.
fn within(view: &View<'_>, origins: &BTreeSet<&Object>, hops: usize) -> BTreeSet<Object> {
    let mut near = BTreeSet::from_iter(origins.iter().map(|id| (*id).clone()));
    for hop in 0..hops {
        for id in near.clone().iter().filter(|id| hop == 0 || id.kind != EXTERNAL) {
            let (callees, callers) = (&view.dependencies.callees, &view.dependencies.callers);
            let peers = kin(view, id).flat_map(|id| callees.of(id).iter().chain(callers.of(id)));
            let is_local = hop == 0 || origins.iter().any(|own| own.namespace == id.namespace);
            near.extend(peers.filter(|peer| is_local || peer.namespace == id.namespace).cloned());
        }
    }
    near.extend(Vec::from_iter(near.iter().flat_map(|id| view.cluster.variants(id)).cloned()));
    near
}

/// Labels may not say which requests met a neighbour's new pods. But those of a callee may have had too few requests to account for
/// the failures, and any may work differently from the old ones. Behind a Service that refuses connections, serving none is such a difference.
fn with_signs<'a>(
    view: &View<'_>,
    suspect: &Suspect,
    symptoms: &[(&Object, Harm, Window)],
    workload: &Workload<'_>,
    candidate: Candidate<'a>,
) -> Option<Candidate<'a>> {
    let (rollout, &(origin, harm, window)) =
        (Rollout { workload: &workload.id, change: candidate.change.value }, symptoms.first()?);
    let (mut kin, service) = (kin(view, &workload.id), rollout.service(view));
    if candidate.change.object != workload.id {
        return Some(candidate);
    }
    // Without the refusals, pods that show no request may just not be measured.
    let server = &suspect.finding.object;
    if view.cluster.variants(&workload.id).any(|id| id == server)
        && view.calls_to(server).any(|(_, edge)| edge.trouble() == Some(Trouble::Refused))
        && rollout.first_requests(view).is_none()
    {
        let why = "Its pods joined the Service as refusals began, and show no request of their own";
        return Some(Candidate { support: PLAIN_SIGN, why, ..candidate });
    }
    let divisions =
        [Harm::Failures, Harm::Latency].map(|harm| Division::all(view, service, harm, window, rollout));
    let counted = || divisions.iter().flatten().filter(|one| !one.is_traced);
    let is_callee = kin.any(|id| view.dependencies.callees.of(origin).contains(id));
    let own = view
        .traffic
        .services
        .get(origin)
        .filter(|own| is_callee && harm == Harm::Failures && !own.is_sampled);
    let failed = own.and_then(|own| own.contrast(harm, window)).map(|own| own.added() * own.now.count);
    let exposed = counted().map(|one| one.exposed_since(window.onset)).reduce(f64::max);
    if exposed.zip(failed).is_some_and(|(exposed, failed)| 2.0 * exposed < failed) {
        return None;
    }
    Some(match counted().filter_map(Division::contrast).max_by(|a, b| a.0.total_cmp(&b.0)) {
        Some((factor, evidence)) => Candidate {
            support: Support::Sign(factor),
            why: "Its new pods work differently, and the symptom began with them",
            evidence,
            ..candidate
        },
        None => candidate,
    })
}

/// Whether a change has asked for more pods, or for larger ones.
fn is_growth(view: &View<'_>, workload: &Workload<'_>, change: &Change) -> bool {
    let mut fields = change
        .diff
        .iter()
        .filter(|field| has_any(&field.path, "spec.replicas|spec.parallelism|resources.requests"));
    (change.diff.is_empty() && !is_canary(view, workload, change))
        || fields.any(|field| amount(&field.new) > amount(&field.old))
}

fn growths<'a, 'v>(
    view: &'v View<'a>,
    workload: &'v Workload<'_>,
    until: i64,
) -> impl Iterator<Item = Row<'a, Change>> {
    view.changes
        .of(&workload.id)
        .iter()
        .copied()
        .filter(move |change| change.time <= until && is_growth(view, workload, change))
}

fn started<'w, 'a>(
    workload: &'w Workload<'a>,
    change: &Change,
) -> impl Iterator<Item = &'w Pod<'a>> + use<'w, 'a> {
    let since = change.time - ROUNDING;
    workload.pods.iter().filter(move |pod| pod.created() >= since && !pod.node().is_empty())
}

/// A new or grown workload that calls the service in which the symptom arises.
fn intruder<'a>(
    view: &View<'a>,
    suspect: &Suspect,
    symptoms: &[(&Object, Harm, Window)],
    workload: &Workload<'_>,
) -> Option<Candidate<'a>> {
    let &(server, _, window) =
        symptoms.iter().find(|(id, ..)| view.dependencies.callees.of(&workload.id).contains(id))?;
    let change = growths(view, workload, window.since + window.slack + SKEW).find(|change| {
        !is_rollout(change) && began_with(view, (window.since, window.slack), workload, change, None)
    })?;
    let Some(load) = view.traffic.edge(&workload.id, server).and_then(|edge| edge.load(window)) else {
        return Some(Candidate::new(
            change,
            Support::Timing,
            "It may call the server, and grew as the symptom began",
        ));
    };
    // Clients that wait for each response send no more calls to a saturated server, but theirs take its time.
    let has_grown = change.diff.is_empty()
        || (load.score >= CLEAR && load.growth() >= 2.0)
        || suspect.confined_to.as_ref().is_some_and(|cohort| is_caller(cohort, workload));
    has_grown
        .then(|| Candidate::new(change, PLAIN_SIGN, "Its calls to the server began or grew with the symptom"))
}

/// The workloads that came to a node as its pods began to suffer.
fn newcomers<'a, 'v>(
    view: &'v View<'a>,
    suspect: &'v Suspect,
    since: i64,
) -> impl Iterator<Item = Candidate<'a>> {
    let node = &*suspect.finding.object.name;
    // A service's onset is vague if few of its pods are there, so the node's own requests say which time divides them better.
    let fit = move |time: i64| {
        let all =
            suspect.origins.keys().flat_map(|(id, harm)| Comparison::all(view, id, *harm, Window::at(time)));
        let differences = all.filter_map(|one| Some(one.difference(one.groups.get(&(NODE, node))?)));
        differences.map(|one| one.rise.max(0.0).powi(2)).sum::<f64>()
    };
    let others = view
        .cluster
        .workloads
        .values()
        .filter(|one| !suspect.victims.contains(&one.id) && one.id.kind != "DaemonSet");
    others.filter_map(move |workload| {
        let change = growths(view, workload, since + suspect.slack + SKEW).find(|change| {
            started(workload, change).any(|pod| pod.node() == node)
                && (is_prompt(view, suspect, workload, change, None)
                    || fit(took_effect(workload, change) + STEP) > fit(since))
        })?;
        Some(Candidate::new(change, Support::Sign(0.0), "Its pod came to the node as the symptom began"))
    })
}

/// The objects that route calls to a service, and those that were deleted from its namespace, if they changed as its symptom began.
fn surroundings<'a>(view: &View<'a>, suspect: &Suspect, id: &Object, since: i64) -> Vec<Candidate<'a>> {
    let names = Vec::from_iter(view.cluster.services.of(id).iter().chain([id]).map(|own| &*own.name));
    let prompt = since - suspect.slack - PROMPT..=since + suspect.slack + SKEW;
    let changes =
        view.changes.0.iter().filter(|(object, _)| object.namespace == id.namespace).flat_map(|(_, all)| all);
    let candidates = changes.filter(|change| prompt.contains(&change.time)).filter_map(|change| {
        let Object { kind, name, .. } = &change.object;
        let (is_deleted, is_routing) = (view.was_deleted(&change.object), has_any(kind, ROUTING));
        // A Service that is created again has another address.
        let uid = view.cluster.find(&change.object).and_then(|now| now.value["metadata"]["uid"].as_str());
        let is_altered = !change.diff.is_empty() || uid.is_some_and(|uid| uid != change.uid);
        let is_server = matches!(&**kind, "Service" | "Deployment" | "StatefulSet");
        let mentions = |spec: String| {
            names
                .iter()
                .any(|own| spec.contains(&format!("\"{own}\"")) || spec.contains(&format!("\"{own}.")))
        };
        let is_about_it = names.contains(&&**name)
            || (is_routing
                && view
                    .cluster
                    .find(&change.object)
                    .is_some_and(|object| mentions(object["spec"].to_string())));
        // A rule that shifts traffic to a canary is only how that canary's fault arrives.
        let is_on_way = is_about_it && (is_deleted || (kind == "Service" && loses_calls(suspect)));
        let support = if is_on_way { Support::Place } else { Support::Timing };
        let is_able = match is_deleted {
            true => is_routing || is_server,
            false => is_about_it && (is_routing || (kind == "Service" && is_altered)),
        };
        is_able.then(|| Candidate {
            is_own: is_about_it,
            ..Candidate::new(*change, support, "The symptom began when it took effect")
        })
    });
    candidates.collect()
}

/// The growth of another workload that took what one of the suspect's lacks, or else the growth that has just outrun a quota.
pub(super) fn competitor<'a>(view: &View<'a>, suspect: &Suspect) -> Option<Candidate<'a>> {
    let (since, is_quota) = (suspect.finding.since?, suspect.finding.object.kind == "ResourceQuota");
    let victims = || {
        suspect
            .shortages
            .iter()
            .filter_map(|(id, resource)| Some((view.cluster.workloads.get(id)?, *resource)))
    };
    // Workloads that were installed together have taken nothing from each other.
    let later = |workload, victim: &Workload<'_>| {
        let installed = victim.resource.created() + 2 * MINUTE;
        growths(view, workload, since + SKEW).filter(move |change| change.time > installed)
    };
    let unchanged =
        victims().find(|(own, _)| growths(view, own, since + SKEW).all(|one| one.time < since - PROMPT));
    let taken = unchanged.and_then(|(victim, resource)| {
        // There was room for the victim when it last grew.
        let grown = growths(view, victim, since).map(|change| change.time).max();
        let size = |pod: &serde_json::Value| match resource {
            "pods" => 1.0,
            _ => containers(pod)
                .filter_map(|container| amount(&container["resources"]["requests"][resource]))
                .sum::<f64>(),
        };
        let others = view.cluster.workloads.values().filter(|other| {
            other.id != victim.id && (!is_quota || other.id.namespace == victim.id.namespace)
        });
        let taken = others.flat_map(|other| {
            later(other, victim)
                .filter(move |change| Some(change.time) > grown)
                .map(move |change| (started(other, &change).map(|pod| size(pod.value)).sum::<f64>(), change))
        });
        let (_, change) = taken
            .filter(|(amount, _)| *amount > 0.0 && *amount >= size(victim.template()))
            .max_by(|a, b| a.0.total_cmp(&b.0))?;
        Some(Candidate::new(change, Support::Setting, "Its new pods took what the others lack"))
    });
    taken.or_else(|| {
        let mut own = victims().filter(|_| is_quota).flat_map(|(own, _)| later(own, own));
        let change = own.find(|change| change.time >= since - PROMPT)?;
        Some(Candidate::new(change, Support::Setting, "It needs more than the quota allows"))
    })
}
