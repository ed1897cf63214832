//! Turns a series of surveys into what the planner observes. It adds the durations, and is pure: the caller gives the time.

use std::{collections::BTreeMap, time::Duration};

use sextant_cluster_client::{
    alerting::founders,
    survey::{Survey, groups},
};
use sextant_replication::{
    GroupId, NodeId,
    metadata::{
        MemberState, State,
        repair::{GroupView, Health, Observation},
    },
};
use tokio::time::Instant;

use crate::bucket::PROBE_PATIENCE;

/// The default of `cluster.replace_after`. It is longer than a restart, or the move of a pod with its volume.
pub(crate) const REPLACE_AFTER: Duration = Duration::from_secs(300);
/// The wait instead, if a new ingester has started since a member fell silent.
const SUPERSEDE_AFTER: Duration = Duration::from_secs(15);
/// For this long, a recovered member is not preferred, and a new leader is not moved for balance.
const SETTLE: Duration = Duration::from_secs(15);
/// By then the others have probed the bucket too, and an outage for all moves no leader.
const BUCKET_GRACE: Duration = PROBE_PATIENCE.saturating_add(Duration::from_secs(4));
/// A follower that lacks more entries does not take over.
const LAG_MAX: u64 = 1000;

struct History {
    health: Health,
    since: Instant,
    was_ill: bool,
    is_superseded: bool,
    answered: Option<Instant>,
}

/// What one metadata leader has seen in its term.
#[derive(Default)]
pub(crate) struct Tracker {
    members: BTreeMap<NodeId, History>,
    /// Each group's term, and since when it is known.
    terms: BTreeMap<GroupId, (u64, Instant)>,
    /// When each new ingester joined that has not taken a silent member's place.
    pub(crate) newcomers: Vec<Instant>,
}

impl Tracker {
    /// Whether a new ingester may take this member's place.
    pub(crate) fn is_gone(&self, node: NodeId, now: Instant) -> bool {
        self.members
            .get(&node)
            .is_some_and(|h| h.health == Health::Silent && now - h.since >= SUPERSEDE_AFTER)
    }

    pub(crate) fn doubts_bucket(&self) -> bool {
        self.members.values().any(|history| history.health == Health::NoBucket)
    }

    pub(crate) fn observe(
        &mut self,
        state: &State,
        survey: &Survey,
        replace_after: Duration,
        now: Instant,
    ) -> Observation {
        let mut seen = Observation { has_alerting: founders(state).is_some(), ..Observation::default() };
        for (&node, member) in state.members.iter() {
            let health = survey.reports.get(&node).map_or(Health::Silent, |report| report.health());
            let first = History { health, since: now, was_ill: false, is_superseded: false, answered: None };
            let history = self.members.entry(node).or_insert(first);
            if history.health != health {
                *history = History { health, since: now, was_ill: true, is_superseded: false, ..*history };
            }
            history.answered = history.answered.max((health != Health::Silent).then_some(now));
            let lasted = now - history.since;
            let is_unproven = match health {
                Health::Healthy => history.was_ill && lasted < SETTLE,
                _ => health == Health::NoBucket && lasted < BUCKET_GRACE,
            };
            seen.health.insert(node, if is_unproven { Health::Unproven } else { health });
            let is_missed = health == Health::Silent && member.state == MemberState::Active;
            if is_missed && lasted >= SUPERSEDE_AFTER && !history.is_superseded {
                history.is_superseded =
                    self.newcomers.pop_if(|joined| Some(*joined) > history.answered).is_some();
            }
            if is_missed && (lasted >= replace_after || history.is_superseded) {
                seen.overdue.insert(node);
            }
        }
        seen.groups.extend(groups(state).filter_map(|group| Some((group, self.view(survey, group, now)?))));
        seen
    }

    fn view(&mut self, survey: &Survey, group: GroupId, now: Instant) -> Option<GroupView> {
        let (report, replica) = survey.leader(group)?;
        let term = self.terms.entry(group).or_insert((replica.term, now));
        if term.0 != replica.term {
            *term = (replica.term, now);
        }
        let lacks_it =
            |node: &&NodeId| survey.reports.get(node).is_some_and(|other| other.replica(group).is_none());
        let mut view = GroupView { leader: report.node, ..GroupView::default() };
        view.voters.extend(&replica.voters);
        view.is_joint = report.joint.contains_key(&group.0);
        view.learners.extend(&replica.learners);
        view.unopened.extend(replica.voters.iter().chain(&replica.learners).filter(lacks_it));
        view.lagging.extend(replica.lag.iter().filter(|(_, lag)| **lag >= LAG_MAX).map(|(node, _)| node));
        view.lagging.extend(&view.unopened);
        view.is_settled = now - term.1 >= SETTLE;
        Some(view)
    }
}
