//! Finds what lies behind a namespace's volume: its widest labels, and the workload that logs most.
//!
//! Only a leader does this, outside the apply loop. It reads a namespace's labels again only after they have grown.

use std::{cmp::Reverse, collections::BTreeMap, ops::Range};

use foldhash::fast::RandomState;
use hashbrown::{HashMap, HashSet};
use sextant_kubernetes::workload_of_name;
use sextant_model::{Labels, place::Part};
use sextant_shard::volume::{key, place_of};
use sextant_tables::Signal;

use super::Tally;
use crate::head::{Head, TenantHead, partition_key};

type Map<K, V> = HashMap<K, V, RandomState>;

/// A label is wide from this many values on.
const VALUES_MIN: usize = 100;
/// It must also have this many for each pod or instance, or it may just tell containers apart.
const VALUES_PER_SOURCE_MIN: usize = 10;
const SOURCE_LABELS: [&str; 3] = [Part::Pod.labels()[0], Part::Pod.labels()[1], "instance"];
/// Per namespace and signal.
const WIDE_LABELS_MAX: usize = 10;
/// A namespace is read again after it has grown by this part, and a metric's values are counted again after that one.
const NAMESPACE_GROWTH_DIVISOR: usize = 50;
const METRIC_GROWTH_DIVISOR: usize = 4;
/// How many of a metric's newest series decide its workload.
const NEWEST_SERIES: usize = 256;
/// Series that are read under one lock.
const SLICE: usize = 1024;

/// A namespace's top workload is named if it has logged this much within the window.
const LOG_BYTES_MIN: usize = 256 << 10;
const LOG_WINDOW_MS: i64 = 60_000;

const WORKLOAD_LABELS: [&str; 4] =
    ["workload", "k8s_deployment_name", "k8s_statefulset_name", "k8s_daemonset_name"];
const APPLICATION_LABELS: [&str; 4] = ["service", "service_name", "app", "job"];

/// The labels of a gauge, without its name, and its value.
type Gauge = (Labels, usize);

/// By counter: how many series it had when it was read, and for each large metric, its series and wide labels then.
#[derive(Default)]
pub(super) struct Survey(Map<u32, (usize, Map<String, (usize, Vec<Gauge>)>)>);

impl TenantHead {
    fn with_tally<T>(&self, read: impl FnOnce(&Tally, &dyn Fn(u32) -> Labels) -> T) -> T {
        if self.signal == Signal::Logs {
            let rows = self.logs.read();
            return read(&rows.volume, &|stream| rows.labels(stream).clone());
        }
        let rows = self.rows.read();
        read(&rows.volume, &|series| rows.labels(series))
    }

    /// The runs of each counter's series, newest first.
    fn runs(&self) -> Map<u32, Vec<Range<u32>>> {
        let (mut runs, mut end) =
            (Map::<_, Vec<_>>::default(), self.with_tally(|tally, _| tally.members.len() as u32));
        while end > 0 {
            self.with_tally(|tally, _| {
                for _ in 0..SLICE {
                    let Some(last) = end.checked_sub(1) else { break };
                    let member = tally.members[last as usize];
                    if !tally.is_own(last) {
                        runs.entry(member.counter).or_default().push(member.run_start..end);
                    }
                    end = member.run_start;
                }
            });
        }
        runs
    }

    fn wide_labels(&self) -> Vec<Gauge> {
        let (survey, refused) = self.with_tally(|tally, _| (tally.survey.clone(), tally.take_refused()));
        let mut survey = survey.lock();
        for (counter, runs) in self.runs() {
            let count: usize = runs.iter().map(Range::len).sum();
            let (before, metrics) = survey.0.entry(counter).or_default();
            if count < *before + VALUES_MIN.max(*before / NAMESPACE_GROWTH_DIVISOR) {
                continue;
            }
            *before = count;
            let mut all = Vec::with_capacity(count);
            for slice in Vec::from_iter(runs.into_iter().rev().flatten()).chunks(SLICE) {
                self.with_tally(|_, labels| all.extend(slice.iter().map(|series| labels(*series))));
            }
            for (metric, series) in large_groups(&all, Labels::metric_name) {
                let (before, wide) = metrics.entry(metric.to_owned()).or_default();
                // A shared counter has series of many namespaces, which must not see each other's.
                let is_shared = || {
                    series.iter().any(|labels| place_of(labels.as_bytes()) != place_of(series[0].as_bytes()))
                };
                if series.len() > *before + *before / METRIC_GROWTH_DIVISOR {
                    (*before, *wide) = (series.len(), wide_among(self.signal, &series));
                    if !wide.is_empty() && is_shared() {
                        wide.clear();
                    }
                }
            }
        }
        let stored =
            survey.0.values().flat_map(|(_, metrics)| metrics.values()).flat_map(|(_, wide)| wide.clone());
        let refused = large_groups(&refused, |labels| (place_of(labels.as_bytes()), labels.metric_name()));
        stored.chain(refused.flat_map(|(_, series)| wide_among(self.signal, &series))).collect()
    }
}

impl Head {
    /// The number of values of each namespace's widest labels, among a tenant's active and lately rejected series and streams.
    pub(crate) fn wide_labels(&self, tenant: &str) -> Vec<Gauge> {
        let partitions = [Signal::Metrics, Signal::Logs]
            .map(|signal| self.active().tenant(&partition_key(tenant, signal)));
        partitions
            .iter()
            .flatten()
            .flat_map(|partition| largest(partition.wide_labels(), WIDE_LABELS_MAX))
            .collect()
    }

    /// The workload of each busy namespace that has logged most of late, with the bytes of those lines that are still in memory.
    pub(crate) fn top_workloads(&self, tenant: &str, now_ms: i64) -> Vec<Gauge> {
        let (partition, mut streams) = (partition_key(tenant, Signal::Logs), Vec::new());
        for head in self.after(0).iter().filter_map(|generation| generation.tenant(&partition)) {
            let (rows, mut of_counter) = (head.logs.read(), Map::<_, usize>::default());
            let bytes = rows.bytes_since(now_ms - LOG_WINDOW_MS);
            let all = || (0..).zip(&rows.volume.members).zip(&bytes).filter(|(_, bytes)| **bytes > 0);
            all().for_each(|((_, member), bytes)| *of_counter.entry(member.counter).or_default() += bytes);
            let busy = all().filter(|((_, member), _)| of_counter[&member.counter] >= LOG_BYTES_MIN);
            streams.extend(busy.map(|((stream, _), bytes)| (rows.labels(stream).clone(), *bytes)));
        }
        let mut sums = Map::<_, usize>::default();
        for (labels, bytes) in &streams {
            *sums.entry((place_of(labels.as_bytes()), workload_of(labels))).or_default() += bytes;
        }
        let labels = |(place, workload)| {
            key(Signal::Logs.name(), place, "").to_builder().set("workload", workload).build()
        };
        largest(sums.into_iter().map(|(source, bytes)| (labels(source), bytes)).collect(), 1)
    }
}

/// The groups that have enough series for a wide label.
fn large_groups<'a, K: Eq + std::hash::Hash>(
    all: &'a [Labels],
    key: impl Fn(&'a Labels) -> K,
) -> impl Iterator<Item = (K, Vec<&'a Labels>)> {
    let mut groups = Map::<_, Vec<_>>::default();
    all.iter().for_each(|labels| groups.entry(key(labels)).or_default().push(labels));
    groups.into_iter().filter(|(_, series)| series.len() >= VALUES_MIN)
}

/// The wide labels of one metric's series in one namespace, which are given oldest first.
fn wide_among(signal: Signal, series: &[&Labels]) -> Vec<Gauge> {
    let (mut values, mut previous) = (Map::<&[u8], HashSet<&[u8], RandomState>>::default(), Vec::new());
    for labels in series {
        // Consecutive series share most labels.
        for (at, pair) in labels.iter_bytes().enumerate() {
            previous.resize(previous.len().max(at + 1), None);
            if previous[at].replace(pair) != Some(pair) {
                values.entry(pair.0).or_default().insert(pair.1);
            }
        }
    }
    let sources = SOURCE_LABELS.iter().filter_map(|name| values.get(name.as_bytes())).map(HashSet::len).max();
    values.retain(|_, values| values.len() >= VALUES_MIN.max(VALUES_PER_SOURCE_MIN * sources.unwrap_or(0)));
    let gauge = |(name, values): (&[u8], HashSet<_, _>)| {
        let (name, mut votes) = (String::from_utf8_lossy(name), BTreeMap::<_, usize>::new());
        let newest = series.iter().rev().filter(|labels| labels.get(&name).is_some()).take(NEWEST_SERIES);
        newest.for_each(|labels| *votes.entry(workload_of(labels)).or_default() += 1);
        let workload = votes.into_iter().max_by_key(|(_, votes)| *votes).map_or("", |(name, _)| name);
        let mut labels = key(signal.name(), place_of(series[0].as_bytes()), "").to_builder();
        labels.set("metric", series[0].metric_name()).set("label", &name).set("workload", workload);
        (labels.build(), values.len())
    };
    values.into_iter().map(gauge).collect()
}

/// Keeps the `count` largest distinct gauges of each namespace.
fn largest(mut gauges: Vec<Gauge>, count: usize) -> Vec<Gauge> {
    gauges.sort_by_cached_key(|(labels, value)| (Reverse(*value), labels.clone()));
    let mut kept = Map::<_, Vec<&Gauge>>::default();
    for gauge in &gauges {
        let own = kept.entry(place_of(gauge.0.as_bytes())).or_default();
        if own.len() < count && own.iter().all(|(labels, _)| *labels != gauge.0) {
            own.push(gauge);
        }
    }
    kept.into_values().flatten().cloned().collect()
}

fn workload_of(labels: &Labels) -> &str {
    let first = |names: &[&str]| names.iter().find_map(|name| labels.get(name));
    first(&WORKLOAD_LABELS)
        .or_else(|| Some(workload_of_name(first(&SOURCE_LABELS[..2])?, labels.get("node").unwrap_or(""))))
        // The job of an SDK is `NAMESPACE/NAME`.
        .or_else(|| first(&APPLICATION_LABELS)?.rsplit('/').next())
        .unwrap_or("")
}
