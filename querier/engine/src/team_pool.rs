//! Shares what cannot be taken back, such as memory and connections, between teams.
//!
//! A team may hold four times what is still free. So one alone gets four fifths, and each further team finds something left.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use parking_lot::Mutex;
use sextant_model::ScopedTenant;

const HELD_PER_FREE_MAX: usize = 4;

/// A team of a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TeamId(pub(crate) u64);

impl TeamId {
    /// The team that a request counts for. `None` if it has no scope.
    pub fn of(tenants: &[ScopedTenant]) -> Option<Self> {
        let mut hasher = DefaultHasher::new();
        tenants.iter().find_map(|tenant| Some((tenant.id(), tenant.team()?)))?.hash(&mut hasher);
        Some(Self(hasher.finish()))
    }
}

/// What each team holds of one resource.
#[derive(Debug, Default)]
pub struct TeamPool(Mutex<BTreeMap<TeamId, usize>>);

/// Returns what it holds when dropped. Without a team it has no limit, and counts nothing.
#[derive(Debug)]
pub struct Holding {
    pool: &'static TeamPool,
    team: Option<TeamId>,
    amount: AtomicUsize,
}

impl TeamPool {
    pub const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    /// What all teams hold.
    pub fn total(&self) -> usize {
        self.0.lock().values().sum()
    }

    /// Takes `amount` of what is `free`, unless the team has its share.
    pub fn take(&'static self, team: Option<TeamId>, amount: usize, free: usize) -> Option<Holding> {
        Some(self.holding(team)).filter(|holding| holding.try_grow(amount, free))
    }

    pub(crate) fn holding(&'static self, team: Option<TeamId>) -> Holding {
        Holding { pool: self, team, amount: AtomicUsize::new(0) }
    }
}

impl Holding {
    pub(crate) fn try_grow(&self, amount: usize, free: usize) -> bool {
        let Some(team) = self.team.filter(|_| amount > 0) else { return true };
        let mut teams = self.pool.0.lock();
        let held = teams.get(&team).map_or(amount, |held| held.saturating_add(amount));
        let fits = held.div_ceil(HELD_PER_FREE_MAX) <= free.saturating_sub(amount);
        if fits {
            teams.insert(team, held);
            self.amount.fetch_add(amount, Relaxed);
        }
        fits
    }

    pub(crate) fn shrink(&self, amount: usize) {
        let Some(team) = self.team else { return };
        let mut teams = self.pool.0.lock();
        let amount = amount.min(self.amount.load(Relaxed));
        self.amount.fetch_sub(amount, Relaxed);
        if let Some(left @ 1..) = teams.remove(&team).map(|held| held - amount) {
            teams.insert(team, left);
        }
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        self.shrink(usize::MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_greedy_team_leaves_a_fifth() {
        static POOL: TeamPool = TeamPool::new();
        let take = |team| POOL.take(Some(TeamId(team)), 1, 1000 - POOL.total());
        let held = [1, 2, 3].map(|team| Vec::from_iter(std::iter::from_fn(|| take(team))));
        assert_eq!(held.each_ref().map(Vec::len), [800, 160, 32]);
        drop(held);
        assert!(POOL.0.lock().is_empty());
    }
}
