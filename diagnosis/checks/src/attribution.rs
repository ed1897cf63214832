//! Weighs the changes that may have caused a suspect. The best is blamed if more than its time speaks for it, or if it was made to the
//! suspect itself. Those that it does not clearly beat are its rivals.

mod edits;
mod neighbours;
mod releases;

use sextant_kubernetes::FieldChange;

use self::releases::{matters, took_effect};
use crate::{
    Category, Change, Evidence, Exposure, Object, Rival, SECOND, grades,
    shift::CERTAIN,
    suspect::Suspect,
    view::{Row, View, amount},
    words::has_any,
};

/// Watches and samples may date a symptom this long before its cause.
const SKEW: i64 = 10 * SECOND;
/// A symptom began with a change if it shows this soon after the change took effect.
const PROMPT: i64 = 45 * SECOND;

/// What speaks for a change, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
enum Support {
    /// It took effect as the symptom began, on a workload that neither calls the suspect nor is called by it.
    Distant,
    /// The same on one that does, or on another object around it.
    Timing,
    /// It also altered something on the way of the bad requests. The number orders such changes.
    Sign(f64),
    /// It took effect on the suspect itself as the symptom began.
    Place,
    /// The requests or pods that it reached are bad, and the others are not. The value is the z-score.
    Comparison(f64),
    /// It touched the setting that a check found at fault.
    Setting,
}

/// A sign that needs no measuring: calls that were not there before, or pods that serve none.
const PLAIN_SIGN: Support = Support::Sign(f64::MAX);

struct Candidate<'a> {
    change: Row<'a, Change>,
    /// The workload that it was made to, or that reads it.
    workload: Object,
    is_own: bool,
    support: Support,
    why: &'static str,
    evidence: Vec<Evidence>,
    exposure: Option<Exposure>,
}

impl<'a> Candidate<'a> {
    fn new(change: Row<'a, Change>, support: Support, why: &'static str) -> Self {
        let (workload, is_own) = (change.object.clone(), support >= Support::Place);
        Self { change, workload, is_own, support, why, evidence: Vec::new(), exposure: None }
    }

    fn beats(&self, other: &Self) -> bool {
        match (self.support, other.support) {
            _ if self.workload == other.workload || self.change.object == other.change.object => true,
            (Support::Comparison(own), Support::Comparison(next)) => own >= CERTAIN && own >= 1.5 * next,
            (Support::Comparison(own), _) => self.is_own || own >= CERTAIN,
            (_, Support::Distant) => true,
            (own, _) => own == Support::Setting || (self.is_own && other.is_own),
        }
    }

    fn rival(&self) -> Rival {
        let Change { object, summary, .. } = self.change.value;
        let summary = if summary.is_empty() { format!("{object} changed") } else { summary.clone() };
        let test = format!("Revert the change to {object}, and see whether the symptom ends.");
        Rival::new(object, format!("{summary}. {}", self.why), test)
    }
}

pub fn attach_change(view: &View<'_>, suspect: &mut Suspect) {
    let setting = of_setting(view, suspect);
    // A limit did no harm while there was room below it.
    let growth = neighbours::competitor(view, suspect).filter(|growth| {
        setting.as_ref().is_none_or(|limit| growth.change.time > limit.change.time + PROMPT)
    });
    let mut candidates = match growth.or(setting) {
        Some(candidate) => vec![candidate],
        None => {
            let mut own = releases::own(view, suspect);
            own.extend(neighbours::all(view, suspect));
            own
        }
    };
    // Among equals, the order above decides.
    candidates.sort_by(|a, b| b.support.partial_cmp(&a.support).unwrap_or(std::cmp::Ordering::Equal));
    let Some(best) = candidates.first().filter(|best| best.support > Support::Timing) else {
        suspect.rivals.splice(..0, candidates.iter().map(Candidate::rival));
        return;
    };
    suspect.rivals = candidates.iter().filter(|other| !best.beats(other)).map(Candidate::rival).collect();
    let (change, finding) = (best.change, &mut suspect.finding);
    if !best.is_own && best.support < Support::Comparison(CERTAIN) {
        let summary = format!("{} may have a fault of its own", finding.object);
        suspect.rivals.insert(0, Rival::new(&finding.object, summary, best.rival().test));
    }
    // The fault is in the changed object rather than in the workload that suffers from it.
    if change.object != finding.object && !view.was_deleted(&finding.object) {
        finding.summary = format!("{} changed, and {}", change.object, finding.summary);
        finding.object = change.object.clone();
        finding.category = match (&*change.object.kind, finding.category) {
            ("Service", _) => Category::Service,
            ("ConfigMap" | "Secret", Category::Crash | Category::Errors | Category::Probe) => {
                Category::Config
            }
            (_, category) => category,
        };
    }
    if finding.category == Category::Errors && change.category == "scale" {
        finding.category = Category::Scale;
    }
    finding.evidence.insert(
        finding.evidence.len().min(1),
        change.query.shows(format!("{}. {}", change.summary, best.why)),
    );
    // A cohort of the suspect's own has already said the same.
    if let Some(comparison) = best.evidence.first().filter(|_| !best.is_own || suspect.confined_to.is_none())
    {
        finding.summary = format!("{}. {}", finding.summary.trim_end_matches('.'), comparison.claim);
        finding.evidence.splice(..0, best.evidence.iter().cloned());
        suspect.exposure.clone_from(&best.exposure);
    }
    finding.confidence += (1.0 - finding.confidence) * grades::FOR_CHANGE;
    finding.next_step = format!(
        "Review the change to {}, and revert it if it was a mistake. {}",
        change.object, finding.next_step
    );
    finding.change = Some(change.value.clone());
}

/// The last change, before the symptom, to a setting that the check found at fault.
fn of_setting<'a>(view: &View<'a>, suspect: &Suspect) -> Option<Candidate<'a>> {
    let touching = suspect.settings.iter().flat_map(|(object, fields)| {
        let touches = move |field: &FieldChange| {
            !(suspect.may_be_release && is_relief(field)) && touches(field, fields)
        };
        view.changes.of(object).iter().filter(move |change| match change.diff.is_empty() {
            true => fields.is_empty() && (view.was_deleted(object) || restricts(object)),
            false => change.diff.iter().any(touches),
        })
    });
    let since = suspect.finding.since.unwrap_or(view.at);
    // A workload that ran well with a setting was not broken by it.
    let is_timely = |change: &Change| match view.cluster.workloads.get(&change.object) {
        Some(workload) if suspect.may_be_release => since <= took_effect(workload, change) + 4 * PROMPT,
        _ => true,
    };
    let is_read = |change: &Change| {
        let workloads = suspect.workloads.iter().filter_map(|id| view.cluster.workloads.get(id));
        let mut readers = workloads.filter(|workload| workload.data().contains(&change.object)).peekable();
        change.diff.is_empty()
            || readers.peek().is_none()
            || readers.any(|reader| change.diff.iter().any(|field| matters(view, reader, change, field)))
    };
    let change = touching
        .filter(|change| change.time <= since + suspect.slack + SKEW && is_timely(change) && is_read(change))
        .max_by_key(|change| change.time)?;
    Some(Candidate::new(*change, Support::Setting, "It touched the setting that is at fault"))
}

/// Whether an edit concerns one of the parts of field paths, which `|` separates.
pub fn touches(field: &FieldChange, fields: &str) -> bool {
    let mut nested =
        [&field.old, &field.new].into_iter().filter(|value| value.is_object() || value.is_array());
    has_any(&field.path, fields) || nested.any(|value| has_any(&value.to_string(), fields))
}

/// Whether a limit of a container was raised or removed.
fn is_relief(field: &FieldChange) -> bool {
    field.path.contains("resources.limits")
        && amount(&field.old).is_some_and(|old| amount(&field.new).is_none_or(|new| new > old))
}

/// Whether creating the object can break what worked.
fn restricts(object: &Object) -> bool {
    has_any(&object.kind, "Policy|Webhook|ResourceQuota|LimitRange|Job")
}
