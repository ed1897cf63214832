//! Evaluates rule groups at the ruler's times, on what applications report.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use anyhow::{Result, bail};
use sextant_limits::LATE_DATA_ALLOWANCE_MS;
use sextant_model::{Labels, TenantId, stale_nan};
use sextant_rules::{AlertState, ChangeKind, Environment, GroupEvaluator};

use crate::{
    App, CLUSTER, Observer, Player, Reading, Request, Rules, Timing, Transport,
    app::{INTERVAL, hash},
    pairs,
    store::{Samples, Store},
};

/// A whole hour, at which simulations start.
pub(crate) const START: f64 = 1_800_000_000.0;
/// The default of `ruler.evaluation_interval`.
const EVALUATION_MS: i64 = 60_000;
const HOUR_MS: i64 = 3_600_000;
const OBJECT_METRICS: [&str; 3] =
    ["kube_pod_info", "kube_endpointslice_endpoints", "kube_deployment_objective"];

/// An alert that began to fire.
#[derive(Clone, Debug)]
pub struct Page {
    pub time: f64,
    pub labels: Labels,
    pub description: String,
    /// The value of a critical alert after each evaluation, for as long as it fired.
    pub values: Vec<f64>,
}

#[derive(Debug, Default)]
pub struct Outcome {
    /// The critical alerts, and the others.
    pub pages: Vec<Page>,
    pub warnings: Vec<Page>,
    pub requests: u64,
    /// What the rules cost.
    pub queries: u64,
    pub series_read: u64,
    pub samples_read: u64,
}

/// An application, with the ids of its series in the store.
struct Sender {
    player: Player,
    /// By the id of a reading: its series, and that of its reporter.
    ids: Vec<Option<(Vec<usize>, Option<usize>)>>,
    objects: Vec<ObjectSeries>,
    objects_due: f64,
}

/// A series of the cluster agent.
struct ObjectSeries {
    id: usize,
    value: f64,
    life: Range<f64>,
}

struct Writer<'a> {
    samples: &'a mut Samples,
    ids: &'a mut Vec<Option<(Vec<usize>, Option<usize>)>>,
    requests: &'a mut u64,
    /// The seconds by which spans are later than usual.
    span_delay: f64,
}

impl Page {
    pub fn label(&self, name: &str) -> &str {
        self.labels.get(name).unwrap_or("")
    }
}

/// Plays from [`START`] to `end`. Fails if a rule does.
pub(crate) fn simulate(rules: &Rules, apps: Vec<App>, seed: u64, end: f64) -> Result<Outcome> {
    let store = Arc::new(Store::default());
    let mut senders =
        Vec::from_iter(apps.into_iter().map(|app| Sender::new(app, seed, &mut store.samples.lock())));
    let names: BTreeSet<_> = senders.iter().flat_map(|sender| sender.player.metric_names()).collect();
    let mut groups = Vec::new();
    for group in rules.groups(&names, &OBJECT_METRICS)? {
        let environment = Environment {
            tenant: TenantId::anonymous().unrestricted(),
            queries: store.clone(),
            writes: store.clone(),
            external_labels: Labels::empty(),
            external_url: String::new(),
            interval: group.interval.unwrap_or(EVALUATION_MS),
            default_query_offset: if group.query_offset.is_none() { LATE_DATA_ALLOWANCE_MS } else { 0 },
            max_alerts_per_rule: usize::MAX,
            alert_memory: Default::default(),
        };
        groups.push((
            group.next_evaluation(environment.interval, ms(START)) + environment.default_query_offset,
            GroupEvaluator::new(group),
            environment,
        ));
    }
    let (runtime, mut outcome) = (tokio::runtime::Builder::new_current_thread().build()?, Outcome::default());
    let mut trim_at = ms(START) + HOUR_MS;
    while let Some((due, evaluator, environment)) = groups.iter_mut().min_by_key(|(due, ..)| *due)
        && *due <= ms(end)
    {
        let (time, mut samples) = (*due as f64 / 1e3, store.samples.lock());
        for sender in &mut senders {
            sender.advance(time - sender.player.app().timing.delivery, &mut samples, &mut outcome.requests);
        }
        if *due >= trim_at {
            samples.trim(*due);
            trim_at += HOUR_MS;
        }
        drop(samples);
        let evaluation = runtime.block_on(evaluator.evaluate(environment, *due));
        if let Some((rule, error)) =
            evaluator.rules().find_map(|(rule, state)| Some((rule, state.health.error()?)))
        {
            bail!("the rule {} failed after {} s: {error}", rule.name, time - START);
        }
        outcome.queries += evaluator.group().rules.len() as u64;
        for change in evaluation.changes.into_iter().filter(|change| change.kind == ChangeKind::Firing) {
            let description = change.alert.annotations.get("description").cloned().unwrap_or_default();
            let page = Page { time, labels: change.alert.labels, description, values: Vec::new() };
            if page.label("severity") == "critical" {
                outcome.pages.push(page)
            } else {
                outcome.warnings.push(page)
            }
        }
        for alert in evaluator.rules().flat_map(|(_, state)| state.alerts()) {
            if alert.state() == AlertState::Firing
                && let Some(page) = outcome.pages.iter_mut().rfind(|page| page.labels == alert.labels)
            {
                page.values.push(alert.value);
            }
        }
        *due += environment.interval;
    }
    let samples = store.samples.lock();
    Ok(Outcome { series_read: samples.series_read, samples_read: samples.samples_read, ..outcome })
}

fn ms(seconds: f64) -> i64 {
    (seconds * 1e3).round() as i64
}

impl Sender {
    fn new(app: App, seed: u64, samples: &mut Samples) -> Self {
        let mut objects = Vec::new();
        for workload in app.workloads() {
            let mut add = |name: &str, own: String, value, life| {
                let labels = format!(
                    "__name__={name},cluster={CLUSTER},job=kube-state-metrics,namespace={},{own}",
                    workload.namespace
                );
                let id = samples.id(Labels::from_pairs(pairs(&labels)).expect("distinct names"));
                objects.push(ObjectSeries { id, value, life });
            };
            let [pod_info, endpoints, objective] = OBJECT_METRICS;
            for pod in &workload.pods {
                let (name, address, node, owner) =
                    (&pod.name, &pod.address, pod.node(), workload.replica_set(pod.revision));
                let own = format!(
                    "pod={name},uid={name},pod_ip={address},node={node},created_by_kind=ReplicaSet,created_by_name={owner}"
                );
                add(pod_info, own, 1.0, pod.life.clone());
                let own = format!(
                    "endpointslice={}-x7k2p,address={address},ready=true,serving=true,terminating=false,\
                     targetref_kind=Pod,targetref_name={name},targetref_namespace={}",
                    workload.service, workload.namespace
                );
                add(endpoints, own, 1.0, pod.life.clone());
            }
            let service = app.services.iter().find(|service| service.workload.name == workload.name);
            if let Some(target) = service.and_then(|service| service.objective) {
                let own = format!(
                    "deployment={0},workload={0},service={1},slo=availability",
                    workload.name, workload.service
                );
                add(objective, own, target, START..f64::INFINITY);
            }
        }
        let phase = app.phase.unwrap_or(hash(&app.namespace) as u16 as f64);
        let objects_due = START + (phase - START).rem_euclid(INTERVAL);
        Self { player: Player::new(app, seed, START), ids: Vec::new(), objects, objects_due }
    }

    fn advance(&mut self, until: f64, samples: &mut Samples, requests: &mut u64) {
        while self.objects_due <= until {
            let time = self.objects_due;
            for ObjectSeries { id, value, life } in &self.objects {
                if life.contains(&time) {
                    samples.append(*id, ms(time), *value);
                } else if life.contains(&(time - INTERVAL)) {
                    samples.append(*id, ms(time), stale_nan());
                }
            }
            self.objects_due += INTERVAL;
        }
        let span_delay = (self.player.app().timing.delivery - Timing::default().delivery).max(0.0);
        self.player.advance(until, &mut Writer { samples, ids: &mut self.ids, requests, span_delay });
    }
}

impl Observer for Writer<'_> {
    fn request(&mut self, _: &App, _: Request) {
        *self.requests += 1;
    }

    fn reading(&mut self, reading: Reading<'_>) {
        if self.ids.len() <= reading.id {
            self.ids.resize(reading.id + 1, None);
        }
        let (series, info) = self.ids[reading.id].get_or_insert_with(|| {
            let series = reading.series().into_iter().map(|labels| self.samples.id(labels)).collect();
            (series, reading.info().map(|labels| self.samples.id(labels)))
        });
        // A late sample keeps its time, but Sextant counts a late span at the time of its arrival.
        let is_derived = reading.reporter.transport == Transport::Derived;
        let t = ms(reading.time + if is_derived { self.span_delay } else { 0.0 });
        for (id, value) in series.iter().zip(reading.values()) {
            self.samples.append(*id, t, value);
        }
        if let Some(id) = info {
            self.samples.append(*id, t, reading.counts.map_or(stale_nan(), |_| 1.0));
        }
    }
}
