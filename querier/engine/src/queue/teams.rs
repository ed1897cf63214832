//! The running and waiting queries of one tenant, by team. Callers without a scope count as one more team.

use std::collections::{BTreeMap, VecDeque};

use tokio::sync::oneshot;

use super::Place;
use crate::team_pool::TeamId;

/// Dropping it rejects the query.
struct Waiter {
    give: oneshot::Sender<Place>,
    may_be_rejected: bool,
}

#[derive(Default)]
pub(super) struct Teams {
    by_id: BTreeMap<Option<TeamId>, Team>,
    /// As for tenants.
    floor: f64,
}

#[derive(Default)]
struct Team {
    waiting: VecDeque<Waiter>,
    running: usize,
    /// The run time of its queries, in seconds.
    had: f64,
}

impl Teams {
    pub fn running(&self) -> usize {
        self.by_id.values().map(|team| team.running).sum()
    }

    /// The running queries of the team that has most.
    pub fn most_running(&self) -> usize {
        self.by_id.values().map(|team| team.running).max().unwrap_or(0)
    }

    /// Also forgets the cancelled ones.
    pub fn waiting(&mut self) -> usize {
        self.by_id.values_mut().for_each(|team| team.waiting.retain(|waiter| !waiter.give.is_closed()));
        self.by_id.values().map(|team| team.waiting.len()).sum()
    }

    pub fn is_idle(&self) -> bool {
        self.by_id.values().all(Team::is_idle)
    }

    pub fn push(&mut self, id: Option<TeamId>, give: oneshot::Sender<Place>, may_be_rejected: bool) {
        let team = self.by_id.entry(id).or_default();
        if team.is_idle() {
            team.had = team.had.max(self.floor);
        }
        // A query that resumes has waited once already. Behind the new ones, it would wait for them all after each piece of its result.
        let position = team.waiting.partition_point(|waiter| may_be_rejected || !waiter.may_be_rejected);
        team.waiting.insert(position, Waiter { give, may_be_rejected });
    }

    /// Beyond `waiting_max`, it rejects the newest query of the team that has most. In a tie that is `id`.
    pub fn trim(&mut self, id: Option<TeamId>, waiting_max: usize) {
        if waiting_max > 0 && self.waiting() > waiting_max {
            let rejectable = self.by_id.iter_mut().filter_map(|(other, team)| {
                Some((*other == id, team.waiting.iter().rposition(|waiter| waiter.may_be_rejected)?, team))
            });
            if let Some((_, newest, team)) =
                rejectable.max_by_key(|(is_own, _, team)| (team.waiting.len(), *is_own))
            {
                team.waiting.remove(newest);
            }
        }
    }

    /// Of the waiting teams that `may_run` with their running queries, the one with the fewest, and then with the least usage.
    pub fn next(&mut self, may_run: impl Fn(Option<TeamId>, usize) -> bool) -> Option<Option<TeamId>> {
        for team in self.by_id.values_mut() {
            // Skip cancelled waiters, because each failed send serves the next one recursively.
            while team.waiting.front().is_some_and(|waiter| waiter.give.is_closed()) {
                team.waiting.pop_front();
            }
        }
        let ready =
            self.by_id.iter().filter(|(id, team)| !team.waiting.is_empty() && may_run(**id, team.running));
        ready
            .min_by(|(_, a), (_, b)| a.running.cmp(&b.running).then(a.had.total_cmp(&b.had)))
            .map(|(id, _)| *id)
    }

    pub fn start(&mut self, id: Option<TeamId>) -> Option<oneshot::Sender<Place>> {
        // The least usage, because a team with much of it may go first for having fewer running queries.
        let active = self.by_id.values().filter(|team| !team.is_idle());
        self.floor = self.floor.max(active.map(|team| team.had).reduce(f64::min)?);
        let team = self.by_id.get_mut(&id)?;
        let waiter = team.waiting.pop_front()?;
        team.running += 1;
        Some(waiter.give)
    }

    pub fn end(&mut self, id: Option<TeamId>, seconds: f64) {
        if let Some(team) = self.by_id.get_mut(&id) {
            (team.running, team.had) = (team.running - 1, team.had + seconds);
        }
        // Usage only matters while teams compete.
        let is_idle = self.is_idle();
        self.by_id.retain(|_, team| !team.is_idle() || !is_idle && team.had > self.floor);
    }
}

impl Team {
    fn is_idle(&self) -> bool {
        self.running == 0 && self.waiting.is_empty()
    }
}
