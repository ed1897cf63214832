//! Restarts, handovers and outages of the store.

use std::sync::atomic::Ordering::SeqCst;

use super::*;

impl World {
    /// Returns while the answer to the next notification is on its way back.
    async fn until_arrival(&self) {
        let before = self.received.lock().len();
        while self.received.lock().len() == before {
            sleep(LATENCY / 10).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn timers_and_silences_continue_after_a_restart() {
    let (world, config) = (World::new(), config("repeat_interval: 3m", ""));
    let mut ruler = world.single(&config);
    ruler.silence(silence("alertname", "B", 0, 1000)).await;
    ruler.rule(&["A/1", "B/1"]).await;
    for (second, alerts) in [(5, &[][..]), (20, &["A/2"]), (30, &[]), (80, &["-A/1"]), (90, &[]), (140, &[])]
    {
        world.until(second).await;
        ruler.rule(alerts).await;
        drop(ruler);
        ruler = world.single(&config);
    }
    world.until(400).await;
    let expected = [
        "10 hook +A/1: first notification",
        "70 hook +A/1 +A/2: new alerts added",
        "130 hook -A/1 +A/2: some alerts resolved",
        "370 hook +A/2: repeat interval elapsed",
    ];
    assert_eq!(world.lines(), expected);
}

#[tokio::test(start_paused = true)]
async fn a_successor_repeats_an_unconfirmed_notification_as_it_was() {
    let (world, config) = (World::new(), config("", ""));
    let first = world.member(&config);
    first.rule(&["A/1"]).await;
    world.until_arrival().await;
    drop(first);
    let second = world.member(&config);
    second.rule(&["-A/1", "A/2"]).await;
    world.until(100).await;
    assert_eq!(world.summaries(), ["hook +A/1", "hook +A/1", "hook -A/1 +A/2"]);
    let keys: Vec<_> = world.received.lock().iter().map(|(_, sent)| sent.idempotency_key.clone()).collect();
    assert!(keys[0] == keys[1] && keys[1] != keys[2]);
}

#[tokio::test(start_paused = true)]
async fn a_successor_does_not_resolve_what_fires_again() {
    let (world, config) = (World::new(), config("", ""));
    let first = world.member(&config);
    first.rule(&["A/1"]).await;
    world.until(20).await;
    first.rule(&["-A/1"]).await;
    world.until_arrival().await;
    drop(first);
    let second = world.member(&config);
    second.rule(&["A/1"]).await;
    world.until(100).await;
    assert_eq!(world.summaries(), ["hook +A/1", "hook -A/1", "hook +A/1"]);
}

#[tokio::test(start_paused = true)]
async fn a_repeat_with_other_resolutions_keeps_its_key_and_is_corrected_at_once() {
    let (world, config) = (World::new(), config("", ""));
    let first = world.member(&config);
    first.rule(&["A/1", "A/2"]).await;
    world.until(20).await;
    first.rule(&["-A/1", "-A/2"]).await;
    world.until_arrival().await;
    drop(first);
    let second = world.member(&config);
    second.rule(&["A/1"]).await;
    world.until(200).await;
    assert_eq!(world.summaries()[1..], ["hook -A/1 -A/2", "hook -A/1 -A/2", "hook +A/1"]);
    let received = world.received.lock();
    assert_eq!(received[1].1.idempotency_key, received[2].1.idempotency_key);
    assert!(received[3].0 - received[2].0 <= 1);
}

#[tokio::test(start_paused = true)]
async fn neither_a_shutdown_nor_a_failed_commit_repeats_a_notification() {
    let (world, config) = (World::new(), config("", ""));
    let first = world.member(&config);
    first.rule(&["A/1"]).await;
    world.until_arrival().await;
    first.shut_down().await;

    let second = world.member(&config);
    second.rule(&["A/2"]).await;
    world.until_arrival().await;
    for fault in [&second.link.is_cut, &second.link.loses_replies] {
        fault.store(true, SeqCst);
        sleep(Duration::from_secs(100)).await;
        fault.store(false, SeqCst);
    }
    world.until(600).await;
    assert_eq!(world.summaries(), ["hook +A/1", "hook +A/1 +A/2"]);
}

#[tokio::test(start_paused = true)]
async fn a_ruler_that_is_cut_off_stops_retrying() {
    let (world, config) = (World::new(), config("", ""));
    let busy = DeliveryError::Retryable { reason: "busy".to_owned(), after: None };
    world.script(move |_, second| if second < 30 { Err(busy.clone()) } else { Ok(()) });
    let first = world.member(&config);
    first.rule(&["A/1"]).await;
    world.until(15).await;
    first.link.is_cut.store(true, SeqCst);
    let _second = world.member(&config);
    world.until(100).await;
    first.link.is_cut.store(false, SeqCst);
    world.until(300).await;
    assert_eq!(world.summaries(), ["hook +A/1"]);
}

#[tokio::test(start_paused = true)]
async fn an_alert_that_ended_while_nobody_dispatched_is_reported() {
    let inhibition =
        "inhibit_rules: [{source_matchers: [alertname=Long], target_matchers: [alertname=Effect]}]";
    let (world, config) = (World::new(), config("", inhibition));
    let mut api_only = world.single(&config);
    api_only.tasks.shutdown().await;
    api_only.rule(&["Long/1", "Short/1", "Effect/1"]).await;
    world.until(5).await;
    api_only.rule(&["-Short/1"]).await;
    world.until(50).await;
    api_only.rule(&["-Long/1", "-Effect/1"]).await;
    let _ruler = world.single(&config);
    world.until(300).await;
    assert_eq!(
        world.lines(),
        ["50 hook +Long/1: first notification", "110 hook -Long/1: all alerts resolved"]
    );
}

#[tokio::test(start_paused = true)]
async fn posted_alerts_outlive_our_outages() {
    let (world, config) = (World::new(), config("", ""));
    let mut ruler = world.single(&config);
    let lasting = || json!({"startsAt": time(0), "endsAt": time(world.second() + 240)});
    ruler.post("A/1", lasting()).await;
    world.until(30).await;
    drop(ruler);
    world.until(1000).await;
    ruler = world.single(&config);
    world.until(1100).await;
    assert_eq!(ruler.get("v2/alerts").await[0]["status"]["state"], "active");
    ruler.post("A/1", lasting()).await;
    ruler.link.is_cut.store(true, SeqCst);
    world.until(2000).await;
    ruler.link.is_cut.store(false, SeqCst);
    world.until(2200).await;
    assert_eq!(world.summaries(), ["hook +A/1"]);
    // Now its sender is really gone.
    world.until(2400).await;
    assert_eq!(world.summaries(), ["hook +A/1", "hook -A/1"]);
}

#[tokio::test(start_paused = true)]
async fn without_the_state_the_last_known_receivers_and_silences_apply() {
    let (world, file) = (World::new(), config("", ""));
    let running = world.member(&file);
    running
        .ok("POST v1/config", json!({"alertmanager_config": config("routes: [{receiver: other}]", "")}))
        .await;
    running.silence(silence("alertname", "Muted", 0, 3600)).await;
    let standbys = [running, world.member(&file)].map(|mut ruler| {
        ruler.link.is_cut.store(true, SeqCst);
        let standby = crate::standby::Standby::new(&ruler.manager);
        ruler.tasks.spawn(standby.manager.clone().run(ruler.stop.clone()));
        (standby, ruler)
    });
    let send = async |index: usize, text, ends_at| {
        let alert = Alert { labels: labels(text), starts_at: START, ends_at, ..Alert::default() };
        standbys[index].0.send(&TenantId::anonymous().unrestricted(), alert).await.unwrap();
        sleep(Duration::from_secs(100)).await;
    };
    for (index, text) in [(0, "Muted/1"), (0, "A/running"), (1, "A/new")] {
        send(index, text, None).await;
    }
    sextant_kv::testing::roll_back(&world.machine, Default::default()).unwrap();
    standbys[0].1.link.is_cut.store(false, SeqCst);
    for ends_at in [None, None, Some(START + 500_000)] {
        send(0, "A/running", ends_at).await;
    }
    assert_eq!(world.summaries(), ["other +A/running", "hook +A/new", "other -A/running"]);
    assert!(world.keys("").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn times_from_a_clock_that_was_ahead_hold_up_no_notification() {
    let (world, config) = (World::new(), config("repeat_interval: 1h", ""));
    let wrong = World { ahead_ms: 365 * 86_400_000, ..world.clone() }.single(&config);
    wrong.rule(&["A/1", "B/1"]).await;
    world.until(20).await;
    wrong.rule(&["C/1"]).await;
    drop(wrong);
    let ruler = world.single(&config);
    ruler.rule(&["A/2"]).await;
    world.until(200).await;
    let mut later = world.summaries().split_off(2);
    later.sort();
    assert_eq!(later, ["hook +A/1 +A/2", "hook +B/1", "hook +C/1"]);
}
