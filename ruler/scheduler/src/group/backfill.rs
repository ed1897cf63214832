//! Fills in the events of objectives for the times at which their rules did not run (ADR 46).
//!
//! No progress is stored. The total is recorded after the other events, so a step without a total is evaluated again by any holder.

use std::time::Duration;

use sextant_model::{ErrorClass, quote::quote};
use sextant_objectives::{BAD_EVENTS, ID_LABEL, PERIOD_DAYS, TOTAL_EVENTS};
use sextant_proto::{QueryFailure, Steps};
use sextant_rules::{Backfill, Environment, Origin, Rule, RuleGroup, RuleKind};
use tokio::time::{Instant, timeout_at};

use super::Held;
use crate::{BuiltinRules, Source};

const HOUR: i64 = 3_600_000;
const WEEK: i64 = 7 * 24 * HOUR;
const PERIOD: i64 = PERIOD_DAYS * 24 * HOUR;
/// The longest window for which the built-in alerts read the samples of each minute.
const RECENT: i64 = 6 * HOUR;
/// Of one range query.
const STEPS_MAX: i64 = WEEK / 60_000;
/// A series that often pauses has a gap each time. Beyond this many, one query finds those that have no input.
const GAPS_MAX: usize = 16;
/// What is left out after a step that cannot be recorded, since its neighbours are likely to fail too.
const SKIPPED: i64 = 6 * HOUR;
/// A failed query is repeated with this many times fewer steps.
const SHRINK: i64 = 4;

/// How far the samples of one definition are known to be complete.
#[derive(Default)]
pub(super) struct Progress {
    definition: u64,
    /// The time of the first evaluation that may be missing.
    next: i64,
    /// Fewer than usual, after a failure.
    steps_max: Option<i64>,
}

impl Progress {
    /// Notes a successful evaluation, so that a group that keeps up needs no further query.
    pub fn advance(&mut self, time: i64, interval: i64) {
        if time == self.next {
            self.next += interval;
        }
    }
}

/// What to backfill of a group. Durations are milliseconds.
struct Job<'a> {
    rules: &'a [Rule],
    /// Has a result at each step that was recorded.
    recorded: String,
    period: i64,
    chunk: i64,
}

impl<'a> Job<'a> {
    fn of(group: &'a RuleGroup, source: Source, builtin: &BuiltinRules, interval: i64) -> Option<Self> {
        let (rules, period, chunk) = match (source, &group.rules[..]) {
            (Source::Builtin, all) if group.name == builtin.hourly_objectives => (all, PERIOD, WEEK),
            (Source::Builtin, all) if group.name == builtin.recent_objectives => {
                let recordings = all.iter().take_while(|rule| rule.kind == RuleKind::Recording).count();
                (&all[..recordings], RECENT, RECENT / 2)
            }
            (_, all @ [bad, total, ..]) if bad.name == BAD_EVENTS && total.name == TOTAL_EVENTS => {
                (&all[..2], PERIOD, WEEK)
            }
            _ => return None,
        };
        let total = rules.iter().rfind(|rule| rule.name.contains("_total:"))?;
        let id = quote(total.labels.get(ID_LABEL).map_or("", String::as_str));
        let recorded =
            format!("group by (cluster) (last_over_time({}{{{ID_LABEL}={id}}}[{interval}ms]))", total.name);
        Some(Self { rules, recorded, period, chunk })
    }

    async fn fill(&self, backfill: &Backfill<'_>, steps: Steps) -> Result<(), QueryFailure> {
        let mut gaps = backfill.gaps(&self.recorded, steps).await?;
        if let [_, total] = self.rules
            && gaps.len() > GAPS_MAX
        {
            let idle = backfill.gaps(&total.expr, steps).await?;
            gaps.retain(|gap| !idle.contains(gap));
        }
        for gap in gaps {
            for rule in self.rules {
                backfill.record(rule, gap).await?;
            }
        }
        Ok(())
    }
}

impl Held<'_> {
    /// Records the missing evaluations before `due`. It starts no query after half an interval, and the next call continues.
    pub(super) async fn backfill(
        &self,
        (group, definition): (&RuleGroup, u64),
        (environment, origin): (&Environment, &Origin),
        progress: &mut Progress,
        due: i64,
    ) {
        let (interval, now) = (environment.interval, self.ruler.clock.now());
        let Some(job) = Job::of(group, self.id.source, &self.ruler.dependencies.builtin, interval) else {
            return;
        };
        if progress.definition != definition {
            *progress = Progress { definition, ..Progress::default() };
        }
        progress.next = group.next_evaluation(interval, progress.next.max(due - job.period));
        let deadline = Instant::now() + Duration::from_millis(interval.unsigned_abs() / 2);
        let offset = group.query_offset.unwrap_or(environment.default_query_offset);
        let last = group.next_evaluation(interval, due - interval);
        while progress.next <= last && Instant::now() < deadline {
            // The evaluation is not late while it waits for this.
            self.ruler.counters.release(self.id, self.part.index);
            let Ok(_turn) = timeout_at(deadline, self.ruler.backfills.lock()).await else { return };
            let count = progress.steps_max.unwrap_or(job.chunk / interval).clamp(1, STEPS_MAX);
            let end = last.min(progress.next + (count - 1) * interval);
            let steps = Steps::new(progress.next - offset, end - offset, interval);
            let fill = async {
                match &self.queries {
                    Some(queries) if queries.lacks_inputs(&environment.tenant, job.rules, steps).await => {
                        Ok(())
                    }
                    _ => job.fill(&Backfill::new(group, origin, environment, now), steps).await,
                }
            };
            let Err(error) = fill.await else {
                progress.next = end + interval;
                continue;
            };
            let is_too_large = matches!(error.class, ErrorClass::Unprocessable | ErrorClass::Timeout);
            if is_too_large && end > progress.next {
                progress.steps_max = Some(count / SHRINK);
            } else if is_too_large || error.class == ErrorClass::BadRequest {
                tracing::warn!(tenant = %self.id.tenant, group = group.name, %error, "cannot backfill a part of the period");
                (progress.next, progress.steps_max) =
                    (last.min(end + SKIPPED / interval * interval) + interval, None);
            } else {
                tracing::debug!(tenant = %self.id.tenant, group = group.name, %error, "a backfill will be retried");
                progress.steps_max = (error.class == ErrorClass::TooManyRequests).then_some(count / SHRINK);
                return;
            }
        }
    }
}
