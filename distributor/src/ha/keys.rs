//! Hashes that identify a series, its target and its labels, whichever replica sends it. They are stored, so they never change.

use sextant_model::{METRIC_NAME, place::ORIGIN_LABEL};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

pub(super) type Pair<'a> = (&'a [u8], &'a [u8]);

/// A pair may have several of these, since the Prometheus operator adds its own. They must not make a standby's series look new.
const REPLICA_LABELS: [&[u8]; 3] = [b"__replica__", b"prometheus_replica", b"replica"];
const SERIES_BITS: u32 = 24;
/// This bit is set for all series but `up`, which so has the lowest number of its target.
const NOT_UP: u32 = 1 << (SERIES_BITS - 1);

/// The hash of a target, followed by a number for one of its series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SeriesKey(pub u64);

fn hash(first: &[u8], second: &[u8]) -> u64 {
    xxh3_64_with_seed(second, xxh3_64(first))
}

/// Removes the labels in which the replicas of a pair may differ.
pub(super) fn ignore_replica(pairs: &mut Vec<Pair<'_>>, replica_label: &str) {
    pairs.retain(|(name, _)| *name != replica_label.as_bytes() && !REPLICA_LABELS.contains(name));
}

impl SeriesKey {
    /// The `site_labels` are part of the target.
    pub fn of(pairs: &[Pair<'_>], site_labels: &[&[u8]]) -> Self {
        let value =
            |name: &str| pairs.iter().find(|(n, _)| *n == name.as_bytes()).map_or(&[][..], |pair| pair.1);
        let target = match (value("job"), value("instance")) {
            // The results of one recording rule are written together, like the series of a scrape.
            ([], []) => xxh3_64(value(METRIC_NAME)),
            (job, instance) => hash(job, instance),
        };
        let target = xxh3_64_with_seed(value(ORIGIN_LABEL), target);
        let sites = pairs.iter().filter(|pair| !pair.1.is_empty() && site_labels.contains(&pair.0));
        let target = sites.fold(target, |sum, (name, value)| hash(name, value).wrapping_add(sum));
        let target = (target << 1) | u64::from(!value("instance").is_empty());
        let sum = pairs.iter().fold(0, |sum, (name, value)| hash(name, value).wrapping_add(sum));
        let rank = if value(METRIC_NAME) == b"up" { 0 } else { NOT_UP };
        Self((target << SERIES_BITS) | u64::from(rank | (sum as u32 % NOT_UP)))
    }

    /// The key of its series in the target of its site. It stays the same if the series has all the `learned` labels.
    pub fn split(self, pairs: &[Pair<'_>], learned: &[u32]) -> Self {
        let site = learned.iter().fold(0, |sum, &first| {
            match pairs.iter().find(|(name, value)| has_same_name(first, label_hash(name, value))) {
                Some((name, value)) if label_hash(name, value) != first => {
                    hash(name, value).wrapping_add(sum)
                }
                None if absent(first) != first => xxh3_64(&first.to_le_bytes()).wrapping_add(sum),
                _ => sum,
            }
        });
        Self(self.0.wrapping_add(site << (SERIES_BITS + 1)))
    }

    pub fn target(self) -> u64 {
        self.0 >> SERIES_BITS
    }

    pub fn series(self) -> u32 {
        self.0 as u32 % (1 << SERIES_BITS)
    }

    pub fn is_up(self) -> bool {
        self.series() < NOT_UP
    }
}

/// Whether the series of a [`SeriesKey::target`] have an `instance`, as all scraped ones do.
pub(super) fn is_scraped(target: u64) -> bool {
    target & 1 == 1
}

/// Its upper half depends only on the name.
pub(super) fn label_hash(name: &[u8], value: &[u8]) -> u32 {
    ((xxh3_64(name) as u32) << u16::BITS) | u32::from(xxh3_64(value) as u16)
}

pub(super) fn has_same_name(first: u32, second: u32) -> bool {
    first >> u16::BITS == second >> u16::BITS
}

/// The [`label_hash`] that stands for the lack of a label.
pub(super) fn absent(label: u32) -> u32 {
    label >> u16::BITS << u16::BITS
}

/// Whether two lists of [`label_hash`] have different values for one name.
pub(super) fn contradict(first: &[u32], second: &[u32]) -> bool {
    let mut own = first.iter().filter(|label| !second.contains(label));
    own.any(|label| second.iter().any(|other| has_same_name(*other, *label) && !first.contains(other)))
}
