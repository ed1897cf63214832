//! The rules that are generated from the table of sources, against the requests that were really served.

use std::{collections::BTreeMap, sync::Arc};

use sextant_sources::Table;

use crate::{senders::*, world::World};

pub const ONSET: i64 = 420;
pub const END: i64 = 720;
pub const FAILING: Second = Second { successes: 6.0, failures: 4.0, ..HEALTHY };
pub const DOWN: Second = Second { successes: 0.0, failures: 10.0, ..HEALTHY };
const SLOW: Second = Second { latency: 1.1, ..HEALTHY };
pub const NAMES: &[&str] = &["namespace", "workload"];

pub fn during(seconds: std::ops::Range<i64>, harm: Second) -> impl Fn(i64) -> Second {
    move |second| if seconds.contains(&second) { harm } else { HEALTHY }
}

pub fn pod<'a>(namespace: &'a str, app: &'a str, end: i64, traffic: &'a dyn Fn(i64) -> Second) -> Pod<'a> {
    Pod { namespace, app, suffix: "a", life: 0..end + 60, scrapes: (5, 30), traffic }
}

pub fn play(world: &World, pod: &Pod<'_>, conventions: &[Convention]) {
    pod.describe(world);
    for convention in conventions {
        pod.send(world, convention);
    }
}

#[track_caller]
pub fn assert_near(found: &BTreeMap<String, f64>, key: &str, expected: f64) {
    let value = found.get(key).copied().unwrap_or(0.0);
    assert!((value - expected).abs() <= 0.005 * expected, "{key} has {value} instead of {expected}");
}

#[track_caller]
pub fn assert_fired(world: &World, until: i64, expected: &[(&str, i64)]) {
    let fired = world.fired(until);
    assert_eq!(Vec::from_iter(fired.keys()), Vec::from_iter(expected.iter().map(|(name, _)| name)));
    for (name, seconds) in expected {
        let delay = fired[*name] - ONSET as f64;
        assert!((0.0..=*seconds as f64).contains(&delay), "{name} fired after {delay} s");
    }
}

#[tokio::test]
async fn in_each_convention_harm_pages_once_and_soon_and_a_spike_does_not() {
    let world = Arc::<World>::default();
    let (spike, slow) =
        (during(ONSET..ONSET + 20, Second { latency: 1.1, ..DOWN }), during(ONSET..END, SLOW));
    let mut expected = Vec::new();
    for (number, convention) in (0..).zip(&CONVENTIONS) {
        // A release replaces the pod, so no series of the incident has an earlier sample.
        let (name, phase) = (convention.name, 1 + number * 13 % 30);
        let old = Pod { life: 0..ONSET, ..pod(name, "bad", END, &|_| HEALTHY) };
        let new = Pod {
            suffix: "b",
            life: ONSET..END + 60,
            scrapes: (ONSET + phase, 30),
            traffic: &|_| FAILING,
            ..pod(name, "bad", END, &slow)
        };
        let others = [("slow", &slow), ("spike", &spike)]
            .map(|(app, traffic)| Pod { scrapes: (phase, 30), ..pod(name, app, END, traffic) });
        for pod in others.iter().chain([&old, &new]) {
            play(&world, pod, std::slice::from_ref(convention));
        }
        expected.extend([
            (format!("{name}/bad-server/ServiceFailing"), 110),
            (format!("{name}/slow-server/ServiceVerySlow"), 250),
        ]);
    }
    world.run(&Table::with_yaml(OWN_ROW).unwrap(), 120..END + 1).await;

    expected.sort();
    assert_fired(&world, END, &Vec::from_iter(expected.iter().map(|(name, seconds)| (&**name, *seconds))));
    let before = |query: &str| world.values(query, ONSET, NAMES);
    let (requests, mean) =
        (before("sextant:requests:rate5m"), before("sextant:request_latency_seconds:mean5m"));
    let p95 = before("sextant:service_latency_seconds:p95_5m");
    let late = r#"sextant:slo_bad:rate5m{slo="latency", service=~"slow.*"} / sextant:slo_total:rate5m"#;
    let late = world.values(late, END, &["namespace"]);
    assert_eq!(requests.len(), 3 * CONVENTIONS.len(), "{requests:?}");
    for Convention { name, bounds, .. } in CONVENTIONS {
        let key = format!("{name}/slow-server");
        assert_near(&requests, &key, 10.0);
        assert_near(&mean, &key, HEALTHY.latency);
        if !bounds.is_empty() {
            assert!(
                (0.11..0.25).contains(&p95[&key]) && (0.85..=1.0).contains(&late[name]),
                "{name}: {p95:?} {late:?}"
            );
        }
    }
}

#[tokio::test]
async fn one_or_two_long_requests_do_not_page() {
    let (world, end) = (Arc::<World>::default(), ONSET + 480);
    // The requests come this many seconds apart, and those at the given seconds after the onset are long.
    let traffic = |apart: i64, long: &'static [i64], latency: f64| {
        move |second: i64| Second {
            successes: f64::from(second % apart == 0),
            latency: if long.contains(&(second - ONSET)) { latency } else { 0.05 },
            ..HEALTHY
        }
    };
    // Each of these makes the mean rise or stay high in another way.
    let (streams, apart) = (traffic(1, &[0, 60], 3600.0), traffic(1, &[0, 300], 3600.0));
    let (thin, spread) = (traffic(10, &[0, 60], 120.0), traffic(1, &[0, 120], 3600.0));
    let ebbing = |second: i64| traffic(if second < ONSET { 3 } else { 10 }, &[0], 120.0)(second);
    let apps: [(_, &dyn Fn(i64) -> Second); 5] =
        [("streams", &streams), ("apart", &apart), ("thin", &thin), ("spread", &spread), ("ebbing", &ebbing)];
    for convention in [SPANS, OPENTELEMETRY, MICROMETER] {
        for (app, traffic) in apps {
            play(&world, &pod(convention.name, app, end, traffic), std::slice::from_ref(&convention));
        }
    }
    // With buckets, it may be any number below a twentieth of the requests.
    let many = traffic(1, &[0, 60, 120, 180, 240], 3600.0);
    play(&world, &pod("many", "api", end, &many), &[OPENTELEMETRY]);
    // A percentile cannot rise beyond the last bound, and then must not hold back the page.
    let slow = during(ONSET..end, SLOW);
    play(&world, &pod("bounded", "api", end, &slow), &[Convention { bounds: "0.1 0.2", ..MICROMETER }]);
    world.run(&Table::default(), 120..end).await;

    assert_fired(&world, end, &[("bounded/api-server/ServiceVerySlow", 250)]);
}

#[tokio::test]
async fn counts_are_exact_through_restarts_and_rollouts_at_any_scrape_interval() {
    const HOUR: i64 = 3600;
    let (world, mut expected) = (Arc::<World>::default(), BTreeMap::new());
    // The hourly rules count from minute 55 to minute 55.
    let (start, end) = (HOUR - 300, 2 * HOUR - 300);
    let failing = |second: i64| if [4300, 4400, 5500, 6700].contains(&second) { FAILING } else { HEALTHY };
    for interval in [15, 60, 300] {
        let (namespace, mut sums) = (format!("every-{interval}"), [0.0; 2]);
        // The first pod restarts, and is then replaced.
        for (suffix, life) in
            [("a", start + 10..start + 1500), ("a", start + 1560..start + 2400), ("b", start + 2400..end - 5)]
        {
            let scrapes = (life.start + 14, interval);
            let pod = Pod { suffix, life, scrapes, ..pod(&namespace, "web", end, &failing) };
            pod.describe(&world);
            let scraped = pod.send(&world, &MICROMETER);
            sums = [sums[0] + scraped[0], sums[1] + scraped[1]];
        }
        expected.insert(format!("{namespace}/web-server"), sums);
    }
    // A known fault: a counter that is as high at its first scrape after a restart as before shows no reset, so those failures are lost.
    let twice = |second: i64| if [4300, 5500].contains(&second) { FAILING } else { HEALTHY };
    for life in [start + 5..start + 1500, start + 1510..end] {
        let scrapes = (life.start + 10, 30);
        Pod { life, scrapes, ..pod("unnoticed", "web", end, &twice) }.send(&world, &MICROMETER);
    }
    // This one has run for days before its first scrape.
    let old = Pod { life: -200_000..end, scrapes: (end - 610, 60), ..pod("old", "web", end, &|_| FAILING) };
    Pod { life: start..end, ..pod("old", "web", end, &failing) }.describe(&world);
    old.send(&world, &MICROMETER);
    expected.insert("old/web-server".to_owned(), [3600.0, 2400.0]);
    world.run(&Table::default(), 2 * HOUR..2 * HOUR + 1).await;

    let of =
        |name: &str| world.values(&format!("sextant:slo_{name}:increase1h"), end, &["namespace", "service"]);
    let (total, bad) = (of("total"), of("bad"));
    assert_eq!(bad["unnoticed/web"], FAILING.failures);
    for (key, [successes, failures]) in expected {
        assert_near(&total, &key, successes + failures);
        assert_near(&bad, &key, failures);
    }
}

#[tokio::test]
async fn a_separate_counter_of_failures_counts_from_zero() {
    let world = Arc::<World>::default();
    let labels = "{cluster='eu', namespace='shop', job='api', instance='1'}";
    let scrapes = |from: i64| (from..END).step_by(30);
    world
        .add(&format!("served_total{labels}"), scrapes(5).map(|second| (second, Some(10.0 * second as f64))));
    world.add(&format!("failed_total{labels}"), scrapes(605).map(|second| (second, Some(120.0))));
    let row = "[{name: own, side: service, count: served_total, failures: [failed_total]}]";
    world.run(&Table::with_yaml(row).unwrap(), END..END + 1).await;
    assert_near(&world.values("300 * sextant:request_failures:rate5m", END, NAMES), "shop/api", 120.0);
}

#[tokio::test]
async fn a_request_that_several_sources_saw_counts_once() {
    let (world, failing) = (Arc::<World>::default(), during(ONSET..END, FAILING));
    play(&world, &pod("all", "api", END, &failing), &[SPANS, ISTIO, ISTIO_CALLER, MICROMETER, NGINX]);
    play(&world, &pod("no-spans", "api", END, &failing), &[MICROMETER, NGINX]);
    // Its pods are gone, so only the ingress sees that its requests fail.
    let gone = during(ONSET..END + 60, DOWN);
    play(&world, &Pod { life: 0..ONSET, ..pod("gone", "api", END, &gone) }, &[MICROMETER]);
    pod("gone", "api", END, &gone).send(&world, &NGINX);
    world.run(&Table::default(), 120..END + 1).await;

    let expected = [
        ("all/api-server/ServiceFailing", 90),
        ("gone/api-server/ServiceOutage", 120),
        ("no-spans/api-server/ServiceFailing", 110),
    ];
    assert_fired(&world, END, &expected);
    let requests = world.values("sextant:requests:rate5m", ONSET, &["namespace", "workload", "service"]);
    assert_eq!(
        Vec::from_iter(requests.keys()),
        ["all/api-server/api", "gone/api-server/api-server", "no-spans/api-server/api-server"]
    );
    requests.keys().for_each(|key| assert_near(&requests, key, 10.0));
    let chosen = world.values("sextant:request_source:info == 1", ONSET, &["namespace", "source"]);
    assert_eq!(Vec::from_iter(chosen.keys()), ["all/spans", "gone/micrometer", "no-spans/micrometer"]);
}

#[tokio::test]
async fn moderate_errors_page_from_the_callers_of_a_service_whose_own_metrics_stop() {
    let (world, end) = (Arc::<World>::default(), ONSET + 720);
    let moderate = during(ONSET..end + 60, Second { successes: 9.0, failures: 1.0, ..HEALTHY });
    let unreported = during(ONSET..end + 60, Second { successes: 0.0, ..HEALTHY });
    // The series of one end, and those of the other stand still.
    Pod { life: 0..ONSET, ..pod("ended", "api", end, &moderate) }.send(&world, &MICROMETER);
    pod("idle", "api", end, &unreported).send(&world, &SPANS);
    for namespace in ["ended", "idle"] {
        play(&world, &pod(namespace, "api", end, &moderate), &[ISTIO_CALLER]);
    }
    world.run(&Table::default(), 300..end + 1).await;

    assert_fired(
        &world,
        end,
        &[("ended/api-server/ServiceErrors", 720), ("idle/api-server/ServiceErrors", 720)],
    );
    for key in ["ended/api-server", "idle/api-server"] {
        assert_near(&world.values("sextant:requests:rate5m", end, NAMES), key, 10.0);
        assert_near(&world.values("sextant:request_failures:ratio5m", end, NAMES), key, 0.1);
    }
}

#[tokio::test]
async fn environments_are_apart() {
    let outside = |labels| Convention { labels, ..OPENTELEMETRY };
    let (world, down) = (Arc::<World>::default(), during(ONSET..END, DOWN));
    pod("", "api", END, &down)
        .send(&world, &outside("job='api', instance='1', deployment_environment_name='staging'"));
    pod("", "api", END, &|_| HEALTHY).send(&world, &outside("job='api', instance='2'"));
    world.add(
        "target_info{job='api', instance='2', deployment_environment_name='production'}",
        [(0, Some(1.0))],
    );
    play(&world, &pod("traced", "api", END, &down), &[SPANS]);
    world.run(&Table::default(), 300..ONSET + 130).await;

    let expected = [("staging/api/ServiceOutage", 90), ("traced/api-server/ServiceOutage", 75)];
    assert_fired(&world, END, &expected);
    let shares =
        world.values(r#"sextant:request_failures:ratio5m{namespace=""}"#, ONSET + 120, &["environment"]);
    assert!(shares.len() == 2 && shares["production"] == 0.0 && shares["staging"] > 0.2, "{shares:?}");
}

#[tokio::test]
async fn an_incident_of_an_annotated_workload_pages_once_and_one_failure_never() {
    let (world, end) = (Arc::<World>::default(), ONSET + 1500);
    let (failing, slow) = (during(ONSET..ONSET + 600, FAILING), during(ONSET..ONSET + 600, SLOW));
    let thin = |second: i64| Second {
        successes: f64::from(second % 600 == 1),
        failures: f64::from(second == ONSET),
        ..HEALTHY
    };
    let apps: [(_, &dyn Fn(i64) -> Second); 3] = [("failing", &failing), ("slow", &slow), ("thin", &thin)];
    for (app, traffic) in apps {
        play(&world, &pod("shop", app, end, traffic), &[ISTIO]);
        for (objective, target) in [("slo='availability'", 0.999), ("slo='latency', le='0.256'", 0.99)] {
            let labels = format!(
                "cluster='eu', namespace='shop', workload='{app}-server', service='guessed', {objective}"
            );
            world.add(
                &format!("kube_deployment_objective{{{labels}}}"),
                (0..end).step_by(60).map(|second| (second, Some(target))),
            );
        }
    }
    world.run(&Table::default(), 60..end).await;

    assert_fired(
        &world,
        end,
        &[("shop/failing-server/ServiceFailing", 110), ("shop/slow-server/ServiceVerySlow", 250)],
    );
    assert!(world.values("ALERTS", end, NAMES).is_empty());
    let burns = world.values("sextant:slo_burn:rate5m", ONSET + 590, &["workload", "slo"]);
    assert_near(&burns, "failing-server/availability", 400.0);
    assert_near(&burns, "slow-server/latency", 100.0);
    assert_eq!(burns.len(), 2, "{burns:?}");
}
