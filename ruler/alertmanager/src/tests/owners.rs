//! Silences, receivers and findings of named teams.

use sextant_kv::KvError;
use sextant_teams::testing::TeamFile;

use super::{api::each, teams::team, *};

fn start(teams: &str, config: &str) -> (tempfile::TempDir, TeamFile, World, Ruler) {
    let directory = tempfile::tempdir().unwrap();
    let file = TeamFile::new(directory.path(), teams);
    let world = World { directory: file.directory.clone(), ..World::new() };
    let ruler = world.single(config);
    (directory, file, world, ruler)
}

impl Ruler {
    async fn call_for(&self, caller: ScopedTenant, line: &str, body: impl ToString) -> (u16, Value) {
        self.call_as(&caller.with_team_names(), line, body.to_string().into_bytes()).await
    }

    async fn follow_teams(&self) {
        let followed = self.manager.store.update(|table, transaction| {
            let changed =
                |(key, value)| Some((key, crate::follow_teams(&self.manager.teams.directory, key, value)?));
            table.scan("").filter_map(changed).for_each(|(key, value)| transaction.put(key, value));
            Ok::<_, KvError>(())
        });
        followed.await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn silences_and_receivers_follow_their_team_and_repeat_no_notification() {
    let (_directory, file, world, ruler) = start("shop=/cart,/shop", "");
    // As the last release stores them.
    ruler.call_in("/cart,/shop", "POST v1/config", team("shop", "group_interval: 1m")).await;
    ruler.ok_in("/cart,/shop", "POST v2/silences", silence("alertname", "B", 0, 9999)).await;
    ruler.follow_teams().await;
    ruler.rule(&["A/1 namespace=shop", "B/2 namespace=cart", "B/3 namespace=search"]).await;
    assert_eq!(world.news_until(100).await, ["shop +A/1"]);

    file.set("shop=/search,/shop bank=/cart,/shop");
    ruler.follow_teams().await;
    assert_eq!(ruler.call_for(file.member("bank"), "POST v1/config", team("bank", "")).await.0, 201);
    ruler.rule(&["C/4 namespace=search"]).await;
    assert_eq!(world.news_until(300).await, ["bank +A/1", "bank +B/2", "shop +C/4"]);
    for (name, silences) in [("shop", "shop"), ("bank", "")] {
        assert_eq!(
            each(&ruler.call_for(file.member(name), "GET v2/silences", "").await.1, "/teams/0"),
            silences
        );
        assert_eq!(ruler.call_for(file.member(name), "POST v1/config", team(name, "")).await.0, 201);
    }
    assert_eq!(each(&ruler.get("v1/configs").await, "/teams/0"), "bank shop");

    file.set("bank=/cart");
    ruler.follow_teams().await;
    ruler.rule(&["D/5 namespace=shop"]).await;
    assert_eq!(world.news_until(900).await, [""; 0]);
    ruler.ok("DELETE v1/config?team=shop&scope=%2500/%2500", "").await;
    assert_eq!(each(&ruler.get("v1/configs").await, "/teams/0"), "bank");
}

#[tokio::test(start_paused = true)]
async fn a_notification_has_the_findings_of_its_namespaces_team_unless_the_receiver_wants_all() {
    let all =
        "- {name: all, labels: {sextant_findings: all}, webhook_configs: [{url: 'http://127.0.0.1:9/'}]}";
    let routes = "routes: [{receiver: all, continue: true}, {receiver: hook, group_by: [__cause__]}]";
    let (_directory, _file, world, ruler) = start("shop=/cart,/shop", &config(routes, all));
    let found =
        json!({"annotations": {"likely_cause": "vault", "cause_object": "vault", "changes_url": "u"}});
    ruler.post("A/1 cluster=eu namespace=shop", found.clone()).await;
    ruler.post("B/2 cluster=eu namespace=tools", found).await;
    world.until(100).await;
    let describe = |(_, sent): &(i64, Notification)| {
        assert_eq!(format!("{sent:?}").contains("vault"), summary(sent) != "hook +A/1");
        format!("{}: {}", summary(sent), sent.alerts[0].annotations["likely_cause"])
    };
    let mut sent = Vec::from_iter(world.received.lock().iter().map(describe));
    sent.sort();
    assert_eq!(
        sent,
        ["all +A/1: vault", "all +B/2: vault", "hook +A/1: found in /cart,/shop", "hook +B/2: vault"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_team_that_fills_a_limit_leaves_room_for_another() {
    for limits in [
        TenantLimits { max_silences: 10, max_alerts: 10, ..TenantLimits::default() },
        TenantLimits { max_alerting_state_bytes: 20_000, ..TenantLimits::default() },
    ] {
        let (_directory, file, world, ruler) = start("shop=/shop* bank=/bank*", "");
        world.limit(limits);
        for (name, count, last) in [("bank", 100, 429), ("shop", 3, 200)] {
            for n in 1..=count {
                let alerts = json!([posted(&format!("A/1 namespace={name}{n}"), json!({}))]);
                for (line, body) in
                    [("POST v2/alerts", alerts), ("POST v2/silences", silence("a", "b", 0, 99))]
                {
                    let (status, reason) = ruler.call_for(file.member(name), line, body).await;
                    assert!(n < count || status == last, "{name} {line} {reason}");
                }
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn what_a_team_can_cause_inhibits_another_only_through_a_rule_that_singles_it_out() {
    let all = "bank cart ops shop";
    for (matcher, source, expected) in [
        ("severity=critical", "SextantAlertsDropped/0", ["ops", "ops", all]),
        ("severity=critical", "Crash/0 namespace=bank", ["bank cart ops", "bank ops", all]),
        ("alertname!=A", "Crash/0 namespace=bank", ["bank cart ops", "bank ops", all]),
        ("alertname=Crash", "Crash/0 namespace=bank", [all; 3]),
        ("severity=critical", "Crash/0 namespace=ops", [all; 3]),
        ("severity=critical", "ClusterDown/0", [all; 3]),
    ] {
        let rules =
            format!("inhibit_rules: [{{source_matchers: [{matcher}], target_matchers: [alertname=A]}}]");
        let (_directory, file, _world, ruler) = start("", &config("", &rules));
        ruler.rule(&[&format!("{source} severity=critical")]).await;
        for namespace in all.split(' ') {
            ruler.rule(&[&format!("A/1 namespace={namespace}")]).await;
        }
        for (teams, expected) in
            ["shop=/shop bank=/bank,/cart", "shop=/cart,/shop bank=/bank", ""].iter().zip(expected)
        {
            file.set(teams);
            let inhibited = each(&ruler.get("v2/alerts?active=false").await, "/labels/namespace");
            assert_eq!(inhibited, expected, "{matcher}, {source}, {teams}");
        }
    }
}
