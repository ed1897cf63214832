//! Timers, sending and failover, with a paused clock.

use super::*;
use crate::{
    delivery::{Alerting, Delivery},
    messages::Status,
};

/// Aligned, so it runs at the start and every ten seconds.
fn group(name: &str, rule: &str) -> String {
    format!(
        "{{name: {name}, align_evaluation_time_on_interval: true, rules: [{{alert: Down, expr: up, {rule}}}]}}"
    )
}

fn rows(expected: &[(&str, i64)]) -> Vec<(String, i64)> {
    expected.iter().map(|(state, time)| ((*state).to_owned(), *time)).collect()
}

/// A world whose only alert has fired and was sent, at second 5.
async fn firing() -> (Arc<World>, Node) {
    let world = World::new(TenantLimits::default());
    world.answer(Script::Series(1));
    world.publish(&group("a", "")).await;
    let node = world.start(None);
    pass(5).await;
    assert_eq!(world.firing().len(), 1);
    (world, node)
}

#[tokio::test(start_paused = true)]
async fn restarts_and_lost_replies_reset_no_timer_and_double_no_history() {
    let world = World::new(TenantLimits::default());
    world.answer(Script::Series(1));
    world.publish(&group("a", "for: 60s, keep_firing_for: 30s")).await;
    let node = world.start(None);
    node.link.loses_replies.store(true, SeqCst);
    pass(25).await;
    drop(node);
    pass(20).await;
    let node = world.start(None);
    pass(20).await;
    assert_eq!(world.firing()[0].starts_at, START + 60_000);
    assert_eq!(world.firing()[0].generator_url, "http://sextant/graph?g0.expr=up&g0.tab=1&tenant=anonymous");
    world.answer(Script::Empty);
    pass(20).await;
    drop(node);
    let _node = world.start(None);
    pass(20).await;
    assert_eq!(world.history().await, rows(&[("pending", 0), ("firing", 60), ("resolved", 100)]));
    assert_eq!((world.firing(), world.resolved(), world.keys("ended").await), (vec![], 1, 0));
}

#[tokio::test(start_paused = true)]
async fn an_outage_fires_nothing_whose_condition_has_passed() {
    let world = World::new(TenantLimits::default());
    world.answer(Script::Series(1));
    world.publish(&group("a", "for: 60s")).await;
    let node = world.start(None);
    pass(5).await;
    drop(node);
    pass(600).await;
    world.answer(Script::Empty);
    let node = world.start(None);
    pass(1).await;
    assert_eq!(world.history().await, rows(&[("pending", 0), ("inactive", 600)]));
    assert_eq!((world.sends(), node.metric("iterations_missed_total")), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn alerts_are_sent_every_minute_while_queries_fail_or_hang() {
    let (world, node) = firing().await;
    pass(50).await;
    assert_eq!(world.sends(), 1, "a new value alone is not sent");
    world.answer(Script::Fail);
    pass(60).await;
    assert_eq!(node.metric("evaluation_failures_total"), 6);
    world.answer(Script::Slow(1000));
    pass(120).await;
    let sends =
        world.sent.lock().iter().filter(|alert| alert.labels.get("alertname") == Some("Down")).count();
    assert_eq!((sends, world.resolved()), (4, 0));
}

#[tokio::test(start_paused = true)]
async fn a_new_group_runs_at_once_and_slow_groups_miss_iterations() {
    let world = World::new(TenantLimits::default());
    let node = world.start(None);
    pass(100).await;
    assert_eq!(world.store().await.view().revision(), 0, "an idle ruler commits nothing");
    world.publish("{name: hourly, interval: 1h, rules: [{record: a, expr: up}]}").await;
    pass(3).await;
    assert_eq!(world.queries.lock().drain(..).count(), 1);
    world.answer(Script::Slow(25));
    world.publish(&["a", "b", "c"].map(|name| group(name, "")).join(",")).await;
    pass(20).await;
    assert_eq!(world.queries.lock().len(), 2, "two groups run at a time");
    pass(100).await;
    assert!(node.metric("iterations_missed_total") > 10);
    assert!(world.queries.lock().iter().all(|(_, time)| time % 10_000 == 0));
}

#[tokio::test(start_paused = true)]
async fn context_is_sent_when_it_arrives_and_then_kept() {
    let world = World::new(TenantLimits::default());
    world.answer(Script::Series(1));
    world.publish(&group("a", "annotations: {summary: own}")).await;
    let _node = world.start(None);
    pass(2).await;
    let texts =
        |pairs: [(&str, &str); 2]| Annotations::from(pairs.map(|(n, v)| (n.to_owned(), v.to_owned())));
    *world.context.lock() = Some(Arc::new(texts([("summary", "other"), ("changes", "an edit")])));
    pass(1).await;
    let expected = texts([("summary", "own"), ("changes", "an edit")]);
    assert_eq!(world.firing()[0].annotations, expected);
    *world.context.lock() = None;
    pass(100).await;
    assert_eq!(world.firing()[0].annotations, expected);
    // As after a takeover, one search has a result and the other has none yet.
    *world.context.lock() = Some(Arc::new(texts([("cause", "db"), ("affected", "")])));
    pass(100).await;
    assert_eq!(Vec::from_iter(world.firing()[0].annotations.values()), ["db", "an edit", "own"]);
    *world.context.lock() = Some(Arc::new(texts([("cause", ""), ("affected", "")])));
    pass(100).await;
    assert_eq!(world.firing()[0].annotations, expected);
}

#[tokio::test(start_paused = true)]
async fn what_was_removed_while_no_ruler_ran_is_resolved_once_the_sink_is_back() {
    for remaining in ["", "{name: a, rules: [{record: other, expr: up}]}"] {
        let (world, node) = firing().await;
        drop(node);
        world.publish(remaining).await;
        world.is_sink_down.store(true, SeqCst);
        let node = world.start(None);
        pass(1200).await;
        drop(node);
        world.is_sink_down.store(false, SeqCst);
        let _node = world.start(None);
        pass(1).await;
        assert_eq!((world.firing(), world.resolved()), (vec![], 1));
        assert_eq!(world.keys("").await, if remaining.is_empty() { 0 } else { 3 });
    }
}

#[tokio::test(start_paused = true)]
async fn an_alert_of_two_groups_ends_with_the_last() {
    let (world, _node) = firing().await;
    world.publish(&[group("a", ""), group("b", "")].join(",")).await;
    pass(10).await;
    world.publish(&group("b", "")).await;
    pass(10).await;
    assert_eq!(world.resolved(), 0);
    world.publish("").await;
    pass(6).await;
    assert_eq!((world.resolved(), world.keys("").await), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn new_external_labels_resolve_the_alert_under_its_old_ones() {
    let (world, node) = firing().await;
    let external_labels = Labels::from_pairs([("pod", "ignored"), ("region", "eu")]).unwrap();
    let from_file = Some((tenant(), Arc::new(Alerting { external_labels, ..Alerting::default() })));
    node.ruler.delivery.send_replace(Arc::new(Delivery { from_file, ..Delivery::default() }));
    pass(10).await;
    let labels: Vec<_> = world.firing().iter().map(|alert| alert.labels.to_string()).collect();
    assert_eq!(labels, [r#"{alertname="Down", pod="0", region="eu"}"#]);
    assert_eq!(world.history().await, rows(&[("firing", 0)]));
}

#[tokio::test(start_paused = true)]
async fn a_full_tenant_fires_the_alerts_that_fit_and_its_old_ones_resolve() {
    let limits = TenantLimits { max_alerting_state_bytes: 3000, ..TenantLimits::default() };
    let world = World::new(limits);
    world.answer(Script::Series(1));
    world.publish(&group("a", "")).await;
    let _node = world.start(None);
    pass(5).await;
    world.answer(Script::Series(50));
    pass(10).await;
    let key = keys::GroupId::new(&tenant(), Source::Kubernetes, "team", "a").key(keys::STATUS);
    let status: Status = keys::read(&world.store().await.view(), &key).unwrap();
    assert!(status.rules[0].error.contains("max_alerting_state_bytes"), "{status:?}");
    world.assert_firing("Down SextantAlertsDropped");
    let fitting = world.firing().len() - 1;
    let missing = format!("{} alerts are missing", 50 - fitting);
    assert!(fitting > 1 && status.rules[0].error.starts_with(&missing), "{fitting}: {status:?}");
    assert!(
        world
            .firing()
            .iter()
            .flat_map(|alert| alert.annotations.values())
            .any(|text| text.contains(&missing))
    );
    world.answer(Script::Empty);
    pass(10).await;
    assert_eq!(world.firing(), []);
}

#[tokio::test(start_paused = true)]
async fn alerts_that_exceed_one_commit_are_split() {
    let world = World::new(TenantLimits::default());
    world.answer(Script::Series(100));
    world.publish(&group("a", &format!("annotations: {{text: {}}}", "x".repeat(100_000)))).await;
    let _node = world.start(None);
    pass(1).await;
    assert_eq!((world.firing().len(), world.history().await.len()), (100, 100));
}

#[tokio::test(start_paused = true)]
async fn rulers_share_groups_and_take_over_after_cuts_and_kills() {
    let world = World::new(TenantLimits::default());
    let (first, second) = (world.start(Some("a")), world.start(Some("b")));
    pass(9).await;
    world.answer(Script::Series(1));
    let groups = (0..40).map(|n| group(&format!("g{n}"), &format!("for: 60s, labels: {{n: '{n}'}}")));
    world.publish(&groups.collect::<Vec<_>>().join(",")).await;
    pass(6).await;
    let shares = [&first, &second].map(|node| node.metric("groups"));
    assert!(shares[0] > 0 && shares[1] > 0 && shares[0] + shares[1] == 40, "{shares:?}");
    assert_eq!(world.queries.lock().len(), 40);
    first.link.is_cut.store(true, SeqCst);
    pass(30).await;
    first.link.is_cut.store(false, SeqCst);
    pass(10).await;
    drop(second);
    pass(20).await;
    let starts: BTreeSet<_> = world.firing().iter().map(|alert| alert.starts_at - START).collect();
    assert_eq!((world.firing().len(), starts, first.metric("groups")), (40, [70_000].into(), 40));
    assert_eq!(world.history().await, [rows(&[("pending", 10); 40]), rows(&[("firing", 70); 40])].concat());
}

#[tokio::test(start_paused = true)]
async fn a_late_send_of_the_former_holder_leaves_nothing_firing() {
    let world = World::new(TenantLimits::default());
    world.answer(Script::Series(1));
    *world.sink_delay.lock() = 50;
    world.publish(&group("a", "")).await;
    let former = world.start(Some("a"));
    pass(5).await;
    former.link.is_cut.store(true, SeqCst);
    world.answer(Script::Empty);
    let _next = world.start(Some("b"));
    pass(55).await;
    assert_eq!((world.resolved(), world.firing().len()), (1, 1));
    former.link.is_cut.store(false, SeqCst);
    pass(10).await;
    assert_eq!(world.firing(), []);
}

#[tokio::test(start_paused = true)]
async fn a_namespace_is_scoped_limited_and_kept_apart_from_other_sources() {
    let limits = TenantLimits { max_rule_groups: 2, max_rules_per_group: 1, ..TenantLimits::default() };
    let world = World::new(limits);
    world.answer(Script::Series(1));
    let node = world.start(None);
    let (catalog, tenant) = (&node.catalog, &tenant());
    let replace = async |source, groups: &str| {
        let scoped = Namespace { cluster: Some("eu".to_owned()), ..namespace("team", groups) };
        catalog.replace(tenant, source, &[scoped], None).await.unwrap();
    };
    replace(Source::Builtin, "{name: a, rules: []}").await;
    replace(Source::Kubernetes, &group("a", "")).await;
    pass(1).await;
    assert_eq!(world.queries.lock().last().unwrap().0, r#"up{cluster="eu",sextant_cluster=~"|eu"}"#);
    assert_eq!(world.firing()[0].labels.get("cluster"), Some("eu"));
    let revision = catalog.store.view().revision();
    replace(Source::Kubernetes, &group("a", "")).await;
    assert_eq!(catalog.store.view().revision(), revision);
    for (groups, error) in [
        (["a", "b", "c"].map(|name| group(name, "")).join(","), "max_rule_groups (2)"),
        (group("a", "}, {record: b, expr: up"), "max_rules_per_group (1)"),
        ("{name: a, rules: [{alert: A, expr: SELECT 1}]}".to_owned(), "cannot be restricted"),
        (group("a", "for: soon"), "line 1: group \"a\": rule \"Down\""),
    ] {
        replace(Source::Kubernetes, &groups).await;
        assert!(catalog.origins(tenant)[0].1.error.contains(error), "{:?}", catalog.origins(tenant));
        assert_eq!((catalog.groups(tenant).len(), node.metric("load_error")), (2, 1));
    }
    assert_eq!(world.resolved(), 0);
}
