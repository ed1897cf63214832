//! The upstream suite. Its files name real services, so they are only loaded and routed.

use std::{collections::BTreeMap, fs};

use serde_json::{Value, json};
use sextant_alert_routing::Config;
use sextant_model::Labels;
use sextant_testkit::{needs, suite};

use crate::amtool;

/// Each case, with its file loaded.
fn cases(name: &str) -> Vec<(Value, Result<Config, String>)> {
    let read = |name: &str| fs::read_to_string(suite(&format!("alertmanager/{name}"))).unwrap();
    let load = |case: &Value| Config::parse(&read(case["file"].as_str().unwrap())).map_err(|e| e.to_string());
    let file: Value = serde_json::from_str(&read(name)).unwrap();
    let cases = file["cases"].as_array().unwrap();
    assert!(!cases.is_empty());
    cases.iter().map(|case| (case.clone(), load(case))).collect()
}

#[needs(suite = "alertmanager")]
#[test]
fn verdicts_match() {
    let mut wrong = Vec::new();
    for (case, config) in cases("verdicts.json") {
        let counts = config.map(|config| json!([config.receivers.len(), config.inhibit_rules.len()]));
        let expected = (case["valid"] == true).then(|| json!([case["receivers"], case["inhibit_rules"]]));
        if counts.as_ref().ok() != expected.as_ref() {
            wrong.push(format!("{case}: {counts:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[needs(suite = "alertmanager")]
#[test]
fn alerts_reach_the_same_receivers() {
    for (case, config) in cases("routes.json") {
        let pairs: BTreeMap<String, String> = serde_json::from_value(case["labels"].clone()).unwrap();
        let config = config.unwrap_or_else(|error| panic!("{case}: {error}"));
        let routes = config.route.matching(&Labels::from_pairs(pairs).unwrap());
        let receivers: Vec<_> = routes.iter().map(|route| &route.receiver).collect();
        assert_eq!(json!(receivers), case["receivers"], "{case}");
    }
}

#[needs(suite = "alertmanager", program = "amtool")]
#[test]
fn amtool_reads_the_same_routes_from_the_redacted_text() {
    let tree = |text: &str| amtool(&["config", "routes", "show", "--config.file"], text);
    for (case, config) in cases("verdicts.json") {
        let Ok(config) = config else { continue };
        let path = suite(&format!("alertmanager/{}", case["file"].as_str().unwrap()));
        let expected = tree(&fs::read_to_string(path).unwrap()).unwrap();
        assert_eq!(tree(&config.redacted), Ok(expected), "{case}\n{}", config.redacted);
    }
}
