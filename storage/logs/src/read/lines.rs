//! Caches the reconstructed lines of streams that are read repeatedly.
//!
//! A row group holds a few hundred rows per stream, but a page holds thousands of rows from all streams. Repeated
//! searches in one stream would decompress the same pages each time, so the second read of a small run reconstructs all
//! its lines and caches them.

use std::{ops::Range, sync::Arc};

use memchr::memmem::Finder;
use sextant_compile_once::compile_once;
use sextant_storage::{CacheKey, ReadStats, Result};

use super::{LogBlockReader, LogNeeds, MetadataBuf};
use crate::{Deleted, sidecar::Run};

/// Runs with more bytes than this are not cached.
const BYTES_MAX: u64 = 1 << 20;

/// The lines of a stream in a row group, in row order.
#[derive(Debug, Default)]
pub struct RunLines {
    timestamps_ns: Vec<i64>,
    text: String,
    /// End offset of each row's line.
    ends: Vec<u32>,
    /// Concatenated metadata names and values, and their end offsets.
    metadata: String,
    metadata_ends: Vec<u32>,
    /// For each row, the end of its entries in `metadata_ends`.
    metadata_of: Vec<u32>,
}

/// Cache marker for a run that has been read once.
struct ReadOnce;

/// Returns the range of part `i`, given the end offsets of consecutive parts.
fn part(ends: &[u32], i: usize) -> Range<usize> {
    let from = i.checked_sub(1).map_or(0, |before| ends[before]);
    from as usize..ends[i] as usize
}

impl RunLines {
    /// Reads of more rows than this from a row group use the columns instead.
    pub const ROWS_MAX: u32 = 1 << 10;

    fn push(&mut self, timestamp_ns: i64, line: &str, metadata: &MetadataBuf) {
        self.timestamps_ns.push(timestamp_ns);
        self.text.push_str(line);
        self.ends.push(self.text.len() as u32);
        for text in metadata.pairs().flat_map(|(name, value)| [name, value]) {
            self.metadata.push_str(text);
            self.metadata_ends.push(self.metadata.len() as u32);
        }
        self.metadata_of.push(self.metadata_ends.len() as u32);
    }

    fn memory(&self) -> usize {
        let numbers = self.ends.len() + self.metadata_ends.len() + self.metadata_of.len();
        self.timestamps_ns.len() * 8 + self.text.len() + self.metadata.len() + numbers * 4
    }

    /// The timestamp of each row in nanoseconds.
    pub fn timestamps_ns(&self) -> &[i64] {
        &self.timestamps_ns
    }

    /// A row's line.
    pub fn line(&self, i: usize) -> &str {
        &self.text[part(&self.ends, i)]
    }

    /// Names and values of a row's metadata.
    pub fn metadata(&self, i: usize) -> impl Iterator<Item = (&str, &str)> {
        let text = |i: usize| &self.metadata[part(&self.metadata_ends, i)];
        part(&self.metadata_of, i).step_by(2).map(move |name| (text(name), text(name + 1)))
    }

    /// Returns the rows whose line contains `text`, which must not be empty.
    pub fn rows_with(&self, text: &str) -> Vec<usize> {
        let (finder, mut from, mut rows) = (Finder::new(text), 0, Vec::new());
        while let Some(at) = self.text.as_bytes().get(from..).and_then(|rest| finder.find(rest)) {
            let at = from + at;
            let row = self.ends.partition_point(|&end| end as usize <= at);
            let Some(&end) = self.ends.get(row) else { break };
            // A match may span two lines.
            let is_in = at + text.len() <= end as usize;
            if is_in {
                rows.push(row);
            }
            from = if is_in { end as usize } else { at + 1 };
        }
        rows
    }
}

impl LogBlockReader {
    /// Returns all lines of a run if it is small, has no deleted rows and was requested before.
    #[compile_once]
    pub async fn lines_of(
        &self,
        group: usize,
        run: &Run,
        stats: &ReadStats,
    ) -> Result<Option<Arc<RunLines>>> {
        if run.rows > RunLines::ROWS_MAX || run.bytes > BYTES_MAX || self.deleted(run) != Deleted::Nothing {
            return Ok(None);
        }
        let (cache, key) = (self.objects.cache(), CacheKey::Lines(self.meta().id, group as u32, run.start));
        if let Some(lines) = cache.parsed::<RunLines>(&key) {
            return Ok(Some(lines));
        }
        if cache.parsed::<ReadOnce>(&key).is_none() {
            cache.put_parsed(key, Arc::new(ReadOnce), 0);
            return Ok(None);
        }
        let rows = run.start..run.start + run.rows;
        let needs = LogNeeds { text: true, metadata: true, patterns: false };
        let Some(read) = self.read(group, std::slice::from_ref(&rows), None, needs, stats).await? else {
            return Ok(None);
        };
        let (mut lines, mut line, mut metadata) =
            (RunLines::default(), String::new(), MetadataBuf::default());
        for i in read.positions(&rows) {
            read.line(i, &mut line);
            read.metadata(i, &mut metadata);
            lines.push(read.timestamp(i), &line, &metadata);
            if lines.metadata.len() as u64 > BYTES_MAX {
                return Ok(None);
            }
        }
        let (memory, lines) = (lines.memory(), Arc::new(lines));
        cache.put_parsed(key, lines.clone(), memory);
        Ok(Some(lines))
    }
}
