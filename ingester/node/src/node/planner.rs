//! Surveys the cluster and carries out the planner's steps, while this node leads the metadata.
//!
//! Steps run beside the next surveys, so a long copy delays no change of leader. Nothing is remembered that a new leader would need.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use sextant_cluster_client::{
    AdminError, RemoteAdmin, format,
    lineage::{Creation, Mark},
    message::{RepairRequest, number_of},
    survey::{Survey, group_name, member_name},
};
use sextant_replication::{
    CatchUp, GroupId, NodeId,
    metadata::{
        ALERTING_GROUP, Command, MemberState, MetadataGroup, PlanOptions, State,
        repair::{Repair, plan},
    },
};
use tokio::{
    sync::Mutex,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::IngesterNode;
use crate::tracker::Tracker;

/// The shortest time between two rounds.
const ROUND_MIN: Duration = Duration::from_millis(100);
/// A large cluster copies one shard at a time for this many ingesters.
const INGESTERS_PER_COPY: usize = 4;

/// What only one step at a time may change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Member(NodeId),
    Record(u32),
    Members(GroupId),
    Leader(GroupId),
}

/// A step's subject, and its line in `sextant status`.
fn describe(state: &State, step: &Repair) -> (Subject, String) {
    let name = |node: &NodeId| member_name(state, *node);
    let of =
        |group: &GroupId, text: String| (Subject::Members(*group), format!("{}: {text}", group_name(*group)));
    match step {
        Repair::GiveUp(node) => {
            (Subject::Member(*node), format!("{} is silent, and is replaced", name(node)))
        }
        Repair::FinishDrain(node) => (Subject::Member(*node), format!("{} is drained", name(node))),
        Repair::Record { shard, .. } => {
            (Subject::Record(*shard), format!("shard {shard}: its replicas are recorded"))
        }
        Repair::Reconfigure { group, voters, .. } => {
            of(group, format!("moves to {}", voters.iter().map(name).collect::<Vec<_>>().join(" ")))
        }
        Repair::Replicate { group, node } => of(group, format!("{} opens a copy", name(node))),
        Repair::DropLearner { group, node } => of(group, format!("{} drops its copy", name(node))),
        Repair::Transfer { group, to } => {
            (Subject::Leader(*group), of(group, format!("{} takes the lead", name(to))).1)
        }
    }
}

struct Job {
    text: String,
    is_running: bool,
    copies_shard: bool,
    /// The last attempt's error, and when it ended.
    failure: Option<(String, Instant)>,
}

#[derive(Default)]
struct Jobs {
    tasks: JoinSet<(Subject, Result<(), AdminError>)>,
    by_subject: BTreeMap<Subject, Job>,
}

impl Jobs {
    fn end(&mut self, (subject, result): (Subject, Result<(), AdminError>)) {
        let Some(job) = self.by_subject.remove(&subject) else { return };
        match result {
            Ok(()) => tracing::info!(step = job.text, "a step of the planner is done"),
            Err(error) => {
                tracing::warn!(step = job.text, %error, "a step of the planner failed");
                let failure = Some((error.to_string(), Instant::now()));
                self.by_subject.insert(subject, Job { is_running: false, failure, ..job });
            }
        }
    }

    fn lines(&self) -> Vec<String> {
        let line = |job: &Job| match &job.failure {
            Some((error, _)) => format!("{}: {error}", job.text),
            None => job.text.clone(),
        };
        self.by_subject.values().map(line).collect()
    }
}

impl IngesterNode {
    pub(super) async fn run_planner(&self) {
        let (mut jobs, pause) = (Jobs::default(), self.options.planner_pause);
        loop {
            sleep(ROUND_MIN).await;
            // Only before a survey, which then shows what they did.
            while let Some(Ok(ended)) = jobs.tasks.try_join_next() {
                jobs.end(ended);
            }
            let Some(metadata) = self.metadata().filter(|metadata| metadata.group().is_leader()) else {
                *self.tracker.lock() = Tracker::default();
                self.moving.lock().clear();
                self.until_leading(pause).await;
                continue;
            };
            let known = metadata.state();
            self.round(&metadata, &mut jobs).await;
            *self.moving.lock() = jobs.lines();
            let mut states = metadata.watch();
            let is_news = |state: &Arc<State>| {
                (&state.members, &state.shards, &state.values)
                    != (&known.members, &known.shards, &known.values)
            };
            tokio::select! {
                _ = timeout(pause, states.wait_for(is_news)) => {}
                Some(Ok(ended)) = jobs.tasks.join_next() => jobs.end(ended),
            }
        }
    }

    async fn round(&self, metadata: &MetadataGroup, jobs: &mut Jobs) {
        let (state, mut options) = (metadata.state(), PlanOptions::default());
        let awaits_creation = format::is_new(&state) && Creation::of(&state).is_none();
        if awaits_creation || !format::may_place(&state) {
            return;
        }
        let doubts_bucket = self.tracker.lock().doubts_bucket();
        let request = if doubts_bucket { RepairRequest::ReportAndProbe } else { RepairRequest::Report };
        let survey = Survey::take_with(&self.client, &state, &request).await;
        // A leader that is cut off sees everybody else as silent.
        if !matches!(timeout(super::HELLO_PATIENCE, metadata.group().read_barrier()).await, Ok(Ok(_))) {
            return;
        }
        // One that was given up for its silence may still be running, cut off.
        let is_missed = |node: &NodeId| survey.silent.contains_key(node) || Mark::Silent.is_on(&state, *node);
        if state.members.keys().any(is_missed) {
            self.misses_members.notify_one();
        }
        options.moving_max = options.moving_max.max(survey.reports.len() / INGESTERS_PER_COPY);
        let mut seen =
            self.tracker.lock().observe(&state, &survey, *self.replace_after.lock(), Instant::now());
        if metadata.state().members != state.members {
            return;
        }
        // A running change may remove the preferred leader.
        for (group, view) in &mut seen.groups {
            view.is_settled &= !jobs.by_subject.contains_key(&Subject::Members(*group));
        }
        let mut planned = BTreeSet::new();
        for step in plan(&state, &seen, &options) {
            let (subject, text) = describe(&state, &step);
            planned.insert(subject);
            let copies_shard = matches!(step, Repair::Reconfigure { group, .. } if group < ALERTING_GROUP);
            let copying =
                || jobs.by_subject.values().filter(|job| job.is_running && job.copies_shard).count();
            let last = jobs.by_subject.get(&subject);
            let failure = last.and_then(|job| job.failure.clone());
            if last.is_some_and(|job| job.is_running)
                || failure.as_ref().is_some_and(|(_, at)| at.elapsed() < self.options.planner_pause)
                || (copies_shard && copying() >= options.moving_max)
            {
                continue;
            }
            jobs.by_subject.insert(subject, Job { text, is_running: true, copies_shard, failure });
            let (admin, metadata, state) = (self.admin(), metadata.clone(), state.clone());
            let changing_members = self.changing_members.clone();
            jobs.tasks.spawn(async move {
                (subject, Box::pin(execute(&admin, &metadata, &changing_members, &state, step)).await)
            });
        }
        jobs.by_subject.retain(|subject, job| job.is_running || planned.contains(subject));
    }
}

async fn execute(
    admin: &RemoteAdmin,
    metadata: &MetadataGroup,
    changing_members: &Mutex<()>,
    state: &State,
    step: Repair,
) -> Result<(), AdminError> {
    match step {
        Repair::GiveUp(node) | Repair::FinishDrain(node) => {
            // An operator's command that came after the plan must not be overwritten.
            let _turn = changing_members.lock().await;
            metadata.group().read_barrier().await.map_err(|e| AdminError::Failed(e.to_string()))?;
            if metadata.state().members.get(&node) != state.members.get(&node) {
                return Err(AdminError::Failed("the member has changed since this was planned".to_owned()));
            }
            if matches!(step, Repair::GiveUp(_)) {
                metadata.propose(&Mark::Silent.set(node, true)).await?;
            }
            metadata.propose(&Command::SetMemberState { node, state: MemberState::Left }).await?;
            Ok(())
        }
        Repair::Record { shard, replicas } => {
            let expected = state.shards.get(&shard).map(|record| record.replicas.clone()).unwrap_or_default();
            metadata.propose(&Command::SetReplicas { shard, expected, replicas }).await?;
            Ok(())
        }
        Repair::Reconfigure { group, voters, successor } => {
            let status = admin.status(number_of(group)).await?;
            for node in voters.difference(&status.voters) {
                replicate(admin, group, *node).await?;
            }
            if let Some(to) = successor {
                admin.transfer_leadership(number_of(group), to).await?;
            }
            admin.change_voters(number_of(group), voters).await
        }
        Repair::Replicate { group, node } => replicate(admin, group, node).await,
        Repair::DropLearner { group, node } => admin.remove(number_of(group), node).await,
        Repair::Transfer { group, to } => admin.transfer_leadership(number_of(group), to).await,
    }
}

async fn replicate(admin: &RemoteAdmin, group: GroupId, node: NodeId) -> Result<(), AdminError> {
    admin.open(number_of(group), node).await?;
    match admin.add_learner(number_of(group), node).await? {
        CatchUp::Done => Ok(()),
        CatchUp::Lagging(lag) => Err(AdminError::Lagging { node, lag }),
    }
}
