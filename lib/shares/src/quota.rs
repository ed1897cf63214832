//! A shard's decision on a tenant's new series or stream. It counts the existing ones only once a limit needs that.
//!
//! Constraint: the decision depends only on the WAL. A change needs a new cluster format.

use hashbrown::HashMap;

use crate::{
    LabelSets, Place, Shares, Source, Terms,
    reserve::{RESERVE_PARTS, Reserve},
    teams::NO_TEAM,
};

/// While a limits file is rolled out, distributors send two versions of the label sets in turn.
const VERSIONS_MAX: usize = 2;

/// The series or streams that a shard has, in the order of their admission.
pub trait Entries {
    fn count(&self) -> usize;
    /// The canonical labels of one. `None` if it counts for no limit.
    fn labels(&self, position: usize) -> Option<&[u8]>;
}

#[derive(Default)]
pub struct Quota {
    shares: Shares,
    reserves: HashMap<Reserve, Shares>,
    /// The entries before this position are in `shares` or in a reserve.
    shared: usize,
    /// By position. Further entries have no team.
    teams: Vec<u32>,
    /// The current version is the last.
    tallies: Vec<Tally>,
    max_series: Vec<u64>,
    source: Source,
}

struct Tally {
    sets: LabelSets,
    by_set: HashMap<usize, u64>,
    counted: usize,
}

impl Quota {
    /// Call it before the entries of each batch.
    pub fn begin(&mut self, terms: &Terms, source: Source) {
        self.source = source;
        self.max_series.clone_from(&terms.max_series);
        if terms.max_series.is_empty() {
            return;
        }
        let tally = match self.tallies.iter().position(|tally| tally.sets.encoded() == terms.label_sets) {
            Some(known) => self.tallies.remove(known),
            None => Tally {
                sets: LabelSets::decode(terms.label_sets.clone()),
                by_set: HashMap::new(),
                counted: 0,
            },
        };
        if self.tallies.len() == VERSIONS_MAX {
            self.tallies.remove(0);
        }
        self.tallies.push(tally);
    }

    /// Whether a new entry has room. If so, the caller must add it. `reached` is the tenant's limit, if the entries have reached it.
    pub fn admit(
        &mut self,
        entries: &impl Entries,
        labels: &[u8],
        team: u32,
        reached: Option<usize>,
    ) -> bool {
        let has_room = self.fits_label_sets(entries, labels)
            && reached.is_none_or(|limit| {
                let place = Place::of_labels(labels).in_team(team);
                self.is_owed(entries, place, limit) || self.take_reserve(labels, place, limit)
            });
        if has_room && team != NO_TEAM {
            self.teams.resize(entries.count(), NO_TEAM);
            self.teams.push(team);
        }
        has_room
    }

    fn fits_label_sets(&mut self, entries: &impl Entries, labels: &[u8]) -> bool {
        let Some(tally) = self.tallies.last_mut().filter(|_| !self.max_series.is_empty()) else {
            return true;
        };
        let uncounted = (tally.counted..entries.count()).filter_map(|position| entries.labels(position));
        for set in uncounted.flat_map(|labels| tally.sets.matching(labels)) {
            *tally.by_set.entry(set).or_default() += 1;
        }
        tally.counted = entries.count();
        // A set has one reserve for all kinds, which a large recording must not use up.
        let has_reserve = || Reserve::of(labels, self.source).is_some_and(|kind| kind != Reserve::Recordings);
        tally.sets.matching(labels).into_iter().all(|set| match self.max_series.get(set) {
            Some(limit @ 1..) => tally.by_set.get(&set).is_none_or(|held| {
                held < limit || held - limit < limit / RESERVE_PARTS as u64 && has_reserve()
            }),
            _ => true,
        })
    }

    fn is_owed(&mut self, entries: &impl Entries, place: Place, limit: usize) -> bool {
        for position in std::mem::replace(&mut self.shared, entries.count())..entries.count() {
            let team = self.teams.get(position).copied().unwrap_or(NO_TEAM);
            self.shares.extend(entries.labels(position).map(|labels| Place::of_labels(labels).in_team(team)));
        }
        self.shares.is_owed(place, limit)
    }

    /// Call it after [`Self::is_owed`], which counts the earlier entries. This one then takes no room from other places.
    fn take_reserve(&mut self, labels: &[u8], place: Place, limit: usize) -> bool {
        let Some(kind) = Reserve::of(labels, self.source) else { return false };
        let (reserve, size) = (self.reserves.entry(kind).or_default(), limit / RESERVE_PARTS);
        let has_room = reserve.counted() < size || reserve.is_owed(place, size);
        if has_room {
            reserve.add(place);
            self.shared += 1;
        }
        has_room
    }
}
