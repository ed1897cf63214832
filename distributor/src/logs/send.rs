//! Sends the batches of a request to their shards and collects the rejections.
//!
//! An unavailable shard fails the request. Other batches may be durable by then; a retry produces the same rows, which are
//! stored once.

use std::{
    ops::Range,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use hashbrown::{HashMap, HashSet};
use sextant_model::ErrorClass;
use sextant_proto::{LogWriteSummary, WriteError};
use sextant_shard::{LogBatch, Refusal};

use super::{
    Intake,
    fault::{Fault, Rule, show_stream},
    part::{Batch, Part},
};
use crate::{
    Distributor,
    metrics::add,
    send::{BATCH_BYTES_MAX, Conditions, shard_failure},
    terms::TermsWriter,
};

/// The result of a request.
#[derive(Debug, Default)]
pub(crate) struct Sent {
    pub summary: LogWriteSummary,
    /// Rows that a shard rejected, by their position in the request.
    pub rejected_items: HashMap<u32, Fault>,
}

/// The part of a batch that a shard rejected.
enum Rejected {
    Streams(Vec<Refusal>),
    /// Its only row exceeds a WAL entry.
    Row,
}

impl Distributor {
    /// Sends a decoded request; returns when all shards have it on disk.
    pub(crate) async fn send_lines(&self, intake: &mut Intake) -> Result<Sent, WriteError> {
        let terms = &self.terms(&intake.header.tenant, intake.limits.max_streams);
        intake.identity.sending();
        let parts = std::mem::take(&mut intake.parts).into_iter().filter(|part| !part.batches.is_empty());
        let conditions =
            Conditions { tenant: &intake.header.tenant, fence: None, layout: intake.layout_guard() };
        let has_begun = &AtomicBool::new(false);
        let results = futures::future::join_all(Vec::from_iter(
            parts.map(|part| self.send_part(part, terms, has_begun, conditions)),
        ))
        .await;
        let mut rejections = Rejections::default();
        for result in results {
            for (batch, rejected) in result? {
                rejections.add(intake, batch, &rejected)?;
            }
        }
        intake.identity.acknowledged();
        let (m, summary) = (self.metrics(), std::mem::take(&mut intake.summary));
        add(&m.log_lines, summary.lines);
        add(&m.log_bytes, summary.bytes);
        add(&m.refused_log_lines, summary.refused_lines);
        add(&m.truncated_log_lines, intake.truncated);
        self.usage().update(&intake.header.tenant, |usage| {
            usage.lines += summary.lines;
            usage.rejected_lines.add_all(&intake.rejected, summary.refused_lines);
        });
        self.usage().count_late(&intake.header.tenant, sextant_tables::Signal::Logs.name(), intake.late);
        let lost = std::mem::take(&mut intake.lost).complete(&intake.rejected, summary.refused_lines);
        self.count_lost(&intake.header.tenant, sextant_tables::Signal::Logs.name(), lost);
        Ok(Sent { summary, rejected_items: rejections.items })
    }

    /// Sends one batch at a time and stops at a failure, so that lines with equal timestamps keep their order.
    async fn send_part(
        &self,
        part: Part,
        terms: &TermsWriter,
        has_begun: &AtomicBool,
        conditions: Conditions<'_>,
    ) -> Result<Vec<(Batch, Rejected)>, WriteError> {
        let mut rejected = Vec::new();
        for batch in part.batches {
            let bytes = terms.wrap_lines(&batch.bytes);
            let result = self.append(part.shard, &bytes, has_begun.load(Relaxed), conditions).await;
            has_begun.fetch_or(result.is_ok(), Relaxed);
            match result.map_err(|e| shard_failure(&e)) {
                Ok(outcome) if outcome.refused.is_empty() => {}
                Ok(outcome) => rejected.push((batch, Rejected::Streams(outcome.refused))),
                Err(e) if e.class == ErrorClass::TooLarge && batch.bytes.len() > BATCH_BYTES_MAX => {
                    rejected.push((batch, Rejected::Row))
                }
                Err(e) => return Err(e),
            }
        }
        Ok(rejected)
    }
}

#[derive(Default)]
struct Rejections {
    items: HashMap<u32, Fault>,
    /// Each rule is reported once per stream.
    named: HashSet<(bytes::Bytes, Rule)>,
}

impl Rejections {
    fn add(&mut self, intake: &mut Intake, sent: Batch, rejected: &Rejected) -> Result<(), WriteError> {
        let value = sent.bytes.len() as i64;
        let batch =
            LogBatch::parse(sent.bytes).map_err(|e| WriteError::new(ErrorClass::Internal, e.to_string()))?;
        let (fault, streams): (Fault, Vec<usize>) = match rejected {
            Rejected::Row => {
                (Fault { rule: Rule::WalEntry, value, bound: 0 }, (0..batch.stream_count()).collect())
            }
            Rejected::Streams(refusals) => {
                let bound = i64::try_from(intake.limits.max_streams).unwrap_or(i64::MAX);
                (
                    Fault { rule: Rule::Streams, value: 0, bound },
                    refusals.iter().map(|r| r.series as usize).collect(),
                )
            }
        };
        for stream in streams.into_iter().filter(|stream| *stream < batch.stream_count()) {
            let rows @ Range { start, end } = &batch.rows_of(stream);
            let summary = &mut intake.summary;
            summary.lines = summary.lines.saturating_sub(rows.len() as u64);
            summary.bytes = summary.bytes.saturating_sub(batch.text_of(rows).len() as u64);
            summary.refused_lines += rows.len() as u64;
            intake.rejected.add(fault.rule.into(), rows.len() as u64);
            let items = sent.items.get(*start as usize..*end as usize).unwrap_or_default();
            self.items.extend(items.iter().map(|item| (*item, fault)));
            let labels = batch.labels(stream);
            intake.lost.add(sextant_shard::volume::place_of(&labels), fault.rule.into(), rows.len() as u64);
            if !self.named.contains(&(labels.clone(), fault.rule)) {
                intake.name(fault.class(), |limits| {
                    let shown = show_stream(&labels);
                    let reason = fault.reason(&shown, limits);
                    self.named.insert((labels, fault.rule));
                    (shown, reason)
                });
            }
        }
        Ok(())
    }
}
