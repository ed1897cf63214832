//! The range aggregations of a query.

use sextant_logql::{LogExpr, RangeAggregation, Unwrap};
use sextant_logql_pipeline::LabelUse;
use sextant_promql_eval::Steps;

use crate::{
    accumulator::Work,
    function::Function,
    windows::{Buckets, Windows},
};

/// One aggregation over the windows of a query. Equal aggregations share a leaf. Planning a query with the same options
/// yields the same leaves in the same order on any machine.
#[derive(Clone, Debug)]
pub struct Leaf {
    /// The log query that selects the lines.
    pub log: LogExpr,
    /// How to extract a line's value.
    pub unwrap: Option<Unwrap>,
    /// The labels that identify a line's series. Others need not be extracted.
    pub labels: LabelUse,
    /// The value of a line is the length of its text.
    pub needs_text: bool,
    /// Start of the first window in nanoseconds, exclusive.
    pub from_ns: i64,
    /// End of the last window in nanoseconds, inclusive.
    pub to_ns: i64,
    /// Whether `labels` comes from the aggregation's own `by` or `without`. Otherwise each reader adds the labels it
    /// needs.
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

    /// A leaf that counts the lines in an inclusive range of nanoseconds, for [`into_counts`](crate::Accumulator::into_counts). Only
    /// memory limits its series. Returns `None` unless the buckets [fit](Buckets::fit).
    pub fn counts(
        log: LogExpr,
        labels: LabelUse,
        range: (i64, i64),
        buckets: Option<Buckets>,
    ) -> Option<Self> {
        let work = Work {
            function: Function::Count,
            windows: Windows::of_buckets(range, buckets)?,
            steps: Steps::instant(0),
            max_series: usize::MAX,
            max_samples: usize::MAX,
        };
        let (from_ns, to_ns) = (range.0.saturating_sub(1), range.1);
        Some(Self { log, unwrap: None, labels, needs_text: false, from_ns, to_ns, grouped: true, work })
    }

    /// Returns a human-readable description of the aggregation and its lines.
    pub fn describe(&self) -> String {
        let grouping = match &self.labels {
            LabelUse::All => String::new(),
            LabelUse::Only(names) => format!(" by ({})", names.join(", ")),
            LabelUse::Apart { stream, metadata } => {
                format!(" by ({})", [&stream[..], metadata].concat().join(", "))
            }
            LabelUse::Except(names) => format!(" without ({})", names.join(", ")),
        };
        let unwrap = self.unwrap.as_ref().map_or_else(String::new, |unwrap| format!(" {unwrap}"));
        format!("{:?}{grouping} of {}{unwrap}", self.work.function, self.log)
    }

    /// Whether lines may be added in bulk with [`Accumulator::add_counts`](crate::Accumulator::add_counts).
    pub fn takes_counts(&self) -> bool {
        self.work.function.takes_counts()
    }
}
