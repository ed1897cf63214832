//! One kind of profile of one process: how it is requested, and how its responses become profiles.

use std::{cell::Cell, sync::Arc, time::Duration};

use sextant_model::Labels;
use sextant_profiles::{
    Error, Limits, Profile,
    delta::{Totals, is_cumulative},
    pprof,
};

use crate::scrape::{Fetcher, JobConfig, ScrapeProtocol, Target};

/// The size of a profile, as sent and decompressed, unless the job sets `body_size_limit`.
const BODY_BYTES_MAX: u64 = 32 << 20;
const DECODED_BYTES_MAX: usize = 256 << 20;
/// After a longer gap, a delta would look like a spike. The slack covers a busy node.
const GAP_INTERVALS_MAX: u32 = 3;
const GAP_SLACK: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Kind {
    /// In Grafana's annotations.
    pub name: &'static str,
    /// In the annotations `pyroscope.io/*`.
    pub old_name: &'static str,
    /// Below `/debug/pprof`.
    pub file: &'static str,
}

pub(super) const KINDS: [Kind; 5] = [
    Kind { name: "cpu", old_name: "cpu", file: "profile" },
    Kind { name: "memory", old_name: "mem", file: "heap" },
    Kind { name: "goroutine", old_name: "goroutines", file: "goroutine" },
    Kind { name: "block", old_name: "block", file: "block" },
    Kind { name: "mutex", old_name: "mutex", file: "mutex" },
];

/// A job's settings, for responses that are not metrics.
pub(super) fn for_profiles(job: JobConfig) -> JobConfig {
    JobConfig {
        // With a fallback, the fetcher takes any content type.
        fallback_scrape_protocol: Some(ScrapeProtocol::DEFAULT[0]),
        body_size_limit: if job.body_size_limit == 0 { BODY_BYTES_MAX } else { job.body_size_limit },
        enable_compression: false,
        ..job
    }
}

#[derive(Clone)]
pub(super) struct Endpoint {
    pub kind: Kind,
    pub target: Arc<Target>,
    pub fetcher: Fetcher,
    /// Changes with the settings that are not in the target.
    pub generation: u64,
}

impl Endpoint {
    /// Asks for the CPU profile of nearly a whole interval.
    pub fn new(kind: Kind, mut target: Target, fetcher: Fetcher, generation: u64) -> Self {
        if kind.name == "cpu" && seconds(&target).is_none() {
            let seconds = target.interval.as_secs().saturating_sub(1).max(1);
            target.url.query_pairs_mut().append_pair("seconds", &seconds.to_string());
        }
        target.timeout =
            target.timeout.saturating_add(Duration::from_secs(seconds(&target).unwrap_or(0).into()));
        Self { kind, target: Arc::new(target), fetcher, generation }
    }

    pub fn series(&self) -> Series {
        let target = &self.target;
        Series {
            kind: self.kind,
            labels: target.labels.clone(),
            bytes_max: target.job.body_size_limit as usize,
            // Go subtracts by itself if asked for `seconds`, and so does godeltaprof.
            is_delta: seconds(target).is_some() || target.url.path().contains("/delta_"),
            gap_max: target.interval.saturating_mul(GAP_INTERVALS_MAX).saturating_add(GAP_SLACK),
            previous: None,
        }
    }
}

fn seconds(target: &Target) -> Option<u16> {
    target.url.query_pairs().find(|(name, _)| name == "seconds")?.1.parse().ok()
}

/// The responses of an endpoint. It is kept only in memory: after a restart, it is unknown what was sent.
pub(super) struct Series {
    kind: Kind,
    labels: Labels,
    bytes_max: usize,
    is_delta: bool,
    gap_max: Duration,
    /// The time and the totals of the last response.
    previous: Option<(i64, Totals)>,
}

impl Series {
    /// Cumulative types become what was added since the last response, or 0 if that is unknown.
    pub fn next(&mut self, body: &[u8], time_ns: i64) -> Result<Profile, Error> {
        let used = Cell::new(0);
        let reserve = |bytes: usize| used.replace(used.get() + bytes) + bytes <= DECODED_BYTES_MAX;
        let mut profile = pprof::decode(body, &Limits::reserving(self.bytes_max, &reserve))?;
        (profile.labels, profile.time_ns) = (self.labels.clone(), time_ns);
        if profile.name == "block" && self.kind.name == "mutex" {
            profile.name = "mutex".to_owned();
        }
        let cumulative: Vec<_> = profile.sample_types.iter().map(|t| is_cumulative(&t.name)).collect();
        if !self.is_delta && cumulative.contains(&true) {
            let totals = Totals::of(&profile);
            let is_recent =
                |at: i64| u128::try_from(time_ns - at).is_ok_and(|gap| gap <= self.gap_max.as_nanos());
            let previous =
                self.previous.take().filter(|(at, before)| is_recent(*at) && totals.continues(before));
            let (since_ns, before) = previous.unwrap_or_else(|| (time_ns, totals.clone()));
            before.subtract_from(&mut profile, &cumulative);
            profile.duration_ns = time_ns - since_ns;
            self.previous = Some((time_ns, totals));
        }
        prune(&mut profile);
        Ok(profile)
    }
}

/// Removes samples without a value, which are most of a delta, and the frames that only they have.
fn prune(profile: &mut Profile) {
    profile.samples.retain(|sample| sample.values.iter().any(|value| *value != 0));
    let (mut all, kept) = (std::mem::take(&mut profile.frames), &mut profile.frames);
    let mut indexes = vec![None; all.len()];
    for frame in profile.samples.iter_mut().flat_map(|sample| &mut sample.stack) {
        *frame = *indexes[*frame as usize].get_or_insert_with(|| {
            kept.push(std::mem::take(&mut all[*frame as usize]));
            kept.len() as u32 - 1
        });
    }
}

#[cfg(test)]
mod tests {
    use sextant_profiles::{Frame, Sample, ValueType};

    use super::*;

    /// Functions with their allocated and live bytes.
    type Heap<'a> = &'a [(&'a str, i64, i64)];

    fn heap(rows: Heap<'_>) -> Vec<u8> {
        let sample = |(index, row): (u32, &(&str, i64, i64))| Sample {
            stack: vec![index],
            values: vec![row.1, row.2],
            ..Sample::default()
        };
        pprof::encode(&Profile {
            sample_types: vec![
                ValueType::new("alloc_space", "bytes"),
                ValueType::new("inuse_space", "bytes"),
            ],
            frames: rows.iter().map(|row| Frame { function: row.0.into(), ..Frame::default() }).collect(),
            samples: (0..).zip(rows).map(sample).collect(),
            ..Profile::default()
        })
    }

    #[test]
    fn cumulative_types_become_deltas_without_spikes() {
        let gap_max = Duration::from_nanos(50);
        let mut series = Series {
            kind: KINDS[1],
            labels: Labels::empty(),
            bytes_max: 1 << 20,
            is_delta: false,
            gap_max,
            previous: None,
        };
        let steps: [(&str, i64, Heap<'_>, Heap<'_>); 7] = [
            ("first scrape", 10, &[("a", 100, 7), ("b", 50, 0)], &[("a", 0, 7)]),
            ("growth", 20, &[("c", 5, 0), ("b", 50, 0), ("a", 130, 3)], &[("c", 5, 0), ("a", 30, 3)]),
            ("a stack twice", 30, &[("a", 100, 0), ("a", 40, 0), ("b", 50, 0), ("c", 5, 0)], &[("a", 10, 0)]),
            ("restart with a larger total", 40, &[("a", 9000, 1), ("b", 1, 0)], &[("a", 0, 1)]),
            ("after the restart", 50, &[("a", 9002, 0), ("b", 1, 0)], &[("a", 2, 0)]),
            ("long gap", 500, &[("a", 99000, 0), ("b", 1, 0)], &[]),
            ("after the gap", 510, &[("a", 99004, 0), ("b", 1, 0)], &[("a", 4, 0)]),
        ];
        for (step, time_ns, response, expected) in steps {
            assert!(series.next(b"<html>", time_ns).is_err());
            let profile = series.next(&heap(response), time_ns).unwrap();
            let row = |s: &Sample| (&*profile.frames[s.stack[0] as usize].function, s.values[0], s.values[1]);
            assert_eq!(profile.samples.iter().map(row).collect::<Vec<_>>(), expected, "{step}");
            assert_eq!(profile.frames.len(), expected.len(), "{step}");
        }
    }
}
