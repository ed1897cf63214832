//! Parses rule files.

mod grafana;
mod raw;
mod reader;

use sextant_config::yaml::{self, Document};
use sextant_proto::QueryLanguage;

use self::reader::{Findings, Reader};
use crate::{RuleErrors, RuleGroup};

/// Parses a rule file, a PrometheusRule manifest or its `spec`, or Sloth's objectives, in YAML or JSON. Errors name `file`.
/// An expression that declares no language is in `default` if it parses as that.
pub fn parse_file(file: &str, text: &str, default: QueryLanguage) -> Result<Vec<RuleGroup>, RuleErrors> {
    read_file(Findings::new(file, default, true), text)
}

/// Like [`parse_file`], for files with keys of the user's own.
pub fn parse_file_ignoring_unknown_keys(
    file: &str,
    text: &str,
    default: QueryLanguage,
) -> Result<Vec<RuleGroup>, RuleErrors> {
    read_file(Findings::new(file, default, false), text)
}

/// Parses one group, as the ruler APIs receive it and [`RuleGroup::to_yaml`] writes it.
pub fn parse_group(file: &str, text: &str, default: QueryLanguage) -> Result<RuleGroup, RuleErrors> {
    let mut findings = Findings::new(file, default, true);
    let group = Reader::open(&mut findings, Document::parse(text), 0).map(Reader::single_group);
    findings.finish(group.unwrap_or_default())
}

/// Whether a text has a PrometheusRule manifest.
pub fn has_manifest(text: &str) -> bool {
    #[derive(serde::Deserialize)]
    struct Manifest {
        kind: String,
    }
    documents(text).any(|(_, text)| {
        yaml::from_str::<Manifest>(text).is_ok_and(|manifest| manifest.kind == "PrometheusRule")
    })
}

fn read_file(mut findings: Findings, text: &str) -> Result<Vec<RuleGroup>, RuleErrors> {
    let mut groups = Vec::new();
    let mut read = |document, lines_before| {
        groups.extend(Reader::open(&mut findings, document, lines_before).into_iter().flat_map(Reader::file));
    };
    match Document::parse(text) {
        Ok(document) => read(Ok(document), 0),
        // The loader reads one document at a time.
        Err(_) => documents(text).for_each(|(lines_before, text)| read(Document::parse(text), lines_before)),
    }
    findings.finish(groups)
}

/// Cuts a text before each `---`, and counts the lines before each part.
fn documents(text: &str) -> impl Iterator<Item = (u64, &str)> {
    let is_marker = |at: &usize| text[at + 3..].chars().next().is_none_or(char::is_whitespace);
    let ends = text.match_indices("\n---").map(|(at, _)| at + 1).filter(is_marker).chain([text.len()]);
    ends.scan((0, 0), |(start, lines), end| {
        let part = (*lines, &text[*start..end]);
        (*start, *lines) = (end, *lines + part.1.matches('\n').count() as u64);
        Some(part)
    })
}

/// Parses arbitrary bytes, and checks that each group survives being written, read and restricted.
pub fn fuzz_rule_file(bytes: &[u8]) {
    let Ok(text) = yaml::decode(bytes) else { return };
    for mut group in parse_file("", &text, QueryLanguage::PromQl).unwrap_or_default() {
        let _ = group.restrict(sextant_model::Matcher::equal(crate::CLUSTER_LABEL, "a"));
        assert_eq!(parse_group("", &group.to_yaml(), QueryLanguage::PromQl).as_ref(), Ok(&group));
        crate::GroupEvaluator::new(group);
    }
}
