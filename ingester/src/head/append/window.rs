//! The out-of-order window. It ends at the newest timestamp before the batch, so the order within a batch does not matter.

use sextant_model::{Labels, SeriesBuf};
use sextant_shard::RefusalKind;

use super::{Context, resolve};
use crate::head::{
    series::SeriesRef,
    snapshot::{ReadBuf, Snapshot},
    tenant::Rows,
};

/// A sample further ahead of the distributor's clock does not move the window. One within it moves the window to that clock.
const SKEW_MS_MAX: i64 = 600_000;

pub(super) enum Window {
    Off,
    /// Format 1: one window for all series of the tenant.
    Tenant {
        floor: i64,
    },
    Series {
        length_ms: i64,
        accepted: Vec<(SeriesRef, i64)>,
    },
}

impl Window {
    pub(super) fn new(length_ms: i64, tenant_newest: Option<i64>, is_v2: bool) -> Self {
        match (length_ms, tenant_newest) {
            (0.., _) if is_v2 => Self::Series { length_ms, accepted: Vec::new() },
            (0.., Some(newest)) => Self::Tenant { floor: newest.saturating_sub(length_ms) },
            _ => Self::Off,
        }
    }
}

impl Context<'_> {
    /// Resolves a sample's series if the limits accept the sample. Otherwise records a refusal.
    pub(super) fn admit(&mut self, rows: &Rows, named: u32, t: i64, new_refs: &[u32]) -> Option<SeriesRef> {
        let kind = match resolve(named, new_refs) {
            Some(series) if self.is_in_window(rows, series, t) => return Some(series),
            Some(_) => RefusalKind::OutsideWindow,
            None => RefusalKind::SeriesLimit,
        };
        self.refuse(named, 1, kind);
        None
    }

    fn is_in_window(&mut self, rows: &Rows, series: SeriesRef, t: i64) -> bool {
        let (now_ms, horizon) = (self.now_ms, self.now_ms.saturating_add(SKEW_MS_MAX));
        match &mut self.window {
            Window::Off => true,
            Window::Tenant { floor } => t >= *floor,
            Window::Series { length_ms, accepted } => {
                let initial = || newest_in_head(rows, series, horizon).min(now_ms);
                let newest = *self.carry.series.newest(&rows.table, series, now_ms, initial);
                if newest < t && t <= horizon {
                    accepted.push((series, t.min(now_ms)));
                }
                t >= newest.saturating_sub(*length_ms)
            }
        }
    }

    pub(super) fn advance_window(&mut self, rows: &Rows) {
        let Window::Series { accepted, .. } = &self.window else { return };
        for &(series, t) in accepted {
            let newest = self.carry.series.newest(&rows.table, series, self.now_ms, || t);
            *newest = t.max(*newest);
        }
    }
}

/// Covers samples that were written before the tenant had a window.
fn newest_in_head(rows: &Rows, series: SeriesRef, horizon: i64) -> i64 {
    let (range, mut samples) = ((i64::MIN, horizon), SeriesBuf::default());
    Snapshot::take(rows, series, Labels::empty(), range).read(range, &mut ReadBuf::default(), &mut samples);
    samples.t.last().copied().max(samples.h.last().map(|h| h.t)).unwrap_or(i64::MIN)
}
