//! The aggregations over lines that a query has.

use sextant_logql::{LogExpr, RangeAggregation, Unwrap};
use sextant_logql_pipeline::LabelUse;

use crate::{accumulator::Work, function::Function};

/// One aggregation over the windows of a query. Equal ones occur once. A query that is planned again with the same options has the same
/// leaves in the same order, on any machine.
#[derive(Clone, Debug)]
pub struct Leaf {
    /// The lines.
    pub log: LogExpr,
    /// What their value is.
    pub unwrap: Option<Unwrap>,
    /// Which labels of a line make its series. Others need not be found.
    pub labels: LabelUse,
    /// The value of a line is the length of its text.
    pub needs_text: bool,
    /// Where the first window begins, nanoseconds. A line of this very time is not in it.
    pub from_ns: i64,
    /// Where the last window ends, nanoseconds. A line of this very time is in it.
    pub to_ns: i64,
    /// The labels are those of the aggregation's own `by` or `without`; else each reader adds to them what it looks at.
    pub(crate) grouped: bool,
    pub(crate) work: Work,
}

impl Leaf {
    pub(crate) fn new(range: &RangeAggregation, labels: LabelUse, work: Work) -> Self {
        Self {
            log: range.log.clone(),
            unwrap: range.unwrap.clone(),
            labels,
            needs_text: work.function == Function::Bytes,
            from_ns: work.windows.from_ns,
            to_ns: work.windows.to_ns,
            grouped: range.grouping.is_some(),
            work,
        }
    }

    /// What is computed of which lines, for a person.
    pub fn describe(&self) -> String {
        let grouping = match &self.labels {
            LabelUse::All => String::new(),
            LabelUse::Only(names) => format!(" by ({})", names.join(", ")),
            LabelUse::Except(names) => format!(" without ({})", names.join(", ")),
        };
        let unwrap = self.unwrap.as_ref().map_or_else(String::new, |unwrap| format!(" {unwrap}"));
        format!("{:?}{grouping} of {}{unwrap}", self.work.function, self.log)
    }

    /// Whether lines may be added many at a time, by [`Accumulator::add_counts`](crate::Accumulator::add_counts).
    pub fn takes_counts(&self) -> bool {
        self.work.function.takes_counts()
    }
}
