//! Field expressions, compiled against input columns and evaluated for one span.

use sextant_tables::{
    Column,
    attributes::{self, Value},
    spans::{column, event, link, parse_id},
};
use sextant_traceql::{
    ArithmeticOp, Attribute, ComparisonOp, Field, FieldExpr, Intrinsic, Literal, LogicalOp, Pattern, Scope,
};

use crate::{
    Inputs, Spans, Trace,
    inputs::{Slot, View},
    scalar::Scalar,
    wildcard::{self, AnyInColumn},
};

/// The span for which an expression is evaluated.
#[derive(Clone, Copy)]
pub(crate) struct At<'a> {
    pub(crate) spans: &'a Spans,
    pub(crate) row: usize,
    /// The chosen event and link, by [`List`]. Without a choice, a field is that of the first one that has it.
    pub(crate) items: [Option<usize>; 2],
    /// The trace and the span's index in it, if whole traces are read.
    pub(crate) trace: Option<(&'a Trace<'a>, usize)>,
}

impl<'a> At<'a> {
    pub(crate) fn row(spans: &'a Spans, row: usize) -> Self {
        Self { spans, row, items: [None; 2], trace: None }
    }

    #[inline]
    pub(crate) fn view(&self, slot: Slot) -> &'a View {
        &self.spans.views[slot]
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum List {
    Events,
    Links,
}

impl List {
    pub(crate) fn of(field: &Field) -> Option<Self> {
        match field {
            Field::Intrinsic(Intrinsic::EventName | Intrinsic::EventTimeSinceStart)
            | Field::Attribute(Attribute { scope: Some(Scope::Event), .. }) => Some(Self::Events),
            Field::Intrinsic(Intrinsic::LinkTraceId | Intrinsic::LinkSpanId)
            | Field::Attribute(Attribute { scope: Some(Scope::Link), .. }) => Some(Self::Links),
            _ => None,
        }
    }

    pub(crate) fn slot(self, inputs: &mut Inputs) -> Slot {
        inputs.stored([column::EVENTS, column::LINKS][self as usize])
    }

    /// The index of the attributes among an item's fields.
    pub(crate) fn attributes(self) -> usize {
        [event::ATTRIBUTES, link::ATTRIBUTES][self as usize]
    }
}

#[derive(Clone, Debug)]
pub(crate) enum ItemField {
    Attribute(String),
    Name,
    /// With the slot of the span's start.
    SinceStart(Slot),
    Id(usize),
}

#[derive(Clone, Debug)]
pub(crate) enum Expr {
    Literal(Literal),
    Id(Vec<u8>),
    Text(Slot),
    Keyword(Slot),
    Duration(Slot),
    /// A missing parent id is all zeros.
    StoredId(Slot),
    HasId(Slot),
    Attribute(Slot),
    /// The span's attribute, or else the resource's.
    Either(Slot, Slot),
    Item(List, Slot, ItemField),
    AnyIn(Box<AnyInColumn>),
    OfTrace(Intrinsic),
    Not(Box<Expr>),
    Negate(Box<Expr>),
    Logical(LogicalOp, Vec<Expr>),
    Comparison(ComparisonOp, Box<[Expr; 2]>),
    Matches(Box<(Expr, Pattern)>, bool),
    IsNil(Box<Expr>, bool),
    Arithmetic(ArithmeticOp, Box<[Expr; 2]>),
}

/// Whether a field's value depends on other spans.
pub(crate) fn is_of_trace(field: &Field) -> bool {
    use Intrinsic::*;
    matches!(
        field,
        Field::Intrinsic(
            ChildCount
                | TraceDuration
                | RootName
                | RootService
                | NestedSetLeft
                | NestedSetRight
                | NestedSetParent
        )
    )
}

/// Recognizes `nestedSetParent < 0` and its like, which only ask whether a span has a parent id. Returns the answer for roots.
pub(crate) fn root_test(expr: &FieldExpr) -> Option<bool> {
    let FieldExpr::Comparison { op, lhs, rhs } = expr else { return None };
    let (
        FieldExpr::Field(Field::Intrinsic(Intrinsic::NestedSetParent)),
        FieldExpr::Literal(Literal::Number(bound)),
    ) = (&**lhs, &**rhs)
    else {
        return None;
    };
    let bound = Scalar::from(*bound);
    let result = |value| Scalar::Int(value).compare(*op, bound);
    (bound.number()? <= 0.0 && result(0) == result(1) && result(-1) != result(0)).then(|| result(-1))
}

impl Expr {
    pub(crate) fn compile(expr: &FieldExpr, inputs: &mut Inputs) -> Self {
        if let Some(for_roots) = root_test(expr) {
            let has_parent = Self::HasId(inputs.stored(column::PARENT_SPAN_ID));
            return if for_roots { Self::Not(Box::new(has_parent)) } else { has_parent };
        }
        if let Some(any) = wildcard::compile(expr, inputs) {
            return any;
        }
        let mut compile = |expr| Self::compile(expr, inputs);
        match expr {
            FieldExpr::Literal(literal) => Self::Literal(literal.clone()),
            FieldExpr::Field(field) => Self::field(field, inputs),
            FieldExpr::Not(operand) => Self::Not(Box::new(compile(operand))),
            FieldExpr::Negate(operand) => Self::Negate(Box::new(compile(operand))),
            FieldExpr::Logical { op, operands } => Self::Logical(*op, operands.iter().map(compile).collect()),
            FieldExpr::Comparison { op, lhs, rhs } => {
                let rhs = id_literal(lhs, rhs).map_or_else(|| compile(rhs), Self::Id);
                Self::Comparison(*op, Box::new([compile(lhs), rhs]))
            }
            FieldExpr::Matches { operand, pattern, negated } => {
                Self::Matches(Box::new((compile(operand), (**pattern).clone())), *negated)
            }
            FieldExpr::IsNil { operand, negated } => Self::IsNil(Box::new(compile(operand)), *negated),
            FieldExpr::Arithmetic { op, lhs, rhs } => {
                Self::Arithmetic(*op, Box::new([compile(lhs), compile(rhs)]))
            }
        }
    }

    pub(crate) fn field(field: &Field, inputs: &mut Inputs) -> Self {
        if let Field::Intrinsic(
            Intrinsic::ChildCount
            | Intrinsic::NestedSetLeft
            | Intrinsic::NestedSetRight
            | Intrinsic::NestedSetParent,
        ) = field
        {
            inputs.need_tree();
        }
        if *field == Field::Intrinsic(Intrinsic::ChildCount) {
            inputs.need_all_spans();
        }
        let item = |list: List, field, inputs: &mut Inputs| Self::Item(list, list.slot(inputs), field);
        let intrinsic = match field {
            Field::Intrinsic(intrinsic) => *intrinsic,
            Field::Attribute(Attribute { scope, name }) => {
                let mut slot = |column| inputs.slot(Column::Attribute(column, name.as_str().into()));
                return match scope {
                    None => Self::Either(slot(column::ATTRIBUTES), slot(column::RESOURCE)),
                    Some(Scope::Span) => Self::Attribute(slot(column::ATTRIBUTES)),
                    Some(Scope::Resource) => Self::Attribute(slot(column::RESOURCE)),
                    Some(Scope::Instrumentation) => Self::Attribute(slot(column::SCOPE_ATTRIBUTES)),
                    Some(Scope::Event) => item(List::Events, ItemField::Attribute(name.clone()), inputs),
                    Some(Scope::Link) => item(List::Links, ItemField::Attribute(name.clone()), inputs),
                };
            }
        };
        use Intrinsic::*;
        match intrinsic {
            SpanId => Self::StoredId(inputs.stored(column::SPAN_ID)),
            ParentId => Self::StoredId(inputs.stored(column::PARENT_SPAN_ID)),
            TraceId => Self::StoredId(inputs.stored(column::TRACE_ID)),
            Name => Self::Text(inputs.stored(column::NAME)),
            StatusMessage => Self::Text(inputs.stored(column::STATUS_MESSAGE)),
            InstrumentationName => Self::Text(inputs.stored(column::SCOPE_NAME)),
            InstrumentationVersion => Self::Text(inputs.stored(column::SCOPE_VERSION)),
            Kind => Self::Keyword(inputs.stored(column::KIND)),
            Status => Self::Keyword(inputs.stored(column::STATUS)),
            Duration => Self::Duration(inputs.stored(column::DURATION)),
            EventName => item(List::Events, ItemField::Name, inputs),
            EventTimeSinceStart => {
                item(List::Events, ItemField::SinceStart(inputs.stored(column::TIME)), inputs)
            }
            LinkTraceId => item(List::Links, ItemField::Id(link::TRACE_ID), inputs),
            LinkSpanId => item(List::Links, ItemField::Id(link::SPAN_ID), inputs),
            ChildCount | TraceDuration | RootName | RootService | NestedSetLeft | NestedSetRight
            | NestedSetParent => Self::OfTrace(intrinsic),
        }
    }

    /// The dictionary column that alone determines a field's value, if there is one.
    pub(crate) fn dictionary(&self) -> Option<Slot> {
        match self {
            Self::Text(slot) | Self::Keyword(slot) | Self::Attribute(slot) => Some(*slot),
            Self::AnyIn(column) => Some(column.slot),
            _ => None,
        }
    }

    #[inline]
    pub(crate) fn is_true(&self, at: At<'_>) -> bool {
        self.value(at).test(false, |value| Some(value == Scalar::Bool(true)))
    }

    pub(crate) fn value<'a>(&'a self, at: At<'a>) -> Scalar<'a> {
        let attribute =
            |slot| at.view(slot).bytes(at.row).map(|encoded| Scalar::from(Value::decode(encoded)));
        match self {
            Self::Literal(Literal::Bool(value)) => Scalar::Bool(*value),
            Self::Literal(Literal::Number(number)) => (*number).into(),
            Self::Literal(Literal::String(text)) => Scalar::String(text),
            Self::Literal(Literal::Status(status)) => Scalar::Keyword(status.as_str()),
            Self::Literal(Literal::Kind(kind)) => Scalar::Keyword(kind.as_str()),
            Self::Id(id) => Scalar::Id(id),
            Self::Text(slot) => Scalar::String(at.view(*slot).text(at.row).unwrap_or("")),
            Self::Keyword(slot) => Scalar::Keyword(at.view(*slot).text(at.row).unwrap_or("")),
            Self::Duration(slot) => Scalar::Duration(at.view(*slot).int(at.row).max(0)),
            Self::StoredId(slot) => Scalar::Id(at.view(*slot).bytes(at.row).unwrap_or(&[0; 8])),
            Self::HasId(slot) => Scalar::Bool(at.view(*slot).bytes(at.row).is_some()),
            Self::Attribute(slot) => attribute(*slot).unwrap_or(Scalar::Nil),
            Self::Either(span, resource) => {
                attribute(*span).or_else(|| attribute(*resource)).unwrap_or(Scalar::Nil)
            }
            Self::Item(list, slot, field) => {
                let view = at.view(*slot);
                let mut items =
                    at.items[*list as usize].map_or_else(|| view.items(at.row), |item| item..item + 1);
                items.find_map(|item| field.value(*list, view, item, at)).unwrap_or(Scalar::Nil)
            }
            Self::AnyIn(column) => Scalar::Bool(column.holds(at)),
            Self::OfTrace(intrinsic) => {
                at.trace.map_or(Scalar::Nil, |(trace, span)| trace.intrinsic(*intrinsic, span))
            }
            Self::Not(operand) => match operand.value(at) {
                Scalar::Bool(value) => Scalar::Bool(!value),
                _ => Scalar::Nil,
            },
            Self::Negate(operand) => Scalar::Int(0).arithmetic(ArithmeticOp::Sub, operand.value(at)),
            Self::Logical(LogicalOp::And, operands) => {
                Scalar::Bool(operands.iter().all(|operand| operand.is_true(at)))
            }
            Self::Logical(LogicalOp::Or, operands) => {
                Scalar::Bool(operands.iter().any(|operand| operand.is_true(at)))
            }
            Self::Comparison(op, operands) => {
                Scalar::Bool(operands[0].value(at).compare(*op, operands[1].value(at)))
            }
            Self::Matches(operands, negated) => {
                Scalar::Bool(operands.0.value(at).test(*negated, |value| match value {
                    Scalar::String(text) => Some(operands.1.matches(text) != *negated),
                    Scalar::Id(id) => Some(operands.1.matches(&hex::encode(id)) != *negated),
                    _ => None,
                }))
            }
            Self::IsNil(operand, negated) => Scalar::Bool((operand.value(at) == Scalar::Nil) != *negated),
            Self::Arithmetic(op, operands) => operands[0].value(at).arithmetic(*op, operands[1].value(at)),
        }
    }
}

impl ItemField {
    fn value<'a>(&self, list: List, view: &'a View, item: usize, at: At<'a>) -> Option<Scalar<'a>> {
        match self {
            Self::Attribute(key) => {
                attributes::get(view.field(list.attributes()).bytes(item)?, key).map(Scalar::from)
            }
            Self::Name => view.field(event::NAME).text(item).map(Scalar::String),
            Self::SinceStart(start) => Some(Scalar::Duration(
                view.field(event::TIME).int(item).saturating_sub(at.view(*start).int(at.row)),
            )),
            Self::Id(field) => view.field(*field).bytes(item).map(Scalar::Id),
        }
    }
}

/// The id that a string stands for when it is compared with an id.
pub(crate) fn id_literal(field: &FieldExpr, literal: &FieldExpr) -> Option<Vec<u8>> {
    let (FieldExpr::Field(Field::Intrinsic(field)), FieldExpr::Literal(Literal::String(text))) =
        (field, literal)
    else {
        return None;
    };
    match field {
        Intrinsic::TraceId | Intrinsic::LinkTraceId => parse_id::<16>(text).map(Vec::from),
        Intrinsic::SpanId | Intrinsic::ParentId | Intrinsic::LinkSpanId => parse_id::<8>(text).map(Vec::from),
        _ => None,
    }
}
