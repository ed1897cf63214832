//! Which streams there are, and how much each has: for label browsers, sizes of queries, and volumes.

use std::collections::{BTreeMap, BTreeSet};

use sextant_model::{Labels, Matcher};
use sextant_proto::LogSelect;
use sextant_storage::{Deleted, LogBlockReader, LogNeeds, Run};

use crate::{
    LogError, LogView,
    view::{TENANT_LABEL, accepts},
};

/// A stream and what it has within a range of time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamCount {
    /// The stream.
    pub labels: Labels,
    /// Lines.
    pub rows: u64,
    /// Bytes of their text; where only some lines of a row group are in the range, their share of its bytes.
    pub bytes: u64,
    /// Row groups and batches that have some.
    pub chunks: u64,
}

impl LogView {
    /// The streams that one of the selectors matches and that have a line in the range (nanoseconds, inclusive), in order of labels. No
    /// selector matches every stream.
    pub async fn streams(
        &self,
        selectors: &[Vec<Matcher>],
        range: (i64, i64),
    ) -> Result<Vec<StreamCount>, LogError> {
        let everything = [Vec::new()];
        let selectors = if selectors.is_empty() { &everything[..] } else { selectors };
        let mut found: BTreeMap<Labels, StreamCount> = BTreeMap::new();
        for (i, selector) in selectors.iter().enumerate() {
            let earlier = |labels: &Labels| selectors[..i].iter().any(|s| accepts(s, labels));
            for stream in self.streams_of(selector, range).await? {
                // What an earlier selector has found is there already.
                if earlier(&stream.labels) {
                    continue;
                }
                let labels = stream.labels.clone();
                let own = found.entry(labels).or_insert_with(|| StreamCount {
                    rows: 0,
                    bytes: 0,
                    chunks: 0,
                    ..stream.clone()
                });
                own.rows += stream.rows;
                own.bytes += stream.bytes;
                own.chunks += stream.chunks;
            }
        }
        Ok(found.into_values().collect())
    }

    /// The names of all streams' labels.
    pub async fn label_names(&self) -> Result<BTreeSet<String>, LogError> {
        let mut names = BTreeSet::new();
        for view in &self.tenants {
            let everything = (i64::MIN, i64::MAX);
            let select = LogSelect::new(view.tenant.clone(), Vec::new(), everything);
            let shards = &self.source.shards;
            let recent = self.each_shard(view, &select, |shard, select| shards.log_streams(shard, select));
            let (recent, blocks) = futures::try_join!(recent, self.open_blocks(view, everything))?;
            let stored = blocks.iter().flat_map(|b| b.streams().iter().map(|s| &s.labels));
            for (name, _) in recent.iter().map(|s| &s.labels).chain(stored).flat_map(Labels::iter) {
                if !names.contains(name) {
                    names.insert(name.to_owned());
                }
            }
        }
        if self.tenants.len() > 1 {
            names.insert(TENANT_LABEL.to_owned());
        }
        Ok(names)
    }

    /// How many rows of each run are in a range and not deleted. They are read only where some may not be.
    async fn rows_in(
        &self,
        block: &LogBlockReader,
        group: usize,
        runs: &[&Run],
        range: (i64, i64),
    ) -> Result<Vec<u64>, LogError> {
        let span = |run: &Run| run.start..run.start + run.rows;
        let is_whole = |run: &Run| {
            range.0 <= run.min_ns && run.max_ns <= range.1 && block.deleted(run) == Deleted::Nothing
        };
        let cut: Vec<_> = runs.iter().filter(|run| !is_whole(run)).map(|run| span(run)).collect();
        let rows = match cut.is_empty() {
            true => None,
            false => block.read(group, &cut, None, LogNeeds::default(), &self.stats.read).await?,
        };
        let count = |run: &&Run| match &rows {
            _ if is_whole(run) => u64::from(run.rows),
            Some(rows) => {
                let times = rows.positions(&span(run)).map(|i| rows.timestamp(i));
                times.filter(|t| range.0 <= *t && *t <= range.1).count() as u64
            }
            None => 0,
        };
        Ok(runs.iter().map(count).collect())
    }

    async fn streams_of(
        &self,
        selector: &[Matcher],
        range: (i64, i64),
    ) -> Result<Vec<StreamCount>, LogError> {
        let mut out = Vec::new();
        for (view, matchers) in self.views(selector) {
            let select = LogSelect::new(view.tenant.clone(), matchers.clone(), range);
            let shards = &self.source.shards;
            let recent = self.each_shard(view, &select, |shard, select| shards.log_streams(shard, select));
            let (recent, blocks) = futures::try_join!(recent, self.open_blocks(view, range))?;
            let from = out.len();
            out.extend(recent.into_iter().map(|s| StreamCount {
                labels: s.labels,
                rows: s.rows,
                bytes: s.bytes,
                chunks: 1,
            }));
            for block in blocks {
                let of_block = |s: &sextant_storage::StreamRows| {
                    let labels = s.labels.clone();
                    accepts(&matchers, &labels).then_some(StreamCount {
                        labels,
                        rows: 0,
                        bytes: 0,
                        chunks: 0,
                    })
                };
                let mut streams: Vec<Option<StreamCount>> = block.streams().iter().map(of_block).collect();
                for (group, runs) in block.groups().iter().enumerate() {
                    if runs.min_ns > range.1 || runs.max_ns < range.0 {
                        continue;
                    }
                    let is_wanted = |r: &&Run| {
                        let is_matching = streams.get(r.stream as usize).is_some_and(Option::is_some);
                        is_matching
                            && r.min_ns <= range.1
                            && r.max_ns >= range.0
                            && block.deleted(r) != Deleted::All
                    };
                    let runs: Vec<&Run> = runs.runs.iter().filter(is_wanted).collect();
                    let counts = self.rows_in(&block, group, &runs, range).await?;
                    for (run, rows) in runs.into_iter().zip(counts).filter(|(_, rows)| *rows > 0) {
                        if let Some(Some(stream)) = streams.get_mut(run.stream as usize) {
                            stream.rows += rows;
                            stream.bytes += (run.bytes as f64 * rows as f64 / f64::from(run.rows)) as u64;
                            stream.chunks += 1;
                        }
                    }
                }
                out.extend(streams.into_iter().flatten().filter(|s| s.rows > 0));
            }
            if let Some(tenant) = self.tenant_label(view) {
                for stream in &mut out[from..] {
                    let mut labels = stream.labels.to_builder();
                    labels.set(TENANT_LABEL, &tenant);
                    stream.labels = labels.build();
                }
            }
        }
        Ok(out)
    }
}
