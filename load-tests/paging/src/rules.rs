//! Chooses the rules that a simulation evaluates.

use std::collections::BTreeSet;

use anyhow::{Result, anyhow};
use sextant_rule_pack::{files, parse};
use sextant_rules::{Inputs, RuleGroup, RuleKind};
use sextant_sources::Table;

use crate::OWN_SOURCE;

pub enum Rules {
    /// Those of an installation that has [`OWN_SOURCE`].
    Builtin,
    /// Rule files, each with its name.
    Files(Vec<(String, String)>),
}

impl Rules {
    /// The alerts that depend on the metrics of `requests`, and the recordings that they need. The others would only cost time.
    pub(crate) fn groups(&self, requests: &BTreeSet<String>, objects: &[&str]) -> Result<Vec<RuleGroup>> {
        let files = match self {
            Self::Builtin => builtin(requests)?,
            Self::Files(files) => files.clone(),
        };
        let mut groups = Vec::new();
        for (name, text) in files {
            groups.extend(parse(&name, &text).map_err(|errors| anyhow!("{errors}"))?);
        }
        let rules = groups.iter().flat_map(|group| &group.rules);
        let rules = Vec::from_iter(rules.map(|rule| (rule, Inputs::of(&rule.expr, rule.language))));
        let fed_by = |mut names: BTreeSet<String>| loop {
            let known = names.len();
            for (rule, inputs) in &rules {
                if !names.contains(&rule.name) && names.iter().any(|name| inputs.includes(name)) {
                    names.insert(rule.name.clone());
                }
            }
            if names.len() == known {
                break names;
            }
        };
        let of_requests = fed_by(requests.clone());
        let mut unused =
            fed_by(objects.iter().map(|name| (*name).to_owned()).chain(of_requests.clone()).collect());
        let alerts = rules
            .iter()
            .filter(|(rule, _)| rule.kind == RuleKind::Alerting && of_requests.contains(&rule.name));
        let mut needed = Vec::from_iter(alerts.map(|(rule, _)| rule.name.clone()));
        let mut kept = BTreeSet::new();
        while let Some(name) = needed.pop() {
            for (_, inputs) in rules.iter().filter(|(rule, _)| rule.name == name) {
                needed.extend(unused.extract_if(.., |name| inputs.includes(name)));
            }
            kept.insert(name);
        }
        for group in &mut groups {
            group.rules.retain(|rule| kept.contains(&rule.name));
        }
        groups.retain(|group| !group.rules.is_empty());
        Ok(groups)
    }
}

fn builtin(metrics: &BTreeSet<String>) -> Result<Vec<(String, String)>> {
    let table = Table::with_yaml(OWN_SOURCE).map_err(|error| anyhow!("{error}"))?;
    let files = files(&table, &(&table.markers() & metrics));
    Ok(files.into_iter().map(|(name, text)| (name.to_owned(), text)).collect())
}
