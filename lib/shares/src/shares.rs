//! Fair shares of a limit on entries that cannot be evicted, such as series and firing alerts.
//!
//! Whoever filled the limit keeps its entries. So a place that is below its share gets room above the limit, up to twice the limit in all.
//! At the limit, a place can be below its share only while another is above its own.
//!
//! Constraint: shards decide by this, so it uses only integers and never the order of a hash table. A change needs a new cluster format.

use std::collections::BTreeMap;

use hashbrown::HashMap;

use crate::{Place, bounded};

/// A cluster may exceed its share by this many times the room that is still free. So no number of its namespaces shuts out other clusters.
const EXCESS_PER_FREE_MAX: usize = 4;
/// Teams above their share may use one of this many parts of the room, for their own small namespaces.
const TEAM_EXCESS_PARTS: usize = 8;

/// The number of entries of each place.
#[derive(Default)]
pub struct Shares {
    clusters: Holders<Holders<()>>,
    counted: usize,
}

#[derive(Default)]
struct Holders<T> {
    by_id: HashMap<u64, (usize, T)>,
    /// How many holders have each number of entries.
    by_size: BTreeMap<usize, usize>,
}

impl Shares {
    /// The entries so far. A caller with a list can count it only once it is full, and then continue from here.
    pub fn counted(&self) -> usize {
        self.counted
    }

    pub fn add(&mut self, place: Place) {
        self.clusters.add(place.cluster).add(place.namespace);
        self.counted += 1;
    }

    /// Whether a place gets another entry although the limit is reached.
    pub fn is_owed(&self, place: Place, limit: usize) -> bool {
        let cluster = self.clusters.get(place.cluster);
        let cluster_held = cluster.map_or(0, |(held, _)| *held);
        let cluster_share = self.clusters.share(cluster_held, limit);
        let free = limit.saturating_mul(2).saturating_sub(self.counted);
        if cluster_held.saturating_sub(cluster_share) / EXCESS_PER_FREE_MAX >= free {
            return false;
        }
        if place.has_team() && cluster_held >= cluster_share && free <= limit - limit / TEAM_EXCESS_PARTS {
            return false;
        }
        let (held, share) = cluster.map_or((0, cluster_share), |(_, namespaces)| {
            let held = namespaces.get(place.namespace).map_or(0, |(held, ())| *held);
            (held, namespaces.share(held, cluster_share))
        });
        // Nobody holds more than is still free, which leaves room for those who come later.
        held < share.min(free)
    }
}

impl Extend<Place> for Shares {
    fn extend<I: IntoIterator<Item = Place>>(&mut self, places: I) {
        places.into_iter().for_each(|place| self.add(place));
    }
}

impl FromIterator<Place> for Shares {
    fn from_iter<I: IntoIterator<Item = Place>>(places: I) -> Self {
        let mut shares = Self::default();
        shares.extend(places);
        shares
    }
}

impl<T: Default> Holders<T> {
    fn get(&self, id: u64) -> Option<&(usize, T)> {
        self.by_id.get(&bounded(&self.by_id, id))
    }

    fn add(&mut self, id: u64) -> &mut T {
        let (size, inner) = self.by_id.entry(bounded(&self.by_id, id)).or_default();
        if let Some(holders @ 2..) = self.by_size.remove(size) {
            self.by_size.insert(*size, holders - 1);
        }
        *size += 1;
        *self.by_size.entry(*size).or_default() += 1;
        inner
    }

    /// What a holder of `own` entries gets of `room` if it wants all of it, and the others want what they have.
    fn share(&self, own: usize, mut room: usize) -> usize {
        let mut unsatisfied = self.by_id.len() + usize::from(own == 0);
        for (&size, &holders) in &self.by_size {
            if size * unsatisfied > room {
                break;
            }
            let others = holders - usize::from(size == own);
            (room, unsatisfied) = (room - size * others, unsatisfied - others);
        }
        room / unsatisfied
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};

    use super::*;

    fn admit(shares: &mut Shares, place: Place, limit: usize) -> bool {
        let fits = shares.counted() < limit || shares.is_owed(place, limit);
        shares.extend(fits.then_some(place));
        fits
    }

    #[test]
    fn a_share_is_what_dealing_in_rounds_gives() {
        let mut rng = StdRng::seed_from_u64(1);
        for _ in 0..2000 {
            let sizes = Vec::from_iter((0..rng.random_range(1..8)).map(|_| rng.random_range(0..12_usize)));
            let (mut holders, room) = (Holders::<()>::default(), rng.random_range(0..60));
            (0..).zip(&sizes).for_each(|(id, size)| (0..*size).for_each(|_| *holders.add(id)));
            let dealt =
                |rounds: usize| rounds + sizes[1..].iter().map(|size| rounds.min(*size)).sum::<usize>();
            let expected = (1..).take_while(|rounds| dealt(*rounds) <= room).count();
            assert_eq!(holders.share(sizes[0], room), expected, "{sizes:?} {room}");
        }
    }

    #[test]
    fn a_noisy_namespace_takes_nothing_from_the_others_in_any_order() {
        const LIMIT: usize = 4000;
        for seed in 0..12 {
            let mut rng = StdRng::seed_from_u64(seed);
            let (clusters, noisy) = ([1, 5, 200][seed as usize % 3], Place::from_hashes(0, 0));
            let quiet = |_| Place::from_hashes(rng.random_range(0..clusters), rng.random_range(1..20));
            let mut places = vec![noisy; 2 * LIMIT];
            places.extend((0..LIMIT * 3 / 4).map(quiet));
            if seed % 2 == 0 {
                places.shuffle(&mut rng);
            }
            let mut shares = Shares::default();
            places.retain(|place| !admit(&mut shares, *place, LIMIT));
            assert!(places.len() >= LIMIT && places.iter().all(|place| *place == noisy), "seed {seed}");
        }
    }

    /// How many entries a place gets.
    fn fill(shares: &mut Shares, place: Place, limit: usize) -> usize {
        (0..).take_while(|_| admit(shares, place, limit)).count()
    }

    #[test]
    fn the_limit_is_exact_for_one_namespace_and_for_those_at_their_shares() {
        for clusters in [&["a"][..], &["a", "b"], &["a", "b", "c", "d", "e"]] {
            let mut places = clusters.iter().map(|name| Place::new(name, ""));
            let mut shares = Shares::from_iter(places.clone().cycle().take(100));
            assert!(places.all(|place| !admit(&mut shares, place, 100)));
        }
    }

    #[test]
    fn invented_namespaces_stay_bounded_and_leave_room_for_other_clusters() {
        const LIMIT: usize = 4000;
        for each in [1, 7, 100, 3000] {
            let mut shares = Shares::from_iter([Place::from_hashes(1, 1); LIMIT]);
            for place in (2..6000).map(|namespace| Place::from_hashes(1, namespace)) {
                (0..each).take_while(|_| admit(&mut shares, place, LIMIT)).for_each(drop);
            }
            assert!(fill(&mut shares, Place::from_hashes(2, 1), LIMIT) >= LIMIT / 10, "{each}");
            assert!(shares.counted() <= 2 * LIMIT);
        }
    }
}
