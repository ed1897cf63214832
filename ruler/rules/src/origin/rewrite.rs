//! Adapts PromQL to labels that were added after it was written.
//!
//! Removing a label from every input is slow. One that tells no inputs apart is *hidden* instead: it stays on the series, and no
//! operator matches or groups by it.

mod cluster;
mod fallback;
mod inferred;
mod server;
mod team;

use std::collections::BTreeSet;

use sextant_logql::quote::write_quoted;
use sextant_model::{METRIC_NAME, Matcher};
use sextant_promql::{AggregateOp, BinaryOp, Expr, VectorSelector, parse_expr};

pub(super) use self::{
    cluster::{for_cluster, sets_cluster},
    fallback::{Added, Fallback},
    server::for_server,
    team::for_team,
};
use super::census::{Facts, Topic};

/// A value that only a wildcard matches.
const ARBITRARY: &str = "zq0xj7";

struct Rewriter<'a> {
    hidden: Vec<&'a str>,
    /// A label, and the name under which it is stored.
    renamed: Option<[&'a str; 2]>,
    /// The text that replaces a leaf.
    leaf: &'a dyn Fn(&Leaf) -> Result<String, String>,
}

impl Rewriter<'_> {
    /// `needs_identity`: an enclosing function tells series apart by all their labels.
    fn rewrite(&self, expr: &mut Expr, needs_identity: bool) -> Result<(), String> {
        if let Some(leaf) = Leaf::of(expr) {
            // Other arguments, such as a quantile, may have selectors too.
            for argument in expr.children_mut().into_iter().filter(|argument| selector(argument).is_none()) {
                self.rewrite(argument, needs_identity)?;
            }
            *expr = parse(&(self.leaf)(&Leaf { expr: expr.clone(), ..leaf })?)?;
            return Ok(());
        }
        let needs_identity =
            needs_identity || matches!(expr, Expr::Subquery(_)) || function(expr).starts_with("histogram_");
        // The second argument of `info` chooses labels, not series.
        let inputs = if function(expr) == "info" { 1 } else { usize::MAX };
        for child in expr.children_mut().into_iter().take(inputs) {
            self.rewrite(child, needs_identity)?;
        }
        self.operator(expr, needs_identity)
    }

    fn operator(&self, expr: &mut Expr, needs_identity: bool) -> Result<(), String> {
        label_arguments(expr).for_each(|name| self.rename(name));
        match expr {
            Expr::Aggregate(aggregate) => self.list(&mut aggregate.grouping, aggregate.without),
            Expr::Binary(binary) => {
                if let Some(matching) = &mut binary.matching {
                    self.list(&mut matching.labels, !matching.on);
                    self.list(&mut matching.include, false);
                }
                // Only `or` mixes series with and without a hidden label.
                for name in self.hidden.iter().filter(|_| needs_identity && binary.op == BinaryOp::Or) {
                    for operand in [&mut binary.lhs, &mut binary.rhs] {
                        *operand = parse(&label_replace(&operand.to_string(), [name, "", name, ".*"]))?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn list(&self, names: &mut Vec<String>, is_exclusion: bool) {
        names.iter_mut().for_each(|name| self.rename(name));
        names.retain(|name| !self.hidden.contains(&name.as_str()));
        names.extend(self.hidden.iter().filter(|_| is_exclusion).map(|name| (*name).to_owned()));
    }

    fn rename(&self, name: &mut String) {
        if let Some([_, stored]) = self.renamed.filter(|[written, _]| name == written) {
            stored.clone_into(name);
        }
    }
}

/// A selector, with the function that needs it as its direct argument. It is an instant vector.
struct Leaf {
    expr: Expr,
    selector: Box<VectorSelector>,
}

impl Leaf {
    fn of(expr: &Expr) -> Option<Self> {
        let selector = match expr {
            Expr::VectorSelector(vector) => vector,
            Expr::MatrixSelector(matrix) => &matrix.selector,
            Expr::Call(call) if matches!(call.func.name, "absent" | "timestamp" | "start_timestamp") => {
                selector(&call.args[0])?
            }
            Expr::Call(call) => selector(
                call.args
                    .iter()
                    .find(|argument| matches!(argument.unwrap_parens(), Expr::MatrixSelector(_)))?,
            )?,
            _ => return None,
        };
        Some(Self { expr: expr.clone(), selector: Box::new(selector.clone()) })
    }

    /// The leaf with other matchers.
    fn with(&self, matchers: Vec<Matcher>) -> Expr {
        let mut expr = self.expr.clone();
        let mut at = Some(&mut expr);
        while let Some(node) = at.take() {
            match node {
                Expr::VectorSelector(vector) => vector.matchers.clone_from(&matchers),
                Expr::MatrixSelector(matrix) => matrix.selector.matchers.clone_from(&matchers),
                outer => at = outer.children_mut().into_iter().find(|child| selector(child).is_some()),
            }
        }
        expr
    }
}

fn selector(expr: &Expr) -> Option<&VectorSelector> {
    match expr.unwrap_parens() {
        Expr::VectorSelector(vector) => Some(vector),
        Expr::MatrixSelector(matrix) => Some(&matrix.selector),
        _ => None,
    }
}

fn function(expr: &Expr) -> &'static str {
    if let Expr::Call(call) = expr { call.func.name } else { "" }
}

fn is_label_function(expr: &Expr) -> bool {
    matches!(function(expr), "label_replace" | "label_join")
}

/// Whether a matcher, a list of labels or a function's argument names a label.
pub(super) fn names_label(expr: &mut Expr, name: &str) -> bool {
    let lists = |names: &[String]| names.iter().any(|listed| listed == name);
    let is_named = match &*expr {
        Expr::Aggregate(aggregate) => lists(&aggregate.grouping),
        Expr::Binary(binary) => {
            binary.matching.iter().any(|matching| lists(&matching.labels) || lists(&matching.include))
        }
        other => selector(other)
            .is_some_and(|selector| selector.matchers.iter().any(|matcher| matcher.name == name)),
    };
    is_named
        || label_arguments(expr).any(|argument| argument == name)
        || expr.children_mut().into_iter().any(|child| names_label(child, name))
}

/// The string arguments that are names of labels.
fn label_arguments(expr: &mut Expr) -> impl Iterator<Item = &mut String> {
    let is_name: fn(usize) -> bool = match (function(expr), &*expr) {
        ("label_replace", _) => |at| at == 1 || at == 3,
        ("label_join", _) => |at| at != 2,
        (_, Expr::Call(_)) => |_| true,
        (_, Expr::Aggregate(aggregate)) if aggregate.op == AggregateOp::CountValues => |_| true,
        _ => |_| false,
    };
    expr.children_mut().into_iter().enumerate().filter(move |(at, _)| is_name(*at)).filter_map(
        |(_, mut argument)| {
            while let Expr::Paren(paren) = argument {
                argument = &mut paren.expr;
            }
            if let Expr::StringLiteral(text) = argument { Some(&mut text.val) } else { None }
        },
    )
}

fn accepts(selector: &VectorSelector, name: &str, value: &str) -> bool {
    selector.matchers.iter().all(|matcher| matcher.name != name || matcher.matches(value))
}

/// The facts of a topic about the metrics of a selector.
fn facts_of<'a>(
    selector: &'a VectorSelector,
    facts: &'a Facts,
    topic: Topic,
) -> impl Iterator<Item = [&'a str; 3]> {
    facts.about(topic, selector.name.as_deref()).filter(|[metric, ..]| accepts(selector, METRIC_NAME, metric))
}

/// Whether a matcher treats a value differently from any other.
pub(super) fn singles_out(matcher: &Matcher, value: &str) -> bool {
    matcher.matches(value) != matcher.matches(ARBITRARY)
}

fn label_replace(input: &str, arguments: [&str; 4]) -> String {
    format!("label_replace({input}, {})", arguments.map(quoted).join(", "))
}

fn parse(text: &str) -> Result<Expr, String> {
    parse_expr(text).map_err(|e| e.to_string())
}

pub(super) fn quoted(value: &str) -> String {
    let mut text = String::new();
    // Writing to a string cannot fail.
    let _ = write_quoted(&mut text, value);
    text
}

/// A regular expression for exactly these values. It escapes no more than it must, since plain alternatives are looked up in the index.
pub(crate) fn any_of<'a>(values: impl IntoIterator<Item = &'a str>) -> String {
    let escape = |c: char| r"\.+*?()|[]{}^$".contains(c).then_some('\\').into_iter().chain([c]);
    let values = BTreeSet::from_iter(values).into_iter();
    Vec::from_iter(values.map(|value| String::from_iter(value.chars().flat_map(escape)))).join("|")
}
