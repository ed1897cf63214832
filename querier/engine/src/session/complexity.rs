//! The fixed limits on the size of a statement and its plan.

use datafusion::error::DataFusionError;

use crate::error::QueryError;

/// Levels of an expression.
pub(crate) const DEPTH_MAX: usize = 1000;
/// Nodes of a statement after CTEs, aliases, parameters and grouping sets are expanded.
pub const NODES_MAX: usize = 200_000;
/// A literal or name counts as one more node for each of these bytes.
pub(crate) const TEXT_BYTES_PER_NODE: usize = 128;
/// Bytes of a type's name.
pub(crate) const TYPE_TEXT_MAX: usize = 512;
/// Fields and fixed-size elements of a type.
pub(crate) const TYPE_SIZE_MAX: usize = 4096;

/// A statement exceeds a fixed limit.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the statement is too complex: it exceeds the limit of {max} {what}")]
pub struct TooComplex {
    what: &'static str,
    max: usize,
}

/// Fails if `count` exceeds `max`.
pub fn at_most(count: usize, max: usize, what: &'static str) -> Result<(), TooComplex> {
    if count > max { Err(TooComplex { what, max }) } else { Ok(()) }
}

impl From<TooComplex> for QueryError {
    fn from(e: TooComplex) -> Self {
        Self::BadRequest(e.to_string())
    }
}

impl From<TooComplex> for DataFusionError {
    fn from(e: TooComplex) -> Self {
        QueryError::from(e).into()
    }
}
