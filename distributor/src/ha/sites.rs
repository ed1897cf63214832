//! Gives each site its own lease of a target that several sites have, even if their replicas have the same names.
//!
//! A server puts its external labels on every series of a request. A lease has an [`Example`] of that, from which it learns the labels in
//! which a second site differs. Series that differ in those then form another target. A label that is mistaken for an external one only
//! divides that one target.

use prost::Message;
use sextant_model::METRIC_NAME;

use super::keys::{absent, has_same_name, label_hash};

/// The most labels that one lease learns.
const LEARNED_MAX: usize = 8;
/// The series of a histogram or a summary must come from one replica.
const NEVER_EXTERNAL: [&[u8]; 3] = [METRIC_NAME.as_bytes(), b"le", b"quantile"];

/// The [`label_hash`] of each label of one series.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Example {
    /// Those that the other series of its request had too.
    #[prost(fixed32, repeated, tag = "1")]
    uniform: Vec<u32>,
    #[prost(fixed32, repeated, tag = "2")]
    own: Vec<u32>,
}

impl Example {
    /// `is_uniform` is asked for each label that may be an external one.
    pub fn new(labels: &[u32], is_uniform: impl Fn(&u32) -> bool) -> Self {
        let excluded = NEVER_EXTERNAL.map(|name| label_hash(name, b""));
        let (uniform, own) = labels.iter().partition(|label| {
            is_uniform(label) && !excluded.iter().any(|name| has_same_name(*name, **label))
        });
        Self { uniform, own }
    }

    fn labels(&self) -> impl Iterator<Item = &u32> {
        self.uniform.iter().chain(&self.own)
    }

    fn has(&self, label: &u32) -> bool {
        self.uniform.contains(label) || self.own.contains(label)
    }

    /// Adds the labels in which `later` shows another site. Each has this site's value, since this site keeps the lease.
    pub fn teach(&self, later: &Self, learned: &mut Vec<u32>) {
        // That a whole request lacks a label shows only if the two are the same series otherwise.
        let are_twins =
            self.own.iter().all(|label| later.has(label)) && later.own.iter().all(|label| self.has(label));
        let changed = self.uniform.iter().copied().filter(|label| {
            !later.has(label)
                && (are_twins || later.uniform.iter().any(|other| has_same_name(*label, *other)))
        });
        let added = later
            .uniform
            .iter()
            .filter(|label| are_twins && !self.labels().any(|other| has_same_name(**label, *other)));
        for label in changed.chain(added.map(|label| absent(*label))) {
            if learned.len() < LEARNED_MAX && !learned.iter().any(|known| has_same_name(*known, label)) {
                learned.push(label);
            }
        }
    }
}
