//! Tells an object that was deleted from one whose exporter is down or silent while other shards go on.
//!
//! An object without a series counts as deleted unless the exporter that last reported it is lost and nobody has taken its place.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use sextant_model::{Labels, Matcher, SeriesSet, is_stale_nan};

use super::{
    details::DetailsRequest,
    reads::{LOOKBACK, existing, exporter, label, one_of},
    round::Round,
    verdict::EXPECTED_FOR,
};

/// How long the successor of an exporter that was removed is awaited. With more, a node whose drain removed it could page.
const SUCCESSOR_WAIT: i64 = 90_000;

/// The series that show which objects of a kind exist.
pub(super) struct Objects {
    pub metric: &'static str,
    pub matchers: Vec<Matcher>,
    /// The labels that identify an object. The last is its name.
    pub identity: [&'static str; 2],
}

impl Objects {
    pub(super) fn key<'a>(&self, labels: &'a Labels) -> [&'a str; 2] {
        self.identity.map(|name| label(labels, name))
    }

    fn matchers_with(&self, matcher: Matcher) -> Vec<Matcher> {
        self.matchers.iter().cloned().chain([matcher]).collect()
    }

    /// For each object, the time and the series of its last sample that is no marker.
    fn last_reports<'a>(&self, set: &'a SeriesSet) -> BTreeMap<[&'a str; 2], (i64, &'a Labels)> {
        let mut reports = BTreeMap::new();
        for (i, labels) in set.labels.iter().enumerate() {
            let (times, values) = set.floats(i);
            let Some(at) = values.iter().rposition(|value| !is_stale_nan(*value)) else { continue };
            let report = reports.entry(self.key(labels)).or_insert((times[at], labels));
            if times[at] > report.0 {
                *report = (times[at], labels);
            }
        }
        reports
    }
}

impl Round<'_> {
    /// The last series of those `wanted` objects that are missing from the `recent` series only because their exporter is lost.
    pub(super) async fn unreported(
        &self,
        request: &DetailsRequest<'_>,
        objects: &Objects,
        recent: &SeriesSet,
        mut wanted: BTreeSet<[&str; 2]>,
    ) -> Result<Vec<Labels>> {
        let present = BTreeSet::from_iter(existing(recent).map(|(labels, ..)| objects.key(labels)));
        wanted.retain(|key| !present.contains(key));
        if present.is_empty() || wanted.is_empty() {
            return Ok(Vec::new());
        }
        let start = (request.silent_since - LOOKBACK).max(self.now - EXPECTED_FOR);
        let names = one_of(objects.identity[1], wanted.iter().map(|key| key[1]))?;
        let history = self.select(objects.metric, objects.matchers_with(names), start).await?;
        let mut missing = objects.last_reports(&history);
        missing.retain(|key, _| wanted.contains(key));
        if missing.is_empty() {
            return Ok(Vec::new());
        }
        let instances = one_of("instance", missing.values().map(|(_, labels)| label(labels, "instance")))?;
        let (exported, ups) = tokio::try_join!(
            self.select(objects.metric, objects.matchers_with(instances.clone()), start),
            self.select("up", vec![Matcher::equal("cluster", request.cluster), instances], start),
        )?;
        // When any of an exporter's objects was last reported, by itself or by another that has taken its place.
        let (reports, mut continued) = (objects.last_reports(recent), BTreeMap::new());
        for labels in &exported.labels {
            if let Some((time, _)) = reports.get(&objects.key(labels)) {
                let latest = continued.entry(exporter(labels)).or_insert(*time);
                *latest = (*latest).max(*time);
            }
        }
        let mut unreported = Vec::new();
        for (last, labels) in missing.into_values() {
            let is_continued = continued.get(&exporter(labels)).is_some_and(|time| *time > last);
            let up = ups.labels.iter().position(|up| exporter(up) == exporter(labels));
            if !is_continued && up.is_some_and(|up| self.is_lost(ups.floats(up), last)) {
                unreported.push(labels.clone());
            }
        }
        Ok(unreported)
    }

    /// Whether an exporter with these samples of `up` has not answered after a time, and is still expected to.
    fn is_lost(&self, (times, values): (&[i64], &[f64]), since: i64) -> bool {
        let has_answered = values[times.partition_point(|time| *time <= since)..].contains(&1.0);
        let is_removed = values.last().is_some_and(|up| is_stale_nan(*up));
        !has_answered && (!is_removed || self.now - since < SUCCESSOR_WAIT)
    }
}
