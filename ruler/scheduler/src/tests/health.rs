//! The ruler's own alerts, and heartbeats.

use super::*;

const DOWN: &str = "{alert: Down, expr: up}";
const HEARTBEAT: &str = "{alert: Alive, expr: vector(1)}";

async fn firing(groups: &str) -> (Arc<World>, Node) {
    let world = World::new(TenantLimits::default());
    world.answer(Script::Series(1));
    world.publish(groups).await;
    let node = world.start(None);
    pass(5).await;
    world.assert_firing("Alive Down");
    (world, node)
}

#[tokio::test(start_paused = true)]
async fn rules_that_fail_or_hang_raise_an_alert_and_stop_only_the_heartbeat() {
    let apart = format!("{{name: a, rules: [{DOWN}]}}, {{name: b, rules: [{HEARTBEAT}]}}");
    let together = format!("{{name: a, rules: [{DOWN}, {HEARTBEAT}]}}");
    for (groups, script) in
        [(&apart, Script::Fail), (&apart, Script::Slow(9999)), (&together, Script::Slow(9999))]
    {
        let (world, mut node) = firing(groups).await;
        world.answer(script);
        pass(110).await;
        world.assert_firing("Alive Down");
        pass(25).await;
        for (script, names) in [(script, "Down SextantRulesNotEvaluated"), (Script::Series(1), "Alive Down")]
        {
            world.assert_firing("Down SextantRulesNotEvaluated");
            drop(node);
            world.answer(script);
            node = world.start(None);
            pass(15).await;
            world.assert_firing(names);
        }
        assert_eq!((world.keys("trouble").await, world.keys("active").await), (0, 2));
    }
}

#[tokio::test(start_paused = true)]
async fn a_faulty_rule_and_one_failure_of_an_hourly_group_raise_nothing() {
    let keys = "name: a, interval: 1h, align_evaluation_time_on_interval: true";
    let (world, _node) = firing(&format!("{{{keys}, rules: [{DOWN}, {HEARTBEAT}]}}")).await;
    for script in [Script::Fail, Script::Invalid] {
        world.answer(script);
        pass(3600).await;
    }
    assert_eq!(world.history().await.len(), 2);
    assert!(world.queries.lock().iter().all(|(_, time)| time % 3_600_000 == 0));
}

#[tokio::test(start_paused = true)]
async fn removing_a_failing_group_resolves_the_alert_about_it() {
    let (world, _node) = firing(&format!("{{name: a, rules: [{DOWN}, {HEARTBEAT}]}}")).await;
    world.answer(Script::Fail);
    pass(140).await;
    world.assert_firing("Down SextantRulesNotEvaluated");
    world.publish("").await;
    pass(10).await;
    assert_eq!((world.firing(), world.keys("").await), (vec![], 0));
}

#[tokio::test(start_paused = true)]
async fn the_built_in_heartbeat_needs_queries_and_rules() {
    let (world, node) = firing(&format!("{{name: a, rules: [{DOWN}, {HEARTBEAT}]}}")).await;
    let check = async || node.ruler.check_alerting(&tenant().unrestricted()).await;
    assert_eq!(check().await, Ok(()));
    for (script, at_once) in
        [(Script::Fail, "queries fail: down"), (Script::Slow(200), "the backend does not respond")]
    {
        world.answer(script);
        assert_eq!(check().await, Err(at_once.to_owned()));
        pass(135).await;
        let reason = check().await.unwrap_err();
        assert!(reason.starts_with("rules are not evaluated: Group team;a"), "{reason}");
        world.answer(Script::Series(1));
        pass(200).await;
        assert_eq!(check().await, Ok(()));
    }
}
