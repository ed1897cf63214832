//! Reads recent rows, which are not in a block yet.

use std::sync::Arc;

use sextant_shard::{LogPart, LogSelect, ROW_ID};

use super::{TenantScan, Visitor};
use crate::{LogError, view::TenantView};

impl TenantScan {
    /// Fetches the rows that follow a view: those in heads, and a view of those in newer blocks.
    pub async fn recent(
        &self,
        after: &TenantView,
        mut select: LogSelect,
    ) -> Result<(Vec<LogPart>, Option<TenantView>), LogError> {
        let shards = &self.view.source.shards;
        loop {
            let (parts, flushed) =
                self.view.each_shard(after, &select, |shard, select| shards.log_lines(shard, select)).await?;
            // A head seldom has lines that are old enough to expire by their fields.
            if select.text || !self.of_tenant.retention.needs_text(&parts, select.start_ns) {
                return Ok((self.unexpired(parts, select.start_ns)?, flushed));
            }
            select.text = true;
        }
    }

    /// Drops expired rows, and charges the others. A client of remote shards reserves memory for the batches itself.
    pub fn unexpired(&self, mut parts: Vec<LogPart>, start_ns: i64) -> Result<Vec<LogPart>, LogError> {
        self.memory
            .grow(parts.iter().map(|part| size_of::<Recent>() + size_of_val(&part.streams[..])).sum())?;
        let retention = &self.of_tenant.retention;
        if retention.affects(start_ns) {
            retention.remove_expired(&mut parts, (start_ns, i64::MAX), |_, _| {});
        }
        Ok(parts)
    }
}

/// The matching rows of one batch.
pub(crate) struct Recent {
    pub part: LogPart,
    pub of: Arc<TenantScan>,
}

impl Recent {
    /// The rows of all streams; some may be outside of the range.
    fn rows(&self) -> impl Iterator<Item = u32> {
        self.part.streams.iter().flat_map(|s| s.rows.iter().cloned().flatten())
    }

    /// The timestamps of those rows.
    pub(super) fn times(&self) -> impl Iterator<Item = i64> {
        self.rows().map(|row| self.part.batch.timestamp(row))
    }

    pub(super) fn visit(&self, visitor: &mut impl Visitor) -> Result<(), LogError> {
        let batch = &self.part.batch;
        if visitor.counts_times() {
            visitor.times(self.times().filter(|t| self.of.covers(*t)).collect());
        }
        let lines = batch.lines();
        let has_metadata = visitor.looks_at_metadata(&|name| batch.may_have_metadata(name));
        let (mut count, mut bytes) = (0u64, 0u64);
        // Consecutive rows usually have the same metadata set.
        let (mut set, mut pairs): (u32, Vec<(&str, &str)>) = (0, Vec::new());
        for stream in &self.part.streams {
            let labels = self.of.labels(&stream.labels);
            visitor.begin(&labels)?;
            for row in stream.rows.iter().cloned().flatten() {
                let t = batch.timestamp(row);
                if !self.of.covers(t) || !visitor.takes(t) {
                    continue;
                }
                let line = if self.of.scan.text { lines.get(row) } else { "" };
                (count, bytes) = (count + 1, bytes + lines.len_of(row) as u64);
                if has_metadata && batch.set_of(row) != set {
                    set = batch.set_of(row);
                    pairs.clear();
                    pairs.extend(lines.metadata(row).filter(|(name, _)| *name != ROW_ID));
                }
                visitor.row(t, line, &pairs)?;
            }
        }
        self.of.view.stats.add(count, bytes, 0);
        Ok(())
    }
}
