//! Decides how many units a partition reads at once.
//!
//! An uncached unit takes several dependent requests, during which its thread would idle. So a partition starts with one
//! unit, and adds one for each that went to the object store. A query that soon reaches its limit reads little more.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use sextant_logql_eval::MemoryCharge;

use super::Unit;
use crate::{LogView, ScanStats};

/// The most units that a partition reads besides the first.
const UNITS_MAX: usize = 7;
/// Those of all partitions may take one part in this many of a query's memory.
const MEMORY_SHARE: usize = 16;

/// The state of one partition.
pub(crate) struct ReadAhead {
    stats: Arc<ScanStats>,
    requests: u64,
    unit_bytes: usize,
    units_left: usize,
    memory: MemoryCharge,
}

impl ReadAhead {
    /// `unit_bytes` is the largest [`Unit::read_bytes`] of the scan.
    pub fn new(view: &LogView, unit_bytes: usize) -> Self {
        let (stats, memory) = (view.stats.clone(), view.charge());
        let bytes_max = memory.memory().limit() / MEMORY_SHARE / view.threads().max(1);
        let units_left = bytes_max.checked_div(unit_bytes).unwrap_or(0).min(UNITS_MAX);
        Self { requests: stats.read.requests.load(Relaxed), stats, unit_bytes, units_left, memory }
    }

    /// Call this after each unit. Returns whether to read one more at a time from now on.
    pub fn widens(&mut self) -> bool {
        let before = std::mem::replace(&mut self.requests, self.stats.read.requests.load(Relaxed));
        let widens =
            self.requests > before && self.units_left > 0 && self.memory.grow(self.unit_bytes).is_ok();
        self.units_left -= usize::from(widens);
        widens
    }
}

impl Unit {
    /// An estimate of the memory that reading it holds between requests.
    pub fn read_bytes(&self) -> usize {
        match self {
            Self::Stored(unit) => unit.read_bytes(),
            Self::Recent(_) => 0,
        }
    }
}
