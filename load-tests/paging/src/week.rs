//! Healthy services, with all that must not page: rollouts, thin traffic, long requests and brief spikes.

use anyhow::Result;
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use crate::{
    App, Convention, Effect, Event, Outcome, Rules, Service, Workload,
    simulation::{START, simulate},
};

/// The seconds between the pods of a rollout.
const ROLLOUT_STEP: f64 = 20.0;
/// An ending pod fails all its requests for this long.
const SHUTDOWN: f64 = 1.0;
/// A new pod is slower for this long, by this factor.
const WARM_UP: (f64, f64) = (60.0, 3.0);
/// Two streams end this many seconds after a rollout begins, so that the mean latency rises twice.
const STREAM_ENDS: [f64; 2] = [0.0, 60.0];

#[derive(Clone, Copy, Debug)]
pub struct Week {
    pub services: usize,
    pub days: usize,
    /// In seconds. A short day has the same events as a real one, so more of them coincide.
    pub day: f64,
    pub seed: u64,
}

impl Week {
    /// The services take turns at the sets of conventions.
    pub fn play(&self, rules: &Rules, sets: &[(&str, &[Convention])]) -> Result<Outcome> {
        simulate(rules, self.apps(sets), self.seed, START + self.day * self.days as f64)
    }

    /// Each has one service.
    pub fn apps(&self, sets: &[(&str, &[Convention])]) -> Vec<App> {
        let mut random = SmallRng::seed_from_u64(self.seed);
        let app = |(index, (set, conventions)): (usize, &(&str, &[Convention]))| {
            let mut app = App::new(&format!("{set}-{index}"), conventions);
            app.services.push(self.service(&app.namespace, &mut random));
            app
        };
        sets.iter().cycle().take(self.services).enumerate().map(app).collect()
    }

    fn service(&self, namespace: &str, random: &mut SmallRng) -> Service {
        let name = if random.random_bool(0.5) { "api" } else { "shop-api-server" };
        let workload = Workload::new(namespace, name, "api", random.random_range(1..=4));
        let median =
            if random.random_bool(0.05) { random.random_range(1.0..4.0) } else { scale(random, 0.005, 0.8) };
        let mut service = Service::new(workload, scale(random, 1.0 / 600.0, 100.0), median);
        service.day = Some(self.day);
        if random.random_bool(2.0 / 3.0) {
            service.failing = scale(random, 1e-5, 5e-3);
        }
        for day in 0..self.days {
            let start = START + self.day * day as f64;
            // It ends within its day, so that rollouts do not overlap.
            let rollout = start + random.random_range(0.0..self.day - 4.0 * ROLLOUT_STEP);
            roll_out(&mut service, rollout);
            for end in STREAM_ENDS.map(|seconds| rollout + seconds) {
                service.long_requests.push(end - scale(random, 120.0, 3600.0)..end);
            }
            let brief = [
                (2.0..20.0, Effect::Failing(random.random_range(0.1..1.0))),
                (5.0..30.0, Effect::Slower(random.random_range(3.0..10.0))),
                (5.0..30.0, Effect::Slower(random.random_range(3.0..10.0))),
                (60.0..300.0, Effect::Busier(random.random_range(2.0..5.0))),
            ];
            for (seconds, effect) in brief {
                let onset = start + random.random_range(0.0..self.day);
                service.suffer(onset..onset + random.random_range(seconds), effect);
            }
        }
        service
    }
}

fn roll_out(service: &mut Service, time: f64) {
    for (old, new) in service.workload.release(time, ROLLOUT_STEP) {
        let replaced = service.workload.pods[new].life.start;
        service.events.extend([
            Event { during: replaced - SHUTDOWN..replaced, pod: Some(old), effect: Effect::Failing(1.0) },
            Event {
                during: replaced..replaced + WARM_UP.0,
                pod: Some(new),
                effect: Effect::Slower(WARM_UP.1),
            },
        ]);
    }
}

/// Each order of magnitude is equally likely.
fn scale(random: &mut SmallRng, low: f64, high: f64) -> f64 {
    random.random_range(low.ln()..high.ln()).exp()
}
