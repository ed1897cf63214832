//! Decides which samples are new rows and which overwrite one, before they are written. As in SQL, staleness markers are not rows.

use std::borrow::Cow;

use sextant_model::STALE_NAN_BITS;
use sextant_shard::WriteBatchView;
use sextant_tables::Signal;

use super::Counters;
use crate::head::{
    histograms::{decode, sum_bits},
    series::{BESIDE, HISTOGRAMS, SeriesRef},
    tenant::Rows,
};

const TIME_BYTES: u64 = 8;
const FLOAT_BYTES: u64 = TIME_BYTES + 8;

impl Rows {
    /// Assigns counters to the series that have none.
    pub(crate) fn assign_counters(&mut self, counters: &mut Counters) {
        let labels = |series| self.table.label_bytes(series as SeriesRef);
        self.memory += self.volume.assign(counters, Signal::Metrics, self.table.len(), labels);
    }

    /// Counts the series that a batch has added or had rejected, unless they are the usage series themselves.
    pub(crate) fn count_series(
        &mut self,
        counters: &mut Counters,
        batch: &WriteBatchView<'_>,
        new_refs: &[u32],
        is_own: bool,
    ) {
        if is_own {
            self.volume.assign_own(self.table.len());
            return counters.published(batch);
        }
        self.assign_counters(counters);
        let newest = counters.sealed.iter().map(|sealed| sealed.newest).max();
        self.volume.sealed = newest.map(|newest| (counters.sealed.clone(), newest));
        for (series, _) in batch.new_series.iter().zip(new_refs).filter(|(_, given)| **given == u32::MAX) {
            self.volume.refuse(counters, Signal::Metrics, series.labels, batch.header.now_ms);
        }
    }

    /// Counts the values of consecutive members of a group.
    #[inline]
    pub(crate) fn count_floats(&mut self, group: u32, slot: usize, first: SeriesRef, t: i64, values: &[u64]) {
        let group = &self.groups[group as usize].group;
        let has_marker = values.iter().fold(false, |found, bits| found | (*bits == STALE_NAN_BITS));
        if !has_marker
            && !group.special
            && group.is_vacant(slot..slot + values.len(), t)
            && self.volume.sealed_at(t).next().is_none()
        {
            return self.volume.add(first, values.len() as u32, 1, FLOAT_BYTES);
        }
        for (series, bits) in (first..).zip(values) {
            if *bits == STALE_NAN_BITS {
                continue;
            }
            if let Some(stored) = self.float_at(series, t) {
                if stored != *bits {
                    self.note_overwrite(series, t);
                }
            } else if self.histogram_at(series, t).is_none() && !self.was_sealed(series, t) {
                self.volume.add(series, 1, 1, FLOAT_BYTES);
            }
        }
    }

    pub(crate) fn count_histogram(&mut self, series: SeriesRef, t: i64, encoded: &[u8]) {
        if is_stale(encoded) {
            return;
        }
        if let Some(stored) = self.histogram_at(series, t) {
            // A backfill may bring the same histogram with another reset hint or layout.
            if *stored != *encoded
                && (sum_bits(&stored) != sum_bits(encoded) || decode(&stored).count != decode(encoded).count)
            {
                self.note_overwrite(series, t);
            }
        } else if self.float_at(series, t).is_none() && !self.was_sealed(series, t) {
            self.volume.add(series, 1, 1, TIME_BYTES + encoded.len() as u64);
        }
    }

    fn float_at(&self, series: SeriesRef, t: i64) -> Option<u64> {
        let place = self.table.place(series);
        let beside = place.has(BESIDE).then(|| self.sides.get(&series)?.recent_at(t)).flatten();
        let in_group = || {
            place.group().and_then(|(group, slot)| self.groups[group as usize].group.value_at(slot.into(), t))
        };
        beside.unwrap_or_else(in_group).filter(|bits| *bits != STALE_NAN_BITS)
    }

    fn histogram_at(&self, series: SeriesRef, t: i64) -> Option<Cow<'_, [u8]>> {
        if !self.table.place(series).has(HISTOGRAMS) {
            return None;
        }
        self.histograms.get(&series)?.recent_at(t).filter(|encoded| !is_stale(encoded))
    }

    fn was_sealed(&self, series: SeriesRef, t: i64) -> bool {
        self.volume.sealed_at(t).any(|sealed| sealed.has(self.table.id(series), t))
    }
}

pub(super) fn is_stale(histogram: &[u8]) -> bool {
    sum_bits(histogram) == Some(STALE_NAN_BITS)
}
