//! Slices of the series, for selections that several queriers read together. The bounds are chosen from an outline, and
//! every querier opens the same manifest version.
//!
//! With several tenants, bounds include the tenant's label, so that slices follow the order of the query's series.

use std::{borrow::Cow, cmp::Ordering};

use sextant_model::{Labels, METRIC_NAME, ScopedTenant, TenantId};
use sextant_shard::{HISTOGRAM_WORK, LabelSlice, OutlinePiece, SelectRequest};
use sextant_storage::BlockMeta;
use sextant_storage_metrics::BlockReader;

use super::{DataSource, Dataset, Selection, TENANT_LABEL, TenantView, tenant_labels};
use crate::error::QueryError;

/// The distribution of a selection's samples in label order.
#[derive(Debug, Default)]
pub struct Outline {
    /// Sorted by labels. Pieces of different heads and blocks overlap.
    pieces: Vec<OutlinePiece>,
    /// The series of each tenant's largest head or block, added up.
    pub(crate) series: u64,
}

impl Outline {
    fn new(mut pieces: Vec<OutlinePiece>) -> Self {
        pieces.sort_by(|a, b| a.first.cmp(&b.first));
        Self { pieces, series: 0 }
    }

    /// The estimated number of samples.
    pub fn samples(&self) -> u64 {
        self.pieces.iter().map(|p| p.samples).sum()
    }

    /// Returns at most `n` contiguous slices that cover all series and have roughly equal sample counts.
    pub fn slices(&self, n: usize) -> Vec<LabelSlice> {
        let (all, n) = (self.samples(), n.max(1) as u64);
        let (mut seen, mut bounds) = (0, Vec::<Labels>::new());
        let mut last = self.pieces.first().map(|p| &p.first);
        for piece in &self.pieces {
            let due = all * (bounds.len() as u64 + 1) / n;
            // A slice must not be empty.
            if seen >= due && bounds.len() as u64 + 1 < n && last != Some(&piece.first) {
                bounds.push(piece.first.clone());
                last = Some(&piece.first);
            }
            seen += piece.samples;
        }
        let from = std::iter::once(None).chain(bounds.iter().cloned().map(Some));
        let to = bounds.iter().cloned().map(Some).chain([None]);
        from.zip(to).map(|(from, to)| LabelSlice { from, to }).collect()
    }
}

impl Dataset {
    /// Opens another querier's view, identified by its [`Self::versions`].
    pub(crate) async fn open_versions(
        source: &DataSource,
        versions: Vec<(ScopedTenant, u64)>,
    ) -> Result<Self, QueryError> {
        let mut views = Vec::new();
        for (tenant, version) in versions {
            let manifest = source.manifests.at(&tenant, version).await?;
            views.push(TenantView::new(tenant, manifest));
        }
        Ok(Self::new(source, views))
    }

    /// A slice of this view, which shares its limits and statistics.
    pub(crate) fn sliced(&self, slice: LabelSlice) -> Self {
        Self { slice: Some(slice), ..self.clone() }
    }

    /// The view with its slice in the stored labels of a tenant.
    pub(super) fn for_tenant(&self, view: &TenantView) -> Cow<'_, Self> {
        let Some(LabelSlice { from, to }) = self.slice.as_ref().filter(|_| self.federated()) else {
            return Cow::Borrowed(self);
        };
        let [from, to] =
            [from, to].map(|bound| bound.as_ref().map(|bound| stored_bound(bound, &view.tenant)));
        Cow::Owned(self.sliced(LabelSlice { from, to }))
    }

    /// Each tenant with its manifest version.
    pub(crate) fn versions(&self) -> impl Iterator<Item = (&ScopedTenant, u64)> {
        self.tenants.iter().map(|view| (&view.tenant, view.manifest.version))
    }

    /// Returns the tenant and its manifest version, if the view has exactly one tenant.
    pub fn version(&self) -> Option<(&ScopedTenant, u64)> {
        match &self.tenants[..] {
            [view] => Some((&view.tenant, view.manifest.version)),
            _ => None,
        }
    }

    /// Estimates the work of reading the blocks in a time range, in samples. Each block is prorated by its overlap with
    /// the range.
    pub fn block_samples(&self, start: i64, end: i64) -> u64 {
        let blocks = self.tenants.iter().flat_map(|view| &view.manifest.blocks);
        let within = |b: &BlockMeta| {
            let (from, to) = (b.min_t.max(start), b.max_t.min(end));
            let part = to.saturating_sub(from) as f64 / b.max_t.saturating_sub(b.min_t).max(1) as f64;
            // A histogram counts as [`HISTOGRAM_WORK`] samples and takes about 32 bytes.
            let work = b.samples + b.histogram_bytes() * HISTOGRAM_WORK / 32;
            (work as f64 * part.clamp(0.0, 1.0)) as u64 + 1
        };
        blocks.filter(|b| b.overlaps(start, end)).map(within).sum()
    }

    /// The first and the last time of the blocks that overlap a range, whatever their scope.
    pub fn block_extent(&self, start: i64, end: i64) -> Option<(i64, i64)> {
        let blocks =
            self.tenants.iter().flat_map(|view| &view.manifest.blocks).filter(|b| b.overlaps(start, end));
        blocks.map(|b| (b.min_t, b.max_t)).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
    }

    /// The number of samples that follow the manifests, whatever their scope.
    pub async fn head_samples(&self) -> Result<u64, QueryError> {
        let mut samples = 0;
        for view in &self.tenants {
            let ask =
                |shard, r: SelectRequest| self.source.shards.stats(shard, r.tenant.unrestricted(), r.after);
            let (heads, flushed) = self.each_shard_once(view, &Selection::everything(), ask).await?;
            samples += heads.iter().map(|s| s.samples).sum::<u64>();
            samples += flushed.iter().flat_map(|view| &view.manifest.blocks).map(|b| b.samples).sum::<u64>();
        }
        Ok(samples)
    }

    /// Outlines a selection in pieces of about `piece` samples.
    pub async fn outline(&self, selection: &Selection, piece: usize) -> Result<Outline, QueryError> {
        let (mut pieces, mut series) = (Vec::new(), 0);
        for (view, matchers) in self.views(&selection.matchers) {
            let sources = self.tenant_outline(view, &Selection { matchers, ..*selection }, piece).await?;
            series += sources.iter().map(|of| of.iter().map(|p| p.series).sum::<u64>()).max().unwrap_or(0);
            let labelled = |piece: OutlinePiece| match self.federated() {
                true => Some(OutlinePiece { first: query_bound(&piece.first, &view.tenant)?, ..piece }),
                false => Some(piece),
            };
            pieces.extend(sources.into_iter().flatten().filter_map(labelled));
        }
        Ok(Outline { series, ..Outline::new(pieces) })
    }

    /// The pieces of each head and block.
    async fn tenant_outline(
        &self,
        view: &TenantView,
        selection: &Selection,
        piece: usize,
    ) -> Result<Vec<Vec<OutlinePiece>>, QueryError> {
        let stats = &self.stats;
        let outline = |reader: BlockReader, select| async move {
            Ok(reader.outline(&select, piece as u64, stats).await?)
        };
        let recent = self.recent(
            view,
            selection,
            move |shard, r| self.source.shards.outline(shard, r, piece),
            outline,
        );
        let ((heads, flushed), blocks) =
            futures::try_join!(recent, self.in_blocks(view, selection, outline))?;
        Ok(heads.into_iter().chain(flushed).chain(blocks).collect())
    }
}

/// A bound of a multi-tenant slice near a series: its name, its tenant, and the labels that sort after that. Without
/// other labels, [`stored_bound`] keeps the order of bounds, so each series is in one slice.
fn query_bound(labels: &Labels, tenant: &TenantId) -> Option<Labels> {
    labels.get(METRIC_NAME)?;
    Some(tenant_labels(&labels.filter(|name| name == METRIC_NAME || name > TENANT_LABEL), tenant))
}

/// Where a [`query_bound`] lies among the series of a tenant.
fn stored_bound(bound: &Labels, tenant: &TenantId) -> Labels {
    match bound.get(TENANT_LABEL).map(|owner| tenant.as_str().cmp(owner)) {
        None | Some(Ordering::Equal) => bound.filter(|name| name != TENANT_LABEL),
        Some(Ordering::Greater) => bound.filter(|name| name == METRIC_NAME),
        // After all series of the metric.
        Some(Ordering::Less) => {
            Labels::empty().to_builder().set(METRIC_NAME, &format!("{}\0", bound.metric_name())).build()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(name: &str, samples: u64) -> OutlinePiece {
        let first = Labels::from_pairs([("__name__", name)]).unwrap();
        OutlinePiece { first, series: 1, samples }
    }

    #[test]
    fn slices_are_even_and_leave_nothing_out() {
        let outline = Outline::new(["d", "a", "c", "b", "a"].map(|n| piece(n, 10)).into());
        for n in 1..8 {
            let slices = outline.slices(n);
            assert!(!slices.is_empty() && slices.len() <= n.min(4));
            assert!(slices[0].from.is_none() && slices[slices.len() - 1].to.is_none());
            assert!(slices.windows(2).all(|p| p[0].to == p[1].from && p[0].to.is_some()));
        }
        assert_eq!(outline.slices(2)[0].to, Some(piece("c", 0).first));
        assert_eq!(Outline::default().slices(3).len(), 1);
    }
}
