//! Prints when the built-in rules page, as Markdown.

use std::{collections::BTreeMap, fs, path::PathBuf, time::Duration};

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum, builder::PossibleValuesParser, value_parser};
use humantime::parse_duration;
use sextant_paging::{Convention, Effect, Incident, Outcome, Rules, Timing, Trial, Week, lone_failures};

/// A fault that has not paged after this many seconds counts as missed.
const PATIENCE: f64 = 900.0;
/// Events of a service are listed with its page if they ended at most this many seconds earlier.
const RECENT: f64 = 900.0;

/// Evaluates the built-in rules on simulated services, in simulated time. Fails if a healthy service pages, or a page is late.
#[derive(Parser)]
struct Args {
    #[arg(value_enum, default_values = ["errors", "latency", "harm", "lone", "week"])]
    measurements: Vec<Measurement>,
    /// Play only these conventions.
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(Convention::SETS.map(|(name, _)| name)))]
    only: Vec<String>,
    /// Evaluate these rule files instead of the built-in ones.
    #[arg(long, num_args = 1..)]
    rules: Vec<PathBuf>,
    /// How many onsets within a minute are tried.
    #[arg(long, default_value_t = 12, value_parser = value_parser!(u32).range(1..=60))]
    onsets: u32,
    /// For each onset, how many delays of the next scrape are tried.
    #[arg(long, default_value_t = 7, value_parser = value_parser!(u32).range(1..=30))]
    delays: u32,
    /// How long samples take to arrive, in `errors` and `latency`.
    #[arg(long, default_value = "5s", value_parser = parse_duration)]
    delivery: Duration,
    /// The time between scrapes in those two, at least 1s.
    #[arg(long, default_value = "30s", value_parser = parse_duration)]
    interval: Duration,
    /// How long a service is healthy before its fault.
    #[arg(long, default_value = "30m", value_parser = parse_duration)]
    history: Duration,
    /// The services of the healthy week.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u16).range(1..=1000))]
    services: u16,
    #[arg(long, default_value_t = 7, value_parser = value_parser!(u16).range(1..=31))]
    days: u16,
    /// The length of a day, at least 10m. A shorter one has the same events, so more of them coincide.
    #[arg(long, default_value = "24h", value_parser = parse_duration)]
    day: Duration,
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

#[derive(Clone, Copy, ValueEnum)]
enum Measurement {
    /// 40% of the requests fail, which must page within 120 seconds.
    Errors,
    /// Requests take ten times as long, which must page within 300 seconds.
    Latency,
    /// The wait for faults of several sizes.
    Harm,
    /// Services fail one request each.
    Lone,
    /// Healthy services.
    Week,
}

struct Bench {
    args: Args,
    rules: Rules,
    sets: Vec<(&'static str, &'static [Convention])>,
}

fn main() -> Result<()> {
    let args = Args::parse();
    ensure!(args.day >= Duration::from_secs(600), "--day must be at least 10m");
    ensure!(args.interval >= Duration::from_secs(1), "--interval must be at least 1s");
    let read = |path: &PathBuf| {
        let name = path.display().to_string();
        fs::read_to_string(path).context(name.clone()).map(|text| (name, text))
    };
    let files = args.rules.iter().map(read).collect::<Result<Vec<_>>>()?;
    let rules = if files.is_empty() { Rules::Builtin } else { Rules::Files(files) };
    let is_chosen = |(name, _): &(&str, _)| args.only.is_empty() || args.only.iter().any(|only| only == name);
    let bench = Bench { sets: Convention::SETS.into_iter().filter(is_chosen).collect(), rules, args };
    let mut is_met = true;
    for measurement in &bench.args.measurements {
        is_met &= match measurement {
            Measurement::Errors => bench.waits(Effect::Failing(0.4), 120.0)?,
            Measurement::Latency => bench.waits(Effect::Slower(10.0), 300.0)?,
            Measurement::Harm => bench.harm()?,
            Measurement::Lone => bench.lone()?,
            Measurement::Week => bench.week()?,
        };
    }
    ensure!(is_met, "a page was false, late or missing");
    Ok(())
}

impl Bench {
    fn incident(&self, effect: Effect, duration: f64) -> Incident {
        let Args { onsets, delays, history, seed, .. } = self.args;
        Incident { effect, history: history.as_secs_f64(), duration, onsets, delays, seed }
    }

    fn waits(&self, effect: Effect, allowed: f64) -> Result<bool> {
        println!(
            "## Seconds until the page: {effect:?}\n\n| conventions | trials | least | median | most | most in a release | late | alerts |"
        );
        println!("|---|--:|--:|--:|--:|--:|--:|---|");
        let (incident, mut wrong) = (self.incident(effect, 1.5 * allowed), Vec::new());
        let timing =
            Timing { interval: self.args.interval.as_secs_f64(), delivery: self.args.delivery.as_secs_f64() };
        for set in self.sets.chunks(1) {
            let trials = incident.play_timed(&self.rules, set, timing)?;
            let [least, median, most] = spread(trials.iter());
            let [.., in_release] = spread(trials.iter().filter(|trial| trial.is_release));
            let late = Vec::from_iter(
                trials.iter().filter(|trial| !(0.0..=allowed).contains(&trial.wait())).cloned(),
            );
            let alerts =
                tally(trials.iter().flat_map(|trial| &trial.pages).map(|(_, page)| page.label("alertname")));
            println!(
                "| {} | {} | {least:.0} | {median:.0} | {most:.0} | {in_release:.0} | {} | {alerts} |",
                set[0].0,
                trials.len(),
                late.len()
            );
            wrong.extend(late.into_iter().max_by(|a, b| a.wait().total_cmp(&b.wait())));
        }
        println!();
        for trial in &wrong {
            let Trial { set, is_release, second, delay, .. } = trial;
            let pages = Vec::from_iter(
                trial.pages.iter().map(|(wait, page)| format!("{} after {wait:.0} s", page.labels)),
            );
            println!(
                "- {set}, at second {second}, scraped {delay:.1} s later, in a release: {is_release}. Pages: [{}]",
                pages.join(", ")
            );
        }
        Ok(wrong.is_empty())
    }

    fn harm(&self) -> Result<bool> {
        println!(
            "## Seconds until the page, in all conventions\n\n| fault | least | median | most |\n|---|--:|--:|--:|"
        );
        let failing = [0.07, 0.1, 0.2, 0.4, 0.7, 1.0].map(Effect::Failing);
        let mut is_falling = true;
        for effects in [&failing[..], &[6.0, 10.0, 30.0, 100.0].map(Effect::Slower)] {
            let mut medians = Vec::new();
            for effect in effects {
                let [least, median, most] =
                    spread(self.incident(*effect, PATIENCE).play(&self.rules, &self.sets)?.iter());
                println!("| {effect:?} | {least:.0} | {median:.0} | {most:.0} |");
                medians.push(median);
            }
            is_falling &= medians.is_sorted_by(|a, b| a >= b);
        }
        println!();
        Ok(is_falling)
    }

    fn lone(&self) -> Result<bool> {
        let outcome = lone_failures(&self.rules, &self.sets, self.args.seed)?;
        println!("## One failed request\n\n{}\n", summary(&outcome));
        for page in &outcome.pages {
            println!("- {}: {}", page.labels, page.description);
        }
        Ok(outcome.pages.is_empty())
    }

    fn week(&self) -> Result<bool> {
        let Args { services, days, day, seed, .. } = self.args;
        let week = Week { services: services.into(), days: days.into(), day: day.as_secs_f64(), seed };
        let (apps, outcome) = (week.apps(&self.sets), week.play(&self.rules, &self.sets)?);
        println!(
            "## {services} healthy services, for {days} days of {}\n\n{}\n",
            humantime::format_duration(day),
            summary(&outcome)
        );
        for page in &outcome.pages {
            println!("- {}: {}", page.labels, page.description);
            for service in apps
                .iter()
                .filter(|app| app.namespace == page.label("namespace"))
                .flat_map(|app| &app.services)
            {
                println!(
                    "  It has {:.3} requests a second, of {:.3} s, and {:.3}% fail.",
                    service.rate,
                    service.median,
                    100.0 * service.failing
                );
                for event in service
                    .events
                    .iter()
                    .filter(|event| (event.during.start..event.during.end + RECENT).contains(&page.time))
                {
                    let (before, seconds) =
                        (page.time - event.during.start, event.during.end - event.during.start);
                    let pod = event.pod.map_or(String::new(), |pod| format!(" in pod {pod}"));
                    println!("  - {before:.0} s earlier, for {seconds:.0} s{pod}: {:.2?}", event.effect);
                }
            }
        }
        Ok(outcome.pages.is_empty())
    }
}

/// The least, the median and the longest wait.
fn spread<'a>(trials: impl Iterator<Item = &'a Trial>) -> [f64; 3] {
    let mut waits = Vec::from_iter(trials.map(Trial::wait));
    waits.sort_by(f64::total_cmp);
    [0, waits.len() / 2, waits.len() - 1].map(|index| waits[index])
}

fn summary(outcome: &Outcome) -> String {
    let Outcome { pages, warnings, requests, queries, series_read, samples_read } = outcome;
    format!(
        "{requests} requests gave {} pages. Other alerts: {}. The rules made {queries} queries, which read {series_read} series and {samples_read} samples.",
        pages.len(),
        tally(warnings.iter().map(|page| page.label("alertname")))
    )
}

fn tally<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let mut counts = BTreeMap::<_, usize>::new();
    for name in names {
        *counts.entry(name).or_default() += 1;
    }
    let texts = Vec::from_iter(counts.iter().map(|(name, count)| format!("{count} {name}")));
    if texts.is_empty() { "none".to_owned() } else { texts.join(", ") }
}
