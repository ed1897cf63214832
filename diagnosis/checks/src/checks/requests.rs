//! The services in which symptoms arise, each with the requests to which its fault is confined. Other checks may know why.

use std::collections::BTreeSet;

use crate::{
    Category, Cohort, Evidence, Harm, Measure, Object,
    comparison::{Comparison, NODE, POD, VERSION, WORKLOAD, ZONE, links},
    curve::FRESH,
    grades,
    ledger::{MOST, Origin, PART},
    shift::{CLEAR, Window},
    suspect::{Role, Suspect},
    view::{EXTERNAL, Health, Trouble, View},
    words::{quote, seconds},
};

/// Claims state whole milliseconds.
const SHOWN_SECONDS_MIN: f64 = 0.002;
/// The predicates that only restate a symptom.
const FAILS: &str = "fails requests";
const IS_SLOW: &str = "is slow";
const FALLS_BEHIND: &str = "falls behind its messages";
const IS_PARTLY_UNREACHABLE: &str = "cannot be reached by some of its calls";

pub fn check(view: &View<'_>) -> Vec<Suspect> {
    let unresolving: Vec<_> =
        view.complaints(Trouble::Dns).iter().map(|complaint| complaint.client).collect();
    let origins = view.ledger.origins.iter();
    let episodes: Vec<_> =
        origins.flat_map(|(id, origin)| origin.episodes().into_iter().map(move |one| (id, one))).collect();
    let suspects = episodes.iter().filter_map(|&(id, ref origin)| {
        let window = *origin.harms.values().min_by_key(|window| window.since + window.slack)?;
        let origins = origin.harms.keys().map(|harm| ((id.clone(), *harm), 1.0)).collect();
        let suspect = describe(view, id, origin, window, is_resolver(view, id, &unresolving))?;
        let suspect = Suspect { origins, slack: window.slack, ..suspect };
        Some(match origin.is_confirmed {
            true => confine(view, id, origin, suspect),
            false => unconfirmed(view, id, origin, window, suspect),
        })
    });
    suspects.collect()
}

fn describe(
    view: &View<'_>,
    id: &Object,
    origin: &Origin,
    window: Window,
    is_resolver: bool,
) -> Option<Suspect> {
    let own = view.traffic.services.get(id);
    let bad = || view.calls_to(id).filter(|(_, edge)| edge.blames_server());
    let all = || own.into_iter().chain(bad().map(|(_, edge)| edge));
    let fails = origin.harms.contains_key(&Harm::Failures)
        || own.is_some_and(|own| own.shift_with(Harm::Failures, window).is_some());
    let is_hung =
        all().any(|health| (health.waiting.is_some() && health.slow.is_none()) || health.is_unanswered());
    let is_timed = view.calls_to(id).any(|(_, edge)| edge.is_measured) || view.traces.served.contains_key(id);
    let has_cpu =
        view.metrics.objects.get(id).is_some_and(|curves| curves.each(Measure::Cpu).next().is_some());
    let trouble = all().find_map(Health::trouble).or(is_resolver.then_some(Trouble::Dns));
    let service = view.resolver_at(id).filter(|_| trouble == Some(Trouble::Dns));
    let [failed, called] = view.calls_to(id).fold([0.0; 2], |[failed, called], (_, edge)| {
        [failed + edge.rate * edge.failing.map_or(0.0, |rise| rise.now), called + edge.rate]
    });
    let is_partial = failed > 0.0 && failed < (1.0 - PART) * called;
    let (category, what, step) = match trouble {
        Some(Trouble::Refused | Trouble::Unreachable) if is_partial => (
            Category::Network,
            IS_PARTLY_UNREACHABLE,
            "Find the pods and nodes at both ends of the failed connections.",
        ),
        Some(Trouble::Refused) => (
            Category::Service,
            "refuses connections",
            "Check that it listens on the port that its clients use.",
        ),
        Some(Trouble::Dns) => (
            Category::Network,
            if fails { "fails to resolve names" } else { "is slow to resolve names" },
            "Check the resolver and its upstream servers.",
        ),
        Some(Trouble::Unreachable) => (
            Category::Network,
            "accepts no connections",
            "Check that its process runs, and the firewalls on the path.",
        ),
        _ if is_hung => (
            Category::Errors,
            if is_partial { "does not respond to some calls" } else { "does not respond" },
            "Check whether its process is stopped, or waits for a lock.",
        ),
        _ if origin.harms.contains_key(&Harm::Backlog) => {
            (Category::Errors, FALLS_BEHIND, "Check that the consumer works, or add consumers.")
        }
        _ if !is_timed && has_cpu && origin.harms.contains_key(&Harm::Latency) => (
            Category::Network,
            "is slow without computing more, so it probably waits for the network",
            "Check its network, and trace it to see where it waits.",
        ),
        _ if fails => (Category::Errors, FAILS, "Open a failed trace, and read the service's log."),
        _ => (Category::Errors, IS_SLOW, "Open a slow trace to see where it waits."),
    };
    let line = view
        .logs
        .errors(id)
        .find(|line| (-FRESH / 2..2 * FRESH + window.slack).contains(&(line.since - window.since)))
        .map(|line| line.evidence());
    let is_shown = |harm| origin.harms.contains_key(&harm) || (fails && harm == Harm::Failures);
    let calls = bad().map(|(client, edge)| (edge, format!("calls from {} to {}", client.name, id.name)));
    let measured = own.map(|own| (own, format!("requests to {}", id.name))).into_iter().chain(calls);
    let mut claims: Vec<_> = measured.flat_map(|(health, requests)| health.claims(&requests)).collect();
    claims.sort_by_key(|(harm, _)| !is_shown(*harm));
    let mut evidence = claims.into_iter().map(|(_, claim)| claim);
    let slowdown = origin.harms.get(&Harm::Latency);
    let suspect = Suspect::new(Role::Symptom, category, grades::ORIGIN, service.as_ref().unwrap_or(id), what)
        .detail(Some(evidence.next()?))
        .detail(line.or_else(|| view.traces.deepest_error(id).filter(|_| fails)))
        .detail(view.grown_function(id, false).filter(|_| !has_cpu && slowdown.is_some()))
        .detail(slowdown.and_then(|window| slowest_operation(view, id, *window)))
        .evidence(view.traces.deepest_error(id).filter(|_| fails))
        .evidence(evidence);
    // Either side may have broken their contract.
    let rejected = bad().filter(|(_, edge)| edge.is_client_error()).map(|(client, _)| client);
    let mut suspect = suspect.within(rejected.chain([id])).since(window.since).or_release().next(step);
    suspect.restates = match what {
        FAILS => Some("The failures begin"),
        IS_SLOW => Some("The delay begins"),
        FALLS_BEHIND => Some("The backlog begins"),
        _ => None,
    };
    // The pods that it reaches do accept connections, so a node or a route may lose the others.
    if what == IS_PARTLY_UNREACHABLE {
        for node in BTreeSet::from_iter(view.cluster.pods_of(id).iter().map(|pod| pod.node())) {
            suspect = suspect.or(&Object::new("Node", "", node), "may not reach the other nodes", step);
        }
    }
    // Without any measurement of its calls, what a dependency adds looks like its own.
    let is_blind =
        !view.traces.served.contains_key(id) && view.traffic.calls_of(id).all(|edge| !edge.is_timed);
    let unseen =
        view.dependencies.callees.of(id).iter().find(|callee| !view.traffic.services.contains_key(callee));
    Some(match unseen.filter(|_| is_blind && origin.is_confirmed) {
        Some(callee) => {
            suspect.or(callee, "may be at fault, as nothing measures the calls to it", "Trace the caller.")
        }
        None => suspect,
    })
}

/// Names the requests that have the fault, if the others do not.
fn confine(view: &View<'_>, id: &Object, origin: &Origin, mut suspect: Suspect) -> Suspect {
    let mut comparisons =
        origin.harms.iter().flat_map(|(harm, window)| Comparison::all(view, id, *harm, *window));
    let Some((key, comparison)) = comparisons.find_map(|one| Some((one.culprit()?, one))) else {
        return suspect;
    };
    if [WORKLOAD, VERSION, POD].contains(&key.0) {
        let pods =
            comparison.groups[&key].pods.iter().filter_map(|pod| view.cluster.get("Pod", &id.namespace, pod));
        suspect.pods = pods.filter(|pod| pod.is("Ready")).map(|pod| pod.name().to_owned()).collect();
        // Several workloads may share the name of a service, as a canary does.
        let owners: Vec<_> =
            suspect.pods.iter().filter_map(|pod| view.cluster.owner_of(&id.namespace, pod)).collect();
        let named = view.cluster.named(&id.namespace, key.1).filter(|_| key.0 == WORKLOAD);
        if let Some(owner) = named
            .or(owners.first())
            .filter(|owner| *owner != id && owners.iter().all(|other| other == *owner))
        {
            suspect = suspect.moved_to(owner).within([owner]).explains([id]);
        }
    }
    let node = view.cluster.get("Pod", &id.namespace, key.1).map(|pod| pod.node());
    let place = match key.0 {
        POD => node.filter(|node| harms_neighbour(view, id, origin, node)).map(|node| ("Node", node)),
        NODE => Some(("Node", key.1)),
        ZONE => Some(("Zone", key.1)),
        _ => None,
    };
    if let Some((kind, name)) = place {
        suspect =
            suspect.or(&Object::new(kind, "", name), "may harm its other pods too", "Move a pod elsewhere.");
    }
    suspect.confined_to = Some(Cohort::new(key));
    suspect.decided_by(comparison.evidence(key))
}

/// Whether another service fares worse on a node than elsewhere.
fn harms_neighbour(view: &View<'_>, id: &Object, origin: &Origin, node: &str) -> bool {
    view.cluster.pods().filter(|pod| pod.node() == node && pod.workload != *id).any(|pod| {
        let mut all = origin
            .harms
            .iter()
            .flat_map(|(harm, window)| Comparison::all(view, &pod.workload, *harm, *window));
        all.any(|one| one.groups.get(&(NODE, node)).is_some_and(|group| one.difference(group).stands_out()))
    })
}

/// Only clients see the fault, so it lies at either end of their calls, or between them.
fn unconfirmed(view: &View<'_>, id: &Object, origin: &Origin, window: Window, suspect: Suspect) -> Suspect {
    let own = view.traffic.services.get(id).filter(|own| own.is_measured);
    let [client] = Vec::from_iter(&origin.clients)[..] else { return suspect };
    let Some(edge) = view.traffic.edge(client, id).filter(|_| client.kind != EXTERNAL) else {
        return suspect;
    };
    let test = format!("Call {} from another pod. If that works, the fault is in {}.", id.name, client.name);
    let [end, other] = links::compare(view, [client, id], |(from, to)| {
        let is_alike = view.ledger.origins.get(to).is_some_and(|own| {
            !own.is_confirmed
                && own.clients.contains(from)
                && own.harms.values().any(|began| began.is_with(window))
        });
        (is_alike || view.traffic.edge(from, to)?.is_measured).then_some(is_alike)
    });
    let at_client =
        confine(view, client, origin, suspect.clone().moved_to(client).within([client]).explains([id]));
    let is_placed = at_client
        .confined_to
        .as_ref()
        .is_some_and(|cohort| [WORKLOAD, VERSION, POD, NODE, ZONE].contains(&&*cohort.dimension));
    if is_placed || end.hit > other.hit && end.id == client {
        let suspect = at_client.restated("has bad calls, which its servers do not account for").next(&test);
        return if is_placed {
            suspect
        } else {
            suspect.or(id, "may share a fault with the other servers", &test)
        };
    }
    // The client may give up sooner than it did, and a call that never worked may have the wrong address.
    let is_impatient = edge.is_unanswered() && edge.slow.or(edge.waiting).is_none();
    let is_new = edge.shifts.values().any(|shift| shift.contrast.before.count == 0.0);
    let is_shared = if own.is_some() { is_impatient } else { is_new };
    let suspect = if is_shared { suspect.within([id, client]) } else { suspect };
    // A server does not count the requests that never reach it, or that it never completes.
    let is_cut_off = edge.trouble().is_some()
        || edge.has_stopped
        || own.and_then(|own| own.load(window)).is_some_and(|load| load.growth() < MOST);
    if own.is_none() || is_cut_off {
        return suspect;
    }
    // On a full node, a delay that only callers see may be a wait for a CPU at either end.
    let is_crowded = edge.failing.is_none() && view.metrics.full_node(&view.cluster, id, view.at).is_some();
    let what = if edge.failing.is_some() { "fails" } else { "is slow" };
    Suspect { may_be_release: !is_crowded, ..suspect }
        .restated(&format!("{what} for {}, but not by its own measurements", client.name))
        .or(client, "may be at fault, as only it sees the symptom", &test)
}

fn is_resolver(view: &View<'_>, id: &Object, unresolving: &[&Object]) -> bool {
    // A failed lookup leads to no other call, so the only call that fails is to the resolver.
    let fails_alone = unresolving.iter().any(|&client| {
        let fails =
            |server: &&Object| view.traffic.edge(client, server).is_some_and(|edge| edge.failing.is_some());
        id.namespace != client.namespace && view.dependencies.callees.of(client).iter().filter(fails).eq([id])
    });
    // Other servers may share the resolver's address, but they use TCP.
    let mut tcp =
        view.metrics.edges.iter().filter(|(_, curves)| curves.get(Measure::Connections).is_some()).peekable();
    fails_alone
        || (view.resolver_at(id).is_some()
            && tcp.peek().is_some()
            && tcp.all(|(ends, _)| ends.1 != *id || !view.suffers(&ends.0)))
}

fn slowest_operation(view: &View<'_>, id: &Object, window: Window) -> Option<Evidence> {
    let operations = view.traces.own_time.range((id.clone(), "")..).take_while(|(key, _)| key.0 == *id);
    let slow = operations.filter_map(|((_, name), samples)| {
        let track = view.traces.tally(samples, view.at)?.track(Harm::Latency);
        let change = track.contrast(window).filter(|change| {
            change.score >= CLEAR && change.before.count > 0.0 && change.added() >= SHOWN_SECONDS_MIN
        })?;
        Some((change.added() * change.now.count, name, samples, track.rise(window, change)))
    });
    let (_, name, samples, rise) = slow.max_by(|a, b| a.0.total_cmp(&b.0))?;
    Some(samples.with_trace(rise.now, rise.shows(&format!("The own time of {}", quote(name)), seconds)))
}

#[cfg(test)]
mod tests {
    use crate::scene::*;

    #[test]
    fn the_last_abnormal_service_is_blamed() {
        let scene = || shop().traffic().failing("web").failing("api");
        scene().finds("errors Deployment/api");
        scene().failing_call("api>pay.example", "503").finds("errors External/pay.example");
        scene()
            .series(Measure::Calls, "api>db", 10.0, 0.0)
            .series(Measure::WaitingCalls, "api>db", 0.0, 8.0)
            .finds("errors Deployment/db")
            .says("does not respond");
        shop()
            .traces(&[("web", 0, 20, 520), (">web", 1, 10, 510), ("api", 2, 9, 509)])
            .finds("errors Deployment/api")
            .says("own time");
    }

    #[test]
    fn a_call_that_never_worked_explains_nothing_new() {
        let scene = shop().traffic().failing_call("api>stats.example", "503").series(
            Measure::FailedCalls,
            "api>stats.example",
            10.0,
            10.0,
        );
        scene.finds("").failing("api").finds("errors Deployment/api");
    }

    #[test]
    fn a_release_that_gives_up_sooner_is_blamed_instead_of_its_server() {
        let scene = shop().traffic().failing("api").failing_call("api>db", "timeout").release("api", 95);
        scene.finds("errors Deployment/api changed").slow("db").finds("errors Deployment/db");
    }

    #[test]
    fn a_call_without_a_server_span_is_placed_by_its_host() {
        for (host, error, expected) in [
            ("api", "timed out", "errors Deployment/api"),
            ("a.b.example", "503", "errors External/a.b.example"),
            ("api", "invalid header", "errors Deployment/web"),
            ("api", "connect: cannot assign requested address", "errors Deployment/web"),
            ("api", "no such host", "network Deployment/web"),
        ] {
            let mut scene = shop().traces(&[("web", 0, 20, 900), (">web", 1, 10, 890)]);
            for span in &mut scene.0.spans[0].rows {
                (span.host, span.error) = (host.into(), (span.start > ago(95)).then(|| error.into()));
            }
            scene.finds(expected);
        }
    }

    #[test]
    fn a_consumer_is_not_blamed_for_its_broker() {
        for (is_producer, expected) in
            [(false, "errors Deployment/api"), (true, "errors External/a.b.example")]
        {
            let mut scene = shop().traces(&[("web", 0, 20, 20), (">web", 1, 10, 10), ("api", 2, 5, 0)]);
            for span in &mut scene.0.spans[0].rows {
                (span.host, span.is_producer) = ("a.b.example".into(), is_producer && span.is_client);
                span.error = (span.start > ago(95)).then(|| "503".into());
            }
            scene.finds(expected);
        }
    }
}
