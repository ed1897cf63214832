//! Names of a block's objects.

/// One row per series.
pub const SERIES: &str = "series.parquet";
/// One row per stored value.
pub const SAMPLES: &str = "samples.parquet";
/// Timestamps.
pub const GRID: &str = "grid.parquet";
/// One row per native histogram.
pub const HISTOGRAMS: &str = "histograms.parquet";
/// One row per exemplar.
pub const EXEMPLARS: &str = "exemplars.parquet";
/// One row per metric family and description.
pub const METADATA: &str = "metadata.parquet";
/// What a rollup omits.
pub const RUNS: &str = "runs.parquet";
/// The sidecar.
pub const INDEX: &str = "index";
/// Checksums of the chunks of all other objects.
pub const CHECKSUMS: &str = "checksums";

/// One row per log line.
pub const LINES: &str = "lines.parquet";
/// Log line templates.
pub const TEMPLATES: &str = "templates.parquet";
/// Labels of log streams.
pub const STREAMS: &str = "streams.parquet";
/// The SQL statement that reconstructs the text of the lines.
pub const LINES_SQL: &str = "lines.sql";
/// What opening a log block reads.
pub const SUMMARY: &str = "summary";
/// A copy of the metadata of a large log block of format 3.
pub const OUTLINE: &str = "outline";
/// A copy of the whole footer: of a large span block, or of a large log block of 0.4.0.
pub const OPENING: &str = "opening";

/// The rows of a table.
pub const ROWS: &str = "rows.parquet";
/// The trees that the stacks of a table refer to.
pub const STACKS: &str = "stacks.parquet";
/// The texts that the stacks of a table block of version 1 refer to.
pub const SYMBOLS: &str = "symbols.json.zst";

/// The objects that a block can do without.
pub const COPIES: [&str; 2] = [OPENING, OUTLINE];

/// Every object a block may have, except [`COPIES`]. Cache keys use the index in this list.
pub const ALL: [&str; 17] = [
    SERIES, SAMPLES, GRID, HISTOGRAMS, EXEMPLARS, METADATA, INDEX, CHECKSUMS, LINES, TEMPLATES, STREAMS,
    LINES_SQL, ROWS, SYMBOLS, RUNS, SUMMARY, STACKS,
];
