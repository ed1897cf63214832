//! Servers that have no connections left, and the clients that hold them.

use crate::{
    Category, Measure,
    curve::Threshold,
    suspect::{Role, Suspect},
    view::{EXTERNAL, Trouble, View},
    words::{has_any, number},
};

const HOARDING: Threshold = Threshold { factor: 2.0, margin: 5.0 };

pub fn check(view: &View<'_>) -> Vec<Suspect> {
    view.complaints(Trouble::Connections)
        .into_iter()
        .map(|complaint| {
            let is_own =
                has_any(complaint.message, "open files|requested address|EADDRNOTAVAIL|max_user_connections");
            let server = if is_own { complaint.client } else { complaint.origin() };
            let holders = view
                .dependencies
                .callers
                .of(server)
                .iter()
                .filter(|client| !is_own && client.kind != EXTERNAL)
                .filter_map(|client| {
                    let open = view
                        .metrics
                        .edges
                        .get(&(client.clone(), server.clone()))?
                        .get(Measure::OpenConnections)?;
                    Some((client, open.padded(&view.metrics.request_times).rise(view.at, HOARDING)?))
                });
            // If nothing says who uses the server, as when its address is in a Secret, its crashing neighbours probably do.
            let is_unlinked =
                !is_own && view.traffic.edges.is_empty() && !view.cluster.services.of(server).is_empty();
            let crashing = view
                .cluster
                .unready_pods()
                .filter(|pod| is_unlinked && pod.namespace() == server.namespace && pod.has_restarted());
            let blame = |object, what: &str| {
                Suspect::new(Role::Cause, Category::Errors, complaint.confidence, object, what)
            };
            let suspect = match holders.max_by(|a, b| a.1.added().total_cmp(&b.1.added())) {
                Some((client, rise)) => blame(client, &format!("exhausts the connections of {server}"))
                    .detail(Some(rise.shows("The number of its open connections", number)))
                    .explains([server])
                    .since(rise.since)
                    .setting(client, "replicas")
                    .or_release(),
                None => blame(server, "has no connections left")
                    .within(crashing.map(|pod| &pod.workload).chain([server, complaint.origin()]))
                    .or_leaking_release(),
            };
            suspect
                .since(complaint.since)
                .detail(Some(complaint.evidence))
                .next("Close idle connections, shrink the clients' pools, or raise the limit.")
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use crate::scene::*;

    #[test]
    fn clients_that_crash_are_one_finding() {
        let scene = shop().workload("a", "").workload("b", "").crashing("a", "Error").crashing("b", "Error");
        scene.log("db", "Too many connections").finds("errors Deployment/db");
    }

    #[test]
    fn the_holder_is_blamed_if_it_is_known() {
        let scene =
            shop().traffic().failing_call("api>db", "53300").failing("api").finds("errors Deployment/db");
        scene
            .workload("report", "db")
            .series(Measure::OpenConnections, "report>db", 2.0, 90.0)
            .finds("errors Deployment/report")
            .change("Deployment/report", "spec.replicas", 100)
            .finds("errors Deployment/report changed");
    }
}
