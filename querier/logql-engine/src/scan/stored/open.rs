//! A block as one scan sees it: its wanted streams, and what its index has found.

use std::sync::{Arc, OnceLock};

use sextant_promql_eval::MemoryCharge;
use sextant_storage_logs::{
    Deleted, FieldCandidates, LogBlockReader, LogCandidates, LogColumns, LogSearch, PartialLines, Run,
    StreamKinds,
};

use crate::{LogError, scan::TenantScan, view::InScope};

/// With fewer streams in a block, reducing their labels saves less than it costs.
const KINDS_STREAMS_MIN: usize = 64;

/// If runs have fewer rows on average, looking at the time of each row costs less than handling each run.
const SHORT_RUN_ROWS: usize = 8;

pub(in crate::scan) struct OpenBlock {
    pub reader: LogBlockReader,
    pub memory: MemoryCharge,
    in_scope: InScope,
    /// See [`crate::Scan::labels`].
    pub kinds: Option<Arc<StreamKinds>>,
    /// Candidates by required strings. `None` if the scan has no text condition.
    pub by_text: Option<LogCandidates>,
    /// Candidates by strings and filters. Computed when the block's first unit is read, because the limit may be
    /// reached before that.
    pub by_filters: OnceLock<LogCandidates>,
    pub by_fields: Vec<FieldCandidates>,
    /// The parts of lines that the prefilter reads.
    pub sieved: OnceLock<PartialLines>,
    /// The parts of lines that a metric query reads.
    pub partial: OnceLock<Arc<PartialLines>>,
    /// The columns to request ahead.
    pub columns: OnceLock<LogColumns>,
}

impl OpenBlock {
    /// Searches the block's index. `memory` is the charge for the open block.
    pub async fn new(
        (mut block, memory): (LogBlockReader, MemoryCharge),
        of: &TenantScan,
    ) -> Result<Self, LogError> {
        let (scan, stats, retention) = (&of.scan, &of.view.stats.read, &of.of_tenant.retention);
        let in_scope = of.of_tenant.in_scope(&block)?;
        let is_read = |stream: u32| in_scope.has(stream);
        let (mut by_fields, mut by_text) = (Vec::new(), None);
        if (0..block.stream_count() as u32).any(is_read) {
            let first_ns = scan.range.0.max(block.meta().min_t.saturating_mul(1_000_000));
            if retention.affects(first_ns) {
                block = block.without_expired(|labels| retention.cutoff(labels))?;
                for (rules, end_ms) in retention.by_fields(first_ns) {
                    block = block.without_matching(rules, end_ms, &is_read, stats).await?;
                }
            }
            if !scan.contains.is_empty() || !scan.fields.is_empty() {
                block = block.for_streams(is_read, scan.range);
            }
            let (mut lookups, mut texts) = (Vec::new(), Vec::new());
            for field in &scan.fields {
                let streams = if block.has_label(field.name()) { block.streams()? } else { Vec::new() };
                if !(0..).zip(streams).any(|(stream, labels)| {
                    is_read(stream) && labels.get(field.name()) == Some(field.value())
                }) {
                    lookups.push(block.field_candidates(field, stats));
                }
            }
            for found in futures::future::try_join_all(lookups).await? {
                match found.as_text(&block) {
                    Some(text) => texts.push(text),
                    None => by_fields.push(found),
                }
            }
            if !texts.is_empty() {
                by_text = Some(
                    block.candidates(&LogSearch::new([scan.contains.clone(), texts].concat()), stats).await?,
                );
            } else if !scan.contains.is_empty() || !scan.filters.is_empty() {
                by_text = Some(block.candidates(&of.search, stats).await?);
            }
        }
        let (kinds, by_filters, sieved, partial, columns) = Default::default();
        let mut this = Self {
            reader: block,
            memory,
            in_scope,
            kinds,
            by_text,
            by_filters,
            by_fields,
            sieved,
            partial,
            columns,
        };
        // A search for an id rules out most blocks, whose streams are then never looked at.
        if let Some(names) = &scan.labels
            && this.reader.stream_count() >= KINDS_STREAMS_MIN
            && (0..this.reader.groups().len()).any(|group| this.runs(group, scan.range).next().is_some())
        {
            this.memory.grow(this.kinds.insert(this.reader.stream_kinds(names)?).memory())?;
        }
        Ok(this)
    }

    /// The runs of a row group that may have wanted lines in a range.
    pub fn runs(&self, group: usize, range: (i64, i64)) -> impl Iterator<Item = &Run> {
        let all = &self.reader.groups()[group].runs[..];
        // Most row groups have no candidates, so their runs are skipped.
        let may_have = self.by_text.iter().all(|c| c.has_group(group) && c.has_any(group, all))
            && self.by_fields.iter().all(|c| c.has_group(group));
        all[..if may_have { all.len() } else { 0 }].iter().filter(move |run| {
            run.overlaps(range) && self.in_scope.has(run.stream) && self.reader.deleted(run) != Deleted::All
        })
    }

    /// Like [`Self::runs`], but adjacent streams of one kind make one run, whose rows are in no order of time. Returns `None` if that
    /// would not pay.
    pub fn joined_runs(&self, group: usize, range: (i64, i64)) -> Option<Vec<Run>> {
        let (kinds, own) = (self.kinds.as_ref()?, &self.reader.groups()[group].runs);
        let rows: usize = own.iter().map(|run| run.rows as usize).sum();
        if rows >= own.len() * SHORT_RUN_ROWS {
            return None;
        }
        let mut joined: Vec<Run> = Vec::new();
        for run in self.runs(group, range) {
            match joined.last_mut() {
                Some(last)
                    if last.span().end == run.start
                        && kinds.number(last.stream) == kinds.number(run.stream) =>
                {
                    last.extend(run)
                }
                _ => joined.push(*run),
            }
        }
        Some(joined)
    }
}
