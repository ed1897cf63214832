//! The syntax tree: queries and spanset pipelines.
//!
//! A tree from the parser is valid and normalized, as each node describes. It has no nodes for parentheses or for
//! unsupported features.

/// Defines an enum whose variants each have one spelling in queries.
macro_rules! keywords {
    ($(#[$meta:meta])* $name:ident { $($(#[$doc:meta])* $variant:ident = $text:literal,)+ }) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            $($(#[$doc])* #[doc = concat!("`", $text, "`")] $variant,)+
        }

        impl $name {
            /// All variants, in declaration order.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// Returns the spelling in queries.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)+
                }
            }

            /// The inverse of [`Self::as_str`].
            pub fn from_name(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|variant| variant.as_str() == name)
            }
        }
    };
}

mod field;
mod field_expr;
mod metrics;
mod walk;

pub use field::{Attribute, Field, Intrinsic, Scope};
pub use field_expr::{
    ArithmeticOp, ComparisonOp, FieldExpr, Literal, LogicalOp, Number, Pattern, SpanKind, Status, Type,
};
pub use metrics::{Compare, MetricsAggregation, MetricsExpr, MetricsFunction, RankOp};

/// A whole query.
#[derive(Debug, Clone, PartialEq)]
pub struct Query {
    pub expr: Expr,
    pub hints: Hints,
}

/// A query without its hints, by the kind of result.
#[derive(Debug, Clone, PartialEq)]
pub enum Expr {
    /// Returns spansets.
    Search(Pipeline),
    /// Returns time series.
    Metrics(MetricsExpr),
    /// Returns time series, but cannot be an operand.
    Compare(Box<Compare>),
}

/// The hints in `with(…)`. Unknown hints are dropped, and the last of a repeated hint wins.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Hints {
    /// Return the newest matching traces instead of the first ones found.
    pub most_recent: bool,
    /// The maximum number of exemplars. `false` is 0, and `true` leaves it unset.
    pub exemplars: Option<u64>,
    pub sample: Option<Sampling>,
    /// The fraction of spans to read, in (0, 1].
    pub span_sample: Option<f64>,
    /// The fraction of traces to read, in (0, 1].
    pub trace_sample: Option<f64>,
}

/// The value of the `sample` hint.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Sampling {
    /// `true`: the engine chooses the fraction.
    Adaptive,
    /// A fraction in (0, 1].
    Fraction(f64),
}

/// Stages joined by `|`. The input of a query's first stage is one spanset per trace, with all of its spans.
#[derive(Debug, Clone, PartialEq)]
pub struct Pipeline {
    /// Not empty. The first is not [`Stage::Coalesce`], and none is directly a [`SpansetExpr::Pipeline`].
    pub stages: Vec<Stage>,
}

impl Pipeline {
    /// `{ condition }`
    pub fn of_filter(condition: FieldExpr) -> Self {
        Self { stages: vec![Stage::Spanset(SpansetExpr::Filter(condition))] }
    }
}

/// A step from spansets to spansets.
#[derive(Debug, Clone, PartialEq)]
pub enum Stage {
    /// Evaluates the expression on each spanset.
    Spanset(SpansetExpr),
    /// `count() > 1`: keeps or drops whole spansets.
    Aggregate(AggregateFilter),
    /// `by(…)`: splits each spanset by the value of an expression, which reads at least one field.
    By(FieldExpr),
    /// `coalesce()`: merges the spansets of each trace.
    Coalesce,
    /// `select(…)`: adds these distinct fields to the result.
    Select(Vec<Field>),
}

/// Selects spans from a spanset. Both operands of an operator get the same input.
#[derive(Debug, Clone, PartialEq)]
pub enum SpansetExpr {
    /// `{ … }`: the spans for which a boolean or dynamic expression is true. `{}` is `{ true }`.
    Filter(FieldExpr),
    /// The spans of both operands. For `&&`, neither may be empty.
    Logical { op: LogicalOp, lhs: Box<SpansetExpr>, rhs: Box<SpansetExpr> },
    /// Selects by whether a span of `rhs` is the child, descendant and so on of a span of `lhs`.
    Structural { relation: Relation, mode: StructuralMode, lhs: Box<SpansetExpr>, rhs: Box<SpansetExpr> },
    /// A pipeline in parentheses, as an operand. It is never a single [`Stage::Spanset`].
    Pipeline(Pipeline),
}

keywords! {
    /// What a span of the right operand is to a span of the left operand.
    Relation {
        Child = ">",
        Descendant = ">>",
        Parent = "<",
        Ancestor = "<<",
        Sibling = "~",
    }
}

/// Which spans a structural operator returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum StructuralMode {
    /// `>`: the right operand's spans that have the relation.
    Related,
    /// `!>`: the right operand's spans that do not.
    Negated,
    /// `&>`: the related spans of both operands.
    Union,
}

/// Compares an aggregate of a spanset with a constant.
#[derive(Debug, Clone, PartialEq)]
pub struct AggregateFilter {
    pub aggregate: Aggregate,
    pub op: ComparisonOp,
    pub value: Number,
}

/// A number computed from a spanset.
#[derive(Debug, Clone, PartialEq)]
pub enum Aggregate {
    /// `count()`
    Count,
    /// An aggregate of a numeric or dynamic expression, which reads at least one field.
    Values(AggregateOp, FieldExpr),
}

keywords! {
    /// An aggregate function of values.
    AggregateOp {
        Min = "min",
        Max = "max",
        Sum = "sum",
        Avg = "avg",
    }
}
