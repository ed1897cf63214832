//! Rollups: the few samples of each time bucket that describe it. The layout is in `docs/reference/rollups.md`.
//!
//! A rollup is a metric block of its own, stored among the objects of another under a name prefix. It holds real samples, so
//! every reader of blocks can read it. One more table says how many samples were omitted between them. A *downsampled* block has
//! only rollups left.

mod fill;
mod run;
mod table;
mod thin;
mod write;

pub use fill::{fill_omitted, filled_samples_max};
pub use run::{SampleRun, Stretch, stretches};
pub(crate) use table::RunGroup;
pub use thin::is_counter;
pub use write::RollupWriter;
