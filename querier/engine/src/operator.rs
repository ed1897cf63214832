//! The parts that the operators and scans of all languages are built from.

mod clock;
mod columns;
pub(crate) mod estimate;
mod exec;
mod hints;
mod join_keys;
mod scan;

pub(crate) use self::{
    clock::{clocked, clocked_stream},
    columns::{map_column, map_entry_fields, map_type, time_type},
    exec::{Batches, Inputs, StreamExec, StreamOperator},
    hints::{Hint, Hints, SortBound, Target},
    join_keys::{JoinKeys, KeySet, matcher},
    scan::forward_scan,
};
