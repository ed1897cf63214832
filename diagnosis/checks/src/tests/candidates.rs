//! Tests of changes, links and nodes that compete for one symptom.

use super::{
    baselines::{since, with_next},
    symptoms::{brief, case, failed, flow, slowed},
};
use crate::{Case, Flow, Measure, SECOND, Side, Silence, SilenceScope, Span, scene::*};

/// The findings, and the rivals of the first after a bar.
fn listed(case: &Case) -> String {
    let findings = case.verdict().findings;
    let rivals = findings.iter().take(1).flat_map(|first| &first.account.rivals);
    rivals.fold(brief(&findings), |text, rival| format!("{text}|{}", rival.object.name))
}

/// `api` calls `db` twice a second. `changed` gets a second pod 200 seconds ago, which has this part of ten requests.
/// `fails` takes a service, whether the request met the new pod, and its age.
fn traced(changed: &str, part: i64, fails: fn(&str, bool, i64) -> bool) -> Case {
    let mut scene = shop().release(changed, 205).pod(changed, 2).born(&format!("Pod/{changed}-2"), 203);
    for tick in 1..1200 {
        let (age, is_new) = (tick / 2, tick < 400 && tick % 10 < part);
        for (depth, service) in (1..).zip(["api", "api", "db"]) {
            let has_failed = fails("db", is_new, age) || (depth == 1 && fails("api", is_new, age));
            let span = Span {
                trace_id: tick.to_string(),
                span_id: depth.to_string(),
                parent_id: (depth - 1).to_string(),
                service: name(service),
                pod: format!("{service}-{}", if is_new && service == changed { 2 } else { 1 }),
                is_client: depth == 2,
                start: ago(0) - tick * SECOND / 2 + depth,
                duration_ns: 1000 - 2 * depth,
                error: has_failed.then(String::new),
                ..Span::default()
            };
            push(&mut scene.0.spans, span);
        }
    }
    case(scene, [])
}

#[test]
fn a_release_is_blamed_for_its_neighbour_only_if_the_bad_requests_met_it() {
    for part in [5, 10] {
        assert_eq!(listed(&traced("db", part, |service, is_new, _| service == "api" && is_new)), "db!*");
        assert_eq!(listed(&traced("api", part, |service, is_new, _| service == "db" && is_new)), "api!*");
    }
    assert_eq!(listed(&traced("api", 5, |service, _, age| service == "db" && age < 200)), "db!");
    assert_eq!(listed(&traced("api", 10, |service, _, age| service == "db" && age < 160)), "db!");
    assert_eq!(listed(&traced("db", 5, |service, _, age| service == "api" && age < 200)), "api");
}

#[test]
fn a_change_with_only_its_time_to_go_on_is_a_rival() {
    let flows = || {
        [("web", 50), ("web>api", 50), ("api", 50), ("api>db", 0), ("db", 0)]
            .map(|(of, percent)| failed(of, 300, percent))
    };
    assert_eq!(listed(&case(shop(), flows())), "api!");
    assert_eq!(listed(&case(shop().release("db", 305), flows())), "api|db");
    assert_eq!(listed(&case(shop().release("db", 900), flows())), "api!");
    assert_eq!(listed(&case(shop().release("db", 305).release("api", 305), flows())), "api*|db");
    assert_eq!(listed(&case(shop().change("DestinationRule/api", "", 305), flows())), "api!*");
}

#[test]
fn a_release_is_blamed_wherever_in_an_interval_it_takes_over() {
    for age in [150, 210, 270] {
        for first in [3, 10, 25] {
            let percent = move |time| if time == age { first } else { 40 * u64::from(time < age) };
            let flows =
                ["web", "web>api", "api"].map(|of| flow(of, 30, 300, |time, die| (0.1, die < percent(time))));
            assert_eq!(listed(&case(shop().release("api", age + 7), flows)), "api!*", "{age} {first}");
        }
    }
}

#[test]
fn a_release_is_blamed_if_only_its_own_calls_fail() {
    let flows = || {
        [("api", 50), ("api>db", 50), ("mail>db", 0), ("db", 25)]
            .map(|(of, percent)| failed(of, 300, percent))
    };
    let scene = |app| shop().workload("mail", "db").release(app, 305);
    assert_eq!(["api", "mail"].map(|app| listed(&case(scene(app), flows()))), ["api!*", "db!"]);
}

#[test]
fn a_canary_that_fails_as_its_elder_always_has_is_nothing_new() {
    let scene = with_next("api").born("Deployment/next", 300).change("Deployment/next", "", 300);
    assert_eq!(listed(&case(scene, [failed("api", 3000, 90), since(300, failed("next", 300, 90))])), "");
}

#[test]
fn a_canary_is_compared_with_its_elder_however_late_it_is_counted() {
    for (step, wait) in [(15, 40), (30, 5), (60, 5), (120, 200)] {
        let scene =
            || with_next("api").born("Deployment/next", 360 + wait).change("Deployment/next", "", 360 + wait);
        let steady = |of| flow(of, step, 200, |_, _| (0.1, false));
        let failing = since(360, flow("next", step, 100, |_, die| (0.1, die < 60)));
        assert_eq!(listed(&case(scene(), [steady("api"), failing])), "next!*", "{step}");
        let slow = ["web>next", "next"].map(|of| since(360, flow(of, step, 200, |_, _| (2.1, false))));
        let web = flow("web", step, 400, |age, _| (if age < 360 { 1.1 } else { 0.1 }, false));
        let flows = slow.into_iter().chain([web, steady("api"), steady("web>api")]);
        assert_eq!(listed(&case(scene(), flows)), "next!*", "{step}");
    }
}

#[test]
fn the_time_before_a_canary_gets_requests_does_not_clear_it() {
    let scene = with_next("api").born("Deployment/next", 300).change("Deployment/next", "", 300);
    let failing = since(60, flow("next", 30, 300, |_, die| (0.1, die < 60)));
    assert_eq!(listed(&case(scene, [flow("api", 30, 300, |_, _| (0.1, false)), failing])), "next!*");
}

#[test]
fn a_neighbours_canary_is_dated_by_its_first_requests() {
    for (age, expected) in [(300, "web|next"), (900, "web")] {
        let scene = with_next("api").born("Deployment/next", 905).change("Deployment/next", "", 905);
        let canary = ["web>next", "next"].map(|of| since(age, failed(of, 0, 0)));
        let flows = ["web>api", "api"].map(|of| failed(of, 0, 0)).into_iter().chain(canary);
        assert_eq!(listed(&case(scene, flows.chain([failed("web", 300, 30)]))), expected);
    }
}

#[test]
fn of_several_canaries_the_one_that_works_differently_is_first() {
    for (seconds, expected) in [(0.1, "web|next|other"), (0.01, "next*|web")] {
        let labels = json!({"metadata": {"labels": {"app": "db"}}});
        let scene = with_next("api").workload("other", "").remove("Service/other").set("Pod/other-1", labels);
        let scene = ["next", "other"].into_iter().fold(scene, |scene, name| {
            let path = format!("Deployment/{name}");
            scene.born(&path, 305).change(&path, "", 305)
        });
        let steady = ["web>api", "api", "api>db", "db"].map(|of| slowed(of, 0, 0.1, 0.1));
        let canaries = [("web>next", seconds), ("next", seconds), ("api>other", 0.1), ("other", 0.1)];
        let canaries = canaries.map(|(of, seconds)| since(300, slowed(of, 0, seconds, seconds)));
        let flows = steady.into_iter().chain(canaries).chain([failed("web", 300, 30)]);
        assert_eq!(listed(&case(scene, flows)), expected);
    }
}

#[test]
fn decisive_counts_need_no_further_samples() {
    for (step, age, expected) in [(60, 60, "next"), (120, 120, "next"), (15, 30, "")] {
        for app in ["api", "next"] {
            let flows = [
                flow("api", step, 600, |_, _| (0.1, false)),
                since(age, flow("next", step, 600, |_, die| (0.1, die < 60))),
            ];
            assert_eq!(listed(&case(with_next(app), flows)), expected, "{app} {step}");
        }
    }
}

#[test]
fn a_slow_link_has_both_its_ends_unless_another_edge_shows_one() {
    let scene = |of_web: f64| {
        let calls = [("api>db", 1.1, 0.1), ("mail>db", 0.1, 0.1), ("web>api", of_web, 1.1)];
        let edges = calls.into_iter().flat_map(|(of, outer, inner)| {
            [slowed(of, 300, 0.1, outer), Flow { side: Side::Server, ..slowed(of, 300, 0.1, inner) }]
        });
        let services =
            [("web", of_web), ("api", 1.1), ("db", 0.1)].map(|(of, now)| slowed(of, 300, 0.1, now));
        case(shop().workload("mail", "db"), edges.chain(services))
    };
    assert_eq!([1.1, 2.1].map(|of_web| listed(&scene(of_web))), ["db|api", "api!"]);
}

#[test]
fn the_workload_that_took_a_quota_or_a_node_is_blamed() {
    let refused = shop().remove("Pod/api-1").event(
        "ReplicaSet/api-h",
        "FailedCreate",
        "exceeded quota: q, limited: pods=3",
    );
    let pending = shop().pending("api").event("Pod/api-1", "FailedScheduling", "1 Too many pods");
    for (scene, alone, category) in
        [(refused, "quota ResourceQuota/q", "quota"), (pending, "scheduling Deployment/api", "scheduling")]
    {
        let scene = scene.workload("batch", "").finds(alone).born("Pod/batch-1", 400);
        scene.change("Deployment/batch", "", 400).finds(&format!("{category} Deployment/batch changed"));
    }
}

#[test]
fn a_quota_that_had_room_is_not_blamed_for_a_later_growth() {
    let refuse = |scene: Scene, app: &str| {
        scene.event(&format!("ReplicaSet/{app}-h"), "FailedCreate", "exceeded quota: q, limited: pods=3")
    };
    let batch = || {
        shop()
            .set("ResourceQuota/q", json!({}))
            .workload("batch", "")
            .set("ReplicaSet/batch-h", json!({"spec": {"replicas": 9}}))
    };
    let grown =
        |quota_age| refuse(batch(), "batch").change("ResourceQuota/q", "", quota_age).scaled_up("batch", 95);
    grown(400).finds("quota Deployment/batch changed").says("ResourceQuota q blocks");
    grown(100).finds("quota ResourceQuota/q changed");
    refuse(grown(400).born("Pod/batch-1", 95).remove("Pod/api-1"), "api")
        .finds("quota Deployment/batch changed");
    refuse(batch(), "batch").scaled_up("batch", 900).finds("quota ResourceQuota/q");
}

#[test]
fn a_silent_node_is_likely_if_something_fell_with_it() {
    let silent = |scene: Scene, scopes: &[SilenceScope]| {
        let mut case = case(scene.pod("db", 2).set("Pod/db-2", json!({"spec": {"nodeName": "n2"}})), []);
        scopes
            .iter()
            .for_each(|scope| push(&mut case.silences, Silence::new(*scope, "n2".into(), ago(100), None)));
        case
    };
    let lossy = || {
        let scene = shop().traffic().failing_call("api>db", "connection_timeout");
        scene.series(Measure::FailedCalls, "api>db", 0.0, 3.0).series(
            Measure::FailedRequests,
            "api",
            0.0,
            3.0,
        )
    };
    assert_eq!(listed(&silent(lossy(), &[SilenceScope::Node])), "n2!");
    assert_eq!(listed(&silent(shop().traffic(), &[SilenceScope::Node])), "n2");
    assert_eq!(listed(&silent(shop(), &[SilenceScope::Node, SilenceScope::Objects])), "n2!");
    assert_eq!(listed(&silent(shop(), &[SilenceScope::Node, SilenceScope::Cluster])), "");
    assert_eq!(listed(&silent(shop(), &[SilenceScope::Stopped])), "");
    // A server that fails by its own count is not cut off.
    assert_eq!(
        listed(&silent(shop().traffic().failing("db").failing("api"), &[SilenceScope::Node])),
        "db! n2"
    );
    lossy().says("cannot be reached by some of its calls").doubts();
}

#[test]
fn a_victim_that_grew_earlier_still_loses_its_room_to_another() {
    let scene = |batch_age| {
        let pending = shop().pending("api").event("Pod/api-1", "FailedScheduling", "1 Too many pods");
        let scene = pending.scaled_up("api", 900).workload("batch", "");
        scene.born("Pod/batch-1", batch_age).change("Deployment/batch", "", batch_age)
    };
    scene(400).finds("scheduling Deployment/batch changed");
    assert_eq!(crate::diagnose(&scene(1200).0)[0].object.name, "api");
}

fn refused(scene: Scene) -> Scene {
    lost(scene, "connection_refused")
}

/// Some of the calls from `api` to `db` fail to connect.
fn lost(scene: Scene, reason: &str) -> Scene {
    let scene = scene.traffic().failing_call("api>db", reason);
    scene.series(Measure::FailedCalls, "api>db", 0.0, 3.0).series(Measure::FailedRequests, "api", 0.0, 3.0)
}

#[test]
fn a_service_that_was_edited_or_replaced_is_blamed_for_lost_calls() {
    let edited = |age| refused(shop()).change("Service/db", "spec.internalTrafficPolicy", age);
    assert_eq!([95, 900].map(|age| listed(&case(edited(age), []))), ["db!*", "db|n1"]);
    let created = || refused(shop()).change("Service/db", "", 95);
    let replaced = created().set("Service/db", json!({"metadata": {"uid": "second"}}));
    assert_eq!([replaced, created()].map(|scene| listed(&case(scene, []))), ["db!*", "db|n1"]);
}

#[test]
fn a_new_workload_that_joins_a_service_and_refuses_its_calls_is_blamed() {
    let scene = |app| refused(with_next(app)).born("Deployment/next", 95).change("Deployment/next", "", 95);
    assert_eq!(["db", "next"].map(|app| listed(&case(scene(app), []))), ["next*|db", "db|n1"]);
}

#[test]
fn new_pods_without_requests_are_blamed_only_for_refusals() {
    let scene = |reason| lost(with_next("db"), reason).release("next", 95).born("Pod/next-1", 93);
    let found = ["connection_refused", "connection_timeout"].map(|reason| listed(&case(scene(reason), [])));
    assert_eq!(found, ["next*|db", "db|next|n1"]);
}

#[test]
fn a_new_caller_is_blamed_for_the_server_that_it_saturates() {
    let scene = |age| {
        let limited = shop().traffic().container("db", json!({"resources": {"limits": {"cpu": "1"}}}));
        let scene = limited.series(Measure::Cpu, "db-1", 0.2, 1.0).slow("db").slow("api").slow("web");
        let scene = scene.workload("export", "db").series(Measure::Calls, "export>db", 0.0, 50.0);
        scene.born("Deployment/export", age).change("Deployment/export", "", age)
    };
    scene(95).finds("cpu Deployment/export changed");
    scene(900).finds("cpu Deployment/db");
}

#[test]
fn nodes_are_rivals_if_several_workloads_lose_their_network_together() {
    let on =
        |scene: Scene, (app, node)| scene.set(&format!("Pod/{app}-1"), json!({"spec": {"nodeName": node}}));
    let slow = |scene: Scene, edge| {
        let scene =
            scene.series(Measure::Calls, edge, 10.0, 10.0).series(Measure::ClientSeconds, edge, 0.1, 5.0);
        scene.series(Measure::RoundTripSeconds, edge, 0.001, 0.2)
    };
    let nodes = |edges: &[&'static str]| {
        let scene = shop().workload("mail", "smtp").workload("smtp", "").traffic();
        let scene = [("db", "n2"), ("mail", "n3"), ("smtp", "n4")].into_iter().fold(scene, on);
        let findings = case(edges.iter().copied().fold(scene, slow), []).verdict().findings;
        let rivals = findings[0].account.rivals.iter().filter(|rival| rival.object.kind == "Node");
        Vec::from_iter(rivals.map(|rival| rival.object.name.clone()))
    };
    assert_eq!(nodes(&["api>db"]), [""; 0]);
    assert_eq!(nodes(&["api>db", "mail>smtp"]), ["n4"]);
}
