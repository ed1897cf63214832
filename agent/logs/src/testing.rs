//! Rules for a test, and the lines that a source has sent in it.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow};
use prost::Message;
use sextant_agent_source::{Route, testing::Recorder};

use crate::{Rules, loki, rules::RuleSet};

/// Rules without a file.
pub fn rules(text: &str) -> Result<Rules> {
    Ok(Rules::new(None, RuleSet::parse(text)?.into(), Ok(String::new()), 1 << 20))
}

/// A line of a Loki push.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SentLine {
    pub labels: BTreeMap<String, String>,
    pub time_ns: i64,
    pub text: String,
    pub metadata: BTreeMap<String, String>,
}

/// All lines, in order within each stream.
pub fn sent_lines(recorder: &Recorder) -> Result<Vec<SentLine>> {
    let mut lines = Vec::new();
    for body in recorder.bodies(Route::Lines) {
        for stream in loki::PushRequest::decode(&*snap::raw::Decoder::new().decompress_vec(&body)?)?.streams {
            let matchers =
                sextant_promql::parse_metric_selector(&stream.labels).map_err(|e| anyhow!("{e}"))?;
            let labels: BTreeMap<_, _> = matchers.into_iter().map(|m| (m.name, m.value)).collect();
            lines.extend(stream.entries.into_iter().map(|entry| SentLine {
                labels: labels.clone(),
                time_ns: entry.time.map_or(0, |time| time.seconds * 1_000_000_000 + i64::from(time.nanos)),
                text: entry.line,
                metadata: entry.metadata.into_iter().map(|pair| (pair.name, pair.value)).collect(),
            }));
        }
    }
    Ok(lines)
}
