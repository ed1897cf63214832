//! What `ruler.tuning` and the label `team` make of the built-in alerts.

use std::{collections::BTreeSet, fs, sync::Arc};

use sextant_rule_pack::{REQUEST_GROUPS, Tuning, add_team, files, has_threshold, parse, replacement_warning};
use sextant_rules::{Rule, RuleGroup, RuleKind};
use sextant_sources::Table;
use sextant_testkit::repository;

use crate::{captures, requests::*, senders::*, world::World};

fn groups() -> Vec<RuleGroup> {
    let files = files(&Table::default(), &[format!("{}_count", OPENTELEMETRY.duration)].into());
    files.iter().flat_map(|(name, text)| parse(name, text).unwrap()).collect()
}

fn tuned(tuning: &Tuning, mut groups: Vec<RuleGroup>) -> Vec<RuleGroup> {
    for group in &mut groups {
        group.rules.iter_mut().for_each(add_team);
        group.rules = group.rules.iter().flat_map(|rule| tuning.apply(group, rule)).collect();
        group.rules.extend(tuning.muted_workloads().filter(|_| group.name == "teams"));
    }
    groups
}

#[tokio::test]
async fn an_entry_changes_only_the_alerts_that_it_matches() {
    let tuning = Tuning::parse(
        r#"
        - {match: 'ServiceErrors{namespace="payments"}', threshold: 0.01, for: 2m}
        - {match: '{team="lab", workload!~"vital.*"}', severity: warning}
        - {match: 'ServiceErrors{namespace=~"payments|lab"}', threshold: 0.9}
        - {match: '{alertname=~"ServiceOutage|ServiceFailing", namespace="slow"}', for: 2m}
        - {match: 'WorkloadCrashLooping{namespace="lowered"}', severity: warning}
        - {match: '{namespace="staging", severity="critical"}', severity: warning}
        - {match: '{namespace="payments", service!="flaky"}', enabled: false}
        "#,
    );
    let tuning = tuning
        .unwrap()
        .without(r#"{namespace="sandbox"}, WorkloadCrashLooping{namespace="looping", workload!="a,b"}"#)
        .unwrap();
    let (world, down) = (Arc::<World>::default(), during(ONSET..END + 60, DOWN));
    let some = during(ONSET - 300..END + 60, Second { successes: 9.8, failures: 0.2, ..HEALTHY });
    for namespace in ["payments", "shop"] {
        play(&world, &pod(namespace, "flaky", END, &some), &[SPANS]);
    }
    for (namespace, app) in [
        ("shop", "api"),
        ("sandbox", "api"),
        ("lab", "api"),
        ("lab", "vital"),
        ("looping", "api"),
        ("hidden", "api"),
        ("lowered", "api"),
        ("staging", "api"),
    ] {
        play(&world, &pod(namespace, app, END, &down), &[SPANS]);
    }
    for namespace in ["slow", "sparse"] {
        play(&world, &Pod { scrapes: (50, 60), ..pod(namespace, "api", END, &down) }, &[OPENTELEMETRY]);
    }
    let minutes = || (0..END).step_by(60);
    for (namespace, team) in [("shop", "storefront"), ("lab", "lab")] {
        let series = format!("kube_namespace_team{{cluster='eu', namespace='{namespace}', team='{team}'}}");
        world.add(&series, minutes().map(|second| (second, Some(1.0))));
    }
    for namespace in ["looping", "hidden", "lowered", "staging"] {
        let pod = format!("cluster='eu', namespace='{namespace}', pod='{namespace}.api.a'");
        world.add(
            &format!("kube_pod_status_phase{{{pod}, phase='Running'}}"),
            minutes().map(|second| (second, Some(1.0))),
        );
        let restarts = minutes().map(|second| (second, Some(second as f64 / 60.0)));
        world.add(&format!("kube_pod_container_status_restarts_total{{{pod}}}"), restarts);
    }
    let mut groups = groups();
    groups.retain(|group| {
        REQUEST_GROUPS.contains(&&*group.name) || ["teams", "crash-loops"].contains(&&*group.name)
    });
    world.run_groups(tuned(&tuning, groups), 240..END).await;

    let query = r#"ts_of_first_over_time(ALERTS{alertstate="firing"}[1d])"#;
    let fired =
        world.values(query, END, &["namespace", "workload", "alertname", "severity", "team", "tuning_0"]);
    let expected = [
        "hidden/api-server/WorkloadCrashLooping/critical",
        "lab/api-server/ServiceOutage/warning/lab",
        "lab/vital-server/ServiceOutage/critical/lab",
        "looping/api-server/ServiceOutage/critical",
        "lowered/api-server/ServiceOutage/critical",
        "lowered/api-server/WorkloadCrashLooping/warning",
        "payments/flaky-server/ServiceErrors/critical",
        "shop/api-server/ServiceOutage/critical/storefront",
        "slow/api-server/ServiceOutage/critical",
        "sparse/api-server/ServiceOutage/critical",
        "staging/api-server/WorkloadCrashLooping/warning",
    ];
    assert_eq!(Vec::from_iter(fired.keys()), expected);
    assert_eq!(fired[expected[8]] - fired[expected[9]], 120.0);
    let muted = world.values("sextant:workload_muted:info", END - 1, NAMES);
    assert_eq!(Vec::from_iter(muted.keys()), ["sandbox/api-server"]);
}

#[test]
fn every_rule_stays_valid_with_the_most_entries_that_are_allowed() {
    for (entries, matchers) in [(48, 1), (1, 48)] {
        let matchers =
            Vec::from_iter((0..matchers).map(|number| format!(r#""a.{number}"=~"x\\.|\"""#))).join(", ");
        let entry = format!("- {{match: '{{{matchers}}}', enabled: false}}\n");
        let groups = tuned(&Tuning::parse(&entry.repeat(entries)).unwrap(), groups());
        for rule in groups.iter().flat_map(|group| &group.rules) {
            let error = sextant_promql::parse_expr(&rule.expr).err().map(|error| error.to_string());
            assert_eq!(error, None, "{}", rule.name);
        }
        assert!(Tuning::parse(&entry.repeat(entries + 1)).unwrap_err().contains("the limit is 48"));
    }
}

#[test]
fn a_mistake_is_named() {
    for (text, cause) in [
        ("[{match: ServiceErrors}]", "entry 1: it needs either"),
        ("[{match: ServiceErrors, enabled: false, for: 1m}]", "entry 1: it needs either"),
        ("[{match: NodeNotReady, threshold: 1}]", "NodeNotReady has no threshold"),
        ("[{match: ServiceErrors, threshold: -1}]", "from 0 on"),
        ("[{match: ServiceErrors, treshold: 1}]", "treshold"),
        ("[{match: ServiceErrors, for: soon}]", "soon"),
        ("[{match: ServiceErrors, severity: '{{ . }}'}]", "one word"),
        ("[{match: 'ServiceErrors{namespace=}', for: 1m}]", "invalid selector"),
        ("[{match: '{}', enabled: false}]", "needs a name or a label"),
    ] {
        let error = Tuning::parse(text).unwrap_err();
        assert!(error.contains(cause), "{text}: {error}");
    }
    let tuning = Tuning::parse("").unwrap().without("Typo,kafka, sextant:requests:rate5m").unwrap();
    assert_eq!(Vec::from_iter(tuning.unused()), ["Typo"]);
}

#[test]
fn only_a_rule_with_a_built_in_name_gets_a_warning() {
    let named = |name: &str| replacement_warning(&Rule { name: name.to_owned(), ..Rule::default() });
    assert!(
        named("ServiceErrors").unwrap().contains("ruler.tuning")
            && named("sextant:requests:rate5m").is_some()
    );
    assert_eq!(named("ShopErrors"), None);
}

#[test]
fn the_manual_lists_every_threshold_with_its_default() {
    let page = fs::read_to_string(repository().join("docs/alert/tuning.md")).unwrap();
    let rules = groups().into_iter().flat_map(|group| group.rules);
    let ours = rules.filter(|rule| rule.kind == RuleKind::Alerting && has_threshold(rule));
    let ours = BTreeSet::from_iter(
        ours.map(|rule| format!("{} {}", rule.name, captures("([0-9.e]+) # threshold", &rule.expr)[0])),
    );
    let rows = captures(r"(?m)^\| (`[A-Z].*?` \| [0-9.e]+) \|", &page);
    let listed = rows.iter().flat_map(|row| {
        let default = row.rsplit(' ').next().unwrap();
        captures(r"`(\w+)`", row).into_iter().map(move |name| format!("{name} {default}"))
    });
    assert_eq!(BTreeSet::from_iter(listed), ours);
}
