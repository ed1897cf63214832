//! Joins the series that format 5 renames to their earlier names: those that lose a replica label, and those that gain an OTLP scope.
//!
//! The earlier series gets a stale marker, or instant queries would see both until the lookback has passed. The successor's first
//! sample loses its start, or `increase` would count again what the earlier series has counted.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use anyhow::{Result, anyhow};
use futures::future::BoxFuture;
use sextant_limits::TenantLimits;
use sextant_model::{Labels, NO_START, Sample, stale_nan};
use sextant_proto::{SeriesWrite, WriteRequest};

use crate::{
    Distributor,
    decoded::write_id,
    ha::{Wanted, origin_of, remove_replica, sample_times},
    otlp::SCOPE_LABEL,
    send::Sender,
    workspace::Workspace,
};

/// Earlier names are looked up for this long after a tenant's first write in format 5.
const LOOKUP_MS: i64 = 10 * 60_000;
/// The longest gap between a series and its successor, which includes the downtime of the upgrade.
const GAP_MS_MAX: i64 = 60 * 60_000;
/// If this many series of a request had no earlier name, the rest are not looked up.
const PROBED_SERIES: usize = 8;

/// Whether a tenant's earlier names are still looked up.
#[derive(Debug, Default)]
pub(crate) struct Lookups {
    began_ms: OnceLock<i64>,
    has_failed: AtomicBool,
}

/// A series that is stored under the earlier name of a row.
struct Predecessor {
    labels: Labels,
    newest_ms: i64,
    /// Whether an earlier attempt of this request has written the marker.
    has_ended: bool,
    /// The time of the row's first sample.
    first_ms: i64,
}

impl Distributor {
    /// States that an earlier release has recently run. Otherwise a series without a scope is just another series.
    pub fn follow_upgrade(&self) {
        self.follows_upgrade.store(true, Relaxed);
    }
}

impl Sender<'_> {
    /// Joins each series that is not cached yet to its earlier name. No failure holds up the request.
    pub(crate) fn join_renamed<'a>(
        &'a self,
        workspace: &'a mut Workspace,
        decoded: Option<&'a WriteRequest>,
    ) -> Option<BoxFuture<'a, ()>> {
        let (Lookups { began_ms, has_failed }, d) = (&self.state.lookups, self.distributor);
        let is_due = d.follows_upgrade.load(Relaxed)
            && !self.limits.is_before_format_5
            && !self.ha.is_replay()
            && !workspace.rows.misses.is_empty()
            && !has_failed.load(Relaxed)
            && d.now_ms().saturating_sub(*began_ms.get_or_init(|| d.now_ms())) < LOOKUP_MS;
        if !is_due {
            return None;
        }
        Some(Box::pin(async move {
            workspace.relabeler = self.relabeler().cloned();
            workspace.labels_places = self.labels_places();
            if let Err(error) = self.join(workspace, decoded).await {
                // Each further request could wait for a timeout.
                has_failed.store(true, Relaxed);
                tracing::warn!(tenant = %self.tenant.id(), %error, "cannot end the series that the upgrade renames, if there are any");
            }
        }))
    }

    async fn join(&self, workspace: &mut Workspace, decoded: Option<&WriteRequest>) -> Result<()> {
        let mut earlier = Sender::new(self.distributor, self.tenant);
        earlier.limits = Arc::new(TenantLimits {
            is_before_format_5: true,
            ingestion_rate: 0.0,
            ..(*self.limits).clone()
        });
        // The tenant's cache knows these labels as spellings of the new series.
        earlier.state = Arc::default();
        earlier.has_own_clock = false;
        let unscoped = decoded.filter(|_| self.has_added_scopes).map(without_scopes);
        let earlier_request = unscoped.as_ref().or(decoded);

        let wanted = self.renamed_rows(workspace, decoded, (&earlier.limits, earlier_request));
        let probed =
            Vec::from_iter(wanted.iter().copied().step_by(wanted.len().div_ceil(PROBED_SERIES).max(1)));
        if earlier.predecessors(workspace, earlier_request, &probed).await?.is_empty() {
            return Ok(());
        }
        let found = earlier.predecessors(workspace, earlier_request, &wanted).await?;
        forget_counted_starts(workspace, &found);

        // A metric without a scope keeps the name that it has shared with those that have one.
        let current = self.current_names(workspace, decoded);
        let ending =
            found.into_values().filter(|one| !one.has_ended && !current.contains(one.labels.as_bytes()));
        // Several scopes can have shared one series.
        let ends = BTreeMap::from_iter(ending.map(|one| {
            // A distributor that learns of the format later may have stored a newer sample.
            (one.labels, one.newest_ms.saturating_add(1).max(one.first_ms))
        }));
        let series = ends.into_iter().map(|(labels, t)| {
            let samples = vec![Sample { t, v: stale_nan(), start: NO_START }];
            SeriesWrite { labels, samples, ..SeriesWrite::default() }
        });
        let request = WriteRequest { series: series.collect(), ..WriteRequest::default() };
        if request.series.is_empty() {
            return Ok(());
        }
        let id = write_id(self.tenant, &request);
        earlier.send_decoded(&request, &[], Vec::new(), id).await.map_err(|error| anyhow!(error.reason))?;
        Ok(())
    }

    /// The canonical labels of all series of the request.
    fn current_names(&self, workspace: &Workspace, decoded: Option<&WriteRequest>) -> BTreeSet<Vec<u8>> {
        let rows = BTreeSet::from_iter(sample_times(&workspace.rows).map(|(row, _)| row));
        let names = rows.into_iter().filter_map(|row| {
            let mut name = Vec::new();
            workspace.canonical_labels(row, decoded, &self.limits, &mut name).ok()?;
            Some(name)
        });
        names.collect()
    }

    /// The new rows that had another name, each with the longest gap around its first sample.
    fn renamed_rows(
        &self,
        workspace: &Workspace,
        decoded: Option<&WriteRequest>,
        (earlier_limits, earlier_request): (&TenantLimits, Option<&WriteRequest>),
    ) -> Vec<Wanted> {
        let is_renamed = |row: &u32| {
            let mut pairs = workspace.pairs(*row, decoded).unwrap_or_default();
            remove_replica(&mut pairs, earlier_limits);
            if !self.has_added_scopes && origin_of(&pairs, &self.limits).is_none() {
                return false;
            }
            // The tenant's rules may remove the label, and then the series goes on.
            let (mut before, mut now) = (Vec::new(), Vec::new());
            workspace.canonical_labels(*row, earlier_request, earlier_limits, &mut before).is_ok()
                && workspace.canonical_labels(*row, decoded, &self.limits, &mut now).is_ok()
                && before != now
        };
        let rows = workspace.rows.misses.iter().map(|miss| miss.row).filter(is_renamed);
        let mut first_ms = BTreeMap::from_iter(rows.map(|row| (row, None)));
        for (row, time_ms) in sample_times(&workspace.rows) {
            if let Some(first_ms) = first_ms.get_mut(&row) {
                first_ms.get_or_insert(time_ms);
            }
        }
        let wanted = first_ms.into_iter().filter_map(|(row, first_ms): (u32, Option<i64>)| {
            let (start_ms, end_ms) = (first_ms?.checked_sub(GAP_MS_MAX)?, first_ms?.checked_add(GAP_MS_MAX)?);
            Some(Wanted { row, start_ms, end_ms })
        });
        wanted.collect()
    }

    /// By row, those of the `wanted` series that had not ended before the row's first sample.
    async fn predecessors(
        &self,
        workspace: &Workspace,
        decoded: Option<&WriteRequest>,
        wanted: &[Wanted],
    ) -> Result<BTreeMap<u32, Predecessor>> {
        let stored = self.read_stored(workspace, decoded, wanted).await?;
        let found = wanted.iter().filter_map(|one| {
            let ((labels, newest_ms, end_ms), first_ms) =
                (stored.newest_of(one.row)?, one.start_ms + GAP_MS_MAX);
            let predecessor =
                Predecessor { labels: labels.clone(), newest_ms, has_ended: end_ms.is_some(), first_ms };
            end_ms.is_none_or(|end_ms| end_ms >= first_ms).then_some((one.row, predecessor))
        });
        Ok(found.collect())
    }
}

/// Only the labels of the request's series, as they were before format 5.
fn without_scopes(request: &WriteRequest) -> WriteRequest {
    let series = request.series.iter().map(|series| SeriesWrite {
        labels: series.labels.to_builder().remove(SCOPE_LABEL).build(),
        ..SeriesWrite::default()
    });
    WriteRequest { series: series.collect(), ..WriteRequest::default() }
}

/// Any range that holds the start and a later sample also holds the first, so the others may keep theirs.
fn forget_counted_starts(workspace: &mut Workspace, found: &BTreeMap<u32, Predecessor>) {
    let rows = &mut workspace.rows;
    let samples = rows.samples.iter_mut().map(|sample| (sample.row, sample.t, &mut sample.start));
    let histograms = rows.histograms.iter_mut().map(|sample| (sample.row, sample.t, &mut sample.start));
    for (row, time_ms, start_ms) in samples.chain(histograms) {
        let is_cumulative = rows.series[row as usize].flags == 0;
        if is_cumulative
            && found.get(&row).is_some_and(|one| one.first_ms == time_ms && *start_ms < one.newest_ms)
        {
            *start_ms = NO_START;
        }
    }
}
