//! The semantics of recording and alerting rules.

use sextant_model::{Matcher, ScopedTenant};
use sextant_rules::{AlertState, ChangeKind, GroupEvaluator};

use crate::simulation::{Simulation, group};

const NOTHING: [&str; 0] = [];

#[tokio::test]
async fn an_alert_goes_through_its_states() {
    let rules = "{name: g, rules: [{alert: A, expr: m > 0, for: 1m, keep_firing_for: 2m}]}";
    let mut run = Simulation::new(group(rules), 60, &["m 1 0 1 1 0 1 0x30"]);
    let mut timeline = Vec::new();
    for minute in 0..30 {
        let changes = run.at(minute * 60).await;
        timeline
            .extend(changes.iter().map(|change| format!("{minute} {}", change.split(' ').next().unwrap())));
        if minute == 3 {
            let samples = [
                r#"ALERTS_FOR_STATE{alertname="A"} 120 @180"#,
                r#"ALERTS{alertname="A", alertstate="firing"} 1 @180"#,
                r#"ALERTS{alertname="A", alertstate="pending"} stale @180"#,
            ];
            assert_eq!(run.writes(), [samples]);
        }
        assert_eq!(run.writes().is_empty(), minute > 8, "minute {minute}");
    }
    let expected = "0 Pending, 1 Inactive, 2 Pending, 3 Firing, 4 Updated, 5 Updated, 6 Updated, 8 Resolved, 24 Forgotten";
    assert_eq!(timeline.join(", "), expected);
}

#[tokio::test]
async fn a_batch_is_written_only_before_a_rule_that_reads_it() {
    let rules = "
name: g
query_offset: 1m
labels: {team: a, tier: a}
rules:
- {record: one, expr: m, labels: {tier: b}}
- {record: two, expr: h}
- {record: three, expr: 'one * 2'}
- {alert: A, expr: m < 0}";
    let mut run =
        Simulation::new(group(rules), 60, &["m 1 2 stale", "h {{count:2 sum:3 buckets:[2]}} stale"]);
    run.at(60).await;
    let first =
        [r#"one{team="a", tier="b"} 1 @0"#, r#"two{team="a", tier="a"} {{count:2 sum:3 buckets:[2]}} @0"#];
    assert_eq!(run.writes(), [&first[..], &[r#"three{team="a", tier="a"} 2 @0"#]]);
    run.at(180).await;
    assert!(run.writes().concat().iter().all(|line| line.ends_with("stale @120")));
    assert_eq!(run.writes().concat().len(), 3);
}

#[tokio::test]
async fn rules_of_one_name_share_their_series() {
    let rules = "{name: g, rules: [{record: r, expr: a}, {record: r, expr: b}]}";
    let mut run = Simulation::new(group(rules), 60, &["a 1 stale", "b 2 2 stale"]);
    for (time, sample) in [(0, "r 1 @0"), (60, "r 2 @60"), (120, "r stale @120")] {
        run.at(time).await;
        assert_eq!(run.writes(), [[sample]]);
    }
}

#[tokio::test]
async fn failures_change_no_alert_and_end_no_series() {
    let rules = r#"
name: g
rules:
- {alert: A, expr: m > 0, labels: {owner: '{{ query "owners" | first | label "name" }}'}}
- {record: r, expr: m > 0}"#;
    let mut run = Simulation::new(group(rules), 60, &["m 1 1 1 0 0", r#"owners{name="ann"} 1x9"#]);
    assert_eq!(run.at(0).await, [r#"Firing {alertname="A", owner="ann"}"#]);
    for (time, broken, errors) in [(60, "m", 2), (120, "owners", 1)] {
        *run.backend.broken.lock() = Some(broken);
        assert_eq!(run.at(time).await, NOTHING);
        assert_eq!(run.errors().iter().filter(|error| error.contains("no ingester")).count(), errors);
        assert!(!run.writes().concat().iter().any(|line| line.contains("stale")));
    }
    *run.backend.broken.lock() = Some("write");
    assert_eq!(run.at(180).await, [r#"Resolved {alertname="A", owner="ann"}"#]);
    assert_eq!(run.errors(), ["cannot store the results: no leader"; 2]);
    *run.backend.broken.lock() = None;
    run.at(240).await;
    assert_eq!(run.writes().concat().iter().filter(|line| line.ends_with("stale @240")).count(), 3);
    assert_eq!(run.errors(), NOTHING);
}

#[tokio::test]
async fn limits_and_duplicates_fail_a_rule() {
    let inputs = [r#"m{i="1"} 1x9"#, r#"m{i="2"} _ 1x9"#];
    for (keys, rule, error, firing) in [
        ("limit: 1", "alert: A", "exceeded limit of 1 with 2 alerts", false),
        ("limit: 1", "record: r", "exceeded limit of 1 with 2 series", false),
        ("labels: {i: x}", "alert: A", r#"after applying alert labels: {alertname="A", i="x"}"#, true),
        ("labels: {i: x}", "record: r", r#"after applying rule labels: r{i="x"}"#, false),
    ] {
        let mut run = Simulation::new(
            group(&format!("{{name: g, {keys}, rules: [{{{rule}, expr: m}}]}}")),
            60,
            &inputs,
        );
        run.at(0).await;
        assert_eq!(run.errors(), NOTHING);
        run.at(60).await;
        assert!(run.errors()[0].ends_with(error), "{:?}", run.errors());
        assert!(run.writes().is_empty());
        assert_eq!(run.alerts().iter().any(|alert| alert.state() == AlertState::Firing), firing, "{error}");
    }
}

#[tokio::test]
async fn a_rule_over_its_limit_keeps_its_alerts_and_adds_those_that_fit() {
    let inputs = [r#"m{i="1"} 0 1 1 1"#, r#"m{i="2"} 0 1 1 1"#, r#"m{i="3"} 1 1 1 0"#];
    let mut run = Simulation::new(group("{name: g, rules: [{alert: A, expr: m > 0}]}"), 60, &inputs);
    run.environment.max_alerts_per_rule = 2;
    run.at(0).await;
    assert_eq!(run.at(60).await, [r#"Firing {alertname="A", i="1"}"#]);
    assert_eq!(run.at(120).await, NOTHING);
    assert_eq!(run.errors(), ["1 alerts are missing: 3 alerts exceed the limit max_alerts_per_rule of 2"]);
    assert_eq!(run.at(180).await, [r#"Firing {alertname="A", i="2"}"#, r#"Resolved {alertname="A", i="3"}"#]);
    assert_eq!(run.errors(), NOTHING);
}

#[tokio::test]
async fn a_storm_hides_no_alert_of_another_cluster_or_namespace() {
    let storm: Vec<_> = (0..30).map(|i| format!(r#"m{{cluster="a", i="{i}"}} 1 1"#)).collect();
    let others = [r#"m{cluster="z"} 1 1"#, r#"m{cluster="a", namespace="z"} 0 1"#];
    let inputs = Vec::from_iter(storm.iter().map(String::as_str).chain(others));
    let mut run = Simulation::new(group("{name: g, rules: [{alert: A, expr: m > 0}]}"), 60, &inputs);
    run.environment.max_alerts_per_rule = 10;
    assert!(run.at(0).await.iter().any(|change| change.contains(r#"cluster="z""#)));
    assert_eq!(run.at(60).await, [r#"Firing {alertname="A", cluster="a", namespace="z"}"#]);
    assert_eq!(run.errors(), ["21 alerts are missing: 32 alerts exceed the limit max_alerts_per_rule of 10"]);
}

#[tokio::test]
async fn storms_that_begin_together_share_exactly_the_limit() {
    for namespaces in [3, 30] {
        let series = |i| format!(r#"m{{namespace="{}", pod="{i}"}} 1"#, i / 20);
        let inputs = Vec::from_iter((0..20 * namespaces).map(series));
        let inputs = Vec::from_iter(inputs.iter().map(String::as_str));
        let mut run = Simulation::new(group("{name: g, rules: [{alert: A, expr: m > 0}]}"), 60, &inputs);
        run.environment.max_alerts_per_rule = 4 * namespaces;
        let fired = run.at(0).await;
        for label in (0..namespaces).map(|name| format!(r#"namespace="{name}""#)) {
            assert_eq!(fired.iter().filter(|alert| alert.contains(&label)).count(), 4, "{label}");
        }
    }
}

#[tokio::test]
async fn storms_share_the_memory_for_alerts_and_every_rule_still_fires() {
    let storm = Vec::from_iter((0..1000).map(|i| format!(r#"m{{namespace="a", i="{i}"}} 1 1"#)));
    let inputs = Vec::from_iter(storm.iter().map(String::as_str).chain([r#"m{namespace="z"} 0 1"#]));
    let rules =
        "{name: g, rules: [{alert: A, expr: m > 0}, {alert: B, expr: m > 0}, {alert: C, expr: m > 0}]}";
    let mut run = Simulation::new(group(rules), 60, &inputs);
    let memory = sextant_alert::AlertMemory::with_capacity(6 << 20);
    let is_free = || memory.charge().alerts_max(1, 0) == 3 << 20;
    run.environment.max_alerts_per_rule = usize::MAX;
    run.environment.alert_memory = memory.clone();
    run.at(0).await;
    let counts = Vec::from_iter(run.evaluator.rules().map(|(_, state)| state.alerts().count()));
    assert!(matches!(counts[..], [300..400, 150..200, 100]), "{counts:?}");
    assert!(run.errors().iter().all(|error| error.ends_with("raise memory_limit")), "{:?}", run.errors());
    let later = run.at(60).await;
    assert_eq!(later.iter().filter(|change| change.contains(r#"namespace="z""#)).count(), 3, "{later:?}");
    assert!(later.iter().all(|change| change.starts_with("Firing")), "{later:?}");
    assert!(!is_free());
    drop(run);
    assert!(is_free());
}

#[tokio::test]
async fn large_alerts_fire_until_their_texts_reach_the_limit() {
    let inputs: Vec<_> = (0..70).map(|i| format!(r#"m{{i="{i}"}} 1 1"#)).collect();
    let mut rules = group("{name: g, rules: [{alert: A, expr: m}]}");
    rules.rules[0].annotations.insert("text".to_owned(), "x".repeat(1 << 20));
    let mut run = Simulation::new(rules, 60, &Vec::from_iter(inputs.iter().map(String::as_str)));
    for (time, changes) in [(0, 63), (60, 0)] {
        assert_eq!(run.at(time).await.len(), changes);
        assert!(run.errors()[0].starts_with("7 alerts are missing: 70 alerts exceed the limit of 64 MiB"));
    }
}

#[tokio::test]
async fn state_survives_edits_and_restarts() {
    let before =
        "{name: g, rules: [{alert: Kept, expr: m, for: 3m}, {alert: Gone, expr: m}, {record: r, expr: m}]}";
    let after = "{name: g, rules: [{record: s, expr: m}, {alert: Kept, expr: m > 0, for: 2m}]}";
    for restart in [false, true] {
        let mut run = Simulation::new(group(before), 60, &["m 1x9"]);
        run.at(0).await;
        if restart {
            let old = std::mem::replace(&mut run.evaluator, GroupEvaluator::new(group(after)));
            run.evaluator
                .restore(old.rules().flat_map(|(_, rule)| rule.alerts().map(|a| (rule.id(), a.clone()))));
        } else {
            run.evaluator.replace(group(after));
        }
        let changes = [
            r#"Firing {alertname="Kept"}"#,
            r#"Forgotten {alertname="Gone"}"#,
            r#"Resolved {alertname="Gone"}"#,
        ];
        assert_eq!(run.at(120).await, changes);
        let written = run.writes().concat();
        assert_eq!(
            written.iter().filter(|line| line.ends_with("stale @120")).count(),
            if restart { 3 } else { 4 }
        );

        let retired = run.evaluator.retire(&run.environment, 120_000).await;
        assert_eq!(
            Vec::from_iter(retired.changes.iter().map(|c| c.kind)),
            [ChangeKind::Resolved, ChangeKind::Forgotten]
        );
        assert_eq!(run.writes()[1].iter().filter(|line| line.ends_with("stale @120.001")).count(), 3);
    }
}

#[tokio::test]
async fn templates_see_the_sample_and_query_within_the_scope() {
    let rules = r#"
name: g
labels: {page: '{{ if gt $value 1.0 }}yes{{ end }}'}
rules:
- alert: A
  expr: sum by (job) (m)
  labels: {cluster: other}
  annotations:
    a: '{{ $labels.job }} {{ $value }} {{ $externalLabels.region }} {{ $externalLabels.cluster }} {{ $externalURL }}'
    b: '{{ range query "m" }}{{ printf "m{i=%q} * 2" .Labels.i | query | first | value }};{{ end }}'
    c: '{{ query "nothing" | first }}'
    d: '{{ range 200 }}{{ printf "vector(%d)" . | query | len }}{{ end }}'"#;
    let mut rules = group(rules);
    rules.restrict(Matcher::equal("cluster", "a")).unwrap();
    rules.label_cluster("a");
    let inputs = [r#"m{cluster="a", job="j", i="1"} 1"#, r#"m{cluster="b", job="j", i="2"} 5"#];
    let mut run = Simulation::new(group(&rules.to_yaml()), 60, &inputs);
    assert_eq!(run.at(0).await, [r#"Firing {alertname="A", cluster="a", job="j"}"#]);
    let annotations = &run.alerts()[0].annotations;
    assert_eq!([&annotations["a"], &annotations["b"]], ["j 1 eu a http://sextant", "2;"]);
    assert!(
        annotations["c"].starts_with("<error expanding template: ")
            && annotations["c"].contains("no elements")
    );
    assert!(annotations["d"].contains("more than 100 queries"), "{}", annotations["d"]);
}

#[tokio::test]
async fn a_scoped_group_writes_only_into_its_scope() {
    let rules =
        "{name: g, rules: [{record: r, expr: sum(m)}, {alert: A, expr: sum(r), labels: {cluster: us}}]}";
    let mut run = Simulation::new(group(rules), 60, &[r#"m{cluster="eu"} 2"#]);
    run.environment.tenant = ScopedTenant::from_qualified("a{eu/}").unwrap();
    assert_eq!(run.at(0).await, [r#"Firing {alertname="A", cluster="eu", exported_cluster="us"}"#]);
    let samples = [
        r#"r{cluster="eu"} 2 @0"#,
        r#"ALERTS_FOR_STATE{alertname="A", cluster="eu", exported_cluster="us"} 0 @0"#,
        r#"ALERTS{alertname="A", alertstate="firing", cluster="eu", exported_cluster="us"} 1 @0"#,
    ];
    assert_eq!(run.writes().concat(), samples);
}
