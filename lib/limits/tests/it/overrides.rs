//! What a tenant's override keeps of the default rules, and that a preview's text gives the policy that it shows.

use serde_json::json;
use sextant_limits::{Limits, RetentionRules, TenantLimits};
use sextant_model::{Matcher, TenantId};
use sextant_tables::{Signal, spans};

const DEFAULTS: &str = r#"defaults:
  retention: 30d
  log_retention: 30d
  table_retention: {spans: 30d}
  metric_relabel_configs: [{action: drop, source_labels: [__name__], regex: "it's\n"}, {target_label: a, replacement: }]
  log_rules: &masks
    - {action: drop, regex: debug}
    - {action: redact, name: tokens, regex: 'token=\w+', replacement: T}
    - {action: redact, regex: 'card', replacement: 'card!'}
  span_rules: *masks
  retention_series: &periods
    - {selector: '{namespace="test"}', period: 1d}
    - {selector: '{namespace="billing"}', period: 2y}
  log_retention_streams: *periods
  table_retention_rows: {spans: *periods, events: *periods}
"#;

fn load(rest: &str) -> Result<Limits, String> {
    Limits::from_yaml(&format!("{DEFAULTS}{rest}"), &TenantLimits::default()).map_err(|e| e.to_string())
}

fn with(keys: &str) -> Result<Limits, String> {
    load(&format!("overrides: {{anonymous: {{{keys}}}}}"))
}

#[test]
fn a_default_mask_applies_once_unless_it_is_disabled_by_name() {
    for (list, disabled, expected) in [
        (None, "", "T card!"),
        (Some(""), "", "T card!"),
        (Some("[]"), "", "T card!"),
        (Some("[{action: drop, regex: healthz}]"), "", "T card!"),
        (Some("[{action: redact, regex: '1'}]"), "", "T card!"),
        (Some("[{action: redact, name: tokens, regex: other}]"), "", "T card!"),
        (Some("[{action: redact, name: mine, regex: card, replacement: card!}]"), "", "T card!"),
        (Some("*masks "), "", "T card!"),
        (None, "tokens", "token=1a card!"),
        (Some("[]"), "tokens", "token=1a card!"),
    ] {
        let lists = list.map(|list| format!("log_rules: {list}, span_rules: {list},")).unwrap_or_default();
        let limits = with(&format!("{lists} disabled_masks: [{disabled}]")).unwrap();
        let naming = limits.naming(&TenantId::anonymous());
        for rules in [&naming.log_rules, &naming.span_rules] {
            let mut text = "token=1a card".to_owned();
            for rule in rules {
                rule.text.redact(&mut text);
            }
            assert_eq!(text, expected, "{list:?} {disabled}");
        }
    }
    assert!(with("disabled_masks: [token]").unwrap_err().contains(r#"names are ["tokens""#));
    assert!(load("  disabled_masks: [tokens]").unwrap_err().contains("overrides"));
}

#[test]
fn a_list_keeps_the_default_rules_that_keep_data_longer() {
    let tenant = TenantId::anonymous();
    let periods = |keys: &str, signal| {
        let limits = with(keys).unwrap();
        let rules = limits.of(&tenant).retention_rules(limits.naming(&tenant), signal);
        Vec::from_iter(rules.iter().map(|(_, period)| period.to_string())).join(" ")
    };
    let spans = Signal::Table(spans::table());
    // The rule for error budgets, of 31 days, follows a list of series that is not empty.
    for (list, of_series, of_others) in [
        ("[{selector: '{namespace=`dev`}', period: 2d}]", "2d 2y 4w3d", "2d 2y"),
        ("[{selector: '{namespace=`billing`}', period: 2d}]", "2d 4w3d", "2d"),
        ("[]", "", ""),
    ] {
        let keys = format!(
            "retention_series: {list}, retention_stream: {list}, table_retention_rows: {{spans: {list}}}"
        );
        assert_eq!(
            [Signal::Metrics, Signal::Logs, spans].map(|signal| periods(&keys, signal)),
            [of_series, of_others, of_others]
        );
    }
    assert_eq!(periods("table_retention_rows: {events: []}", spans), "2y");
    let longer = "rollup_1h_retention: 5y, retention_series: [{selector: up, period: 2d}]";
    assert_eq!(periods(longer, Signal::Metrics), "2d", "2y would now delete");
}

#[test]
fn a_long_list_inherits_a_default_rule_and_other_rows_keep_their_period() {
    let own = (1..=9).map(|n| format!("{{selector: '{{a{n}=~`x.*`, b{n}=~`y.*`}}', period: 7d}}"));
    let file = format!(
        "defaults: {{retention: 30d, retention_series: [{{selector: '{{slo=~`a.*`, team=~`a.*`}}', period: 2y}}]}}\n\
         overrides: {{anonymous: {{retention_series: [{}]}}}}",
        Vec::from_iter(own).join(", ")
    );
    let (limits, tenant) =
        (Limits::from_yaml(&file, &TenantLimits::default()).unwrap(), TenantId::anonymous());
    let value = |name: &str| if ["slo", "team"].contains(&name) { "a" } else { "" };
    let periods = limits.naming(&tenant).retention_series.resolved().unwrap();
    assert_eq!(periods.period_ms(|m| m.matches(value(&m.name))), Some(2 * 365 * 86_400_000));
    assert_eq!(periods.period_ms(Matcher::matches_empty), Some(30 * 86_400_000));
    assert!(limits.report().unresolved.is_empty());
}

#[test]
fn following_a_preview_adds_its_rule_and_loses_none() {
    let (before, tenant) = (load("").unwrap(), TenantId::anonymous());
    let added = "defaults: {log_rules: [{action: drop, regex: healthz}], metric_relabel_configs: [{action: labeldrop, regex: id}]}";
    let added = Limits::from_yaml(added, &TenantLimits::default()).unwrap();
    let mut previews = vec![(2, before.preview_ingest_rules(&tenant, added.default_naming()))];
    for (signal, selector) in [
        (Signal::Metrics, r#"up{"a.b"=~`\d'é"`}"#),
        (Signal::Logs, r#"{a="\n"}"#),
        (Signal::Table(spans::table()), r#"{"attributes.http.route"="/"}"#),
    ] {
        let selector = RetentionRules::parse_selector(signal, selector).unwrap();
        previews.push((1, before.preview_retention_rule(&tenant, signal, &selector, "6m".parse().unwrap())));
    }
    for (count, preview) in previews {
        let preview = preview.unwrap();
        let shown = json!(preview);
        let after = load(shown["config"].as_str().unwrap()).unwrap();
        assert_eq!(**after.naming(&tenant), *preview.naming());
        assert!(
            preview
                .naming()
                .metric_relabel_configs
                .starts_with(&before.default_naming().metric_relabel_configs)
        );
        let from = |origin| {
            shown["rules"].as_array().unwrap().iter().filter(|rule| rule["origin"] == origin).count()
        };
        assert_eq!(["new", "defaults", "tenant"].map(from), [count, 16, 0], "{shown}");
    }
}

#[test]
fn a_relabel_rule_reads_its_sources_and_what_it_compares_or_maps() {
    for (rule, expected) in [
        ("{action: drop, source_labels: [pod], regex: a}", true),
        ("{action: keepequal, source_labels: [a], target_label: pod}", true),
        ("{action: labelmap, regex: 'p(.*)'}", true),
        ("{source_labels: [a], target_label: pod}", false),
        ("{action: labeldrop, regex: pod}", false),
    ] {
        let text = format!("defaults: {{metric_relabel_configs: [{rule}]}}");
        let limits = Limits::from_yaml(&text, &TenantLimits::default()).unwrap();
        assert_eq!(limits.default_naming().metric_relabel_configs[0].reads("pod"), expected, "{rule}");
    }
}
