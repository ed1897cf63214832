//! Accounts for what sessions hold outside running queries: messages, prepared statements and portals.

use std::{
    collections::HashMap,
    sync::{Arc, LazyLock},
};

use sextant_querier_engine::{Holding, TeamId, TeamPool};
use sextant_runtime::memory::{MemoryPool, MemoryUse, Reservation, pool};

use super::error::PgError;

/// Estimated sizes of a statement's syntax tree, and of each further token in it.
const STATEMENT_BYTES: usize = 8 << 10;
const TOKEN_BYTES: usize = 400;
/// A parameter value becomes a cast of a literal.
const VALUE_BYTES: usize = 3 * TOKEN_BYTES;
/// How often text is copied between the socket and the plan.
pub const COPIES: usize = 4;

/// The part of the query pool that sessions may hold, so that idle ones cannot starve queries.
static SESSIONS: LazyLock<Arc<MemoryPool>> =
    LazyLock::new(|| MemoryPool::new(MemoryUse::Query, pool(MemoryUse::Query).capacity() / 2));

static OF_TEAMS: TeamPool = TeamPool::new();

/// Session memory, released on drop.
pub struct SessionMemory {
    reservations: [Reservation; 2],
    _of_team: Holding,
}

impl SessionMemory {
    /// Reserves `bytes`, or fails with `out_of_memory`.
    pub fn reserve(team: Option<TeamId>, bytes: usize) -> Result<Self, PgError> {
        let pools = [&*SESSIONS, pool(MemoryUse::Query)];
        let [for_sessions, for_all] = pools.map(|pool| pool.capacity() - pool.used());
        let _of_team = OF_TEAMS.take(team, bytes, for_sessions.min(for_all)).ok_or_else(|| {
            PgError::new("53200", "your team has used its share of the memory for statements and cursors")
                .with_hint("Close some of them, or raise --memory-limit.")
        })?;
        let memory = Self { reservations: pools.map(MemoryPool::reservation), _of_team };
        for reservation in &memory.reservations {
            reservation.try_grow(bytes).map_err(|e| PgError::new("53200", e.to_string()))?;
        }
        Ok(memory)
    }

    /// For memory that a session needs only once at a time. Small amounts are free, so that `DEALLOCATE` works on a full pool.
    pub fn reserve_transient(team: Option<TeamId>, bytes: usize) -> Result<Self, PgError> {
        Self::reserve(team, bytes.saturating_sub(64 << 10))
    }
}

/// Estimates the memory of parsed SQL. Tokenizing it would already take most of that.
pub fn sql_bytes(sql: &str) -> usize {
    let word_bytes = |word: &str| match word {
        "" => 0,
        _ if word.eq_ignore_ascii_case("select") => STATEMENT_BYTES / 2,
        _ => TOKEN_BYTES,
    };
    let symbol_bytes = |symbol| if symbol == b';' { STATEMENT_BYTES } else { TOKEN_BYTES / 2 };
    let words: usize = sql.split(|c: char| !c.is_alphanumeric()).map(word_bytes).sum();
    let symbols: usize = sql.bytes().filter(|b| !b.is_ascii_alphanumeric()).map(symbol_bytes).sum();
    STATEMENT_BYTES + COPIES * sql.len() + words + symbols
}

/// Estimates the memory of a bound parameter.
pub fn value_bytes(value: &[u8], is_array: bool, is_binary: bool) -> usize {
    let elements = match (is_array, is_binary) {
        (false, _) => 1,
        (true, true) => value.len() / 4,
        (true, false) => value.split(|&b| b == b',').count(),
    };
    COPIES * value.len() + elements * VALUE_BYTES
}

/// How often the most used parameter occurs. Each occurrence is replaced by a copy of the value.
pub fn parameter_uses(sql: &str) -> usize {
    let mut uses = HashMap::<u16, usize>::new();
    for number in
        sql.split('$').skip(1).filter_map(|s| s.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok())
    {
        *uses.entry(number).or_default() += 1;
    }
    uses.into_values().max().unwrap_or(1)
}
