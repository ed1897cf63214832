//! Deduplicates Prometheus HA pairs: of each target, only one replica's samples are stored (ADR 23).
//!
//! `origins` groups a request's rows by cluster and replica, and `targets` by `job` and `instance`. `plan` decides about each group by its
//! `lease`, and `tracker` makes that decision hold for all distributors. A standby's requests are `kept` for a while, so that a `replay` can fill the
//! `gaps` that a failover leaves in the `stored` series.
//! `labels` says which series ask for this, and `sites` which are of another pair. The replica label is removed with the other label rules, in `canonical`.

mod election;
mod gaps;
mod kept;
mod keys;
mod labels;
mod lease;
mod notes;
mod origins;
mod plan;
mod progress;
mod replay;
mod sites;
mod status;
mod stored;
mod targets;
mod tracker;

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicI64, Ordering::Relaxed},
};

use sextant_limits::TenantLimits;
use sextant_model::ErrorClass;
use sextant_proto::{WriteError, WriteRequest};

pub use self::{election::HA_PREFIX, status::serve_ha_status};
use self::{
    election::{Rejection, age_ms},
    gaps::{Fate, LAG_MS_MAX, Standing},
    kept::{Spare, SpareId},
    labels::deduplicates,
    lease::Doubt,
    origins::{Origin, OriginCache, Origins, as_stored},
    plan::{Plan, Request},
    progress::INTERVAL_MS_MAX,
    replay::Replay,
    stored::Stored,
    targets::Target,
};
use crate::{
    rows::Rows,
    send::{Sender, mix},
    usage::Reason,
    workspace::Workspace,
};
pub(crate) use {
    kept::Body,
    labels::{origin_of, remove_replica},
    stored::Wanted,
    targets::sample_times,
    tracker::Tracker,
};

/// A tenant's doubtful duplicates are logged this often.
const WARN_EVERY_MS: i64 = 60_000;
/// A series is read this many of its target's intervals around a sample, since it may have a longer interval itself.
/// The read also reaches the holder's next sample from any that is too close to it to count as a backlog.
const INTERVALS_READ: i64 = 30;
/// How often one request's targets are divided by site.
const SPLITS_MAX: usize = 4;

/// The state of a tenant that deduplicates.
#[derive(Debug)]
pub(crate) struct HaState {
    cluster_label: String,
    replica_label: String,
    is_before_format_5: bool,
    accept_ha_samples: Option<bool>,
    origins: OriginCache,
    /// When doubtful duplicates were last logged.
    warned_ms: AtomicI64,
    /// Whether any series has had a replica label. Until then, only new series are checked.
    has_replicas: AtomicBool,
    /// One election at a time, since those of new clusters conflict with each other.
    electing: tokio::sync::Mutex<()>,
}

impl HaState {
    pub(crate) fn new(limits: &TenantLimits) -> Option<Self> {
        deduplicates(limits).then(|| Self {
            cluster_label: limits.ha_cluster_label.clone(),
            replica_label: limits.ha_replica_label.clone(),
            is_before_format_5: limits.is_before_format_5,
            accept_ha_samples: limits.accept_ha_samples,
            origins: OriginCache::default(),
            warned_ms: AtomicI64::new(i64::MIN),
            has_replicas: AtomicBool::new(false),
            electing: tokio::sync::Mutex::default(),
        })
    }

    /// Releases what is kept for each entry of the series cache.
    pub(crate) fn clear_tags(&self) {
        self.origins.clear_tags();
    }

    /// Whether series that were cached with `state` have the same labels and targets under `limits`.
    pub(crate) fn is_current(state: Option<&Self>, limits: &TenantLimits) -> bool {
        let Some(state) = state else { return !deduplicates(limits) };
        state.accept_ha_samples == limits.accept_ha_samples
            && state.is_before_format_5 == limits.is_before_format_5
            && state.cluster_label == limits.ha_cluster_label
            && state.replica_label == limits.ha_replica_label
    }

    /// Whether a request may have series of a replica. It must be called before its new series are cached.
    pub(crate) fn applies_to(
        &self,
        workspace: &Workspace,
        decoded: Option<&WriteRequest>,
        limits: &TenantLimits,
    ) -> bool {
        if self.has_replicas.load(Relaxed) {
            return true;
        }
        let is_replica =
            |row: u32| workspace.pairs(row, decoded).is_ok_and(|pairs| origin_of(&pairs, limits).is_some());
        let is_found = workspace.rows.misses.iter().any(|miss| is_replica(miss.row));
        if is_found {
            // Whoever finds the series in the cache has taken its lock, and so sees this.
            self.has_replicas.store(true, Relaxed);
        }
        is_found
    }
}

/// The state of one request.
#[derive(Default)]
pub(crate) struct HaRequest {
    spares: Vec<Spare>,
    replay: Option<Replay>,
}

impl HaRequest {
    pub(crate) fn is_replay(&self) -> bool {
        self.replay.is_some()
    }
}

/// The rows of a request by origin and target.
struct Grouped {
    origins: Vec<Origin>,
    targets: Vec<Target>,
    of_row: Vec<Option<u32>>,
}

impl Grouped {
    fn target_of(&self, row: u32) -> Option<usize> {
        self.of_row[row as usize].map(|at| at as usize)
    }

    /// One for each target.
    fn ids(&self) -> impl Iterator<Item = SpareId> {
        let origins = Vec::from_iter(self.origins.iter().map(|Origin { cluster, replica, .. }| {
            Arc::new(Origin { cluster: cluster.clone(), replica: replica.clone(), ..Origin::default() })
        }));
        self.targets
            .iter()
            .map(move |target| SpareId { origin: origins[target.origin].clone(), target: target.hash })
    }

    /// The samples whose fate depends on their series.
    fn wanted(&self, rows: &Rows, standings: &[Standing]) -> Vec<Wanted> {
        let wanted = sample_times(rows).filter_map(|(row, time_ms)| {
            let standing =
                Some(&standings[self.target_of(row)?]).filter(|standing| standing.fate(time_ms).is_none())?;
            let reach_ms = standing.interval_ms.map_or(INTERVAL_MS_MAX, |ms| {
                (ms * INTERVALS_READ).clamp(LAG_MS_MAX + 1, 2 * INTERVAL_MS_MAX)
            });
            Some(Wanted {
                row,
                start_ms: time_ms.saturating_sub(reach_ms),
                end_ms: time_ms.saturating_add(reach_ms),
            })
        });
        wanted.collect()
    }
}

struct Sifted {
    /// The numbers of removed samples, histograms and exemplars.
    removed: [u64; 3],
    write_id: u128,
}

impl Sender<'_> {
    /// Removes the items that another replica has the lease for. Returns the write id of the rest.
    pub(crate) async fn deduplicate(
        &mut self,
        ha: &HaState,
        workspace: &mut Workspace,
        decoded: Option<&WriteRequest>,
        write_id: u128,
    ) -> Result<u128, WriteError> {
        let (d, limits) = (self.distributor, &*self.limits.clone());
        let mut attempts = 0..SPLITS_MAX;
        let (grouped, plan) = loop {
            if attempts.next().is_none() {
                let reason = "the labels that tell the sites of an HA target apart are changing; retry";
                return Err(WriteError::new(ErrorClass::Unavailable, reason));
            }
            let grouped = self.group(ha, workspace, decoded);
            let Grouped { origins, targets, .. } = &grouped;
            let plan =
                d.decide(Request { tenant: self.tenant, limits, origins, targets }, &ha.electing).await?;
            if !plan.is_outdated {
                break (grouped, plan);
            }
        };
        let Grouped { origins, targets, of_row } = &grouped;
        let request = Request { tenant: self.tenant, limits, origins, targets };
        if plan.decisions.iter().any(|decision| decision.is_deferred) {
            let reason =
                "the HA replica that holds a target is overdue; retry until it returns or fails over";
            return Err(WriteError::new(ErrorClass::Unavailable, reason));
        }
        let standings = Vec::from_iter(plan.decisions.iter().map(|decision| decision.standing));
        if targets
            .iter()
            .zip(&standings)
            .all(|(target, standing)| standing.fate(target.oldest_ms) == Some(Fate::Stored))
        {
            return Ok(write_id);
        }
        let rejected = reject(&mut workspace.rows, request, &plan, of_row);
        if plan.decisions.iter().any(|decision| decision.doubt.is_some()) {
            let all = workspace.rows.all_items();
            let mut doubtful = workspace
                .rows
                .items(&all)
                .filter_map(|item| Some((item.row, plan.decisions[grouped.target_of(item.row)?].doubt?)));
            if let Some((row, doubt)) = doubtful.next() {
                self.report(ha, doubt, 1 + doubtful.count() as u64, || workspace.show(row, decoded));
            }
        }
        let wanted = grouped.wanted(&workspace.rows, &standings);
        // A failure must not hold up the sender's newer samples. The replay tries again, and reports it.
        let stored = self.read_stored(workspace, decoded, &wanted).await.ok();
        let sifted = self.sift(&mut workspace.rows, &grouped, &standings, stored, write_id);
        let duplicates: u64 = sifted.removed.iter().sum();
        self.duplicates.iter_mut().zip(sifted.removed).for_each(|(sum, count)| *sum += count);
        d.usage().update(self.tenant, |usage| usage.ha_duplicates += duplicates);
        self.uncharged = self.uncharged.saturating_sub(duplicates + rejected);
        Ok(if duplicates + rejected == 0 { write_id } else { sifted.write_id })
    }

    fn group(&self, ha: &HaState, workspace: &Workspace, decoded: Option<&WriteRequest>) -> Grouped {
        let (d, limits) = (self.distributor, &*self.limits);
        let Origins { mut origins, mut keys, examples } =
            ha.origins.group(workspace, decoded, limits, self.relabeler(), d.memory());
        if let Some(scope) = self.tenant.scope() {
            origins.iter_mut().for_each(|origin| origin.confine(scope, limits));
        }
        let (now_ms, mut splits) = (d.now_ms(), 0..SPLITS_MAX);
        loop {
            let (mut targets, of_row) = targets::group(&workspace.rows, &keys, now_ms);
            self.add_site_labels(&origins, &mut targets, now_ms);
            let (may_split, mut is_split) = (splits.next().is_some(), false);
            for (row, (at, key)) in (0..).zip(of_row.iter().zip(&mut keys)).filter(|_| may_split) {
                let learned = at.and_then(|at| targets[at as usize].site_labels.as_ref());
                if let Some((learned, (_, key))) = learned.filter(|all| !all.is_empty()).zip(key.as_mut()) {
                    let pairs = workspace.pairs(row, decoded).unwrap_or_default();
                    let split = as_stored(pairs, limits, self.relabeler(), |pairs| key.split(pairs, learned));
                    is_split |= std::mem::replace(key, split) != split;
                }
            }
            if !is_split {
                let mut grouped = Grouped { origins, targets, of_row };
                for (row, example) in examples {
                    if let Some(at) = grouped.target_of(row) {
                        grouped.targets[at].example = Some(example);
                    }
                }
                return grouped;
            }
        }
    }

    /// The replicas of a stated pair may differ in any label, so its targets get none.
    fn add_site_labels(&self, origins: &[Origin], targets: &mut [Target], now_ms: i64) {
        let prefixes = Vec::from_iter(origins.iter().map(|origin| {
            let learns = !origin.is_stated_pair && !self.limits.is_before_format_5;
            learns.then(|| lease::prefix(self.tenant, &origin.cluster))
        }));
        let table = self.distributor.tracker.store.view();
        for target in targets {
            target.site_labels = prefixes[target.origin].as_ref().map(|prefix| {
                let stored = table.get(&lease::key(prefix, target.hash));
                stored.map(|value| lease::site_labels(value, now_ms)).unwrap_or_default()
            });
        }
    }

    /// Removes the items that are not to be stored now, and notes the targets that have spare ones.
    fn sift(
        &mut self,
        rows: &mut Rows,
        grouped: &Grouped,
        standings: &[Standing],
        mut stored: Option<Stored>,
        mut write_id: u128,
    ) -> Sifted {
        let mut has_spare = vec![false; standings.len()];
        let mut is_stored = |row: u32, time_ms: i64| {
            let Some(at) = grouped.target_of(row) else { return true };
            let fate = standings[at].fate(time_ms).unwrap_or_else(|| match &mut stored {
                Some(stored) => {
                    stored.of(row).map_or(Fate::Duplicate, |times| times.offer(time_ms, &standings[at]))
                }
                None => Fate::Spare,
            });
            has_spare[at] |= fate == Fate::Spare;
            if fate == Fate::Stored {
                // A retry after a failover stores other items, so shards must not skip it.
                write_id = mix(write_id ^ u128::from(row), time_ms as u64);
            }
            fate == Fate::Stored
        };
        let samples = retain(&mut rows.samples, |sample| is_stored(sample.row, sample.t));
        let histograms = retain(&mut rows.histograms, |histogram| is_stored(histogram.row, histogram.t));
        let exemplars = retain(&mut rows.exemplars, |exemplar| {
            grouped
                .target_of(exemplar.row)
                .is_none_or(|at| standings[at].fate(exemplar.t) == Some(Fate::Stored))
        });
        for (at, (id, target)) in grouped.ids().zip(&grouped.targets).enumerate() {
            if let Some(progress) = target.progress.filter(|_| has_spare[at]) {
                let (oldest_ms, newest_ms) = (target.oldest_ms, progress.newest_ms);
                let is_unchecked = stored.is_none() && standings[at].fate(oldest_ms).is_none();
                let is_needed = is_unchecked || standings[at].is_ahead(newest_ms);
                self.ha.spares.push(Spare { id, oldest_ms, newest_ms, is_needed });
            }
        }
        Sifted { removed: [samples, histograms, exemplars], write_id: mix(write_id, exemplars) }
    }

    fn report(&self, ha: &HaState, doubt: Doubt, samples: u64, example: impl FnOnce() -> String) {
        let now_ms = self.distributor.now_ms();
        self.distributor.usage().update(self.tenant, |usage| usage.ha_ambiguous += samples);
        if age_ms(ha.warned_ms.load(Relaxed), now_ms) >= WARN_EVERY_MS {
            ha.warned_ms.store(now_ms, Relaxed);
            let series = example();
            tracing::warn!(tenant = %self.tenant.id(), series, reason = doubt.reason(), "dropped samples of an HA replica that may be no duplicates");
        }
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

/// Returns how many items it has removed.
fn retain<T>(items: &mut Vec<T>, is_kept: impl FnMut(&T) -> bool) -> u64 {
    let before = items.len();
    items.retain(is_kept);
    (before - items.len()) as u64
}
