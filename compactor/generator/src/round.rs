//! A round of one tenant: count, commit, write.

use std::{
    borrow::Cow,
    sync::{Arc, OnceLock},
};

use sextant_kv::Store;
use sextant_limits::LimitsHandle;
use sextant_model::{ErrorClass, ScopedTenant, TenantId};
use sextant_proto::WriteSink;
use sextant_runtime::fault;
use sextant_security::Authenticator;
use sextant_shard::ShardId;
use sextant_shares::Teams;
use sextant_span_metrics::{Room, RoundTime};
use sextant_storage_table::{TableSource, TableView};

use crate::{
    GeneratorMetrics, Workers,
    checkpoint::{Checkpoint, Checkpoints},
    draft::Draft,
    error::{Error, Result},
    metrics::add,
    past::{Bounds, Counting, late_before_ms},
    progress::Progress,
    samples::{self, KEEP_ALIVE_MS},
};

/// The least time between two warnings about one tenant.
const WARN_EVERY_MS: u64 = 60_000;
/// Counting fewer spans takes about 10 ms, which is not worth a call.
const DIVIDED_SPANS_MIN: u64 = 5_000;
/// A commit includes the unwritten past, so new spans are counted only this often until that is written.
const WRITING_PAST_MS: u64 = 5_000;

/// What the rounds of all tenants share.
#[derive(Clone)]
pub(crate) struct Context {
    pub source: TableSource,
    pub sink: Arc<dyn WriteSink>,
    /// Without one, every checkpoint goes to the bucket.
    pub store: Option<Store>,
    pub limits: LimitsHandle,
    /// Knows the teams. It is set at the start, also for the workers that exist by then.
    pub authenticator: Arc<OnceLock<Authenticator>>,
    pub metrics: Arc<GeneratorMetrics>,
    pub step_rows: u64,
    /// See [`crate::past::TOTALS_MAX`].
    pub past_totals_max: usize,
    pub workers: Option<Arc<dyn Workers>>,
    /// Whether even the smallest rounds are divided.
    pub divides_all: bool,
    /// The shards that did not respond at the start of this pass. Waiting for them would hold up all other tenants.
    pub silent: Vec<ShardId>,
}

impl Context {
    pub(crate) fn room(&self, id: &TenantId) -> Room {
        let stated = self.limits.naming(id).span_metrics_max_label_sets_per_namespace;
        let mut room = Room {
            sets_max: self.limits.of(id).span_metrics_max_label_sets,
            namespace_sets_max: stated.unwrap_or(Room::DEFAULT_NAMESPACE_SETS_MAX),
            ..Room::default()
        };
        if let Some(authenticator) = self.authenticator.get() {
            room.revision = authenticator.revision();
            let members = authenticator.members(id).into_iter();
            let teams =
                Teams::new(members.filter_map(|member| Some((member.team, member.scope.ok()??))).collect());
            room.team_of = Some(Arc::new(move |names: [&str; 2]| teams.of(names)));
        }
        room
    }
}

/// What is cached about a tenant, so that a round without new spans makes no request to the bucket.
#[derive(Default)]
pub(crate) struct Tenant {
    progress: Option<Progress>,
    /// Used until a read fails. Heads keep flushed rows for a while, and are cheaper to read than blocks.
    view: Option<TableView>,
    /// Whether all spans that the shards have reported are counted.
    has_read_all: bool,
    /// Since when every read has left spans for the next.
    backlog_since_ms: Option<i64>,
    /// See [`Bounds::rows_max`].
    rows_max: Option<u64>,
    /// The passes since its last round, if that has left work for the next.
    pub behind_for: Option<u32>,
    is_unfinished: bool,
    has_failed_write: bool,
    pub has_run: bool,
    /// Whether a shard has reported its spans, and not only the bucket its name.
    pub is_reported: bool,
    /// The spans of the last round that had any.
    spans: u64,
    warned_ms: Option<i64>,
    /// The start of the last round that left nothing to count or write, or else of the first round.
    pub current_ms: i64,
}

impl Tenant {
    pub(crate) fn new(now_ms: i64) -> Self {
        Self { current_ms: now_ms, ..Self::default() }
    }

    /// Whether the tenant needs rounds.
    pub(crate) fn has_work(&self) -> bool {
        self.may_read() || self.progress.as_ref().is_some_and(|known| known.checkpoint.has_totals())
    }

    /// Whether the next round is expected to do more than repeat the totals.
    pub(crate) fn may_read(&self) -> bool {
        !self.has_read_all || self.is_unfinished || self.progress.is_none()
    }

    /// Makes the next round read the shards.
    pub(crate) fn wake(&mut self, now_ms: i64) {
        if !self.has_work() {
            self.current_ms = now_ms;
        }
        self.has_read_all = false;
    }

    pub(crate) fn forget_manifest(&mut self) {
        self.view = None;
    }

    /// Returns whether another round should follow at once.
    pub(crate) async fn round(&mut self, context: &Context, id: &TenantId, now_ms: i64) -> bool {
        let mut errors = Vec::new();
        self.has_run = true;
        let advanced = Box::pin(self.advance(context, &id.unrestricted(), now_ms, &mut errors)).await;
        let is_behind = advanced.map_err(|error| errors.push(error)).unwrap_or(false);
        self.has_failed_write = errors.iter().any(|error| matches!(error, Error::Write(_) | Error::Fault(_)));
        let has_past = self.progress.as_ref().is_some_and(|known| known.checkpoint.past.unwritten() > 0);
        let has_backlog = self.backlog_since_ms.is_some();
        let has_more = has_past && !self.has_failed_write || has_backlog && errors.is_empty();
        let is_behind = is_behind || has_more && !self.progress.as_ref().is_some_and(Progress::is_past_held);
        self.behind_for = is_behind.then_some(0);
        self.is_unfinished = is_behind || has_backlog || !errors.is_empty();
        if !self.is_unfinished {
            self.current_ms = now_ms;
        }
        add(&context.metrics.failures, errors.len() as u64);
        if let Some(error) = errors.first()
            && self.warned_ms.is_none_or(|warned| warned.abs_diff(now_ms) >= WARN_EVERY_MS)
        {
            self.warned_ms = Some(now_ms);
            tracing::warn!(tenant = %id, %error, "span metrics are delayed");
        }
        is_behind
    }

    /// An unreadable shard or a failed write goes to `errors`, and does not hold up the rest.
    async fn advance(
        &mut self,
        context: &Context,
        id: &ScopedTenant,
        now_ms: i64,
        errors: &mut Vec<Error>,
    ) -> Result<bool> {
        // Unless the round succeeds, another checkpoint may be the newest.
        let mut progress = self.take_progress(context, id).await?;
        // Completes the last round, if its write failed or its process died.
        errors.extend(samples::write(context, id, &mut progress).await.err());
        // A WAL that takes no samples may be full, and its last room is for alerts.
        let may_replicate =
            !matches!(errors.last(), Some(Error::Write(error)) if error.class == ErrorClass::Unavailable);

        let current = &mut progress.checkpoint;
        let mut time = RoundTime::after(current.time_ms, now_ms);
        // A series that a lost checkpoint began must be zero before its stored samples.
        time.start_ms = current.lost_ms.map_or(time.start_ms, |lost_ms| time.start_ms.min(lost_ms + 1));
        // Late spans do not page, so those that arrive on time must not become late behind a backlog.
        let began_ms = self.backlog_since_ms.unwrap_or(now_ms).min(now_ms);
        // The spans that a lost checkpoint had in its running totals must be there again.
        let read_ms = current.lost_ms.map_or(began_ms, |lost_ms| lost_ms.min(began_ms));
        let late_before_ms = late_before_ms(read_ms, context.limits.late_data_allowance_ms(id));
        let bounds = Bounds::new(self.rows_max, context.past_totals_max);
        let mut draft =
            Draft::new(current, Counting { room: context.room(id), time, late_before_ms, bounds });
        if (!self.has_read_all || current.lost_ms.is_some()) && self.may_count(context, current, now_ms) {
            let workers = context.workers(id, self.spans >= DIVIDED_SPANS_MIN);
            let unread = draft.add_all(context, id, &workers, &mut self.view).await;
            self.has_read_all = unread.is_empty() && !draft.is_behind;
            self.backlog_since_ms = draft.is_behind.then_some(began_ms);
            errors.extend(unread);
            if draft.checkpoint.past.is_exceeded() {
                let rows = draft.spans / draft.cursors.len().max(1) as u64;
                self.rows_max = Some(rows.min(self.rows_max.unwrap_or(u64::MAX)) / 2);
                self.has_read_all = false;
                self.backlog_since_ms = Some(began_ms);
                self.progress = Some(progress);
                return Ok(true);
            }
        }
        let Draft { mut checkpoint, cursors, spans, is_behind, mut counting } = draft;
        // Only the waiting calls may follow, which have a limit of their own.
        counting.bounds.totals_max = usize::MAX;
        if self.has_read_all {
            self.rows_max = None;
        }
        if spans > 0 {
            self.spans = spans;
        }
        let has_waited = checkpoint.waiting.front().is_some_and(|call| call.is_due(time.end_ms));
        // A peer's span may be among those that are still unread.
        if self.has_read_all && (has_waited || checkpoint.lost_ms.is_some()) {
            checkpoint.to_mut().count_unanswered(&counting);
            checkpoint.to_mut().lost_ms = None;
        }
        let is_due = current.has_totals() && current.time_ms.abs_diff(now_ms) >= KEEP_ALIVE_MS;
        if matches!(checkpoint, Cow::Borrowed(_)) && !is_due {
            current.cursors.extend(cursors);
            self.progress = Some(progress);
            return Ok(false);
        }

        let mut next = checkpoint.into_owned();
        next.cursors.extend(cursors);
        next.finish(time);
        if is_behind && next.past.unwritten() < context.past_totals_max / 4 {
            self.rows_max = bounds.rows_max.map(|rows| rows.saturating_mul(2));
        }
        fault::hit("generator.before_commit")?;
        let Some(committed) = progress.commit(context, id, next, may_replicate).await? else {
            return Ok(false);
        };
        add(&context.metrics.rounds, 1);
        add(&context.metrics.spans, spans);
        let committed = self.progress.insert(committed);
        fault::hit("generator.after_commit")?;
        errors.extend(samples::write(context, id, committed).await.err());
        Ok(is_behind)
    }

    /// A backlog waits until its last counts are written. The present goes on meanwhile, unless they take all room.
    fn may_count(&self, context: &Context, current: &Checkpoint, now_ms: i64) -> bool {
        match current.past.unwritten() {
            0 => true,
            unwritten => {
                self.backlog_since_ms.is_none()
                    && unwritten < context.past_totals_max
                    && current.time_ms.abs_diff(now_ms) >= WRITING_PAST_MS
            }
        }
    }

    async fn take_progress(&mut self, context: &Context, id: &TenantId) -> Result<Progress> {
        let checkpoints = Checkpoints::new(&context.source.manifests, id);
        // The write of a version that was replaced would fail again.
        if let Some(known) = self.progress.take().and_then(|known| known.follow(context, id))
            && (!self.has_failed_write || checkpoints.is_newest(&known.checkpoint).await?)
        {
            return Ok(known);
        }
        (self.view, self.has_read_all) = (None, false);
        Progress::load(context, id).await
    }
}
