//! Ties a query's memory account to its tenants' limits and to the process budget.

use std::sync::Arc;

use axum::{
    body::{Body, HttpBody},
    response::Response,
};
use datafusion::prelude::SessionConfig;
use futures::StreamExt;
use sextant_promql_eval::{EvalError, MemoryCharge, QueryMemory, SharedBudget};
use sextant_runtime::memory::{MemoryPool, MemoryUse, Reservation, pool};
use sextant_storage::ReadScheduler;

use crate::{
    error::{QueryError, SHARED_LIMIT},
    team_pool::{Holding, TeamId, TeamPool},
};

/// One of this many parts of the pool is only for rules.
const RULE_RESERVE_PARTS: usize = 16;

/// A team's rules count apart from its other queries, which must not make them fail.
static OF_QUERIES: TeamPool = TeamPool::new();
static OF_RULES: TeamPool = TeamPool::new();

#[derive(Debug)]
struct ProcessBudget {
    pool: Arc<MemoryPool>,
    reservation: Reservation,
    /// How full it may make the pool.
    used_max: usize,
    of_team: Holding,
}

impl SharedBudget for ProcessBudget {
    fn try_grow(&self, bytes: usize) -> Result<(), EvalError> {
        let full = |what: &str| EvalError::Limit {
            what: format!("{what} query memory; retry later"),
            limit: SHARED_LIMIT,
            value: self.pool.capacity() as u64,
        };
        let free = self.used_max.saturating_sub(self.pool.used());
        if bytes > free || self.reservation.try_grow(bytes).is_err() {
            return Err(full("the server is out of"));
        }
        if !self.of_team.try_grow(bytes, free) {
            self.reservation.shrink(bytes);
            return Err(full("your team has used its share of the"));
        }
        Ok(())
    }

    fn shrink(&self, bytes: usize) {
        self.reservation.shrink(bytes);
        self.of_team.shrink(bytes);
    }
}

/// An account of at most `limit` bytes (0 for no limit) within `pool`.
fn account(pool: &Arc<MemoryPool>, limit: usize, team: Option<TeamId>, is_rule: bool) -> QueryMemory {
    let capacity = pool.capacity();
    let (teams, reserve) =
        if is_rule { (&OF_RULES, 0) } else { (&OF_QUERIES, capacity / RULE_RESERVE_PARTS) };
    let (reservation, used_max, of_team) = (pool.reservation(), capacity - reserve, teams.holding(team));
    let budget = Box::new(ProcessBudget { pool: pool.clone(), reservation, used_max, of_team });
    // Less than the caller can get: small queries still run, and one that can never fit is not told to retry.
    let share = capacity - capacity / if team.is_some() { 3 } else { 8 };
    if (1..=share).contains(&limit) {
        QueryMemory::within(budget, limit, "max_query_memory_bytes")
    } else {
        QueryMemory::within(budget, share, "max_query_memory_bytes, capped by --memory-limit,")
    }
}

/// A new account of at most `limit` bytes (0 for no limit) within the process budget.
pub fn limited_to(limit: u64) -> QueryMemory {
    owned_by(None, false, limit)
}

/// Like [`limited_to`], within a team's share.
pub(crate) fn owned_by(team: Option<TeamId>, is_rule: bool, limit: u64) -> QueryMemory {
    account(pool(MemoryUse::Query), usize::try_from(limit).unwrap_or(usize::MAX), team, is_rule)
}

/// The account of the SQL statement that runs in a session.
pub(crate) fn of_session(config: &SessionConfig) -> QueryMemory {
    config.get_extension::<QueryMemory>().map_or_else(|| limited_to(0), Arc::unwrap_or_clone)
}

/// The scheduler of a query's block reads.
pub(crate) fn reads(memory: &QueryMemory) -> ReadScheduler {
    ReadScheduler::new(sextant_logql_engine::read_memory(memory))
}

/// Runs a parser over `text_bytes` of a request, and adds its tree and its compiled regular expressions to `charge`.
pub fn parsing<T>(
    charge: &MemoryCharge,
    text_bytes: usize,
    parse: impl FnOnce() -> T,
) -> Result<T, QueryError> {
    /// A node may take as little as two bytes of text.
    const TREE_FACTOR: usize = 128;
    charge.grow(text_bytes.saturating_mul(TREE_FACTOR))?;
    let (parsed, regex_bytes) = sextant_model::with_regex_budget(charge.memory().limit() / 4, parse);
    charge.grow(regex_bytes)?;
    Ok(parsed)
}

/// Keeps `charge` until the body of `response` is sent, however slowly the client reads.
pub fn holding(response: Response, charge: MemoryCharge) -> Response {
    const SOCKET_BUFFER_BYTES: usize = 128 << 10;
    if response.body().size_hint().exact().is_some_and(|bytes| bytes <= SOCKET_BUFFER_BYTES as u64) {
        return response;
    }
    response.map(|body| {
        // The server polls for the end only when it has room for more, that is, when the last chunk is almost sent.
        let chunks = body.into_data_stream().inspect(move |_| {
            let _held = &charge;
        });
        Body::from_stream(chunks.fuse())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_team_leaves_memory_to_other_teams_and_all_leave_some_to_rules() {
        let pool = MemoryPool::new(MemoryUse::Query, 160 << 20);
        let callers = [(Some(1), false), (Some(2), false), (None, false), (Some(1), true), (None, true)];
        let held = callers.map(|(team, is_rule)| {
            let query = || account(&pool, 0, team.map(TeamId), is_rule).reserve(1 << 20).ok();
            Vec::from_iter(std::iter::from_fn(query))
        });
        assert_eq!(held.each_ref().map(Vec::len), [120, 24, 6, 8, 2]);
    }

    #[test]
    fn own_limit_is_422_and_a_busy_pool_is_503() {
        const MIB: usize = 1 << 20;
        let pool = MemoryPool::new(MemoryUse::Query, 8 * MIB);
        let (small, large) = (account(&pool, 4 * MIB, None, false), account(&pool, 0, None, false));
        let fails = |memory: &QueryMemory, bytes, status, text| {
            let error = QueryError::from(memory.reserve(bytes).unwrap_err());
            assert!(error.class().http() == status && error.to_string().contains(text), "{error}");
        };
        fails(&small, 5 * MIB, 422, "max_query_memory_bytes");
        fails(&large, 8 * MIB, 422, "--memory-limit");
        let held = large.reserve(6 * MIB + 1).unwrap();
        fails(&small, 3 * MIB, 503, "retry later");
        held.resize(1).unwrap();
        drop((small.reserve(3 * MIB).unwrap(), held));
        assert_eq!((pool.used(), small.used(), large.used()), (0, 0, 0));
    }
}
