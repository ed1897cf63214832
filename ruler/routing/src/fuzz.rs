//! Entry points for fuzzing.

use sextant_model::Labels;

use crate::{Config, Matcher, Matchers};

/// Parses arbitrary bytes as matchers, and checks that their text parses to the same matchers.
pub fn fuzz_matchers(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    if let Ok(matcher) = text.parse::<Matcher>() {
        matcher.matches(&text);
    }
    let Ok(matchers) = text.parse::<Matchers>() else { return };
    for matcher in matchers.iter().filter(|matcher| !matcher.name().is_empty()) {
        assert_eq!(matcher.to_string().parse().as_ref(), Ok(matcher));
    }
}

/// Loads arbitrary bytes as a configuration, and checks that an alert reaches receivers that exist.
pub fn fuzz_config(bytes: &[u8]) {
    let Ok(config) = sextant_config::yaml::decode(bytes).and_then(|text| Config::parse(&text)) else {
        return;
    };
    assert!(!config.route.matching(&Labels::empty()).is_empty());
    for route in config.route.all() {
        assert!(config.receiver(&route.receiver).is_some());
        route.muted_by(1_800_000_000_000);
    }
}
