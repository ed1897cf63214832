//! Writes the totals of a checkpoint as samples.

use std::{borrow::Cow, hash::BuildHasher};

use foldhash::quality::FixedState;
use futures::future::join_all;
use sextant_model::{LabelsBuilder, Sample, TenantId, stale_nan};
use sextant_proto::{SeriesWrite, WriteFence, WriteRequest};
use sextant_span_metrics::{Family, IDLE_MS, LabelSets, Totals};

use crate::{
    checkpoint::{Checkpoint, FAMILIES},
    error::Result,
    metrics::add,
    progress::Progress,
    round::Context,
    task::{self, Kind, Set, Task},
};

/// Unchanged totals are written again after this long.
const KEEP_ALIVE_MS: u64 = 10_000;
/// A tenant is *quiet* after this long without a span, which is longer than the shortest window of the built-in rules.
const QUIET_MS: i64 = 60_000;
/// A quiet tenant's samples are written this rarely, several at a time. It is well below the lookback of queries.
const QUIET_PAUSE_MS: u64 = 120_000;
/// With more label sets, so many samples at once could exceed the tenant's burst.
const QUIET_SETS_MAX: usize = 500;
/// A process cannot know whether its predecessor wrote the zero of a series, so it repeats those of this age.
const ZERO_AGE_MS_MAX: u64 = 5 * 60_000;
/// Label sets per write request.
const REQUEST_SETS: usize = 100;
/// Requests in flight. One after the other, the hundreds of a fleet would wait for the WAL for longer than a round.
const REQUESTS_MAX: usize = 8;
/// A family with fewer sets is not worth a call.
const DIVIDED_SETS_MIN: usize = 500;
/// A worker's part of the sets. The tenant's generator has one less for each worker, since it also adds up and commits.
const WORKER_WEIGHT: usize = 4;

fn is_quiet(checkpoint: &Checkpoint) -> bool {
    let is_old = |(index, ms)| index < QUIET_SETS_MAX && checkpoint.time_ms - ms >= QUIET_MS;
    checkpoint.lost_ms.is_none() && checkpoint.updates_ms().enumerate().all(is_old)
}

/// Whether unchanged totals must be written again, or ended.
pub(crate) fn are_due(checkpoint: &Checkpoint, now_ms: i64) -> bool {
    let passed_ms = checkpoint.time_ms.abs_diff(now_ms);
    let may_wait = || {
        passed_ms < QUIET_PAUSE_MS
            && is_quiet(checkpoint)
            && checkpoint.updates_ms().all(|ms| ms.abs_diff(now_ms) < IDLE_MS)
    };
    checkpoint.has_totals() && passed_ms >= KEEP_ALIVE_MS && !may_wait()
}

/// The samples that a quiet tenant has skipped between a checkpoint and the next. Write them only once that is committed.
pub(crate) fn skipped(checkpoint: &mut Checkpoint, next_ms: i64) -> Vec<WriteRequest> {
    let step_ms = KEEP_ALIVE_MS as usize;
    let first_ms = (checkpoint.time_ms + step_ms as i64).max(next_ms - QUIET_PAUSE_MS as i64);
    if first_ms >= next_ms || !is_quiet(checkpoint) {
        return Vec::new();
    }
    let mut requests = Vec::new();
    for (family, sets) in FAMILIES.into_iter().zip(checkpoint.sets_mut()) {
        for part in sets.live.chunks(REQUEST_SETS) {
            let mut series = Vec::new();
            for totals in part {
                let samples = |v| {
                    (first_ms..next_ms).step_by(step_ms).map(move |t| Sample { t, v, start: totals.start_ms })
                };
                add_series(family, totals, first_ms, &mut series, |v| samples(v).collect());
            }
            requests.push(WriteRequest { series, ..WriteRequest::default() });
        }
    }
    requests
}

/// Writes the totals that are due. It is safe to repeat.
pub(crate) async fn write(context: &Context, tenant: &TenantId, progress: &mut Progress) -> Result<()> {
    let Progress { checkpoint, fence, .. } = progress;
    if checkpoint.lost_ms.is_some() {
        return Ok(());
    }
    let (version, time_ms, mut result) = (checkpoint.version, checkpoint.time_ms, Ok(()));
    for (family, sets) in checkpoint.sets_mut().into_iter().enumerate() {
        result = result.and(Writer { context, tenant, version, fence, family, time_ms }.write(sets).await);
    }
    result
}

pub(crate) struct Writer<'a> {
    pub context: &'a Context,
    pub tenant: &'a TenantId,
    pub version: u64,
    pub fence: &'a WriteFence,
    /// An index of [`FAMILIES`].
    pub family: usize,
    pub time_ms: i64,
}

impl Writer<'_> {
    async fn write(&self, sets: &mut LabelSets) -> Result<()> {
        let (family, t) = (FAMILIES[self.family], self.time_ms);
        let workers = self.context.workers(self.tenant, sets.live.len() >= DIVIDED_SETS_MIN);
        let weights = workers.len() * WORKER_WEIGHT + WORKER_WEIGHT.saturating_sub(workers.len());
        let mut shares = Vec::from_iter((0..=workers.len()).map(|_| Vec::new()));
        for totals in &mut sets.live {
            if totals.written_ms.is_none_or(|ms| ms < totals.updated_ms || ms.abs_diff(t) >= KEEP_ALIVE_MS) {
                // A set stays with the process that has cached its series.
                let hash = FixedState::default().hash_one(&totals.labels) as usize;
                shares[hash % weights / WORKER_WEIGHT].push(totals);
            }
        }
        let mut writes = Vec::new();
        for (index, share) in shares.into_iter().enumerate() {
            writes.push(self.write_share(workers.get(index), share));
        }
        join_all(writes).await.into_iter().collect::<Result<()>>()?;
        while let Some(part) = sets.ended.rchunks(REQUEST_SETS).next() {
            let (mut series, rest) = (Vec::new(), sets.ended.len() - part.len());
            for totals in part {
                let marker = Sample { t, v: stale_nan(), start: totals.start_ms };
                add_series(family, totals, t, &mut series, |_| vec![marker]);
            }
            self.send(family, series).await?;
            sets.ended.truncate(rest);
        }
        Ok(())
    }

    /// Writes through `worker` until that fails, and the rest itself.
    pub(crate) async fn write_share(
        &self,
        mut worker: Option<&String>,
        mut due: Vec<&mut Totals>,
    ) -> Result<()> {
        // Under a rate limit, every set gets its turn.
        due.sort_by_key(|totals| totals.written_ms);
        for parts in due.chunks_mut(REQUESTS_MAX * REQUEST_SETS) {
            if let Some(address) = worker {
                let sets =
                    task::encode(&Vec::from_iter(parts.iter().map(|set| Set::new(Cow::Borrowed(&**set)))))?;
                let kind = Kind::Write { family: self.family, time_ms: self.time_ms };
                if Task::new(self.tenant, self.version, kind).send(self.context, address, &sets).await
                    == Some(())
                {
                    self.note_written(parts);
                    continue;
                }
                worker = None;
            }
            let mut writes = Vec::new();
            for part in parts.chunks_mut(REQUEST_SETS) {
                writes.push(self.write_live(part));
            }
            // A rejected request must not cancel those that a rate limit has admitted.
            join_all(writes).await.into_iter().collect::<Result<()>>()?;
        }
        Ok(())
    }

    async fn write_live(&self, part: &mut [&mut Totals]) -> Result<()> {
        let (family, t) = (FAMILIES[self.family], self.time_ms);
        let mut series = Vec::new();
        for totals in part.iter() {
            let start = totals.start_ms;
            let is_new = totals.written_ms.is_none() && start.abs_diff(t) <= ZERO_AGE_MS_MAX;
            let zero = is_new.then_some(Sample { t: start, v: 0.0, start });
            add_series(family, totals, t, &mut series, |v| {
                zero.into_iter().chain([Sample { t, v, start }]).collect()
            });
        }
        self.send(family, series).await?;
        self.note_written(part);
        Ok(())
    }

    fn note_written(&self, sets: &mut [&mut Totals]) {
        for totals in sets {
            totals.written_ms = Some(self.time_ms);
            totals.histograms.iter_mut().for_each(|histogram| histogram.exemplar = None);
        }
    }

    async fn send(&self, family: &Family, series: Vec<SeriesWrite>) -> Result<()> {
        let request = WriteRequest { series, metadata: family.metadata(), write_id: None };
        let summary = self.context.sink.write_fenced(self.tenant, request, self.fence).await?;
        add(&self.context.metrics.rejected_samples, summary.refused_samples);
        Ok(())
    }
}

/// Appends the series of a label set. `samples` converts a total to the samples to write.
fn add_series(
    family: &Family,
    totals: &Totals,
    t: i64,
    out: &mut Vec<SeriesWrite>,
    samples: impl Fn(f64) -> Vec<Sample>,
) {
    family.series(totals, LabelsBuilder::default(), t, |labels, value, exemplars| {
        out.push(SeriesWrite { labels, samples: samples(value), exemplars, ..SeriesWrite::default() });
    });
}
