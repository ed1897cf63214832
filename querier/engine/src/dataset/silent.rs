//! Completes the series of silent agents as a central Prometheus would: `up` and `scrape_*` become 0, and the target's other series end (ADR 60).
//!
//! Nothing is stored, and a stored sample always wins over an added one. So an agent's buffer can still fill the gap.

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
    sync::Arc,
};

use parking_lot::RwLock;
use sextant_model::{
    Histogram, HistogramSample, Labels, METRIC_NAME, Matcher, NO_START, SeriesBuf, SeriesSet, TenantId,
    clock, is_stale_nan, stale_nan,
};
use sextant_promql_eval::MemoryCharge;

use super::{Dataset, SAMPLE_BYTES, Selection, TenantView, set_bytes};
use crate::error::QueryError;

/// The time of the sample that keeps a series without stored samples in a selection.
const PLACEHOLDER_MS: i64 = i64::MIN + 1;
/// A cached result that is older than this many changes of the record is evaluated again.
const CHANGES_MAX: usize = 4096;
/// The series about a scrape, which a failed one writes too. They differ only in their names.
const REPORTS: [&str; 5] = [
    "up",
    "scrape_duration_seconds",
    "scrape_samples_scraped",
    "scrape_samples_post_metric_relabeling",
    "scrape_series_added",
];

/// An inclusive range of milliseconds.
type Times = (i64, i64);

/// A target whose agent has fallen silent.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SilentTarget {
    up: Labels,
    last_ms: i64,
    interval_ms: i64,
    until_ms: Option<i64>,
    is_scraped: bool,
    has_moved: bool,
}

impl SilentTarget {
    /// `up` is the target's series of that name, and `last_ms` its last sample. From two intervals later, it is 0 at each interval
    /// before `until_ms`, and then it ends.
    pub fn new(up: Labels, last_ms: i64, interval_ms: i64, until_ms: Option<i64>) -> Self {
        Self { up, last_ms, interval_ms: interval_ms.max(1), until_ms, is_scraped: false, has_moved: false }
    }

    /// Sets whether it has the `scrape_*` series, which then follow `up`. What an agent collects by itself has none.
    pub fn scraped(self, is_scraped: bool) -> Self {
        Self { is_scraped, ..self }
    }

    /// Sets whether another agent has continued it. Only the series of its last scrape then end, if that agent never saw them.
    pub fn moved(self, has_moved: bool) -> Self {
        Self { has_moved, ..self }
    }

    /// The names of its series that get zeros.
    fn reports(&self) -> &'static [&'static str] {
        if self.is_scraped { &REPORTS } else { &REPORTS[..1] }
    }

    /// The time of the first added sample.
    fn first_ms(&self) -> i64 {
        self.last_ms.saturating_add(self.interval_ms.saturating_mul(2))
    }

    /// The first time at or after `time` that gets a sample, if the silence lasts.
    fn next_ms(&self, time: i64) -> i64 {
        let waited = time.saturating_sub(self.first_ms()).max(0).unsigned_abs();
        let intervals = waited.div_ceil(self.interval_ms.unsigned_abs()) as i64;
        self.first_ms().saturating_add(intervals.saturating_mul(self.interval_ms))
    }

    /// The time of the marker that ends `up`.
    fn end_ms(&self) -> i64 {
        self.until_ms.map_or(i64::MAX, |until| self.next_ms(until))
    }

    /// Whether the stored samples of a series leave room for an added one at a time. `start` is where they were cut off.
    fn is_missing(&self, time: i64, (t, v): (&[i64], &[f64]), start: i64) -> bool {
        let (after, patience) = (t.partition_point(|t| *t <= time), 2 * self.interval_ms);
        match after.checked_sub(1).filter(|before| t[*before] > self.last_ms) {
            Some(before) => time - t[before] >= patience && !is_stale_nan(v[before]),
            // The sample before may lie just outside the selection, so the one after stands in for it.
            None => time - patience >= start || t.get(after).is_none_or(|next| next - time >= patience),
        }
    }
}

/// When the series of one `cluster`, `job` and `instance` end.
struct Ending {
    cluster: String,
    job: String,
    last_ms: i64,
    marker_ms: i64,
    /// Recordings and slower endpoints have the same labels, and go on after a move.
    has_moved: bool,
}

/// One tenant's silent targets.
pub(crate) struct SilentTargets {
    /// Those that end last come first.
    targets: Vec<SilentTarget>,
    /// By `instance`.
    endings: HashMap<String, Vec<Ending>>,
    marker_times: BTreeSet<i64>,
}

impl SilentTargets {
    fn new(mut targets: Vec<SilentTarget>) -> Self {
        targets.sort_by_key(SilentTarget::first_ms);
        let mut endings = HashMap::<_, Vec<Ending>>::new();
        for target in &targets {
            let [cluster, job, instance] =
                ["cluster", "job", "instance"].map(|name| target.up.get(name).unwrap_or("").to_owned());
            let (known, last_ms, marker_ms) =
                (endings.entry(instance).or_default(), target.last_ms, target.first_ms());
            // The endpoints of a kubelet share these labels, so their series end together.
            let has_moved = target.has_moved;
            let mut unmoved = known.iter_mut().filter(|of| !has_moved && !of.has_moved);
            match unmoved.find(|of| of.cluster == cluster && of.job == job && last_ms < of.marker_ms) {
                Some(same) => {
                    same.last_ms = same.last_ms.max(last_ms);
                    same.marker_ms = marker_ms;
                }
                None => known.push(Ending { cluster, job, last_ms, marker_ms, has_moved }),
            }
        }
        targets.sort_by_key(|target| std::cmp::Reverse(target.end_ms()));
        let marker_times = endings.values().flatten().map(|ending| ending.marker_ms).collect();
        Self { targets, endings, marker_times }
    }
}

/// The silent targets of all tenants, and their recent changes.
#[derive(Default)]
pub(crate) struct SilentTenants(RwLock<Record>);

#[derive(Default)]
struct Record {
    tenants: HashMap<String, Arc<SilentTargets>>,
    /// The number of changes so far.
    version: u64,
    changes: VecDeque<(String, Times)>,
}

impl SilentTenants {
    pub fn of(&self, tenant: &TenantId) -> Option<Arc<SilentTargets>> {
        self.0.read().tenants.get(tenant.as_str()).cloned()
    }

    pub fn version(&self) -> u64 {
        self.0.read().version
    }

    /// The times at which a result may differ from one that was computed with a version, at a time.
    pub fn changes(&self, tenant: &TenantId, version: u64, computed_ms: i64) -> Vec<Times> {
        let record = self.0.read();
        let Some(seen) = record.changes.len().checked_sub((record.version - version) as usize) else {
            return vec![(i64::MIN, i64::MAX)];
        };
        let own = record.changes.range(seen..).filter(|(of, _)| of == tenant.as_str());
        let mut changed = Vec::from_iter(own.map(|(_, times)| *times));
        let latest = record.tenants.get(tenant.as_str()).and_then(|silent| silent.targets.first());
        if latest.is_some_and(|target| target.end_ms() >= computed_ms) {
            changed.push((computed_ms, i64::MAX));
        }
        changed
    }

    pub fn replace(&self, tenant: &TenantId, targets: Vec<SilentTarget>) {
        let (old, new) = (self.of(tenant), Arc::new(SilentTargets::new(targets)));
        let before = BTreeSet::from_iter(old.iter().flat_map(|old| &old.targets));
        let after = BTreeSet::from_iter(&new.targets);
        let changed = before.symmetric_difference(&after).map(|target| (target.last_ms, target.end_ms()));
        let Some(times) = changed.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1))) else { return };
        let mut record = self.0.write();
        match new.targets.is_empty() {
            true => record.tenants.remove(tenant.as_str()),
            false => record.tenants.insert(tenant.to_string(), new.clone()),
        };
        record.version += 1;
        record.changes.push_back((tenant.as_str().to_owned(), times));
        if record.changes.len() > CHANGES_MAX {
            record.changes.pop_front();
        }
    }
}

impl Dataset {
    /// The selected series that get zeros, and so exist even without a stored sample in the range.
    pub(super) fn silent_series(&self, view: &TenantView, selection: &Selection) -> Vec<Labels> {
        self.completion(view, selection).into_iter().flat_map(|found| found.reports.into_keys()).collect()
    }

    pub(super) fn completion(&self, view: &TenantView, selection: &Selection) -> Option<Completion> {
        let silent = view.silent.as_ref()?;
        let is_visible = |series: &Labels| {
            self.slice.as_ref().is_none_or(|slice| slice.contains(series))
                && view.tenant.scope().is_none_or(|scope| scope.shows_series(|name| series.get(name)))
        };
        let times = (selection.start.max(view.retained_from), selection.end.min(clock::now_ms()));
        Completion::new(silent, &selection.matchers, times, selection.limits.samples_max, &is_visible)
    }
}

/// What one selection gains.
pub(super) struct Completion {
    silent: Arc<SilentTargets>,
    /// The selected series that get zeros, each with its positions in the targets.
    reports: BTreeMap<Labels, Vec<usize>>,
    times: Times,
    samples_max: usize,
}

impl Completion {
    /// `None` if the selection gains nothing.
    fn new(
        silent: &Arc<SilentTargets>,
        matchers: &[Matcher],
        times: Times,
        samples_max: usize,
        is_visible: &dyn Fn(&Labels) -> bool,
    ) -> Option<Self> {
        let (start, end) = times;
        if start > end {
            return None;
        }
        let mut reports = BTreeMap::<_, Vec<_>>::new();
        let (on_name, others): (Vec<_>, Vec<_>) = matchers.iter().partition(|m| m.name == METRIC_NAME);
        let names =
            Vec::from_iter(REPORTS.into_iter().filter(|name| on_name.iter().all(|m| m.matches(name))));
        if !names.is_empty() {
            let reached = silent.targets.iter().take_while(|target| target.end_ms() >= start);
            for (position, target) in reached.enumerate() {
                let accepts = |matcher: &Matcher| matcher.matches(target.up.get(&matcher.name).unwrap_or(""));
                if target.first_ms() > end || !others.iter().copied().all(accepts) {
                    continue;
                }
                for name in target.reports().iter().filter(|name| names.contains(name)) {
                    let series = target.up.to_builder().set(METRIC_NAME, name).build();
                    if is_visible(&series) {
                        reports.entry(series).or_default().push(position);
                    }
                }
            }
        }
        let has_markers = silent.marker_times.range(start..=end).next().is_some();
        (has_markers || !reports.is_empty()).then(|| Self {
            silent: silent.clone(),
            reports,
            times,
            samples_max,
        })
    }

    /// A source that makes each series that gets zeros part of the selection.
    pub fn placeholders(&self) -> SeriesSet {
        let sample = SeriesBuf { t: vec![PLACEHOLDER_MS], v: vec![0.0], ..SeriesBuf::default() };
        let mut set = SeriesSet::new();
        self.reports.keys().for_each(|series| set.push(series.clone(), &sample));
        set
    }

    /// Completes a part of the selection, and removes its placeholders.
    pub fn apply(&self, set: SeriesSet, charge: &MemoryCharge) -> Result<SeriesSet, QueryError> {
        let is_affected =
            |i: usize| self.reports.contains_key(&set.labels[i]) || !self.markers(&set, i).is_empty();
        if !(0..set.len()).any(is_affected) {
            return Ok(set);
        }
        charge.grow(set_bytes(&set))?;
        let (mut out, mut series) = (SeriesSet::new(), SeriesBuf::default());
        for (i, labels) in set.labels.iter().enumerate() {
            let ((t, v), starts) = (set.floats(i), set.starts(i));
            let skipped = usize::from(t.first() == Some(&PLACEHOLDER_MS));
            let (t, v, starts) = (&t[skipped..], &v[skipped..], starts.get(skipped..).unwrap_or_default());
            series.clear();
            series.h.extend_from_slice(set.histograms(i));
            let mut added = match self.reports.get(labels) {
                Some(targets) => self.zeros(targets, (t, v), out.sample_count(), charge)?,
                None => self.markers(&set, i),
            };
            if t.is_empty() && !series.h.is_empty() {
                for (t, _) in added.drain(..) {
                    let h = Histogram { sum: stale_nan(), ..Histogram::default() };
                    series.h.insert(
                        series.h.partition_point(|h| h.t < t),
                        HistogramSample { t, start: NO_START, h },
                    );
                }
            }
            let mut copied = 0;
            for sample in added.into_iter().map(Some).chain([None]) {
                let end = sample.map_or(t.len(), |(time, _)| t.partition_point(|t| *t < time));
                series.t.extend_from_slice(&t[copied..end]);
                series.v.extend_from_slice(&v[copied..end]);
                series.start.extend_from_slice(starts.get(copied..end).unwrap_or_default());
                copied = end;
                if let Some((time, value)) = sample {
                    series.t.push(time);
                    series.v.push(value);
                    if !starts.is_empty() {
                        series.start.push(NO_START);
                    }
                }
            }
            if !series.is_empty() {
                out.append(labels.clone(), &mut series);
            }
        }
        Ok(out)
    }

    /// The markers that a series without zeros gains, in order.
    fn markers(&self, set: &SeriesSet, i: usize) -> Vec<(i64, f64)> {
        let label = |name: &str| set.labels[i].get(name).unwrap_or("");
        let (t, histograms, mut markers) = (set.floats(i).0, set.histograms(i), Vec::new());
        for ending in self.silent.endings.get(label("instance")).into_iter().flatten() {
            let time = ending.marker_ms;
            let float = t[..t.partition_point(|t| *t <= time)].last().copied();
            let histogram = histograms[..histograms.partition_point(|h| h.t <= time)].last().map(|h| h.t);
            if (self.times.0..=self.times.1).contains(&time)
                && float
                    .max(histogram)
                    .is_some_and(|last| last == ending.last_ms || last < ending.last_ms && !ending.has_moved)
                && ending.job == label("job")
                && ending.cluster == label("cluster")
            {
                markers.push((time, stale_nan()));
            }
        }
        markers
    }

    /// The samples that one of [`REPORTS`] gains, in order. The part has `held` samples so far.
    fn zeros(
        &self,
        targets: &[usize],
        stored: (&[i64], &[f64]),
        held: usize,
        charge: &MemoryCharge,
    ) -> Result<Vec<(i64, f64)>, QueryError> {
        let mut added = Vec::new();
        for target in targets.iter().map(|position| &self.silent.targets[*position]) {
            let (first, marker) = (target.next_ms(self.times.0), target.end_ms());
            let last = marker.min(self.times.1);
            let count = if first > last { 0 } else { ((last - first) / target.interval_ms) as usize + 1 };
            if held + added.len() + count > self.samples_max {
                return Err(QueryError::limit("samples", "max_query_samples", self.samples_max));
            }
            charge.grow(2 * count * SAMPLE_BYTES)?;
            for time in (first..=last).step_by(target.interval_ms as usize) {
                if target.is_missing(time, stored, self.times.0) {
                    added.push((time, if time == marker { stale_nan() } else { 0.0 }));
                }
            }
        }
        added.sort_by_key(|(time, _)| *time);
        added.dedup_by_key(|(time, _)| *time);
        Ok(added)
    }
}
