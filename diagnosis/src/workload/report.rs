//! Puts the old and the new pods of one release side by side. Pairs hold the old pods' value first.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use sextant_changes::{TimeRange, params::rfc3339};
use sextant_checks::Cohorts;

use super::{
    Answer, DAY, Workload, any_of,
    cause::{self, Minutes},
    errors::Errors,
    or_warn,
    pods::{Pod, Pods},
    releases::Release,
    sample::{self, Request},
};
use crate::{
    MINUTE, Result,
    load::{
        profiles::responsible,
        rows::for_each,
        scope::{between, literals},
    },
};

/// What is read before the release, and after its first new pod.
const WINDOW: i64 = 30 * MINUTE;
const ENTRY_BYTES: usize = 128;
const ENDPOINTS_MAX: usize = 100;
const ERRORS_MAX: usize = 50;
const FUNCTIONS_MAX: usize = 10;
/// A function's share of the CPU time must grow by this much.
const GROWTH_MIN: f64 = 0.02;

struct Sides<'a> {
    workload: &'a Workload<'a>,
    range: TimeRange,
    pods: &'a Pods,
    is_new: &'a (dyn Fn(&Pod) -> bool + Sync),
}

#[derive(Default)]
struct Requests {
    cohorts: Cohorts,
    /// Per second, over the two minutes before each step.
    rates: BTreeMap<i64, [f64; 2]>,
    is_sampled: bool,
    without_pod: usize,
}

/// The values of a metric by side, series and time.
type Values = [Vec<Vec<(i64, f64)>>; 2];

pub(super) async fn answer(workload: &Workload<'_>, release: &Release) -> Answer {
    let (start, end) =
        ((release.time - WINDOW).max(release.previous), release.until.min(*workload.range.end()));
    // A paused rollout or a CronJob starts its pods later.
    let mut pods = Pods::read(workload, &(start..=end.min(release.time + DAY))).await?;
    let first = {
        let is_new = pods.of_release(release);
        pods.0.values().flatten().filter(|pod| is_new(pod)).map(|pod| pod.created).min()
    };
    let end = end.min(release.time.max(first.unwrap_or(0)) + WINDOW);
    pods.0.values_mut().for_each(|namesakes| namesakes.retain(|pod| pod.created <= end));
    pods.0.retain(|_, namesakes| !namesakes.is_empty());
    let is_new = pods.of_release(release);
    let (sides, mut warnings) =
        (Sides { workload, range: start..=end, pods: &pods, is_new: &is_new }, Vec::new());

    let mut sample = or_warn(sample::read(workload, &sides.range).await, "the spans", &mut warnings);
    or_warn(sample::calibrate(workload, &mut sample).await, "the span metrics", &mut warnings);
    let minutes = Minutes::of(&sample, release.time);
    let requests = sides.divide(sample);
    if requests.without_pod > 0 {
        warnings.push(format!(
            "{} requests are left out, because they name no pod of this workload",
            requests.without_pod
        ));
    }
    let mut endpoints = requests.cohorts.compare();
    if endpoints.len() > ENDPOINTS_MAX + 1 {
        warnings.push(format!("only the busiest {ENDPOINTS_MAX} endpoints are listed"));
        endpoints.truncate(ENDPOINTS_MAX + 1);
    }
    let all = json!(endpoints.first());
    let cause = Box::pin(cause::find(workload, release, &all, &minutes, end)).await;
    let cause = or_warn(cause, "the data for a diagnosis", &mut warnings);
    let [old, new] = or_warn(sides.usage(&requests).await, "the metrics", &mut warnings);
    let functions = or_warn(sides.functions().await, "the profiles", &mut warnings);
    let errors = Errors::read(workload, &((release.time - DAY).max(0)..=end), "", release.time).await;
    let mut errors = or_warn(errors, "the errors", &mut warnings);
    warnings.append(&mut errors.warnings);
    let new_errors = errors.groups.iter().filter(|(signature, group)| {
        errors.searched_from(signature) < Some(release.time)
            && group.first >= release.time
            && sides.of(&group.first_pod, group.first) != Some(0)
    });
    let mut new_errors = Vec::from_iter(new_errors.map(|(signature, group)| group.json(signature)));
    if new_errors.len() > ERRORS_MAX {
        warnings.push(format!("only {ERRORS_MAX} of {} new kinds of errors are listed", new_errors.len()));
        new_errors.truncate(ERRORS_MAX);
    }
    let report = json!({
        "release": release.json(),
        "start": rfc3339(start),
        "end": rfc3339(end),
        "overlap": requests.cohorts.overlap().map(|(first, last)| [first, last].map(rfc3339)),
        "sampled": requests.is_sampled,
        "pods": {"old": sides.names(false), "new": sides.names(true)},
        "usage": {"old": old, "new": new},
        "endpoints": endpoints,
        "cause": cause,
        "new_errors": new_errors,
        "functions": functions,
    });
    Ok((report, warnings))
}

impl Sides<'_> {
    /// The index of a pod's side in a pair.
    fn of(&self, pod: &str, time: i64) -> Option<usize> {
        Some(usize::from((self.is_new)(self.pods.get(pod, time)?)))
    }

    fn names(&self, is_new: bool) -> BTreeSet<&String> {
        let own = self
            .pods
            .0
            .iter()
            .filter(|(_, namesakes)| namesakes.iter().any(|pod| (self.is_new)(pod) == is_new));
        own.map(|(name, _)| name).collect()
    }

    fn divide(&self, sample: Vec<Request>) -> Requests {
        let mut found = Requests::default();
        for Request { time, seconds, pod, endpoint, has_failed, weight } in sample {
            let Some(side) = self.of(&pod, time) else {
                found.without_pod += 1;
                continue;
            };
            found.is_sampled |= weight > 1.0;
            found.cohorts.add(side == 1, endpoint, time, seconds, has_failed, weight);
            for step in [1, 2] {
                found.rates.entry((time / MINUTE + step) * MINUTE).or_default()[side] += weight / 120.0;
            }
        }
        // Earlier steps lack the requests before the range.
        found.rates.retain(|step, _| step - 2 * MINUTE >= *self.range.start());
        found
    }

    /// Whole minutes.
    fn steps(&self) -> TimeRange {
        self.range.start() / MINUTE * MINUTE..=*self.range.end()
    }

    /// `query` has `{}` in place of its matchers.
    async fn by_pod(&self, query: &str) -> Result<Values> {
        let (pods, place) = (any_of(self.pods.0.keys().map(String::as_str)), self.workload.place_matchers());
        let query = query.replace("{}", &format!(r#"{{pod=~{pods}, container!~"|POD"{place}}}"#));
        let query = format!("sum by (pod) (max by (pod, container) ({query}))");
        let mut values = Values::default();
        for (labels, points) in self.workload.reader.series(&query, self.steps(), MINUTE).await? {
            let side_at = |time| self.of(labels.get("pod")?, time);
            for (side, series) in values.iter_mut().enumerate() {
                series
                    .push(points.iter().copied().filter(|(time, _)| side_at(*time) == Some(side)).collect());
            }
        }
        Ok(values)
    }

    async fn usage(&self, requests: &Requests) -> Result<[Value; 2]> {
        let cpu = self.by_pod("rate(container_cpu_usage_seconds_total{}[2m])").await?;
        let memory = self.by_pod("max_over_time(container_memory_working_set_bytes{}[1m])").await?;
        let restarts = self.by_pod("kube_pod_container_status_restarts_total{} or kube_pod_init_container_status_restarts_total{}").await?;
        Ok([0, 1].map(|side| {
            let mut cores = BTreeMap::<i64, f64>::new();
            cpu[side].iter().flatten().for_each(|(time, value)| *cores.entry(*time).or_default() += value);
            let paired =
                cores.iter().filter_map(|(time, cores)| Some((cores, requests.rates.get(time)?[side])));
            let (used, rate) = paired.fold((0.0, 0.0), |sums, (cores, rate)| (sums.0 + cores, sums.1 + rate));
            // An old pod's restarts before the window do not count.
            let restarted = restarts[side]
                .iter()
                .filter_map(|points| Some(points.last()?.1 - if side == 0 { points[0].1 } else { 0.0 }));
            // JSON has null for a division by zero.
            json!({
                "cpu_cores_per_pod": cores.values().sum::<f64>() / cpu[side].iter().flatten().count() as f64,
                "cpu_seconds_per_request": used / rate,
                "peak_memory_bytes": memory[side].iter().flatten().map(|(_, bytes)| *bytes).reduce(f64::max),
                "restarts": restarted.map(|count| count.max(0.0)).reduce(|a, b| a + b),
            })
        }))
    }

    /// Those whose share of the CPU time has grown most.
    async fn functions(&self) -> Result<Vec<Value>> {
        if self.pods.0.is_empty() {
            return Ok(Vec::new());
        }
        let statement = format!(
            "SELECT time, pod, value, stack, sources FROM profiles WHERE {}{} AND pod IN ({}) AND profile_type LIKE '%:cpu:nanoseconds:%'",
            between(&self.range),
            self.workload.and_place(),
            literals(self.pods.0.keys())
        );
        let (mut functions, mut totals) = (BTreeMap::<String, [f64; 2]>::new(), [0.0; 2]);
        for_each(self.workload.reader, &[statement], |row| {
            let (stack, side) = (row.texts("stack")?, self.of(row.text("pod")?, row.number("time")?));
            let Some((function, side)) = responsible(&stack, &row.texts("sources")?).zip(side) else {
                return Ok(0);
            };
            let (known, value) = (functions.len(), row.number("value")? as f64);
            functions.entry(function.to_owned()).or_default()[side] += value;
            totals[side] += value;
            Ok((functions.len() - known) * (ENTRY_BYTES + function.len()))
        })
        .await?;
        let shares = functions.into_iter().map(|(name, [old, new])| (name, old / totals[0], new / totals[1]));
        let mut grown = Vec::from_iter(shares.filter(|(_, old, new)| new - old >= GROWTH_MIN));
        grown.sort_by(|a, b| (b.2 - b.1).total_cmp(&(a.2 - a.1)));
        let grown = grown.into_iter().take(FUNCTIONS_MAX);
        Ok(grown.map(|(name, old, new)| json!({"name": name, "old": old, "new": new})).collect())
    }
}
