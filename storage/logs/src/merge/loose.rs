//! Decoded rows that a merge has yet to write.

use sextant_model::Labels;

use crate::{LogRow, LogSource, MetadataBuf, Run};

/// Bytes of a row besides its texts: its reference, the copies of that while it is sorted, and the end of its line.
pub(super) const ROW_BYTES: usize = 3 * size_of::<LogRow>() + size_of::<usize>();

/// Buffered rows. [`LogRow::batch`] is the position of a row's line in `ends`, which also gives the arrival order, and
/// [`LogRow::row`] is the number of its metadata pairs.
pub(super) struct Loose {
    streams: Vec<Labels>,
    pub rows: Vec<LogRow>,
    /// For each row its line, then its metadata as name, value, name …
    text: String,
    ends: Vec<usize>,
    /// The first and the last time of each stream's rows.
    times: Vec<Option<(i64, i64)>>,
}

impl Loose {
    pub fn new(streams: Vec<Labels>) -> Self {
        let times = vec![None; streams.len()];
        Self { streams, rows: Vec::new(), text: String::new(), ends: Vec::new(), times }
    }

    pub fn bytes(&self) -> usize {
        self.text.len()
            + self.rows.len() * ROW_BYTES
            + (self.ends.len() - self.rows.len()) * size_of::<usize>()
    }

    pub fn clear(&mut self) {
        for row in self.rows.drain(..) {
            self.times[row.stream as usize] = None;
        }
        self.text.clear();
        self.ends.clear();
    }

    pub fn add(&mut self, stream: u32, timestamp_ns: i64, line: &str, metadata: &MetadataBuf) {
        let first = self.ends.len();
        for text in [line].into_iter().chain(metadata.stored_pairs().flat_map(<[&str; 2]>::from)) {
            self.text.push_str(text);
            self.ends.push(self.text.len());
        }
        let pairs = (self.ends.len() - first) / 2;
        self.rows.push(LogRow { timestamp_ns, stream, batch: first as u32, row: pairs as u32 });
        let (min_ns, max_ns) = self.times[stream as usize].unwrap_or((timestamp_ns, timestamp_ns));
        self.times[stream as usize] = Some((min_ns.min(timestamp_ns), max_ns.max(timestamp_ns)));
    }

    /// Whether a run overlaps the time range of its stream's rows. `streams` maps the runs' stream numbers to those used here.
    pub fn overlaps(&self, runs: &[Run], streams: &[u32]) -> bool {
        runs.iter().any(|run| {
            let times = self.times[streams[run.stream as usize] as usize];
            times.is_some_and(|times| run.overlaps(times))
        })
    }

    fn piece(&self, at: usize) -> &str {
        &self.text[at.checked_sub(1).map_or(0, |before| self.ends[before])..self.ends[at]]
    }
}

impl LogSource for Loose {
    fn streams(&self) -> &[Labels] {
        &self.streams
    }

    fn rows(&self) -> Vec<LogRow> {
        self.rows.clone()
    }

    fn line(&self, row: &LogRow) -> &str {
        self.piece(row.batch as usize)
    }

    fn metadata(&self, row: &LogRow) -> impl Iterator<Item = (&str, &str)> {
        let names = (row.batch as usize + 1..).step_by(2).take(row.row as usize);
        names.map(|name| (self.piece(name), self.piece(name + 1)))
    }
}
