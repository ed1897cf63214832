//! Inhibit rules: a firing *source* alert mutes the *target* alerts that agree with it on some labels.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{
    Matchers,
    written::{Budget, Invalid, Selector},
};

/// An item of `inhibit_rules`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InhibitRule {
    /// May be empty, and need not be unique.
    pub name: String,
    pub source: Matchers,
    pub target: Matchers,
    pub equal: BTreeSet<String>,
}

/// A rule as written.
#[derive(Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct InhibitRuleFile {
    #[serde(skip_serializing_if = "String::is_empty")]
    name: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    source_match: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    source_match_re: BTreeMap<String, Option<String>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    source_matchers: Vec<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    target_match: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    target_match_re: BTreeMap<String, Option<String>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    target_matchers: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    equal: Vec<String>,
}

impl InhibitRuleFile {
    pub fn compile(&self, path: &str, budget: &mut Budget) -> Result<InhibitRule, Invalid> {
        if self.equal.iter().any(String::is_empty) {
            return Err(Invalid::new(format!("{path}.equal"), "a label name is empty"));
        }
        budget.charge(path, size_of::<InhibitRule>())?;
        let mut side = |side: &str, equal, regex, matchers| {
            Selector { equal, regex, matchers }.compile(&format!("{path}.{side}_"), budget)
        };
        Ok(InhibitRule {
            name: self.name.clone(),
            source: side("source", &self.source_match, &self.source_match_re, &self.source_matchers)?,
            target: side("target", &self.target_match, &self.target_match_re, &self.target_matchers)?,
            equal: self.equal.iter().cloned().collect(),
        })
    }
}
