//! PromQL's semantics as columnar operators.
//!
//! [`plan`] turns a parsed expression into a tree of [`Node`]s. Each is an operator with children and a pure,
//! synchronous function of their values ([`Node::apply`]). Raw samples enter as `sextant_model::SeriesSet`, flow
//! through the tree as [`StepBlock`]s (series × steps, contiguous rows), and leave as a [`QueryResult`]. An engine
//! drives the tree itself and splits nodes as [`Node::split`] allows. [`evaluate`] drives it on one thread.
//!
//! **Architecture Invariant:** this crate does no I/O, never awaits, and does not depend on Arrow or DataFusion. There
//! are no virtual calls per sample. Results, including annotations, match those of Prometheus.

mod aggregate;
mod annotations;
mod binary;
mod bits;
mod block;
mod cancel;
mod context;
mod count_values;
mod date;
mod describe;
pub mod distribute;
mod error;
mod evaluate;
mod format;
mod functions;
mod groups;
mod histogram;
mod info;
mod kahan;
mod labels;
mod memory;
mod names;
mod node;
mod params;
mod peak;
mod plan;
mod quantile;
mod range;
mod rank;
mod result;
mod rollup;
mod select;
mod step_counts;
mod steps;
mod subquery;
pub mod testing;
mod value;

pub use aggregate::{Aggregate, AggregateKind, Partial};
pub use annotations::{Annotation, Annotations, Severity, line_and_column};
pub use binary::{ScalarBinary, SetOperation, VectorBinary, VectorScalar};
pub use block::{Cell, Row, StepBlock};
pub use cancel::CancelFlag;
pub use context::EvalContext;
pub use error::EvalError;
pub use evaluate::{SeriesProvider, evaluate};
pub use format::{go_float, plain_float};
pub use functions::{Absent, ScalarFunction, Sort, SortKey};
pub use groups::Grouping;
pub use kahan::Kahan;
pub use labels::LabelRewrite;
pub use memory::{MemoryCharge, QueryMemory, SharedBudget};
pub use node::{Node, Operator, Split};
pub use params::{EvalParams, QueryKind};
pub use plan::{Plan, SelectorRange, plan};
pub use range::SortedWindow;
pub use rank::Rank;
pub use result::{MatrixSeries, QueryResult, finish, shape};
pub use rollup::{SampleNeeds, count_marker};
pub use select::{InstantOutput, InstantSelect, Select, SelectorTime};
pub use step_counts::FirstUser;
pub use steps::Steps;
pub use value::{RawSeries, Scalars, Value};
