//! The order of retention rules, their mistakes, and the default rule.

use sextant_limits::{LimitDuration, Limits, Retention, RetentionRules, TenantLimits};
use sextant_model::{Labels, Matcher, TenantId};
use sextant_tables::Signal;

#[test]
fn every_row_gets_the_period_of_its_first_rule() {
    let tests = ["x='a'", "x='b'", "x!='a'", "x=''", "x=~'a|b'", "x!~'a|b'", "y='a'", "y!='a'", "y=~'a|b'"];
    let pairs = tests.iter().flat_map(|a| tests.map(|b| format!("{{{a},{b}}}")));
    let all =
        Vec::from_iter(pairs.map(|text| RetentionRules::parse_selector(Signal::Metrics, &text).unwrap()));
    let values = ["", "a", "b", "c"];
    for n in 0..all.len().pow(2) {
        let list = [n, n / all.len(), n / 7].map(|n| &all[n % all.len()][..]);
        let rules =
            Retention::new(Signal::Metrics, list.into_iter().zip((1..).map(LimitDuration::from_secs)), None);
        for (x, y) in values.into_iter().flat_map(|x| values.map(|y| (x, y))) {
            let matches = |m: &Matcher| m.matches(if m.name == "x" { x } else { y });
            let first = list.into_iter().position(|selector| selector.iter().all(matches));
            assert_eq!(
                rules.period_ms(matches),
                first.map(|index| 1000 * (index as i64 + 1)),
                "{list:?} {x} {y}"
            );
        }
    }
}

#[test]
fn many_places_are_accepted_and_mistakes_are_named() {
    let load = |key: &str, rules: String| {
        Limits::from_yaml(&format!("defaults:\n  {key}: [{rules}]"), &TenantLimits::default())
    };
    let rule = |selector: &str| format!("{{selector: '{selector}', period: 1d}},");
    let places = (0..200).map(|n| rule(&format!("{{cluster=`{}`, namespace=`{n}`}}", n % 20)));
    load("retention_series", places.collect()).unwrap();
    load("retention_series", (0..11).map(|n| rule(&format!("{{a{n}=`1`, b{n}=`1`}}"))).collect()).unwrap();
    for (key, rules, reason) in [
        ("retention_series", rule("{}"), "at least one matcher"),
        ("retention_series", "{selector: up}".to_owned(), "period"),
        ("table_retention_rows:\n    span", rule("{name=`a`}"), "unknown table"),
        ("table_retention_rows:\n    spans", rule("{nmae=`a`}"), "nmae"),
        ("table_retention_rows:\n    audit_trail", rule("{user=`a`}"), "all tenants share it"),
    ] {
        let error = load(key, rules).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn the_events_of_budgets_outlast_a_short_retention_unless_a_rule_says_otherwise() {
    let dev = "retention: 7d, retention_series: [{selector: '{namespace=`dev`}', period: 2d}]";
    let cases = [
        ("retention: 7d", "shop", [31, 7]),
        ("retention: 90d", "shop", [90, 90]),
        ("retention: 7d, rollup_1h_retention: 90d", "shop", [90, 90]),
        ("retention: 12h", "shop", [0, 0]),
        ("retention: 7d, retention_series: []", "shop", [7, 7]),
        (dev, "shop", [31, 7]),
        (dev, "dev", [2, 2]),
    ];
    for (keys, namespace, expected) in cases {
        for file in [
            format!("defaults: {{{keys}}}"),
            format!("{{defaults: {{retention: 3d}}, overrides: {{a: {{{keys}}}}}}}"),
        ] {
            let (file, tenant) =
                (Limits::from_yaml(&file, &TenantLimits::default()).unwrap(), TenantId::new("a").unwrap());
            let periods = file.of(&tenant).resolved_retention(file.naming(&tenant), Signal::Metrics);
            let days = |metric: &str| {
                let labels = Labels::from_pairs([("__name__", metric), ("namespace", namespace)]).unwrap();
                periods.period_ms(|m| m.matches(labels.get(&m.name).unwrap_or(""))).unwrap() / 86_400_000
            };
            assert_eq!(["sextant:slo_bad:increase1h", "up"].map(days), expected, "{keys}");
        }
    }
}
