//! Resolved retention rules against a direct reading.

use sextant_limits::{LimitDuration, Limits, ResolvedMatcher, Retention, RetentionRules, TenantLimits};
use sextant_model::{Labels, Matcher, TenantId};
use sextant_tables::{Signal, spans};

const DAY_MS: i64 = 86_400_000;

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
        let given = list.map(|(selector, s)| (selector, LimitDuration::from_secs(s as u64)));
        let rules = Retention::new(Signal::Metrics, given, Some(DEFAULT_MS));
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
                    }
                    longest = longest.max(1000 * s);
                }
                longest.max(DEFAULT_MS)
            };
            let expected = read(&[0, 1, 2, 3]).max(read(&[0, 1, 3, 2]));
            let matches = |m: &Matcher| {
                m.matches(NAMES.iter().position(|name| *name == m.name).map_or("", |at| values[at]))
            };
            assert_eq!(rules.period_ms(matches), Some(expected), "{list:?} {values:?}");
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
    for signal in [Signal::Metrics, Signal::Logs] {
        let periods = limits.defaults().resolved_retention(limits.default_naming(), signal);
        assert!(periods.shorter().iter().all(|(_, rules)| rules.matchers().len() < 40));
        for n in 0..200 {
            let namespace = format!("n{n}");
            let matches =
                |m: &Matcher| m.matches(if m.name == "k8s_namespace_name" { &namespace } else { "" });
            assert_eq!(periods.period_ms(matches), Some((1 + n % 5) * DAY_MS));
        }
    }
}

#[test]
fn a_long_list_gives_every_series_its_own_period() {
    let rule = |selector: &str, days: usize| format!("{{selector: '{{{selector}}}', period: {days}d}},");
    let places =
        (0..30).map(|n| rule(&format!("cluster=`c{}`, namespace=`t{n}`", n % 3), [1, 3, 30, 90][n % 4]));
    let others = [rule("pod=~`test-.*`", 1), rule("container=`proxy`", 2), rule("__name__=~`slo:.*`", 365)];
    let limits = load(&format!(
        "defaults: {{retention: 7d, retention_series: [{}]}}",
        String::from_iter(places.chain(others))
    ));
    let periods = limits.default_naming().retention_series.resolved().unwrap();
    for (pairs, days) in [
        (&[("namespace", "z")][..], 7),
        (&[("k8s_namespace_name", "z")], 7),
        (&[("cluster", "z")], 7),
        (&[("a", "z")], 7),
        (
            &[
                ("k8s_cluster_name", "c1"),
                ("server_namespace", "t28"),
                ("k8s_pod_name", "p"),
                ("container", "c"),
            ],
            1,
        ),
        (&[("client_cluster", "z"), ("server_namespace", "z"), ("k8s_container_name", "proxy")], 2),
    ] {
        let labels = Labels::from_pairs(pairs.iter().copied()).unwrap();
        let found = periods.period_ms(|m| m.matches(labels.get(&m.name).unwrap_or("")));
        assert_eq!(found, Some(days * DAY_MS), "{labels}");
    }
}

#[test]
fn spans_are_deleted_by_any_spelling_that_can_be_resolved() {
    for (selector, expected) in [
        ("'span.http.route'='/'", "[[attributes.http.route=/]]"),
        ("'a.b'='c'", "[[attributes.a.b=c], [attributes.a.b=, resource.a.b=c]]"),
        ("'span:status'!='ERROR'", "[[status!~error]]"),
        ("kind='SPAN_KIND_SERVER'", "[[kind=~server]]"),
        ("status!='failed'", "one of unset, ok, error"),
        ("'event.x'!='y'", "cannot be resolved"),
        ("duration!='1s'", "cannot be resolved"),
        ("tier!='gold'", "not a column"),
    ] {
        let selector = RetentionRules::parse_selector(Signal::Metrics, &format!("{{{selector}}}")).unwrap();
        let found = format!("{:?}", ResolvedMatcher::deleted_by(Signal::Table(spans::table()), &selector));
        assert!(found.replace('"', "").contains(expected), "{found}");
    }
}

#[test]
fn tenants_inherit_relabeling_and_an_unresolved_rule_is_reported_once() {
    let limits = load(
        "defaults:
  drop_labels: [email]
  log_rules: [{action: drop, selector: '{levle!=`error`}'}]
overrides:
  a: {drop_labels: [uid]}
  b: {drop_labels: [uid], disabled_masks: [drop_labels]}",
    );
    let [a, b] = ["a", "b"].map(|name| TenantId::new(name).unwrap());
    assert_eq!([&a, &b].map(|tenant| limits.naming(tenant).drop_labels.join(" ")), ["email uid", "uid"]);
    assert_eq!(limits.inherited_relabeling(), [(a, "drop_labels")]);
    assert_eq!(limits.report().unresolved.len(), 1);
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
        assert_eq!(Retention::expired_by(Signal::Metrics, &matchers).holds_for(&labels), expires, "{labels}");
        assert_eq!(selects(ResolvedMatcher::deleted_by(Signal::Metrics, &matchers).unwrap()), is_deleted);
    }
}
