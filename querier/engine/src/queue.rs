//! Fair admission of queries: a slot for each running query, and a queue per tenant for those that wait.
//!
//! Constraints
//! - At most `places` queries run. If there is more than one slot, a tenant gets at most three quarters of them, so
//!   another tenant's query finds a free one.
//! - A free slot goes to the waiting tenant with the least usage: the run time of its queries divided by its weight. A
//!   tenant that returns from idle starts level with the others, so it cannot save up credit.
//! - Within a tenant, teams take turns. A running query cannot be evicted, so as many slots again are a reserve for teams that have
//!   fewer than another. Half of it is for teams that have none, and so is a quarter of the tenant's own limit.
//! - Each read that waits for a store that has stopped responding adds a slot to every limit. Its query uses no CPU, and must not
//!   hold up those that need no blocks.
//! - A tenant's queue is bounded. Beyond that, the team with the most waiting queries has one rejected, with the limit's name.
//! - A slot is released when its [`Place`] is dropped, including in a message that was never received.

mod teams;
#[cfg(test)]
mod tests;

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{sync::oneshot, time::Instant};

use self::teams::Teams;
use crate::{dataset::DataSource, error::QueryError, team_pool::TeamId};

/// Bounds the queries that resume at once when the store responds again.
const EXTRA_PLACES_MAX: usize = 256;
/// One query can have many reads, so a tenant's own limit grows at most by this factor.
const TENANT_GROWTH_MAX: usize = 4;
/// How often a waiting query looks for such slots.
const STALL_POLL: Duration = Duration::from_millis(50);

/// The queues; clones share them.
#[derive(Clone)]
pub struct FairQueue(Arc<Mutex<State>>);

struct State {
    places: usize,
    stalled_reads: Box<dyn Fn() -> usize + Send>,
    /// Without those in the reserve.
    running: usize,
    in_reserve: usize,
    tenants: HashMap<Arc<str>, Tenant>,
    /// The usage at which returning tenants start: the highest usage of any tenant when it was served.
    floor: f64,
}

#[derive(Default)]
struct Tenant {
    teams: Teams,
    /// Without those in the reserve.
    running: usize,
    /// Usage: the run time of its queries in seconds, divided by the weight.
    had: f64,
    weight: f64,
    /// The tenant's own limit on running queries.
    running_max: usize,
}

/// A query's team, and its tenant's scheduling parameters.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Share {
    pub team: Option<TeamId>,
    /// Relative share of run time. Values below 0.001 count as 0.001.
    pub weight: f64,
    /// Maximum number of running queries. 0 means no per-tenant limit.
    pub running_max: usize,
    /// Maximum number of waiting queries. 0 means no limit.
    pub waiting_max: usize,
}

/// A slot for one running query.
pub struct Place {
    queue: FairQueue,
    tenant: Arc<str>,
    team: Option<TeamId>,
    is_reserve: bool,
    since: Instant,
}

impl FairQueue {
    /// Creates a queue with `places` slots.
    pub fn new(places: usize) -> Self {
        let places = places.max(1);
        Self(Arc::new(Mutex::new(State {
            places,
            stalled_reads: Box::new(|| 0),
            running: 0,
            in_reserve: 0,
            tenants: HashMap::new(),
            floor: 0.0,
        })))
    }

    /// Adds slots while the reads of `source` are stalled.
    pub fn watching(self, source: &DataSource) -> Self {
        let (cache, manifests) = (source.cache.clone(), source.manifests.clone());
        self.0.lock().stalled_reads = Box::new(move || cache.stalled_reads() + manifests.stalled_reads());
        self
    }

    /// Waits for a slot. Dropping the future cancels the wait.
    pub async fn wait(&self, tenant: &str, share: Share) -> Result<Place, QueryError> {
        let mut turn = {
            let mut state = self.0.lock();
            let floor = state.floor;
            let name: Arc<str> = match state.tenants.get_key_value(tenant) {
                Some((name, _)) => name.clone(),
                None => tenant.into(),
            };
            let entry = state.tenants.entry(name).or_default();
            (entry.weight, entry.running_max) = (share.weight.max(0.001), share.running_max);
            if entry.teams.is_idle() {
                entry.had = entry.had.max(floor);
            }
            let (give, turn) = oneshot::channel();
            entry.teams.push(share.team, give, share.waiting_max > 0);
            turn
        };
        self.serve();
        // Only now, so that a query that starts at once displaces none.
        if let Some(own) = self.0.lock().tenants.get_mut(tenant) {
            own.teams.trim(share.team, share.waiting_max);
        }
        loop {
            if let Ok(place) = tokio::time::timeout(STALL_POLL, &mut turn).await {
                return place.map_err(|_| {
                    QueryError::Overloaded(format!(
                        "too many outstanding requests: limit max_queued_queries ({}) reached; try again later, or raise the limits key max_queued_queries",
                        share.waiting_max
                    ))
                });
            }
            if (self.0.lock().stalled_reads)() > 0 {
                self.serve();
            }
        }
    }

    /// Hands free slots to the next waiting queries.
    fn serve(&self) {
        while let Some((give, place)) = self.next() {
            // If the waiter is gone, the slot is dropped and becomes free again.
            drop(give.send(place));
        }
    }

    fn next(&self) -> Option<(oneshot::Sender<Place>, Place)> {
        let mut state = self.0.lock();
        let extra = (state.stalled_reads)().min(EXTRA_PLACES_MAX);
        let State { places, running, in_reserve, .. } = *state;
        let most = (places * 3 / 4).max(1);
        let choose = |t: &mut Tenant| {
            let own_max = match t.running_max {
                0 => usize::MAX,
                own => own.saturating_add(extra).min(own.saturating_mul(TENANT_GROWTH_MAX)),
            };
            let is_reserve = running >= places + extra || t.running >= most + extra;
            let (all, busiest) = (t.teams.running(), t.teams.most_running());
            let team = t.teams.next(|team, own| {
                let (left_to_others, has_reserve) = match own {
                    0 => (0, busiest > 0 && in_reserve < places),
                    _ => (
                        team.map_or(0, |_| own_max.div_ceil(4)),
                        own + 1 < busiest && in_reserve < places / 2,
                    ),
                };
                all < own_max - left_to_others && (!is_reserve || has_reserve)
            })?;
            Some((team, is_reserve))
        };
        let ready = state.tenants.iter_mut().filter_map(|(n, t)| choose(t).map(|choice| (n, t, choice)));
        let (name, tenant, (team, is_reserve)) =
            ready.min_by(|a, b| a.1.had.total_cmp(&b.1.had).then_with(|| a.0.cmp(b.0)))?;
        let (give, name, had) = (tenant.teams.start(team)?, name.clone(), tenant.had);
        if is_reserve {
            state.in_reserve += 1;
        } else {
            tenant.running += 1;
            state.floor = state.floor.max(had);
            state.running += 1;
        }
        Some((give, Place { queue: self.clone(), tenant: name, team, is_reserve, since: Instant::now() }))
    }

    /// The number of running and of waiting queries.
    #[cfg(test)]
    fn lengths(&self) -> (usize, usize) {
        let mut state = self.0.lock();
        (state.running, state.tenants.values_mut().map(|t| t.teams.waiting()).sum())
    }

    fn leave(&self, place: &Place) {
        let (tenant, seconds) = (&*place.tenant, place.since.elapsed().as_secs_f64());
        let mut state = self.0.lock();
        state.running -= usize::from(!place.is_reserve);
        state.in_reserve -= usize::from(place.is_reserve);
        let floor = state.floor;
        if let Some(t) = state.tenants.get_mut(tenant) {
            t.running -= usize::from(!place.is_reserve);
            t.teams.end(place.team, seconds);
            t.had += seconds / t.weight;
            // An idle tenant at or below the floor would restart there anyway, so forget it.
            if t.teams.is_idle() && t.had <= floor {
                state.tenants.remove(tenant);
            }
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.queue.leave(self);
        self.queue.serve();
    }
}
