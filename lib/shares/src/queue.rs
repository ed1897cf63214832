//! A queue in which clusters take turns, and so do the namespaces of each.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Bound::{Excluded, Unbounded},
};

use crate::Place;

/// Iterating removes the items. Those of one place keep their order.
pub struct Queue<T>(Turns<Turns<VecDeque<T>>>);

/// Clusters or namespaces, each with its number of items, which is above 0.
#[derive(Default)]
struct Turns<T> {
    by_id: BTreeMap<u64, (usize, T)>,
    by_size: BTreeSet<(usize, u64)>,
    /// Whose turn it was last.
    last: u64,
}

impl<T> Queue<T> {
    pub fn push(&mut self, place: Place, item: T) {
        self.0.add(place.cluster).add(place.namespace).push_back(item);
    }

    /// Removes the newest item of the largest namespace in the largest cluster.
    pub fn evict(&mut self) -> Option<T> {
        self.0.remove_largest(|namespaces| namespaces.remove_largest(VecDeque::pop_back))
    }
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self(Turns::default())
    }
}

impl<T> Iterator for Queue<T> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        self.0.remove_next(|namespaces| namespaces.remove_next(VecDeque::pop_front))
    }
}

impl<T> FromIterator<(Place, T)> for Queue<T> {
    fn from_iter<I: IntoIterator<Item = (Place, T)>>(items: I) -> Self {
        let mut queue = Self::default();
        items.into_iter().for_each(|(place, item)| queue.push(place, item));
        queue
    }
}

impl<T: Default> Turns<T> {
    fn add(&mut self, id: u64) -> &mut T {
        let (size, inner) = self.by_id.entry(id).or_default();
        self.by_size.remove(&(*size, id));
        *size += 1;
        self.by_size.insert((*size, id));
        inner
    }

    fn remove_next<R>(&mut self, pop: impl FnOnce(&mut T) -> Option<R>) -> Option<R> {
        self.last = *self.by_id.range((Excluded(self.last), Unbounded)).chain(&self.by_id).next()?.0;
        self.remove(self.last, pop)
    }

    fn remove_largest<R>(&mut self, pop: impl FnOnce(&mut T) -> Option<R>) -> Option<R> {
        self.remove(self.by_size.last()?.1, pop)
    }

    fn remove<R>(&mut self, id: u64, pop: impl FnOnce(&mut T) -> Option<R>) -> Option<R> {
        let (size, inner) = self.by_id.get_mut(&id)?;
        let item = pop(inner)?;
        self.by_size.remove(&(*size, id));
        *size -= 1;
        if *size > 0 {
            self.by_size.insert((*size, id));
        } else {
            self.by_id.remove(&id);
        }
        Some(item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_take_turns_and_the_largest_loses_its_newest() {
        // The digits are the cluster, the namespace and the order of arrival.
        let items = [111, 112, 113, 114, 121, 211, 212, 311];
        let mut queue = Queue::from_iter(items.map(|n| (Place::from_hashes(n / 100, n / 10 % 10), n)));
        assert_eq!(queue.evict(), Some(114));
        assert_eq!(Vec::from_iter(&mut queue), [111, 211, 311, 121, 212, 112, 113]);
        assert_eq!(queue.evict(), None);
    }
}
