//! Lists a tenant's clusters in its plan, and changes that list only rarely.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    time::Duration,
};

use tokio::time::Instant;

/// The names are repeated in each selector of the first part. Clusters without room are evaluated there.
const NAMES_BYTES_MAX: usize = 32 << 10;
/// A new plan restarts the groups. So it waits for this, unless the clusters have grown by one in `GROWTH_DIVISOR`.
const REPLAN_PAUSE: Duration = Duration::from_secs(600);
const GROWTH_DIVISOR: usize = 4;
/// A cluster stays listed while rules read its past.
const ABSENCE_MAX: Duration = Duration::from_secs(86_400);

/// What is remembered about a tenant's clusters.
#[derive(Default)]
pub(super) struct Census {
    absent_since: BTreeMap<String, Instant>,
    planned: Option<Instant>,
}

impl Census {
    pub fn update(&mut self, listed: &mut Vec<String>, found: &BTreeSet<String>) {
        let before = mem::take(&mut self.absent_since);
        for name in listed.iter().filter(|name| !found.contains(*name)) {
            self.absent_since.insert(name.clone(), before.get(name).copied().unwrap_or_else(Instant::now));
        }
        let kept = listed
            .iter()
            .filter(|name| self.absent_since.get(*name).is_none_or(|at| at.elapsed() < ABSENCE_MAX));
        let new = found.iter().filter(|name| !name.is_empty() && listed.binary_search(name).is_err());
        let mut bytes = 0;
        let fitting = kept.chain(new).take_while(|name| {
            bytes += name.len() + 1;
            bytes <= NAMES_BYTES_MAX
        });
        let mut wanted = Vec::from_iter(fitting.cloned());
        wanted.sort();
        if wanted.len() == 1 {
            wanted.clear();
        }
        let has_grown = wanted.len() > listed.len() + listed.len() / GROWTH_DIVISOR;
        if wanted != *listed && (has_grown || self.planned.is_none_or(|at| at.elapsed() >= REPLAN_PAUSE)) {
            (*listed, self.planned) = (wanted, Some(Instant::now()));
        }
    }
}
