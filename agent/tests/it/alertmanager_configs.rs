//! The conversion of AlertmanagerConfig objects, without a cluster.

use serde_json::{Value, json};
use sextant_agent::{all_keys, convert_alertmanager_config, fuzz_alertmanager_config};
use sextant_config::{Config, yaml};
use sextant_kubernetes::{Usage, Verdict};

fn convert(spec: &str, manager: &Value, cluster_wide: &str) -> (Value, Verdict) {
    let flags = [
        ("agent.alertmanager_configs.enabled", "true"),
        ("agent.alertmanager_configs.cluster_wide_namespaces", cluster_wide),
    ]
    .map(|(key, value)| (key.replace('_', "-"), value.to_owned()));
    let settings = Config::load(all_keys().leak(), None, &flags, |_| None).unwrap();
    let (metadata, spec) =
        (json!({"namespace": "shop", "name": "a"}), yaml::from_str::<Value>(spec).unwrap());
    fuzz_alertmanager_config(spec.to_string().as_bytes());
    let others = [
        json!({"kind": "Secret", "metadata": metadata, "stringData": {"k": "hunter2\n"}}),
        json!({"kind": "ConfigMap", "metadata": metadata, "data": {"k": "public"}}),
        json!({"kind": "Alertmanager", "metadata": metadata, "spec": manager}),
    ];
    let (text, verdict) =
        convert_alertmanager_config(&settings, &json!({"metadata": metadata, "spec": spec}), &others);
    (text.map_or(Value::Null, |text| serde_json::from_str(&text).unwrap()), verdict)
}

#[test]
fn each_kind_of_field_is_converted() {
    let spec = r#"
        route: {receiver: r, groupBy: [], routes: [{groupwait: 1s, activeTimeIntervals: [t]}]}
        timeIntervals: [{name: t, timeIntervals: [{daysOfMonth: [{start: 1, end: -1}]}]}]
        inhibitRules: [{sourceMatch: [{name: a.b, value: '"\d', regex: true}]}]
        receivers:
        - name: r
          emailConfigs: [{html: "", hello: "", headers: [{key: replyTo, value: x}], threading: {threadByDate: Daily}}]
          webhookConfigs:
          - url: plain
            urlSecret: {name: a, key: k}
            httpConfig:
              bearerTokenSecret: {name: "", key: ""}
              proxyConnectHeader: {X/Key: [{name: a, key: k}]}
              tlsConfig: {ca: {configMap: {name: a, key: k}}, cert: {}}"#;
    let expected = r#"
        route: {receiver: shop/a/r, routes: [{group_wait: 1s, active_time_intervals: [shop/a/t]}]}
        time_intervals: [{name: shop/a/t, time_intervals: [{days_of_month: ["1:-1"]}]}]
        inhibit_rules: [{source_matchers: ['"a.b"=~"\"\\d"']}]
        receivers:
        - name: shop/a/r
          email_configs: [{html: "", headers: {replyTo: x}, threading: {enabled: true, thread_by_date: daily}}]
          webhook_configs:
          - {url: hunter2, http_config: {proxy_connect_header: {X/Key: [hunter2]}, tls_config: {ca: public}}}"#;
    assert_eq!(convert(spec, &Value::Null, ""), (yaml::from_str(expected).unwrap(), Verdict::default()));
}

#[test]
fn a_problem_names_its_field() {
    for (spec, status, reason) in [
        ("receivers: [{faxConfigs: [{}]}]", Usage::PartlyUsed, "spec.receivers[0].faxConfigs: unknown"),
        ("route: {routes: [{match: {a: b}}]}", Usage::Rejected, "spec.route.routes[0].match: "),
        ("route: {routes: [{matchers: [a=b]}]}", Usage::Rejected, "matchers[0]: expected a mapping"),
        ("route: {matchers: [{name: a, matchType: ==}]}", Usage::Rejected, "matchType must be"),
        ("receivers: [{slackConfigs: [{apiURL: {name: a, key: x}}]}]", Usage::Rejected, "no key \"x\""),
        (
            "receivers: [{slackConfigs: [{apiURL: {name: ../b, key: x}}]}]",
            Usage::Rejected,
            "not a valid name",
        ),
        ("receivers: [{slackConfigs: [{apiURL: {name: b, key: x}}]}]", Usage::Used, "was not checked"),
    ] {
        let (_, verdict) = convert(spec, &Value::Null, "");
        assert!(verdict.status == status && verdict.reasons[0].contains(reason), "{spec}: {verdict:?}");
    }
}

#[test]
fn an_object_that_the_operator_gives_all_alerts_is_partly_used_until_it_gets_them() {
    let strategy = json!({"alertmanagerConfigMatcherStrategy": {"type": "None"}});
    for manager in [json!({"alertmanagerConfiguration": {"name": "a"}}), strategy] {
        let statuses = ["bank", "shop", "*"].map(|namespaces| convert("{}", &manager, namespaces).1.status);
        assert_eq!(statuses, [Usage::PartlyUsed, Usage::Used, Usage::Used]);
    }
}
