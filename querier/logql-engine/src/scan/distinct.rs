//! Drops recent rows that a block already has. Each shard drops duplicates within its own head.

use std::sync::Arc;

use hashbrown::HashMap;
use sextant_model::Labels;
use sextant_shard::{LogPart, LogSelect};
use sextant_storage::ReadOrder;
use sextant_storage_logs::{StreamTimes, row_hash};

use super::{Blocks, hull};
use crate::LogError;

/// Recent rows are looked up in blocks when about this many have been collected.
const ROWS_AT_ONCE: usize = 128 << 10;

/// The duplicates among some parts.
struct Comparison {
    /// By part and row; empty for a part without duplicates.
    is_stored: Vec<Vec<bool>>,
    /// The time range of rows that could not be compared, because they were fetched without their text.
    undecided: (i64, i64),
}

impl Blocks {
    /// Fetches the rows that follow the blocks, once more. `None` if a shard has dropped some of them.
    pub async fn recent_again(&self, select: LogSelect) -> Result<Option<Vec<LogPart>>, LogError> {
        let range = (select.start_ns, select.end_ns);
        let (parts, flushed) = self.of.recent(&self.tenant, select).await?;
        Ok(flushed.is_none_or(|flushed| flushed.blocks(&[], range).is_empty()).then_some(parts))
    }

    /// Removes the duplicates from recent parts. Returns their number and bytes by stream, or `None` if that takes text which the parts
    /// lack and the shards have dropped.
    pub async fn drop_stored(
        self: &Arc<Self>,
        parts: &mut Vec<LogPart>,
        has_text: bool,
    ) -> Result<Option<HashMap<Labels, (u64, u64)>>, LogError> {
        let mut found = self.compare(parts, has_text).await?;
        let (start_ns, end_ns) = found.undecided;
        if start_ns <= end_ns {
            for LogPart { batch, streams } in parts.iter_mut() {
                streams
                    .iter_mut()
                    .for_each(|s| s.retain(|row| !(start_ns..=end_ns).contains(&batch.timestamp(row))));
            }
            let select = LogSelect { start_ns, end_ns, text: true, ..self.of.select() };
            let Some(again) = self.recent_again(select).await? else { return Ok(None) };
            for mut part in again {
                let LogPart { batch, streams } = &mut part;
                streams
                    .iter_mut()
                    .for_each(|s| s.retain(|row| (start_ns..=end_ns).contains(&batch.timestamp(row))));
                parts.push(part);
            }
            found = self.compare(parts, true).await?;
        }
        let mut dropped: HashMap<Labels, (u64, u64)> = HashMap::new();
        for (part, is_stored) in parts.iter_mut().zip(found.is_stored).filter(|(_, rows)| !rows.is_empty()) {
            for stream in &mut part.streams {
                let (rows, bytes) = dropped.entry(stream.labels.clone()).or_default();
                for row in stream.rows.iter().cloned().flatten().filter(|&row| is_stored[row as usize]) {
                    *rows += 1;
                    *bytes += part.batch.line_bytes(row).len() as u64;
                }
                stream.retain(|row| !is_stored[row as usize]);
            }
        }
        Ok(Some(dropped))
    }

    async fn compare(self: &Arc<Self>, parts: &[LogPart], has_text: bool) -> Result<Comparison, LogError> {
        let mut found = Comparison { is_stored: vec![Vec::new(); parts.len()], undecided: hull([]) };
        let (first, last) = self.span();
        if first > last {
            return Ok(found);
        }
        let oldest: Vec<i64> = parts.iter().map(oldest).collect();
        let stored = self.stream_spans((oldest.iter().copied().min().unwrap_or(i64::MAX), last)).await?;
        let (mut times, mut count) = (StreamTimes::new(), 0);
        for (number, part) in parts.iter().enumerate() {
            for stream in part.streams.iter().take_while(|_| oldest[number] <= last) {
                let Some(span) = stored.get(&stream.labels).filter(|span| oldest[number] <= span.1) else {
                    continue;
                };
                let rows = stream
                    .rows
                    .iter()
                    .cloned()
                    .flatten()
                    .map(|row| (part.batch.timestamp(row), (number as u32, row)));
                let rows = rows.filter(|(t, _)| span.0 <= *t && *t <= span.1 && self.of.covers(*t));
                times.entry(stream.labels.clone()).or_default().extend(rows.inspect(|_| count += 1));
            }
            if count >= ROWS_AT_ONCE || number + 1 == parts.len() {
                count = 0;
                self.look_up(parts, std::mem::take(&mut times), has_text, &mut found).await?;
            }
        }
        Ok(found)
    }

    /// The time range of each stream, over the row groups that overlap a range.
    async fn stream_spans(&self, range: (i64, i64)) -> Result<HashMap<Labels, (i64, i64)>, LogError> {
        let (mut spans, memory) = (HashMap::new(), self.of.view.charge());
        for (block, groups) in self.within(range) {
            let block = self.open(block).await?;
            for run in groups.into_iter().flat_map(|group| block.runs(group, range)) {
                let labels = block.reader.labels(run.stream)?;
                let span = spans.entry(labels.clone()).or_insert(hull([]));
                *span = hull([*span, (run.min_ns, run.max_ns)]);
            }
            memory.grow_to(spans.allocation_size())?;
        }
        Ok(spans)
    }

    /// Compares rows, given by part and row number, with the blocks.
    async fn look_up(
        self: &Arc<Self>,
        parts: &[LogPart],
        mut times: StreamTimes<(u32, u32)>,
        has_text: bool,
        found: &mut Comparison,
    ) -> Result<(), LogError> {
        times.values_mut().for_each(|rows| rows.sort_unstable());
        let range = hull(times.values().flatten().map(|(t, _)| (*t, *t)));
        let groups = self
            .within(range)
            .into_iter()
            .flat_map(|(block, groups)| groups.into_iter().map(move |group| (block, group)));
        let (groups, times) = (Vec::from_iter(groups), Arc::new(times));
        let (this, steps, later) = (self.clone(), groups.clone(), times.clone());
        let plan = self.of.view.reads().plan(steps.len(), ReadOrder::Lanes(1), move |step, out| {
            match this.peek(steps[step].0) {
                Some(block) => block.reader.same_time_ranges(steps[step].1, &later, out),
                None => out.defer(),
            }
        });
        for (step, (block, group)) in groups.into_iter().enumerate() {
            let block = self.open(block).await?;
            let read = block.reader.same_time(group, &times, &self.of.view.stats.read);
            for stream in plan.step(step).run(read).await? {
                for (part, row) in stream.rows {
                    let (batch, is_stored) =
                        (&parts[part as usize].batch, &mut found.is_stored[part as usize]);
                    let t = batch.timestamp(row);
                    // A shard in this process shares its whole batches, including the text.
                    if !has_text && batch.text_bytes() == 0 {
                        found.undecided = hull([found.undecided, (t, t)]);
                    } else if stream.hashes.contains(&row_hash(t, batch.line(row), batch.metadata(row))) {
                        is_stored.resize(batch.rows() as usize, false);
                        is_stored[row as usize] = true;
                    }
                }
            }
            tokio::task::consume_budget().await;
        }
        Ok(())
    }
}

/// The earliest time in a part.
fn oldest(part: &LogPart) -> i64 {
    let rows = part.streams.iter().flat_map(|s| s.rows.iter().cloned().flatten());
    rows.map(|row| part.batch.timestamp(row)).min().unwrap_or(i64::MAX)
}
