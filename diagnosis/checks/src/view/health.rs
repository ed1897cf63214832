//! What has worsened in the requests of one service, or in the calls on one edge.

use std::collections::BTreeMap;

use super::{Trouble, metrics::Curves};
use crate::{
    Evidence, Harm, MINUTE,
    Measure::*,
    Object, SymptomQuery,
    curve::{Rise, Threshold},
    shift::{BLIP, CERTAIN, CLEAR, Cell, Contrast, Floor, Scale, Shift, Window, sum},
    tally::Tally,
    words::{number, percent, seconds},
};

/// For the share of requests that fail or are far slower than usual, and for their mean seconds.
const BAD: Floor = Floor { relative: 2.5, absolute: 0.025, score: CERTAIN };
const SLOWER: Floor = Floor { relative: 1.25, absolute: 0.05, score: CERTAIN };
const LAGGING: Threshold = Threshold { factor: 4.0, margin: 0.001 };
const WAITING: Threshold = Threshold { factor: 3.0, margin: 1.0 };
/// This share of failures is a problem even without a healthy past.
const BROKEN: f64 = 0.2;
/// Up to these added seconds, a slowdown may be the normal price of more traffic.
const PEAK_SECONDS: f64 = 0.5;

#[derive(Default)]
pub struct Health<'a> {
    pub tally: Option<Tally<'a>>,
    /// Whether the tally is of a sample of spans, so that its rate means little.
    pub is_sampled: bool,
    /// The rises that are symptoms by themselves.
    pub shifts: BTreeMap<Harm, Shift>,
    /// The share of failed requests. Like `slow`, it is also set for a smaller rise that explains a symptom.
    pub failing: Option<Rise<'a>>,
    /// Seconds per request.
    pub slow: Option<Rise<'a>>,
    /// A bound in seconds, and the share of requests that take longer.
    pub tail: Option<(f64, Rise<'a>)>,
    /// A slowdown that may be too small to matter by itself.
    pub lag: Option<Rise<'a>>,
    pub waiting: Option<Rise<'a>>,
    /// The messages that wait for a consumer.
    pub backlog: Option<(Rise<'a>, Evidence)>,
    /// Failures that have no known beginning.
    pub standing: Option<Shift>,
    /// The most frequent reason of failures.
    pub reason: &'a str,
    /// Whether recent requests were timed, so that the absence of symptoms means health.
    pub is_measured: bool,
    pub is_timed: bool,
    pub has_failures: bool,
    /// Whether it is slower, but only as more traffic or this time of day makes it.
    pub is_at_peak: bool,
    /// The mean of requests per second.
    pub rate: f64,
    /// Whether there were requests, but no longer are.
    pub has_stopped: bool,
    /// When a steady flow of requests ended.
    pub silent_since: Option<i64>,
}

impl<'a> Health<'a> {
    /// A counter that first appears after `observed_from` is new.
    pub fn new(tally: Tally<'a>, at: i64, observed_from: i64, symptom_queries: &[SymptomQuery]) -> Self {
        let (failures, latency) = (tally.track(Harm::Failures), tally.track(Harm::Latency));
        let silent_since = silent_since(&tally, at);
        let has_stopped = !failures.cells.is_empty()
            && (silent_since.is_some() || !(failures.is_fresh(at) || latency.is_fresh(at)));
        let latest = tally.intervals.iter().rfind(|interval| interval.requests > 0.0);
        let knows_outcomes = latest.is_some_and(|interval| interval.unknown <= interval.requests / 2.0);
        let mut this = Self {
            lag: latency.curve(at).rise(at, LAGGING),
            is_measured: !has_stopped && knows_outcomes && latency.is_fresh(at),
            is_timed: !latency.cells.is_empty(),
            has_failures: sum(&failures.cells).total > 0.0,
            rate: sum(tally.load().history(at)).level(),
            has_stopped,
            silent_since,
            ..Self::default()
        };
        let mut failing = failures.shift(at, BAD);
        if let Some(plateau) = plateau(&tally, at) {
            // A canary that fails as its elder always has is nothing new.
            let is_new = |first: &Cell| first.start.min(plateau.window.onset) > observed_from;
            if tally.load().history(at).first().is_some_and(is_new) {
                failing = failing.or(Some(plateau));
            } else if failing.is_none_or(|shift| shift.contrast.before.level() >= BROKEN) {
                this.standing = Some(plateau);
            }
        }
        let (mean, tail) = (latency.shift(at, SLOWER), tail(&tally, at));
        let slow = match (mean, tail) {
            (Some(mean), Some((tail, ..)))
                if tail.window.slack < mean.window.slack / 2 && !mean.window.precedes(tail.window) =>
            {
                Some(tail)
            }
            _ => mean.or(tail.map(|tail| tail.0)),
        };
        this.is_at_peak = slow.is_some_and(|shift| is_peak(&tally, &shift, at));
        let slow = slow.filter(|_| !this.is_at_peak);
        this.tail = tail.filter(|_| slow.is_some()).map(|(_, bound, rise)| (bound, rise));
        for (harm, track, found, floor) in
            [(Harm::Failures, failures, failing, BAD), (Harm::Latency, latency, slow, SLOWER)]
        {
            let asked = || {
                let symptom_query =
                    symptom_queries.iter().find(|symptom_query| symptom_query.harm == Some(harm))?;
                let given = symptom_query.since.filter(|since| (0..at).contains(since)).map(Window::at);
                let searched = found.or_else(|| track.shift(at, floor.lowered()));
                // What began after the alert did not set it off.
                searched.filter(|shift| given.is_none_or(|given| !given.precedes(shift.window))).or_else(
                    || {
                        let contrast =
                            track.contrast(given?).filter(|c| c.score >= CLEAR && c.before.count > 0.0)?;
                        Some(Shift { window: Window { slack: 2 * MINUTE, ..given? }, contrast })
                    },
                )
            };
            if let Some(shift) = asked().or(found) {
                this.shifts.insert(harm, shift);
                this.mark(harm, track.rise(shift.window, shift.contrast));
            }
        }
        Self { tally: Some(tally), ..this }
    }

    /// Adds what an edge's other series say. `steps` are the times at which they were read.
    pub fn read<'t>(&mut self, curves: &Curves<'a>, steps: impl Iterator<Item = &'t i64>, at: i64) {
        self.waiting = curves.get(WaitingCalls).and_then(|curve| curve.padded(steps).rise(at, WAITING));
        let since = self.failing.map_or(i64::MIN, |rise| rise.since);
        let reasons = curves.each(CallErrors).filter_map(|(reason, curve)| {
            let now = curve.mean(since..i64::MAX);
            (now > 0.0).then(|| (reason, now - curve.mean(i64::MIN..since.saturating_sub(MINUTE))))
        });
        self.reason = reasons.max_by(|a, b| a.1.total_cmp(&b.1)).map_or("", |(reason, _)| reason);
        // An SDK reports any timeout alike, but TCP shows that not even connections succeed.
        let level = |measure| curves.get(measure).and_then(|curve| curve.now(at));
        let is_cut =
            level(Retransmits) > Some(0.0) && [Connections, OpenConnections].map(level) == [Some(0.0); 2];
        if is_cut && self.is_unanswered() {
            self.reason = "connection_timeout";
        }
    }

    pub fn mark(&mut self, harm: Harm, rise: Rise<'a>) {
        match harm {
            Harm::Failures => self.failing = self.failing.or(Some(rise)),
            Harm::Latency => self.slow = self.slow.or(Some(rise)),
            Harm::Backlog => {}
        }
    }

    pub fn dismiss(&mut self, harm: Harm) {
        self.shifts.remove(&harm);
        match harm {
            Harm::Failures => self.failing = None,
            Harm::Latency => (self.slow, self.tail) = (None, None),
            Harm::Backlog => self.backlog = None,
        }
    }

    /// Forgets what is new, and takes the standing failures for the symptom.
    pub fn keep_standing(&mut self) {
        [Harm::Failures, Harm::Latency, Harm::Backlog].into_iter().for_each(|harm| self.dismiss(harm));
        (self.lag, self.waiting) = (None, None);
        if let Some((shift, tally)) = self.standing.zip(self.tally.as_ref()) {
            let (since, now) = (shift.window.since, shift.contrast.now.level());
            self.failing = Some(Rise { since, before: now, now, query: tally.failures_query });
            self.shifts.insert(Harm::Failures, shift);
        }
    }

    /// How a measure has changed together with a symptom. A rise that began clearly earlier or later is no part of that.
    pub fn contrast(&self, harm: Harm, window: Window) -> Option<Contrast> {
        let track = self.tally.as_ref()?.track(harm);
        match self.shifts.get(&harm) {
            Some(own)
                if own.contrast.before.count == 0.0
                    && (self.standing.is_some() || own.window.coincides(window)) =>
            {
                Some(own.contrast)
            }
            Some(own) if own.window.precedes(window) => {
                track.contrast(Window { from: window.from.max(own.window.present), ..window })
            }
            Some(own) if window.precedes(own.window) => {
                let cells = track.between(i64::MIN, own.window.onset).to_vec();
                crate::shift::Track { cells, ..track }.contrast(window)
            }
            Some(own) => track
                .contrast(window)
                .map(|seen| Contrast { score: seen.score.max(own.contrast.score), ..seen }),
            // Without a baseline, only failures can be told from what is normal.
            None => track.contrast(window).filter(|seen| {
                seen.before.count > 0.0 || (harm == Harm::Failures && self.standing.is_none())
            }),
        }
    }

    /// The same as a claim, if it is clear.
    pub fn rise(&self, harm: Harm, window: Window) -> Option<Rise<'a>> {
        let contrast = self.contrast(harm, window).filter(|contrast| contrast.score >= CLEAR)?;
        Some(self.tally.as_ref()?.track(harm).rise(window, contrast))
    }

    /// Requests per second, before and after an onset.
    pub fn load(&self, window: Window) -> Option<Contrast> {
        self.tally.as_ref()?.load().contrast(window)
    }

    /// Its own symptom of a kind, if that began together with another.
    pub fn shift_with(&self, harm: Harm, window: Window) -> Option<&Shift> {
        self.shifts.get(&harm).filter(|own| own.window.coincides(window))
    }

    /// The symptoms of an edge. Calls that hang count as slow.
    pub fn signs(&self) -> impl Iterator<Item = (Harm, Window, Rise<'a>)> {
        [(Harm::Failures, self.failing), (Harm::Latency, self.slow.or(self.waiting))].into_iter().filter_map(
            |(harm, rise)| {
                Some((
                    harm,
                    self.shifts.get(&harm).map_or(Window::at(rise?.since), |shift| shift.window),
                    rise?,
                ))
            },
        )
    }

    pub fn since(&self) -> Option<i64> {
        let backlog = self.backlog.as_ref().map(|(rise, _)| *rise);
        [self.failing, self.slow, self.waiting, backlog].into_iter().flatten().map(|rise| rise.since).min()
    }

    /// Whether its source has stopped reporting, as opposed to reporting no requests.
    pub fn is_lost(&self, at: i64) -> bool {
        !self.is_sampled
            && self.has_stopped
            && self.tally.as_ref().is_some_and(|one| !one.load().is_fresh(at))
    }

    /// Whether its failures began with its first requests.
    pub fn has_never_worked(&self) -> bool {
        self.shifts.get(&Harm::Failures).is_some_and(|shift| shift.contrast.before.count == 0.0)
    }

    pub fn is_abnormal(&self) -> bool {
        self.since().is_some()
    }

    /// A resolver that denies an unknown name works.
    pub fn blames_server(&self) -> bool {
        self.is_abnormal() && !(self.failing.is_some() && self.reason == "NXDOMAIN")
    }

    pub fn is_client_error(&self) -> bool {
        // These classes of SQLSTATE are about the statement or its data.
        let is_bad_statement =
            self.reason.len() == 5 && matches!(self.reason.get(..2), Some("22" | "23" | "42"));
        self.failing.is_some()
            && (is_bad_statement
                || matches!(
                    self.reason,
                    "400" | "404" | "405" | "409" | "422" | "NOT_FOUND" | "INVALID_ARGUMENT"
                ))
    }

    /// Whether calls end without a response. Where an SDK reports a timeout, eBPF sees the client close its connection or stream.
    pub fn is_unanswered(&self) -> bool {
        self.failing.is_some()
            && matches!(
                self.reason,
                "timeout" | "connection_closed" | "stream_reset" | "DEADLINE_EXCEEDED" | "CANCELLED"
            )
    }

    pub fn trouble(&self) -> Option<Trouble> {
        self.failing.and_then(|_| Trouble::of_reason(self.reason))
    }

    /// `requests` says which ones, as in "calls from a to b".
    pub fn evidence(&self, requests: &str) -> Vec<Evidence> {
        self.claims(requests).into_iter().map(|(_, claim)| claim).collect()
    }

    /// The same, each with its measure.
    pub fn claims(&self, requests: &str) -> Vec<(Harm, Evidence)> {
        let reason = if self.reason.is_empty() {
            String::new()
        } else {
            format!(" ({})", self.reason.replace('_', " "))
        };
        let stated =
            |rise: Rise<'a>| if self.has_never_worked() { Rise { before: rise.now, ..rise } } else { rise };
        let claims = [
            self.failing.map(stated).map(|rise| claim(Harm::Failures, rise, &format!("{requests}{reason}"))),
            self.slow.map(|rise| claim(Harm::Latency, rise, requests)),
            self.tail.filter(|(_, rise)| rise.now < 0.5).map(|(bound, rise)| {
                rise.shows(&format!("The share of {requests} that take over {}", seconds(bound)), percent)
            }),
            self.waiting.map(|rise| rise.shows(&format!("The number of unanswered {requests}"), number)),
            self.backlog.as_ref().map(|(_, evidence)| evidence.clone()),
        ];
        let harms = [Harm::Failures, Harm::Latency, Harm::Latency, Harm::Latency, Harm::Backlog];
        harms.into_iter().zip(claims).filter_map(|(harm, claim)| Some((harm, claim?))).collect()
    }

    pub fn edge_evidence(&self, client: &Object, server: &Object) -> Vec<Evidence> {
        self.evidence(&format!("calls from {} to {}", client.name, server.name))
    }
}

pub fn claim(harm: Harm, rise: Rise<'_>, requests: &str) -> Evidence {
    match harm {
        Harm::Failures => rise.shows(&format!("The share of failed {requests}"), percent),
        Harm::Latency | Harm::Backlog => rise.shows(&format!("The duration of {requests}"), seconds),
    }
}

/// A high share of failures from the first request to the latest.
fn plateau(tally: &Tally<'_>, at: i64) -> Option<Shift> {
    let track = tally.track(Harm::Failures);
    let cells = track.is_fresh(at).then(|| track.history(at))?;
    let third = cells.len().div_ceil(3);
    let thirds = [
        &cells[..third],
        &cells[cells.len() / 3..cells.len() - cells.len() / 3],
        &cells[cells.len() - third..],
    ];
    let now = sum(cells);
    let contrast =
        Contrast { before: Default::default(), now, score: Scale::Share.score(now.at(0.0), now, 1.0) };
    let window = Window { onset: cells[0].start, present: cells[0].start, ..Window::at(cells[0].end) };
    // Few intervals are enough if their counts are decisive, and if they outlast what a rollout does.
    let is_shown = match cells {
        [_, _, _, ..] => contrast.score >= CLEAR,
        _ => contrast.score >= CERTAIN && cells[cells.len() - 1].end - cells[0].start > BLIP,
    };
    (is_shown && thirds.iter().all(|part| sum(part).level() >= BROKEN)).then_some(Shift { window, contrast })
}

/// The slowdown that the buckets show most clearly, with its bound and the share above that. A few slow requests hardly move a noisy mean.
fn tail<'a>(tally: &Tally<'a>, at: i64) -> Option<(Shift, f64, Rise<'a>)> {
    let noticeable = tally.bounds.iter().enumerate().filter(|(_, bound)| **bound >= SLOWER.absolute);
    let found = noticeable.filter_map(|(bucket, &bound)| {
        let track = tally.tail(bucket);
        let Shift { window, contrast } = track.shift(at, BAD)?;
        let mean = tally.track(Harm::Latency).contrast(window).filter(|mean| mean.added() > 0.0)?;
        // A slight slowdown of all requests also moves many across a bound, so the quantile must have doubled, or else the mean must matter.
        let half = tally.bounds.iter().rposition(|lower| *lower <= bound / 2.0);
        let at_half = half.and_then(|half| tally.tail(half).contrast(window));
        let lasted = (at - window.present).min(window.onset - track.cells[0].start);
        let least = SLOWER.above(Scale::Mean, mean.before.level(), lasted);
        let has_doubled =
            at_half.is_some_and(|half| contrast.added() > half.before.level()) && bound >= 4.0 * least;
        let shift = Shift { window, contrast: Contrast { score: contrast.score, ..mean } };
        (has_doubled || mean.added() >= least).then(|| (shift, bound, track.rise(window, contrast)))
    });
    found.max_by(|a, b| a.0.contrast.score.total_cmp(&b.0.contrast.score))
}

/// Whether a slowdown is a mild one that came with more requests, or one that comes at this time of day.
fn is_peak(tally: &Tally<'_>, Shift { window, contrast }: &Shift, at: i64) -> bool {
    let (load, latency) = (tally.load(), tally.track(Harm::Latency));
    let price = |growth: f64| growth.min(3.0).powf(1.5);
    let [sudden_load, sudden] =
        [&load, &latency].map(|track| track.around(*window).map_or(1.0, |step| step.now / step.before));
    // A surge is an event of its own, so it excuses less than traffic that swells.
    let is_surge = sudden_load >= 2.0 && window.onset == window.present;
    let is_loaded = contrast.added() < PEAK_SECONDS
        && load
            .contrast(*window)
            .is_some_and(|load| load.before.count > 0.0 && contrast.growth() <= price(load.growth()))
        && sudden <= price(sudden_load).max(contrast.growth().sqrt())
        && (!is_surge || contrast.now.level() < PEAK_SECONDS / 2.0);
    let earlier = latency.on_earlier_days(at);
    is_loaded || earlier.is_some_and(|level| level >= contrast.now.level() - contrast.added() / 3.0)
}

fn silent_since(tally: &Tally<'_>, at: i64) -> Option<i64> {
    let load = tally.load();
    let cells = load.history(at);
    let (earlier, silence) = cells.split_at(cells.iter().rposition(|cell| cell.sum.total > 0.0)? + 1);
    let pauses = earlier.split(|cell| cell.sum.total > 0.0).skip(1).map(|pause| sum(pause).count);
    let is_unusual =
        earlier.len() >= 3 && silence.len() >= 2 && sum(silence).count > 2.0 * pauses.fold(0.0, f64::max);
    let missed = sum(earlier).level() * sum(silence).count;
    (is_unusual && missed >= CERTAIN * CERTAIN / 2.0).then(|| silence[0].end)
}
