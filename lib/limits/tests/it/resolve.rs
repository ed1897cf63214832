//! Resolved retention rules against a direct reading, and what depends on the level.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use sextant_limits::{LimitDuration, Limits, LimitsHandle, RetentionRules, RuleLevel, TenantLimits};
use sextant_model::{Labels, Matcher, TenantId};
use sextant_tables::{Signal, spans};

fn load(text: &str) -> Limits {
    Limits::from_yaml(text, &TenantLimits::default()).unwrap()
}

#[test]
fn a_series_gets_the_longest_period_of_its_readings() {
    const NAMES: [&str; 5] = ["namespace", "k8s_namespace_name", "client_namespace", "server_namespace", "x"];
    const DEFAULT_MS: i64 = 2500;
    let selectors = [
        "namespace='a'",
        "namespace='b'",
        "namespace!='a'",
        "namespace=''",
        "namespace=~'.+',x='a'",
        "x!='b'",
        "namespce='a',x='b'",
    ]
    .map(|text| RetentionRules::parse_selector(Signal::Metrics, &format!("{{{text}}}")).unwrap());
    for n in 0..selectors.len().pow(3) {
        let list =
            [0, 1, 2].map(|at| (&selectors[n / 7_usize.pow(at) % 7][..], 1 + (n as i64 >> (2 * at + 1)) % 4));
        let is_resolved = n % 2 == 0;
        let given = list.map(|(selector, s)| (selector, LimitDuration::from_secs(s as u64)));
        let rules = RetentionRules::resolved(Signal::Metrics, given, Some(DEFAULT_MS), is_resolved);
        for row in (n % 5..3_usize.pow(5)).step_by(5) {
            let values = [0, 1, 2, 3, 4].map(|at| ["", "a", "b"][row / 3_usize.pow(at) % 3]);
            let read = |order: &[usize]| {
                let namespace =
                    order.iter().map(|at| values[*at]).find(|value| !value.is_empty()).unwrap_or("");
                let mut longest = 0;
                for (selector, s) in list {
                    let mut known = selector.iter().filter(|m| m.name != "namespce");
                    if !known.all(|m| m.matches(if m.name == "x" { values[4] } else { namespace })) {
                        continue;
                    } else if selector[0].name != "namespce" {
                        return longest.max(1000 * s);
                    } else if order.len() > 1 {
                        longest = longest.max(1000 * s);
                    }
                }
                longest.max(DEFAULT_MS)
            };
            let expected =
                read(&[0, 1, 2, 3]).max(read(&[0, 1, 3, 2])).max(if is_resolved { 0 } else { read(&[0]) });
            let matches = |m: &Matcher| {
                m.matches(NAMES.iter().position(|name| *name == m.name).map_or("", |at| values[at]))
            };
            let found = rules.periods(Some(DEFAULT_MS));
            let found =
                found.flat_map(|(all, ms)| all.iter().filter(|one| one.iter().all(matches)).map(move |_| ms));
            assert_eq!(Vec::from_iter(found), [Some(expected)], "{list:?} {values:?} {is_resolved}");
        }
    }
}

#[test]
fn a_rule_for_each_of_many_namespaces_is_resolved_whole() {
    let rules = String::from_iter(
        (0..200).map(|n| format!("{{selector: '{{namespace=`n{n}`}}', period: {}d}},", 1 + n % 5)),
    );
    let limits = load(&format!(
        "defaults: {{retention: 3d, retention_series: [{rules}], log_retention_streams: [{rules}]}}"
    ));
    assert!(limits.report().unresolved.is_empty());
    assert_eq!(limits.at(RuleLevel::CURRENT).report(), Default::default());
}

#[test]
fn a_long_list_still_expires_the_usual_series() {
    let rule = |selector: &str, days: usize| format!("{{selector: '{{{selector}}}', period: {days}d}},");
    let places =
        (0..30).map(|n| rule(&format!("cluster=`c{}`, namespace=`t{n}`", n % 3), [1, 3, 30, 90][n % 4]));
    let others = [rule("pod=~`test-.*`", 1), rule("container=`proxy`", 2), rule("__name__=~`slo:.*`", 365)];
    let limits = load(&format!(
        "defaults: {{retention: 7d, retention_series: [{}]}}",
        String::from_iter(places.chain(others))
    ));
    for label in ["namespace", "k8s_namespace_name", "cluster", "a"] {
        let matches = |m: &Matcher| m.matches(if m.name == label { "z" } else { "" });
        let mut periods = limits.default_naming().retention_series.periods(Some(7));
        let found = periods.find(|(all, _)| all.iter().any(|one| one.iter().all(matches)));
        assert_eq!(found.unwrap().1, Some(7), "{label}");
    }
}

#[test]
fn spans_are_deleted_by_any_spelling_that_can_be_resolved() {
    for (selector, expected) in [
        ("'span.http.route'='/'", "[[attributes.http.route=/]]"),
        ("'a.b'='c'", "[[attributes.a.b=, resource.a.b=c], [attributes.a.b=c]]"),
        ("'span:status'!='ERROR'", "[[status!~error]]"),
        ("kind='SPAN_KIND_SERVER'", "[[kind=~server]]"),
        ("status!='failed'", "one of unset, ok, error"),
        ("'event.x'!='y'", "cannot be resolved"),
        ("duration!='1s'", "cannot be resolved"),
        ("tier!='gold'", "not a column"),
    ] {
        let selector = RetentionRules::parse_selector(Signal::Metrics, &format!("{{{selector}}}")).unwrap();
        let found =
            format!("{:?}", RetentionRules::deleted_by(Signal::Table(spans::table()), &selector, true));
        assert!(found.replace('"', "").contains(expected), "{found}");
    }
}

#[test]
fn a_raise_applies_at_once_and_can_be_undone() {
    static IS_RAISED: AtomicBool = AtomicBool::new(false);
    let handle = LimitsHandle::new(load(
        "defaults:
  drop_labels: [email]
  retention: 7d
  retention_series: [{selector: '{namespace=`prod`}', period: 1y}, {selector: '{namespace=`dev`}', period: 1d}]
  log_rules: [{action: drop, selector: '{levle!=`error`}'}]
overrides:
  a: {drop_labels: [uid]}
  b: {drop_labels: [uid], disabled_masks: [drop_labels]}",
    ));
    handle.follow(|| if IS_RAISED.load(Relaxed) { RuleLevel::CURRENT } else { RuleLevel::default() });
    for (is_raised, of_a, waiting) in [(false, "uid", 1), (true, "email uid", 0), (false, "uid", 1)] {
        IS_RAISED.store(is_raised, Relaxed);
        let labels =
            ["a", "b"].map(|name| handle.naming(&TenantId::new(name).unwrap()).drop_labels.join(" "));
        assert_eq!(labels, [of_a, "uid"]);
        let report = handle.current().report();
        assert_eq!((report.unresolved.len(), report.waiting.len()), (1, waiting), "{report:?}");
    }
}

#[test]
fn rules_on_labels_that_a_raise_changes_are_listed_as_waiting() {
    let limits = load(
        "defaults:
  log_retention: 7d
  log_retention_streams: [{selector: '{service_name=`fluent-bit`}', period: 1y}]
  log_rules: [{action: redact, selector: '{host=`a`}', field: pin}, {action: drop, selector: '{service_name=`a`}'}]
  span_rules: [{action: drop, selector: '{service_name=`a`}'}]",
    );
    let waiting = limits.report().waiting;
    assert!(waiting.len() == 3 && waiting.iter().all(|one| one.contains("from its pod")), "{waiting:?}");
    assert_eq!(limits.at(RuleLevel::CURRENT).report(), Default::default());
}

#[test]
fn an_instance_can_keep_a_series_but_not_expire_it() {
    for (selector, instance, namespace, expires, is_deleted) in [
        ("{namespace!='prod'}", "prod.cart-0.app", "", false, true),
        ("{namespace!~'prod|shop'}", "shop.cart-0.app", "", false, true),
        ("{namespace!='prod'}", "dev.cart-0.app", "", true, true),
        ("{namespace!='prod'}", "prod.cart-0.app", "dev", true, true),
        ("{namespace='dev'}", "dev.db-0.internal", "", false, false),
    ] {
        let matchers =
            RetentionRules::parse_selector(Signal::Metrics, &selector.replace('}', ",a='b'}")).unwrap();
        let labels =
            Labels::from_pairs([("a", "b"), ("instance", instance), ("namespace", namespace)]).unwrap();
        let selects = |all: Vec<Vec<Matcher>>| {
            all.iter().any(|one| one.iter().all(|m| m.matches(labels.get(&m.name).unwrap_or(""))))
        };
        assert_eq!(
            selects(RetentionRules::expired_by(Signal::Metrics, &matchers, true)),
            expires,
            "{labels}"
        );
        assert_eq!(
            selects(RetentionRules::deleted_by(Signal::Metrics, &matchers, true).unwrap()),
            is_deleted
        );
    }
}
