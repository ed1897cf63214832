//! Grouping by cause.

use super::*;

fn by_cause() -> String {
    config("", "").replace("[alertname]", "[__cause__, alertname]")
}

impl World {
    fn diagnose(&self, causes: &[(&str, &str)]) {
        *self.causes.lock() =
            causes.iter().map(|(alert, cause)| (labels(alert), (*cause).to_owned())).collect();
    }

    /// Such as `10 db hook +A/1`, with the values of the group's labels.
    fn pages(&self) -> Vec<String> {
        let line = |(second, sent): &(i64, Notification)| {
            let group: String = sent.group_labels.iter().map(|(_, value)| value).collect();
            format!("{second} {group} {}", summary(sent))
        };
        self.received.lock().iter().map(line).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn alerts_follow_their_cause_until_they_are_notified() {
    let world = World::new();
    let ruler = world.single(&by_cause());
    world.diagnose(&[("A/1", "web"), ("B/1", "db")]);
    for (second, alert) in (0..).zip(["A/1", "A/2", "A/3", "B/1"]) {
        world.until(second).await;
        ruler.rule(&[alert]).await;
    }
    world.until(8).await;
    world.diagnose(&[("A/1", "db"), ("B/1", "db"), ("A/3", "node")]);
    world.until(13).await;
    world.diagnose(&[("A/1", "web"), ("A/2", "db")]);
    world.until(200).await;
    assert_eq!(world.pages(), ["10 db hook +A/1 +B/1", "11 A hook +A/2", "12 node hook +A/3"]);
    let groups = ruler.get("v2/alerts/groups?filter=instance=1").await;
    assert_eq!(json!([groups[0]["labels"], groups[1]]), json!([{"__cause__": "db"}, null]));
    assert_eq!(groups[0]["alerts"][0]["labels"], json!({"alertname": "A", "instance": "1"}));
}

#[tokio::test(start_paused = true)]
async fn a_missing_diagnosis_delays_by_four_seconds_and_only_routes_that_need_it() {
    let world = World::new();
    let routes = "routes: [{group_by: [__cause__, alertname], continue: true}, {receiver: other}]";
    let ruler = world.single(&config(routes, "").replace("10s", "0s"));
    ruler.rule(&["A/1"]).await;
    world.until(100).await;
    assert_eq!(world.pages(), ["0 A other +A/1", "4 A hook +A/1"]);
}

#[tokio::test(start_paused = true)]
async fn a_successor_with_another_diagnosis_keeps_the_groups() {
    // Before the delivery, between it and its commit, and after both.
    for (killed_ms, copies) in [(10_050, 1), (10_150, 2), (15_000, 1)] {
        let world = World::new();
        let ruler = world.single(&by_cause());
        world.diagnose(&[("A/1", "db"), ("B/1", "db")]);
        ruler.rule(&["A/1", "B/1"]).await;
        sleep(Duration::from_millis(killed_ms)).await;
        drop(ruler);
        world.diagnose(&[("A/1", "web")]);
        let ruler = world.member(&by_cause());
        world.until(100).await;
        ruler.configure(&by_cause());
        world.until(200).await;
        ruler.rule(&["-A/1", "-B/1"]).await;
        world.until(400).await;
        assert_eq!(world.keys("").await, [""; 0]);
        assert_eq!(world.summaries(), [vec!["hook +A/1 +B/1"; copies], vec!["hook -A/1 -B/1"]].concat());
        let received = world.received.lock();
        assert!(received.iter().all(|(_, sent)| sent.group_key == r#"{}:{__cause__="db"}"#));
        assert_eq!(received[0].1.idempotency_key, received[copies - 1].1.idempotency_key);
    }
}

#[tokio::test(start_paused = true)]
async fn turning_it_on_repeats_nothing_and_applies_to_the_next_episode() {
    let world = World::new();
    let ruler = world.single(&config("", ""));
    world.diagnose(&[("A/1", "db")]);
    ruler.rule(&["A/1"]).await;
    world.until(20).await;
    ruler.configure(&by_cause());
    for (second, alert) in [(100, "-A/1"), (200, "A/1")] {
        world.until(second).await;
        ruler.rule(&[alert]).await;
    }
    world.until(400).await;
    assert_eq!(world.pages(), ["10 A hook +A/1", "130 A hook -A/1", "210 db hook +A/1"]);
}

#[tokio::test(start_paused = true)]
async fn a_posted_alert_keeps_its_cause_for_its_episode() {
    let world = World::new();
    let ruler = world.single(&config("", ""));
    let (tenant, alert) = (TenantId::anonymous().unrestricted(), labels("A/1"));
    let post = async |ruler: &Ruler, more: Value| {
        ruler.post("A/1", more).await;
        ruler.get("v2/alerts").await[0]["annotations"]["cause_object"].clone()
    };
    post(&ruler, json!({})).await;
    let store = &ruler.manager.store;
    let since = crate::posted_alerts(&store.view(), &tenant)[0].active_at;
    let team = tenant.with_scope("/shop".parse().unwrap());
    for (tenant, object, link) in
        [(&tenant, "db", "/"), (&tenant, "web", "/#cause=partial"), (&team, "own", "/")]
    {
        let cause = [("cause_object", object), ("incident_url", link)]
            .map(|(a, b)| (a.to_owned(), b.to_owned()))
            .into();
        let kept = store.update(|table, transaction| {
            crate::keep_cause(table, transaction, (tenant, &alert, since), &cause);
            Ok::<_, sextant_kv::KvError>(())
        });
        kept.await.unwrap();
    }
    assert_eq!(crate::posted_alerts(&store.view(), &tenant)[0].annotations["cause_object"], "db");
    drop(ruler);
    let ruler = world.single(&config("", ""));
    world.until(20).await;
    assert_eq!(post(&ruler, json!({})).await, "db");
    post(&ruler, json!({"endsAt": time(19), "startsAt": time(0)})).await;
    world.until(21).await;
    assert_eq!(post(&ruler, json!({})).await, Value::Null);
}
