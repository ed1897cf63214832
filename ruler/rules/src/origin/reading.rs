//! Which labels a rule names, and so whether it was written for the stored ones.

use std::collections::BTreeSet;

use sextant_promql::{parse_expr, selectors};
use sextant_proto::QueryLanguage;

use super::{OWN_CLUSTER, rewrite::names_label};
use crate::{CLUSTER_LABEL, Rule};

impl Rule {
    /// What may surprise its author if it is in a PrometheusRule object, as far as that is known without series. Each continues "This rule".
    pub fn object_warnings(&self) -> BTreeSet<String> {
        let mut warnings = BTreeSet::new();
        let Some(expr) = parse_expr(&self.expr).ok().filter(|_| self.language == QueryLanguage::PromQl)
        else {
            return warnings;
        };
        for matcher in selectors(&expr).into_iter().flat_map(|selector| &selector.matchers) {
            if matcher.name == CLUSTER_LABEL && !matcher.matches_empty() {
                warnings.insert(format!(
                    "selects nothing with {matcher} unless that matches an exporter's own label or the name of the object's cluster"
                ));
            }
        }
        warnings
    }
}

/// The names that a template uses as a field or a string, as in `$labels.cluster` and `label "cluster"`.
#[derive(Clone, Default)]
pub(crate) struct NamedLabels(BTreeSet<String>);

impl NamedLabels {
    pub fn of(template: &str) -> Self {
        let mut names = BTreeSet::new();
        let actions = template.split("{{").skip(1).filter_map(|rest| rest.split("}}").next());
        for action in actions.filter(|action| !action.trim_start_matches(['-', ' ']).starts_with("/*")) {
            for (at, mark) in action.match_indices(['.', '"', '`']) {
                let (before, rest) = (action[..at].trim_end(), &action[at + 1..]);
                let (name, after) = rest
                    .split_at(rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len()));
                let is_external = before.ends_with("$externalLabels") || before.ends_with(".ExternalLabels");
                if !is_external && (mark == "." || after.starts_with(mark)) {
                    names.insert(name.to_owned());
                }
            }
        }
        Self(names)
    }

    pub fn contains(&self, name: &str) -> bool {
        self.0.contains(name)
    }
}

/// Whether `expr`, the rule's expression or one of its label templates names [`OWN_CLUSTER`].
pub(super) fn names_stored(expr: &str, rule: &Rule) -> bool {
    let names = |text: &str| {
        text.contains(OWN_CLUSTER)
            && parse_expr(text).is_ok_and(|mut expr| names_label(&mut expr, OWN_CLUSTER))
    };
    names(expr)
        || names(&rule.expr)
        || rule.labels.values().any(|text| NamedLabels::of(text).contains(OWN_CLUSTER))
}
