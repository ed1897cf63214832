//! Finds what is broken in a [`Case`]. The steps, each a module: index it as a `view`, account for its symptoms in the `ledger`, run the
//! `checks`, `merge` each `suspect` that another reaches, seek the `attribution` to a change, and `judge` the rest.
//!
//! **Architecture Invariant:** no I/O, no training, and no rule that knows an application's names.

#![forbid(unsafe_code)]

mod attribution;
mod case;
mod checks;
mod comparison;
mod curve;
mod directory;
mod finding;
mod grades;
mod judge;
mod ledger;
mod log_line;
mod merge;
#[cfg(test)]
mod scene;
mod shift;
mod snapshot;
mod suspect;
mod tally;
#[cfg(test)]
mod tests;
mod verdict;
mod view;
mod words;

use std::collections::{BTreeMap, BTreeSet};

pub use case::{Backlog, Case, Flow, Harm, Interval, Side, Silence, SilenceScope, SpanDetail, SymptomQuery};
pub use comparison::release::{Cohorts, EndpointComparison};
pub use directory::Directory;
pub use finding::{Category, Evidence, Finding, LIKELY, Object};
pub use ledger::REACH_MAX;
pub use log_line::{ERROR_FIELDS, MESSAGE_FIELDS};
pub use snapshot::{
    Change, FunctionShare, LogPattern, Measure, Name, Queried, Query, Results, Series, Snapshot, Span,
    Statement, TROUBLE_LINES,
};
pub use verdict::{Account, Cohort, Explained, Exposure, Rival, Symptom, Verdict};
pub use view::EXTERNAL;

const SECOND: i64 = 1_000_000_000;
const MINUTE: i64 = 60 * SECOND;
/// Of one result.
pub const FINDINGS_MAX: usize = 1000;

/// One finding for each fault, best first, and at most 1,000.
pub fn diagnose(snapshot: &Snapshot) -> Vec<Finding> {
    all_findings(snapshot).into_iter().take(FINDINGS_MAX).collect()
}

/// The same without a limit. It ends with the standing problems that make a service fail its requests.
pub fn all_findings(snapshot: &Snapshot) -> Vec<Finding> {
    let case = Case::from(snapshot.clone());
    let Verdict { findings, standing } = case.verdict();
    let view = standing.first().and_then(|_| case.index());
    let always_fails =
        |id: &Object| view.as_ref().and_then(|view| view.traffic.services.get(id)?.standing).is_some();
    let is_felt =
        |one: &Explained| one.account.explains.iter().any(|(symptom, _)| always_fails(&symptom.subject));
    findings.into_iter().chain(standing.into_iter().filter(is_felt)).map(|one| one.finding).collect()
}

/// See [`Case::possible_victims`].
pub fn possible_victims(snapshot: &Snapshot, findings: &[Finding]) -> BTreeSet<Object> {
    Case::from(snapshot.clone()).possible_victims(findings)
}

/// See [`Case::onsets`].
pub fn onsets(snapshot: &Snapshot) -> Vec<i64> {
    Case::from(snapshot.clone()).onsets()
}

impl Case {
    /// Finds the symptoms, and accounts for them.
    pub fn verdict(&self) -> Verdict {
        let Some(view) = self.index() else { return Verdict::default() };
        let findings = explain(&view);
        let mut standing = view.into_standing().map_or_else(Vec::new, |view| explain(&view));
        // Broken objects are findings however old they are.
        let known: BTreeSet<_> = findings.iter().map(|one| &one.finding.summary).collect();
        standing
            .retain(|one| one.account.share >= Some(ledger::PART) && !known.contains(&one.finding.summary));
        for Explained { finding, .. } in &mut standing {
            (finding.confidence, finding.since) = (finding.confidence.min(grades::POSSIBLE), None);
        }
        Verdict { findings, standing }
    }

    /// The requested workloads that may suffer from something that the case lacks: all but those that are measured to work.
    pub fn possible_victims(&self, findings: &[Finding]) -> BTreeSet<Object> {
        let Some(view) = self.index() else { return BTreeSet::new() };
        let known = view.cluster.workloads.keys().chain(view.traffic.services.keys());
        let unproven = known.filter(|id| !view.traffic.is_healthy(id) || view.suffers(id));
        let affected = findings.iter().flat_map(|finding| &finding.affected);
        unproven.chain(affected).filter(|id| view.is_requested(id)).cloned().collect()
    }

    /// What each workload directly depends on: those that it calls, and the nodes of its pods.
    pub fn neighbours(&self) -> BTreeMap<Object, BTreeSet<Object>> {
        let mut all = BTreeMap::<_, BTreeSet<_>>::new();
        let Some(view) = self.index() else { return all };
        let callees = view.dependencies.callees.0.iter();
        let callees =
            callees.flat_map(|(id, own)| own.iter().map(move |callee| (id.clone(), callee.clone())));
        let nodes = view.cluster.all("Pod").map(|pod| {
            let id = pod.id();
            (
                view.cluster.owner_of(&id.namespace, &id.name).unwrap_or(id),
                Object::new("Node", "", pod.node()),
            )
        });
        for (workload, neighbour) in view.traffic.edges.keys().cloned().chain(callees).chain(nodes) {
            all.entry(workload).or_default().insert(neighbour);
        }
        all
    }

    /// When each symptom began that still lasts, oldest first.
    pub fn onsets(&self) -> Vec<i64> {
        let Some(view) = self.index() else { return Vec::new() };
        let windows = view.ledger.origins.values().flat_map(|origin| origin.harms.values());
        let mut onsets: Vec<_> = windows.map(|window| window.since).collect();
        onsets.sort_unstable();
        onsets
    }

    fn index(&self) -> Option<view::View<'_>> {
        // No data is that old or new, and arithmetic on times could overflow.
        (0..i64::MAX / 2).contains(&self.snapshot.at).then(|| view::View::new(self))
    }
}

fn explain(view: &view::View<'_>) -> Vec<Explained> {
    let mut suspects = Vec::new();
    for (name, check) in checks::CHECKS {
        for mut suspect in check(view) {
            suspect.finding.check = (*name).to_owned();
            suspects.push(suspect);
        }
    }
    judge::judge(view, &merge::merge(view, suspects))
}

/// The checks that [`diagnose`] runs.
pub fn check_names() -> impl Iterator<Item = &'static str> {
    checks::CHECKS.iter().map(|(name, _)| *name)
}
