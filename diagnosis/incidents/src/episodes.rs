//! Folds rows into *episodes*: the times during which an alert fired, each with its best cause.

use std::{collections::BTreeMap, ops::RangeInclusive};

use crate::{
    CAUSE_NAMES, Grade, Incident, OUTSIDE_SCOPE, Row, RowKind, Texts, cause::name_of, group::group,
    makes_incident, rows::LOST_AFTER,
};

/// The rows that were read so far.
#[derive(Default)]
pub struct History {
    /// By fingerprint.
    alerts: BTreeMap<String, Alert>,
    bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    Resolved,
    /// Its end was never written.
    Unknown,
    Firing,
}

/// One alert from its start to its end.
#[derive(Clone, Debug)]
pub struct Episode {
    /// Its earliest row that was read, usually the one with which it fired.
    pub row: Row,
    /// When its condition began to hold.
    pub start: i64,
    /// `None` while it fires. In an unknown state, when it was last seen.
    pub end: Option<i64>,
    pub state: State,
    pub cause: Option<Cause>,
}

#[derive(Clone, Debug)]
pub struct Cause {
    pub grade: Grade,
    /// Those of [`CAUSE_NAMES`].
    pub annotations: Texts,
    is_narrower: bool,
    time: i64,
}

#[derive(Default)]
struct Alert {
    /// By `active_at`.
    drafts: BTreeMap<i64, Draft>,
    /// The causes of the rows [`RowKind::Diagnosed`], each with its `active_at`.
    diagnosed: Vec<(i64, Cause)>,
}

/// The rows of an alert with one `active_at`.
struct Draft {
    first: Row,
    start: i64,
    /// The latest times of any row, of one that fires and of one that resolves.
    seen_at: i64,
    fired_at: Option<i64>,
    resolved_at: Option<i64>,
    cause: Option<Cause>,
}

impl History {
    pub fn add(&mut self, row: Row) {
        if !makes_incident(|name| row.labels.get(name).map(String::as_str)) {
            return;
        }
        let alert = self.alerts.entry(row.fingerprint.clone()).or_default();
        let bytes = row.bytes();
        if row.kind == RowKind::Diagnosed {
            if let Some(cause) = Cause::of(&row) {
                alert.diagnosed.push((row.active_at, cause));
                self.bytes += bytes;
            }
        } else if let Some(draft) = alert.drafts.get_mut(&row.active_at) {
            draft.absorb(Draft::of(row));
        } else {
            alert.drafts.insert(row.active_at, Draft::of(row));
            self.bytes += bytes;
        }
    }

    /// About its size in memory, which grows with the episodes and not with their checkpoints.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The incidents that overlap a range, the newest first.
    pub fn incidents(self, range: &RangeInclusive<i64>, now: i64) -> Vec<Incident> {
        let mut incidents = group(self.alerts.into_values().flat_map(|alert| alert.episodes(now)).collect());
        // Nothing is known about the future.
        incidents.retain(|one| one.start <= *range.end() && one.end.unwrap_or(now) >= *range.start());
        incidents
    }
}

impl Alert {
    fn episodes(self, now: i64) -> Vec<Episode> {
        let mut drafts = Vec::from_iter(self.drafts.into_values());
        drafts.sort_by_key(|draft| draft.first.time);
        // Each with whether a later episode has taken its place. Several rule groups may fire the same labels at once.
        let mut joined = Vec::<(Draft, bool)>::new();
        let mut latest = BTreeMap::<String, usize>::new();
        for draft in drafts {
            if let Some(&index) = latest.get(&draft.first.rule_group)
                && let (before, is_replaced) = &mut joined[index]
                && before.end().is_none()
                && before.seen_at <= draft.first.time
            {
                // The sender of a posted alert may change its start while it fires.
                if draft.first.rule_group.is_empty() && draft.first.kind != RowKind::Firing {
                    before.absorb(draft);
                    continue;
                }
                *is_replaced = true;
            }
            latest.insert(draft.first.rule_group.clone(), joined.len());
            joined.push((draft, false));
        }
        joined.sort_by_key(|(draft, _)| draft.start);
        for (since, cause) in self.diagnosed {
            // An Alertmanager knows only when the alert fired, which may be after its start.
            let begun = joined.partition_point(|(draft, _)| draft.start <= since);
            if let Some((draft, _)) = joined[..begun].last_mut()
                && since <= draft.seen_at
                && draft.end().is_none_or(|end| cause.time <= end)
            {
                draft.offer(cause);
            }
        }
        joined.into_iter().map(|(draft, is_replaced)| draft.finish(is_replaced, now)).collect()
    }
}

impl Draft {
    fn of(row: Row) -> Self {
        Self {
            start: row.active_at.min(row.time),
            seen_at: row.time,
            fired_at: (row.kind == RowKind::Firing).then_some(row.time),
            resolved_at: (row.kind == RowKind::Resolved).then_some(row.time),
            cause: Cause::of(&row),
            first: row,
        }
    }

    fn absorb(&mut self, other: Self) {
        self.start = self.start.min(other.start);
        self.seen_at = self.seen_at.max(other.seen_at);
        self.fired_at = self.fired_at.max(other.fired_at);
        self.resolved_at = self.resolved_at.max(other.resolved_at);
        if let Some(cause) = other.cause {
            self.offer(cause);
        }
        if (other.first.time, other.first.kind) < (self.first.time, self.first.kind) {
            self.first = other.first;
        }
    }

    fn offer(&mut self, cause: Cause) {
        if self.cause.as_ref().is_none_or(|best| cause.rank() > best.rank()) {
            self.cause = Some(cause);
        }
    }

    /// A posted alert that has expired may fire again with the same start. A checkpoint that races with the end does not undo it.
    fn end(&self) -> Option<i64> {
        self.resolved_at.filter(|_| self.resolved_at >= self.fired_at)
    }

    fn finish(self, is_replaced: bool, now: i64) -> Episode {
        let (state, end) = match self.end() {
            Some(end) => (State::Resolved, Some(end)),
            None if is_replaced || now.saturating_sub(self.seen_at) > LOST_AFTER => {
                (State::Unknown, Some(self.seen_at))
            }
            None => (State::Firing, None),
        };
        Episode { row: self.first, start: self.start, end, state, cause: self.cause }
    }
}

impl Cause {
    /// A fault that began long after an alert must not tie it to that fault's incident.
    fn of(row: &Row) -> Option<Self> {
        let grade = Grade::of(&row.annotations).filter(|grade| grade.is_timely)?;
        let mut annotations = row.annotations.clone();
        annotations.retain(|name, _| CAUSE_NAMES.contains(&name.as_str()));
        let cause = Self { grade, annotations, is_narrower: row.is_narrower, time: row.time };
        (!(cause.is_narrower && cause.name().starts_with(OUTSIDE_SCOPE))).then_some(cause)
    }

    /// It is equal for the alerts of one fault.
    pub fn name(&self) -> &str {
        name_of(&self.annotations).unwrap_or_default()
    }

    /// A later diagnosis has seen more.
    fn rank(&self) -> (Grade, bool, i64, &Texts) {
        (self.grade, !self.is_narrower, self.time, &self.annotations)
    }
}
