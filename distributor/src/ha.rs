//! Deduplicates Prometheus HA pairs: of each target, only one replica's samples are stored (ADR 23).
//!
//! `origins` groups a request's rows by cluster and replica, and `targets` by `job` and `instance`. `plan` decides about each group by its
//! `lease`, and `tracker` makes that decision hold for all distributors.
//! The replica label is removed with the other label rules, in `canonical`.

mod election;
mod keys;
mod lease;
mod notes;
mod origins;
mod plan;
mod progress;
mod released;
mod status;
mod targets;
mod tracker;

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};

use sextant_proto::{ErrorClass, TenantLimits, WriteError, WriteRequest};

pub use self::{election::HA_PREFIX, status::serve_ha_status};
use self::{
    election::{Rejection, age_ms},
    lease::{Decision, Term},
    origins::OriginCache,
    plan::{Plan, Request},
};
use crate::{
    rows::Rows,
    send::{Sender, mix},
    usage::Reason,
    workspace::Workspace,
};
pub(crate) use tracker::Tracker;

/// A tenant's doubtful duplicates are logged this often.
const WARN_EVERY_MS: i64 = 60_000;

/// The cluster and the replica of a series, if its tenant deduplicates and it has both labels.
pub(crate) fn origin_of<'a>(
    pairs: &[(&'a [u8], &'a [u8])],
    limits: &TenantLimits,
) -> Option<(&'a [u8], &'a [u8])> {
    if !limits.accept_ha_samples {
        return None;
    }
    let value = |name: &str| pairs.iter().find(|(n, v)| *n == name.as_bytes() && !v.is_empty()).map(|p| p.1);
    value(&limits.ha_cluster_label).zip(value(&limits.ha_replica_label))
}

/// The state of a tenant that deduplicates.
#[derive(Debug)]
pub(crate) struct HaState {
    cluster_label: String,
    replica_label: String,
    origins: OriginCache,
    /// When doubtful duplicates were last logged.
    warned_ms: AtomicI64,
    /// Whether the log says that an exporter sets the cluster label.
    has_named_exporter: AtomicBool,
    /// One election at a time, since those of new clusters conflict with each other.
    electing: tokio::sync::Mutex<()>,
}

impl HaState {
    pub(crate) fn new(limits: &TenantLimits) -> Option<Self> {
        limits.accept_ha_samples.then(|| Self {
            cluster_label: limits.ha_cluster_label.clone(),
            replica_label: limits.ha_replica_label.clone(),
            origins: OriginCache::default(),
            warned_ms: AtomicI64::new(i64::MIN),
            has_named_exporter: AtomicBool::new(false),
            electing: tokio::sync::Mutex::default(),
        })
    }

    /// Whether series that were cached with `state` have the same labels under `limits`.
    pub(crate) fn is_current(state: Option<&Self>, limits: &TenantLimits) -> bool {
        let labels = limits.accept_ha_samples.then_some((&limits.ha_cluster_label, &limits.ha_replica_label));
        state.map(|state| (&state.cluster_label, &state.replica_label)) == labels
    }
}

impl Sender<'_> {
    /// Removes the items that another replica has the lease for. Returns the write id of the rest.
    pub(crate) async fn deduplicate(
        &mut self,
        ha: &HaState,
        workspace: &mut Workspace,
        decoded: Option<&WriteRequest>,
        mut write_id: u128,
    ) -> Result<u128, WriteError> {
        let (d, limits) = (self.distributor, &*self.limits);
        let (mut origins, keys) = ha.origins.group(workspace, decoded, limits, self.relabeler(), d.memory());
        if let Some(scope) = self.tenant.scope() {
            origins.iter_mut().for_each(|origin| origin.confine(scope, limits));
        }
        let (targets, of_row) = targets::group(&workspace.rows, &keys, d.now_ms());
        if let Some(target) = targets.iter().find(|target| {
            target.scraper.is_some_and(|at| origins[at].replica == origins[target.origin].replica)
        }) && !ha.has_named_exporter.swap(true, Relaxed)
        {
            let origin = origins[target.origin].show(limits);
            tracing::warn!(tenant = %self.tenant, origin, "an exporter overrides the label that names an HA pair; prefer an ha_cluster_label that none sets");
        }
        let request = Request { tenant: self.tenant, limits, origins: &origins, targets: &targets };
        let plan = d.decide(request, &ha.electing).await?;
        if plan.decisions.iter().all(|decision| decision.term == Some(Term::ALL)) {
            return Ok(write_id);
        }
        let rejected = reject(&mut workspace.rows, request, &plan, &of_row);
        let (mut doubtful, mut example) = (0, None);
        let removed = retain_items(&mut workspace.rows, |row, time_ms| {
            let Some(at) = of_row[row as usize] else { return true };
            let Decision { term, doubt, .. } = plan.decisions[at as usize];
            let is_stored = term.is_some_and(|term| term.contains(time_ms));
            if let Some(doubt) = doubt.filter(|_| !is_stored) {
                doubtful += 1;
                example = Some((row, doubt));
            }
            is_stored
        });
        if let Some((row, doubt)) = example
            && age_ms(ha.warned_ms.load(Relaxed), d.now_ms()) >= WARN_EVERY_MS
        {
            ha.warned_ms.store(d.now_ms(), Relaxed);
            let series = workspace.show(row, decoded);
            tracing::warn!(tenant = %self.tenant, series, reason = doubt.reason(), "dropped samples of an HA replica that may be no duplicates");
        }
        let duplicates: u64 = removed.iter().sum();
        if duplicates + rejected == 0 {
            return Ok(write_id);
        }
        // A retry after a failover stores other rows, so shards must not skip it.
        write_id = mix(write_id, duplicates + rejected);
        for (at, decision) in plan.decisions.iter().enumerate() {
            if let Some(term) = decision.term {
                write_id = mix(mix(write_id, at as u64), term.after_ms.unwrap_or(0) as u64);
            }
        }
        self.duplicates.iter_mut().zip(removed).for_each(|(sum, count)| *sum += count);
        d.usage().update(self.tenant, |usage| {
            usage.ha_duplicates += duplicates;
            usage.ha_ambiguous += doubtful;
        });
        self.uncharged = self.uncharged.saturating_sub(duplicates + rejected);
        Ok(write_id)
    }
}

/// Refuses the items of rejected origins, and returns their number.
fn reject(rows: &mut Rows, request: Request<'_>, plan: &Plan, of_row: &[Option<u32>]) -> u64 {
    if plan.rejections.iter().all(Option::is_none) {
        return 0;
    }
    let rejection = |row: u32| plan.rejections[request.targets[of_row[row as usize]? as usize].origin];
    let mut rejected = 0;
    for (kind, reason) in [
        (Rejection::TooManyClusters, Reason::HaClusterLimit),
        (Rejection::NameTooLong, Reason::InvalidLabels),
    ] {
        let items = rows.remove_items(|row| rejection(row) == Some(kind)).iter().sum();
        rows.refused.by_reason.add(reason, items);
        rejected += items;
    }
    rows.refused.items += rejected;
    for (index, row) in rows.series.iter_mut().enumerate() {
        row.has_refusal |= rejection(index as u32).is_some();
    }
    for (origin, rejection) in request.origins.iter().zip(&plan.rejections) {
        if let Some(rejection) = rejection {
            rows.refused.push(ErrorClass::BadRequest, || {
                (origin.show(request.limits), rejection.reason(origin, request.limits))
            });
        }
    }
    rejected
}

/// Keeps items by their row and time. Returns how many samples, histograms and exemplars it has removed.
fn retain_items(rows: &mut Rows, mut is_kept: impl FnMut(u32, i64) -> bool) -> [u64; 3] {
    fn retain<T>(items: &mut Vec<T>, is_kept: impl FnMut(&T) -> bool) -> u64 {
        let before = items.len();
        items.retain(is_kept);
        (before - items.len()) as u64
    }
    [
        retain(&mut rows.samples, |sample| is_kept(sample.row, sample.t)),
        retain(&mut rows.histograms, |histogram| is_kept(histogram.row, histogram.t)),
        retain(&mut rows.exemplars, |exemplar| is_kept(exemplar.row, exemplar.t)),
    ]
}
