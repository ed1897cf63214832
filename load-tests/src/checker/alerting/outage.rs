//! A store outage that lasts for the whole run, a restart during it, and a restore after it.
//!
//! Two more alerts are witnesses: `Watchdog` stands for a dead man's switch, and `Standing` for a real alert that must never resolve.

use std::{
    fs,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::Run;
use crate::{
    checker::{
        faults::Action,
        inject::{Event, Injector},
    },
    cluster::{Cluster, Process, flush},
    random::Random,
};

const STORE: &str = "SextantObjectStoreUnavailable";
const RULES: &str = "SextantRulesNotEvaluated";
const WATCHDOG: &str = "Watchdog";
const STANDING: &str = "Standing";
/// What the manual promises with default settings.
const PAGE_WITHIN: Duration = Duration::from_secs(300);
/// Longer than a firing alert's repeats take, and than the commit of a delivery.
const QUIET: Duration = Duration::from_secs(3);

impl Run<'_> {
    pub(super) fn begin_outage(&self, injector: &Injector, mode: &str, config: &str) -> Result<()> {
        // From now on, only the upload names the webhook.
        self.upload("/api/v1/alerts", config).context("the cluster needs --alertmanager.allowed-networks")?;
        fs::write(
            self.args.cluster.with_file_name("alertmanager.yml"),
            "route: {receiver: none}\nreceivers: [{name: none}]\n",
        )?;
        self.set_condition(&mut Random::new(self.args.seed, 3400), STANDING, 1)?;
        let standing =
            format!("sum(last_over_time(checker_condition{{run={:?}, rule={STANDING:?}}}[1d]))", self.name);
        for (alert, expr) in [(WATCHDOG, "vector(1)"), (STANDING, &standing)] {
            self.add_rule(&json!({"alert": alert, "expr": expr}))?;
            self.await_page(alert, true, self.began)?;
        }
        injector.begin(&Action::Store(mode.to_owned()))
    }

    /// Adds each notification that it has waited for to `events`.
    pub(super) fn end_outage(
        &self,
        cluster: &Cluster,
        injector: &Injector,
        events: &mut Vec<Event>,
    ) -> Result<()> {
        let mut expect = |alert: &str, firing: bool, since: Instant, step: &str| {
            let at = self.await_page(alert, firing, since).with_context(|| format!("after {step}"))?;
            let what = format!("{alert} {}, {:.1?} after {step}", state(firing), at - since);
            events.push(Event { at: at - self.began, what, done: true });
            anyhow::Ok(at)
        };
        expect(STORE, true, self.began, "the start of the outage")?;
        sleep(QUIET);
        ensure!(self.page(WATCHDOG, false, self.began).is_none(), "the watchdog stopped before the restart");

        let restarted =
            self.restart(cluster.processes.iter().filter(|p| p.plays("ruler")), injector, false)?;
        expect(RULES, true, restarted, "the restart")?;
        let stopped = expect(WATCHDOG, false, restarted, "the restart")?;
        sleep(QUIET);
        ensure!(self.page(WATCHDOG, true, stopped).is_none(), "the watchdog notified while rules failed");
        ensure!(self.page(STORE, false, self.began).is_none(), "{STORE} resolved during the outage");

        let healed = Instant::now();
        injector.heal();
        for (alert, firing) in [(STORE, false), (RULES, false), (WATCHDOG, true)] {
            expect(alert, firing, healed, "the end of the outage")?;
        }

        flush(&self.distributors[0], false, self.args.settle)?;
        let restored = self.restart(cluster.processes.iter().filter(|p| p.is_sextant()), injector, true)?;
        cluster.wait_ready(self.args.settle)?;
        // A later notification cannot come from a process that was killed.
        self.await_page(WATCHDOG, true, Instant::now())?;
        expect(STANDING, true, restored, "the restore")?;
        ensure!(
            self.page(STANDING, false, self.began).is_none(),
            "an alert resolved while its condition held"
        );
        Ok(())
    }

    /// Kills processes and lets them start again. Returns a time at which none of them ran.
    fn restart<'p>(
        &self,
        processes: impl Iterator<Item = &'p Process> + Clone,
        injector: &Injector,
        loses_data: bool,
    ) -> Result<Instant> {
        let mut kills = processes.clone().map(|p| Action::Kill(p.name.clone()));
        kills.clone().try_for_each(|kill| injector.begin(&kill))?;
        for process in processes {
            injector.await_exit(&process.name, self.args.retry_for)?;
            if loses_data {
                injector.wipe(&process.name, self.args.retry_for)?;
            }
        }
        let stopped = Instant::now();
        kills.try_for_each(|kill| injector.end(&kill))?;
        Ok(stopped)
    }

    /// When an alert was first notified in a state after `since`.
    pub(super) fn page(&self, alert: &str, firing: bool, since: Instant) -> Option<Instant> {
        self.history()
            .others
            .iter()
            .find(|d| d.id.0 == alert && d.firing == firing && d.at > since)
            .map(|d| d.at)
    }

    fn await_page(&self, alert: &str, firing: bool, since: Instant) -> Result<Instant> {
        while self.page(alert, firing, since).is_none() && since.elapsed() < PAGE_WITHIN {
            sleep(Duration::from_millis(50));
        }
        let in_time = self.page(alert, firing, since).filter(|at| *at - since <= PAGE_WITHIN);
        in_time
            .with_context(|| format!("{alert} was not notified as {} within {PAGE_WITHIN:?}", state(firing)))
    }
}

pub(super) fn state(firing: bool) -> &'static str {
    if firing { "firing" } else { "resolved" }
}
