//! Sends kept requests again: to fill the gaps of a failover, and to audit whether dropped samples were duplicates.
//!
//! A failover takes a further request for the target, which may never come. So needed samples are *released* after the failover
//! timeout, and when the process stops: the lease then lets them fill their gaps, although it keeps its holder.

use std::{
    collections::BTreeMap,
    hash::BuildHasher,
    sync::{Arc, Weak, atomic::Ordering::Relaxed},
    time::Duration,
};

use foldhash::{HashMap, fast::FixedState};
use prost::Message;
use sextant_kv::{KvError, Table, Transaction};
use sextant_model::{ErrorClass, TenantId};
use sextant_proto::{WriteError, WriteRequest};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    Grouped,
    election::{FORGET_MS, Record, Timeouts, age_ms, prefix},
    gaps::{LAG_MS_MAX, Standing},
    kept::{Body, KeptRequest, Spare, SpareId},
    lease::{self, Doubt, Lease},
    notes::LEASES_PER_COMMIT,
    stored::Wanted,
    targets::sample_times,
};
use crate::{Distributor, rows::REFUSED, send::Sender, workspace::Workspace};

/// The pause between two rounds grows with the targets that each looks at.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_PER_SPARE: Duration = Duration::from_micros(20);
const AUDIT_EVERY_MS: i64 = 5000;
/// An audit leaves the holder's other queues this much time.
const AUDIT_MARGIN_MS: i64 = 60_000;
/// A needed request outlasts an outage of the shards, but one that can never be replayed must not hold its memory for ever.
const NEEDED_MS_MAX: i64 = 6 * 3_600_000;
/// How long a round waits for its releases, and a stopping process for its last round.
const RELEASE_WAIT: Duration = Duration::from_secs(10);

/// The targets for which a request is sent again.
pub(super) struct Replay {
    standings: HashMap<SpareId, Standing>,
    is_audit: bool,
}

/// It does not keep the request from making room.
type Planned = (Weak<KeptRequest>, Replay);

impl Distributor {
    /// Fills gaps at an interval. After `stop`, it stores the needed samples, and keeps no further ones.
    #[doc(hidden)]
    pub async fn fill_ha_gaps_until(&self, stop: impl Future<Output = ()>) {
        let kept = &self.tracker.kept;
        let rounds = async {
            loop {
                let spares: usize = kept.requests.lock().iter().map(|kept| kept.spares.lock().len()).sum();
                tokio::time::sleep(PAUSE + PAUSE_PER_SPARE * spares as u32).await;
                Box::pin(self.fill_ha_gaps()).await;
            }
        };
        tokio::select! {
            () = stop => {}
            () = rounds => {}
        }
        kept.is_closed.store(true, Relaxed);
        if tokio::time::timeout(RELEASE_WAIT, Box::pin(self.fill_ha_gaps())).await.is_err() {
            tracing::warn!("the samples of HA standbys were not stored in time");
        }
    }

    /// Stores the samples of HA standbys that have turned out to be needed, and forgets those that will not be.
    #[doc(hidden)]
    pub async fn fill_ha_gaps(&self) {
        if self.tracker.kept.requests.lock().is_empty() {
            return;
        }
        // Requests report the failures of the store.
        let _ = tokio::time::timeout(PAUSE, self.tracker.store.sync()).await;
        let _ = tokio::time::timeout(RELEASE_WAIT, self.release_needed()).await;
        let mut failure = None;
        // The newest requests have most of the missing samples.
        for (kept, replay) in self.plan_replays().into_iter().rev() {
            let Some(kept) = kept.upgrade() else { continue };
            if self.memory().is_contended() && !kept.is_needed() {
                continue;
            }
            let is_audit = replay.is_audit;
            if let Err(error) = Box::pin(self.replay(&kept, replay)).await
                && !is_audit
            {
                failure = Some((kept.tenant.id().clone(), error.reason));
            }
        }
        if let Some((tenant, reason)) = failure {
            tracing::warn!(%tenant, reason, "cannot fill the gap of an HA failover yet");
        }
        let mut requests = self.tracker.kept.requests.lock();
        requests.retain(|kept| !kept.spares.lock().is_empty());
        if self.memory().is_contended() {
            let (older_half, mut position) = (requests.len().div_ceil(2), 0);
            requests.retain(|kept| {
                position += 1;
                position > older_half || kept.is_needed()
            });
        }
    }

    async fn release_needed(&self) -> Result<(), KvError> {
        let overdue = Vec::from_iter(self.overdue_leases());
        for chunk in overdue.chunks(LEASES_PER_COMMIT) {
            self.tracker.store.update(|table, transaction| release(chunk, table, transaction)).await?;
        }
        Ok(())
    }

    /// For each lease, the newest kept sample that has waited too long for the holder.
    fn overdue_leases(&self) -> BTreeMap<String, i64> {
        let (now_ms, requests) = (self.now_ms(), self.tracker.kept.requests.lock().clone());
        let (is_closed, mut overdue) = (self.tracker.kept.is_closed.load(Relaxed), BTreeMap::new());
        for kept in requests.iter().filter(|kept| kept.is_needed()) {
            let failover_ms = Timeouts::of(&self.limits_of(&kept.tenant)).failover_ms;
            if !is_closed && age_ms(kept.arrived_ms, now_ms) < failover_ms {
                continue;
            }
            for Spare { id, newest_ms, .. } in kept.spares.lock().iter().filter(|spare| spare.is_needed) {
                if self.standing(&kept.tenant, id).is_some_and(|standing| standing.is_ahead(*newest_ms)) {
                    let key = lease::key(&lease::prefix(&kept.tenant, &id.origin.cluster), id.target);
                    let until_ms = overdue.entry(key).or_insert(*newest_ms);
                    *until_ms = i64::max(*until_ms, *newest_ms);
                }
            }
        }
        overdue
    }

    fn plan_replays(&self) -> Vec<Planned> {
        let (now_ms, requests) = (self.now_ms(), self.tracker.kept.requests.lock().clone());
        let is_closed = self.tracker.kept.is_closed.load(Relaxed);
        let may_audit =
            !is_closed && age_ms(self.tracker.kept.audited_ms.load(Relaxed), now_ms) >= AUDIT_EVERY_MS;
        let (mut known, mut planned) = (HashMap::default(), Vec::new());
        let (lottery, mut best_ticket, mut audit) = (FixedState::with_seed(now_ms as u64), (0, 0), None);
        for (at, kept) in requests.iter().enumerate() {
            let mut standings = HashMap::default();
            kept.spares.lock().retain_mut(|Spare { id, oldest_ms, newest_ms, is_needed }| {
                let standing = *known
                    .entry((kept.tenant.id(), id.clone()))
                    .or_insert_with(|| self.standing(&kept.tenant, id));
                // Nobody holds a target that is forgotten.
                let standing =
                    standing.or(is_needed.then_some(Standing { is_holder: true, ..Standing::default() }));
                let kept_ms = if *is_needed { NEEDED_MS_MAX } else { FORGET_MS };
                let Some(standing) = standing.filter(|_| age_ms(kept.arrived_ms, now_ms) < kept_ms) else {
                    return false;
                };
                let may_fill = standing.is_holder || standing.fate(*oldest_ms).is_none();
                *is_needed = standing.is_ahead(*newest_ms) || (*is_needed && may_fill);
                if may_fill {
                    // The request may have been stored in part, so each sample is compared.
                    let handed_over_ms =
                        if standing.is_holder { Some(i64::MAX) } else { standing.handed_over_ms };
                    standings.insert(id.clone(), Standing { handed_over_ms, ..standing });
                    return true;
                }
                // Without an interval, the holder's next scrape may have arrived only in part.
                if may_audit
                    && standing.interval_ms.is_some()
                    && standing.has_passed(*newest_ms, AUDIT_MARGIN_MS)
                {
                    // Each origin has the same chance, or large ones would hide an exporter's `cluster`.
                    let ticket = (lottery.hash_one(&id.origin), lottery.hash_one((at, id.target)));
                    if ticket > best_ticket {
                        best_ticket = ticket;
                        let standings = HashMap::from_iter([(id.clone(), standing)]);
                        audit = Some((Arc::downgrade(kept), Replay { standings, is_audit: true }));
                    }
                }
                !standing.has_passed(*newest_ms, LAG_MS_MAX)
            });
            let is_due = match is_closed {
                true => kept.is_needed() || kept.retry_ms.load(Relaxed) == i64::MIN,
                false => now_ms >= kept.retry_ms.load(Relaxed),
            };
            if !standings.is_empty() && is_due {
                planned.push((Arc::downgrade(kept), Replay { standings, is_audit: false }));
            }
        }
        if let Some(audit) = audit {
            self.tracker.kept.audited_ms.store(now_ms, Relaxed);
            planned.push(audit);
        }
        planned
    }

    fn standing(&self, tenant: &TenantId, SpareId { origin, target }: &SpareId) -> Option<Standing> {
        let (table, now_ms) = (self.tracker.store.view(), self.now_ms());
        let key = lease::key(&lease::prefix(tenant, &origin.cluster), *target);
        if let Some(lease) = table.get(&key).and_then(|value| Lease::read(value, now_ms)) {
            return Some(lease.standing(xxh3_64(origin.replica.as_bytes())));
        }
        let record = Record::read(table.get(&format!("{}{}", prefix(tenant), origin.cluster))?, now_ms)?;
        Some(record.standing(&origin.replica))
    }

    async fn replay(&self, kept: &KeptRequest, replay: Replay) -> Result<(), WriteError> {
        let mut settled = HashMap::<SpareId, Standing>::default();
        if !replay.is_audit {
            settled.clone_from(&replay.standings);
            kept.retry_ms.store(self.now_ms() + age_ms(kept.arrived_ms, self.now_ms()) / 2, Relaxed);
        }
        self.confirm_layout().await?;
        let mut sender = Sender::new(self, &kept.tenant);
        sender.has_own_clock = false;
        sender.ha.replay = Some(replay);
        match &kept.body {
            Body::RemoteWrite { version, compressed } => sender.send_body(*version, compressed).await?,
            Body::Decoded { request, delta_ids, places } => {
                let write_id = crate::decoded::write_id(&kept.tenant, request);
                sender.send_decoded(request, delta_ids, places.clone(), write_id).await?;
            }
        }
        for spare in kept.spares.lock().iter_mut().filter(|spare| settled.contains_key(&spare.id)) {
            spare.is_needed = settled[&spare.id].is_ahead(spare.newest_ms);
        }
        for spare in &sender.ha.spares {
            if settled
                .get(&spare.id)
                .is_some_and(|standing| !standing.has_passed(spare.newest_ms, LAG_MS_MAX))
            {
                settled.remove(&spare.id);
            }
        }
        kept.spares.lock().retain(|spare| !settled.contains_key(&spare.id));
        Ok(())
    }
}

fn release(overdue: &[(String, i64)], table: &Table, transaction: &mut Transaction) -> Result<(), KvError> {
    for (key, newest_ms) in overdue {
        if let Some(stored) = table.get(key)
            && let Ok(mut lease) = Lease::decode(&stored[..])
            && lease.release(*newest_ms)
        {
            transaction.put(key, lease.encode_to_vec());
        }
    }
    Ok(())
}

impl Sender<'_> {
    /// Leaves only the items that fill a gap. Returns their write id, or `None` if there are none.
    pub(crate) async fn pick_replayed(
        &mut self,
        workspace: &mut Workspace,
        decoded: Option<&WriteRequest>,
        write_id: u128,
    ) -> Result<Option<u128>, WriteError> {
        workspace.relabeler = self.relabeler().cloned();
        // A scope may rename a label, so it applies before the series are looked up.
        if let Some(scope) = self.tenant.scope() {
            self.confine(scope, workspace, decoded);
        }
        let state = self.state.clone();
        let (Some(ha), Some(replay)) = (&state.ha, &self.ha.replay) else { return Ok(None) };
        let unavailable =
            |error: anyhow::Error| WriteError::new(ErrorClass::Unavailable, format!("{error:#}"));
        let grouped = self.group(ha, workspace, decoded);
        let standings = Vec::from_iter(grouped.ids().map(|id| replay.standings.get(&id).copied()));
        let rows = &mut workspace.rows;
        // The rest was handled, and counted, when the request arrived.
        rows.remove_items(|row| grouped.target_of(row).is_none_or(|at| standings[at].is_none()));
        rows.metadata.clear();
        rows.refused = Default::default();
        rows.exemplars_dropped = 0;
        workspace.lost = Default::default();
        let standings = Vec::from_iter(standings.into_iter().map(Option::unwrap_or_default));
        if replay.is_audit {
            let missing = self.audit(workspace, decoded, &grouped, &standings).await.map_err(unavailable)?;
            if let Some(row) = missing.first() {
                self.report(ha, Doubt::NotStored, missing.len() as u64, || workspace.show(*row, decoded));
            }
            return Ok(None);
        }
        let wanted = grouped.wanted(&workspace.rows, &standings);
        let stored = self.read_stored(workspace, decoded, &wanted).await.map_err(unavailable)?;
        let write_id = self.sift(&mut workspace.rows, &grouped, &standings, Some(stored), write_id).write_id;
        let rows = &mut workspace.rows;
        let left = foldhash::HashSet::from_iter(sample_times(rows).map(|(row, _)| row));
        rows.exemplars.clear();
        rows.misses.retain(|miss| left.contains(&miss.row));
        for (_, row) in (0_u32..).zip(&mut rows.series).filter(|(index, _)| !left.contains(index)) {
            row.sent = REFUSED;
        }
        self.uncharged = rows.item_count();
        Ok((self.uncharged > 0).then_some(write_id))
    }

    /// The row of each sample whose series has not come that far, if at least half have not.
    async fn audit(
        &self,
        workspace: &Workspace,
        decoded: Option<&WriteRequest>,
        grouped: &Grouped,
        standings: &[Standing],
    ) -> anyhow::Result<Vec<u32>> {
        let wanted = Vec::from_iter(sample_times(&workspace.rows).filter_map(|(row, time_ms)| {
            let interval_ms = standings[grouped.target_of(row)?].interval_ms.unwrap_or(LAG_MS_MAX);
            Some(Wanted {
                row,
                start_ms: time_ms.saturating_sub(interval_ms),
                end_ms: time_ms.saturating_add(FORGET_MS),
            })
        }));
        let mut stored = self.read_stored(workspace, decoded, &wanted).await?;
        let (mut missing, mut found) = (Vec::new(), 0);
        for Wanted { row, start_ms, .. } in wanted {
            match stored.of(row) {
                Some(times) if times.newest_ms() < Some(start_ms) => missing.push(row),
                Some(_) => found += 1,
                None => {}
            }
        }
        // True replicas differ in the few series that begin and end between two scrapes of the holder.
        Ok(if missing.len() < found { Vec::new() } else { missing })
    }
}
