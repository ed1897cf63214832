//! Conditions on `.*`, which stands for a span's name, status message, event names and the attribute values of all scopes.

use sextant_tables::{
    attributes::{self, Value},
    spans::{column, event},
};
use sextant_traceql::{Attribute, ComparisonOp, Field, FieldExpr, LogicalOp, Pattern};

use crate::{
    Inputs,
    expr::{At, Expr, List},
    inputs::{Slot, View},
    required_words,
    scalar::Scalar,
};

/// Whether a field is `.*`, of which an index of attribute names knows nothing.
pub fn is_wildcard(field: &Field) -> bool {
    matches!(field, Field::Attribute(Attribute { scope: None, name }) if name == "*")
}

#[derive(Clone, Debug)]
enum Test {
    Compare(ComparisonOp, Expr),
    /// It also reads numbers as text, since whoever searches for an id does not know its type.
    Matches(Pattern, Shortcut),
}

/// Rules out most values by a word that the pattern requires.
#[derive(Clone, Debug)]
struct Shortcut {
    length: usize,
    number: Option<u64>,
    /// The word's longest run of digits, which have no case.
    digits: String,
}

impl Shortcut {
    fn of(pattern: &Pattern) -> Self {
        let word = required_words(pattern.as_str()).into_iter().max_by_key(String::len).unwrap_or_default();
        let digits = word.split(|c: char| !c.is_ascii_digit()).max_by_key(|run| run.len());
        Self { length: word.len(), number: word.parse().ok(), digits: digits.unwrap_or_default().to_owned() }
    }

    fn allows(&self, value: Value<'_>) -> bool {
        match value {
            Value::String(text) => text.len() >= self.length && text.contains(self.digits.as_str()),
            Value::Int(number) => self.length == 0 || self.number == Some(number.unsigned_abs()),
            _ => true,
        }
    }
}

/// Tests all values of one column.
#[derive(Clone, Debug)]
pub(crate) struct AnyInColumn {
    pub(crate) slot: Slot,
    list: Option<List>,
    test: Test,
}

/// `None` unless `expr` compares `.*` with a literal or a regular expression.
pub(crate) fn compile(expr: &FieldExpr, inputs: &mut Inputs) -> Option<Expr> {
    let is_any = |operand: &FieldExpr| matches!(operand, FieldExpr::Field(field) if is_wildcard(field));
    let (test, negated) = match expr {
        FieldExpr::Matches { operand, pattern, negated } if is_any(operand) => {
            (Test::Matches((**pattern).clone(), Shortcut::of(pattern)), *negated)
        }
        FieldExpr::Comparison { op, lhs, rhs } if is_any(lhs) && matches!(**rhs, FieldExpr::Literal(_)) => {
            let negated = *op == ComparisonOp::NotEqual;
            let op = if negated { ComparisonOp::Equal } else { *op };
            (Test::Compare(op, Expr::compile(rhs, inputs)), negated)
        }
        _ => return None,
    };
    let columns = [
        (column::NAME, None),
        (column::STATUS_MESSAGE, None),
        (column::ATTRIBUTES, None),
        (column::RESOURCE, None),
        (column::SCOPE_ATTRIBUTES, None),
        (column::EVENTS, Some(List::Events)),
        (column::LINKS, Some(List::Links)),
    ];
    let options = columns.map(|(index, list)| {
        Expr::AnyIn(Box::new(AnyInColumn { slot: inputs.stored(index), list, test: test.clone() }))
    });
    let any = Expr::Logical(LogicalOp::Or, options.into());
    Some(if negated { Expr::Not(Box::new(any)) } else { any })
}

impl AnyInColumn {
    pub(crate) fn holds(&self, at: At<'_>) -> bool {
        let passes = |value: Value<'_>| match &self.test {
            Test::Compare(op, literal) => Scalar::from(value).compare(*op, literal.value(at)),
            Test::Matches(_, shortcut) if !shortcut.allows(value) => false,
            Test::Matches(pattern, _) => match value.elements() {
                Some(mut elements) => elements.any(|element| pattern.matches(&element.text())),
                None => pattern.matches(&value.text()),
            },
        };
        let in_cell = |view: &View, row: usize| match view.bytes(row) {
            Some(set) => attributes::entries(set).any(|(_, encoded)| passes(Value::decode(encoded))),
            None => view.text(row).is_some_and(|text| !text.is_empty() && passes(Value::String(text))),
        };
        let view = at.view(self.slot);
        let Some(list) = self.list else { return in_cell(view, at.row) };
        view.items(at.row).any(|item| {
            in_cell(view.field(list.attributes()), item)
                || (list == List::Events && in_cell(view.field(event::NAME), item))
        })
    }
}
