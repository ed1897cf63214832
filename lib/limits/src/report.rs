//! Tells the operator which rules do less than they say.

use sextant_model::{Matcher, place::Part};
use sextant_relabel::check_line_name;
use sextant_tables::Signal;

use crate::{
    IngestRule, LimitDuration, Limits, ResolvedMatcher, RetentionRules, RuleLevel, TenantNaming,
    inherit::Section, preview::rules_key,
};

const WAITS: &str =
    "until you raise the compatibility level to 0.5, it discards only the rows that it did in release 0.4.0";

/// At level 0.5, a shipper's streams take these labels from their pod.
const CHANGING_LABELS: [&str; 2] = ["service_name", "host"];

/// A sentence for each such rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleReport {
    /// The rules with a name that cannot be resolved.
    pub unresolved: Vec<String>,
    /// The rules that may discard more, or mask less, once the level is raised.
    pub waiting: Vec<String>,
}

impl RuleReport {
    pub fn sentences(&self) -> impl Iterator<Item = &String> {
        self.unresolved.iter().chain(&self.waiting)
    }

    /// `changing` is a label of the selector whose value a raise can change.
    fn add_waiting(&mut self, shown: &str, may_discard_more: bool, changing: Option<&str>) {
        let mut reasons = Vec::new();
        if may_discard_more {
            reasons.push(WAITS.to_owned());
        }
        if let Some(label) = changing {
            reasons.push(format!("at compatibility level 0.5, a log shipper's {label} comes from its pod, so the rule may select other new lines"));
        }
        if !reasons.is_empty() {
            self.waiting.push(format!("{shown}: {}", reasons.join("; ")));
        }
    }

    fn add_ingest_rule(&mut self, key: &str, rule: &IngestRule, error: Option<String>, may_drop_more: bool) {
        let mut shown = format!("{key} {}", RetentionRules::format_selector(&rule.selector));
        // The regex of a mask may spell out a secret.
        if let Some(regex) = rule.section.regex.as_ref().filter(|_| !rule.text.redacts()) {
            shown = format!("{shown} with the regex {regex:?}");
        }
        let mut matchers = rule.span_matchers().zip(&rule.selector);
        let is_literal = key == "span_rules"
            && matchers.all(|(now, written)| now.is_ok() || IngestRule::names_attribute(written));
        match (error, rule.text.redacts()) {
            (Some(error), _) if is_literal => {
                self.unresolved.push(format!(
                    "{shown} selects only spans with an attribute of that very name, because {error}"
                ));
            }
            (Some(error), true) => {
                self.unresolved.push(format!("{shown} masks as if it lacked a matcher, because {error}"))
            }
            (Some(error), false) => self.unresolved.push(format!("{shown} drops nothing, because {error}")),
            (None, redacts) if !rule.is_resolved => {
                let changing = changing_label(&rule.selector).filter(|_| key == "log_rules");
                self.add_waiting(&shown, may_drop_more && !redacts, changing);
            }
            (None, _) => {}
        }
    }

    fn add_retention_rule(
        &mut self,
        signal: Signal,
        selector: &[Matcher],
        may_shorten: bool,
        level: RuleLevel,
    ) {
        let shown = format!("{} {}", rules_key(signal), RetentionRules::format_selector(selector));
        let error = selector.iter().find_map(|matcher| ResolvedMatcher::new(signal, matcher).err());
        if let Some(error) = error {
            self.unresolved.push(format!(
                "{shown} only lengthens the period of the rows that it may mean, because {error}"
            ));
        } else if !level.is_resolved {
            let depends = selector.iter().any(|matcher| RetentionRules::depends_on_level(signal, matcher));
            self.add_waiting(
                &shown,
                may_shorten && depends,
                changing_label(selector).filter(|_| signal == Signal::Logs),
            );
        }
    }
}

fn changing_label(selector: &[Matcher]) -> Option<&'static str> {
    CHANGING_LABELS.into_iter().find(|label| selector.iter().any(|matcher| matcher.name == *label))
}

impl TenantNaming {
    /// The report on `log_rules` for logs, and on `span_rules` for their table.
    pub fn report(&self, signal: Signal) -> RuleReport {
        let mut report = RuleReport::default();
        if signal == Signal::Logs {
            let unchanged = [Part::Cluster.label(), Part::Namespace.label(), "service_name"];
            for rule in &self.log_rules {
                let error = rule.selector.iter().find_map(|matcher| check_line_name(&matcher.name).err());
                let has_field =
                    rule.selector.iter().any(|matcher| !unchanged.contains(&matcher.name.as_str()));
                report.add_ingest_rule("log_rules", rule, error, has_field || rule.section.regex.is_some());
            }
        } else if signal == Signal::Table(sextant_tables::spans::table()) {
            for rule in &self.span_rules {
                let is_respelled =
                    rule.span_matchers().flatten().zip(&rule.selector).any(|(now, written)| {
                        let stored = &now.names[0];
                        now.matcher != *written
                            || *stored != written.name
                                && stored.strip_prefix("attributes.") != Some(&written.name)
                            || stored.starts_with("scope_attributes.")
                    });
                let error = rule.span_matchers().find_map(Result::err);
                report.add_ingest_rule("span_rules", rule, error, is_respelled || rule.text.names_field());
            }
        }
        report
    }
}

impl Limits {
    /// The report on the whole file. A default rule is named once.
    pub fn report(&self) -> RuleReport {
        let defaults = self.report_section((self.defaults(), self.default_naming()));
        let mut all = RuleReport::default();
        let mut add = |place: &str, own: RuleReport, known: &RuleReport| {
            for (list, own) in [(&mut all.unresolved, own.unresolved), (&mut all.waiting, own.waiting)] {
                let new = own.iter().filter(|sentence| known.sentences().all(|known| known != *sentence));
                list.extend(new.map(|sentence| format!("{place}.{sentence}")));
            }
        };
        add("defaults", defaults.clone(), &RuleReport::default());
        for tenant in std::collections::BTreeSet::from_iter(self.tenants()) {
            let own = self.report_section((self.of(tenant), self.naming(tenant)));
            add(&format!("overrides.{tenant}"), own, &defaults);
        }
        all
    }

    /// The report on a retention rule that is not in the file.
    pub fn report_retention_rule(&self, signal: Signal, selector: &[Matcher]) -> RuleReport {
        let mut report = RuleReport::default();
        report.add_retention_rule(signal, selector, true, self.level());
        report
    }

    fn report_section(&self, (limits, naming): Section<'_>) -> RuleReport {
        let mut report = RuleReport::default();
        for signal in Signal::all() {
            let of_ingestion = naming.report(signal);
            report.unresolved.extend(of_ingestion.unresolved);
            report.waiting.extend(of_ingestion.waiting);
            let (rules, default_ms) = match signal {
                Signal::Metrics => (naming.retention_series.clone(), limits.sample_period_ms()),
                Signal::Logs => (limits.stream_retention(), limits.log_retention.get_ms()),
                Signal::Table(table) => (
                    naming.table_retention_rows.get(table.name()).cloned().unwrap_or_default(),
                    limits.table_retention_ms(table.name()),
                ),
            };
            for (at, (selector, period)) in rules.given().iter().enumerate() {
                // A rule that gains rows takes them from the later ones. One that matches a missing name can lose rows too.
                let later = rules.given()[at + 1..].iter().map(|(_, period)| *period);
                let may_shorten = later
                    .chain([LimitDuration::from_ms(default_ms)])
                    .any(|other| other.outlasts(period.get_ms()))
                    || selector.iter().any(Matcher::matches_empty);
                report.add_retention_rule(signal, selector, may_shorten, self.level());
            }
            if rules.is_coarse {
                let key = rules_key(signal);
                report.unresolved.push(format!(
                    "{key} is too complex to resolve for all rows, so some get its longest period; combine selectors with regular expressions"
                ));
            }
        }
        report
    }
}
