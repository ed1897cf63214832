//! The errors that each workload still logs, and which of them are new.

use std::{
    collections::{BTreeSet, HashMap},
    sync::LazyLock,
};

use regex::Regex;
use sextant_kubernetes::hosts;

use super::{Cluster, EXTERNAL, Groups, Row, Trouble, rows};
use crate::{
    Evidence, LogPattern, Object, SECOND, Snapshot, curve::FRESH, log_line::quote_line, words::has_any,
};

/// A pattern that has been logged at one rate for this long is part of normal operation.
const CHRONIC: i64 = 600 * SECOND;
/// A pattern is new only after this long without it.
const QUIET: i64 = 45 * SECOND;
/// A start or a shutdown logs its errors within this time.
const BURST: i64 = 25 * SECOND;
/// The kubelet's longest backoff, and a margin.
const RESTART: i64 = 360 * SECOND;
/// Without measured requests, fewer lines a second than this are not new if they began this soon after the workload.
const TRICKLE: f64 = 0.1;
const SETUP: i64 = 180 * SECOND;

static LEVEL: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(
        r"(?-u)\b(?:(trace|debug|info|note|notice|warn|warning)|error|fatal|panic|severe|crit|critical)\b",
    )
    .expect("a valid pattern")
});

pub type Logs<'a> = Groups<Object, Line<'a>>;

/// A pattern that persists, or that a failing pod logged.
pub struct Line<'a> {
    pub latest: Row<'a, LogPattern>,
    pub since: i64,
    /// The lines since then.
    pub count: f64,
    pub is_error: bool,
    /// Whether it is an error that is new or much more frequent.
    pub is_new: bool,
    /// Whether it never occurred before `since`.
    pub is_first: bool,
    /// Whether it has been logged at this rate for many minutes.
    pub is_chronic: bool,
    pub trouble: Option<Trouble>,
    /// The other workloads and external hosts that it names.
    pub peers: BTreeSet<Object>,
    pub pods: Vec<String>,
}

impl<'a> Logs<'a> {
    /// `observed_from` is the start of other telemetry: before it, the absence of lines proves nothing.
    pub fn new(snapshot: &'a Snapshot, cluster: &Cluster<'_>, observed_from: Option<i64>) -> Self {
        let (at, mut this) = (snapshot.at, Self::default());
        let patterns = rows(&snapshot.log_patterns).filter(|row| row.pattern != "<_>").filter_map(|row| {
            let named = || cluster.named(&row.pod.namespace, &row.workload).cloned();
            Some((
                (cluster.owner_of(&row.pod.namespace, &row.pod.name).or_else(named)?, &row.value.pattern),
                row,
            ))
        });
        // Without metrics of requests, a pause in the errors may be just a pause in the traffic.
        let current = at - if observed_from.is_some() { 60 } else { 150 } * SECOND;
        // One trouble has many wordings, as for each peer or path.
        let mut troubles_since = HashMap::new();
        for row in rows(&snapshot.log_patterns) {
            if let Some(&(time, _)) = row.counts.iter().find(|(time, _)| *time >= at - FRESH)
                && let Some(trouble) = Trouble::of_message(&row.sample.to_ascii_lowercase())
            {
                let since = troubles_since.entry((&row.value.pod, trouble)).or_insert(time);
                *since = time.min(*since);
            }
        }
        for ((id, _), rows) in patterns.collect::<Groups<_, _>>().0 {
            let end = |row: &Row<'_, LogPattern>| row.counts.last().map_or(0, |(time, _)| *time);
            let (Some(workload), Some(latest)) =
                (cluster.workloads.get(&id), rows.iter().copied().max_by_key(end))
            else {
                continue;
            };
            let mut counts: Vec<_> = rows.iter().flat_map(|row| row.counts.iter().copied()).collect();
            counts.sort_by_key(|(time, _)| *time);
            let Some(&(first, _)) = counts.first() else { continue };
            let start = workload
                .resource
                .created()
                .max(observed_from.unwrap_or(0))
                .max(snapshot.logs_start)
                .min(first);
            // Some errors accompany all traffic, which may begin a while after the workload.
            let is_background = |since: &i64| {
                observed_from.is_none()
                    && *since < workload.resource.created() + SETUP
                    && counts.iter().map(|(_, count)| count).sum::<f64>()
                        < TRICKLE * ((at - since) / SECOND) as f64
            };
            let onset = onset(&counts, start, at, &snapshot.log_gaps).filter(|since| !is_background(since));
            let since = onset.unwrap_or(first);
            let count = counts.iter().filter(|(time, _)| *time >= since).map(|(_, count)| count).sum();
            let repeats = |row: &Row<'_, LogPattern>| {
                end(row) >= current
                    && row
                        .counts
                        .iter()
                        .any(|(time, _)| (since.max(end(row) - 2 * FRESH)..=end(row) - BURST).contains(time))
            };
            let persists = count >= 4.0 && rows.iter().any(repeats);
            let has_failed = || match workload.pods.iter().find(|pod| pod.name() == latest.pod.name) {
                Some(pod) => pod.is_failing(at),
                None => workload.is_batch(),
            };
            if end(&latest) < at - RESTART {
                continue;
            }
            let lower = latest.sample.to_ascii_lowercase();
            let trouble = Trouble::of_message(&lower);
            let recurs = trouble
                .and_then(|trouble| troubles_since.get(&(&latest.value.pod, trouble)))
                .is_some_and(|since| end(&latest) - since >= BURST);
            // A timeout is logged long after its attempt began, so a short run of them is no blip.
            let times_out = trouble == Some(Trouble::Unreachable) && count >= 10.0 && end(&latest) >= current;
            if !(persists || times_out || (recurs && count >= 4.0) || has_failed()) {
                continue;
            }
            let is_error = trouble.is_some() || is_error(&lower);
            let line = Line {
                latest,
                since,
                count,
                is_error,
                is_new: is_error && persists && onset.is_some(),
                is_first: since == first,
                is_chronic: onset.is_none() && since < at - CHRONIC,
                trouble,
                peers: peers(cluster, &id, &latest.sample),
                pods: rows.iter().filter(|row| end(row) >= since).map(|row| row.pod.name.clone()).collect(),
            };
            if !lower.trim_start().starts_with("at ") {
                this.add(id, line);
            }
        }
        for lines in this.0.values_mut() {
            lines.sort_by_key(|l| {
                std::cmp::Reverse((
                    l.is_new,
                    l.trouble.is_some(),
                    l.is_first,
                    l.is_error,
                    l.count as u64,
                    l.latest.sample.len(),
                ))
            });
        }
        this
    }

    /// The errors of a workload that are no part of its normal operation, the most telling first.
    pub fn errors<'s>(&'s self, workload: &Object) -> impl Iterator<Item = &'s Line<'a>> + use<'a, 's> {
        self.of(workload).iter().filter(|line| line.is_error && !line.is_chronic)
    }

    /// The most telling error of a workload.
    pub fn best(&self, workload: &Object) -> Option<Evidence> {
        self.errors(workload).next().map(Line::evidence)
    }
}

impl Line<'_> {
    pub fn evidence(&self) -> Evidence {
        self.latest.evidence()
    }
}

impl Row<'_, LogPattern> {
    pub fn evidence(&self) -> Evidence {
        self.query.shows(format!("Pod {} logs: {}", self.pod.name, quote_line(&self.sample)))
    }
}

fn is_error(lower: &str) -> bool {
    // In a structured line, a field named "error" may precede the level.
    let level = ["\"level\":", "level="].into_iter().find_map(|key| LEVEL.captures(lower.split_once(key)?.1));
    match level.or_else(|| LEVEL.captures(lower)) {
        Some(level) => level.get(1).is_none(),
        None => has_any(lower, "error:|errors.|exception|failed |failed:|emerg|timed out|exhausted|\" 50"),
    }
}

fn peers(cluster: &Cluster<'_>, own: &Object, line: &str) -> BTreeSet<Object> {
    let named = hosts(line).flat_map(|host| match cluster.service_at(&own.namespace, &host.name) {
        Some(service) => cluster.servers(&service.id()),
        None if host.name.contains('.') && line.contains(&format!("https://{}", host.name)) => {
            vec![Object::new(EXTERNAL, "", &host.name)]
        }
        None => Vec::new(),
    });
    let mut peers: BTreeSet<_> = named.filter(|peer| peer != own).collect();
    if peers.is_empty() {
        peers.extend(
            cluster.database_of(&own.namespace, &line.to_ascii_lowercase()).filter(|peer| peer != own),
        );
    }
    peers
}

/// The time from which the rate is at least three times the earlier one. It maximizes the likelihood ratio of two Poisson rates to one.
fn onset(counts: &[(i64, f64)], start: i64, at: i64, gaps: &[(i64, i64)]) -> Option<i64> {
    const LOG_RATIO_MIN: f64 = 4.0;
    let observed = |from: i64, to: i64| {
        to - from - gaps.iter().map(|gap| (gap.1.min(to) - gap.0.max(from)).max(0)).sum::<i64>()
    };
    let total: f64 = counts.iter().map(|(_, count)| count).sum();
    let fit = |count: f64, length: f64| if count > 0.0 { count * (count / length).ln() } else { 0.0 };
    let (mut before, mut best) = (0.0, (LOG_RATIO_MIN, None));
    for &(time, count) in counts {
        // An interval's lines precede its time.
        let (earlier, later, after) = (
            (observed(start, time) - BURST / 2) as f64,
            (observed(time, at) + BURST / 2) as f64,
            total - before,
        );
        if time - start >= QUIET && at - time >= BURST && after / later >= 3.0 * before / earlier {
            let ratio = fit(before, earlier) + fit(after, later) - fit(total, earlier + later);
            if ratio > best.0 {
                best = (ratio, Some(time));
            }
        }
        before += count;
    }
    // A rate may well drift during a gap.
    best.1.filter(|time| observed(time - QUIET, *time) == QUIET)
}
