//! Derives from a TraceQL condition what the index of a block can decide.

use std::sync::Arc;

use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr, expressions};
use sextant_storage_table::Term;
use sextant_tables::{Column, IDENTITY_COLUMNS, attributes::Value, spans::column};
use sextant_traceql::{
    Attribute, ComparisonOp, Field, FieldExpr, Intrinsic, Literal, LogicalOp, Number, Scope, SpansetExpr,
    Stage, parse_query,
};
use sextant_traceql_eval::{conjuncts, durations, is_wildcard, required_words, words_of};

use crate::table::Need;

/// The resource attribute that comes first in filling the column `cluster`.
const CLUSTER_ATTRIBUTE: &str = IDENTITY_COLUMNS[0].1[0];

/// The function that tests a span. Its first argument is the text of the condition.
pub(crate) const MATCHES: &str = "traceql_matches";

pub(crate) fn parse_condition(text: &str) -> Option<FieldExpr> {
    let sextant_traceql::Expr::Search(pipeline) = parse_query(text).ok()?.expr else { return None };
    let [Stage::Spanset(SpansetExpr::Filter(condition))] = &pipeline.stages[..] else { return None };
    Some(condition.clone())
}

/// The need of a call of [`MATCHES`].
pub(super) fn need_of_call(expr: &Arc<dyn PhysicalExpr>) -> Option<Need> {
    let call = expr.downcast_ref::<ScalarFunctionExpr>().filter(|call| call.name() == MATCHES)?;
    Some(need_of(&parse_condition(
        call.args().first()?.downcast_ref::<expressions::Literal>()?.value().try_as_str()??,
    )?))
}

pub(crate) fn need_of(expr: &FieldExpr) -> Need {
    let least_ns = conjuncts(expr).iter().filter_map(durations).map(|range| *range.start()).max();
    of_lasting(expr, least_ns.unwrap_or(0))
}

/// The conditions of a filter that are only about the cluster.
pub(crate) fn about_cluster(filter: &FieldExpr) -> FieldExpr {
    let is_cluster = |field: &Field| match field {
        Field::Attribute(Attribute { scope: Some(Scope::Resource), name }) => name == CLUSTER_ATTRIBUTE,
        _ => false,
    };
    let mut operands = conjuncts(filter);
    operands.retain(|part| part.fields().into_iter().all(is_cluster));
    if operands.is_empty() { FieldExpr::TRUE } else { FieldExpr::Logical { op: LogicalOp::And, operands } }
}

/// The need of a condition on spans that last at least `least_ns`.
fn of_lasting(expr: &FieldExpr, least_ns: i64) -> Need {
    use FieldExpr as E;
    let each = |operands: &[E]| operands.iter().map(|operand| of_lasting(operand, least_ns)).collect();
    match expr {
        _ if let Some(range) = durations(expr) => Need::Duration(range),
        E::Logical { op: LogicalOp::And, operands } => Need::All(each(operands)),
        E::Logical { op: LogicalOp::Or, operands } => Need::Any(each(operands)),
        E::Comparison { op, lhs, rhs } if let (E::Field(field), E::Literal(literal)) = (&**lhs, &**rhs) => {
            match (op, value_of(literal)) {
                (ComparisonOp::Equal, value) => equal(field, value, least_ns),
                (ComparisonOp::NotEqual, _) => present(field),
                (op, Value::Double(bound)) => {
                    let is_least = matches!(op, ComparisonOp::Greater | ComparisonOp::GreaterOrEqual);
                    let range = if is_least { bound..=f64::INFINITY } else { f64::NEG_INFINITY..=bound };
                    let number = |index, key: &str| match index {
                        column::ATTRIBUTES => {
                            Need::Number(Column::Attribute(index, key.into()), range.clone())
                        }
                        _ => Need::NOTHING,
                    };
                    Need::All(vec![present(field), in_scopes(field, number)])
                }
                _ => present(field),
            }
        }
        E::Matches { operand, pattern, negated } if let E::Field(field) = &**operand => {
            match pattern.literals() {
                Some(texts) if !negated => Need::Any(
                    texts.into_iter().map(|text| equal(field, Value::String(text), least_ns)).collect(),
                ),
                None if !negated && has_words(field) => {
                    Need::All(vec![present(field), Need::words(&required_words(pattern.as_str()))])
                }
                _ => present(field),
            }
        }
        E::IsNil { operand, negated: true } if let E::Field(field) = &**operand => present(field),
        E::Field(field) => equal(field, Value::Bool(true), least_ns),
        _ => Need::NOTHING,
    }
}

/// Indexes and statistics round integers in the same way.
fn value_of(literal: &Literal) -> Value<'_> {
    match literal {
        Literal::Bool(value) => Value::Bool(*value),
        Literal::Number(Number::Int(n) | Number::Duration(n)) => Value::Double(*n as f64),
        Literal::Number(Number::Float(n)) => Value::Double(*n),
        Literal::String(text) => Value::String(text),
        Literal::Status(status) => Value::String(status.as_str()),
        Literal::Kind(kind) => Value::String(kind.as_str()),
    }
}

/// A need for any of the columns that may have an attribute.
fn in_scopes(field: &Field, need: impl Fn(usize, &str) -> Need) -> Need {
    let Field::Attribute(Attribute { scope, name }) = field else { return Need::NOTHING };
    match scope {
        None if is_wildcard(field) => Need::NOTHING,
        None => Need::Any(vec![need(column::ATTRIBUTES, name), need(column::RESOURCE, name)]),
        Some(Scope::Span) => need(column::ATTRIBUTES, name),
        Some(Scope::Resource) => need(column::RESOURCE, name),
        Some(Scope::Instrumentation) => need(column::SCOPE_ATTRIBUTES, name),
        Some(Scope::Event) => need(column::EVENTS, name),
        Some(Scope::Link) => need(column::LINKS, name),
    }
}

/// Whether the index has the words of a field's values.
fn has_words(field: &Field) -> bool {
    matches!(field, Field::Attribute(_) | Field::Intrinsic(Intrinsic::Name | Intrinsic::StatusMessage))
}

fn present(field: &Field) -> Need {
    in_scopes(field, |column, key| Need::Term(Term::key(column, key)))
}

fn equal(field: &Field, value: Value<'_>, least_ns: i64) -> Need {
    if is_wildcard(field)
        && let Value::String(text) = value
    {
        return Need::words(&words_of(text));
    }
    let (Field::Intrinsic(intrinsic), Value::String(text)) = (field, value) else {
        return in_scopes(field, |column, key| {
            let term = Need::Term(Term::lasting(column, key, value, least_ns));
            match value {
                // An element of an array is equal too, and the column `cluster` then has the array's JSON.
                Value::String(name) if column == column::RESOURCE && key == CLUSTER_ATTRIBUTE => {
                    Need::All(vec![
                        term,
                        Need::Any([name, "[*"].map(|name| Need::Cluster(name.into())).into()),
                    ])
                }
                _ => term,
            }
        });
    };
    let column = match intrinsic {
        Intrinsic::Name => column::NAME,
        Intrinsic::Kind => column::KIND,
        Intrinsic::Status => column::STATUS,
        Intrinsic::StatusMessage => column::STATUS_MESSAGE,
        Intrinsic::InstrumentationName => column::SCOPE_NAME,
        Intrinsic::InstrumentationVersion => column::SCOPE_VERSION,
        Intrinsic::EventName => column::EVENTS,
        _ => return Need::NOTHING,
    };
    Need::Term(Term::text(column, text))
}
