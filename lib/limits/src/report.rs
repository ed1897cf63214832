//! Tells the operator which rules do less than they say.

use sextant_model::Matcher;
use sextant_relabel::check_line_name;
use sextant_tables::Signal;

use crate::{
    IngestRule, Limits, ResolvedMatcher, RetentionRules, TenantNaming, inherit::Section, preview::rules_key,
};

/// A sentence for each such rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleReport {
    /// The rules with a name that cannot be resolved.
    pub unresolved: Vec<String>,
}

impl RuleReport {
    fn add_ingest_rule(&mut self, key: &str, rule: &IngestRule, error: &str) {
        let mut shown = format!("{key} {}", RetentionRules::format_selector(&rule.selector));
        // The regex of a mask may spell out a secret.
        if let Some(regex) = rule.regex().filter(|_| !rule.text.redacts()) {
            shown = format!("{shown} with the regex {regex:?}");
        }
        let mut matchers = rule.span_matchers().zip(&rule.selector);
        let is_literal = key == "span_rules"
            && matchers.all(|(resolved, written)| resolved.is_ok() || IngestRule::names_attribute(written));
        let effect = if is_literal {
            "selects only spans with an attribute of that very name"
        } else if rule.text.redacts() {
            "masks as if it lacked a matcher"
        } else {
            "drops nothing"
        };
        self.unresolved.push(format!("{shown} {effect}, because {error}"));
    }

    fn add_retention_rule(&mut self, signal: Signal, selector: &[Matcher]) {
        if let Some(error) = selector.iter().find_map(|matcher| ResolvedMatcher::new(signal, matcher).err()) {
            let shown = format!("{} {}", rules_key(signal), RetentionRules::format_selector(selector));
            self.unresolved.push(format!(
                "{shown} only lengthens the period of the rows that it may mean, because {error}"
            ));
        }
    }
}

impl TenantNaming {
    /// The report on `log_rules` for logs, and on `span_rules` for their table.
    pub fn report(&self, signal: Signal) -> RuleReport {
        let mut report = RuleReport::default();
        if signal == Signal::Logs {
            for rule in &self.log_rules {
                if let Some(error) =
                    rule.selector.iter().find_map(|matcher| check_line_name(&matcher.name).err())
                {
                    report.add_ingest_rule("log_rules", rule, &error);
                }
            }
        } else if signal == Signal::Table(sextant_tables::spans::table()) {
            for rule in &self.span_rules {
                if let Some(error) = rule.span_matchers().find_map(Result::err) {
                    report.add_ingest_rule("span_rules", rule, &error);
                }
            }
        }
        report
    }
}

impl Limits {
    /// The report on the whole file. A default rule is named once.
    pub fn report(&self) -> RuleReport {
        let defaults = report_section((self.defaults(), self.default_naming())).unresolved;
        let mut unresolved = Vec::from_iter(defaults.iter().map(|sentence| format!("defaults.{sentence}")));
        for tenant in std::collections::BTreeSet::from_iter(self.tenants()) {
            let own = report_section((self.of(tenant), self.naming(tenant))).unresolved;
            let new = own.iter().filter(|sentence| !defaults.contains(sentence));
            unresolved.extend(new.map(|sentence| format!("overrides.{tenant}.{sentence}")));
        }
        RuleReport { unresolved }
    }

    /// The report on a retention rule that is not in the file.
    pub fn report_retention_rule(signal: Signal, selector: &[Matcher]) -> RuleReport {
        let mut report = RuleReport::default();
        report.add_retention_rule(signal, selector);
        report
    }
}

fn report_section((limits, naming): Section<'_>) -> RuleReport {
    let mut report = RuleReport::default();
    for signal in Signal::all() {
        report.unresolved.extend(naming.report(signal).unresolved);
        for (selector, _) in limits.retention_rules(naming, signal) {
            report.add_retention_rule(signal, selector);
        }
    }
    report
}
