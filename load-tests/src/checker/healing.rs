//! Checks that a cluster keeps serving and repairs itself, under the clients of both the ledger and the alerting workload.
//!
//! A fault stays in place until every client has been served despite it, so its end never rescues the cluster. The next one begins
//! when the cluster is fully replicated again.

pub mod ballast;
mod model;
mod operator;
pub mod replicas;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use sextant_testkit::within;

use self::model::{Step, Steps, zones_of};
use super::{
    Args, alerting,
    clients::Run,
    faults::{self, Kind},
    growth,
    inject::{Event, Injector},
    waits::Service,
};
use crate::cluster::{Cluster, Process};

/// The time from the loss of a zone to the page about it.
const ZONE_PAGE_LIMIT: Duration = Duration::from_secs(30);
/// Longer than a client of rules takes to ask again.
const IDLE_MAX: Duration = Duration::from_secs(15);
/// Longer than the repeats of a firing alert take.
const QUIET: Duration = Duration::from_secs(3);

struct Healing<'a> {
    args: &'a Args,
    cluster: &'a Cluster,
    injector: &'a Injector,
    run: &'a Run,
    pager: &'a alerting::Run<'a>,
    /// The name of the current fault.
    during: String,
    events: Vec<Event>,
    worst: BTreeMap<String, Worst>,
}

/// The longest times for one kind of fault.
#[derive(Default)]
struct Worst {
    times: usize,
    /// With whether the service was excused until the fault's end.
    gaps: BTreeMap<Service, (Duration, bool)>,
    repair: Option<Duration>,
}

/// Refuses a cluster or a workload about which the model says nothing.
pub fn validate(args: &Args, cluster: &Cluster) -> Result<()> {
    ensure!(
        zones_of(cluster.ingesters()).len() >= 3 && cluster.replication == 3,
        "--healing needs ingesters in three zones, and three replicas"
    );
    ensure!(
        ["distributor", "querier", "ruler"].iter().all(|role| cluster.http_of(role).len() > 1),
        "--healing needs two distributors, two queriers and two rulers (xtask cluster --rulers 2)"
    );
    ensure!(args.readers > 0 && !args.flush_every.is_zero(), "--healing needs readers and flushes");
    Ok(())
}

/// Returns what happened, failures included, and adds the measurements to `report`.
pub fn run(
    args: &Args,
    cluster: &Cluster,
    injector: &Injector,
    run: &Run,
    report: &mut String,
) -> Vec<Event> {
    let mut events = Vec::new();
    let outcome = alerting::beside(args, cluster, run, |pager| {
        let (during, worst) = (Kind::None.name(), BTreeMap::new());
        let mut healing = Healing { args, cluster, injector, run, pager, during, events: Vec::new(), worst };
        if let Err(e) = healing.all_steps() {
            healing.expect(false, format!("{e:#}"));
        }
        injector.heal();
        healing.table(report);
        events = healing.events;
    });
    let (counts, wrong) = outcome.unwrap_or_else(|e| (String::new(), vec![format!("{e:#}")]));
    let _ = write!(report, "\n## Alerting\n\n{counts}");
    events.extend(wrong.into_iter().map(|what| Event::logged(run.began, what, false)));
    events
}

impl Healing<'_> {
    fn note(&mut self, what: String) {
        self.events.push(Event::logged(self.run.began, format!("{}: {what}", self.during), true));
    }

    fn expect(&mut self, holds: bool, otherwise: String) {
        if !holds {
            let what = format!("{}: failed: {otherwise}", self.during);
            self.events.push(Event::logged(self.run.began, what, false));
        }
    }

    /// Stops at a step that leaves the cluster unrepaired, because the next fault could then rightly cost a majority.
    fn all_steps(&mut self) -> Result<()> {
        let Self { args, cluster, .. } = *self;
        // The tenant gets every shard, so that no group can fail unnoticed.
        let added = if args.faults.contains(&Kind::Grow) { growth::ADDED_SHARDS } else { 0 };
        self.events.push(growth::run(self.run, &args.tenant, added, args.settle));
        let mut placement = replicas::await_full(cluster, args.settle)?;
        self.run.waits.take();
        let mut kinds = faults::injectable(&args.faults, cluster);
        let mut steps = Steps::new(args.seed, cluster);
        let (began, is_once) = (Instant::now(), args.duration.is_zero());
        loop {
            if !is_once {
                steps.random.shuffle(&mut kinds);
            }
            for kind in kinds.iter().take_while(|_| is_once || began.elapsed() < args.duration) {
                placement = self.measure(&steps.draw(*kind))?;
            }
            if kinds.is_empty() || began.elapsed() >= args.duration {
                break;
            }
        }
        ensure!(!self.worst.is_empty(), "nothing was checked: the cluster supports none of --faults");
        ensure!(placement.contains_key("alerting"), "the status does not show the alerting group");
        Ok(())
    }

    /// Takes a step, and judges the clients' waits during it.
    fn measure(&mut self, step: &Step) -> Result<replicas::Placement> {
        self.during = step.kind.name();
        let began = Instant::now();
        let harmed = self.harm(step);
        let ended = Instant::now();
        let repaired = harmed.and_then(|gone| self.mend(step, &gone));
        let repair = repaired.is_ok().then(|| ended.elapsed());
        if let Some(repair) = repair {
            self.note(format!("fully replicated after {repair:.1?}"));
            self.expect(repair <= self.args.settle, format!("the repair took over {:?}", self.args.settle));
            self.await_service(ended, |_| true);
        }
        let period = self.run.waits.take();
        let mut worst = self.worst.remove(&self.during).unwrap_or_default();
        (worst.times, worst.repair) = (worst.times + 1, worst.repair.max(repair));
        for service in Service::ALL {
            let is_excused = !step.owes(service, self.cluster);
            let gap = period.gap(service, if is_excused { ended } else { began });
            let limit = self.args.scaled(service.limit());
            self.expect(gap <= limit, format!("a {} waited {gap:.1?}, over {limit:?}", service.name()));
            let longest = worst.gaps.entry(service).or_default();
            *longest = (gap, is_excused).max(*longest);
        }
        self.worst.insert(self.during.clone(), worst);
        if step.kind == Kind::RollingRestart {
            period.failures().for_each(|failure| self.expect(false, failure));
        }
        repaired
    }

    /// Injects the fault, and waits until the cluster copes. Returns the ingesters that were drained or removed.
    fn harm<'s>(&mut self, step: &'s Step) -> Result<Vec<&'s str>> {
        let cluster = self.cluster;
        let (harmed, owed) = (step.harmed(cluster), |service| step.owes(service, cluster));
        let pages = matches!(step.kind, Kind::ZoneLost | Kind::ZoneMoved);
        if pages || !step.restarts.is_empty() {
            within(self.args.settle, || self.ensure_no_page(Instant::now() - QUIET))?;
        }
        let began = Instant::now();
        for process in &harmed {
            std::fs::write(process.excused(), "")?;
        }
        for action in &step.actions {
            self.injector.begin(action).with_context(|| action.to_string())?;
            self.note(action.to_string());
        }
        if step.kind == Kind::DiskFull {
            ballast::send(cluster, self.args.request_timeout)?;
        }
        if !step.actions.is_empty() {
            std::thread::sleep(step.lasts);
        }
        if !step.restarts.is_empty() {
            self.roll(&step.restarts)?;
            return self.ensure_no_page(began).map(|()| Vec::new());
        }
        let gone = self.type_commands(step)?;
        self.await_service(Instant::now(), owed);
        if pages && let Err(e) = self.await_zone_page(&harmed, began) {
            self.expect(false, format!("{e:#}"));
        }
        Ok(gone)
    }

    /// Ends the fault, and waits for the repair. Only the operator's own commands are undone by commands.
    fn mend(&mut self, step: &Step, gone: &[&str]) -> Result<replicas::Placement> {
        let harmed = step.harmed(self.cluster);
        for process in harmed.iter().filter(|_| step.wipes) {
            self.injector.wipe(&process.name, self.args.settle)?;
            if step.kind == Kind::ZoneMoved && process.plays("ingester") {
                self.injector.relocate(&process.name)?;
            }
        }
        step.actions.iter().try_for_each(|action| self.injector.end(action))?;
        self.note(if step.wipes { "empty replacements start" } else { "end" }.to_owned());
        gone.iter().try_for_each(|name| self.bring_back(step, name))?;
        self.cluster.wait_ready(self.args.settle)?;
        let placement = replicas::await_full(self.cluster, self.args.settle)?;
        for process in harmed {
            // A restart may have removed it.
            let _ = std::fs::remove_file(process.excused());
        }
        Ok(placement)
    }

    fn await_service(&mut self, since: Instant, is_owed: impl Fn(Service) -> bool) {
        let began = Instant::now();
        for service in Service::ALL.into_iter().filter(|service| is_owed(*service)) {
            let patience = self.args.scaled(service.limit()) + IDLE_MAX + self.args.flush_every;
            let served = within(patience.saturating_sub(began.elapsed()), || {
                self.run.waits.has_served(service, since).then_some(()).ok_or(())
            });
            self.expect(served.is_ok(), format!("a client got no {} in {patience:?}", service.name()));
        }
    }

    fn ensure_no_page(&self, since: Instant) -> Result<()> {
        let page = self.pager.own_pages(since).pop();
        page.map_or(Ok(()), |page| bail!("{} paged without a fault: {}", page.id.0, page.text))
    }

    /// Exactly one alert must name the zone and its ingesters.
    fn await_zone_page(&mut self, lost: &[&Process], since: Instant) -> Result<()> {
        let ingesters = lost.iter().filter(|p| p.plays("ingester"));
        let words: BTreeSet<_> = ingesters.flat_map(|p| [p.member(), format!("zone {}", p.zone)]).collect();
        let limit = self.args.scaled(ZONE_PAGE_LIMIT);
        let page = within(limit.saturating_sub(since.elapsed()), || {
            let mut pages = self.pager.own_pages(since).into_iter();
            let page = pages.find(|page| words.iter().all(|word| page.text.to_lowercase().contains(word)));
            page.with_context(|| format!("no page named {words:?} within {limit:?}"))
        })?;
        self.note(format!("{} paged after {:.1?}: {}", page.id.0, page.at - since, page.text));
        ensure!(page.at - since <= limit, "the page took over {limit:?}");
        let alerts: BTreeSet<_> = self.pager.own_pages(page.at).into_iter().map(|page| page.id.0).collect();
        ensure!(alerts.len() == 1, "several alerts paged: {alerts:?}");
        Ok(())
    }

    fn table(&self, out: &mut String) {
        let seconds = |time: Duration| format!("{:.1}", time.as_secs_f64());
        let _ = writeln!(
            out,
            "\n## Longest gaps, in seconds\n\nThe repair counts from the fault's end, as does a gap in parentheses.\n\n\
             | fault | times | {} | repair |\n|---|{}\n| *limit* | | {} | {} |",
            Service::ALL.map(Service::name).join(" | "),
            "--:|".repeat(Service::ALL.len() + 2),
            Service::ALL.map(|service| seconds(self.args.scaled(service.limit()))).join(" | "),
            seconds(self.args.settle),
        );
        for (kind, Worst { times, gaps, repair }) in &self.worst {
            let cell =
                |&(gap, is_excused)| if is_excused { format!("({})", seconds(gap)) } else { seconds(gap) };
            let gaps = gaps.values().map(cell).collect::<Vec<_>>().join(" | ");
            let repair = repair.map_or_else(|| "never".to_owned(), seconds);
            let _ = writeln!(out, "| `{kind}` | {times} | {gaps} | {repair} |");
        }
    }
}
