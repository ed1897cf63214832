//! Finds the silences of an alert. Each pair of an alert and a version of a silence is compared at most once, and most never.

use std::collections::BTreeSet;

use foldhash::HashMap;
use sextant_alert::scope;
use sextant_alert_routing::Matchers;
use sextant_model::{Labels, MatchOp, Scope};
use sextant_teams::shares;
use uuid::Uuid;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::records::Silence;

/// The bucket of silences without an equality, which may match any alert.
const ANY: u64 = 0;
/// How many entries of a bucket are counted to choose the smallest.
const CROWDED: usize = 16;

#[derive(Default)]
pub struct SilenceIndex {
    /// The version, end and holder of every silence.
    known: HashMap<Uuid, (u64, i64, String)>,
    /// Those that have not expired, by version.
    live: HashMap<u64, Live>,
    /// Their buckets and versions. A bucket is the hash of a label that the silence requires.
    buckets: BTreeSet<(u64, u64)>,
    /// Counts changes.
    version: u64,
    compiled_bytes: usize,
    /// No silence ends earlier.
    first_end: Option<i64>,
}

struct Live {
    id: Uuid,
    matchers: Matchers,
    owner: Option<Scope>,
    starts_at: i64,
    ends_at: i64,
    bucket: u64,
}

/// The versions that match one alert, among those up to `checked`.
#[derive(Default)]
pub struct Matches {
    checked: u64,
    versions: Vec<u64>,
}

fn bucket((name, value): (&str, &str)) -> u64 {
    xxh3_64_with_seed(value.as_bytes(), xxh3_64(name.as_bytes()))
}

impl SilenceIndex {
    pub fn set(&mut self, id: Uuid, silence: Option<Silence>, now: i64) {
        if let Some((version, ..)) = self.known.remove(&id) {
            self.retire(version);
        }
        let Some(silence) = silence else { return };
        let Silence { starts_at, ends_at, .. } = silence;
        self.version += 1;
        self.known.insert(id, (self.version, ends_at, shares::holder(&silence.claim)));
        self.first_end = Some(self.first_end.map_or(ends_at, |end| end.min(ends_at)));
        if ends_at <= now {
            return;
        }
        let matchers = match silence.compile() {
            Ok(matchers) => matchers,
            Err(error) => return tracing::error!(%id, %error, "a silence has no effect"),
        };
        let required = matchers.iter().filter(|m| m.op() == MatchOp::Equal && !m.value().is_empty());
        let buckets = required.map(|matcher| bucket((matcher.name(), matcher.value())));
        let bucket = buckets.min_by_key(|b| self.newer(*b, 0).take(CROWDED).count()).unwrap_or(ANY);
        self.buckets.insert((bucket, self.version));
        self.compiled_bytes += matchers.memory_bytes();
        self.live
            .insert(self.version, Live { id, matchers, owner: silence.owner(), starts_at, ends_at, bucket });
    }

    /// The active silences that match `labels`. `matches` must belong to these labels.
    pub fn muting(&self, labels: &Labels, matches: &mut Matches, now: i64) -> Vec<Uuid> {
        if matches.checked < self.version {
            let checked = std::mem::replace(&mut matches.checked, self.version);
            let candidates = labels.iter().map(bucket).chain([ANY]).flat_map(|b| self.newer(b, checked));
            let is_match = |version: &u64| self.live.get(version).is_some_and(|s| s.matches(labels));
            matches.versions.retain(|version| self.live.contains_key(version));
            matches.versions.extend(candidates.filter(is_match));
        }
        let silences = matches.versions.iter().filter_map(|version| self.live.get(version));
        silences.filter(|silence| silence.is_active(now)).map(|silence| silence.id).collect()
    }

    pub fn ids(&self) -> impl ExactSizeIterator<Item = Uuid> {
        self.known.keys().copied()
    }

    /// For each silence, the team in whose share it counts.
    pub fn holders(&self) -> impl Iterator<Item = &str> {
        self.known.values().map(|(.., holder)| holder.as_str())
    }

    /// The memory of a team's matchers.
    pub fn compiled_bytes_of(&self, team: &str) -> usize {
        let own = self.known.values().filter(|(.., holder)| holder == team);
        own.filter_map(|(version, ..)| self.live.get(version)).map(|live| live.matchers.memory_bytes()).sum()
    }

    pub fn active(&self, now: i64) -> usize {
        self.live.values().filter(|silence| silence.is_active(now)).count()
    }

    /// Frees the matchers of expired silences, and returns the memory of the others.
    pub fn compact(&mut self, now: i64) -> usize {
        let expired = self.live.iter().filter(|(_, silence)| silence.ends_at <= now);
        for version in expired.map(|(version, _)| *version).collect::<Vec<_>>() {
            self.retire(version);
        }
        self.compiled_bytes
    }

    pub fn first_end(&self) -> Option<i64> {
        self.first_end
    }

    /// The silences that ended by a time.
    pub fn ended_by(&mut self, time: i64) -> Vec<Uuid> {
        self.first_end = self.known.values().map(|(_, end, _)| *end).min();
        self.known.iter().filter(|(_, (_, end, _))| *end <= time).map(|(id, _)| *id).collect()
    }

    fn newer(&self, bucket: u64, version: u64) -> impl Iterator<Item = u64> {
        self.buckets.range((bucket, version + 1)..=(bucket, u64::MAX)).map(|(_, version)| *version)
    }

    fn retire(&mut self, version: u64) {
        if let Some(old) = self.live.remove(&version) {
            self.buckets.remove(&(old.bucket, version));
            self.compiled_bytes -= old.matchers.memory_bytes();
        }
    }
}

impl Live {
    fn matches(&self, labels: &Labels) -> bool {
        self.matchers.matches(labels) && scope::contains(self.owner.as_ref(), labels)
    }

    fn is_active(&self, now: i64) -> bool {
        (self.starts_at..self.ends_at).contains(&now)
    }
}
