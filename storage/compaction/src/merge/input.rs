//! One input of a merge: a cursor over the series of a run of blocks.

use futures::TryStreamExt;
use sextant_model::{Exemplar, Labels, MetricMetadata, SeriesBuf, SeriesSet};
use sextant_storage_metrics::{Part, Scan, ScanMemory, SeriesBatch, merge_parts};

use super::{Run, Stop, check_size};

pub(super) struct Input<'a> {
    run: Run<'a>,
    /// Samples outside this range are skipped.
    range: (i64, i64),
    memory: ScanMemory,
    scan: Option<Scan>,
    batch: SeriesBatch,
    /// The current series in the batch.
    at: usize,
    /// The exemplars of the current series.
    pub exemplars: Vec<Exemplar>,
}

impl<'a> Input<'a> {
    /// Creates a cursor positioned before the first series.
    pub(super) fn new(run: Run<'a>, range: (i64, i64), memory: ScanMemory) -> Self {
        Self { run, range, memory, scan: None, batch: SeriesBatch::default(), at: 0, exemplars: Vec::new() }
    }

    pub(super) async fn advance(&mut self) -> Result<(), Stop> {
        self.at += 1;
        if self.at >= self.batch.set.len() {
            Box::pin(self.fill()).await?;
        }
        let Some(scan) = &mut self.scan else { return Ok(()) };
        self.exemplars = scan.exemplars(self.batch.first + self.at as u32).await?;
        let (all, (start, end)) = (Part::of(&self.batch.set, self.at), self.range);
        // An exemplar can only be stored with a sample, so assign it to the range of the next sample, or else the last
        // one.
        self.exemplars.retain(|e| {
            let anchor =
                if all.is_empty() { e.t } else { all.within((e.t, i64::MAX)).first().min(all.last()) };
            (start..=end).contains(&anchor)
        });
        if self.batch.set.len() == 1 && all.memory() > self.memory.held / 2 {
            check_size(&[self.part()], self.memory.held / 2)?;
            let (mut needed, mut set) = (SeriesBuf::default(), SeriesSet::new());
            merge_parts(&[self.part()], &mut needed);
            set.push(self.batch.set.labels[0].clone(), &needed);
            self.batch.set = set;
        }
        Ok(())
    }

    async fn fill(&mut self) -> sextant_storage::Result<()> {
        (self.batch, self.at) = (SeriesBatch::default(), 0);
        tokio::task::yield_now().await;
        loop {
            if let Some(scan) = &mut self.scan
                && let Some(batch) = scan.next_batch().await?
            {
                self.batch = batch;
                return Ok(());
            }
            self.scan = None;
            let Some(reader) = self.run.try_next().await? else { return Ok(()) };
            self.scan = Some(Scan::new(reader, self.memory));
        }
    }

    /// `None` after the last series.
    pub(super) fn labels(&self) -> Option<&Labels> {
        self.batch.set.labels.get(self.at)
    }

    pub(super) fn part(&self) -> Part<'_> {
        Part::of(&self.batch.set, self.at).within(self.range)
    }

    /// Identifies the series' timestamps within its block; `None` if a deletion has changed them.
    pub(super) fn time_key(&self) -> Option<u64> {
        (!self.batch.cut[self.at]).then(|| self.batch.targets[self.at].map_or(0, |t| u64::from(t) + 1))
    }

    pub(super) fn metadata(&self) -> Option<&MetricMetadata> {
        self.batch.metadata[self.at].as_ref()
    }
}
