//! Measures how long a fault takes to page.

use anyhow::Result;

use crate::{
    App, Convention, Effect, Outcome, Page, Rules, Service, Timing, Workload,
    simulation::{START, simulate},
};

const RATE: f64 = 10.0;
/// Ten times this is just over a second.
const MEDIAN: f64 = 0.11;
/// The phases of all groups that can page repeat after this many seconds.
const CYCLE: f64 = 60.0;
/// The mean requests a second of services that fail one request.
const LONE_RATES: [f64; 5] = [1.0 / 600.0, 1.0 / 120.0, 1.0 / 30.0, 0.2, 2.0];
/// The seconds until the later of those failures, and how long it is watched. It has then left the windows of five minutes.
const LONE_LATER: f64 = 180.0;
const LONE_WATCHED: f64 = 480.0;

/// A lasting fault of a service with ten requests a second and two pods. Its Deployment has another name.
#[derive(Clone, Copy, Debug)]
pub struct Incident {
    pub effect: Effect,
    /// The seconds of health before it, and how long it is played.
    pub history: f64,
    pub duration: f64,
    /// How many times of the onset within a minute are tried, and for each how many delays of the next scrape.
    pub onsets: u32,
    pub delays: u32,
    pub seed: u64,
}

/// One play of an incident.
#[derive(Clone, Debug)]
pub struct Trial {
    /// The name of its set of conventions.
    pub set: &'static str,
    /// Whether new pods bring the fault.
    pub is_release: bool,
    /// The second of the minute at which it began, and the seconds until the next scrape.
    pub second: f64,
    pub delay: f64,
    /// The critical alerts of its namespace, each with its seconds after the onset.
    pub pages: Vec<(f64, Page)>,
    /// The workload that should page.
    pub workload: String,
}

impl Incident {
    pub fn play(&self, rules: &Rules, sets: &[(&'static str, &[Convention])]) -> Result<Vec<Trial>> {
        self.play_timed(rules, sets, Timing::default())
    }

    /// The same with senders that report less often or later.
    pub fn play_timed(
        &self,
        rules: &Rules,
        sets: &[(&'static str, &[Convention])],
        timing: Timing,
    ) -> Result<Vec<Trial>> {
        let mut all = Vec::new();
        // A set is played alone, because the rules of a tenant depend on its metrics.
        for (set, conventions) in sets {
            let (mut trials, mut apps) = (Vec::new(), Vec::new());
            for index in 0..2 * self.onsets * self.delays {
                let second = CYCLE * f64::from(index / 2 / self.delays) / f64::from(self.onsets);
                // The first scrape that sees the fault is worst if it comes at the end of the interval, or sees almost nothing.
                let delay = 0.1
                    + (timing.interval - 0.2) * f64::from(index / 2 % self.delays)
                        / f64::from((self.delays - 1).max(1));
                let (onset, is_release) = (self.onset(second), index % 2 == 1);
                let mut app = App::new(&format!("{set}-{index}"), conventions);
                let mut service =
                    Service::new(Workload::new(&app.namespace, "shop-api-server", "api", 2), RATE, MEDIAN);
                service.suffer(onset..f64::INFINITY, self.effect);
                if is_release {
                    service.workload.release(onset, 0.0);
                }
                let workload = app
                    .caller
                    .as_ref()
                    .filter(|_| app.caller_serves)
                    .unwrap_or(&service.workload)
                    .name
                    .clone();
                (app.services, app.phase) = (vec![service], Some(onset + delay));
                app.timing = timing;
                trials.push(Trial { set, is_release, second, delay, pages: Vec::new(), workload });
                apps.push(app);
            }
            let pages = simulate(rules, apps, self.seed, self.onset(CYCLE) + self.duration)?.pages;
            for (index, trial) in trials.iter_mut().enumerate() {
                let (namespace, onset) = (format!("{set}-{index}"), self.onset(trial.second));
                let own = pages.iter().filter(|page| {
                    page.label("namespace") == namespace && page.time <= onset + self.duration
                });
                trial.pages = own.map(|page| (page.time - onset, page.clone())).collect();
            }
            all.extend(trials);
        }
        Ok(all)
    }

    fn onset(&self, second: f64) -> f64 {
        START + (self.history / CYCLE).ceil() * CYCLE + second
    }
}

impl Trial {
    /// The seconds until the first page about the right workload. It is infinite without one, and negative for a false page.
    pub fn wait(&self) -> f64 {
        let own = self.pages.iter().find(|(_, page)| page.label("workload") == self.workload);
        own.map_or(f64::INFINITY, |(seconds, _)| *seconds)
    }
}

/// Services with little traffic fail one request each, which for some is their first. Half have an objective of 99.9%.
pub fn lone_failures(rules: &Rules, sets: &[(&str, &[Convention])], seed: u64) -> Result<Outcome> {
    let mut apps = Vec::new();
    for (set, conventions) in sets {
        for (index, rate) in LONE_RATES.into_iter().enumerate() {
            for (kind, after) in [("first", 1.0), ("later", LONE_LATER)] {
                for objective in [None, Some(0.999)] {
                    let mut app =
                        App::new(&format!("{set}-{index}-{kind}-{}", objective.is_some()), conventions);
                    let service = Service::new(Workload::new(&app.namespace, "api", "api", 1), rate, MEDIAN);
                    app.services.push(Service { failures: vec![START + after], objective, ..service });
                    apps.push(app);
                }
            }
        }
    }
    simulate(rules, apps, seed, START + LONE_LATER + LONE_WATCHED)
}
