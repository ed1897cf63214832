//! Finds the other shards that may have spans of a step's traces, after a change of the layout or a restore.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use sextant_shard::{ShardId, TableRows};
use sextant_tables::{Keys, Selection, spans::TraceId};

use super::Step;
use crate::{
    dimensions::Dimensions,
    error::Result,
    span::{ROUTING_WIDTH, Spans},
};

const MILLISECOND_NS: i64 = 1_000_000;

/// The traces of a step's rows, and their first and last start.
#[derive(Default)]
pub(crate) struct Extent {
    traces: Vec<TraceId>,
    starts_ns: Option<(i64, i64)>,
}

impl Extent {
    pub(crate) fn add(&mut self, spans: &Spans<'_>, row: usize) {
        let (trace, ns) = (spans.trace(row), spans.starts[row]);
        if self.traces.last() != Some(&trace) {
            self.traces.push(trace);
        }
        self.starts_ns = Some(self.starts_ns.map_or((ns, ns), |(first, last)| (first.min(ns), last.max(ns))));
    }
}

impl Step<'_> {
    /// Steps from the cursors of the shards that may have counted spans of this step's traces in `times`, this shard included.
    pub(crate) fn with_same_traces(
        &self,
        times: &[RangeInclusive<i64>],
        cursors: &BTreeMap<u32, u64>,
    ) -> Result<Vec<Self>> {
        let (Some(first), Some(last)) = (times.first(), times.last()) else { return Ok(Vec::new()) };
        let mut steps = self.neighbours(*first.start(), *last.end(), cursors)?;
        steps.push(self.rest_of(self.shard, i64::MAX, cursors));
        steps.retain(|step| step.from > 0);
        Ok(steps)
    }

    /// Whether another shard has spans of this step's traces that are not counted. If two concurrent steps have a trace in common,
    /// at least one notices, because each has read its own rows before.
    pub(crate) async fn shares_traces(&self, extent: &Extent, cursors: &BTreeMap<u32, u64>) -> Result<bool> {
        let Some((first_ns, last_ns)) = extent.starts_ns else { return Ok(false) };
        let (first_ns, last_ns) =
            (first_ns.saturating_sub(self.margin_ns), last_ns.saturating_add(self.margin_ns));
        let neighbours = self.neighbours(first_ns, last_ns, cursors)?;
        let keys = (!neighbours.is_empty()).then(|| Keys::new(&extent.traces));
        let (columns, mut rows) = (&Spans::columns(Dimensions::default())[..ROUTING_WIDTH], 0);
        for step in neighbours {
            let selection =
                Selection { time: first_ns..=step.last_ns, keys: keys.clone(), ..step.selection() };
            for (block, _) in step.new_blocks() {
                if rows == 0 && selection.overlaps(&block.time_ns()) {
                    step.read_block(block, columns, &selection, |batch| rows += batch.num_rows()).await?;
                }
            }
            if rows == 0 && step.has_head()? {
                let recent = self.view.recent(step.shard, &columns[..1], &selection).await?;
                rows += recent.batches.iter().map(|batch| batch.num_rows()).sum::<usize>();
            }
        }
        Ok(rows > 0)
    }

    /// The bounds are those of the step's starts, widened by the margin.
    fn neighbours(&self, first_ns: i64, mut last_ns: i64, cursors: &BTreeMap<u32, u64>) -> Result<Vec<Self>> {
        let (routes, ms) = (self.view.routes()?, |ns: i64| ns.div_euclid(MILLISECOND_NS));
        let mut shards = BTreeSet::new();
        if self.routing.may_be_former(first_ns) {
            shards.extend(cursors.keys().copied().map(ShardId).chain(self.view.shards()?));
        } else if routes.period(ms(first_ns)) != routes.period(ms(last_ns)) {
            // Within one period, a trace has one shard. So if the step lies in the last, only earlier ones matter.
            if let Some((from_ms, _)) = routes.to_periods().pop()
                && from_ms <= ms(first_ns.saturating_add(self.margin_ns))
            {
                last_ns = from_ms.saturating_mul(MILLISECOND_NS).saturating_sub(1);
            }
            shards.extend(routes.during(ms(first_ns)..=ms(last_ns)));
        }
        shards.remove(&self.shard);
        Ok(shards.into_iter().map(|shard| self.rest_of(shard, last_ns, cursors)).collect())
    }

    fn rest_of(&self, shard: ShardId, last_ns: i64, cursors: &BTreeMap<u32, u64>) -> Self {
        let from = cursors.get(&shard.0).copied().unwrap_or(0);
        Self { shard, from, to: u64::MAX, last_ns, recent: TableRows::default(), ..*self }
    }
}
