//! Processes shard responses: caches refs, reports rejections and builds the summary for the client.

use std::ops::Range;

use hashbrown::HashMap;
use sextant_limits::TenantLimits;
use sextant_model::{ErrorClass, ScopedTenant};
use sextant_proto::{WriteRequest, WriteSummary};
use sextant_shard::{AppendOutcome, Refusal, RefusalKind, ShardError};
use sextant_tables::Signal;

use crate::{
    batch::{Batch, Batcher, Item},
    metrics::add,
    refusal::REJECTED_ROWS,
    rows::{REFUSED, REFUSED_NAMED_MAX},
    service::{Distributor, TenantState},
    usage::Reason,
    workspace::Workspace,
};

impl Distributor {
    /// Adds a part to the summary of its request, once all shards have responded.
    pub(crate) fn summarize(
        &self,
        tenant: &ScopedTenant,
        workspace: &mut Workspace,
        decoded: Option<&WriteRequest>,
        summary: &mut WriteSummary,
    ) {
        if workspace.rows.refused.count > 0 {
            workspace.lose_series(decoded, Reason::InvalidLabels, |w, row| {
                w.rows.series[row as usize].sent == REFUSED
            });
        }
        let rows = &mut workspace.rows;
        let mut stored =
            [rows.samples.len() as u64, rows.histograms.len() as u64, rows.exemplars.len() as u64];
        let mut refused_samples = rows.refused.items;
        if rows.refused.count > 0 {
            let refused_rows = rows.count_items(|r| r.sent == REFUSED);
            rows.refused.by_reason.add(Reason::InvalidLabels, refused_rows.iter().sum());
            for ((n, here), by_shards) in stored.iter_mut().zip(refused_rows).zip(workspace.refused) {
                *n = n.saturating_sub(here + by_shards);
                refused_samples += here + by_shards;
            }
        }
        let m = self.metrics();
        add(&m.samples, stored[0]);
        add(&m.histograms, stored[1]);
        add(&m.exemplars, stored[2]);
        add(&m.refused_series, rows.refused.count);
        add(&m.refused_items, refused_samples);
        add(&m.exemplars_dropped, rows.exemplars_dropped);
        self.usage().update(tenant, |usage| {
            usage.samples += stored[0] + stored[1];
            usage.rejected_samples.add_all(&rows.refused.by_reason, refused_samples);
        });
        let lost = std::mem::take(&mut workspace.lost).complete(&rows.refused.by_reason, refused_samples);
        self.count_lost(tenant, Signal::Metrics.name(), lost);
        summary.samples += stored[0];
        summary.histograms += stored[1];
        summary.exemplars += stored[2];
        summary.refused_samples += refused_samples;
        summary.refused.append(&mut rows.refused.named);
        summary.refused.truncate(REFUSED_NAMED_MAX);
    }
}

/// [`Item::kind`] of exemplars.
const EXEMPLAR: usize = 2;

impl Workspace {
    /// Records a shard's response to the batch of a range of items.
    pub(crate) fn applied(
        &mut self,
        state: &TenantState,
        batcher: &Batcher<'_>,
        items: &Range<usize>,
        batch: &Batch,
        outcome: &AppendOutcome,
    ) {
        let rows = &self.rows;
        if !batch.new_rows.is_empty() {
            let given = batch.new_rows.iter().zip(&outcome.new_refs).filter(|(_, given)| **given != u32::MAX);
            let refs = given.map(|(row, given)| (rows.series[*row as usize].entry, *given));
            state.cache.record(rows.generation, outcome.epoch, refs);
        }
        let [.., metadata] = rows.sections(items);
        // A duplicate adds no metadata to the current epoch.
        if !metadata.is_empty() && !outcome.duplicate {
            let keys = rows.metadata[metadata].iter().filter(|m| m.shard == batch.shard).map(|m| m.key);
            state.metadata.record(keys, batch.shard, outcome.epoch);
        }
        if !outcome.refused.is_empty() {
            self.refuse(batcher, items, batch.shard, &outcome.refused);
        }
    }

    /// Counts and reports what a shard rejected. A rejection gives only a count, which covers all items of a series or
    /// its oldest samples.
    fn refuse(&mut self, batcher: &Batcher<'_>, items: &Range<usize>, shard: u32, refusals: &[Refusal]) {
        let mut of_series = HashMap::<u32, (usize, Vec<Item>)>::with_capacity(refusals.len());
        for refusal in refusals {
            of_series.entry(refusal.series).or_default().0 += refusal.samples as usize;
        }
        for item in self.rows.items(items) {
            let row = &self.rows.series[item.row as usize];
            if let Some((_, items)) = of_series.get_mut(&row.sent).filter(|_| row.shard == shard) {
                items.push(item);
            }
        }
        for refusal in refusals {
            let Some((count, mut items)) = of_series.remove(&refusal.series) else { continue };
            items.sort_by_key(|item| (item.kind == EXEMPLAR, item.t));
            for item in items.iter().take(count) {
                self.refused[item.kind] += 1;
                self.rows.series[item.row as usize].has_refusal |= item.kind != EXEMPLAR;
            }
            let limit = match refusal.kind {
                RefusalKind::SeriesLimit => Reason::SeriesLimit,
                RefusalKind::OutsideWindow => Reason::TooOld,
            };
            self.rows.refused.by_reason.add(limit, count.min(items.len()) as u64);
            let Some(first) = items.first() else { continue };
            self.lose(first.row, batcher.decoded, limit, count.min(items.len()) as u64);
            if self.rows.refused.named.len() >= REFUSED_NAMED_MAX {
                self.rows.refused.count += 1;
                continue;
            }
            let (shown, mut labels) = (self.show(first.row, batcher.decoded), Vec::new());
            let (class, mut reason) = reason(refusal.kind, &shown, batcher.limits);
            if refusal.kind == RefusalKind::SeriesLimit
                && self.canonical_labels(first.row, batcher.decoded, batcher.limits, &mut labels).is_ok()
            {
                reason = batcher.terms.reason(&labels, &shown, batcher.limits).unwrap_or(reason);
            }
            self.rows.refused.push(class, || (shown, reason));
        }
    }

    /// Counts and reports the one item of a range, which fits no WAL entry.
    pub(crate) fn refuse_oversized(
        &mut self,
        batcher: &Batcher<'_>,
        items: &Range<usize>,
        error: &ShardError,
    ) {
        let item = self.rows.items(items).next();
        let shown = if let Some(item) = item {
            self.refused[item.kind] += 1;
            self.rows.series[item.row as usize].has_refusal |= item.kind != EXEMPLAR;
            self.rows.refused.by_reason.add(Reason::TooLarge, 1);
            self.lose(item.row, batcher.decoded, Reason::TooLarge, 1);
            self.show(item.row, batcher.decoded)
        } else {
            let [.., metadata] = self.rows.sections(items);
            format!("the metadata of {:.253}", self.rows.metadata[metadata.start].family)
        };
        let reason = format!("{shown} is too large: {error}");
        self.rows.refused.push(REJECTED_ROWS, || (shown, reason));
    }

    /// Removes and reports the items beyond `reject_future_samples`.
    pub(crate) fn refuse_future(
        &mut self,
        now_ms: i64,
        decoded: Option<&WriteRequest>,
        limits: &TenantLimits,
    ) {
        let limit = &limits.reject_future_samples;
        let Some(latest) = limit.get_ms().map(|ms| now_ms.saturating_add(ms)) else { return };
        let is_refused = |item: &Item| item.t > latest && item.kind != EXEMPLAR;
        let future: Vec<Item> = self.rows.items(&self.rows.all_items()).filter(is_refused).collect();
        let rows = &mut self.rows;
        rows.refused.items += future.len() as u64;
        rows.refused.by_reason.add(Reason::TooNew, future.len() as u64);
        rows.samples.retain(|s| s.t <= latest);
        rows.histograms.retain(|h| h.t <= latest);
        rows.exemplars_dropped += rows.exemplars.extract_if(.., |e| e.t > latest).count() as u64;
        for Item { row, t, .. } in future {
            self.lose(row, decoded, Reason::TooNew, 1);
            if std::mem::replace(&mut self.rows.series[row as usize].has_refusal, true) {
                continue;
            }
            let shown = self.show(row, decoded);
            let reason = format!(
                "limit reject_future_samples ({limit}) exceeded by timestamp {t} of series {shown}; correct the sender's \
                 clock or raise it with limits key reject_future_samples"
            );
            self.rows.refused.push(ErrorClass::BadRequest, || (shown, reason));
        }
    }
}

fn reason(kind: RefusalKind, series: &str, limits: &TenantLimits) -> (ErrorClass, String) {
    let (class, key, value, by) = match kind {
        RefusalKind::SeriesLimit => {
            (ErrorClass::TooManyRequests, "max_active_series", limits.max_active_series.to_string(), "new")
        }
        RefusalKind::OutsideWindow => {
            let value = limits.out_of_order_window.to_string();
            (ErrorClass::BadRequest, "out_of_order_window", value, "a sample of")
        }
    };
    (class, format!("limit {key} ({value}) exceeded by {by} series {series}; raise it with limits key {key}"))
}
