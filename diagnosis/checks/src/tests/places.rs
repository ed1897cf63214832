//! Tests of a bad node beside other faults.

use super::symptoms::{brief, case, flow};
use crate::{Explained, Measure, scene::*};

const NODES: u32 = 6;

/// `db` and `mail` have a pod on each node. `outcome` takes a service, a node and an age, and gives the seconds and the percentage that fails.
fn findings(scene: Scene, outcome: impl Fn(&str, u32, i64) -> (f64, u64)) -> Vec<Explained> {
    let (mut scene, mut flows) = (scene.workload("mail", ""), Vec::new());
    for app in ["db", "mail"] {
        for node in 1..=NODES {
            let pod = format!("{app}-{node}");
            scene = scene
                .pod(app, node)
                .set(&format!("Pod/{pod}"), json!({"spec": {"nodeName": format!("n{node}")}}));
            let mut part = flow(app, 15, 50, |age, die| {
                let (seconds, percent) = outcome(app, node, age);
                (seconds, die < percent)
            });
            // Flows without dimensions add up.
            flows.push(part.clone());
            part.dimensions.insert("pod".into(), pod);
            flows.push(part);
        }
    }
    case(scene, flows).verdict().findings
}

#[test]
fn a_slow_node_does_not_hide_another_fault_of_its_tenant() {
    for since in [200, 1200] {
        let found = brief(&findings(shop().release("db", since + 5), |app, node, age| {
            (if node == 2 && age < 600 { 3.0 } else { 0.1 }, if app == "db" && age < since { 20 } else { 0 })
        }));
        assert!(["n2! db!*", "db!* n2!"].contains(&&*found), "{found}");
    }
}

#[test]
fn two_bad_nodes_divide_the_symptom() {
    let found =
        findings(shop(), |_, node, age| (0.1, if [2, 5].contains(&node) && age < 600 { 60 } else { 0 }));
    assert_eq!(brief(&found), "n2 n5");
    assert_eq!((found[0].account.share, &*found[0].account.rivals[0].object.name), (Some(0.5), "n5"));
}

#[test]
fn a_slow_node_is_not_taken_for_its_zone() {
    let scene = (1..=NODES).fold(shop(), |scene, node| {
        let labels = json!({"topology.kubernetes.io/zone": format!("z{}", node % 3)});
        scene.set(&format!("Node/n{node}"), json!({"metadata": {"labels": labels}}))
    });
    for (nodes, expected) in [(&[2][..], "n2!"), (&[2, 5], "z2!")] {
        let outcome = |_: &str, node, age| (if nodes.contains(&node) && age < 600 { 3.0 } else { 0.01 }, 0);
        assert_eq!(brief(&findings(Scene(scene.0.clone()), outcome)), expected);
    }
}

#[test]
fn a_newcomer_is_blamed_only_if_the_node_turned_bad_with_it() {
    for (age, expected) in [(605, "hog*"), (1200, "n2!")] {
        let scene = shop().workload("hog", "").change("Deployment/hog", "", age).born("Pod/hog-1", age);
        let scene = scene.set("Pod/hog-1", json!({"spec": {"nodeName": "n2"}}));
        let found = findings(scene, |_, node, age| (if node == 2 && age < 600 { 3.0 } else { 0.1 }, 0));
        assert_eq!(brief(&found), expected);
    }
}

#[test]
fn the_workload_that_starves_a_node_is_blamed_instead_of_the_node() {
    let scene = shop()
        .workload("hog", "")
        .set("Node/n1", json!({"status": {"capacity": {"cpu": "4"}, "allocatable": {"cpu": "4"}}}))
        .series(Measure::NodeCpu, "n1", 0.2, 1.0)
        .series(Measure::Cpu, "hog-1", 0.1, 3.3);
    let found = findings(scene, |_, node, age| (if node == 1 && age < 100 { 9.0 } else { 0.1 }, 0));
    assert_eq!((&*brief(&found), found[0].account.share), ("hog!", Some(1.0)));
}

#[test]
fn bad_releases_at_once_do_not_make_their_node_bad() {
    let (mut scene, mut flows) = (shop(), Vec::new());
    for app in ["a", "b", "c", "d"] {
        scene = scene.workload(app, "").release(app, 205).pod(app, 2);
        for (pod, is_new) in [(0, false), (1, true), (2, true)] {
            let pod = format!("{app}-{pod}");
            let mut part = flow(app, 15, 50, |_, die| (0.1, is_new && die < 40));
            part.intervals.retain(|interval| (interval.start >= ago(200)) == is_new);
            flows.push(part.clone());
            part.dimensions.insert("pod".into(), pod.clone());
            flows.push(part);
            if is_new {
                // All new pods share a node, but for one.
                let node = if pod == "d-2" { "n1" } else { "n2" };
                let path = format!("Pod/{pod}");
                scene = scene.born(&path, 203).set(&path, json!({"spec": {"nodeName": node}}));
            }
        }
    }
    let found = brief(&case(scene, flows).verdict().findings);
    let mut found = Vec::from_iter(found.split(' '));
    found.sort_unstable();
    assert_eq!(found, ["a!*", "b!*", "c!*", "d!*"]);
}
