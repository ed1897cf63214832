//! Counts late spans at their own time (ADR 64).
//!
//! The past of a running total cannot change, so late spans have series of their own. For each step of time that a round has spans of,
//! it writes a zero and then their count. That is a counter reset, so the pairs of any rounds add up, in whatever order spans arrive.

use std::{collections::BTreeMap, mem};

use serde::{Deserialize, Serialize};
use sextant_span_metrics::{Family, LabelSets, Room, RoundTime, Tally, Totals};

use crate::checkpoint::FAMILIES;

/// A tail sampler holds every span for about half a minute, and its services must still page.
const CURRENT_MS_MIN: i64 = 60_000;
/// A span may wait this long for its round, and then for its peer.
const COUNTING_MS: i64 = 15_000;
/// The resolution of the past, which is that of the diagnosis.
const STEP_MS: i64 = 15_000;
/// The pairs of this many rounds have distinct timestamps in a step. They fill its first five seconds.
const SLOTS: u32 = 2500;
/// The totals of one family that may wait to be written.
pub(crate) const TOTALS_MAX: usize = 100_000;

/// How much a round takes on. Late spans can make about one total each, so a backlog must be read in smaller steps.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Bounds {
    /// The spans of a shard, also in its head. `None` until a round has had too many totals.
    pub rows_max: Option<u64>,
    /// Of one family. A round that needs more is discarded.
    pub totals_max: usize,
}

impl Default for Bounds {
    fn default() -> Self {
        Self { rows_max: None, totals_max: TOTALS_MAX }
    }
}

impl Bounds {
    /// The smallest steps have no limit on totals, since a WAL entry cannot be divided.
    pub(crate) fn new(rows_max: Option<u64>, totals_max: usize) -> Self {
        let rows_min = (totals_max as u64 / 100).max(1);
        match rows_max {
            Some(rows) if rows <= rows_min => Self { rows_max: Some(rows_min), totals_max: usize::MAX },
            _ => Self { rows_max, totals_max },
        }
    }
}

/// How a round counts.
pub(crate) struct Counting {
    pub room: Room,
    pub time: RoundTime,
    /// Spans that ended before this time are late. `None` if none is.
    pub late_before_ms: Option<i64>,
    pub bounds: Bounds,
}

/// The [`Counting::late_before_ms`] of spans that are read at a time.
pub(crate) fn late_before_ms(read_ms: i64, allowance_ms: i64) -> Option<i64> {
    (allowance_ms > 0).then(|| read_ms - CURRENT_MS_MIN.max(allowance_ms + COUNTING_MS))
}

/// A checkpoint's late spans.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Past {
    /// Changes with each round that has any, and is 0 before the first.
    pub rounds: u32,
    /// The requests and the errors.
    pub graph: [PastSets; 2],
    pub spans: PastSets,
    pub probes: PastSets,
}

/// The late spans of one family.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct PastSets {
    /// Sets without counts, which keep the series of all steps within the tenant's limits.
    pub admitted: LabelSets,
    /// Each is zero at its `start_ms`, and has its counts a millisecond later.
    pub unwritten: Vec<Totals>,
    /// The counts of the running round, by the end of their step.
    #[serde(skip)]
    steps: BTreeMap<i64, LabelSets>,
    /// The number of sets in `steps`.
    #[serde(skip)]
    step_sets: usize,
    /// Whether the running round has exceeded its [`Bounds`].
    #[serde(skip)]
    is_exceeded: bool,
}

/// Adds to the totals of one family, in the present or in the past.
pub(crate) struct Counts<'a> {
    family: &'a Family,
    present: Tally<'a>,
    past: &'a mut PastSets,
    counting: &'a Counting,
}

impl Past {
    pub(crate) fn is_unused(&self) -> bool {
        self.rounds == 0
    }

    /// Whether a later round has sets to write or to expire.
    pub(crate) fn has_sets(&self) -> bool {
        self.sets().any(|sets| !sets.admitted.is_empty() || !sets.unwritten.is_empty())
    }

    /// The most totals that one family has yet to write.
    pub(crate) fn unwritten(&self) -> usize {
        self.sets().map(|sets| sets.unwritten.len()).max().unwrap_or(0)
    }

    /// Whether the running round has lost the labels of some spans, and must not be committed.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.sets().any(|sets| sets.is_exceeded)
    }

    fn sets(&self) -> impl Iterator<Item = &PastSets> {
        self.graph.iter().chain([&self.spans, &self.probes])
    }

    /// In the order of [`FAMILIES`].
    pub(crate) fn sets_mut(&mut self) -> [&mut PastSets; 4] {
        let [edges, errors] = &mut self.graph;
        [edges, errors, &mut self.spans, &mut self.probes]
    }

    /// Adds what [`PastSets::take_steps`] has returned for each family of a delta.
    pub(crate) fn absorb(&mut self, added: [Vec<Totals>; 4], counting: &Counting) {
        for ((family, sets), added) in FAMILIES.into_iter().zip(self.sets_mut()).zip(added) {
            for totals in added {
                let labels = Vec::from_iter(totals.labels.iter().map(String::as_str));
                sets.of(family, &labels, totals.start_ms, counting).absorb(&totals);
            }
        }
    }

    /// Ends a round. The timestamps are committed with the counts, so a repeated write replaces the same samples.
    pub(crate) fn finish(&mut self, time: RoundTime) {
        // A range excludes its start, so a zero on a whole second could be parted from its count.
        let (slot_ms, mut has_counts) = (2 * i64::from(self.rounds % SLOTS) + 1, false);
        for sets in self.sets_mut() {
            // The steps of a label set are written together, so that its labels are built and sent once.
            let mut steps = sets.take_steps();
            steps.sort_by(|a, b| a.labels.cmp(&b.labels));
            for mut totals in steps {
                totals.start_ms += slot_ms;
                sets.unwritten.push(totals);
                has_counts = true;
            }
            // A displaced set ends only once it is written.
            sets.admitted.live.iter_mut().for_each(|set| set.written_ms = Some(time.end_ms));
            sets.admitted.expire(time);
            sets.admitted.ended.clear();
        }
        if has_counts {
            self.rounds = self.rounds % SLOTS + 1;
        }
    }
}

impl PastSets {
    fn of(&mut self, family: &Family, labels: &[&str], end_ms: i64, counting: &Counting) -> &mut Totals {
        let Counting { room, time, .. } = counting;
        let mut admission = Tally::fair(family, &mut self.admitted, room, *time);
        let mut labels = Vec::from_iter(admission.of(labels).labels.iter().map(String::as_str));
        if self.step_sets + self.unwritten.len() >= counting.bounds.totals_max {
            // The rest of the step only has to stay small.
            self.is_exceeded = true;
            labels.clear();
        }
        let step_ms = end_ms + (-end_ms).rem_euclid(STEP_MS);
        let time = RoundTime { start_ms: step_ms, end_ms: step_ms };
        let totals = self.steps.entry(step_ms).or_default().add(&[(&labels[..], usize::MAX)], time);
        // Callers count by weight.
        totals.count -= 1;
        // Only a new set lacks this time.
        self.step_sets += usize::from(totals.written_ms.replace(step_ms).is_none());
        totals
    }

    /// The counts of the running round, oldest first. Each starts at the end of its step.
    pub(crate) fn take_steps(&mut self) -> Vec<Totals> {
        self.step_sets = 0;
        mem::take(&mut self.steps).into_values().flat_map(|sets| sets.live).collect()
    }
}

impl<'a> Counts<'a> {
    pub(crate) fn new(
        family: &'a Family,
        present: &'a mut LabelSets,
        past: &'a mut PastSets,
        counting: &'a Counting,
    ) -> Self {
        Self { family, present: Tally::fair(family, present, &counting.room, counting.time), past, counting }
    }

    /// The totals for something that ended at a time, if that is known.
    pub(crate) fn of(&mut self, labels: &[&str], end_ms: Option<i64>) -> &mut Totals {
        match end_ms.filter(|end_ms| Some(*end_ms) < self.counting.late_before_ms) {
            Some(end_ms) => self.past.of(self.family, labels, end_ms, self.counting),
            None => self.present.of(labels),
        }
    }
}
