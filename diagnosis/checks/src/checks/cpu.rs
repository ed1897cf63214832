//! Containers that reach their CPU limit or slow down as they compute more, and those that starve their node.

use crate::{
    Category, Measure, Object, SECOND,
    curve::Threshold,
    grades,
    suspect::{Role, Suspect},
    view::{Groups, View, amount},
    words::{number, percent},
};

pub fn check(view: &View<'_>) -> Vec<Suspect> {
    view.metrics
        .busy
        .iter()
        .filter_map(|(id, busy)| {
            let workload = view.cluster.workloads.get(id).filter(|workload| !workload.is_batch())?;
            let is_harmful = view.traffic.is_degraded(id);
            // Programs compute more while they start, also in pods that are gone again.
            let is_changing = view.changes.of(id).iter().any(|change| view.age(change.time) < 120);
            let is_warming_up = (is_changing && view.traffic.is_healthy(id))
                || workload.pods.iter().all(|pod| view.age(pod.created()) < 120)
                || workload
                    .pods
                    .iter()
                    .any(|pod| pod.created() > busy.since - 30 * SECOND && view.age(pod.created()) < 120);
            let requests = view
                .metrics
                .get(id, Measure::Requests)
                .and_then(|curve| curve.rise(view.at, Threshold { factor: 1.5, margin: 1.0 }));
            let is_spinning = requests.is_none()
                && busy.usage.is_some_and(|usage| usage.added() >= 0.25 && usage.now >= 4.0 * usage.before);
            // More requests or fewer replicas fill the remaining pods, as an autoscaler intends.
            let is_rebalanced = view.traffic.is_healthy(id)
                && busy.throttling.is_none_or(|share| share.now < 0.5)
                && (requests.is_some()
                    || view.changes.of(id).iter().any(|change| change.category == "scale"));
            let function = view.grown_function(id, false);
            let (role, confidence) = match (busy.is_starved || is_spinning, is_harmful) {
                (true, true) => (Role::Cause, grades::STARVED),
                (true, false) if !is_warming_up && busy.is_starved && !is_rebalanced => {
                    (Role::Cause, grades::PLAUSIBLE)
                }
                (false, true) if function.is_some() || busy.usage?.added() >= 0.1 => {
                    (Role::Symptom, grades::SUGGESTED)
                }
                _ => return None,
            };
            let what = if busy.is_starved {
                "is held back by its CPU limit"
            } else {
                "computes far more than before"
            };
            let usage = busy.usage.map(|rise| {
                rise.shows(&format!("The number of cores that its container {} uses", busy.container), number)
            });
            let suspect = Suspect::new(role, Category::Cpu, confidence, id, what)
                .detail(usage)
                .detail(busy.throttling.map(|rise| rise.shows("Its throttling", percent)));
            Some(
                suspect
                    .detail(function)
                    .since(busy.since)
                    .limit(view, id, "cpu")
                    .or_release()
                    .next("Compare its CPU profiles, or give it more CPU."),
            )
        })
        .chain(contention(view))
        .chain(view.traffic.degraded.iter().filter_map(|id| crowded_out(view, id)))
        .collect()
}

/// A workload on a full node whose calls to unrelated servers all slow down alike. It waits for a CPU, not for them.
fn crowded_out(view: &View<'_>, id: &Object) -> Option<Suspect> {
    let slow = view.traffic.slowdown(id).filter(|_| !view.metrics.busy.contains_key(id))?;
    let (node, evidence) = view.metrics.full_node(&view.cluster, id, view.at)?;
    let servers: Vec<_> =
        view.dependencies.callees.of(id).iter().filter(|server| server.namespace == id.namespace).collect();
    let is_delayed = |server: &&Object| {
        let lag =
            view.traffic.edge(id, server).filter(|edge| edge.failing.is_none()).and_then(|edge| edge.lag);
        lag.is_some_and(|lag| lag.added() >= 0.05 * slow.added()) && view.traffic.slowdown(server).is_none()
    };
    (servers.len() >= 2 && servers.iter().all(is_delayed)).then(|| {
        Suspect::new(Role::Cause, Category::Cpu, grades::DOUBTFUL, &node, "has no CPU time left")
            .within([id])
            .explains(servers)
            .since(slow.since)
            .detail(Some(evidence))
            .next("Set CPU requests and limits, or move pods away.")
    })
}

fn contention(view: &View<'_>) -> Vec<Suspect> {
    let tenants: Groups<_, _> = view.cluster.pods().map(|pod| (pod.node(), &pod.workload)).collect();
    view.cluster
        .all("Node")
        .filter_map(|node| {
            let load = view
                .metrics
                .get(&node.id(), Measure::NodeCpu)?
                .rise(view.at, Threshold { factor: 1.0, margin: 0.25 })
                .filter(|load| load.now >= 0.9)?;
            let (cores, here) = (amount(&node["status"]["capacity"]["cpu"])?, tenants.of(&node.name()));
            let added = |id: &Object| {
                let curves =
                    view.metrics.objects.get(id).into_iter().flat_map(|curves| curves.each(Measure::Cpu));
                let each = curves.filter_map(|(_, cpu)| {
                    Some(
                        cpu.now(view.at)?
                            - cpu
                                .points
                                .range(..load.since - 30 * SECOND)
                                .next_back()
                                .map_or(0.0, |point| *point.1),
                    )
                });
                each.sum::<f64>() * here.iter().filter(|other| **other == id).count() as f64
            };
            let hog = here.iter().copied().find(|id| added(id) >= 0.5 * load.added() * cores);
            let is_victim = |id: &&Object| {
                Some(*id) != hog
                    && view
                        .traffic
                        .slowdown(id)
                        .is_some_and(|slow| (slow.since - load.since).abs() <= 45 * SECOND)
            };
            let victims: Vec<_> = here.iter().copied().filter(is_victim).collect();
            let suspect = match hog {
                Some(hog) => Suspect::new(
                    Role::Cause,
                    Category::Cpu,
                    grades::INDICATED,
                    hog,
                    format!("takes the CPU time of {}", node.id()),
                )
                .explains(victims.iter().copied())
                .explains([&node.id()])
                .or_release(),
                None => Suspect::new(
                    Role::Cause,
                    Category::Cpu,
                    grades::DOUBTFUL,
                    &node.id(),
                    "has no CPU time left",
                )
                .within(victims.iter().copied()),
            };
            (!victims.is_empty()).then(|| {
                suspect
                    .since(load.since)
                    .detail(Some(load.shows("The node's CPU usage", percent)))
                    .next("Set CPU requests and limits, or move pods away.")
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use crate::scene::*;

    #[test]
    fn more_computing_matters_if_it_hurts() {
        let mut scene =
            shop().traffic().series(Measure::Cpu, "api-1", 0.05, 0.9).finds("").slow("api").slow("web");
        push(
            &mut scene.0.profiles,
            crate::FunctionShare {
                service: name("api"),
                function: "backtrack".into(),
                now: 0.9,
                ..Default::default()
            },
        );
        scene.finds("cpu Deployment/api").says("backtrack");
        shop()
            .series(Measure::Cpu, "api-1", 0.05, 0.9)
            .container("api", json!({"resources": {"limits": {"cpu": "1"}}}))
            .finds("cpu Deployment/api")
            .born("Pod/api-1", 95)
            .finds("");
        shop()
            .traffic()
            .workload("miner", "")
            .series(Measure::Cpu, "miner-1", 0.0, 1.6)
            .series(Measure::NodeCpu, "n1", 0.2, 1.0)
            .finds("")
            .slow("api")
            .slow("web")
            .finds("cpu Deployment/miner");
    }

    #[test]
    fn a_busy_service_that_copes_is_healthy() {
        shop()
            .traffic()
            .container("api", json!({"resources": {"limits": {"cpu": "1"}}}))
            .series(Measure::Cpu, "api-1", 0.2, 0.8)
            .series(Measure::Requests, "api", 10.0, 40.0)
            .finds("")
            .series(Measure::Throttling, "api-1", 0.0, 0.6)
            .finds("cpu Deployment/api")
            .change("Deployment/api", "spec.replicas", 100)
            .finds("");
    }

    #[test]
    fn a_release_is_not_blamed_for_a_full_node() {
        let scene = shop().traffic().workload("mail", "").slow("api").release("api", 95).series(
            Measure::Calls,
            "api>mail",
            10.0,
            10.0,
        );
        ["api>db", "api>mail"]
            .into_iter()
            .fold(scene, |scene, edge| scene.series(Measure::ClientSeconds, edge, 0.1, 2.0))
            .series(Measure::NodeCpu, "n1", 1.0, 1.0)
            .finds("cpu Node/n1");
    }

    #[test]
    fn a_server_at_its_limit_needs_no_healthy_past() {
        let scene = shop().container("api", json!({"resources": {"limits": {"cpu": "1"}}})).series(
            Measure::Cpu,
            "api-1",
            1.0,
            1.0,
        );
        scene.finds("").series(Measure::Throttling, "api-1", 1.0, 1.0).finds("cpu Deployment/api");
    }
}
