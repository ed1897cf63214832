//! Which shards take a tenant's rows, by the rows' timestamps. A row that is sent again thus reaches the shard that has it.

use std::ops::RangeInclusive;

use arrow_array::{RecordBatch, cast::AsArray, types::TimestampNanosecondType};
use sextant_model::ErrorClass;
use sextant_proto::WriteError;
use sextant_tables::{ArrowError, Table};

use crate::ShardId;

/// A tenant's shards for each period of time. Periods are only ever appended, so an index keeps its meaning.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Routes {
    /// The first timestamp in Unix milliseconds, and the shards. A period overrides earlier ones from its start on.
    pub(crate) periods: Vec<(i64, Vec<ShardId>)>,
    /// Rows from this time on have no shard until a change is complete.
    pub(crate) undecided_from_ms: Option<i64>,
    /// The time up to which no later change can apply, and the layout's version. `None` if the routes never change.
    pub(crate) settled: Option<(i64, u64)>,
}

impl Routes {
    /// The time by which a row is routed if its shard must never change.
    pub const PINNED_MS: i64 = i64::MIN;

    /// The same shards at all times.
    pub fn fixed(shards: impl IntoIterator<Item = ShardId>) -> Self {
        Self { periods: vec![(Self::PINNED_MS, shards.into_iter().collect())], ..Self::default() }
    }

    /// The start and the shard ids of each period, for storing.
    pub fn to_periods(&self) -> Vec<(i64, Vec<u32>)> {
        self.periods.iter().map(|(from_ms, of)| (*from_ms, of.iter().map(|id| id.0).collect())).collect()
    }

    /// Reverses [`Self::to_periods`], without pending changes.
    pub fn from_periods(periods: &[(i64, Vec<u32>)]) -> Self {
        let periods =
            periods.iter().map(|(from_ms, of)| (*from_ms, of.iter().copied().map(ShardId).collect()));
        Self { periods: periods.collect(), ..Self::default() }
    }

    /// Whether timestamps do not matter.
    pub fn is_fixed(&self) -> bool {
        self.periods.len() <= 1 && self.undecided_from_ms.is_none()
    }

    /// The index of a timestamp's period.
    #[inline]
    pub fn period(&self, time_ms: i64) -> usize {
        self.periods.iter().rposition(|(from_ms, _)| *from_ms <= time_ms).unwrap_or(0)
    }

    /// The shards of a period. Empty while the shards are not known.
    #[inline]
    pub fn shards(&self, period: usize) -> &[ShardId] {
        self.periods.get(period).map_or(&[], |(_, shards)| shards)
    }

    /// The shards of all periods that overlap a range, each once, oldest first.
    pub fn during(&self, range_ms: RangeInclusive<i64>) -> Vec<ShardId> {
        let mut all = self.shards(self.period(*range_ms.start())).to_vec();
        for period in self.period(*range_ms.start()) + 1..=self.period(*range_ms.end()) {
            let new: Vec<_> = self.shards(period).iter().filter(|shard| !all.contains(shard)).collect();
            all.extend(new);
        }
        all
    }

    /// The earliest timestamp of the rows that a shard may have taken.
    pub fn first_ms(&self, shard: ShardId) -> i64 {
        let starts = self.periods.iter().filter(|(_, of)| of.contains(&shard)).map(|(from_ms, _)| *from_ms);
        // Writers may already follow an announced change.
        starts.chain(self.undecided_from_ms).min().unwrap_or(i64::MIN)
    }

    /// A shard's share of a tenant's limit. It never shrinks, because the shard keeps pinned series and takes late rows.
    pub fn share(&self, limit: u64, shard: ShardId) -> u64 {
        let widths = self.periods.iter().filter(|(_, of)| of.contains(&shard)).map(|(_, of)| of.len());
        limit.div_ceil(widths.min().unwrap_or(1) as u64)
    }

    /// The layout version that batches must carry if their newest row is so far ahead that a later change may apply to it.
    pub fn guard(&self, newest_ms: i64) -> Option<u64> {
        self.settled.filter(|(until_ms, _)| newest_ms > *until_ms).map(|(_, version)| version)
    }

    /// Fails if a row with this timestamp cannot be routed yet.
    pub fn check(&self, time_ms: i64) -> Result<(), WriteError> {
        if self.undecided_from_ms.is_none_or(|from_ms| time_ms < from_ms) {
            return Ok(());
        }
        let reason = "the tenant's shards are being changed for this timestamp; retry the request";
        Err(WriteError::new(ErrorClass::Unavailable, reason))
    }

    /// The time by which a row of a table is routed, in Unix milliseconds.
    pub fn time_of(table: Table, time_ns: i64) -> i64 {
        if is_pinned(table) { Self::PINNED_MS } else { time_ns.div_euclid(1_000_000) }
    }

    /// The shard of each row, and the newest time by which a row was routed. The batch needs only the time and the shard key.
    pub fn of_rows(&self, table: Table, batch: &RecordBatch) -> Result<(Vec<ShardId>, i64), ArrowError> {
        let (spec, is_pinned) = (&table.spec, is_pinned(table));
        let times = batch.column(batch.schema_ref().index_of(spec.time)?);
        let mut indexes = vec![Vec::new(); self.periods.len()];
        let (mut shards, mut newest_ms) = (Vec::with_capacity(batch.num_rows()), Self::PINNED_MS);
        for (row, ns) in times.as_primitive::<TimestampNanosecondType>().values().iter().enumerate() {
            let time_ms = if is_pinned { Self::PINNED_MS } else { ns.div_euclid(1_000_000) };
            let period = self.period(time_ms);
            if indexes[period].is_empty() {
                indexes[period] = table.shard_indexes(batch, self.shards(period).len())?;
            }
            shards.push(self.shards(period)[indexes[period][row]]);
            newest_ms = newest_ms.max(time_ms);
        }
        Ok((shards, newest_ms))
    }
}

/// Such a row may be sent again with another time, and only the shard that has it can tell.
fn is_pinned(table: Table) -> bool {
    !table.spec.unique_key.is_empty() && !table.spec.unique_key.contains(&table.spec.time)
}
