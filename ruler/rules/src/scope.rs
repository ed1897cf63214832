//! Restricts rules to the data of some clusters.

use sextant_logql::{SampleExpr, quote::write_quoted};
use sextant_model::{Matcher, place::Part};
use sextant_promql::Expr;
use sextant_proto::QueryLanguage;
use sextant_traceql::{FieldExpr, LogicalOp, MetricsExpr, Pipeline, SpansetExpr, Stage};

use crate::{Rule, RuleError, RuleErrors, RuleGroup};

/// The label that names the cluster of a series or stream.
pub const CLUSTER_LABEL: &str = "cluster";

impl RuleGroup {
    /// Makes every expression, and every `query` of a template, read only what a matcher on [`CLUSTER_LABEL`] matches.
    /// Expressions stay as written. It fails, and changes nothing, if a rule is in SQL.
    pub fn restrict(&mut self, matcher: Matcher) -> Result<(), RuleErrors> {
        let scope = [matcher];
        let error = |rule: &Rule| {
            let message = restrict_query(&rule.expr, rule.language, &scope).err()?;
            let (group, rule) = (Some(self.name.clone()), Some(rule.name.clone()));
            Some(RuleError { group, rule, message, ..RuleError::default() })
        };
        let errors: Vec<_> = self.rules.iter().filter_map(error).collect();
        if !errors.is_empty() {
            return Err(RuleErrors(errors));
        }
        self.scope.extend(scope);
        Ok(())
    }

    /// Gives all series and alerts this value of [`CLUSTER_LABEL`], whatever their rules say.
    pub fn label_cluster(&mut self, cluster: &str) {
        self.cluster = Some(cluster.to_owned()).filter(|cluster| !cluster.is_empty());
    }
}

/// Adds matchers on [`CLUSTER_LABEL`] to every selector of an expression.
pub fn restrict_query(expr: &str, language: QueryLanguage, scope: &[Matcher]) -> Result<String, String> {
    if scope.is_empty() {
        return Ok(expr.to_owned());
    }
    match language {
        QueryLanguage::PromQl => {
            let mut expr = sextant_promql::parse_expr(expr).map_err(|e| e.to_string())?;
            promql(&mut expr, scope);
            Ok(expr.to_string())
        }
        QueryLanguage::LogQl => {
            let mut expr = sextant_logql::parse_expr(expr).map_err(|e| e.to_string())?;
            match &mut expr {
                sextant_logql::Expr::Log(log) => log.matchers.extend_from_slice(scope),
                sextant_logql::Expr::Sample(sample) => {
                    log_selectors(sample, &mut |own| own.extend_from_slice(scope))
                }
            }
            Ok(expr.to_string())
        }
        QueryLanguage::TraceQl => {
            let mut query = sextant_traceql::parse_query(expr).map_err(|e| e.to_string())?;
            let sextant_traceql::Expr::Metrics(metrics) = &mut query.expr else {
                return Err("not a TraceQL metrics query".to_owned());
            };
            for matcher in scope {
                traceql(metrics, &span_condition(matcher)?);
            }
            Ok(query.to_string())
        }
        _ => Err("a rule in SQL cannot be restricted to a cluster".to_owned()),
    }
}

/// Reads the key `scope`.
pub(crate) fn parse(text: &str) -> Result<Vec<Matcher>, String> {
    let matchers = sextant_promql::parse_metric_selector(text).map_err(|e| e.to_string())?;
    if matchers.iter().any(|matcher| matcher.name != CLUSTER_LABEL) {
        return Err(format!(
            "only the label {CLUSTER_LABEL} can be matched, as in {{{CLUSTER_LABEL}=\"a\"}}"
        ));
    }
    Ok(matchers)
}

/// The inverse of [`parse`].
pub(crate) fn format(scope: &[Matcher]) -> String {
    let matchers: Vec<_> = scope.iter().map(|matcher| comparison(&matcher.name, matcher)).collect();
    format!("{{{}}}", matchers.join(", "))
}

fn comparison(name: &str, matcher: &Matcher) -> String {
    let mut text = format!("{name}{}", matcher.op);
    // Writing to a string cannot fail.
    let _ = write_quoted(&mut text, &matcher.value);
    text
}

fn promql(root: &mut Expr, scope: &[Matcher]) {
    let mut open = vec![root];
    while let Some(expr) = open.pop() {
        match expr {
            Expr::VectorSelector(vector) => vector.matchers.extend_from_slice(scope),
            Expr::MatrixSelector(matrix) => matrix.selector.matchers.extend_from_slice(scope),
            Expr::Call(call) => {
                // The second argument of `info` chooses labels, not series.
                let series = if call.func.name == "info" { 1 } else { usize::MAX };
                open.extend(call.args.iter_mut().take(series));
            }
            other => open.extend(other.children_mut()),
        }
    }
}

pub(crate) fn log_selectors(expr: &mut SampleExpr, visit: &mut dyn FnMut(&mut Vec<Matcher>)) {
    match expr {
        SampleExpr::Range(range) => visit(&mut range.log.matchers),
        SampleExpr::Vector(vector) => log_selectors(&mut vector.expr, visit),
        SampleExpr::LabelReplace(replace) => log_selectors(&mut replace.expr, visit),
        SampleExpr::Binary(binary) => {
            log_selectors(&mut binary.lhs, visit);
            log_selectors(&mut binary.rhs, visit);
        }
        SampleExpr::Literal(_) | SampleExpr::VectorOf(_) => {}
    }
}

fn span_condition(matcher: &Matcher) -> Result<FieldExpr, String> {
    // In TraceQL, every comparison with a missing attribute is false.
    let attribute = format!("resource.{}", Part::Cluster.attribute());
    let missing = if matcher.matches_empty() { format!(" || {attribute} = nil") } else { String::new() };
    let text = format!("{{ {}{missing} }}", comparison(&attribute, matcher));
    let query = sextant_traceql::parse_query(&text).map_err(|e| e.to_string())?;
    if let sextant_traceql::Expr::Search(mut pipeline) = query.expr
        && let Some(Stage::Spanset(SpansetExpr::Filter(condition))) = pipeline.stages.pop()
    {
        return Ok(condition);
    }
    Err(format!("{text} is not a span filter"))
}

fn traceql(expr: &mut MetricsExpr, condition: &FieldExpr) {
    match expr {
        MetricsExpr::Aggregation(aggregation) => pipeline(&mut aggregation.input, condition),
        MetricsExpr::Filter { input, .. } | MetricsExpr::Rank { input, .. } => traceql(input, condition),
        MetricsExpr::Arithmetic { lhs, rhs, .. } => {
            traceql(lhs, condition);
            traceql(rhs, condition);
        }
        MetricsExpr::Constant(_) => {}
    }
}

/// Later stages only see the spans that the first one returns.
fn pipeline(pipeline: &mut Pipeline, condition: &FieldExpr) {
    match pipeline.stages.first_mut() {
        Some(Stage::Spanset(first)) => spanset(first, condition),
        _ => pipeline.stages.insert(0, Stage::Spanset(SpansetExpr::Filter(condition.clone()))),
    }
}

fn spanset(expr: &mut SpansetExpr, condition: &FieldExpr) {
    match expr {
        SpansetExpr::Filter(filter) if *filter == FieldExpr::TRUE => *filter = condition.clone(),
        SpansetExpr::Filter(filter) => {
            *filter =
                FieldExpr::Logical { op: LogicalOp::And, operands: vec![filter.clone(), condition.clone()] };
        }
        SpansetExpr::Logical { lhs, rhs, .. } | SpansetExpr::Structural { lhs, rhs, .. } => {
            spanset(lhs, condition);
            spanset(rhs, condition);
        }
        SpansetExpr::Pipeline(inner) => pipeline(inner, condition),
    }
}
