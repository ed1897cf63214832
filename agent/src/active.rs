//! Tracks the active series of one source (a target or this host), to emit staleness markers when they disappear.
//!
//! Each round calls `begin`, then `touch` for every series, then `finish` or `abort`. A series is stale if it was
//! touched in the last finished round but not in this one.

use hashbrown::HashMap;
use sextant_model::{Histogram, HistogramSample, Labels, NO_START, Sample, SeriesId, stale_nan};
use sextant_proto::SeriesWrite;

/// The current series of one source.
#[derive(Debug, Default)]
pub struct ActiveSeries {
    round: u64,
    by_id: HashMap<SeriesId, Active>,
}

#[derive(Debug)]
struct Active {
    labels: Labels,
    is_histogram: bool,
    first: u64,
    last: u64,
}

/// The result of touching a series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Touch {
    /// The series was not in the previous round.
    New,
    /// The series was in the previous round.
    Known,
    /// The series was already touched in this round.
    Repeated,
}

impl ActiveSeries {
    /// Begins a round.
    pub fn begin(&mut self) {
        self.round += 1;
    }

    pub fn count(&self) -> usize {
        self.by_id.len()
    }

    /// Records a series in this round.
    pub fn touch(&mut self, id: SeriesId, labels: &Labels, is_histogram: bool) -> Touch {
        let round = self.round;
        if let Some(active) = self.by_id.get_mut(&id) {
            // A histogram's native and classic series have different names, so the duplicate check can ignore the kind.
            let repeated = active.last == round;
            active.last = round;
            active.is_histogram = is_histogram;
            return if repeated { Touch::Repeated } else { Touch::Known };
        }
        self.by_id.insert(id, Active { labels: labels.clone(), is_histogram, first: round, last: round });
        Touch::New
    }

    /// Ends a successful round and appends a staleness marker for every series that disappeared.
    pub fn finish(&mut self, t: i64, out: &mut Vec<SeriesWrite>) {
        let round = self.round;
        self.by_id.retain(|_, a| {
            let stays = a.last == round;
            if !stays {
                out.push(marker(a, t));
            }
            stays
        });
    }

    /// Ends a failed round. Series from earlier rounds get staleness markers; those new in this round are discarded.
    pub fn abort(&mut self, t: i64, out: &mut Vec<SeriesWrite>) {
        let round = self.round;
        out.extend(self.by_id.drain().filter(|(_, a)| a.first != round).map(|(_, a)| marker(&a, t)));
    }

    /// Appends a staleness marker for every series, after their source is removed.
    pub fn end(&mut self, t: i64, out: &mut Vec<SeriesWrite>) {
        out.extend(self.by_id.drain().map(|(_, a)| marker(&a, t)));
    }
}

fn marker(a: &Active, t: i64) -> SeriesWrite {
    let mut write = SeriesWrite { labels: a.labels.clone(), ..SeriesWrite::default() };
    if a.is_histogram {
        let h = Histogram { sum: stale_nan(), ..Histogram::default() };
        write.histograms.push(HistogramSample { t, start: NO_START, h });
    } else {
        write.samples.push(Sample { t, v: stale_nan(), start: NO_START });
    }
    write
}

/// One float sample of a series.
pub fn float_write(labels: Labels, t: i64, v: f64) -> SeriesWrite {
    SeriesWrite { labels, samples: vec![Sample { t, v, start: NO_START }], ..SeriesWrite::default() }
}
