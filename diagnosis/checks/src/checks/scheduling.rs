//! Pods that fit on no node.

use super::PATIENCE;
use crate::{
    Category, grades,
    suspect::{Role, Suspect},
    view::{View, time},
    words::{has_any, quote},
};

pub fn check(view: &View<'_>) -> Vec<Suspect> {
    let changed_nodes: Vec<_> =
        view.changes.0.keys().filter(|id| id.kind == "Node" && view.was_edited(id)).collect();
    let leaving = view.cluster.all("Pod").filter(|pod| {
        time(&pod["metadata"]["deletionTimestamp"]).is_some_and(|end| view.age(end) < PATIENCE)
    });
    let leaving: std::collections::BTreeSet<_> = leaving.filter_map(|pod| pod.owner()).collect();
    let mut seen = std::collections::BTreeSet::new();
    let pending = view.cluster.unready_pods().filter(|pod| pod.node().is_empty());
    pending
        .filter_map(|pod| {
            let event = view.cluster.event(pod, &["FailedScheduling"]);
            let condition = Some(pod.condition("PodScheduled"))
                .filter(|condition| condition["reason"] == "Unschedulable");
            let message =
                condition.and_then(|c| c["message"].as_str()).or(event.map(|e| e.value.message.as_str()))?;
            let message = reasons(message);
            let expects_room = leaving.contains(&pod.workload)
                || view.cluster.event(pod, &["TriggeredScaleUp", "Nominated"]).is_some();
            if view.age(pod.created()) < if expects_room { 300 } else { PATIENCE } {
                return None;
            }
            let category = if has_any(message, "olume") { Category::Storage } else { Category::Scheduling };
            let mut suspect = Suspect::new(
                Role::Cause,
                category,
                grades::NO_ROOM,
                &pod.workload,
                format!("has pods that fit on no node: {}", quote(message)),
            );
            let labels = pod["spec"]["nodeSelector"].as_object().into_iter().flat_map(|labels| labels.keys());
            let causes = [
                ("Insufficient", "resources|replicas", "allocatable"),
                (
                    "affinity|topology",
                    "nodeSelector|ffinity|topologySpread",
                    &labels.fold("topology".to_owned(), |all, label| all + "|" + label),
                ),
                ("taint", "tolerations", "taints"),
                ("unschedulable", "nodeSelector", "unschedulable"),
                ("free ports", "hostPort|replicas", "unschedulable"),
            ];
            // Once for each workload, or the work would be pods times nodes.
            for (_, own, of_node) in causes
                .into_iter()
                .filter(|cause| has_any(message, cause.0) && seen.insert((&pod.workload, cause.0)))
            {
                suspect = changed_nodes.iter().fold(suspect.setting(&pod.workload, own), |suspect, node| {
                    suspect.setting(node, of_node)
                });
            }
            if has_any(message, "Insufficient|Too many pods") {
                suspect = suspect.lacking(&pod.workload, message);
            }
            let evidence = event.map_or_else(|| pod.shows("is unschedulable"), |event| event.evidence());
            Some(
                suspect
                    .in_pod(pod)
                    .since(pod.created())
                    .evidence([evidence])
                    .next("Compare the pod's requests, selectors and tolerations with the nodes."),
            )
        })
        .collect()
}

/// Leaves out the scheduler's sentence on preemption, which lists why each plugin could make no room.
fn reasons(message: &str) -> &str {
    let Some(preemption) = message.find("preemption:") else { return message };
    message[..preemption].rfind(". ").map_or(message, |end| &message[..=end])
}

#[cfg(test)]
mod tests {
    use crate::scene::*;

    #[test]
    fn only_the_change_that_the_scheduler_names_is_blamed() {
        let scene =
            shop().pending("api").event("Pod/api-1", "FailedScheduling", "2 node(s) had untolerated taint");
        let scene = scene
            .release("api", 101)
            .change("Node/n2", "metadata.labels.team", 110)
            .finds("scheduling Deployment/api");
        scene
            .change("Node/n1", "spec.taints", 500)
            .finds("scheduling Node/n1 changed")
            .event("Pod/api-1", "TriggeredScaleUp", "")
            .finds("");
    }

    #[test]
    fn the_remarks_of_other_plugins_are_left_out() {
        let message = "1 Insufficient cpu. no new claims to deallocate, preemption: 0/1 nodes are available";
        let scene = shop().pending("api").event("Pod/api-1", "FailedScheduling", message);
        let summary = crate::diagnose(&scene.0).remove(0).summary;
        assert!(summary.trim_end_matches('.').ends_with("1 Insufficient cpu"), "{summary}");
    }
}
