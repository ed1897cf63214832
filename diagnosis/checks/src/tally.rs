//! Counted requests over time, whether they come from a flow, from rates or from spans.

use crate::{
    Flow, Harm, Interval, Query, SECOND, Span,
    curve::Curve,
    shift::{Cell, Scale, Sum, Track},
    view::{Groups, Row},
};

/// Spans are counted in intervals of this length, and in buckets with these bounds.
const SPAN_STEP: i64 = 15 * SECOND;
const SPAN_BOUNDS: [f64; 9] = [0.025, 0.05, 0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4];

#[derive(Clone)]
pub struct Tally<'a> {
    /// Oldest first.
    pub intervals: Vec<Interval>,
    /// The intervals before this time are another's, and are only a baseline for outcomes and durations.
    own_from: i64,
    pub bounds: &'a [f64],
    pub rate_query: &'a Query,
    pub failures_query: &'a Query,
    pub latency_query: &'a Query,
    pub tail_query: &'a Query,
}

impl<'a> Tally<'a> {
    fn new(mut intervals: Vec<Interval>, bounds: &'a [f64], query: &'a Query) -> Self {
        intervals.retain(|one| {
            let mut counts = [&one.requests, &one.failures, &one.unknown]
                .into_iter()
                .chain(&one.seconds)
                .chain(&one.slower);
            (i64::MIN / 4..one.end).contains(&one.start)
                && counts.all(|count| count.is_finite() && *count >= 0.0)
        });
        intervals.sort_by_key(|interval| interval.start);
        Self {
            intervals,
            own_from: i64::MIN,
            bounds,
            rate_query: query,
            failures_query: query,
            latency_query: query,
            tail_query: query,
        }
    }

    pub fn of_flow(Row { value: flow, query }: Row<'a, Flow>, at: i64) -> Self {
        let or_rate = |own: &'a Query| if own.text.is_empty() { query } else { own };
        let intervals = flow.intervals.iter().filter(|interval| interval.end <= at).cloned().collect();
        Self {
            failures_query: or_rate(&flow.failures_query),
            latency_query: or_rate(&flow.latency_query),
            tail_query: or_rate(&flow.tail_query),
            ..Self::new(intervals, &flow.bounds, query)
        }
    }

    /// Each rate holds for the step that ends with it.
    pub fn of_rates(total: &Curve<'a>, failed: Option<&Curve<'a>>, time: Option<&Curve<'a>>) -> Self {
        let step = total.step();
        let length = step as f64 / SECOND as f64;
        let intervals = total.points.iter().map(|(&end, rate)| {
            let count = |curve: &Curve<'_>| curve.at(end) * length;
            Interval::new(
                end.saturating_sub(step),
                end,
                rate * length,
                failed.map_or(0.0, count),
                time.map(count),
            )
        });
        Self {
            failures_query: failed.unwrap_or(total).query,
            latency_query: time.unwrap_or(total).query,
            ..Self::new(intervals.collect(), &[], total.query)
        }
    }

    /// Each span comes with its seconds. `weight` says how many requests it stands for.
    pub fn of_spans(spans: &[(Row<'a, Span>, f64)], at: i64, weight: impl Fn(&Span) -> f64) -> Option<Self> {
        // Weights correct the proportions, but add no evidence.
        let usual = crate::curve::median(spans.iter().map(|(span, _)| weight(span)))?;
        let steps: Groups<_, _> = spans.iter().map(|one| ((at - one.0.start) / SPAN_STEP, one)).collect();
        let intervals = steps.0.into_iter().map(|(age, spans)| {
            let end = at - age * SPAN_STEP;
            let mut interval = Interval::new(end - SPAN_STEP, end, 0.0, 0.0, None);
            interval.slower = vec![0.0; SPAN_BOUNDS.len()];
            for (span, seconds) in spans {
                let count = weight(span) / usual;
                interval.requests += count;
                interval.failures += count * f64::from(span.error.is_some());
                *interval.seconds.get_or_insert(0.0) += count * seconds;
                let exceeded = SPAN_BOUNDS.partition_point(|bound| bound < seconds);
                interval.slower[..exceeded].iter_mut().for_each(|slower| *slower += count);
            }
            interval
        });
        Some(Self::new(intervals.collect(), &SPAN_BOUNDS, spans.last()?.0.query))
    }

    /// Adds the requests that the same workload has under another name.
    pub fn add(&mut self, other: Self) {
        for mut new in other.intervals {
            if self.bounds != other.bounds {
                new.slower.clear();
            }
            let index = self.intervals.partition_point(|own| own.end < new.end);
            let Some(own) = self.intervals.get_mut(index).filter(|own| own.start < new.end) else {
                self.intervals.insert(index, new);
                continue;
            };
            if own.requests == 0.0 {
                *own = Interval { start: own.start, end: own.end, ..new };
            } else if new.requests > 0.0 {
                own.requests += new.requests;
                own.failures += new.failures;
                own.unknown += new.unknown;
                own.seconds = own.seconds.zip(new.seconds).map(|(own, new)| own + new);
                own.slower = own.slower.iter().zip(new.slower).map(|(own, new)| own + new).collect();
            }
        }
    }

    /// When the interval of its first requests began.
    pub fn start(&self) -> Option<i64> {
        self.intervals.iter().find(|interval| interval.requests > 0.0).map(|interval| interval.start)
    }

    /// The same with the intervals that another had before its first requests.
    pub fn after(&self, elder: &Self) -> Self {
        let start = self.start().unwrap_or(i64::MAX);
        let past = elder.intervals.iter().filter(|one| one.end <= start).cloned().map(|mut one| {
            one.slower.retain(|_| self.bounds == elder.bounds);
            one
        });
        let own = self.intervals.iter().filter(|one| one.start >= start).cloned();
        Self { intervals: past.chain(own).collect(), own_from: start, ..*self }
    }

    /// Counts the opened connections as calls, if all that are counted so far have failed.
    pub fn count_attempts(&mut self, opened: &Curve<'a>) {
        if self.intervals.iter().all(|interval| interval.failures >= interval.requests) {
            self.add(Self::of_rates(opened, None, None));
        }
    }

    pub fn track(&self, harm: Harm) -> Track<'a> {
        match harm {
            Harm::Failures => self.per_request(Scale::Share, self.failures_query, |one| {
                Some(Sum { count: one.requests - one.unknown, total: one.failures })
            }),
            Harm::Latency | Harm::Backlog => self.per_request(Scale::Mean, self.latency_query, |one| {
                Some(Sum { count: one.requests, total: one.seconds? })
            }),
        }
    }

    /// The same without the past that it has from another.
    pub fn own_track(&self, harm: Harm) -> Track<'a> {
        let mut track = self.track(harm);
        track.cells.retain(|cell| cell.start >= self.own_from);
        track
    }

    /// The share of requests that take longer than a bucket's bound.
    pub fn tail(&self, bucket: usize) -> Track<'a> {
        self.per_request(Scale::Share, self.tail_query, |one| {
            Some(Sum { count: one.requests, total: *one.slower.get(bucket)? })
        })
    }

    /// Requests per second.
    pub fn load(&self) -> Track<'a> {
        let own = &self.intervals[self.intervals.partition_point(|one| one.start < self.own_from)..];
        let cells = own.iter().map(|&Interval { start, end, requests, .. }| Cell {
            start,
            end,
            sum: Sum { count: (end - start) as f64 / SECOND as f64, total: requests },
        });
        Track { scale: Scale::Rate, cells: cells.collect(), query: self.rate_query }
    }

    fn per_request(
        &self,
        scale: Scale,
        query: &'a Query,
        sum: impl Fn(&Interval) -> Option<Sum>,
    ) -> Track<'a> {
        let cells = self.intervals.iter().filter_map(|one| {
            let sum = sum(one).filter(|sum| sum.count > f64::EPSILON)?;
            let sum =
                if scale == Scale::Share { Sum { total: sum.total.min(sum.count), ..sum } } else { sum };
            Some(Cell { start: one.start, end: one.end, sum })
        });
        Track { scale, cells: cells.collect(), query }
    }
}
