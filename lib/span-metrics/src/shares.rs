//! Divides the room for label sets between clusters, and a cluster's part between its namespaces. A team counts like a cluster.
//!
//! A set without room loses detail, one *level* at a time. When the room is full, a new set displaces the most detailed one of the
//! largest holder, which gives max-min fairness in any order of arrival. Otherwise it displaces a more detailed one of its own
//! holder, so span names never crowd out services.
//! All of it follows from the label values, so nothing is stored.

use std::{
    collections::BTreeSet,
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use hashbrown::HashMap;

/// Replaces a label value that was dropped.
const OTHER: &str = "_OTHER";
/// Every level needs a set for each kind and status, so a cluster with fewer gains nothing from less detail.
const CLUSTER_SETS_MIN: usize = 4;
const LEVELS_MAX: usize = 6;

/// How many label sets there may be, and which teams share them.
#[derive(Clone, Default)]
pub struct Room {
    /// 0 is no limit.
    pub sets_max: usize,
    /// Of one namespace in each level. 0 is no limit.
    pub namespace_sets_max: usize,
    /// The team of a cluster and a namespace, or 0.
    pub team_of: Option<Arc<dyn Fn([&str; 2]) -> u32 + Send + Sync>>,
    /// Changes whenever the teams do.
    pub revision: u64,
}

impl Room {
    /// The default of `span_metrics_max_label_sets_per_namespace`.
    pub const DEFAULT_NAMESPACE_SETS_MAX: usize = 2_000;

    /// Whether shares that were divided for `other` still hold.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.sets_max == other.sets_max
            && self.namespace_sets_max == other.namespace_sets_max
            && self.revision == other.revision
    }
}

/// Whose room a family's sets take, and how they lose detail. The numbers are positions of labels.
#[derive(Clone, Copy)]
pub(crate) struct Detail {
    /// An edge has two of each. The pair has its own room, since either end may be the noisy one.
    pub clusters: &'static [usize],
    pub namespaces: &'static [usize],
    /// Sets with extra dimensions are level 0, and the others start at level 1.
    pub dimensions: Option<usize>,
    /// What each further level drops.
    pub drops: &'static [&'static [usize]],
}

impl Detail {
    pub(crate) const NONE: Self = Self { clusters: &[], namespaces: &[], dimensions: None, drops: &[] };

    fn level(self, labels: &[impl AsRef<str>]) -> usize {
        if self.dimensions.is_some_and(|at| at < labels.len()) {
            return 0;
        }
        1 + self
            .drops
            .iter()
            .take_while(|dropped| dropped.iter().all(|&at| value(labels, at) == OTHER))
            .count()
    }

    /// The labels of the next level, if there is one.
    fn reduced(self, mut labels: Vec<&str>) -> Option<Vec<&str>> {
        let Some(dropped) = self.level(&labels).checked_sub(1) else {
            labels.pop();
            return Some(labels);
        };
        for &at in *self.drops.get(dropped)? {
            *labels.get_mut(at)? = OTHER;
        }
        Some(labels)
    }
}

/// A stored set may lack the labels that its family gained later.
fn value(labels: &[impl AsRef<str>], at: usize) -> &str {
    labels.get(at).map_or("", AsRef::as_ref)
}

pub(crate) enum Admission {
    Granted,
    /// Granted in place of this set.
    Displaces(usize),
    Denied,
}

#[derive(Clone)]
pub(crate) struct Shares {
    detail: Detail,
    pub room: Room,
    /// The sets by cluster, namespace and level, oldest first.
    clusters: Holders<Holders<[Vec<usize>; LEVELS_MAX]>>,
}

impl Shares {
    pub(crate) fn new(detail: Detail, room: Room) -> Self {
        Self { detail, room, clusters: Holders::default() }
    }

    /// The team, the cluster and the namespace of each end.
    fn ends<'a>(&self, labels: &'a [impl AsRef<str>]) -> impl Iterator<Item = (u32, [&'a str; 2])> {
        self.detail.clusters.iter().zip(self.detail.namespaces).map(move |(cluster, namespace)| {
            let names = [*cluster, *namespace].map(|at| value(labels, at));
            (self.room.team_of.as_ref().map_or(0, |team_of| team_of(names)), names)
        })
    }

    /// The same in every process, so that all break ties alike.
    fn holders(&self, labels: &[impl AsRef<str>]) -> [u64; 2] {
        let [mut outer, mut inner] = [(); 2].map(|()| DefaultHasher::new());
        for (team, [cluster, namespace]) in self.ends(labels) {
            if team != 0 {
                team.hash(&mut outer);
            }
            cluster.hash(if team == 0 { &mut outer } else { &mut inner });
            namespace.hash(&mut inner);
        }
        [outer.finish(), inner.finish()]
    }

    /// The labels of the next level. A team's sets keep their namespace, or they would take another share.
    pub(crate) fn reduced<'a>(&self, labels: Vec<&'a str>) -> Option<Vec<&'a str>> {
        let is_last = self.detail.level(&labels) == self.detail.drops.len();
        if is_last && self.ends(&labels).any(|(team, _)| team != 0) {
            None
        } else {
            self.detail.reduced(labels)
        }
    }

    /// Requests room for the set with this position.
    pub(crate) fn admit(&mut self, labels: &[impl AsRef<str>], set: usize) -> Admission {
        let level = self.detail.level(labels);
        let [cluster, namespace] = self.holders(labels);
        let own = self.clusters.get(cluster).and_then(|namespaces| namespaces.get(namespace));
        if own.is_some_and(|own| (1..=own[level].len()).contains(&self.room.namespace_sets_max)) {
            return Admission::Denied;
        }
        let mut displaced = None;
        if (1..=self.clusters.sets).contains(&self.room.sets_max) {
            let Some((cluster, namespace)) = self.donor(cluster, namespace, level) else {
                return Admission::Denied;
            };
            displaced = self.clusters.resize(cluster, -1).resize(namespace, -1).iter_mut().find_map(Vec::pop);
        }
        self.clusters.resize(cluster, 1).resize(namespace, 1)[level].push(set);
        displaced.map_or(Admission::Granted, Admission::Displaces)
    }

    /// The cluster and namespace that must give up a set.
    fn donor(&self, cluster: u64, namespace: u64, level: usize) -> Option<(u64, u64)> {
        if let Some(other) = self.clusters.larger_than(cluster) {
            return Some((other, self.clusters.get(other)?.largest()?));
        }
        let namespaces = self.clusters.get(cluster)?;
        let donor = match namespaces.larger_than(namespace) {
            // The last level stands for all namespaces, and has no share of its own.
            _ if level > self.detail.drops.len() => namespaces.largest()?,
            Some(other) => return Some((cluster, other)),
            None => namespace,
        };
        let has_finer = namespaces.get(donor)?[..level].iter().any(|sets| !sets.is_empty());
        (has_finer && namespaces.sets >= CLUSTER_SETS_MIN).then_some((cluster, donor))
    }
}

/// Clusters or namespaces, each with its number of sets.
#[derive(Clone, Default)]
struct Holders<T> {
    by_id: HashMap<u64, (usize, T)>,
    by_sets: BTreeSet<(usize, u64)>,
    sets: usize,
}

impl<T: Default> Holders<T> {
    fn get(&self, id: u64) -> Option<&T> {
        self.by_id.get(&id).map(|(_, held)| held)
    }

    fn sets_of(&self, id: u64) -> usize {
        self.by_id.get(&id).map_or(0, |(sets, _)| *sets)
    }

    fn largest(&self) -> Option<u64> {
        self.by_sets.last().map(|(_, id)| *id)
    }

    /// The largest, unless the two would only swap their sizes, again and again.
    fn larger_than(&self, id: u64) -> Option<u64> {
        self.largest().filter(|&largest| self.sets_of(largest) > self.sets_of(id) + 1)
    }

    fn resize(&mut self, id: u64, change: isize) -> &mut T {
        let (sets, held) = self.by_id.entry(id).or_default();
        self.by_sets.remove(&(*sets, id));
        (*sets, self.sets) = (sets.saturating_add_signed(change), self.sets.saturating_add_signed(change));
        self.by_sets.insert((*sets, id));
        held
    }
}
