//! Reads of one tenant's rows in one generation.
//!
//! Constraint: the read lock is held for [`SLICE`] series at a time and samples are decoded outside it, so writers wait
//! only microseconds. Series are never removed, so refs stay valid between slices.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use async_trait::async_trait;
use roaring::RoaringBitmap;
pub(crate) use sextant_model::compare_labels;
use sextant_model::{Labels, Matcher, Scope, SeriesBuf, SeriesSet};
use sextant_proto::SelectLimits;
use sextant_shard::{
    ExemplarSeries, HISTOGRAM_WORK, HeadSelection, SelectRequest, ShardError, chunk::ChunkSet,
};

use super::{
    known::Selected,
    matching::{TermScan, combine},
    read::{too_many_samples, too_many_series},
    series::SeriesRef,
    snapshot::{ReadBuf, Snapshot},
    tenant::{Rows, TenantHead},
};

const SLICE: usize = 256;
/// The most samples that a read allocates on an estimate.
const RESERVED_MAX: usize = 1 << 17;

impl TenantHead {
    /// The series in the scope that match.
    pub(crate) fn matching(&self, matchers: &[Matcher], scope: Option<&Scope>) -> RoaringBitmap {
        let count = self.rows.read().table.len() as u32;
        self.matching_of(matchers, scope, count)
    }

    /// The matching series among the first `count`.
    pub(crate) fn matching_of(
        &self,
        matchers: &[Matcher],
        scope: Option<&Scope>,
        count: u32,
    ) -> RoaringBitmap {
        let scans = matchers.iter().map(TermScan::new);
        let (mut named, mut others): (Vec<_>, Vec<_>) = scans.partition(TermScan::names_values);
        self.scan(&mut named);
        let mut among = (!named.is_empty() || scope.is_some())
            .then(|| combine(&named, None, &self.rows.read().postings, count));
        if let Some((among, scope)) = among.as_mut().filter(|among| !among.is_empty()).zip(scope) {
            *among &= &*self.in_scope(scope, count);
        }
        let Some(mut among) = among else {
            self.scan(&mut others);
            return combine(&others, None, &self.rows.read().postings, count);
        };
        others.retain(|scan| {
            let by_series = scan.prefers_series(&self.rows.read().postings, among.len());
            if by_series {
                let mut kept: Vec<SeriesRef> = Vec::new();
                self.in_slices(&among, |rows, slice| {
                    kept.extend(slice.iter().filter(|&&r| scan.matches(&rows.table, r)));
                    true
                });
                among = kept.into_iter().collect();
            }
            !by_series
        });
        if others.is_empty() || among.is_empty() {
            return among;
        }
        self.scan(&mut others);
        combine(&others, Some(among), &self.rows.read().postings, count)
    }

    fn scan(&self, scans: &mut [TermScan<'_>]) {
        for scan in scans {
            loop {
                let rows = self.rows.read();
                if scan.step(&rows.postings, &rows.table) {
                    break;
                }
            }
        }
    }

    /// Calls `f` with the rows and a slice of series at a time, until all are visited or `f` returns false.
    pub(super) fn in_slices(&self, series: &RoaringBitmap, mut f: impl FnMut(&Rows, &[SeriesRef]) -> bool) {
        let mut slice = Vec::with_capacity(SLICE);
        let mut refs = series.iter().peekable();
        while refs.peek().is_some() {
            slice.clear();
            slice.extend(refs.by_ref().take(SLICE));
            if !f(&self.rows.read(), &slice) {
                return;
            }
        }
    }

    /// The labels of series.
    pub(crate) fn labels_of(&self, series: &[SeriesRef]) -> Vec<(Labels, SeriesRef)> {
        let mut out = Vec::with_capacity(series.len());
        for slice in series.chunks(SLICE) {
            let rows = self.rows.read();
            out.extend(slice.iter().map(|&r| (rows.labels(r), r)));
        }
        out
    }

    /// The exemplars of series within the range.
    pub(crate) fn exemplars_of(&self, series: &RoaringBitmap, range: (i64, i64)) -> Vec<ExemplarSeries> {
        let with: RoaringBitmap = self.rows.read().exemplars.keys().copied().collect();
        let mut out = Vec::new();
        self.in_slices(&(with & series), |rows, slice| {
            for r in slice {
                let exemplars = rows.exemplars_of(*r, range);
                if !exemplars.is_empty() {
                    out.push(ExemplarSeries { labels: rows.labels(*r), exemplars });
                }
            }
            true
        });
        out
    }
}

/// Iterates over series in label order.
pub(crate) struct Cursor<'a> {
    head: &'a TenantHead,
    range: (i64, i64),
    /// In reverse order: the next one is last.
    series: Vec<(Labels, SeriesRef)>,
    ahead: VecDeque<Snapshot>,
    buf: ReadBuf,
}

impl<'a> Cursor<'a> {
    /// Starts at the first matching series.
    pub(crate) fn new(head: &'a TenantHead, r: &SelectRequest) -> Self {
        let mut series = head.in_order(&head.matching(&r.matchers, r.tenant.scope()));
        series.reverse();
        Self { head, range: (r.start, r.end), series, ahead: VecDeque::new(), buf: ReadBuf::default() }
    }

    /// The current series' labels, or `None` after the last one.
    pub(crate) fn labels(&mut self) -> Option<&Labels> {
        if self.ahead.is_empty() && !self.series.is_empty() {
            let rows = self.head.rows.read();
            let at = self.series.len().saturating_sub(SLICE);
            let slice = self.series.drain(at..).rev();
            self.ahead.extend(slice.map(|(labels, r)| Snapshot::take(&rows, r, labels, self.range)));
        }
        self.ahead.front().map(|s| &s.labels)
    }

    /// Reads the current series' samples and advances to the next series.
    pub(crate) fn read(&mut self, out: &mut SeriesBuf) {
        match self.ahead.pop_front() {
            Some(s) => s.read(self.range, &mut self.buf, out),
            None => out.clear(),
        }
    }
}

/// The matching series of one generation, sorted by labels.
pub(crate) struct Found {
    head: Arc<TenantHead>,
    range: (i64, i64),
    series: Arc<Selected>,
    /// Estimated samples per series in the range.
    estimate: usize,
    limits: SelectLimits,
}

impl Found {
    /// Finds the series of one generation.
    pub(crate) fn new(head: &Arc<TenantHead>, r: &SelectRequest) -> Result<Self, ShardError> {
        let series = head.selected(&r.matchers, r.tenant.scope(), r.limits.series_max);
        Ok(Self::of(head, r, series.ok_or_else(|| too_many_series(r.limits))?))
    }

    /// Like [`Found::new`], but only if the selection is cached.
    pub(crate) fn known(head: &Arc<TenantHead>, r: &SelectRequest) -> Option<Self> {
        let series = head
            .known_selection(&r.matchers, r.tenant.scope())
            .filter(|s| s.refs.len() <= r.limits.series_max)?;
        Some(Self::of(head, r, series))
    }

    fn of(head: &Arc<TenantHead>, r: &SelectRequest, series: Arc<Selected>) -> Self {
        let rows = head.rows.read();
        let each = rows.samples as f64 / rows.table.len().max(1) as f64;
        let (from, to) = (rows.t_min.max(r.start), rows.t_max.min(r.end));
        let part =
            to.saturating_sub(from).max(0) as f64 / rows.t_max.saturating_sub(rows.t_min).max(1) as f64;
        let estimate = (each * part.min(1.0)) as usize + 1;
        drop(rows);
        Self { head: head.clone(), range: (r.start, r.end), series, estimate, limits: r.limits }
    }

    /// The snapshots of some series, which are taken a slice at a time.
    fn snapshots(&self, series: Range<usize>) -> impl Iterator<Item = Snapshot> {
        series.clone().step_by(SLICE).flat_map(move |from| {
            let rows = self.head.rows.read();
            let Selected { labels, refs } = &*self.series;
            let take = |i: usize| Snapshot::take(&rows, refs[i], labels[i].clone(), self.range);
            Vec::from_iter((from..(from + SLICE).min(series.end)).map(take))
        })
    }

    fn check_samples(&self, count: usize) -> Result<(), ShardError> {
        if count > self.limits.samples_max.min(u32::MAX as usize) {
            return Err(too_many_samples(self.limits));
        }
        Ok(())
    }
}

#[async_trait]
impl HeadSelection for Found {
    fn labels(&self) -> &[Labels] {
        &self.series.labels
    }

    fn estimate(&self, _: usize) -> usize {
        self.estimate
    }

    fn works(&self) -> Vec<u64> {
        let each = self.estimate as u64;
        let mut works = Vec::with_capacity(self.series.refs.len());
        // Writers wait for one slice at most.
        for refs in self.series.refs.chunks(SLICE) {
            let rows = self.head.rows.read();
            let work = |r| if rows.histograms.contains_key(r) { each * HISTOGRAM_WORK } else { each };
            works.extend(refs.iter().map(work));
        }
        works
    }

    async fn read(&self, series: Range<usize>) -> Result<SeriesSet, ShardError> {
        let mut out = SeriesSet::new();
        let expected = (series.len() * self.estimate * 5 / 4).min(RESERVED_MAX);
        out.t.reserve(expected);
        out.v.reserve(expected);
        let (mut buf, mut decoded) = (ReadBuf::default(), SeriesBuf::default());
        for snapshot in self.snapshots(series) {
            snapshot.read(self.range, &mut buf, &mut decoded);
            if !decoded.is_empty() {
                self.check_samples(out.sample_count() + decoded.len())?;
                out.append(snapshot.labels, &mut decoded);
            }
        }
        Ok(out)
    }

    async fn read_chunks(&self, series: Range<usize>) -> Result<ChunkSet, ShardError> {
        let (mut out, mut buf, mut rest) = (ChunkSet::default(), ReadBuf::default(), SeriesBuf::default());
        for snapshot in self.snapshots(series) {
            snapshot.read_chunks(self.range, &mut buf, &mut rest, &mut out);
            self.check_samples(out.sample_count())?;
        }
        Ok(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_compare_as_labels_do() {
        let sets: Vec<Labels> = [
            vec![],
            vec![("a", "1")],
            vec![("a", "1"), ("b", "1")],
            vec![("a", "10")],
            vec![("a", "2")],
            vec![("aa", "1")],
            vec![("b", "longer than the others")],
        ]
        .into_iter()
        .map(|p| Labels::from_pairs(p).unwrap())
        .collect();
        for a in &sets {
            for b in &sets {
                assert_eq!(compare_labels(a.as_bytes(), b.as_bytes()), a.cmp(b), "{a} {b}");
            }
        }
    }
}
