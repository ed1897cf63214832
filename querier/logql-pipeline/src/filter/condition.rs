//! `| a="b" or c > 1s`: conditions on labels.

use std::fmt::Display;

use sextant_logql::{
    Comparison,
    values::{parse_bytes, parse_duration, parse_number},
};
use sextant_model::Matcher;

use super::{Addresses, SearchTerm};
use crate::{
    error::kind,
    labels::{LabelId, LineLabels},
    text::{Buffers, Line},
};

/// A condition.
#[derive(Clone, Debug)]
pub(crate) enum Condition {
    /// A missing label counts as empty.
    Text(LabelId, Matcher),
    /// On `__error__`.
    Error(Matcher),
    Search(Box<SearchTerm>),
    Number(LabelId, Comparison, f64),
    /// Nanoseconds.
    Duration(LabelId, Comparison, i64),
    Bytes(LabelId, Comparison, u64),
    /// The flag negates the match.
    Ip(LabelId, bool, Addresses),
    And(Box<(Condition, Condition)>),
    Or(Box<(Condition, Condition)>),
}

impl Condition {
    /// Whether a line is kept. If a label cannot be parsed as the compared type, the line is kept and gets an error.
    pub(crate) fn holds(&self, line: &Line<'_>, labels: &mut LineLabels, buffers: &Buffers) -> bool {
        let text = |labels: &LineLabels, id: LabelId| labels.value(id).map(|span| buffers.get(line, span));
        match self {
            Self::Text(id, matcher) => matcher.matches(text(labels, *id).unwrap_or_default()),
            Self::Error(matcher) => matcher.matches(labels.error().map_or("", |(error, _)| error)),
            Self::Search(term) => term.keeps(labels.of_stream(), line.metadata, line.original),
            Self::Number(id, op, value) => {
                text(labels, *id).is_some_and(|text| judge(parse_number(text), *op, value, labels))
            }
            Self::Duration(id, op, nanos) => {
                text(labels, *id).is_some_and(|text| judge(parse_duration(text), *op, nanos, labels))
            }
            Self::Bytes(id, op, bytes) => {
                text(labels, *id).is_some_and(|text| judge(parse_bytes(text), *op, bytes, labels))
            }
            // Address filters keep lines that already have an error.
            Self::Ip(id, negative, addresses) => {
                labels.error().is_some() || text(labels, *id).is_some_and(|t| addresses.is_in(t) != *negative)
            }
            Self::And(both) => {
                let first = both.0.holds(line, labels, buffers);
                // The right side may set an error, which matters if an enclosing `or` keeps the line.
                let second = (first || both.1.may_fail()) && both.1.holds(line, labels, buffers);
                first && second
            }
            Self::Or(both) => both.0.holds(line, labels, buffers) || both.1.holds(line, labels, buffers),
        }
    }

    /// Whether the condition depends on a label's value, not just on its presence.
    pub(crate) fn depends_on(&self, label: LabelId) -> bool {
        match self {
            Self::Text(id, matcher) => *id == label && !matcher.value.is_empty(),
            Self::Error(_) => false,
            Self::Search(_) => true,
            Self::Number(id, ..) | Self::Duration(id, ..) | Self::Bytes(id, ..) | Self::Ip(id, ..) => {
                *id == label
            }
            Self::And(both) | Self::Or(both) => both.0.depends_on(label) || both.1.depends_on(label),
        }
    }

    fn may_fail(&self) -> bool {
        !matches!(self, Self::Text(..) | Self::Error(_) | Self::Search(_) | Self::Ip(..))
    }
}

fn judge<V: PartialOrd, E: Display>(
    value: Result<V, E>,
    op: Comparison,
    with: &V,
    labels: &mut LineLabels,
) -> bool {
    match value {
        Ok(value) => match op {
            Comparison::Equal => value == *with,
            Comparison::NotEqual => value != *with,
            Comparison::Greater => value > *with,
            Comparison::GreaterOrEqual => value >= *with,
            Comparison::Less => value < *with,
            Comparison::LessOrEqual => value <= *with,
        },
        Err(error) => {
            labels.fail_to_read(kind::LABEL_FILTER, &error);
            true
        }
    }
}
