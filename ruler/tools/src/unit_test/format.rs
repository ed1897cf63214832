//! The keys of a test file.

use std::collections::BTreeMap;

use serde::Deserialize;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TestFile {
    pub rule_files: Vec<String>,
    pub evaluation_interval: Milliseconds,
    pub group_eval_order: Vec<String>,
    pub fuzzy_compare: bool,
    pub tests: Vec<Test>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Test {
    pub name: String,
    /// Between input samples.
    pub interval: Milliseconds,
    pub start_timestamp: Timestamp,
    pub input_series: Vec<InputSeries>,
    pub alert_rule_test: Vec<AlertCase>,
    pub promql_expr_test: Vec<QueryCase>,
    pub external_labels: BTreeMap<String, String>,
    pub external_url: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct InputSeries {
    pub series: String,
    pub values: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AlertCase {
    pub eval_time: Milliseconds,
    pub alertname: String,
    pub exp_alerts: Vec<ExpectedAlert>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ExpectedAlert {
    pub exp_labels: BTreeMap<String, String>,
    pub exp_annotations: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct QueryCase {
    pub expr: String,
    pub eval_time: Milliseconds,
    pub exp_samples: Vec<ExpectedSample>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ExpectedSample {
    pub labels: String,
    pub value: f64,
    pub histogram: String,
}

/// A duration, such as `1h30m`.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(try_from = "String")]
pub struct Milliseconds(pub i64);

impl Milliseconds {
    pub fn or(self, default: i64) -> i64 {
        if self.0 > 0 { self.0 } else { default }
    }
}

impl TryFrom<String> for Milliseconds {
    type Error = sextant_promql::DurationTextError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if text.is_empty() { Ok(Self(0)) } else { sextant_promql::parse_duration(&text).map(Self) }
    }
}

/// Unix milliseconds, written as seconds or in RFC 3339.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(try_from = "String")]
pub struct Timestamp(pub i64);

impl TryFrom<String> for Timestamp {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        if text.is_empty() { Ok(Self(0)) } else { crate::backfill::parse_time(&text).map(Self) }
    }
}
