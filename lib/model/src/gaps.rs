//! What a partial result lacks (`docs/query/partial-results.md`).
//!
//! A reader may skip data only if its [`ScopedTenant`] carries [`Gaps`], and only after [`Gaps::add`] has succeeded. Rules and writes
//! never attach any, so they see everything or fail.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use crate::ScopedTenant;

/// Each damaged block costs the query another attempt.
const BLOCKS_MAX: usize = 256;
const WARNINGS_MAX: usize = 32;

/// Data that cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gap {
    /// The unflushed rows of shards that this process does not know.
    UnknownShards,
    /// The unflushed rows of a shard.
    Shard(u32),
    /// A block.
    Block(u128),
}

/// The gaps of one request, shared by all its reads.
#[derive(Debug, Default)]
pub struct Gaps(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// What is missing, and the details.
    found: BTreeMap<Gap, (String, String)>,
    /// Details describe the whole tenant.
    is_scoped: bool,
    is_sealed: bool,
}

impl Gaps {
    /// The same tenants for a new request that accepts a partial result.
    pub fn allow(tenants: &[ScopedTenant]) -> Vec<ScopedTenant> {
        Arc::<Self>::default().attach(tenants)
    }

    /// The same tenants, whose reads note here what they skip.
    pub fn attach(self: &Arc<Self>, tenants: &[ScopedTenant]) -> Vec<ScopedTenant> {
        self.state().is_scoped |= tenants.iter().any(|tenant| tenant.scope().is_some());
        tenants.iter().map(|tenant| tenant.with_gaps(Some(self))).collect()
    }

    /// `None` if the result must be whole.
    pub fn of<'a>(tenants: impl IntoIterator<Item = &'a ScopedTenant>) -> Option<&'a Arc<Self>> {
        tenants.into_iter().find_map(ScopedTenant::gaps)
    }

    /// Notes a gap. If this returns `false`, the result cannot report it, and the read must fail.
    #[must_use]
    pub fn add(&self, gap: Gap, what: String, details: String) -> bool {
        let mut state = self.state();
        if !state.is_sealed && state.found.range(Gap::Block(0)..).count() < BLOCKS_MAX {
            state.found.entry(gap).or_insert((what, details));
        }
        state.found.contains_key(&gap)
    }

    /// Whether readers skip this data.
    pub fn has(&self, gap: Gap) -> bool {
        self.state().found.contains_key(&gap)
    }

    /// The number of gaps so far.
    pub fn count(&self) -> usize {
        self.state().found.len()
    }

    /// Refuses further gaps. Call it before a response begins.
    pub fn seal(&self) {
        self.state().is_sealed = true;
    }

    /// What to tell the caller. Empty if the result is whole.
    pub fn warnings(&self) -> Vec<String> {
        let (state, mut warnings) = (self.state(), Vec::new());
        for (what, details) in state.found.values() {
            let warning = match state.is_scoped || details.is_empty() {
                true => format!("partial result: {what} is missing"),
                false => format!("partial result: {what} is missing: {details}"),
            };
            warnings.extend((!warnings.contains(&warning)).then_some(warning));
        }
        if let more @ 1.. = warnings.len().saturating_sub(WARNINGS_MAX) {
            warnings.truncate(WARNINGS_MAX);
            warnings.push(format!("partial result: {more} more shards or blocks are missing"));
        }
        warnings
    }

    /// The [`Self::warnings`] of a request.
    pub fn warnings_of(tenants: &[ScopedTenant]) -> Vec<String> {
        Self::of(tenants).map(|gaps| gaps.warnings()).unwrap_or_default()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
