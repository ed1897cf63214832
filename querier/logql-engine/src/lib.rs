//! Scans of recent lines and blocks: the leaf nodes of LogQL and SQL plans.
//!
//! A [`LogView`] is the data visible to one query. It prunes rows by stream, by time and by the blocks' word, id and
//! field indexes. The partitions of a scan read the remaining rows and run the pipeline. They keep the newest lines
//! ([`LineScan`]), aggregate windows ([`SampleScan`]) or return rows ([`RowScan`]).
//!
//! **Architecture Invariant:** this crate does not write, use HTTP, spawn tasks, or depend on Arrow or DataFusion. The
//! plan runs the partitions and merges their output.

mod alike;
mod error;
mod fields;
mod lent;
mod lines;
mod patterns;
mod periods;
mod plan;
mod retention;
mod rows;
mod samples;
mod scan;
mod selection;
mod sieve;
mod streams;
mod view;

pub use error::LogError;
pub use lent::read_memory;
pub use lines::{Direction, FoundLine, FoundLines, LinePages, LineScan, LinesOptions, drops_lines};
pub use patterns::PatternCount;
pub use periods::Periods;
pub use plan::texts_of_regex;
pub use rows::{LineRows, RowCursor, RowScan};
pub use samples::SampleScan;
pub use scan::Scan;
pub use selection::LineSelection;
pub use streams::StreamCount;
pub use view::{LogSource, LogView, ScanStats, Slice};
