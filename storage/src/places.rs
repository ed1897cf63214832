//! The order of places in blocks, and the range of places that a block holds (ADR 53).
//!
//! Places are ordered by hashes of their names, so a range has a fixed size and needs no escaping. The range is the name of an
//! empty object, because earlier releases reject a manifest entry with another field.

use bytes::Bytes;
use sextant_model::{Labels, Matcher, place::Part};
use xxhash_rust::xxh3::xxh3_64;

use crate::BlockMeta;

const OBJECT_PREFIX: &str = "places-";

/// The position of a cluster and a namespace in the order of places. It is stored, so the hash must never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PlaceKey {
    cluster: u32,
    namespace: u32,
}

impl PlaceKey {
    /// A missing name is empty.
    pub fn new(cluster: &str, namespace: &str) -> Self {
        Self { cluster: name_hash(cluster), namespace: name_hash(namespace) }
    }

    pub fn of(labels: &Labels) -> Self {
        let own = |part: Part| part.own(|name| labels.get(name)).unwrap_or("");
        Self::new(own(Part::Cluster), own(Part::Namespace))
    }

    fn parse(text: &str) -> Option<Self> {
        let number = u64::from_str_radix(text, 16).ok()?;
        Some(Self { cluster: (number >> 32) as u32, namespace: number as u32 })
    }
}

#[inline]
pub fn name_hash(name: &str) -> u32 {
    xxh3_64(name.as_bytes()) as u32
}

/// The first and the last place of a block's rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlaceRange {
    first: PlaceKey,
    last: PlaceKey,
}

impl PlaceRange {
    /// Returns `None` if there is no key.
    pub fn covering(keys: impl Iterator<Item = PlaceKey> + Clone) -> Option<Self> {
        Some(Self { first: keys.clone().min()?, last: keys.max()? })
    }

    /// Returns `None` if the block has recorded no range, so that it may hold any place.
    pub fn of(block: &BlockMeta) -> Option<Self> {
        block.objects.keys().find_map(|name| Self::parse(name))
    }

    /// The object that records the range.
    pub fn object(self) -> (String, Bytes) {
        let [first, last] =
            [self.first, self.last].map(|key| format!("{:08x}{:08x}", key.cluster, key.namespace));
        (format!("{OBJECT_PREFIX}{first}-{last}"), Bytes::new())
    }

    /// Returns `None` for the name of another object.
    pub fn parse(object: &str) -> Option<Self> {
        let (first, last) = object.strip_prefix(OBJECT_PREFIX)?.split_once('-')?;
        Some(Self { first: PlaceKey::parse(first)?, last: PlaceKey::parse(last)? })
    }
}

/// The places that a query can match, as far as it lists their names. The default matches all.
#[derive(Clone, Debug, Default)]
pub struct WantedPlaces {
    clusters: Option<Vec<u32>>,
    namespaces: Option<Vec<u32>>,
}

impl WantedPlaces {
    /// The places of the rows that all matchers accept.
    pub fn of(matchers: &[Matcher]) -> Self {
        let listed = |part: Part| {
            // A row without the plain label may have its place under another name.
            let required = matchers.iter().filter(|m| m.name == part.label() && !m.matches_empty());
            let names = required.filter(|m| !m.is_negative()).find_map(Matcher::literals)?;
            Some(names.into_iter().map(name_hash).collect())
        };
        Self { clusters: listed(Part::Cluster), namespaces: listed(Part::Namespace) }
    }

    /// Whether a block may have rows of these places.
    pub fn may_be_in(&self, block: &BlockMeta) -> bool {
        PlaceRange::of(block).is_none_or(|range| self.overlaps(range))
    }

    fn overlaps(&self, PlaceRange { first, last }: PlaceRange) -> bool {
        let has_cluster = |cluster: u32| match &self.namespaces {
            Some(names) => {
                names.iter().any(|&namespace| (first..=last).contains(&PlaceKey { cluster, namespace }))
            }
            None => (first.cluster..=last.cluster).contains(&cluster),
        };
        match &self.clusters {
            Some(clusters) => clusters.iter().copied().any(has_cluster),
            None => first.cluster != last.cluster || has_cluster(first.cluster),
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
    use sextant_model::MatchOp;

    use super::*;

    #[test]
    fn the_name_of_a_range_is_stable() {
        let keys = [PlaceKey::new("", ""), PlaceKey::new("eu-1", "shop")];
        let range = PlaceRange::covering(keys.into_iter()).unwrap();
        assert_eq!(range.object().0, "places-38d394c238d394c2-d53ab9174d518cd9");
        assert_eq!(PlaceRange::parse(&range.object().0), Some(range));
        assert_eq!(["places-", "places-1-x", "index"].map(PlaceRange::parse), [None; 3]);
    }

    #[test]
    fn a_range_is_skipped_only_if_no_row_matches() {
        const NAMES: [&str; 4] = ["cluster", "k8s_cluster_name", "namespace", "k8s_namespace_name"];
        const OPS: [MatchOp; 4] = [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex];
        let (mut rng, mut skipped) = (StdRng::seed_from_u64(1), 0);
        for _ in 0..5000 {
            let rows = Vec::from_iter((0..rng.random_range(1..4)).map(|_| {
                let pairs = NAMES.map(|name| (name, *["", "a", "b", "c"].choose(&mut rng).unwrap()));
                Labels::from_pairs(pairs).unwrap()
            }));
            let matchers = Vec::from_iter((0..rng.random_range(0..4)).map(|_| {
                let value = *["", "a", "b", "a|c", "b|", ".+"].choose(&mut rng).unwrap();
                Matcher::new(*NAMES.choose(&mut rng).unwrap(), *OPS.choose(&mut rng).unwrap(), value).unwrap()
            }));
            if !WantedPlaces::of(&matchers)
                .overlaps(PlaceRange::covering(rows.iter().map(PlaceKey::of)).unwrap())
            {
                let is_accepted =
                    |row: &Labels| matchers.iter().all(|m| m.matches(row.get(&m.name).unwrap_or("")));
                assert!(!rows.iter().any(is_accepted), "{rows:?} {matchers:?}");
                skipped += 1;
            }
        }
        assert!(skipped > 100, "{skipped}");
    }
}
