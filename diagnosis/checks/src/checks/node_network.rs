//! Faults of a node's network that show without any measurement of single connections.

use std::collections::BTreeSet;

use sextant_kubernetes::hosts;

use crate::{
    Category, Measure, Object,
    curve::Threshold,
    grades,
    suspect::{Role, Suspect},
    view::{Groups, Trouble, View},
    words::{has_any, number},
};

pub fn check(view: &View<'_>) -> Vec<Suspect> {
    lossy_node(view).into_iter().chain(service_routing(view)).collect()
}

/// A node that retransmits while calls to several services across its boundary are slow.
fn lossy_node(view: &View<'_>) -> Option<Suspect> {
    let calls = view
        .dependencies
        .callees
        .0
        .iter()
        .flat_map(|(client, all)| all.iter().map(move |server| (client, server)));
    let slow = calls.filter(|(client, server)| {
        view.traffic.is_untimed(client, server) && view.traffic.lag(server).is_some()
    });
    let mut crossing = Groups::default();
    for (client, server) in slow {
        let nodes = [client, server].map(|end| view.cluster.node_of(end));
        nodes
            .into_iter()
            .flatten()
            .filter(|_| nodes[0] != nodes[1])
            .for_each(|node| crossing.add(node, [client, server]));
    }
    let nodes = crossing.0.into_iter().filter_map(|(node, edges)| {
        let node = Object::new("Node", "", node);
        let rise = view
            .metrics
            .get(&node, Measure::NodeRetransmits)?
            .rise(view.at, Threshold { factor: 5.0, margin: 0.1 })?;
        let unrelated = edges
            .iter()
            .map(|[_, server]| server)
            .filter(|server| view.is_last_to_lag(server))
            .collect::<BTreeSet<_>>()
            .len();
        let mut ends = edges.concat();
        let is_harmful = ends.iter().any(|id| view.traffic.is_degraded(id));
        let callees = ends.iter().flat_map(|id| view.dependencies.callees.of(id));
        ends.extend(callees.filter(|id| view.traffic.lag(id).is_some()).collect::<Vec<_>>());
        let is_starved = ends.iter().any(|id| view.metrics.is_starved(id));
        (is_harmful && !is_starved && (unrelated >= 2 || rise.added() >= 5.0))
            .then_some((unrelated, rise, node, ends))
    });
    let (_, rise, node, ends) =
        nodes.max_by(|a, b| a.0.cmp(&b.0).then(a.1.added().total_cmp(&b.1.added())))?;
    let suspect = Suspect::new(
        Role::Cause,
        Category::Network,
        grades::POSSIBLE,
        &node,
        "delays or loses the packets of its pods",
    )
    .explains(ends);
    Some(
        suspect
            .since(rise.since)
            .detail(Some(rise.shows("The number of its retransmissions a second", number)))
            .next("Check the node's interfaces and its link."),
    )
}

/// Pods of one node cannot connect to the cluster IP of a Service whose backends are ready.
fn service_routing(view: &View<'_>) -> Vec<Suspect> {
    let failures = view.logs.0.iter().filter(|(client, _)| !view.traffic.is_healthy(client)).filter_map(
        |(client, lines)| {
            let mut lines = lines.iter().filter(|line| {
                matches!(line.trouble, Some(Trouble::Refused | Trouble::Unreachable)) && !line.is_chronic
            });
            let line = lines.find(|line| {
                let mut addresses = hosts(&line.latest.sample).filter(|host| {
                    host.name.parse::<std::net::Ipv4Addr>().is_ok()
                        || (host.is_address && line.trouble == Some(Trouble::Unreachable))
                });
                has_any(&line.latest.sample, "dial|connect")
                    && addresses.any(|host| view.cluster.service_at(&client.namespace, &host.name).is_some())
                    && line
                        .peers
                        .iter()
                        .all(|peer| view.cluster.is_up(peer) && !view.suffers(peer) && !view.was_edited(peer))
            })?;
            // A gRPC status within another was passed on by a service in between.
            let callees = &view.dependencies.callees;
            let between = callees
                .of(client)
                .iter()
                .find(|callee| callees.of(callee).iter().any(|peer| line.peers.contains(peer)));
            let dialer =
                between.filter(|_| line.latest.sample.matches("rpc error").count() > 1).unwrap_or(client);
            Some((view.cluster.node_of(dialer)?, (client, line)))
        },
    );
    let nodes = failures.collect::<Groups<_, _>>().0;
    nodes
        .into_iter()
        .map(|(node, failures)| {
            let line = failures[0].1;
            let suspect = Suspect::new(
                Role::Symptom,
                Category::Node,
                grades::BY_EXCLUSION,
                &Object::new("Node", "", node),
                "may not route to Services whose pods are ready",
            );
            suspect
                .within(failures.iter().map(|(client, _)| *client))
                .since(line.since)
                .detail(Some(line.evidence()))
                .next("Check kube-proxy, or what replaces it, on this node.")
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use crate::scene::*;

    #[test]
    fn a_relayed_error_blames_the_node_that_dialled() {
        shop()
            .set("Service/db", json!({"spec": {"clusterIP": "10.0.0.9"}}))
            .set("Pod/api-1", json!({"spec": {"nodeName": "n2"}}))
            .log("web", "rpc error: cart: rpc error: dial tcp 10.0.0.9:80: i/o timeout")
            .finds("node Node/n2");
    }

    #[test]
    fn a_node_is_blamed_for_what_no_workload_explains() {
        let scene = shop()
            .set("Service/db", json!({"spec": {"clusterIP": "10.0.0.9"}}))
            .log("api", "dial tcp 10.0.0.9:80: i/o timeout");
        scene.finds("node Node/n1").crashing("db", "Error").finds("crash Deployment/db");
        let scene = shop()
            .traffic()
            .slow("db")
            .slow("api")
            .set("Pod/db-1", json!({"spec": {"nodeName": "n2"}}))
            .without(Measure::ClientSeconds)
            .without(Measure::Calls);
        scene
            .finds("errors Deployment/db")
            .series(Measure::NodeRetransmits, "n2", 0.0, 20.0)
            .finds("network Node/n2");
    }
}
