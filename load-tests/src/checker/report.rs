//! The report of a run: seed, faults, counts and findings. The same Markdown is printed and stored in
//! `load-tests/results/`.

use std::{
    collections::BTreeMap,
    fmt::Write,
    sync::{PoisonError, atomic::Ordering::Relaxed},
    time::Duration,
};

use super::{
    clients::{Counts, Run, outcomes},
    faults::Fault,
    inject::Event,
    ledger::Findings,
};
use crate::cluster::Cluster;

/// Up to this many faults are always listed individually.
const FAULTS_LISTED: usize = 50;

/// A comparison of all written data with the stored data.
pub struct Comparison {
    /// The source that was read.
    pub what: String,
    /// The findings, or the error that prevented the comparison.
    pub found: Result<Findings, String>,
}

/// The results of a run.
pub struct Outcome<'a> {
    /// The run.
    pub run: &'a Run,
    /// The cluster.
    pub cluster: &'a Cluster,
    /// How long clients wrote and read.
    pub duration: Duration,
    /// The planned faults.
    pub schedule: &'a [Fault],
    /// The actual fault events.
    pub happened: Vec<Event>,
    /// Requested kinds of faults that this cluster does not support, with the reason.
    pub left_out: Vec<String>,
    /// Other errors, such as failed threads, flushes or readiness checks.
    pub troubles: Vec<String>,
    /// The sections that `--healing` adds.
    pub healing: String,
    /// The comparisons at the end.
    pub comparisons: Vec<Comparison>,
}

impl<'a> Outcome<'a> {
    /// The outcome of a run that ends now, with only what its clients have found.
    pub fn new(run: &'a Run, cluster: &'a Cluster) -> Self {
        Self {
            run,
            cluster,
            duration: run.began.elapsed(),
            schedule: &[],
            happened: Vec::new(),
            left_out: Vec::new(),
            troubles: Vec::new(),
            healing: String::new(),
            comparisons: Vec::new(),
        }
    }

    /// Returns a description of every failure. Empty if the run passed.
    pub fn wrong(&self) -> Vec<String> {
        let mut wrong = self.troubles.clone();
        wrong.extend(self.happened.iter().filter(|e| !e.done).map(|e| e.what.clone()));
        let counts = &self.run.counts;
        let mut count = |n: u64, what: &str| {
            if n > 0 {
                wrong.push(format!("{n} {what}"));
            }
        };
        for (kind, (n, _)) in &*counts.violations.lock().unwrap_or_else(PoisonError::into_inner) {
            count(*n, &format!("inconsistent reads: {kind:?}"));
        }
        count(
            counts.refusals.lock().unwrap_or_else(PoisonError::into_inner).0,
            "writes permanently rejected",
        );
        count(counts.gave_up.load(Relaxed), "writes not acknowledged in time");
        let outage = counts.longest_read_outage_ms.load(Relaxed);
        if Duration::from_millis(outage) > self.run.retry_for {
            wrong.push(format!("no read succeeded for {outage} ms"));
        }
        if outcomes(&self.run.ledgers).0 == 0 || counts.reads.load(Relaxed) == 0 {
            wrong.push("nothing was checked: no write was acknowledged or no read succeeded".to_owned());
        }
        for c in &self.comparisons {
            match &c.found {
                Ok(f) if f.is_clean() => {}
                Ok(f) => wrong.push(format!(
                    "{}: {} missing, {} duplicated, {} unexpected",
                    c.what, f.missing, f.doubled, f.foreign
                )),
                Err(e) => wrong.push(format!("{}: {e}", c.what)),
            }
        }
        wrong
    }

    /// Formats the report as Markdown.
    pub fn markdown(&self) -> String {
        let mut out = String::new();
        let run = self.run;
        let shape = &run.shape;
        let roles: Vec<&str> =
            self.cluster.processes.iter().filter(|p| p.is_sextant()).map(|p| p.name.as_str()).collect();
        let _ = writeln!(
            out,
            "# Checker, seed {}\n\n{} s; {} writers of {} series each, a request every {} ms; {} shards, replication {}: {}.\n",
            run.seed,
            self.duration.as_secs(),
            shape.writers,
            shape.series,
            shape.interval_ms,
            self.cluster.shards,
            self.cluster.replication,
            roles.join(", ")
        );
        let wrong = self.wrong();
        if wrong.is_empty() {
            out.push_str("**Passed.**\n\n");
        } else {
            let _ = writeln!(out, "**Failed:** {}.\n", wrong.join("; "));
        }
        self.counts(&mut out);
        self.comparisons(&mut out);
        out.push_str(&self.healing);
        let counts = &run.counts;
        let violations = counts.violations.lock().unwrap_or_else(PoisonError::into_inner);
        for (kind, (_, examples)) in &*violations {
            list(&mut out, &format!("Inconsistent reads: {kind:?}"), examples.iter().cloned());
        }
        let refusals = counts.refusals.lock().unwrap_or_else(PoisonError::into_inner);
        list(&mut out, "Permanently rejected writes", refusals.1.iter().cloned());
        self.faults(&mut out, wrong.is_empty());
        list(&mut out, "Skipped fault types", self.left_out.iter().cloned());
        let errors = counts.errors.lock().unwrap_or_else(PoisonError::into_inner);
        let mut errors: Vec<(&String, &u64)> = errors.iter().collect();
        errors.sort_by_key(|(_, n)| std::cmp::Reverse(**n));
        list(&mut out, "Client errors", errors.iter().take(30).map(|(e, n)| format!("{n} × {e}")));
        out
    }

    fn counts(&self, out: &mut String) {
        let run = self.run;
        let Counts {
            retried,
            abandoned,
            left,
            gave_up,
            repeated,
            slowest_write_ms,
            reads,
            read_errors,
            longest_read_outage_ms,
            flushes,
            flush_errors,
            ..
        } = &run.counts;
        let (acknowledged, unknown) = outcomes(&run.ledgers);
        let kinds = |of: &[super::answers::Wrong]| run.counts.wrong(of);
        use super::answers::Wrong::{Backwards, Doubled, Foreign, Partial, Stale};
        let rows = [
            ("requests", acknowledged + unknown),
            ("acknowledged", acknowledged),
            ("unknown", unknown),
            ("… abandoned on purpose after the first failure", abandoned.load(Relaxed)),
            ("… response not awaited", left.load(Relaxed)),
            ("… not acknowledged in time", gave_up.load(Relaxed)),
            ("retries", retried.load(Relaxed)),
            ("acknowledged requests resent to another distributor", repeated.load(Relaxed)),
            ("slowest acknowledgement, ms", slowest_write_ms.load(Relaxed)),
            ("reads", reads.load(Relaxed)),
            ("read errors", read_errors.load(Relaxed)),
            ("longest time without a successful read, ms", longest_read_outage_ms.load(Relaxed)),
            ("stale reads", kinds(&[Stale])),
            ("monotonic violations", kinds(&[Backwards])),
            ("partial results", kinds(&[Partial])),
            ("duplicated or unexpected rows in reads", kinds(&[Doubled, Foreign])),
            ("flushes", flushes.load(Relaxed)),
            ("flush errors", flush_errors.load(Relaxed)),
        ];
        out.push_str("| | |\n|---|---:|\n");
        for (name, n) in rows {
            let _ = writeln!(out, "| {name} | {n} |");
        }
    }

    /// Lists each fault with its time. If a passing run had many faults, lists only counts by kind, because the seed
    /// reproduces them.
    fn faults(&self, out: &mut String, all_is_well: bool) {
        let title = match self.schedule.len() {
            0 => "Events".to_owned(),
            planned => format!("Faults ({planned} planned)"),
        };
        if !all_is_well || self.schedule.len() <= FAULTS_LISTED {
            let happened = self.happened.iter().map(|e| format!("{:.1} s: {}", e.at.as_secs_f64(), e.what));
            return list(out, &title, happened);
        }
        let mut kinds = BTreeMap::<String, usize>::new();
        for fault in self.schedule {
            *kinds.entry(fault.action.kind()).or_default() += 1;
        }
        list(out, &title, kinds.iter().map(|(kind, n)| format!("{n} × {kind}")));
    }

    fn comparisons(&self, out: &mut String) {
        out.push_str(
            "\n| final check | acknowledged, stored | unknown, stored | unknown, absent | missing | duplicated | unexpected |\n\
             |---|---:|---:|---:|---:|---:|---:|\n",
        );
        for Comparison { what, found } in &self.comparisons {
            let _ = match found {
                Ok(f) => writeln!(
                    out,
                    "| {what} | {} | {} | {} | {} | {} | {} |",
                    f.acknowledged, f.unknown_there, f.unknown_absent, f.missing, f.doubled, f.foreign
                ),
                Err(e) => writeln!(out, "| {what} | {e} | – | – | – | – | – |"),
            };
        }
        for Comparison { what, found } in &self.comparisons {
            let Ok(f) = found else { continue };
            let lost = f.lost.iter().map(|(&writer, &(first, last))| {
                let at = |n| self.run.ledgers[writer].acknowledged_at(n).as_secs_f64();
                format!(
                    "writer {writer}: samples are missing from requests {first} to {last}, acknowledged at {:.1} to {:.1} s",
                    at(first),
                    at(last)
                )
            });
            list(out, what, lost.chain(f.examples.iter().cloned()));
        }
    }
}

/// Appends a section, unless there are no items.
pub fn list(out: &mut String, title: &str, items: impl Iterator<Item = String>) {
    let mut items = items.peekable();
    if items.peek().is_some() {
        let _ = writeln!(out, "\n## {title}\n");
    }
    for item in items {
        let _ = writeln!(out, "- {}", item.replace('\n', " "));
    }
}
