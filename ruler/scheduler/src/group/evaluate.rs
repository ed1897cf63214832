//! Evaluates a group on its grid, and follows changes of its definition.

use std::{sync::Arc, time::Duration};

use prost::Message;
use serde_json::json;
use sextant_alert::{AlertMemory, owner};
use sextant_limits::TenantLimits;
use sextant_model::ScopedTenant;
use sextant_rules::{AlertState, CLUSTER_LABEL, Environment, GroupEvaluator, Origin, RuleGroup, RuleKind};
use tokio::time::{Instant, sleep};
use xxhash_rust::xxh3::xxh3_64;

use super::{Held, backfill::Progress, late::Lateness};
use crate::{
    Source,
    catalog::shortened,
    keys::{self, ACTIVE, GROUP, STATUS},
    messages::{ActiveAlert, Definition, RuleStatus, Status},
    trouble::is_heartbeat,
};

/// A new or edited group runs at once, unless its next time on the grid is at most this many milliseconds away.
const SOON: i64 = 2000;
/// A longer wait is cut into parts, to notice changes of the clock and the limits.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// Lets the ends of one owner's alerts and series precede the results of the next.
const OWNER_PAUSE: Duration = Duration::from_secs(1);
/// A group with a longer interval yields to others for only this many milliseconds, because a longer wait would be reported as a failure.
const DEADLINE_MAX: i64 = 60_000;
/// The built-in group that reports a silent cluster. It must not wait behind the other groups of silent tenants.
const SILENCE_GROUP: &str = "sextant";

/// The interval of a group, in milliseconds.
pub(crate) fn interval(group: &RuleGroup, source: Source, default: i64, limits: &TenantLimits) -> i64 {
    let shortest = limits.min_rule_interval.get_ms().filter(|_| source.is_limited());
    group.interval.unwrap_or(default).max(shortest.unwrap_or(0)).max(1)
}

/// The last time on the grid up to `now`.
fn latest_slot(group: &RuleGroup, interval: i64, now: i64) -> i64 {
    group.next_evaluation(interval, now - interval + 1)
}

/// The time of the first evaluation of a definition.
fn first_time(group: &RuleGroup, interval: i64, now: i64, last: Option<i64>) -> i64 {
    let earliest = last.map_or(now, |last| now.max(last + 1));
    let next = group.next_evaluation(interval, earliest);
    match next - earliest {
        ..=SOON => next,
        _ if group.aligned => Some(next - interval).filter(|slot| Some(*slot) > last).unwrap_or(next),
        _ => earliest,
    }
}

/// A definition without its text, and its hash.
type Loaded = (Definition, u64);

/// The state of a group between evaluations.
pub(super) struct Running {
    evaluator: GroupEvaluator,
    loaded: Option<Loaded>,
    /// The slot of the last evaluation, and the hash of its definition.
    last: Option<(i64, u64)>,
    /// Whether the last evaluation is repeated. An earlier plan may have done it for only some clusters or rules.
    repeats: bool,
    /// The slot of the last evaluation by a predecessor, until its series are known.
    inherited: Option<i64>,
    lateness: Lateness,
}

impl Held<'_> {
    /// Continues from the stored state.
    pub(super) fn restore(&self) -> Running {
        let (group, loaded) = self.load(None).and_then(Result::ok).unzip();
        let is_shared = loaded.as_ref().is_some_and(|(definition, _)| definition.shared_yaml.is_some());
        let mut evaluator = match group {
            Some(group) if is_shared => self.ruler.parsed.evaluator(&group),
            group => GroupEvaluator::new(group.unwrap_or_default()),
        };
        let (table, prefix) = (self.store().view(), self.id.key(ACTIVE));
        let teams = self.id.ownership(&table).unwrap_or_default().stored().names();
        *self.owner.lock() =
            ScopedTenant::of_owner(&self.id.tenant, self.id.state_owner(&table)).with_teams(teams);
        let own = keys::read::<Status>(&table, &self.key(STATUS)).filter(|own| own.plan == self.part.plan);
        let status = self.id.status(&table);
        let (latest, repeats) = (own.as_ref().or(status.as_ref()), own.is_none());
        let last = latest.map(|status| (status.time - status.delay, status.definition));
        let inherited = last.map(|(slot, _)| slot).filter(|_| self.id.source == Source::Builtin);
        let lateness = Lateness::new(latest.map_or(0, |status| status.delay));
        let status = status.unwrap_or_default();
        if loaded.is_none() {
            self.names.lock().group.clone_from(&status.group);
        }
        let alerts = keys::scan::<ActiveAlert>(&table, &prefix).filter(|(_, alert)| self.part.owns(alert));
        evaluator.restore(alerts.map(|(_, alert)| alert.restored(&status)));
        Running { evaluator, loaded, last, repeats, inherited, lateness }
    }

    /// Parses the stored definition, unless there is none or it has the hash `known`.
    fn load(&self, known: Option<u64>) -> Option<Result<(Arc<RuleGroup>, Loaded), String>> {
        let value = self.store().view().get(&self.id.key(GROUP))?.clone();
        let hash = Some(xxh3_64(&value)).filter(|hash| Some(*hash) != known)?;
        Some(Definition::decode(value).map_err(|e| e.to_string()).and_then(|definition| {
            let group = self.ruler.catalog.parse(&definition, self.id.source)?;
            let mut names = self.names.lock();
            names.group = format!("{};{}", definition.namespace, definition.name);
            names.heartbeats.clear();
            let rules = group.rule_ids().into_iter().zip(&group.rules).enumerate();
            for (index, (id, rule)) in rules.filter(|(_, (_, rule))| rule.kind == RuleKind::Alerting) {
                names.heartbeats.extend(is_heartbeat(rule).then_some(id));
                names.rules.insert(id, (group.clone(), index));
            }
            Ok((group, (Definition { yaml: String::new(), owned_yaml: String::new(), ..definition }, hash)))
        }))
    }

    /// Gives the evaluator the stored definition. `seen` is the revision that it had at the last call.
    async fn follow_definition(&self, running: &mut Running, seen: &mut Option<u64>) {
        let revision = || Some(self.store().view().revision_of(&self.id.key(GROUP)).unwrap_or(0));
        let mut adopted = Vec::new();
        while *seen != revision() {
            *seen = revision();
            adopted.extend(self.follow_moves(&mut running.evaluator).await);
        }
        match self.load(running.loaded.as_ref().map(|(_, hash)| *hash)) {
            Some(Ok((group, loaded))) if running.loaded.is_some() => {
                running.evaluator.replace(group);
                running.loaded = Some(loaded);
            }
            Some(Ok(_)) => *running = self.restore(),
            // Another version wrote it. Its alerts stay as they are.
            Some(Err(error)) => {
                tracing::error!(tenant = %self.id.tenant, error, "cannot read a stored group")
            }
            None if !self.id.has(&self.store().view(), GROUP) => self.retire(running).await,
            None => {}
        }
        running.evaluator.restore(adopted.into_iter().map(|alert| alert.restored(&Status::default())));
    }

    /// Never returns.
    pub(super) async fn evaluate(&self, mut running: Box<Running>) {
        let (mut changes, mut seen) = (self.signals.definition.subscribe(), None);
        let mut filled = Progress::default();
        loop {
            changes.mark_unchanged();
            Box::pin(self.follow_definition(&mut running, &mut seen)).await;
            let Some((definition, hash)) = &running.loaded else {
                let _ = changes.changed().await;
                continue;
            };
            let owner = definition.stored_owner();
            let continues = self.id.source == Source::Kubernetes || owner.teams().next().is_some();
            if owner.scope() != self.owner().scope() && (!continues || owner.is_suspended()) {
                Box::pin(self.retire(&mut running)).await;
                sleep(OWNER_PAUSE).await;
                continue;
            }
            if owner.is_suspended() {
                self.note_suspension(&owner.names());
                let _ = changes.changed().await;
                continue;
            }
            Box::pin(self.follow_owner(&owner)).await;
            let (group, hash) = (running.evaluator.group().clone(), *hash);
            let delay = self.delay(&group, definition);
            let environment = self.environment(&group, definition, delay);
            let origin = self.origin(&group, &environment).with_home(&definition.home);
            running.evaluator.set_origin(origin.clone());
            running.lateness.set_delay(delay, &mut running.evaluator);
            // The times below are slots, unless `delay` is added.
            let (interval, clock) = (environment.interval, || self.ruler.clock.now() - delay);
            let now = clock();
            // A time far ahead comes from a clock that was wrong.
            let due = match running.last.filter(|(time, _)| *time <= now + delay + interval) {
                Some((time, evaluated)) if evaluated == hash && running.repeats => time,
                Some((time, evaluated)) if evaluated == hash => group.next_evaluation(interval, time + 1),
                last => first_time(&group, interval, now, last.map(|(time, _)| time)),
            };
            // What was missed while no ruler had the group says nothing about its cost.
            let is_first = running.evaluator.rules().all(|(_, state)| state.evaluated_at.is_none());
            self.report(&running.evaluator, if is_first { due.max(now) } else { due } + delay);
            let wait = match is_first && running.last.is_some() && due < now {
                true => self.resume_wait(&running.lateness),
                false => Duration::from_millis((due - now).max(0).unsigned_abs()),
            };
            let (due, wait) = match (running.last, self.retry_pause().map(|pause| pause.min(WAIT_MAX))) {
                (Some((time, _)), Some(pause)) if pause < wait => (time.min(due), pause),
                _ => (due, wait),
            };
            tokio::select! {
                _ = changes.changed() => continue,
                () = sleep(wait.min(WAIT_MAX)) => if wait > WAIT_MAX || self.delay(&group, definition) != delay { continue },
            }
            let slot = due.max(latest_slot(&group, interval, clock()));
            let undelayed = self.environment(&group, definition, 0);
            tokio::select! {
                biased;
                () = Box::pin(self.backfill((&group, hash), (&undelayed, &origin), &mut filled, slot)) => {}
                _ = changes.changed() => continue,
            }
            drop(undelayed);
            let healthy = running.evaluator.rules().filter(|(_, state)| state.obstacle.is_none());
            self.expect_result(healthy.map(|(_, state)| state.duration).sum());
            let may_wait = self.part.silent_since.is_some() && group.name != SILENCE_GROUP;
            let deadline = may_wait.then(|| slot + delay + interval.min(DEADLINE_MAX));
            let queued_at = clock();
            let permit = Box::pin(self.ruler.evaluations.acquire(&self.owner(), deadline)).await;
            if let Some(queries) = &self.queries {
                queries.begin_evaluation(&group);
            }
            let slot = due.max(latest_slot(&group, interval, clock()));
            let mut missed = (slot - due) / interval;
            // An overloaded ruler must shed evaluations, or all alerts would fall behind.
            if clock() - queued_at <= interval {
                let (evaluator, lateness) = (&mut running.evaluator, &mut running.lateness);
                missed -=
                    Box::pin(self.catch_up(evaluator, lateness, (&environment, hash), (due, slot))).await;
            }
            let before =
                running.inherited.take().map(|last| if last < slot { last } else { slot - interval });
            if let Some(before) = before.filter(|before| slot - before < self.ruler.lookback) {
                Box::pin(running.evaluator.recall_series(&environment, before + delay)).await;
            }
            let (time, missed) = (slot + delay, if is_first { 0 } else { missed.max(0) });
            let status = Box::pin(self.iterate(&mut running.evaluator, &environment, time, missed)).await;
            drop(permit);
            running.lateness.note(
                &running.evaluator,
                slot,
                Duration::from_secs_f64(status.seconds),
                interval,
            );
            if status.rules.iter().all(|rule| rule.error.is_empty()) {
                filled.advance(slot, interval);
            }
            let owner = owner::encode(self.owner().scope());
            let status = Status { definition: hash, owner, delay, ..status };
            Box::pin(self.save(&running.evaluator, Some(status), time)).await;
            (running.last, running.repeats) = (Some((slot, hash)), false);
        }
    }

    pub(super) async fn iterate(
        &self,
        evaluator: &mut GroupEvaluator,
        environment: &Environment,
        time: i64,
        missed: i64,
    ) -> Status {
        let began = Instant::now();
        let failed_before: Vec<_> =
            evaluator.rules().map(|(_, state)| state.health.error().is_some()).collect();
        let remarks_before = Vec::from_iter(evaluator.rules().map(|(_, state)| state.remarks().to_vec()));
        let evaluation = evaluator.evaluate(environment, time).await;
        let mut shared_budget = self.shared_budget(evaluator.group());
        let seconds = began.elapsed().as_secs_f64();
        self.ruler.counters.count(&self.id.tenant, |counts| {
            counts.iterations += 1;
            counts.missed_iterations += missed.unsigned_abs();
            counts.evaluations += failed_before.len() as u64;
            counts.failed_evaluations += evaluation.failures.max(shared_budget.iter().len()) as u64;
            counts.samples += evaluation.samples;
            counts.seconds += seconds;
        });
        for ((rule, state), before) in evaluator.rules().zip(remarks_before) {
            for remark in state.remarks().iter().filter(|remark| !before.contains(remark)) {
                let (tenant, group) = (&self.id.tenant, self.names.lock().group.clone());
                tracing::warn!(%tenant, group, rule = rule.name, "a rule {}", shortened(remark));
            }
        }
        let rules = evaluator.rules().zip(failed_before).map(|((rule, state), failed_before)| {
            let error = shortened(state.health.error().unwrap_or_default());
            if !error.is_empty() && !failed_before {
                let (tenant, group) = (&self.id.tenant, self.names.lock().group.clone());
                tracing::warn!(%tenant, group, rule = rule.name, error, "a rule fails");
            }
            let error = shared_budget.take().map_or(error, |text| shortened(&text));
            let remark = shortened(&state.remarks().join(", and "));
            RuleStatus { id: state.id(), seconds: state.duration.as_secs_f64(), error, remark }
        });
        let rules = rules.collect();
        let is_final =
            self.queries.as_ref().is_some_and(|queries| queries.end_evaluation()) && evaluation.failures == 0;
        let (interval, plan) = (environment.interval, self.part.plan);
        Status { time, seconds, interval, rules, plan, is_final, ..Status::default() }
    }

    /// Ends the series and alerts of a removed group.
    async fn retire(&self, running: &mut Running) {
        let (definition, _) = running.loaded.take().unwrap_or_default();
        let group = running.evaluator.group();
        let environment = self.environment(group, &definition, self.delay(group, &definition));
        let time = self.ruler.clock.now();
        running.evaluator.retire(&environment, time).await;
        self.save(&running.evaluator, None, time).await;
        self.ruler.counters.release(self.id, self.part.index);
    }

    /// The tenant, with the scope of the group's queries.
    fn reader(&self, group: &RuleGroup) -> ScopedTenant {
        // The matchers of a PrometheusRule miss what no selector reads, such as the series of `info` and the root of a trace.
        // Rules may rely on that, so it is hidden only where scopes are in use.
        let is_confined = self.id.source == Source::Kubernetes
            && self.owner().scope().is_none()
            && (self.ruler.has_scopes)();
        let Some(name) = group.cluster.as_ref().filter(|_| is_confined) else { return self.owner() };
        let scope = |name: &str| serde_json::from_value(json!([{"cluster": name}])).ok();
        // A name that is too long for a scope must not give the whole tenant.
        ScopedTenant::of_owner(&self.id.tenant, scope(name).or_else(|| scope(&format!("{name:.63}*"))))
    }

    fn origin(&self, group: &RuleGroup, environment: &Environment) -> Origin {
        let Environment { tenant, external_labels, default_query_offset, .. } = environment;
        let offset = group.query_offset.unwrap_or(*default_query_offset);
        match (self.id.source, &group.cluster) {
            (Source::Kubernetes, Some(name)) => self.ruler.origins.cluster(tenant, offset, name),
            (Source::PrometheusFile, _) => {
                let external = external_labels.get(CLUSTER_LABEL);
                let cluster = external.unwrap_or(&self.ruler.agent_cluster);
                let added = external_labels.to_builder().set(CLUSTER_LABEL, cluster).build();
                // External labels are added when an alert is sent, but a team finds its alerts by their cluster.
                let needs_cluster = external.is_none() || (self.ruler.has_scopes)();
                let on_alerts = added.filter(|name| needs_cluster && name == CLUSTER_LABEL);
                self.ruler.origins.server(tenant, offset, &self.ruler.agent_cluster, &added, on_alerts)
            }
            _ => Origin::default(),
        }
    }

    fn environment(&self, group: &RuleGroup, definition: &Definition, delay: i64) -> Environment {
        let (dependencies, limits) = (&self.ruler.dependencies, self.ruler.limits.of(&self.id.tenant));
        let default = Some(definition.default_interval).filter(|interval| *interval > 0);
        Environment {
            tenant: self.reader(group),
            queries: match &self.queries {
                Some(queries) => queries.clone(),
                None => dependencies.queries.clone(),
            },
            writes: self.samples.clone(),
            external_labels: self.delivery().external_labels(&self.id.tenant),
            external_url: dependencies.external_url.clone(),
            interval: interval(
                group,
                self.id.source,
                default.unwrap_or(self.ruler.default_interval),
                &limits,
            ),
            default_query_offset: definition.default_query_offset + delay,
            max_alerts_per_rule: Some(limits.max_alerts_per_rule)
                .filter(|max| *max > 0)
                .unwrap_or(usize::MAX),
            alert_memory: AlertMemory::of_process(),
        }
    }

    fn report(&self, evaluator: &GroupEvaluator, due: i64) {
        let alerts = || evaluator.rules().flat_map(|(_, state)| state.alerts());
        let count = |state| alerts().filter(|alert| alert.state() == state).count() as u64;
        self.ruler.counters.hold(
            self.id,
            self.part.index,
            [AlertState::Pending, AlertState::Firing].map(count),
            due,
        );
    }
}
