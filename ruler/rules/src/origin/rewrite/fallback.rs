//! Shows a hidden label to a rule that asks for it, if the metric has no such label of its own.
//!
//! In Prometheus such a rule would find nothing, so it was written for the stored labels.

use std::collections::BTreeSet;

use sextant_model::{MatchOp, Matcher};
use sextant_promql::{BinaryOp, Cardinality, Expr, VectorSelector, selectors};

use super::{
    Facts, Topic, accepts, any_of, facts_of, function, inferred::displaced, is_label_function,
    label_arguments, label_replace, parse, sets_cluster, singles_out, team::keeps_labels,
};
use crate::CLUSTER_LABEL;

/// Holds a label while a function reads it.
const SCRATCH: &str = "__own_cluster__";

/// A label that an origin has added to the series that lacked it.
#[derive(Clone, Copy)]
pub(in crate::origin) struct Added<'a> {
    pub label: &'a str,
    pub value: &'a str,
    pub facts: &'a Facts,
}

/// An added label that an expression would pass on to its results.
#[derive(Clone)]
pub(in crate::origin) struct Fallback {
    pub label: String,
    pub value: String,
    /// The jobs of the inputs that have this label themselves.
    own_jobs: BTreeSet<String>,
}

impl Fallback {
    pub fn applies_to(&self, job: Option<&str>) -> bool {
        job.map_or(self.own_jobs.is_empty(), |job| !self.own_jobs.contains(job))
    }
}

impl<'a> Added<'a> {
    /// The metric, job and value of a selector's series that have this label themselves. A server's facts lack the value.
    fn own(self, selector: &'a VectorSelector) -> Vec<[&'a str; 3]> {
        let of = |topic| facts_of(selector, self.facts, topic);
        let recorded = of(Topic::Recorded(self.value.to_owned())).filter(|[.., own]| !own.is_empty());
        let stored = recorded
            .chain(of(Topic::Exported(self.value.to_owned())))
            .chain(of(Topic::Foreign(self.label.to_owned())));
        stored.chain(displaced(selector, self)).filter(|[_, job, _]| accepts(selector, "job", job)).collect()
    }

    /// Whether a matcher selects the series that got the label from their origin.
    fn selects(self, matcher: &Matcher, selector: &VectorSelector) -> bool {
        if singles_out(matcher, self.value) {
            return matcher.matches(self.value);
        }
        matcher.matches_empty() || (matcher.matches(self.value) && self.own(selector).is_empty())
    }

    /// Adapts a matcher to those series, which have `stored` in the matcher's label.
    pub(super) fn adapt(
        self,
        matcher: Matcher,
        selector: &VectorSelector,
        stored: &str,
    ) -> Result<Vec<Matcher>, String> {
        let is_wanted = self.selects(&matcher, selector);
        let new = |op, value: &str| Matcher::new(&matcher.name, op, value).map_err(|e| e.to_string());
        Ok(match matcher.op {
            _ if matcher.matches(stored) == is_wanted => vec![matcher],
            _ if !is_wanted => vec![new(MatchOp::NotEqual, stored)?, matcher],
            MatchOp::NotEqual => Vec::new(),
            MatchOp::Regex => vec![new(MatchOp::Regex, &format!("{}|{}", any_of([stored]), matcher.value))?],
            // It accepts nothing else.
            _ => vec![new(
                MatchOp::Regex,
                &any_of([stored, if matcher.matches_empty() { "" } else { self.value }]),
            )?],
        })
    }

    pub fn fallback(self, expr: &Expr) -> Option<Fallback> {
        passes_on(expr, self.label).then(|| Fallback {
            label: self.label.to_owned(),
            value: self.value.to_owned(),
            own_jobs: selectors(expr)
                .into_iter()
                .flat_map(|selector| self.own(selector))
                .map(|[_, job, _]| job.to_owned())
                .collect(),
        })
    }

    /// Lets label functions read the label, and operators match it with one that a function has set. Returns whether any does.
    pub(super) fn reveal(self, expr: &mut Expr) -> Result<bool, String> {
        let falls_back =
            |input: &Expr| self.fallback(input).is_some_and(|fallback| fallback.applies_to(None));
        let mut is_revealed = false;
        for child in expr.children_mut() {
            is_revealed |= self.reveal(child)?;
        }
        if is_label_function(expr) && replaces(expr, self.value) && falls_back(expr.children()[0]) {
            // Other added labels may wrap the same function, and each clears its own copy.
            let scratch = format!("{SCRATCH}{}", self.label);
            is_revealed |= read_with_default(expr, &scratch, self.label, self.value)?;
        } else if let Expr::Binary(binary) = expr
            && self.label == CLUSTER_LABEL
            && binary.op != BinaryOp::Or
            && binary
                .matching
                .iter()
                .any(|matching| matching.labels.iter().any(|name| name == self.label) == matching.on)
        {
            let setter = match [&mut binary.lhs, &mut binary.rhs].map(sets_cluster) {
                [true, false] if falls_back(&binary.rhs) => &mut binary.lhs,
                [false, true] if falls_back(&binary.lhs) => &mut binary.rhs,
                _ => return Ok(is_revealed),
            };
            *setter = parse(&label_replace(
                &setter.to_string(),
                [self.label, "", self.label, &any_of([self.value])],
            ))?;
            is_revealed = true;
        }
        Ok(is_revealed)
    }

    /// Says where an expression falls back, and which of its matchers miss the origin's series. It quotes no data.
    pub fn remarks(self, expr: &Expr, is_literal: bool) -> Vec<String> {
        let Self { label, value, .. } = self;
        let mut remarks = Vec::new();
        for selector in selectors(expr) {
            let metric = selector.name.as_deref().unwrap_or("its metrics");
            for matcher in selector.matchers.iter().filter(|matcher| matcher.name == label) {
                let is_selected =
                    if is_literal { matcher.matches(value) } else { self.selects(matcher, selector) };
                let is_wildcard = !is_literal
                    && matcher.matches(value)
                    && !matcher.matches_empty()
                    && !singles_out(matcher, value);
                let finds_own =
                    self.own(selector).iter().any(|[.., own]| own.is_empty() || matcher.matches(own));
                match (is_selected, is_wildcard) {
                    (true, true) => remarks.push(self.remark(&matcher.to_string())),
                    (false, true) => remarks.push(format!(
                        "selects with {matcher} only the series of {metric} that have their own {label}, and not the others of {value:?}"
                    )),
                    (false, false) if !finds_own => remarks.push(format!(
                        "selects nothing with {matcher}: it runs for {label} {value:?}, and no series of {metric} there has such a {label} of its own"
                    )),
                    _ => {}
                }
            }
        }
        if !is_literal && self.reveal(&mut expr.clone()) == Ok(true) {
            remarks.push(self.remark("a label function"));
        }
        remarks
    }

    pub fn remark(self, place: &str) -> String {
        format!(
            "falls back on {0}={1:?} in {place}, for series without their own {0}",
            self.label, self.value
        )
    }
}

/// Whether the results would have a label that all selected series have.
fn passes_on(expr: &Expr, label: &str) -> bool {
    let lists = |names: &[String]| names.iter().any(|name| name == label);
    match expr {
        Expr::VectorSelector(_) | Expr::MatrixSelector(_) => true,
        Expr::Aggregate(aggregate)
            if !keeps_labels(aggregate.op) && lists(&aggregate.grouping) == aggregate.without =>
        {
            false
        }
        Expr::Binary(binary) => {
            let (left, right) = (passes_on(&binary.lhs, label), passes_on(&binary.rhs, label));
            let Some(matching) = binary.matching.as_ref().filter(|_| binary.op != BinaryOp::Or) else {
                return left || right;
            };
            match (&matching.card, lists(&matching.include)) {
                (Cardinality::OneToOne, _) => left && lists(&matching.labels) == matching.on,
                (Cardinality::OneToMany, false) | (Cardinality::ManyToOne, true) => right,
                _ => left,
            }
        }
        _ => function(expr) != "scalar" && expr.children().into_iter().any(|child| passes_on(child, label)),
    }
}

/// Whether a label function acts on this value. A `label_replace` that does not may be looking for a missing label.
fn replaces(call: &Expr, value: &str) -> bool {
    match call.children().last().map(|argument| argument.unwrap_parens()) {
        Some(Expr::StringLiteral(regex)) if function(call) == "label_replace" => {
            Matcher::new(SCRATCH, MatchOp::Regex, regex.val.as_str())
                .is_ok_and(|matcher| matcher.matches(value))
        }
        _ => true,
    }
}

/// Makes a label function read `value` where a series lacks `label`. Returns whether it reads that label.
fn read_with_default(call: &mut Expr, scratch: &str, label: &str, value: &str) -> Result<bool, String> {
    let sources = Vec::from_iter(label_arguments(call).skip(1).filter(|source| *source == label));
    if sources.is_empty() {
        return Ok(false);
    }
    sources.into_iter().for_each(|source| scratch.clone_into(source));
    let input = call.children_mut().remove(0);
    let with_default = label_replace(&input.to_string(), [scratch, &value.replace('$', "$$"), "job", ".*"]);
    *input = parse(&label_replace(&with_default, [scratch, "$1", label, "(.+)"]))?;
    *call = parse(&label_replace(&call.to_string(), [scratch, "", scratch, ".*"]))?;
    Ok(true)
}
