//! Finds the series that have several writers (ADR 44).
//!
//! The apply loop only notes a sample that replaces another value. Writers with timestamps of their own leave their evidence in the
//! stored samples, which a leader reads outside that loop. Only what has arrived of late counts, so a replay reports nothing old.

mod overwrites;
mod turns;

use std::{cell::LazyCell, collections::BTreeMap};

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use sextant_model::{Labels, MetricType, NO_START, ResetHint};
use sextant_proto::LATE_LABEL;
use sextant_shard::volume::{key, place_of};
use sextant_tables::Signal;

pub(crate) use self::overwrites::Overwrites;
use self::{
    overwrites::Scrapes,
    turns::{Kind, Point, RECENT, are_uneven, may_have_rhythm, take_turns},
};
use super::{
    Head, TenantHead,
    group::{PLAIN_ROWS_KEPT, Trend},
    histograms::{ANY_TIME, decode, sum_bits},
    series::{BESIDE, DELTA, HISTOGRAMS, SeriesRef},
    tenant::Rows,
};

type Map<K, V> = HashMap<K, V, RandomState>;

/// The samples of a suspect that are read. They cover eight turns of 64 writers.
const SAMPLES_MAX: usize = 512;
/// Samples that are stored in the order of their arrival are taken from this many times as many.
const DISORDER: usize = 8;
const MINUTE_MS: i64 = 60_000;
/// Series that are read under one lock.
const SLICE: usize = 256;
/// The metrics that a shard names for a namespace, and for a tenant.
const NAMESPACE_METRICS_MAX: usize = 10;
const METRICS_MAX: usize = 1000;

const _: () = assert!(RECENT <= PLAIN_ROWS_KEPT, "the cheap tests read only plain rows");

/// When a group last got samples, and the oldest timestamps among those of that minute and of its previous one.
#[derive(Default)]
pub(crate) struct Arrivals {
    last_ms: i64,
    oldest: i64,
    oldest_before: i64,
}

impl Arrivals {
    #[inline]
    pub(crate) fn add(&mut self, arrival_ms: i64, t: i64) {
        if arrival_ms / MINUTE_MS > self.last_ms / MINUTE_MS {
            self.oldest_before = self.oldest;
            self.oldest = t;
        }
        self.last_ms = self.last_ms.max(arrival_ms);
        self.oldest = self.oldest.min(t);
    }
}

/// One metric's series in one namespace that have several writers.
pub(crate) struct Conflict {
    pub series: usize,
    pub example: Labels,
}

/// Whether a metric is a counter, if its metadata contradicts its name.
#[derive(Default)]
pub(crate) struct DeclaredCounters(Map<Box<str>, bool>);

impl DeclaredCounters {
    pub(crate) fn add(&mut self, head: &Head, tenant: &str) {
        for partition in head.after(0).iter().filter_map(|generation| generation.tenant(tenant)) {
            for (family, metadata) in partition.rows.read().metadata.iter() {
                let is_counter = match (metadata.metric_type, Kind::of_name(family)) {
                    (MetricType::Counter, Kind::Gauge | Kind::Unknown) => true,
                    (MetricType::Gauge, Kind::Counter | Kind::Unknown) => false,
                    _ => continue,
                };
                self.0.insert(family.into(), is_counter);
            }
        }
    }

    pub(crate) fn kind(&self, metric: &str) -> Kind {
        match self.0.get(metric) {
            Some(true) => Kind::Counter,
            Some(false) => Kind::Gauge,
            None => Kind::of_name(metric),
        }
    }
}

impl Head {
    /// The conflicts among the samples that have arrived since a time, by the labels of their gauge.
    pub(crate) fn conflicts(
        &self,
        tenant: &str,
        since_ms: i64,
        kind_of: &dyn Fn(&str) -> Kind,
    ) -> BTreeMap<Labels, Conflict> {
        let mut found = Map::default();
        for partition in self.after(0).iter().filter_map(|generation| generation.tenant(tenant)) {
            // Derived samples have the arrival time 0.
            let mut search = Search {
                since_ms: since_ms.max(1),
                kind_of,
                groups: Vec::new(),
                scrapes: Scrapes::default(),
            };
            search.run(&partition, &mut found);
        }
        let mut places = BTreeMap::<_, BTreeMap<_, _>>::new();
        for labels in found.values().filter(|labels| labels.get(LATE_LABEL).is_none()) {
            let metrics = places.entry(place_of(labels.as_bytes())).or_default();
            let new = || Conflict { series: 0, example: labels.clone() };
            metrics.entry(labels.metric_name()).or_insert_with(new).series += 1;
        }
        let gauges = places.into_iter().flat_map(|(place, metrics)| {
            metrics.into_iter().take(NAMESPACE_METRICS_MAX).map(move |(metric, conflict)| {
                (key(Signal::Metrics.name(), place, "").to_builder().set("metric", metric).build(), conflict)
            })
        });
        gauges.take(METRICS_MAX).collect()
    }
}

/// One pass over a partition. Cheap tests select the suspects, whose samples are then read.
struct Search<'a> {
    since_ms: i64,
    kind_of: &'a dyn Fn(&str) -> Kind,
    /// The groups that were visited.
    groups: Vec<Option<GroupClues>>,
    scrapes: Scrapes,
}

#[derive(Clone)]
struct GroupClues {
    /// By slot.
    trends: Vec<Trend>,
    has_uneven_times: bool,
}

impl Search<'_> {
    fn run(&mut self, partition: &TenantHead, found: &mut Map<u128, Labels>) {
        let all = partition.rows.read().refs();
        for first in all.clone().step_by(SLICE) {
            let rows = partition.rows.read();
            self.groups.resize(rows.groups.len(), None);
            for series in (first..all.end.min(rows.refs().end)).take(SLICE) {
                // The deltas of several writers add up.
                if !rows.table.place(series).has(DELTA)
                    && (rows.has_conflicting_values(series, self.since_ms, &mut self.scrapes)
                        || self.floats_take_turns(&rows, series)
                        || self.histograms_take_turns(&rows, series))
                {
                    found.insert(rows.table.id(series), rows.labels(series));
                }
            }
        }
    }

    fn floats_take_turns(&mut self, rows: &Rows, series: SeriesRef) -> bool {
        let place = rows.table.place(series);
        let Some((group, slot)) = place.group() else { return false };
        let entry = &rows.groups[group as usize];
        if entry.arrivals.last_ms < self.since_ms {
            return false;
        }
        let oldest = entry.arrivals.oldest.min(entry.arrivals.oldest_before);
        let clues = self.groups[group as usize].get_or_insert_with(|| GroupClues {
            trends: entry.group.trends(RECENT, oldest),
            has_uneven_times: are_uneven(&entry.group.last_times(RECENT)),
        });
        let trend = clues.trends.get(usize::from(slot)).copied();
        let fell = trend == Some(Trend::Fell);
        let fell_unevenly = fell && clues.has_uneven_times;
        let side = place.has(BESIDE).then(|| rows.sides.get(&series)).flatten();
        let side = side.filter(|side| side.arrival_ms >= self.since_ms);
        let kind = || (self.kind_of)(rows.labels(series).metric_name());
        let recent = LazyCell::new(|| rows.last_floats(series, RECENT));
        let may_fall = || fell || side.is_some() && !recent.is_sorted_by_key(|point| point.value);
        let is_suspect = trend == Some(Trend::Unknown)
            || rows.starts(series).is_some_and(|starts| starts.went_back(RECENT))
            // After a late write, the last entries of a side may not be the newest.
            || side.is_some_and(|side| side.late_arrival_ms >= self.since_ms)
            || may_fall()
                && (kind() != Kind::Gauge || (fell_unevenly || side.is_some()) && may_have_rhythm(&recent));
        if !is_suspect {
            return false;
        }
        // A series can end while its group goes on.
        let points = rows.last_floats(series, SAMPLES_MAX);
        points.last().is_some_and(|last| last.t >= oldest) && take_turns(&points, kind())
    }

    fn histograms_take_turns(&self, rows: &Rows, series: SeriesRef) -> bool {
        if !rows.table.place(series).has(HISTOGRAMS) {
            return false;
        }
        let Some(all) = rows.histograms.get(&series).filter(|all| all.arrival_ms >= self.since_ms) else {
            return false;
        };
        let times = |count| all.last_entries(count).filter(|entry| entry.len.is_some()).map(|entry| entry.t);
        let mut recent = Vec::with_capacity(RECENT);
        all.visit_last(RECENT, ANY_TIME, |entry, encoded| {
            if let Some(sum) = encoded.and_then(sum_bits) {
                recent.push((entry.start, f64::from_bits(sum)));
            }
        });
        if times(SAMPLES_MAX).is_sorted()
            && recent.is_sorted_by_key(|(start, _)| *start)
            && recent.is_sorted_by_key(|(_, sum)| *sum)
        {
            return false;
        }
        let mut newest = Vec::from_iter(times(SAMPLES_MAX * DISORDER));
        newest.sort_unstable();
        let Some(&since) = newest.get(newest.len().saturating_sub(SAMPLES_MAX)) else { return false };
        let mut points = Vec::new();
        all.visit_last(SAMPLES_MAX * DISORDER, (since, i64::MAX), |entry, encoded| {
            let Some(histogram) = encoded.map(decode) else { return };
            if histogram.reset_hint != ResetHint::Gauge && !histogram.sum.is_nan() {
                points.push(Point { t: entry.t, start: entry.start, value: histogram.count });
            }
        });
        // Of equal timestamps the first is kept, which must be the last write.
        points.reverse();
        take_turns(&in_order(points), Kind::Counter)
    }
}

impl Rows {
    /// About the last `count` floats of a series, without staleness markers.
    fn last_floats(&self, series: SeriesRef, count: usize) -> Vec<Point> {
        let mut points = Vec::with_capacity(count);
        let mut add = |t, bits: Option<u64>| {
            if let Some(value) = bits.map(f64::from_bits).filter(|value| !value.is_nan()) {
                points.push(Point { t, start: NO_START, value });
            }
        };
        if let Some(side) = self.sides.get(&series) {
            side.last_entries(if count > RECENT { count * DISORDER } else { count }, &mut add);
        }
        if let Some((group, slot)) = self.table.place(series).group() {
            self.groups[group as usize].group.last_cells(slot.into(), count, &mut add);
        }
        let mut points = in_order(points);
        if let Some(runs) = self.starts(series) {
            let mut starts = Vec::new();
            runs.read(&Vec::from_iter(points.iter().map(|point| point.t)), &mut starts);
            points.iter_mut().zip(starts).for_each(|(point, start)| point.start = start);
        }
        points
    }
}

fn in_order(mut points: Vec<Point>) -> Vec<Point> {
    points.sort_by_key(|point| point.t);
    points.dedup_by_key(|point| point.t);
    points
}
