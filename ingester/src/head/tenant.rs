//! One tenant's rows in one generation.
//!
//! Constraints: only the shard's apply loop writes, under the write lock, one batch at a time. Readers hold the read
//! lock for a few hundred series at a time. Nothing is removed until the generation is dropped.

use std::ops::Range;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use parking_lot::RwLock;
use sextant_model::{Labels, MetadataTable, MetricMetadata, NO_START, TenantId};
use sextant_shard::{DeltaValue, RefusalKind};
use sextant_shares::Quota;
use sextant_tables::Signal;

use super::{
    accumulator::Value,
    append::Context,
    delete::Deletion,
    exemplars::Exemplars,
    group::{Erased, Group, Written},
    histograms::Histograms,
    known::Known,
    logs::LogRows,
    order::Order,
    postings::Postings,
    series::{BESIDE, DELTA, HISTOGRAMS, STARTS, SeriesRef, SeriesTable},
    side::Side,
    starts::Starts,
    table::TableRows,
    volume::Tally,
    writers::{Arrivals, Overwrites},
};

type Map<K, V> = HashMap<K, V, RandomState>;

/// Size at which the index of groups by target and creation time is cleared. Fits one scrape of this many targets.
const BIRTHS_MAX: usize = 4096;

/// A tenant's rows, shared between the apply loop and readers.
pub struct TenantHead {
    id: TenantId,
    pub(crate) signal: Signal,
    first: u64,
    pub(crate) rows: RwLock<Rows>,
    pub(crate) logs: RwLock<LogRows>,
    pub(crate) table: RwLock<TableRows>,
    pub(crate) order: Order,
    pub(crate) known: Known,
}

/// The signal of a tenant's rows in a generation. Each signal has its own rows, blocks and manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeadSignal {
    /// Samples, stored in `rows`.
    Metrics,
    /// Log lines, stored in `logs`.
    Logs,
}

/// The key of a tenant's partition for a signal. Unambiguous, because tenant ids contain no slash.
pub(crate) fn partition_key(tenant: &str, signal: Signal) -> Box<str> {
    match signal {
        Signal::Metrics => tenant.into(),
        Signal::Logs | Signal::Table(_) => format!("{tenant}/{}", signal.name()).into(),
    }
}

/// The inverse of [`partition_key`].
pub(crate) fn split_key(key: &str) -> Option<(&str, Signal)> {
    key.split_once('/')
        .map_or(Some((key, Signal::Metrics)), |(tenant, name)| Some((tenant, Signal::named(name)?)))
}

impl TenantHead {
    pub(crate) fn new(id: TenantId, signal: Signal, first: u64) -> Self {
        let (order, known) = (Order::default(), Known::default());
        let (rows, logs, table) = Default::default();
        Self { id, signal, first, rows, logs, table, order, known }
    }

    /// The signal of the rows. Those of a table are buffered like lines, and count as [`HeadSignal::Logs`].
    pub fn signal(&self) -> HeadSignal {
        match self.signal {
            Signal::Metrics => HeadSignal::Metrics,
            Signal::Logs | Signal::Table(_) => HeadSignal::Logs,
        }
    }

    pub(crate) fn key(&self) -> Box<str> {
        partition_key(self.id.as_str(), self.signal)
    }

    /// The tenant that owns the rows.
    pub fn id(&self) -> &TenantId {
        &self.id
    }

    /// The position of the first entry with rows of the tenant.
    pub fn first(&self) -> u64 {
        self.first
    }
}

/// Values of consecutive series at one timestamp.
pub(crate) struct FloatRun<'a> {
    /// The first series.
    pub(crate) first: SeriesRef,
    /// The first series' ref in the batch.
    pub(crate) named: u32,
    pub(crate) t: i64,
    pub(crate) bits: &'a [u64],
    /// Start timestamps. Empty if no value in the run has a known one.
    pub(crate) starts: &'a [i64],
}

pub(crate) struct GroupEntry {
    pub(crate) group: Group,
    /// The lowest member ref, and the member that joined last.
    first: SeriesRef,
    last: SeriesRef,
    /// Whether the members joined in ref order.
    ordered: bool,
    pub(crate) arrivals: Arrivals,
}

/// One tenant's series, index, samples and metadata in one generation.
pub(crate) struct Rows {
    pub(crate) table: SeriesTable,
    /// From format 4 on. It counts the series only once they reach the limit.
    pub(crate) quota: Option<Quota>,
    pub(crate) volume: Tally,
    pub(crate) postings: Postings,
    pub(crate) groups: Vec<GroupEntry>,
    pub(crate) sides: Map<SeriesRef, Side>,
    pub(crate) histograms: Map<SeriesRef, Histograms>,
    pub(crate) exemplars: Map<SeriesRef, Exemplars>,
    pub(crate) metadata: MetadataTable,
    /// Each series' index into `starts`, or `u32::MAX`. Extends only to the last series that has start timestamps.
    starts_of: Vec<u32>,
    starts: Vec<Starts>,
    births: Map<(u32, i64), u32>,
    by_target: Map<u32, u32>,
    last_birth: Option<(u32, i64, u32)>,
    /// The number of float and histogram samples. One that overwrites a sealed sample is counted twice.
    pub(crate) samples: u64,
    pub(crate) t_min: i64,
    pub(crate) t_max: i64,
    /// The first and last timestamp that the current batch has written.
    pub(crate) written: Option<(i64, i64)>,
    /// When the current batch reached its distributor. 0 if Sextant has derived it, since a rule may correct its own samples.
    pub(crate) arrival_ms: i64,
    pub(crate) overwrites: Overwrites,
    pub(crate) memory: usize,
    /// Deletions applied after the generation was sealed.
    pub(crate) deletions: Vec<Deletion>,
}

impl Default for Rows {
    fn default() -> Self {
        Self {
            table: SeriesTable::default(),
            quota: None,
            volume: Tally::default(),
            postings: Postings::default(),
            groups: Vec::new(),
            sides: Map::default(),
            histograms: Map::default(),
            exemplars: Map::default(),
            metadata: MetadataTable::default(),
            starts_of: Vec::new(),
            starts: Vec::new(),
            births: Map::default(),
            by_target: Map::default(),
            last_birth: None,
            samples: 0,
            t_min: i64::MAX,
            t_max: i64::MIN,
            written: None,
            arrival_ms: 0,
            overwrites: Overwrites::default(),
            memory: 4096,
            deletions: Vec::new(),
        }
    }
}

impl Rows {
    /// Adds a series. Its labels must be valid and new.
    pub(crate) fn add_series(&mut self, hash: u128, labels: &[u8], flags: u16) -> SeriesRef {
        let series = self.table.insert(hash, labels, flags, &mut self.memory);
        let (job, instance) = self.postings.add(&self.table, series, &mut self.memory);
        // Delta series get separate groups, because those are written sample by sample.
        let target = match (job, instance) {
            (Some(j), Some(i)) => (j + 1).rotate_left(16) ^ i,
            _ => 0,
        };
        self.table.set_target(series, target ^ u32::from(flags & DELTA) << 31);
        series
    }

    /// Handles a redeclared series, which may have switched to or from delta temporality.
    pub(crate) fn declare(&mut self, series: SeriesRef, flags: u16) {
        let place = self.table.place(series);
        if place.has(DELTA) == (flags & DELTA != 0) {
            return;
        }
        self.table.clear_flags(series, DELTA);
        self.table.set_flags(series, flags & DELTA);
        if let Some((group, _)) = place.group() {
            self.groups[group as usize].group.special = true;
        }
    }

    pub(crate) fn saw(&mut self, t: i64) {
        self.t_min = self.t_min.min(t);
        self.t_max = self.t_max.max(t);
        self.written = Some(self.written.map_or((t, t), |(first, last)| (first.min(t), last.max(t))));
    }

    /// Writes values of consecutive series at one timestamp.
    pub(crate) fn write_run(&mut self, run: &FloatRun<'_>, context: &mut Context<'_>) {
        let t = run.t;
        let mut done = 0;
        while done < run.bits.len() {
            let (group, slot, n) = self.stretch(run.first + done as u32, run.bits.len() - done, t);
            let values = &run.bits[done..done + n];
            let starts = run.starts.get(done..done + n).unwrap_or_default();
            let first = run.first + done as u32;
            let entry = &self.groups[group as usize].group;
            if entry.special {
                for (k, &bits) in values.iter().enumerate() {
                    let start = starts.get(k).copied().unwrap_or(NO_START);
                    self.write_one(first + k as u32, run.named + (done + k) as u32, t, bits, start, context);
                }
            } else {
                if entry.has_starts || !starts.is_empty() {
                    for k in 0..n {
                        self.set_start(first + k as u32, t, starts.get(k).copied().unwrap_or(NO_START));
                    }
                }
                self.count_floats(group, slot, first, t, values);
                self.write_values(group, slot, first, t, values);
            }
            self.compress(group);
            done += n;
        }
    }

    /// Writes one value in a group that has delta series or histograms.
    fn write_one(
        &mut self,
        series: SeriesRef,
        named: u32,
        t: i64,
        mut bits: u64,
        mut start: i64,
        context: &mut Context<'_>,
    ) {
        if self.table.place(series).has(DELTA) {
            if context.defer_delta(named, t, start, DeltaValue::Float(bits)) {
                return;
            }
            let id = self.table.id(series);
            let Some((total, since)) = context.add_float(id, t, f64::from_bits(bits), start) else {
                context.refuse(named, 1, RefusalKind::OutsideWindow);
                return;
            };
            (bits, start) = (total.to_bits(), since);
        }
        self.put_float(series, t, start, bits);
    }

    /// Writes a running total or a staleness marker.
    pub(crate) fn write_total(&mut self, series: SeriesRef, t: i64, start: i64, value: &Value) {
        match value {
            Value::Float(v) => {
                let group = self.put_float(series, t, start, v.to_bits());
                self.compress(group);
            }
            Value::Histogram(encoded) => self.write_histogram(series, t, start, encoded),
        }
        self.saw(t);
    }

    /// Writes one float, replacing any histogram at its timestamp. Returns the series' group.
    fn put_float(&mut self, series: SeriesRef, t: i64, start: i64, bits: u64) -> u32 {
        let (group, slot, _) = self.stretch(series, 1, t);
        self.count_floats(group, slot, series, t, &[bits]);
        let place = self.table.place(series);
        if place.has(HISTOGRAMS)
            && let Some(h) = self.histograms.get_mut(&series)
            && h.newest().is_some_and(|newest| newest >= t)
        {
            h.push(t, NO_START, None, &mut self.memory);
        }
        if place.has(STARTS) || start != NO_START {
            self.set_start(series, t, start);
        }
        self.write_values(group, slot, series, t, &[bits]);
        group
    }

    fn write_values(&mut self, group: u32, slot: usize, first: SeriesRef, t: i64, values: &[u64]) {
        let entry = &mut self.groups[group as usize];
        entry.arrivals.add(self.arrival_ms, t);
        match entry.group.write(slot, t, values, &mut self.memory) {
            Written::Rows(new) => self.samples += new as u64,
            Written::Late => {
                for (k, &bits) in values.iter().enumerate() {
                    self.write_beside(first + k as u32, t, Some(bits));
                }
                self.samples += values.len() as u64;
            }
        }
    }

    /// Writes a histogram, replacing any float at its timestamp.
    pub(crate) fn write_histogram(&mut self, series: SeriesRef, t: i64, start: i64, encoded: &[u8]) {
        self.count_histogram(series, t, encoded);
        let place = self.table.place(series);
        if !place.has(HISTOGRAMS) {
            self.table.set_flags(series, HISTOGRAMS);
            self.memory += size_of::<Histograms>() + 16;
        }
        if let Some((group, slot)) = place.group() {
            let entry = &mut self.groups[group as usize].group;
            entry.special = true;
            let erased = entry.erase(slot as usize, t, &mut self.memory);
            let dissolved = entry.is_dissolved();
            match erased {
                Erased::Gone => self.samples -= 1,
                Erased::Nothing => {}
                Erased::Late => {
                    let beside = self.sides.get(&series).and_then(Side::newest);
                    if !dissolved || beside.is_some_and(|newest| newest >= t) {
                        self.write_beside(series, t, None);
                    }
                }
            }
        }
        let h = self.histograms.entry(series).or_default();
        h.arrival_ms = self.arrival_ms;
        self.samples += u64::from(h.push(t, start, Some(encoded), &mut self.memory));
    }

    pub(crate) fn add_exemplar(&mut self, series: SeriesRef, t: i64, v: f64, labels: &[u8]) {
        let memory = &mut self.memory;
        let exemplars = self.exemplars.entry(series).or_insert_with(|| {
            *memory += size_of::<Exemplars>() + 16;
            Exemplars::default()
        });
        exemplars.push(t, v, labels, memory);
    }

    pub(crate) fn add_metadata(&mut self, family: &str, m: &MetricMetadata) {
        let before = self.metadata.memory();
        self.metadata.add(family, m);
        self.memory = (self.memory + self.metadata.memory()).saturating_sub(before);
    }

    /// Returns the group and slot of `series`, and how many consecutive series from there occupy consecutive slots of
    /// that group.
    ///
    /// Members keep their slots. If they joined in ref order and the last of n refs is n − 1 slots further in the same
    /// group, the refs in between occupy the slots in between. (A series joins with its first float, so one that had
    /// only histograms may join out of order.)
    #[inline]
    fn stretch(&mut self, series: SeriesRef, max: usize, t: i64) -> (u32, usize, usize) {
        let (group, slot) = match self.table.place(series).group() {
            Some(place) => place,
            None => self.give_places(series, max, t),
        };
        let entry = &self.groups[group as usize];
        let n = max.min(entry.group.len() - slot as usize);
        let places = self.table.places_from(series, n);
        let follows = |k: usize| places[k].group() == Some((group, slot + k as u16));
        let n =
            if entry.ordered && follows(n - 1) { n } else { (1..n).take_while(|&k| follows(k)).count() + 1 };
        (group, slot as usize, n)
    }

    /// Assigns groups to a series and to the ungrouped series that follow it. Returns the first one's group and slot.
    #[cold]
    fn give_places(&mut self, first: SeriesRef, max: usize, t: i64) -> (u32, u16) {
        let mut place = None;
        for series in first..first + max as u32 {
            let p = self.table.place(series);
            if p.group().is_some() {
                break;
            }
            let group = self.group_for(p.target(), t, series);
            let entry = &mut self.groups[group as usize];
            entry.ordered &= entry.last <= series;
            (entry.first, entry.last) = (entry.first.min(series), series);
            let entry = &mut entry.group;
            let slot = entry.join();
            entry.special |= p.has(DELTA | HISTOGRAMS);
            entry.has_starts |= p.has(STARTS);
            self.memory += 1;
            self.table.set_group(series, group, slot);
            place = place.or(Some((group, slot)));
        }
        place.unwrap_or_default()
    }

    /// Picks a group: the previous series' group, the one created for the target at time `t`, or the target's latest if
    /// it has a row at `t`. Otherwise creates one.
    fn group_for(&mut self, target: u32, t: i64, series: SeriesRef) -> u32 {
        let takes = |g: &u32| self.groups[*g as usize].group.takes(t);
        let neighbour = self.last_birth.filter(|b| (b.0, b.1) == (target, t)).map(|b| b.2);
        let found = neighbour
            .filter(takes)
            .or_else(|| self.births.get(&(target, t)).copied().filter(takes))
            .or_else(|| self.by_target.get(&target).copied().filter(takes));
        let group = found.unwrap_or_else(|| {
            let group = self.groups.len() as u32;
            let capacity = self.groups.capacity();
            self.groups.push(GroupEntry {
                group: Group::default(),
                first: series,
                last: series,
                ordered: true,
                arrivals: Arrivals::default(),
            });
            self.memory += (self.groups.capacity() - capacity) * size_of::<GroupEntry>() + 64;
            if self.births.len() >= BIRTHS_MAX {
                self.births.clear();
            }
            self.births.insert((target, t), group);
            self.by_target.insert(target, group);
            group
        });
        self.last_birth = Some((target, t, group));
        group
    }

    fn write_beside(&mut self, series: SeriesRef, t: i64, bits: Option<u64>) {
        if !self.table.place(series).has(BESIDE) {
            self.table.set_flags(series, BESIDE);
            self.memory += size_of::<Side>() + 16;
        }
        let side = self.sides.entry(series).or_default();
        side.arrival_ms = self.arrival_ms;
        side.push(t, bits, &mut self.memory);
    }

    /// Packs or seals a group's oldest open rows, if that is due.
    fn compress(&mut self, group: u32) {
        let entry = &mut self.groups[group as usize];
        if !entry.group.is_full() {
            return entry.group.pack_if_due(&mut self.memory);
        }
        let mut beside = Vec::new();
        entry.group.seal(&mut self.memory, |slot, t, bits| beside.push((slot, t, bits)));
        if beside.is_empty() {
            return;
        }
        let members = self.table.members(group, entry.first, entry.group.len());
        for (slot, t, bits) in beside {
            if let Some(&series) = members.get(slot) {
                self.write_beside(series, t, Some(bits));
            }
        }
    }

    fn set_start(&mut self, series: SeriesRef, t: i64, start: i64) {
        let i = series as usize;
        if start == NO_START && !self.table.place(series).has(STARTS) {
            return;
        }
        if self.starts_of.len() <= i {
            let capacity = self.starts_of.capacity();
            self.starts_of.resize(i + 1, u32::MAX);
            self.memory += (self.starts_of.capacity() - capacity) * 4;
        }
        if self.starts_of[i] == u32::MAX {
            // Existing samples have no known start. The tenant's newest timestamp bounds their times, which avoids a
            // lookup.
            let unknown_until = (self.samples > 0).then_some(self.t_max);
            self.starts_of[i] = self.starts.len() as u32;
            self.starts.push(Starts::new(unknown_until.filter(|_| self.has_floats(series)), t, start));
            self.memory += size_of::<Starts>() + 8;
            self.table.set_flags(series, STARTS);
            if let Some((group, _)) = self.table.place(series).group() {
                self.groups[group as usize].group.has_starts = true;
            }
            return;
        }
        let starts = &mut self.starts[self.starts_of[i] as usize];
        let before = starts.memory();
        starts.set(t, start);
        self.memory = (self.memory + starts.memory()).saturating_sub(before);
    }

    /// Whether a series may already have float samples.
    fn has_floats(&self, series: SeriesRef) -> bool {
        let place = self.table.place(series);
        place.has(BESIDE)
            || place.group().is_some_and(|(g, slot)| {
                let g = &self.groups[g as usize].group;
                !g.chunks().is_empty() || g.plain_mask(slot as usize).any(|has| has)
            })
    }

    pub(crate) fn starts(&self, series: SeriesRef) -> Option<&Starts> {
        let i = *self.starts_of.get(series as usize)?;
        self.starts.get(i as usize)
    }

    /// A series' labels.
    pub(crate) fn labels(&self, series: SeriesRef) -> Labels {
        self.table.labels(series)
    }

    /// All refs.
    pub(crate) fn refs(&self) -> Range<SeriesRef> {
        0..self.table.len() as SeriesRef
    }
}
