//! Tracks queries that were cheap last time, so they can run on the caller's thread. Dashboards and rules repeat the
//! same queries, and handing a query of some ten microseconds to another thread costs more than running it.
//!
//! Bound: a query that has become heavy blocks its thread once, and is then removed from the set.

use std::{
    hash::{BuildHasher, RandomState},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use sextant_model::ScopedTenant;
use sextant_promql_eval::QueryKind;

use crate::promql::PromQuery;

/// A query that takes less than this is light: it does not noticeably delay other requests on its thread.
const LIGHT: Duration = Duration::from_micros(500);

/// Number of slots. On a collision the newer query replaces the older one.
const PLACES: usize = 4096;

/// The identity of a query without its evaluation time: tenants, text, range and step.
#[derive(Clone, Copy, Debug)]
pub struct QuestionName<'a> {
    tenants: &'a [ScopedTenant],
    text: &'a str,
    span: (i64, i64),
    is_range: bool,
}

impl<'a> QuestionName<'a> {
    /// Returns the identity of a query.
    pub fn of(tenants: &'a [ScopedTenant], query: &'a PromQuery) -> Self {
        let span = (query.end.saturating_sub(query.start), query.step);
        Self { tenants, text: &query.query, span, is_range: query.kind == QueryKind::Range }
    }
}

/// A fixed-size, lock-free set of the queries that were light when they last ran.
pub struct LightQuestions {
    hasher: RandomState,
    known: Box<[AtomicU64]>,
}

impl Default for LightQuestions {
    fn default() -> Self {
        Self { hasher: RandomState::new(), known: (0..PLACES).map(|_| AtomicU64::new(0)).collect() }
    }
}

impl LightQuestions {
    /// Hashes a query's identity to a non-zero key.
    pub fn number(&self, name: QuestionName<'_>) -> u64 {
        let QuestionName { tenants, text, span, is_range } = name;
        let tenants: Vec<_> = tenants.iter().map(|tenant| (tenant.id(), tenant.scope())).collect();
        self.hasher.hash_one((tenants, text, span, is_range)) | 1
    }

    fn place(&self, number: u64) -> &AtomicU64 {
        &self.known[(number >> 32) as usize % PLACES]
    }

    /// Whether the query was light when it last ran.
    pub fn has(&self, number: u64) -> bool {
        self.place(number).load(Relaxed) == number
    }

    /// Records a query's duration. Pass [`Duration::MAX`] if it failed.
    pub fn note(&self, number: u64, took: Duration) {
        if took < LIGHT {
            self.place(number).store(number, Relaxed);
        } else if self.has(number) {
            self.place(number).store(0, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use sextant_model::TenantId;

    use super::*;

    #[test]
    fn a_question_is_light_until_it_takes_long() {
        let light = LightQuestions::default();
        let tenants = [TenantId::new("a").unwrap().unrestricted()];
        let query = |at, text: &str| PromQuery {
            query: text.to_owned(),
            kind: QueryKind::Instant,
            start: at,
            end: at,
            step: 0,
            timeout: None,
            lookback: None,
            partial: false,
        };
        let number = |q: &PromQuery| light.number(QuestionName::of(&tenants, q));
        let (first, later, other) =
            (number(&query(1, "up")), number(&query(9, "up")), number(&query(1, "x")));
        assert!(first == later && first != other && !light.has(first));
        light.note(first, Duration::from_micros(30));
        assert!(light.has(later) && !light.has(other));
        light.note(later, Duration::MAX);
        assert!(!light.has(first));
    }
}
