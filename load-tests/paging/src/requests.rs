//! Draws the requests of a service. They are the truth with which all figures are compared.

use std::f64::consts::TAU;

use rand::{RngExt, SeedableRng, rngs::SmallRng};

use crate::{Effect, Service};

/// The standard deviation of the logarithm of the latency.
const SPREAD: f64 = 0.6;
/// With this amplitude, the day's peak has four times the traffic of the night's low.
const DAILY_TRAFFIC: f64 = 0.6;
/// How much slower requests are at the peak than at the low.
const DAILY_LATENCY: f64 = 0.3;

#[derive(Clone, Copy, Debug)]
pub struct Request {
    /// When it ends.
    pub time: f64,
    /// Indexes of the application's services, and of that service's pods.
    pub service: usize,
    pub pod: usize,
    pub failed: bool,
    pub seconds: f64,
}

/// A Poisson process.
pub(crate) struct Requests {
    service: usize,
    random: SmallRng,
    now: f64,
}

/// What holds until the next event begins or ends.
struct Conditions {
    until: f64,
    rate: f64,
    pods: Vec<PodConditions>,
}

struct PodConditions {
    index: usize,
    failing: f64,
    median: f64,
}

impl Requests {
    pub(crate) fn new(service: usize, seed: u64, start: f64) -> Self {
        Self { service, random: SmallRng::seed_from_u64(seed), now: start }
    }

    /// Plays the requests up to a time.
    pub(crate) fn advance(&mut self, service: &Service, until: f64, mut each: impl FnMut(Request)) {
        while self.now < until {
            let conditions = Conditions::at(service, self.now);
            let (start, end) = (self.now, conditions.until.min(until));
            for &time in service.failures.iter().filter(|time| (start..end).contains(time)) {
                each(Request { failed: true, ..self.draw(&conditions, time) });
            }
            for long in service.long_requests.iter().filter(|long| (start..end).contains(&long.end)) {
                each(Request { seconds: long.end - long.start, ..self.draw(&conditions, long.end) });
            }
            // The process has no memory, so the wait that crosses the end can be dropped.
            loop {
                self.now -= self.uniform().ln() / conditions.rate;
                if self.now >= end {
                    break;
                }
                each(self.draw(&conditions, self.now));
            }
            self.now = end;
        }
    }

    fn draw(&mut self, conditions: &Conditions, time: f64) -> Request {
        let pod = &conditions.pods[self.random.random::<u32>() as usize % conditions.pods.len()];
        // The Box-Muller transform.
        let normal = (-2.0 * self.uniform().ln()).sqrt() * (TAU * self.uniform()).cos();
        let (failed, seconds) = (self.uniform() <= pod.failing, pod.median * (SPREAD * normal).exp());
        Request { time, service: self.service, pod: pod.index, failed, seconds }
    }

    /// Above 0, and at most 1.
    fn uniform(&mut self) -> f64 {
        1.0 - self.random.random::<f64>()
    }
}

impl Conditions {
    fn at(service: &Service, time: f64) -> Self {
        let daily = service.day.map_or(0.0, |day| (TAU * time / day).sin());
        let median = service.median * service.day.map_or(1.0, |_| 1.0 + DAILY_LATENCY * (daily + 1.0) / 2.0);
        let rate = service.rate * (1.0 + DAILY_TRAFFIC * daily);
        let mut conditions = Self { until: f64::INFINITY, rate, pods: Vec::new() };
        for (index, pod) in service.workload.pods.iter().enumerate() {
            if conditions.holds(pod.life.start, pod.life.end, time) {
                conditions.pods.push(PodConditions { index, failing: service.failing, median });
            }
        }
        for event in &service.events {
            if !conditions.holds(event.during.start, event.during.end, time) {
                continue;
            }
            let pods =
                conditions.pods.iter_mut().filter(|pod| event.pod.is_none_or(|only| only == pod.index));
            match event.effect {
                Effect::Failing(share) => pods.for_each(|pod| pod.failing = pod.failing.max(share)),
                Effect::Slower(factor) => pods.for_each(|pod| pod.median *= factor),
                Effect::Busier(factor) => conditions.rate *= factor,
            }
        }
        conditions
    }

    /// Whether a period includes the time. The conditions end when that changes.
    fn holds(&mut self, start: f64, end: f64, time: f64) -> bool {
        if time < end {
            self.until = self.until.min(if time < start { start } else { end });
        }
        start <= time && time < end
    }
}
