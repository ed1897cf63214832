//! Records write requests and their outcomes, and compares them with the stored data.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use anyhow::Result;

use crate::metrics::wire;

/// The name of the written metric.
pub const METRIC: &str = "checker_sequence";
/// The size of each series' value range.
const PER_SERIES: u64 = 1_000_000_000;
/// Maximum number of writers. More would produce values that an `f64` cannot hold exactly.
pub const WRITERS_MAX: usize = 80;
/// Maximum series per writer. More would overlap the next writer's values.
pub const SERIES_MAX: usize = 100;

/// The shape of the written data. A writer's request `n` (starting at 1) has one sample per series. The timestamp is
/// derived from `n`, and the value encodes the writer, the series and `n`.
#[derive(Clone, Debug)]
pub struct Shape {
    /// Distinguishes this run's series from those of other runs.
    pub run: String,
    /// Number of writers.
    pub writers: usize,
    /// Series per writer.
    pub series: usize,
    /// Milliseconds between samples of a series.
    pub interval_ms: i64,
    /// The time of sequence 0, in Unix milliseconds.
    pub start_ms: i64,
    /// Whether every second writer writes log lines, with one stream per series and one line containing the value per
    /// sample.
    pub with_lines: bool,
    /// Whether every fourth writer writes spans, one per sample.
    pub with_spans: bool,
    /// The writer that writes profiles, one stack per sample. Only [`super::verify::by_query`] reads them.
    pub profile_writer: Option<usize>,
    /// If set, each pair of writers has its own tenant, and [`HEAVY_WRITER`] pads its lines to this many bytes.
    pub heavy_line_bytes: Option<u16>,
}

/// The first writer that writes log lines.
pub const HEAVY_WRITER: usize = 1;

impl Shape {
    /// Returns the tenant of a writer's requests.
    pub fn tenant(&self, writer: usize) -> Option<String> {
        self.heavy_line_bytes.map(|_| format!("checker-{}-{}", self.run, writer / 2))
    }

    /// Returns the time between a writer's requests. If there is a heavy writer, the others send a tenth as often.
    pub fn interval(&self, writer: usize) -> Duration {
        let is_quiet = self.heavy_line_bytes.is_some() && writer != HEAVY_WRITER;
        Duration::from_millis(self.interval_ms as u64) * if is_quiet { 10 } else { 1 }
    }

    /// Whether a writer writes log lines.
    pub fn writes_lines(&self, writer: usize) -> bool {
        self.with_lines && writer % 2 == 1
    }

    /// Whether a writer writes spans.
    pub fn writes_spans(&self, writer: usize) -> bool {
        self.with_spans && writer % 4 == 2
    }

    /// Returns the body of a log request, in Loki's JSON push format.
    pub fn lines(&self, writer: usize, sequence: u64) -> Vec<u8> {
        let time = format!("{}000000", self.time(sequence));
        let stream = |series: usize| {
            let labels = serde_json::json!({
                "checker": METRIC, "run": self.run, "series": series.to_string(), "writer": writer.to_string(),
            });
            let width = self.heavy_line_bytes.filter(|_| writer == HEAVY_WRITER).map_or(0, usize::from);
            let line = format!("{:x>width$}", format!("value={}", Self::value(writer, series, sequence)));
            serde_json::json!({"stream": labels, "values": [[time, line]]})
        };
        let streams: Vec<_> = (0..self.series).map(stream).collect();
        serde_json::json!({ "streams": streams }).to_string().into_bytes()
    }

    /// Returns the timestamp of a request's samples, in Unix milliseconds.
    pub fn time(&self, sequence: u64) -> i64 {
        self.start_ms + sequence as i64 * self.interval_ms
    }

    /// A sample's value.
    pub fn value(writer: usize, series: usize, sequence: u64) -> f64 {
        ((writer * SERIES_MAX + series) as u64 * PER_SERIES + sequence) as f64
    }

    /// Returns the request that wrote `value`, or `None` if the value does not belong to this series.
    pub fn sequence(writer: usize, series: usize, value: f64) -> Option<u64> {
        let sequence = value - Self::value(writer, series, 0);
        (sequence.fract() == 0.0 && sequence >= 1.0 && sequence < PER_SERIES as f64)
            .then_some(sequence as u64)
    }

    /// Returns the request that wrote a sample, or `None` if the time and value match no request.
    pub fn request(&self, writer: usize, series: usize, time: i64, value: f64) -> Option<u64> {
        Self::sequence(writer, series, value).filter(|n| self.time(*n) == time)
    }

    /// Returns the body of a sample request: snappy-compressed remote write 1.0.
    pub fn body(&self, writer: usize, sequence: u64) -> Result<Vec<u8>> {
        let (mut raw, mut scratch) = (Vec::new(), Vec::new());
        for series in 0..self.series {
            let labels = [("__name__", METRIC.to_owned()), ("run", self.run.clone())];
            let own = [("series", series.to_string()), ("writer", writer.to_string())];
            let pairs: Vec<_> = labels.into_iter().chain(own).map(|(n, v)| (n.to_owned(), v)).collect();
            let value = Self::value(writer, series, sequence);
            wire::series(&mut raw, &mut scratch, &wire::labels(&pairs), value, self.time(sequence));
        }
        Ok(snap::raw::Encoder::new().compress_vec(&raw)?)
    }
}

/// The known outcome of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The request is in flight or its outcome is unknown. Its samples may be stored.
    Unknown,
    /// Its samples must be stored.
    Acknowledged,
}

/// The outcome and acknowledgement time of each of a writer's requests, numbered from 1.
#[derive(Debug, Default)]
pub struct Ledger(Mutex<Vec<(Outcome, Duration)>>);

impl Ledger {
    fn outcomes(&self) -> std::sync::MutexGuard<'_, Vec<(Outcome, Duration)>> {
        self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Records a new request and returns its number. Call this before sending.
    pub fn begin(&self) -> u64 {
        let mut outcomes = self.outcomes();
        outcomes.push((Outcome::Unknown, Duration::ZERO));
        outcomes.len() as u64
    }

    /// Marks a request as acknowledged at `at`, relative to the start of the run.
    pub fn acknowledge(&self, sequence: u64, at: Duration) {
        if let Some(o) = self.outcomes().get_mut(sequence as usize - 1) {
            *o = (Outcome::Acknowledged, at);
        }
    }

    /// Makes the outcome of requests unknown that were acknowledged after `at`, as a restore of a backup from that time does.
    pub fn forget_after(&self, at: Duration) {
        for (outcome, _) in self.outcomes().iter_mut().filter(|(_, acknowledged)| *acknowledged > at) {
            *outcome = Outcome::Unknown;
        }
    }

    /// When a request was acknowledged.
    pub fn acknowledged_at(&self, sequence: u64) -> Duration {
        self.outcomes().get(sequence as usize - 1).map_or(Duration::ZERO, |o| o.1)
    }

    /// The latest request, 0 before the first.
    pub fn latest(&self) -> u64 {
        self.outcomes().len() as u64
    }

    /// The latest acknowledged request, 0 before the first.
    pub fn latest_acknowledged(&self) -> u64 {
        let outcomes = self.outcomes();
        outcomes.iter().rposition(|o| o.0 == Outcome::Acknowledged).map_or(0, |i| i as u64 + 1)
    }

    /// Returns the outcomes of the existing requests in `from..=to`.
    pub fn window(&self, from: u64, to: u64) -> Vec<(u64, Outcome)> {
        let outcomes = self.outcomes();
        (from.max(1)..=to).filter_map(|n| Some((n, outcomes.get(n as usize - 1)?.0))).collect()
    }
}

/// The `(time, value)` samples from a response or a block, by writer and series.
pub type Samples = BTreeMap<(usize, usize), Vec<(i64, f64)>>;

/// The result of a comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// Acknowledged samples that are stored.
    pub acknowledged: u64,
    /// Stored samples of requests with an unknown outcome.
    pub unknown_there: u64,
    /// Absent samples of requests with an unknown outcome.
    pub unknown_absent: u64,
    /// Acknowledged samples that are not stored.
    pub missing: u64,
    /// Duplicate samples. Each copy after the first counts once.
    pub doubled: u64,
    /// Samples that were never written.
    pub foreign: u64,
    /// Examples of missing, duplicate and foreign samples.
    pub examples: Vec<String>,
    /// The first and last request with a missing acknowledged sample, by writer.
    pub lost: BTreeMap<usize, (u64, u64)>,
}

const EXAMPLES_MAX: usize = 20;

impl Findings {
    /// Returns whether there are no missing, duplicate or foreign samples.
    pub fn is_clean(&self) -> bool {
        self.missing + self.doubled + self.foreign == 0
    }

    fn example(&mut self, text: impl FnOnce() -> String) {
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(text());
        }
    }

    fn lose(&mut self, writer: usize, first: u64, last: u64) {
        let lost = self.lost.entry(writer).or_insert((first, last));
        *lost = (lost.0.min(first), lost.1.max(last));
    }

    /// Merges in the findings of another comparison.
    pub fn add(&mut self, other: Self) {
        self.acknowledged += other.acknowledged;
        self.unknown_there += other.unknown_there;
        self.unknown_absent += other.unknown_absent;
        self.missing += other.missing;
        self.doubled += other.doubled;
        self.foreign += other.foreign;
        let room = EXAMPLES_MAX.saturating_sub(self.examples.len());
        self.examples.extend(other.examples.into_iter().take(room));
        for (writer, (first, last)) in other.lost {
            self.lose(writer, first, last);
        }
    }
}

/// Compares stored samples with one writer's requests in `window`, sample by sample.
pub fn compare(shape: &Shape, writer: usize, window: &[(u64, Outcome)], samples: &Samples) -> Findings {
    let mut found = Findings::default();
    let first = window.first().map_or(1, |w| w.0);
    for (&(of, series), rows) in samples.range((writer, 0)..=(writer, usize::MAX)) {
        if series >= shape.series {
            found.foreign += rows.len() as u64;
            found.example(|| format!("writer {of} has no series {series}"));
        }
    }
    for series in 0..shape.series {
        let mut times = vec![0u64; window.len()];
        for &(time, value) in samples.get(&(writer, series)).map_or(&[][..], Vec::as_slice) {
            let at = shape.request(writer, series, time, value).and_then(|n| n.checked_sub(first));
            match at.and_then(|i| times.get_mut(i as usize)) {
                Some(times) => *times += 1,
                None => {
                    found.foreign += 1;
                    found.example(|| {
                        format!("unexpected: writer {writer}, series {series}: {value} at {time}")
                    });
                }
            }
        }
        for (&(n, outcome), &times) in window.iter().zip(&times) {
            match (outcome, times) {
                (Outcome::Acknowledged, 0) => {
                    found.missing += 1;
                    found.lose(writer, n, n);
                    let time = shape.time(n);
                    found.example(|| {
                        format!("missing: writer {writer}, series {series}, request {n} at {time}")
                    });
                }
                (Outcome::Acknowledged, _) => found.acknowledged += 1,
                (Outcome::Unknown, 0) => found.unknown_absent += 1,
                (Outcome::Unknown, _) => found.unknown_there += 1,
            }
            if times > 1 {
                found.doubled += times - 1;
                found.example(|| {
                    format!(
                        "duplicated: writer {writer}, series {series}, request {n} is stored {times} times"
                    )
                });
            }
        }
    }
    found
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub fn shape() -> Shape {
        Shape {
            run: "r".to_owned(),
            writers: 2,
            series: 3,
            interval_ms: 100,
            start_ms: 1_700_000_000_000,
            with_lines: false,
            with_spans: false,
            profile_writer: None,
            heavy_line_bytes: None,
        }
    }

    /// Requests 1 to 5 of which 3 is unknown, and all samples of the others.
    fn stored() -> (Ledger, Samples) {
        let ledger = Ledger::default();
        let mut samples = Samples::new();
        for n in (0..5).map(|_| ledger.begin()) {
            if n != 3 {
                ledger.acknowledge(n, Duration::from_secs(n));
                for s in 0..3 {
                    samples.entry((1, s)).or_default().push((shape().time(n), Shape::value(1, s, n)));
                }
            }
        }
        (ledger, samples)
    }

    fn compared(change: impl FnOnce(&mut Samples)) -> Findings {
        let (ledger, mut samples) = stored();
        change(&mut samples);
        compare(&shape(), 1, &ledger.window(1, 5), &samples)
    }

    #[test]
    fn what_is_there_exactly_once_is_clean_and_unknown_requests_may_be_there() {
        let found = compared(|_| ());
        let expected = Findings { acknowledged: 12, unknown_absent: 3, ..Findings::default() };
        assert_eq!(found, expected);
        assert!(found.is_clean());
        let found = compared(|s| s.get_mut(&(1, 2)).unwrap().push((shape().time(3), Shape::value(1, 2, 3))));
        let expected =
            Findings { acknowledged: 12, unknown_there: 1, unknown_absent: 2, ..Findings::default() };
        assert_eq!(found, expected);
    }

    #[test]
    fn one_sample_that_is_missing_doubled_or_foreign_is_found() {
        let found = compared(|s| s.get_mut(&(1, 0)).unwrap().retain(|(time, _)| *time != shape().time(2)));
        assert_eq!((found.missing, found.doubled, found.foreign), (1, 0, 0));
        assert!(found.examples[0].contains("writer 1, series 0, request 2"), "{:?}", found.examples);
        assert_eq!(found.lost, BTreeMap::from([(1, (2, 2))]));

        let found = compared(|s| drop(s.remove(&(1, 1))));
        assert_eq!((found.missing, found.is_clean()), (4, false));
        assert_eq!(found.lost, BTreeMap::from([(1, (1, 5))]));

        let twice = (shape().time(4), Shape::value(1, 2, 4));
        let found = compared(|s| s.get_mut(&(1, 2)).unwrap().push(twice));
        assert_eq!((found.missing, found.doubled, found.foreign), (0, 1, 0));
        let unknown = (shape().time(3), Shape::value(1, 2, 3));
        let found = compared(|s| s.get_mut(&(1, 2)).unwrap().extend([unknown; 3]));
        assert_eq!((found.unknown_there, found.doubled), (1, 2));

        for foreign in [
            (shape().time(6), Shape::value(1, 2, 6)),
            (shape().time(2), Shape::value(1, 1, 2)),
            (shape().time(2), Shape::value(1, 2, 1)),
            (shape().time(2) + 1, Shape::value(1, 2, 2)),
            (shape().time(2), f64::NAN),
        ] {
            let found = compared(|s| s.get_mut(&(1, 2)).unwrap().push(foreign));
            assert_eq!((found.missing, found.doubled, found.foreign), (0, 0, 1), "{foreign:?}");
        }
        let found = compared(|s| drop(s.insert((1, 3), vec![(0, 0.0)])));
        assert_eq!(found.foreign, 1);
    }

    #[test]
    fn values_name_writer_series_and_request() {
        let last = Shape::value(WRITERS_MAX - 1, SERIES_MAX - 1, PER_SERIES - 1);
        assert_eq!(Shape::sequence(WRITERS_MAX - 1, SERIES_MAX - 1, last), Some(PER_SERIES - 1));
        assert!(last < 2f64.powi(53));
        assert_eq!(Shape::sequence(1, 2, Shape::value(1, 2, 7)), Some(7));
        assert_eq!(Shape::sequence(1, 3, Shape::value(1, 2, 7)), None);
        assert_eq!(Shape::sequence(1, 2, Shape::value(1, 2, 0)), None);
    }

    #[test]
    fn a_restore_owes_the_requests_before_its_backup() {
        let (ledger, _) = stored();
        ledger.forget_after(Duration::from_secs(4));
        assert_eq!(ledger.window(4, 5), [(4, Outcome::Acknowledged), (5, Outcome::Unknown)]);
    }

    #[test]
    fn a_ledger_knows_its_latest() {
        let ledger = Ledger::default();
        assert_eq!((ledger.latest(), ledger.latest_acknowledged()), (0, 0));
        let (one, two) = (ledger.begin(), ledger.begin());
        ledger.acknowledge(one, Duration::from_secs(7));
        assert_eq!(ledger.acknowledged_at(one), Duration::from_secs(7));
        assert_eq!((ledger.latest(), ledger.latest_acknowledged(), two), (2, 1, 2));
        assert_eq!(ledger.window(0, 9), [(1, Outcome::Acknowledged), (2, Outcome::Unknown)]);
    }
}
