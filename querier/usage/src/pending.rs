//! The selectors that one scope's queries have read, until their metric names are looked up.

use std::collections::HashMap;

use sextant_model::{METRIC_NAME, MatchOp, Matcher, ScopedTenant, quote::quote};

/// Beyond this much memory, a new selector counts as a read of everything in the scope.
const BYTES_MAX: usize = 4 << 20;
const NAME_BYTES: usize = 96;
/// A selector without a name costs a lookup, so only about a thousand may wait.
const PATTERN_BYTES: usize = BYTES_MAX / 1000;

#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Target {
    Name(String),
    /// A selector, as text because a compiled expression may take megabytes.
    Pattern(String),
}

impl Target {
    pub fn of(matchers: &[Matcher]) -> Self {
        let text = |m: &Matcher| format!("{}{}{}", quote(&m.name), m.op, quote(&m.value));
        match matchers.iter().find(|m| m.name == METRIC_NAME && m.op == MatchOp::Equal) {
            Some(named) => Self::Name(named.value.clone()),
            None => Self::Pattern(format!("{{{}}}", Vec::from_iter(matchers.iter().map(text)).join(","))),
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Name(name) => NAME_BYTES + name.len(),
            Self::Pattern(text) => PATTERN_BYTES + text.len(),
        }
    }
}

/// Whether a selector singles out no metric, as in a count of all series. Such a query says nothing about which ones are needed.
pub(crate) fn selects_everything(matchers: &[Matcher]) -> bool {
    /// Nearly every series has these.
    const COMMON_LABELS: [&str; 5] = [METRIC_NAME, "job", "instance", "cluster", "namespace"];
    /// Only a wildcard matches all of these.
    const PROBES: [&str; 3] = ["q", "Z7", "_xj_0_kw"];
    matchers.iter().all(|m| {
        let is_wildcard = match m.op {
            MatchOp::Equal => false,
            MatchOp::Regex => PROBES.iter().all(|probe| m.matches(probe)),
            MatchOp::NotEqual | MatchOp::NotRegex => m.value.is_empty(),
        };
        is_wildcard && (COMMON_LABELS.contains(&&*m.name) || m.matches(""))
    })
}

#[derive(Clone, Copy)]
pub(crate) struct Reads {
    pub count: u64,
    pub last_ms: i64,
    /// Covers the samples that any of them selected.
    pub range_ms: (i64, i64),
}

#[derive(Clone)]
pub(crate) struct Pending {
    pub reader: ScopedTenant,
    pub targets: HashMap<Target, Reads>,
    bytes: usize,
}

impl Pending {
    pub fn new(reader: &ScopedTenant) -> Self {
        Self { reader: reader.with_gaps(None), targets: HashMap::new(), bytes: 0 }
    }

    pub fn add(&mut self, target: Target, range_ms: (i64, i64), now_ms: i64) {
        let fits = self.bytes + target.bytes() <= BYTES_MAX || self.targets.contains_key(&target);
        let reads =
            self.targets.entry(if fits { target } else { Target::of(&[]) }).or_insert_with_key(|target| {
                self.bytes += target.bytes();
                Reads { count: 0, last_ms: now_ms, range_ms }
            });
        let range_ms = (reads.range_ms.0.min(range_ms.0), reads.range_ms.1.max(range_ms.1));
        *reads = Reads { count: reads.count + 1, last_ms: now_ms, range_ms };
    }

    /// Reads that arrived during the lookup stay.
    pub fn remove(&mut self, target: &Target, count: u64) {
        let Some(reads) = self.targets.get_mut(target) else { return };
        reads.count -= count;
        if reads.count == 0 {
            self.targets.remove(target);
            self.bytes -= target.bytes();
        }
    }
}

#[cfg(test)]
mod tests {
    use sextant_model::TenantId;

    use super::*;

    #[test]
    fn too_many_selectors_count_as_reads_of_everything() {
        let mut pending = Pending::new(&TenantId::anonymous().unrestricted());
        (0..3000).for_each(|n| pending.add(Target::of(&[Matcher::equal("pod", n.to_string())]), (n, n), 0));
        let all = pending.targets[&Target::of(&[])];
        assert_eq!((all.count + pending.targets.len() as u64 - 1, all.range_ms.1), (3000, 2999));
        pending.clone().targets.iter().for_each(|(target, reads)| pending.remove(target, reads.count));
        assert_eq!((pending.bytes, pending.targets.len()), (0, 0));
    }
}
