//! Decides whether a new diagnosis may replace an alert's cause.
//!
//! The grade of a cause is in the fragment of its link. So it is stored wherever the cause is, also by releases that do not know it.

use crate::{Texts, text};

const LIKELY_CAUSE: &str = "likely_cause";
const CAUSE_OBJECT: &str = "cause_object";
pub(crate) const INCIDENT_URL: &str = "incident_url";
/// The annotations that one diagnosis sets together.
pub const CAUSE_NAMES: [&str; 5] = [LIKELY_CAUSE, CAUSE_OBJECT, "affected", "next_step", INCIDENT_URL];
/// Begins the `cause_object` of a cause that a team may not see.
pub const OUTSIDE_SCOPE: &str = "Outside your scope";

const FRAGMENT: &str = "#cause=";
const PARTIAL: &str = "partial";
const LATER: &str = "later";
const ORIGIN: &str = "origin";

/// How good a cause is. Greater is better, and earlier fields count more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Grade {
    /// Whether every read of its diagnosis succeeded.
    pub is_complete: bool,
    /// False for a fault that began long after the alert.
    pub is_timely: bool,
    /// False if it only says where the symptom begins.
    pub is_explained: bool,
}

impl Grade {
    /// Also that of a cause whose link states no grade.
    pub const BEST: Self = Self { is_complete: true, is_timely: true, is_explained: true };

    /// `None` if the annotations name no cause.
    pub fn of(annotations: &Texts) -> Option<Self> {
        name_of(annotations)?;
        let flaws = text(annotations, INCIDENT_URL).rsplit_once(FRAGMENT).map_or("", |(_, flaws)| flaws);
        let lacks = |flaw: &str| flaws.split('-').all(|other| other != flaw);
        Some(Self { is_complete: lacks(PARTIAL), is_timely: lacks(LATER), is_explained: lacks(ORIGIN) })
    }

    /// What states it at the end of a link.
    pub fn fragment(self) -> String {
        let all = [(self.is_complete, PARTIAL), (self.is_timely, LATER), (self.is_explained, ORIGIN)];
        let flaws = Vec::from_iter(all.into_iter().filter(|(is_good, _)| !is_good).map(|(_, flaw)| flaw));
        if flaws.is_empty() { String::new() } else { format!("{FRAGMENT}{}", flaws.join("-")) }
    }
}

/// What identifies the cause. A rule's author may have set only the text.
pub(crate) fn name_of(annotations: &Texts) -> Option<&str> {
    [CAUSE_OBJECT, LIKELY_CAUSE].into_iter().map(|name| text(annotations, name)).find(|name| !name.is_empty())
}

/// Those of the `latest` annotations that may replace `stored` ones. An empty value withdraws an annotation.
///
/// A diagnosed cause gives way only to one that is at least as good. It outlasts the recovery, unless it began long after its alert.
pub fn accepted<'a>(
    stored: &Texts,
    latest: &'a Texts,
) -> impl Iterator<Item = (&'a String, &'a String)> + use<'a> {
    let kept = Grade::of(stored).filter(|_| stored.contains_key(INCIDENT_URL));
    let replaces_cause = match (kept, Grade::of(latest)) {
        (None, _) => true,
        (Some(old), Some(new)) => new >= old,
        (Some(old), None) => !old.is_timely && latest.contains_key(CAUSE_OBJECT),
    };
    latest.iter().filter(move |(name, _)| replaces_cause || !CAUSE_NAMES.contains(&name.as_str()))
}

/// The `stored` annotations after those that are [`accepted`]. What a search has not reported yet keeps its value, so a takeover erases nothing.
pub fn merged(stored: &Texts, latest: &Texts) -> Texts {
    let mut all = stored.clone();
    all.extend(accepted(stored, latest).map(|(name, value)| (name.clone(), value.clone())));
    all.retain(|_, value| !value.is_empty());
    all
}
