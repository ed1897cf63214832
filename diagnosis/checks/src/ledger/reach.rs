//! Follows trouble from servers to their callers: a symptom while the ledger is drawn up, and later the fault of each suspect.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    Finding, Object, SECOND,
    suspect::{Role, Suspect},
    view::{Health, Trouble, View},
};

/// Callers are followed until a fault has reached this many workloads, which bounds the work if everything fails at once.
pub const REACH_MAX: usize = 200;

/// The starts and the callers that trouble reaches from them, nearest first, until there are `limit`.
/// `passes` takes a client, its server and what has reached that, and returns what reaches the client.
pub fn ascend<'v, T>(
    view: &'v View<'_>,
    starts: impl IntoIterator<Item = (&'v Object, T)>,
    limit: usize,
    passes: impl Fn(&Object, &'v Object, &T) -> Option<T>,
) -> Vec<(&'v Object, T)> {
    let mut seen = BTreeSet::new();
    let mut reached = Vec::from_iter(starts.into_iter().filter(|(id, _)| seen.insert(*id)));
    let mut next = 0;
    while next < reached.len() && reached.len() < limit {
        let server = reached[next].0;
        for client in view.dependencies.callers.of(server) {
            if !seen.contains(client)
                && let Some(trouble) = passes(client, server, &reached[next].1)
            {
                seen.insert(client);
                reached.push((client, trouble));
            }
        }
        next += 1;
    }
    reached
}

#[derive(Default)]
pub struct Reach {
    /// Each workload that the fault reaches, with its distance and the next workload towards the fault.
    reached: BTreeMap<Object, (usize, Option<Object>)>,
    /// Whether enough other pods do the work, as in a stuck rollout.
    pub is_contained: bool,
}

impl Reach {
    pub fn of(view: &View<'_>, suspect: &Suspect) -> Self {
        let has_enough = |id| {
            let broken = |pod: &crate::view::Pod<'_>| suspect.pods.contains(pod.name());
            view.cluster.workloads.get(id).is_some_and(|w| {
                let ready = || w.pods.iter().filter(|pod| pod.is_ready);
                !ready().any(broken) && ready().count() >= w.desired() - w.desired() / 4
            })
        };
        let is_contained = !suspect.pods.is_empty() && suspect.workloads.iter().all(has_enough);
        let starts = suspect.workloads.union(&suspect.victims).map(|id| (id, (0, None)));
        let limit = if is_contained { 0 } else { REACH_MAX };
        let reached = ascend(view, starts, limit, |client, server, &(distance, _)| {
            let is_broken = distance == 0 && suspect.role != Role::Symptom;
            let is_felt =
                view.ledger.passes(client, server) || is_unaccounted(view, client, server, is_broken);
            is_felt.then(|| (distance + 1, Some(server.clone())))
        });
        let mut reached = BTreeMap::from_iter(reached.into_iter().map(|(id, step)| (id.clone(), step)));
        // Without a call graph, new errors of running neighbours more likely come from an outage than from faults of their own.
        let is_down = |id: &&Object| !view.cluster.is_up(id) && !view.cluster.services.of(id).is_empty();
        // So do those that began together with the errors of a database.
        let is_shared = |id: &&Object| is_down(id) || (view.cluster.is_database(id) && view.suffers(id));
        let began_with_it =
            |time: i64| suspect.finding.since.is_some_and(|since| (time - since).abs() <= 20 * SECOND);
        if let Some(down) = suspect.workloads.iter().find(is_shared).filter(|_| view.traffic.edges.is_empty())
        {
            let is_victim = |id: &&Object| {
                id.namespace == down.namespace
                    && view.dependencies.callees.of(down).binary_search(id).is_err()
                    && view
                        .logs
                        .of(id)
                        .iter()
                        .any(|line| line.is_new && (is_down(&down) || began_with_it(line.since)))
                    && view.cluster.pods_of(id).iter().all(|pod| pod.is_ready)
            };
            for id in view.logs.0.keys().filter(is_victim).take(REACH_MAX) {
                reached.entry(id.clone()).or_insert((1, Some(down.clone())));
            }
        }
        Self { reached, is_contained }
    }

    pub fn workloads(&self) -> impl Iterator<Item = &Object> {
        self.reached.keys()
    }

    pub fn include(&mut self, other: Self) {
        for (id, step) in other.reached {
            self.reached.entry(id).or_insert(step);
        }
    }

    /// Sets the affected workloads and the path.
    pub fn describe(&self, view: &View<'_>, finding: &mut Finding) {
        let is_workload =
            |id: &&Object| view.cluster.workloads.contains_key(id) || view.traffic.services.contains_key(id);
        finding.affected = self.workloads().filter(is_workload).cloned().collect();
        let outermost = finding.affected.iter().max_by_key(|id| {
            (
                id.name == view.snapshot.workload,
                id.namespace == view.snapshot.namespace,
                !view.calls_to(id).any(|(caller, _)| finding.affected.binary_search(caller).is_ok()),
                self.reached[id].0,
                **id != finding.object,
            )
        });
        let path = std::iter::successors(outermost, |id| self.reached.get(id)?.1.as_ref());
        finding.path =
            path.take_while(|id| **id != finding.object).chain([&finding.object]).cloned().collect();
    }
}

/// Whether the trouble of a server reaches a client in a way that no count of requests shows.
fn is_unaccounted(view: &View<'_>, client: &Object, server: &Object, is_broken: bool) -> bool {
    let traffic = &view.traffic;
    let edge = traffic.edge(client, server);
    let seen = edge.filter(|edge| edge.is_measured || edge.is_abnormal());
    let has_errors = |id| view.logs.errors(id).next().is_some();
    let is_named = view.logs.of(client).iter().any(|line| line.is_error && line.peers.contains(server));
    let is_behind = traffic.is_queue(client, server) && traffic.is_degraded(server);
    if is_behind || seen.or(edge.and(traffic.services.get(server))).is_some_and(Health::blames_server) {
        // A client's own symptom has been accounted for without this call, unless the calls that find no server are not measured.
        return traffic.services.get(client).is_none_or(|own| own.shifts.is_empty())
            || (is_broken && view.cluster.is_down(server));
    }
    if seen.is_some() {
        // Calls that find no server may not be measured at all.
        let is_refused = || view.logs.errors(client).any(|line| line.trouble == Some(Trouble::Refused));
        let is_gone = is_broken
            && view.cluster.workloads.contains_key(server)
            && (!view.cluster.is_up(server) || is_refused());
        // Responses can be wrong without a failed status.
        return if traffic.is_degraded(client) {
            is_gone
        } else {
            view.suffers(client) && view.suffers(server)
        };
    }
    let is_down = is_broken || !view.cluster.is_up(server);
    // A configured address that a traced client never called is not in use.
    let is_unused = edge.is_none()
        && traffic.services.contains_key(client)
        && traffic.services.contains_key(server)
        && !traffic.is_untimed(client, server);
    is_named
        || (!is_unused
            && !traffic.is_healthy(client)
            // Its requests show that a client runs, even if its pods are unknown.
            && (!view.cluster.pods_of(client).is_empty() || (traffic.is_degraded(client) && view.cluster.is_down(server)))
            && (is_down || view.suffers(client) || has_errors(client)))
}
