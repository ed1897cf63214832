//! Sums up what a request holds of each target.

use foldhash::HashMap;

use super::{keys::SeriesKey, progress::Progress, sites::Example};
use crate::rows::Rows;

/// A sample further ahead counts as taken now, or no successor of its replica would be stored until then.
const AHEAD_MS_MAX: i64 = 10 * 60_000;

/// The series of one origin that have the same `job` and `instance`.
pub(super) struct Target {
    /// The index of the origin.
    pub origin: usize,
    pub hash: u64,
    /// `None` without samples.
    pub progress: Option<Progress>,
    pub oldest_ms: i64,
    /// The origin of its `up`, if that is another one. Then the exporter has set the cluster label.
    pub scraper: Option<usize>,
    /// One of its series, if any was parsed.
    pub example: Option<Example>,
    /// Those that its lease had when the rows were grouped. `None` if it learns none.
    pub site_labels: Option<Vec<u32>>,
    has_up: bool,
    /// The shortest and the longest time between two samples of its witness.
    gaps_ms: Option<(i64, i64)>,
}

impl Target {
    /// Whether a scrape is missing between two samples of this request.
    pub fn has_hole(&self, interval_ms: Option<i64>) -> bool {
        self.gaps_ms.is_some_and(|(shortest_ms, longest_ms)| {
            longest_ms > shortest_ms.min(interval_ms.unwrap_or(i64::MAX)).saturating_mul(3) / 2
        })
    }
}

/// The row and the time of each float and histogram.
pub(crate) fn sample_times(rows: &Rows) -> impl Iterator<Item = (u32, i64)> {
    rows.samples.iter().map(|s| (s.row, s.t)).chain(rows.histograms.iter().map(|h| (h.row, h.t)))
}

/// Returns the targets, and for each row the index of its target. `keys` has each row's origin and key.
pub(super) fn group(
    rows: &Rows,
    keys: &[Option<(u32, SeriesKey)>],
    now_ms: i64,
) -> (Vec<Target>, Vec<Option<u32>>) {
    let (mut targets, mut positions) = (Vec::new(), HashMap::default());
    let of_row = Vec::from_iter(keys.iter().map(|key| {
        let (origin, key) = (*key)?;
        let at = *positions.entry((origin, key.target())).or_insert_with(|| {
            targets.push(Target {
                origin: origin as usize,
                hash: key.target(),
                progress: None,
                oldest_ms: i64::MAX,
                scraper: None,
                example: None,
                site_labels: None,
                has_up: false,
                gaps_ms: None,
            });
            targets.len() - 1
        });
        targets[at].has_up |= key.is_up();
        Some(at as u32)
    }));
    for (row, time_ms) in sample_times(rows) {
        let Some((at, (_, key))) = of_row[row as usize].zip(keys[row as usize]) else { continue };
        let time_ms = if time_ms.saturating_sub(now_ms) > AHEAD_MS_MAX { now_ms } else { time_ms };
        let target = &mut targets[at as usize];
        target.oldest_ms = target.oldest_ms.min(time_ms);
        let sample = Progress::new(key.series(), time_ms, now_ms);
        let progress = target.progress.get_or_insert(sample);
        if let Some(gap_ms) = progress.gap_ms(&sample) {
            let (shortest_ms, longest_ms) = target.gaps_ms.unwrap_or((gap_ms, gap_ms));
            target.gaps_ms = Some((shortest_ms.min(gap_ms), longest_ms.max(gap_ms)));
        }
        progress.merge(&sample);
    }
    let with_up: HashMap<u64, usize> =
        targets.iter().filter(|target| target.has_up).map(|target| (target.hash, target.origin)).collect();
    for target in &mut targets {
        target.scraper = with_up.get(&target.hash).copied().filter(|_| !target.has_up);
    }
    (targets, of_row)
}
