//! Writes the totals of a checkpoint as samples.

use std::{borrow::Cow, hash::BuildHasher};

use foldhash::quality::FixedState;
use futures::future::join_all;
use sextant_model::{LabelsBuilder, Sample, ScopedTenant, stale_nan};
use sextant_proto::{LATE_LABEL, SeriesWrite, WriteFence, WriteRequest};
use sextant_span_metrics::{Family, LabelSets, Phase, Totals};

use crate::{
    checkpoint::FAMILIES,
    error::Result,
    metrics::add,
    progress::Progress,
    round::Context,
    task::{self, Kind, Set, Task},
};

/// Unchanged totals are written again after this long.
pub(crate) const KEEP_ALIVE_MS: u64 = 10_000;
/// A process cannot know whether its predecessor wrote the zero of a series, so it repeats those of this age.
const ZERO_AGE_MS_MAX: u64 = 5 * 60_000;
/// Label sets per write request.
const REQUEST_SETS: usize = 100;
/// Requests in flight. One after the other, the hundreds of a fleet would wait for the WAL for longer than a round.
const REQUESTS_MAX: usize = 8;
/// The most totals of the past take this many writes, with the rounds of other tenants between them.
const PAST_SLICES: usize = 50;
/// A family with fewer sets is not worth a call.
const DIVIDED_SETS_MIN: usize = 500;
/// A worker's part of the sets. The tenant's generator has one less for each worker, since it also adds up and commits.
const WORKER_WEIGHT: usize = 4;

/// Writes the totals that are due, and a slice of the past. It is safe to repeat.
pub(crate) async fn write(context: &Context, tenant: &ScopedTenant, progress: &mut Progress) -> Result<()> {
    let Progress { checkpoint, fence, .. } = progress;
    let (version, time_ms, mut result) = (checkpoint.version, checkpoint.time_ms, Ok(()));
    if checkpoint.lost_ms.is_none() {
        for (family, sets) in checkpoint.sets_mut().into_iter().enumerate() {
            result =
                result.and(Writer { context, tenant, version, fence, family, time_ms }.write(sets).await);
        }
    }
    result = result.and(progress.clear_past(context).await);
    if progress.is_past_held() {
        return result;
    }
    let Progress { checkpoint, fence, .. } = progress;
    // A backlog must not delay the present.
    let mut left = context.past_totals_max.div_ceil(PAST_SLICES);
    for (family, sets) in checkpoint.past.sets_mut().into_iter().enumerate() {
        let writer = Writer { context, tenant, version, fence, family, time_ms };
        let count = left.min(sets.unwritten.len());
        left -= count;
        result = result.and(writer.write_past(&mut sets.unwritten, count).await);
    }
    result
}

pub(crate) struct Writer<'a> {
    pub context: &'a Context,
    pub tenant: &'a ScopedTenant,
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
                add_series(family, &[(t, totals)], &LabelsBuilder::default(), Phase::Ended, &mut series);
            }
            self.send(family, series).await?;
            sets.ended.truncate(rest);
        }
        Ok(())
    }

    /// Writes the first `count` totals, and removes those that it has written.
    async fn write_past(&self, unwritten: &mut Vec<Totals>, count: usize) -> Result<()> {
        let (family, mut written, mut result) = (FAMILIES[self.family], 0, Ok(()));
        let mut late = LabelsBuilder::default();
        late.set(LATE_LABEL, "true");
        for part in unwritten[..count].chunks(REQUEST_SETS) {
            let mut series = Vec::new();
            for steps in part.chunk_by(|a, b| a.labels == b.labels) {
                let steps = Vec::from_iter(steps.iter().map(|totals| (totals.start_ms + 1, totals)));
                add_series(family, &steps, &late, Phase::New, &mut series);
            }
            result = self.send(family, series).await;
            if result.is_err() {
                break;
            }
            written += part.len();
        }
        unwritten.drain(..written);
        if unwritten.is_empty() {
            unwritten.shrink_to_fit();
        }
        result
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
            let is_new = totals.written_ms.is_none() && totals.start_ms.abs_diff(t) <= ZERO_AGE_MS_MAX;
            let phase = if is_new { Phase::New } else { Phase::Running };
            add_series(family, &[(t, totals)], &LabelsBuilder::default(), phase, &mut series);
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

/// Appends the series of a label set at some times, with some `more` labels.
fn add_series(
    family: &Family,
    all: &[(i64, &Totals)],
    more: &LabelsBuilder,
    phase: Phase,
    out: &mut Vec<SeriesWrite>,
) {
    family.series_over(all, more.clone(), |labels, values, exemplars| {
        let mut samples = Vec::with_capacity(2 * all.len());
        for (&(t, totals), &value) in all.iter().zip(values) {
            let start = totals.start_ms;
            samples.extend((phase == Phase::New).then_some(Sample { t: start, v: 0.0, start }));
            samples.push(Sample { t, v: if phase == Phase::Ended { stale_nan() } else { value }, start });
        }
        out.push(SeriesWrite { labels, samples, exemplars, ..SeriesWrite::default() });
    });
    for &(t, totals) in all {
        family.native_series(totals, more.clone(), t, phase, |labels, histograms| {
            out.push(SeriesWrite { labels, histograms, ..SeriesWrite::default() });
        });
    }
}
