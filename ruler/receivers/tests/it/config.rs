//! Loading, checking and showing configurations.

use std::{fs, process::Command};

use serde_json::Value;
use sextant_alert_receivers::{check, fuzz::fuzz_receiver};
use sextant_testkit::{needs, suite};

use crate::rig::Config;

const ROUTE: &str = "route: {receiver: team}\n";

fn verdict_lines() -> impl Iterator<Item = &'static str> {
    include_str!("verdicts.txt").lines().filter(|line| !line.starts_with('#'))
}

fn verdict_texts() -> impl Iterator<Item = String> {
    verdict_lines().map(|line| match line.starts_with("global") {
        true => format!("{ROUTE}{line}\nreceivers: [{{name: team}}]"),
        false => format!("{ROUTE}receivers: [{{name: team, {line}}}]"),
    })
}

/// Queriers load that form.
#[test]
fn each_valid_configuration_loads_without_its_secrets() {
    for config in verdict_texts().filter_map(|text| Config::load(&text).ok()) {
        let shown = serde_yaml_ng::to_string(&config).unwrap();
        assert_eq!(Config::load(&shown).err(), None, "{shown}");
    }
}

/// Whether amtool accepts each text.
fn amtool(texts: &[String]) -> Vec<bool> {
    let dir = tempfile::tempdir().unwrap();
    let names: Vec<_> = (0..texts.len()).map(|index| format!("{index}.yml")).collect();
    names.iter().zip(texts).for_each(|(name, text)| fs::write(dir.path().join(name), text).unwrap());
    let output =
        Command::new("amtool").arg("check-config").args(&names).current_dir(dir.path()).output().unwrap();
    let output = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.matches("Checking").count(), texts.len(), "{output}");
    names.iter().map(|name| output.contains(&format!("'{name}'  SUCCESS"))).collect()
}

#[needs(suite = "alertmanager")]
#[test]
fn verdicts_of_the_suite() {
    let verdicts: Value =
        serde_json::from_slice(&fs::read(suite("alertmanager/verdicts.json")).unwrap()).unwrap();
    for case in verdicts["cases"].as_array().unwrap() {
        let loaded = Config::load(
            &fs::read_to_string(suite("alertmanager").join(case["file"].as_str().unwrap())).unwrap(),
        );
        // The other errors are in sections that we do not read.
        let error = case["error"].as_str().unwrap_or("");
        if !["route", "interval", "group_by", "regexp"].iter().any(|word| error.contains(word)) {
            assert_eq!(loaded.is_ok(), case["valid"], "{case}: {loaded:?}");
        }
    }
}

#[needs(program = "amtool")]
#[test]
fn verdicts_match_amtool() {
    let texts: Vec<_> = verdict_texts().collect();
    let verdicts = texts
        .iter()
        .zip(amtool(&texts))
        .map(|(text, is_valid)| (text, is_valid, Config::load(text).map(drop)));
    let different: Vec<_> = verdicts.filter(|(_, is_valid, ours)| *is_valid != ours.is_ok()).collect();
    assert!(different.is_empty(), "{different:#?}");
}

#[test]
fn errors_name_the_place_and_no_value() {
    let error =
        |keys| Config::load(&format!("receivers:\n- name: a\n  slack_configs:\n  - {keys}")).unwrap_err();
    let place = "receivers[0].slack_configs[0]";
    assert_eq!(
        error("chanel: a"),
        format!(r#"line 4: {place}: unknown key "chanel"; did you mean "channel"?"#)
    );
    let reason = "expected a URL that starts with http:// or https:// and a host";
    assert_eq!(error("api_url: hooks.example/hunter2"), format!("line 4: {place}.api_url: {reason}"));
    let reason = "at most one of app_token and app_token_file may be set";
    assert_eq!(error("{app_token: hunter2, app_token_file: b}"), format!("{place}: {reason}"));
}

#[needs(program = "amtool")]
#[test]
fn a_shown_configuration_has_no_secret_and_loads() {
    let text = "
global: {smtp_auth_password: hunter2, slack_api_url: 'http://a/hunter2', http_config: {proxy_url: 'http://u:hunter2@a'}}
receivers:
- name: team
  webhook_configs:
  - url: http://a/hunter2/{{ .Status }}
    payload: {text: visible, nested: [{token: hunter2}]}
    http_config:
      oauth2: {client_id: a, client_secret: hunter2, token_url: 'http://a?key=hunter2', endpoint_params: {a: hunter2}}
      http_headers: {X-Api-Key: {values: [hunter2], secrets: [hunter2]}}
      tls_config: {cert: a, key: hunter2}
  email_configs: [{to: a, from: b, smarthost: 'c:25', headers: {X-Auth: hunter2}}]
  pagerduty_configs: [{routing_key: hunter2, url: 'http://hunter2@a'}]
  telegram_configs: [{bot_token: hunter2, chat_id: 1}]
  discord_configs: [{webhook_url: 'http://a/hunter2'}]
  pushover_configs: [{user_key: hunter2, token: hunter2}]
  sns_configs: [{topic_arn: a, sigv4: {access_key: hunter2, secret_key: hunter2}}]
  mattermost_configs: [{webhook_url: 'http://a/hunter2'}]
";
    let config = Config::load(text).unwrap();
    let shown = serde_yaml_ng::to_string(&config).unwrap();
    for text in [&shown, &format!("{config:?}")] {
        assert!(!text.contains("hunter2") && text.contains("<secret>") && text.contains("visible"), "{text}");
    }
    Config::load(&shown).unwrap();
    assert_eq!(amtool(&[format!("{ROUTE}{shown}")]), [true], "{shown}");
}

#[test]
fn a_broken_template_is_named_at_load() {
    let warnings = |kind, keys| {
        let config = Config::single(kind, keys);
        check(&config.global, &config.receivers).unwrap().join("\n")
    };
    let warning = warnings("discord", "webhook_url: 'http://127.0.0.1:9/', title: '{{ nothing }}'");
    assert!(warning.contains("discord_configs[0]") && warning.contains("nothing"), "{warning}");
}

#[test]
fn mutated_receivers_do_not_panic() {
    let peer = include_str!("peer.yml").replace("SINK", "http://127.0.0.1:9");
    let whole =
        &peer[peer.find("  - name").unwrap()..peer.find("    email_configs").unwrap()].replacen('-', " ", 1);
    let markup = "*a _b_* `c` <b>&amp;é</b> [d](e) \\* ||f|| ```g😀```";
    for seed in
        verdict_lines().map(|line| format!("name: a\n{line}")).chain([whole.clone(), markup.repeat(3)])
    {
        sextant_testkit::mutations(seed, 15).for_each(|input| fuzz_receiver(&input));
    }
}
