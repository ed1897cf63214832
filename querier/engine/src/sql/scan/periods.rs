//! Reads `samples` in growing periods of time, for a plan that a few of them may satisfy: the first rows by time, or the values of a label.

use std::sync::Arc;

use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use sextant_model::{Labels, Matcher};
use sextant_promql_eval::MemoryCharge;

use super::read::Scan;
use crate::{
    dataset::PART_SAMPLES,
    error::QueryError,
    operator::{Batches, KeySet, matcher},
};

/// The length of the first period.
const FIRST_MS: i64 = 5 * 60_000;
/// The factor by which the time that has been read grows with each period.
const GROWTH: i64 = 8;
/// The memory of a value in a set, apart from its text.
const VALUE_BYTES: usize = 64;

/// The values of a label that indexes list, but no row has had yet. An index also lists a series that has only a staleness marker
/// in a range, or a gap. The empty text stands for NULL.
pub(super) struct Unseen {
    label: String,
    values: KeySet,
    seen: KeySet,
    /// Covers both sets.
    memory: MemoryCharge,
}

impl Unseen {
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// `None` if they are many.
    pub fn matcher(&self) -> Option<Matcher> {
        matcher(&self.label, &self.values)
    }

    pub fn has_any<'a>(&self, mut series: impl Iterator<Item = &'a Labels>) -> bool {
        series.any(|labels| self.values.contains(labels.get(&self.label).unwrap_or("")))
    }

    pub fn remove(&mut self, series: &[Labels]) {
        self.seen.extend(
            series.iter().filter_map(|labels| self.values.take(labels.get(&self.label).unwrap_or(""))),
        );
    }

    /// Replaces the values by those of another period.
    fn replace(&mut self, listed: impl Iterator<Item = String>) -> Result<(), QueryError> {
        self.values = listed.filter(|value| !self.seen.contains(value)).collect();
        Ok(self
            .memory
            .resize(self.values.iter().chain(&self.seen).map(|value| VALUE_BYTES + value.len()).sum())?)
    }
}

/// Divides a range, beginning at one end of the part of it that has blocks. The first or the last period has all recent data.
fn periods((start, end): (i64, i64), stored: Option<(i64, i64)>, is_latest_first: bool) -> Vec<(i64, i64)> {
    let (first, last) = stored.map_or((0, 0), |(first, last)| (first.max(start), last.min(end)));
    let lengths = std::iter::successors(Some(FIRST_MS), |length| length.checked_mul(GROWTH));
    let lengths = lengths.take_while(|&length| length < last.saturating_sub(first));
    let mut starts =
        Vec::from_iter(lengths.map(|length| if is_latest_first { last - length } else { first + length }));
    starts.push(start);
    starts.sort_unstable();
    let ends = starts[1..].iter().map(|next| next - 1).chain([end]);
    let mut periods = Vec::from_iter(starts.iter().copied().zip(ends));
    if is_latest_first {
        periods.reverse();
    }
    periods
}

impl Scan {
    /// With a `label`, it needs a row for each of its values.
    pub(super) fn in_periods(self, label: Option<String>) -> Batches {
        let range = (self.filter.start, self.filter.end);
        let is_latest_first = self.bound.as_ref().is_none_or(|bound| bound.key.options.descending);
        let periods = periods(range, self.dataset.block_extent(range.0, range.1), is_latest_first);
        let (values, seen, memory) = (KeySet::new(), KeySet::new(), self.dataset.memory().charge());
        let unseen = label.map(|label| Arc::new(Mutex::new(Unseen { label, values, seen, memory })));
        let all = Self { unseen, has_limit: true, part_samples: PART_SAMPLES / 16, ..self };
        stream::iter(periods).then(move |period| all.clone().period(period).boxed()).try_flatten().boxed()
    }

    async fn period(mut self, (start, end): (i64, i64)) -> Result<Batches, QueryError> {
        let (first, last) = self.bound.as_ref().map_or((start, end), |bound| bound.range().into_inner());
        (self.filter.start, self.filter.end) = (start.max(first), end.min(last));
        if self.filter.start > self.filter.end {
            return Ok(stream::empty().boxed());
        }
        if let Some(unseen) = &self.unseen {
            let label = unseen.lock().label.clone();
            let (values, has_null) = self.values(&label).await?;
            let mut unseen = unseen.lock();
            unseen.replace(values.into_parts().0.into_iter().chain(has_null.then(String::new)))?;
            if unseen.is_empty() {
                return Ok(stream::empty().boxed());
            }
        }
        Arc::new(self).read().await
    }
}
