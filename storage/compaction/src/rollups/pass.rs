//! Reads the inputs of a job once, as one sequence of merged series.

use sextant_model::{Labels, MetricType, SeriesBuf};
use sextant_storage::Result;
use sextant_storage_metrics::{
    BlockReader, Part, RollupWriter, SampleRun, Scan, SeriesBatch, is_counter, merge_parts, series_order,
};

use crate::budget::Budget;

struct Cursor {
    reader: BlockReader,
    scan: Scan,
    batch: SeriesBatch,
    /// For each series of the batch.
    runs: Vec<Vec<SampleRun>>,
    at: usize,
}

impl Cursor {
    fn labels(&self) -> Option<&Labels> {
        self.batch.set.labels.get(self.at)
    }

    async fn advance(&mut self) -> Result<()> {
        self.at += 1;
        if self.labels().is_none() {
            tokio::task::yield_now().await;
            (self.batch, self.at) = (SeriesBatch::default(), 0);
            self.batch = self.scan.next_batch().await?.unwrap_or_default();
            let first = self.batch.first;
            self.runs = self.reader.all_runs(first..first + self.batch.set.len() as u32).await?;
        }
        Ok(())
    }
}

/// A pass over the samples in a time range.
pub(super) struct Pass {
    cursors: Vec<Cursor>,
    /// The cursors that are at the current series.
    current: Vec<usize>,
    range: (i64, i64),
    labels: Labels,
    samples: SeriesBuf,
    runs: Vec<SampleRun>,
    is_counter: bool,
    /// The first timestamp after the range in the series so far.
    pub later: Option<i64>,
}

impl Pass {
    /// `readers` are in arrival order.
    pub fn new(readers: &[BlockReader], range: (i64, i64), budget: Budget) -> Self {
        let cursor = |reader: &BlockReader| {
            let (scan, reader) = (Scan::new(reader.clone(), budget.scan(readers.len())), reader.clone());
            Cursor { reader, scan, batch: SeriesBatch::default(), runs: Vec::new(), at: 0 }
        };
        Self {
            cursors: readers.iter().map(cursor).collect(),
            current: (0..readers.len()).collect(),
            range,
            labels: Labels::empty(),
            samples: SeriesBuf::default(),
            runs: Vec::new(),
            is_counter: false,
            later: None,
        }
    }

    /// Moves to the next series with a sample in the range. Returns `false` if there is none.
    pub async fn advance(&mut self) -> Result<bool> {
        self.samples.clear();
        while self.samples.is_empty() {
            while let Some(i) = self.current.pop() {
                self.cursors[i].advance().await?;
            }
            let heads = self.cursors.iter().filter_map(Cursor::labels);
            let Some(labels) = heads.min_by(|a, b| series_order(a, b)) else {
                return Ok(false);
            };
            self.current
                .extend((0..self.cursors.len()).filter(|&i| self.cursors[i].labels() == Some(labels)));
            (self.labels, self.is_counter) = (labels.clone(), is_counter(labels));
            self.runs.clear();
            let mut parts = Vec::with_capacity(self.current.len());
            for Cursor { batch, runs, at, .. } in self.current.iter().map(|&i| &self.cursors[i]) {
                let all = Part::of(&batch.set, *at);
                parts.push(all.within(self.range));
                if all.last() > self.range.1 {
                    let later = all.within((self.range.1 + 1, i64::MAX)).first();
                    self.later = Some(self.later.map_or(later, |known| known.min(later)));
                }
                self.runs.extend(&runs[*at]);
                self.is_counter |=
                    batch.metadata[*at].as_ref().is_some_and(|m| m.metric_type == MetricType::Counter);
            }
            self.runs.sort_by_key(SampleRun::first);
            merge_parts(&parts, &mut self.samples);
        }
        Ok(true)
    }

    /// Appends the current series to each writer.
    pub fn write(&self, writers: &mut [RollupWriter]) -> Result<()> {
        writers
            .iter_mut()
            .try_for_each(|writer| writer.push(&self.labels, &self.samples, &self.runs, self.is_counter))
    }
}
