//! Rewrites an expression of a PrometheusRule, so that it reads all of one cluster, and `cluster` means a series' own label.

use sextant_model::{MatchOp, Matcher};
use sextant_promql::{Expr, extract_selectors};

use super::{
    Added, Leaf, Rewriter, any_of, facts_of, function, is_label_function, label_arguments, label_replace,
    parse, team::keeps_labels,
};
use crate::{
    CLUSTER_LABEL,
    origin::{DISPLACED, ORIGIN_LABEL, OWN_CLUSTER, census::Topic},
};

/// With `is_literal`, it keeps the stored labels. With `is_confined`, it reads nothing with another `cluster`.
pub(in crate::origin) fn for_cluster(
    text: &str,
    origin: Added<'_>,
    is_literal: bool,
    is_confined: bool,
) -> Result<String, String> {
    let mut expr = parse(text)?;
    let mut hidden = vec![ORIGIN_LABEL];
    if !is_literal {
        origin.reveal(&mut expr)?;
        hidden.push(CLUSTER_LABEL);
    }
    let renamed = (!is_literal).then_some([CLUSTER_LABEL, OWN_CLUSTER]);
    let leaf = |leaf: &Leaf| Union { leaf, origin, is_literal, is_confined }.text();
    Rewriter { hidden, renamed, leaf: &leaf }.rewrite(&mut expr, false)?;
    Ok(expr.to_string())
}

/// Whether the aggregation that gives the results their labels keeps `cluster`. `None` if there is none.
fn groups_by_cluster(expr: &Expr) -> Option<bool> {
    match expr {
        Expr::Aggregate(aggregate) if !keeps_labels(aggregate.op) => {
            Some(aggregate.grouping.iter().any(|name| name == CLUSTER_LABEL) != aggregate.without)
        }
        _ => {
            groups_by_cluster(expr.children().into_iter().find(|child| !extract_selectors(child).is_empty())?)
        }
    }
}

/// Whether a function writes `cluster`, and no aggregation drops it afterwards.
pub(in crate::origin) fn sets_cluster(expr: &mut Expr) -> bool {
    let is_dropped = matches!(expr, Expr::Aggregate(_)) && groups_by_cluster(expr) == Some(false);
    is_label_function(expr) && label_arguments(expr).next().is_some_and(|target| target == CLUSTER_LABEL)
        || !is_dropped && expr.children_mut().into_iter().any(sets_cluster)
}

/// A leaf over each of the forms in which a cluster's series are stored.
pub(super) struct Union<'a> {
    pub leaf: &'a Leaf,
    pub origin: Added<'a>,
    pub is_literal: bool,
    is_confined: bool,
}

pub(super) fn one_of<'a>(name: &str, values: impl IntoIterator<Item = &'a str>) -> Result<Matcher, String> {
    Matcher::new(name, MatchOp::Regex, any_of(values)).map_err(|e| e.to_string())
}

pub(super) fn not_equal(name: &str, value: &str) -> Result<Matcher, String> {
    Matcher::new(name, MatchOp::NotEqual, value).map_err(|e| e.to_string())
}

impl Union<'_> {
    fn text(&self) -> Result<String, String> {
        let mut matchers = Vec::new();
        for mut matcher in self.leaf.selector.matchers.iter().cloned() {
            if matcher.name == CLUSTER_LABEL && !self.is_literal {
                OWN_CLUSTER.clone_into(&mut matcher.name);
                matchers.extend(self.origin.adapt(matcher, &self.leaf.selector, "")?);
            } else {
                matchers.push(matcher);
            }
        }
        matchers.push(Matcher::equal(CLUSTER_LABEL, self.origin.value));
        matchers.push(one_of(ORIGIN_LABEL, ["", self.origin.value])?);
        let mut parts = vec![self.in_cluster(matchers)?];
        parts.extend(self.recorded()?);
        parts.extend(self.inferred()?);
        let operator = match self.is_literal {
            _ if self.is_absence() => " unless on () ",
            true => " or ignoring (sextant_cluster) ",
            false => " or ignoring (cluster, sextant_cluster) ",
        };
        Ok(if parts.len() == 1 {
            parts.concat()
        } else {
            format!("(({}))", parts.join(&format!("){operator}(")))
        })
    }

    /// The series that keep their own `cluster`, and have their origin recorded.
    fn recorded(&self) -> Result<Option<String>, String> {
        let (selector, name) = (&self.leaf.selector, self.origin.value);
        // The census only saves this part where it is not expected. An absence must not wait for the next census.
        let is_expected = self.is_absence()
            || selector.matchers.iter().any(|matcher| matcher.name == CLUSTER_LABEL)
            || facts_of(selector, self.origin.facts, Topic::Recorded(name.to_owned())).next().is_some();
        if self.is_confined || !is_expected {
            return Ok(None);
        }
        let more = [Matcher::equal(ORIGIN_LABEL, name), not_equal(CLUSTER_LABEL, name)?];
        Ok(Some(self.export(self.series([&selector.matchers[..], &more[..]].concat()))))
    }

    /// Moves the own `cluster` of some series to where the rewritten expression reads it.
    pub fn export(&self, series: String) -> String {
        if self.is_literal {
            return series;
        }
        let displaced = label_replace(&series, [DISPLACED, "$1", OWN_CLUSTER, "(.+)"]);
        label_replace(&displaced, [OWN_CLUSTER, "$1", CLUSTER_LABEL, "(.+)"])
    }

    fn is_absence(&self) -> bool {
        function(&self.leaf.expr).starts_with("absent")
    }

    /// The leaf with other matchers. For an absence, the series that disprove it.
    pub fn series(&self, matchers: Vec<Matcher>) -> String {
        let expr = self.leaf.with(matchers);
        match function(&expr) {
            "absent" => expr.children()[0].to_string(),
            "absent_over_time" => format!("last_over_time({})", expr.children()[0]),
            _ => expr.to_string(),
        }
    }
}
