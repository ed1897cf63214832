//! Gives teams and rules separate sets of threads, called lanes.
//!
//! A task keeps its thread until it yields, and a heavy query has tasks for all threads. Only the kernel can interrupt them. So a
//! team takes the lane with the fewest queries of others, and whoever has lately run longest gets a lane of lower priority.
//! A lane starts when it is first needed, and a query stays in its lane.

use std::{
    cell::Cell,
    collections::HashMap,
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use sextant_server::threads;
use tokio::runtime::Handle;

use super::threads::QueryThreads;
use crate::team_pool::TeamId;

/// This much of each query is no load, so any number of light ones keeps the normal priority.
const LIGHT: Duration = Duration::from_millis(50);
const LOAD_HALF_LIFE_S: f64 = 5.0;
const HEAVY_LOAD_S: f64 = 1.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    TeamsA,
    TeamsB,
    Rules,
    Heavy,
    /// For callers without a scope, and in place of a lane that cannot start.
    Common,
}

thread_local! {
    static CURRENT: Cell<Option<Lane>> = const { Cell::new(None) };
}

pub(super) struct Lanes {
    common: QueryThreads,
    others: [OnceLock<Option<QueryThreads>>; Lane::Common as usize],
    threads: usize,
    /// Until a team has run a query, nobody is heavy.
    has_teams: AtomicBool,
    loads: Arc<Mutex<Loads>>,
}

#[derive(Default)]
struct Loads(HashMap<Option<TeamId>, Load>);

struct Load {
    running: Vec<(Lane, Instant)>,
    /// The decayed run time of the queries that have ended, as of `at`.
    past_s: f64,
    at: Instant,
}

/// Counts a query as running until it is dropped.
pub(super) struct Occupied {
    loads: Arc<Mutex<Loads>>,
    team: Option<TeamId>,
    query: (Lane, Instant),
}

impl Lanes {
    pub fn start(threads: usize) -> io::Result<Self> {
        let (others, has_teams, loads) = Default::default();
        Ok(Self { common: Lane::Common.start(threads)?, others, threads, has_teams, loads })
    }

    pub fn handle(&self, lane: Lane) -> &Handle {
        let start = || {
            let started = threads::may_add().then(|| lane.start(self.threads))?;
            started.inspect_err(|error| tracing::warn!(%error, "cannot start more query threads")).ok()
        };
        let own = self.others.get(lane as usize).and_then(|other| other.get_or_init(start).as_ref());
        &own.unwrap_or(&self.common).handle
    }

    /// For a part of an admitted query. Outside a lane, that is a task from another querier or the rest of a long response.
    pub fn current(&self) -> &Handle {
        let outside = if self.has_teams.load(Relaxed) { Lane::Heavy } else { Lane::Common };
        self.handle(CURRENT.get().unwrap_or(outside))
    }

    /// Chooses a lane for a query, unless it has one.
    pub fn occupy(&self, team: Option<TeamId>, lane: Option<Lane>) -> (Lane, Option<Occupied>) {
        let has_teams = self.has_teams.fetch_or(team.is_some(), Relaxed) || team.is_some();
        if !has_teams || lane == Some(Lane::Rules) {
            return (lane.unwrap_or(Lane::Common), None);
        }
        let query = self.loads.lock().begin(team, lane, Instant::now());
        (query.0, Some(Occupied { loads: self.loads.clone(), team, query }))
    }
}

impl Lane {
    fn start(self, count: usize) -> io::Result<QueryThreads> {
        QueryThreads::start(count, move || {
            CURRENT.set(Some(self));
            if self == Self::Heavy {
                threads::lower_priority();
            }
        })
    }
}

impl Loads {
    fn begin(&mut self, team: Option<TeamId>, lane: Option<Lane>, now: Instant) -> (Lane, Instant) {
        self.0.retain(|_, load| !load.running.is_empty() || load.seconds(now) > HEAVY_LOAD_S / 100.0);
        let query = (lane.unwrap_or_else(|| self.choose(team, now)), now);
        self.0.entry(team).or_insert(Load { running: Vec::new(), past_s: 0.0, at: now }).running.push(query);
        query
    }

    fn choose(&self, team: Option<TeamId>, now: Instant) -> Lane {
        let own = self.0.get(&team);
        let seconds = own.map_or(0.0, |load| load.seconds(now));
        if seconds >= HEAVY_LOAD_S && self.0.values().all(|other| other.seconds(now) <= seconds) {
            return Lane::Heavy;
        }
        let lanes = [Lane::TeamsA, Lane::TeamsB];
        let kept = own.into_iter().flat_map(|load| &load.running).find(|(lane, _)| lanes.contains(lane));
        let [a, b] = lanes.map(|lane| {
            self.0.values().flat_map(|load| &load.running).filter(|query| query.0 == lane).count()
        });
        match kept {
            _ if team.is_none() => Lane::Common,
            Some((lane, _)) => *lane,
            None => lanes[usize::from(b < a)],
        }
    }

    fn end(&mut self, team: Option<TeamId>, query: (Lane, Instant), now: Instant) {
        if let Some(load) = self.0.get_mut(&team)
            && let Some(position) = load.running.iter().position(|running| *running == query)
        {
            load.running.swap_remove(position);
            (load.past_s, load.at) = (load.past(now) + load_s(query.1, now), now);
        }
    }
}

fn load_s(since: Instant, now: Instant) -> f64 {
    (now - since).saturating_sub(LIGHT).as_secs_f64()
}

impl Load {
    fn past(&self, now: Instant) -> f64 {
        self.past_s / ((now - self.at).as_secs_f64() / LOAD_HALF_LIFE_S).exp2()
    }

    fn seconds(&self, now: Instant) -> f64 {
        self.past(now) + self.running.iter().map(|(_, since)| load_s(*since, now)).sum::<f64>()
    }
}

impl Drop for Occupied {
    fn drop(&mut self) {
        self.loads.lock().end(self.team, self.query, Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_heaviest_team_loses_priority_and_only_for_a_while() {
        let (mut loads, start) = (Loads::default(), Instant::now());
        let ([bank, shop], at) = ([1, 2].map(|id| Some(TeamId(id))), |s| start + Duration::from_secs(s));
        let arrivals = [(bank, 0), (bank, 0), (shop, 0), (None, 0), (bank, 2), (shop, 2)];
        let queries = arrivals.map(|(team, s)| (team, loads.begin(team, None, at(s))));
        let expected = [Lane::TeamsA, Lane::TeamsA, Lane::TeamsB, Lane::Common, Lane::Heavy, Lane::TeamsB];
        assert_eq!(queries.map(|(_, (lane, _))| lane), expected);
        queries.into_iter().for_each(|(team, query)| loads.end(team, query, at(3)));
        assert_eq!([4, 60].map(|s| loads.choose(bank, at(s))), [Lane::Heavy, Lane::TeamsA]);
    }
}
