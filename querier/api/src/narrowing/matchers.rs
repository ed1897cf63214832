//! Adds a request's label filters to each of its selectors, so that handlers need not know them.

use sextant_model::{METRIC_NAME, MatchOp, Matcher, quote::write_quoted};
use sextant_promql::{Expr, parse_expr, parse_metric_selector};
use sextant_querier_engine::{
    QueryError,
    memory::{limited_to, parsing},
};
use sextant_security::routes::*;
use sextant_server::BadParameter;

pub(super) const EXTRA_LABEL: &str = "extra_label";
pub(super) const EXTRA_FILTERS: [&str; 2] = ["extra_filters[]", "extra_filters"];
pub(super) const NAMESPACE: &str = "namespace";
const MATCH: &str = "match[]";
/// VictoriaMetrics also accepts this spelling.
const MATCH_ALIAS: &str = "match";

/// The routes that apply the filters.
pub(super) const SELECTING: &[&Route] =
    &[QUERY, QUERY_RANGE, QUERY_EXEMPLARS, EXPLAIN, SERIES, LABELS, LABEL_VALUES, FEDERATE];
const WITH_MATCH: &[&Route] = &[SERIES, LABELS, LABEL_VALUES, FEDERATE];

/// Each selector gets a copy of the filters, so a small request could otherwise grow quadratically.
const ADDED_BYTES_MAX: usize = 1 << 20;
/// What a matcher takes beyond its name and value.
const MATCHER_BYTES: usize = 8;

/// A series must match one of these selectors.
type Alternatives = Vec<Vec<Matcher>>;

/// The parameters of a URL and a form with their filters applied, or `None` if there is nothing to change.
pub(super) fn apply(route: &Route, url: &[u8], form: &[u8]) -> Result<Option<String>, QueryError> {
    let takes_match = WITH_MATCH.contains(&route);
    let pairs = || form_urlencoded::parse(form).chain(form_urlencoded::parse(url));
    let is_filter = |name: &str| [EXTRA_LABEL, NAMESPACE].contains(&name) || EXTRA_FILTERS.contains(&name);
    let changes = |name: &str| is_filter(name) || takes_match && name == MATCH_ALIAS;
    if !SELECTING.contains(&route) || !pairs().any(|(name, value)| changes(&name) && !value.is_empty()) {
        return Ok(None);
    }
    let narrow = || {
        let mut budget = Budget(ADDED_BYTES_MAX);
        // A proxy puts its filters in the URL, and the form must not add an alternative to them.
        let (of_url, of_form) = (filters(url, &mut budget)?, filters(form, &mut budget)?);
        let filters = both(&of_url, &of_form, &mut budget)?;
        let (mut out, mut selectors) = (form_urlencoded::Serializer::new(String::new()), Vec::new());
        for (name, value) in pairs().filter(|(name, _)| !is_filter(name)) {
            match &*name {
                MATCH | MATCH_ALIAS if takes_match => selectors.push(selector(&name, &value)?),
                "query" if !takes_match => {
                    _ = out.append_pair(&name, &restrict(&value, &filters, &mut budget)?)
                }
                _ => _ = out.append_pair(&name, &value),
            }
        }
        if route == FEDERATE {
            // There, `{}` selects nothing.
            selectors.retain(|matchers| !matchers.is_empty());
        } else if takes_match && selectors.is_empty() && route != SERIES {
            selectors.push(Vec::new());
        }
        for matchers in both(&selectors, &filters, &mut budget)? {
            out.append_pair(MATCH, &format_selector(&matchers));
        }
        Ok::<_, BadParameter>(out.finish())
    };
    let narrowed = parsing(&limited_to(0).charge(), url.len() + form.len(), narrow)?;
    narrowed.map(Some).map_err(|bad| QueryError::BadRequest(bad.0))
}

struct Budget(usize);

impl Budget {
    fn spend(&mut self, matchers: &[Matcher]) -> Result<(), BadParameter> {
        let bytes: usize = matchers.iter().map(|m| m.name.len() + m.value.len() + MATCHER_BYTES).sum();
        let reason =
            || format!("with their filters, the selectors would exceed {} MiB", ADDED_BYTES_MAX >> 20);
        self.0 = self.0.checked_sub(bytes + 1).ok_or_else(|| BadParameter(reason()))?;
        Ok(())
    }
}

/// Every `extra_label` must hold, one of the namespaces, and one of the `extra_filters[]`.
fn filters(encoded: &[u8], budget: &mut Budget) -> Result<Alternatives, BadParameter> {
    let (mut required, mut namespaces, mut alternatives) = (Vec::new(), Vec::new(), Vec::new());
    for (name, value) in form_urlencoded::parse(encoded).filter(|(_, value)| !value.is_empty()) {
        if name == EXTRA_LABEL {
            let pair = value.split_once('=').filter(|(label, _)| !label.is_empty());
            let (label, value) = pair.ok_or_else(|| BadParameter::invalid(&name, "expected NAME=VALUE"))?;
            required.push(Matcher::equal(label, value));
        } else if name == NAMESPACE {
            namespaces.push(value.into_owned());
        } else if EXTRA_FILTERS.contains(&&*name) {
            alternatives.push(selector(&name, &value)?);
        }
    }
    match namespaces.as_slice() {
        [] => {}
        [only] => required.push(Matcher::equal(NAMESPACE, only)),
        several => {
            let is_plain =
                |name: &String| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
            let any = Matcher::new(NAMESPACE, MatchOp::Regex, several.join("|")).ok();
            let any = any.filter(|_| several.iter().all(is_plain));
            required
                .push(any.ok_or_else(|| BadParameter::invalid(NAMESPACE, "expected names of namespaces"))?);
        }
    }
    if alternatives.is_empty() { Ok(vec![required]) } else { both(&alternatives, &[required], budget) }
}

fn selector(parameter: &str, text: &str) -> Result<Vec<Matcher>, BadParameter> {
    parse_metric_selector(text).map_err(|error| BadParameter::invalid(parameter, error))
}

/// What matches one selector of each list.
fn both(
    left: &[Vec<Matcher>],
    right: &[Vec<Matcher>],
    budget: &mut Budget,
) -> Result<Alternatives, BadParameter> {
    let pairs = left.iter().flat_map(|a| right.iter().map(move |b| [a.as_slice(), b].concat()));
    pairs.map(|matchers| budget.spend(&matchers).map(|()| matchers)).collect()
}

fn format_selector(matchers: &[Matcher]) -> String {
    let mut text = String::from("{");
    for matcher in matchers {
        // Writing to a string cannot fail.
        let _ = write_quoted(&mut text, &matcher.name);
        text.push_str(&matcher.op.to_string());
        let _ = write_quoted(&mut text, &matcher.value);
        text.push(',');
    }
    // A selector needs a matcher that rejects the empty value, and a filter such as `{env!="dev"}` has none.
    if matchers.iter().all(Matcher::matches_empty) {
        text.push_str("__name__!=\"\"");
    }
    text + "}"
}

fn restrict(query: &str, filters: &[Vec<Matcher>], budget: &mut Budget) -> Result<String, BadParameter> {
    let [filter] = filters else {
        return Err(BadParameter::invalid(
            EXTRA_FILTERS[0],
            "a query can have only one; join them with a regular expression",
        ));
    };
    let mut root = parse_expr(query).map_err(|error| BadParameter::invalid("query", error))?;
    let mut open = vec![&mut root];
    while let Some(expr) = open.pop() {
        let selector = match expr {
            Expr::VectorSelector(vector) => &mut **vector,
            Expr::MatrixSelector(matrix) => &mut matrix.selector,
            Expr::Call(call) if call.func.name == "info" => {
                let reason =
                    "label filters cannot narrow the series that info() reads; use a credential with a scope";
                return Err(BadParameter::invalid("query", reason));
            }
            other => {
                open.extend(other.children_mut());
                continue;
            }
        };
        budget.spend(filter)?;
        selector.matchers.extend_from_slice(filter);
        // A name before the braces allows no matcher of the name. The matchers have that name too.
        if filter.iter().any(|matcher| matcher.name == METRIC_NAME) {
            selector.name = None;
        }
    }
    Ok(root.to_string())
}
