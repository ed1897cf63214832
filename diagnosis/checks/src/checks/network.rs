//! Delay and loss between workloads. The fault is placed at the end or on the node whose other edges have it too, and else on the link.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    Category, Evidence, Harm, Measure, Object, Side,
    comparison::links,
    curve::{Rise, Threshold},
    grades,
    ledger::{MOST, PART},
    shift::Window,
    suspect::{Role, Suspect},
    view::{Groups, Health, View},
    words::{number, seconds},
};

const DELAY: Threshold = Threshold { factor: 3.0, margin: 0.025 };
const LOSS: Threshold = Threshold { factor: 5.0, margin: 0.3 };

struct Link<'a> {
    ends: [&'a Object; 2],
    since: i64,
    evidence: Evidence,
    /// Whether TCP shows it. Time between spans may also be spent in the server's queue.
    is_certain: bool,
    /// What it adds to each call, unless TCP shows it.
    seconds: Option<f64>,
}

pub fn check(view: &View<'_>) -> Vec<Suspect> {
    let links: Vec<_> =
        view.traffic.edges.iter().filter_map(|(ends, health)| bad_link(view, ends, health)).collect();
    let bad: Groups<_, _> = links.iter().flat_map(|link| link.ends.map(|end| (end, link))).collect();
    let placed = Vec::from_iter(links.iter().map(|link| {
        let [end, other] = links::compare(view, link.ends, |ends| {
            let added = transit(view, ends, Window::at(link.since)).map(|rise| rise.added());
            let is_hit = bad.of(&&ends.0).iter().any(|other| other.ends == [&ends.0, &ends.1])
                || link.seconds.zip(added).is_some_and(|(own, added)| added >= PART * own);
            let is_known = added.is_some() || (link.is_certain && view.traffic.edges[ends].is_measured);
            (is_hit || is_known).then_some(is_hit)
        });
        // TCP on a server's only edge is as much as can be known about it.
        let is_shown = end.beats(other) || (link.is_certain && end.spared == 0 && other.spared > 0);
        (link, end.id, (other.is_inside && !is_shown).then_some(other.id))
    }));
    let blamed = BTreeSet::from_iter(placed.iter().map(|(_, end, _)| end));
    let node = shared_node(view, &links).filter(|_| blamed.len() > 1);
    let suspects = placed.iter().map(|&(link, end, rival)| {
        let is_client = bad.of(&end).iter().any(|link| link.ends[0] == end);
        let role = if link.is_certain || is_client { Role::Cause } else { Role::Symptom };
        let grade = if link.is_certain { grades::BAD_LINK } else { grades::IN_TRANSIT };
        let new = |what| Suspect::new(role, Category::Network, grade, node.as_ref().unwrap_or(end), what);
        let suspect = match rival.filter(|_| node.is_none()) {
            Some(other) => new(format!("has a slow or lossy link with {other}")).or(
                other,
                "is the other end of that link",
                &format!(
                    "Call {} from another pod, and another service from {}.",
                    link.ends[1].name, link.ends[0].name
                ),
            ),
            None => new("has a slow or lossy network".to_owned()),
        };
        // Workloads rarely lose their networks together, so the nodes between their pods may have.
        let is_widespread = node.is_none()
            && placed.iter().any(|(other, id, _)| {
                *id != end && Window::at(other.since).coincides(Window::at(link.since))
            });
        let nodes = BTreeSet::from_iter(
            view.cluster.pods_of(end).iter().map(|pod| pod.node()).filter(|_| is_widespread),
        );
        nodes
            .into_iter()
            .fold(suspect, |suspect, node| {
                suspect.or(
                    &Object::new("Node", "", node),
                    "may not reach the other nodes",
                    "Call the pods of other nodes from it.",
                )
            })
            .within([end, link.ends[1]])
            .since(link.since)
            .detail(Some(link.evidence.clone()))
            .next("Check the interfaces, traffic shaping and proxies on this path.")
    });
    suspects.collect()
}

fn bad_link<'a>(view: &View<'_>, ends: &'a (Object, Object), health: &Health<'_>) -> Option<Link<'a>> {
    let (client, server) = ends;
    let curves = view.metrics.edges.get(ends);
    let curve = |measure| curves?.get(measure);
    let link = |rise: Rise<'_>, what: &str, unit, is_certain: bool| {
        let evidence = rise.shows(&format!("{what} between {} and {}", client.name, server.name), unit);
        Link {
            ends: [client, server],
            since: rise.since,
            evidence,
            is_certain,
            seconds: (!is_certain).then(|| rise.added()),
        }
    };
    if view.metrics.is_starved(client) || view.metrics.is_starved(server) {
        return None;
    }
    if let Some(round_trip) = curve(Measure::RoundTripSeconds) {
        if !health.is_abnormal() && !view.traffic.is_degraded(client) {
            return None;
        }
        // A server that responds late delays its acknowledgements by up to 40 ms, and one that hangs drops new connections.
        let is_late = |rise: &Rise<'_>| {
            rise.now < 0.045
                && health.slow.is_some_and(|slow| {
                    slow.added() > 4.0 * rise.added() || view.traffic.slowdown(server).is_some()
                })
        };
        let is_hung = health.has_stopped || health.failing.is_some_and(|failing| failing.now > 0.9);
        let delay = round_trip
            .rise(view.at, DELAY)
            .filter(|rise| !is_late(rise))
            .map(|rise| link(rise, "The round-trip time", seconds, true));
        // A server whose workers all wait for something else drops them too.
        let waits_for = |callee: &Object| {
            let ends = (server.clone(), callee.clone());
            view.traffic.edges.get(&ends).is_some_and(|edge| edge.slow.or(edge.waiting).is_some())
                && view
                    .metrics
                    .edges
                    .get(&ends)
                    .is_some_and(|curves| curves.get(Measure::RoundTripSeconds).is_some())
                && loss(view, &ends).is_none()
        };
        let loss =
            || loss(view, ends).filter(|_| !view.dependencies.callees.of(server).iter().any(waits_for));
        return delay
            .or_else(|| Some(link(loss()?, "The number of retransmissions a second", number, true)))
            .filter(|_| !is_hung);
    }
    let (_, window, slow) = health.signs().find(|(harm, ..)| *harm == Harm::Latency)?;
    let is_felt = |rise: &Rise<'_>| rise.added() >= (1.0 - MOST) * slow.added();
    if let Some(calls) = view.traces.calls.get(ends)
        && let Some(rise) = calls.delay(view.at)
    {
        let link = link(rise, "The time in transit", seconds, false);
        return Some(Link { evidence: calls.transit.with_trace(rise.now, link.evidence), ..link });
    }
    let rise =
        Rise { since: slow.since, ..transit(view, ends, window).filter(|_| health.failing.is_none())? };
    is_felt(&rise).then(|| link(rise, "The time in transit", seconds, false))
}

/// The mean seconds that the client counts beyond the server's, before and after an onset.
fn transit<'a>(view: &View<'a>, (client, server): &(Object, Object), window: Window) -> Option<Rise<'a>> {
    let [outer, inner] = [Side::Client, Side::Server]
        .map(|side| Some(view.metrics.tally(side, client, server)?.track(Harm::Latency)));
    let (mut outer, inner) = (outer?, inner?);
    // The two sides may have been read for different periods.
    outer.cells.retain(|cell| !inner.between(cell.start, cell.end).is_empty());
    let query = outer.query;
    let [outer, inner] = [outer, inner].map(|track| {
        track.contrast(window).filter(|change| change.before.count > 0.0 && change.now.total > 0.0)
    });
    let (before, now) =
        (outer?.before.level() - inner?.before.level(), outer?.now.level() - inner?.now.level());
    Some(Rise { since: window.since, before: before.max(0.0), now, query })
}

fn loss<'a>(view: &View<'a>, ends: &(Object, Object)) -> Option<Rise<'a>> {
    let curves = view.metrics.edges.get(ends)?;
    curves
        .get(Measure::Retransmits)?
        .padded(curves.get(Measure::RoundTripSeconds)?.points.keys())
        .rise(view.at, LOSS)
}

/// The only node that every bad edge enters or leaves.
fn shared_node(view: &View<'_>, links: &[Link<'_>]) -> Option<Object> {
    let mut crossings = BTreeMap::<_, usize>::new();
    for nodes in
        links.iter().map(|link| link.ends.map(|end| view.cluster.node_of(end))).filter(|[a, b]| a != b)
    {
        nodes.into_iter().flatten().for_each(|node| *crossings.entry(node).or_default() += 1);
    }
    crossings.retain(|_, count| *count == links.len());
    crossings.keys().next().filter(|_| crossings.len() == 1).map(|node| Object::new("Node", "", node))
}

#[cfg(test)]
mod tests {
    use crate::scene::*;

    #[test]
    fn a_full_accept_queue_is_no_packet_loss() {
        let scene = shop().traffic().slow("db").slow("api").slow("web").series(
            Measure::Retransmits,
            "web>api",
            0.0,
            3.0,
        );
        ["web>api", "api>db"]
            .into_iter()
            .fold(scene, |scene, edge| scene.series(Measure::RoundTripSeconds, edge, 0.001, 0.001))
            .finds("errors Deployment/db");
    }

    #[test]
    fn the_shared_end_is_blamed() {
        let scene =
            || shop().traffic().series(Measure::ClientSeconds, "api>db", 0.1, 5.0).slow("api").slow("web");
        scene()
            .series(Measure::RoundTripSeconds, "api>db", 0.001, 0.2)
            .release("db", 95)
            .finds("network Deployment/db")
            .series(Measure::RoundTripSeconds, "web>api", 0.001, 0.2)
            .finds("network Deployment/api");
        scene()
            .series(Measure::RoundTripSeconds, "api>db", 0.001, 0.001)
            .finds("errors Deployment/db")
            .series(Measure::Retransmits, "api>db", 0.0, 3.0)
            .finds("network Deployment/db");
        shop()
            .traces(&[("web", 0, 20, 520), (">web", 1, 10, 510), ("api", 2, 9, 9)])
            .finds("network Deployment/api");
    }
}
