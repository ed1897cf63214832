//! Nodes that are down, silent, short of resources, or unable to run pods.

use std::collections::BTreeSet;

use sextant_kubernetes::{items, text};

use super::PATIENCE;
use crate::{
    Category, MINUTE, Object, SECOND, Silence, SilenceScope, grades,
    ledger::Origin,
    shift::Window,
    suspect::{Role, Suspect},
    view::{Groups, Resource, Row, View, rows},
    words::{has_any, quote},
};

pub fn check(view: &View<'_>) -> Vec<Suspect> {
    let pods: Groups<_, _> = view.cluster.all("Pod").map(|pod| (pod.node(), pod)).collect();
    let silent =
        rows(view.silences).filter_map(|silence| silent(view, silence, pods.of(&&*silence.value.node)));
    view.cluster
        .all("Node")
        .filter_map(|node| {
            let here = pods.of(&node.name());
            if is_joining_or_drained(view, node, here) {
                return None;
            }
            condition(view, node, here, pods.of(&"")).or_else(|| runtime(view, node, here))
        })
        .chain(silent)
        .collect()
}

/// A node that dies or loses its network takes its agent with it, and perhaps the one that would see it turn unready.
/// An agent may also die alone, so the node is likely only if something else fell with it.
fn silent(view: &View<'_>, silence: Row<'_, Silence>, here: &[Resource<'_>]) -> Option<Suspect> {
    let (id, window) =
        (Object::new("Node", "", &silence.node), Window { slack: MINUTE, ..Window::at(silence.since) });
    let is_with = |scope| {
        rows(view.silences).any(|other| other.scope == scope && Window::at(other.since).is_with(window))
    };
    if silence.scope != SilenceScope::Node
        || !(0..=view.at).contains(&silence.since)
        || is_with(SilenceScope::Cluster)
        || is_with(SilenceScope::Observer)
        || view.cluster.find(&id).is_some_and(|node| is_joining_or_drained(view, node, here))
    {
        return None;
    }
    let running = here.iter().filter(|pod| pod["status"]["phase"] != "Succeeded");
    let tenants: BTreeSet<_> = running.filter_map(Resource::owner).collect();
    let is_here = |id: &Object| view.cluster.variants(id).chain([id]).any(|id| tenants.contains(id));
    // The pods elsewhere do not see the calls that are lost, so they look fine, or they seem to fail by themselves.
    let is_cut_off = |id: &Object, origin: &Origin| {
        let mut callees = view.dependencies.callees.of(id).iter();
        match origin.is_confirmed {
            true => {
                view.cluster.node_of(id) == Some(&silence.node)
                    || callees.any(|callee| is_here(callee) && view.traffic.edge(id, callee).is_none())
            }
            false => is_here(id) || origin.clients.iter().any(is_here),
        }
    };
    let origins = view.ledger.origins.iter().filter(|(id, origin)| is_cut_off(id, origin));
    let origins = Vec::from_iter(origins.flat_map(|(id, origin)| {
        let timely = origin.harms.iter().filter(|(_, began)| began.is_with(window));
        timely.map(move |(harm, _)| ((id.clone(), *harm), 1.0))
    }));
    if silence.until.is_some() && origins.is_empty() {
        return None;
    }
    let (grade, what) = match (origins.is_empty(), is_with(SilenceScope::Objects)) {
        (false, _) => (grades::PROVEN, "fell silent as the calls of its pods began to fail"),
        (true, true) => {
            (grades::INDICATED, "fell silent together with the agent that watches the cluster's objects")
        }
        (true, false) => (grades::PLAUSIBLE, "has fallen silent"),
    };
    let seconds = (silence.until.unwrap_or(view.at).saturating_sub(silence.since)) / SECOND;
    let mut suspect = Suspect::new(Role::Place, Category::Node, grade, &id, what)
        .detail(Some(silence.query.shows(format!("Nothing was heard of {} for {seconds} seconds", id.name))))
        .explains(tenants.iter().chain(origins.iter().map(|((id, _), _)| id)))
        .since(silence.since)
        .next("Check whether the node runs and reaches the others. If it does, check its agent.");
    suspect.account_for(origins);
    Some(Suspect { slack: window.slack, ..suspect })
}

fn is_joining_or_drained(view: &View<'_>, node: Resource<'_>, here: &[Resource<'_>]) -> bool {
    // Autoscalers taint a node that they remove, and need not cordon it.
    let is_leaving = node["spec"]["unschedulable"] == true
        || items(&node, "/spec/taints")
            .iter()
            .any(|taint| has_any(text(taint, "/key"), "ToBeDeletedByClusterAutoscaler|karpenter.sh/disrupt"));
    let mut tenants =
        here.iter().filter(|pod| pod["status"]["phase"] != "Succeeded").filter_map(Resource::owner);
    (is_leaving || view.age(node.created()) < 300) && tenants.all(|id| id.kind == "DaemonSet")
}

fn condition<'a>(
    view: &View<'a>,
    node: Resource<'a>,
    here: &[Resource<'a>],
    pending: &[Resource<'a>],
) -> Option<Suspect> {
    let is_down = !node.condition("Ready").is_null() && !node.is("Ready");
    let pressure = ["MemoryPressure", "DiskPressure", "PIDPressure", "NetworkUnavailable"]
        .into_iter()
        .find(|name| node.is(name));
    let name = if is_down { "Ready" } else { pressure? };
    let is_hit = |pod: &&Resource<'_>| pod["status"]["phase"] != "Succeeded" && (is_down || !pod.is("Ready"));
    let is_kept_out = |pod: &&Resource<'a>| {
        let event = view.cluster.event(pod, &["FailedScheduling"]);
        event.is_some_and(|e| has_any(&e.message, "not-ready|unreachable|-pressure|untolerated taint(s)"))
    };
    let victims: BTreeSet<_> = here
        .iter()
        .filter(is_hit)
        .chain(pending.iter().filter(is_kept_out))
        .filter_map(Resource::owner)
        .collect();

    let state = if is_down { "is not ready".to_owned() } else { format!("has {name}") };
    let what = format!("{state}: {}", quote(text(node.condition(name), "/message")));
    let suspect =
        Suspect::new(Role::Definite, Category::Node, grades::NODE_DOWN, &node.id(), &what).explains(&victims);
    Some(
        suspect
            .since(node.transition(name))
            .evidence([node.shows(what)])
            .next("Check the node's kubelet, runtime and resources, or drain it."),
    )
}

fn runtime<'a>(view: &View<'a>, node: Resource<'a>, here: &[Resource<'a>]) -> Option<Suspect> {
    let stuck =
        here.iter().filter(|pod| pod["status"]["phase"] == "Pending" && view.age(pod.created()) >= PATIENCE);
    let failures: Vec<_> = stuck
        .filter_map(|pod| {
            let event = view.cluster.events(pod).next().filter(|event| event.r#type == "Warning")?;
            let is_node = has_any(
                &event.message,
                "setup network|network is not ready|containerd.sock|crio.sock|runtime is down",
            );
            is_node.then_some((pod.owner()?, event))
        })
        .collect();
    let (_, event) = failures.first()?;
    let suspect =
        Suspect::new(Role::Definite, Category::Node, grades::BLOCKED, &node.id(), "cannot start pods")
            .detail(Some(event.evidence()));
    Some(
        suspect
            .explains(failures.iter().map(|(id, _)| id))
            .since(event.began())
            .next("Check the node's container runtime and network plugin."),
    )
}

#[cfg(test)]
mod tests {
    use crate::scene::*;

    #[test]
    fn the_pods_of_a_lost_node_are_one_finding() {
        let down = json!({"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}});
        shop().set("Node/n2", down.clone()).finds("");
        shop().set("Node/n1", down).unready("api").unready("db").finds("node Node/n1");
        let stuck = shop().waiting("api", "ContainerCreating");
        stuck
            .event("Pod/api-1", "FailedCreatePodSandBox", "failed to setup network for sandbox")
            .finds("node Node/n1");
    }

    #[test]
    fn nodes_may_join_and_leave() {
        let daemon = json!({"metadata": {"ownerReferences": owner("DaemonSet", "d")}, "spec": {"nodeName": "n2"}, "status": {"phase": "Pending"}});
        shop()
            .set("Node/n2", readiness(false, 60))
            .set("Pod/d-1", daemon)
            .event("Pod/d-1", "NetworkNotReady", "network is not ready")
            .finds("node Node/n2")
            .born("Node/n2", 60)
            .finds("")
            .born("Node/n2", 3000)
            .set("Node/n2", json!({"spec": {"taints": [{"key": "ToBeDeletedByClusterAutoscaler"}]}}))
            .finds("");
    }
}
