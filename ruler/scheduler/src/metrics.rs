//! The scheduler's own metrics.

use std::collections::{BTreeMap, HashMap};

use parking_lot::Mutex;
use sextant_model::TenantId;
use sextant_runtime::metrics::{Metrics, Value};

use crate::{Catalog, Source, delivery::Delivery, keys, keys::GroupId};

/// The values of one tenant.
#[derive(Clone, Default)]
pub(crate) struct Counts {
    pub iterations: u64,
    pub missed_iterations: u64,
    pub evaluations: u64,
    pub failed_evaluations: u64,
    pub seconds: f64,
    pub samples: u64,
    pub failed_commits: u64,
    pub sent_alerts: u64,
    pub failed_sends: u64,
    groups: u64,
    pending: u64,
    firing: u64,
    lag_ms: i64,
}

#[derive(Default)]
pub(crate) struct Counters {
    tenants: Mutex<BTreeMap<TenantId, Counts>>,
    /// The pending and the firing alerts of each part of a group that runs here, and when its next evaluation is due.
    held: Mutex<HashMap<(GroupId, usize), ([u64; 2], i64)>>,
}

impl Counters {
    pub fn count(&self, tenant: &TenantId, change: impl FnOnce(&mut Counts)) {
        change(self.tenants.lock().entry(tenant.clone()).or_default());
    }

    pub fn hold(&self, id: &GroupId, part: usize, alerts: [u64; 2], due: i64) {
        self.held.lock().insert((id.clone(), part), (alerts, due));
    }

    pub fn release(&self, id: &GroupId, part: usize) {
        self.held.lock().remove(&(id.clone(), part));
    }

    pub fn collect(
        &self,
        catalog: &Catalog,
        delivery: &Delivery,
        now: i64,
        metrics: &mut Metrics,
        only: Option<&[TenantId]>,
    ) {
        let is_visible = |tenant: &TenantId| only.is_none_or(|only| only.contains(tenant));
        let mut tenants = self.tenants.lock().clone();
        for ((id, part), ([pending, firing], due)) in &*self.held.lock() {
            let counts = tenants.entry(id.tenant.clone()).or_default();
            counts.groups += u64::from(*part == 0);
            counts.lag_ms = counts.lag_ms.max(now - due);
            counts.pending += pending;
            counts.firing += firing;
        }
        tenants.retain(|tenant, _| is_visible(tenant));
        let mut errors = Vec::new();
        let stored: Vec<_> = keys::tenants(&catalog.store.view()).filter(is_visible).collect();
        for tenant in stored {
            let failed = catalog.origins(&tenant).into_iter().filter(|(_, origin)| !origin.error.is_empty());
            errors.extend(
                failed.map(|(source, o)| ([tenant.to_string(), source.as_str().to_owned(), o.name], true)),
            );
        }
        let total = |count: fn(&Counts) -> u64| tenants.values().map(count).sum();
        let builtin = [total(|counts| counts.sent_alerts), total(|counts| counts.failed_sends), 0, 0];
        let mut alertmanagers = BTreeMap::from([("builtin", builtin)]);
        for external in delivery.all() {
            let sums = alertmanagers.entry(external.name.as_str()).or_default();
            sums.iter_mut().zip(external.counts()).for_each(|(sum, count)| *sum += count);
        }
        add(metrics, &tenants, errors, &alertmanagers);
    }
}

/// Adds one zero sample of every metric, for the reference.
pub fn describe_metrics(metrics: &mut Metrics) {
    let tenant = TenantId::anonymous();
    let errors = vec![([tenant.as_str(), Source::File.as_str(), ""].map(str::to_owned), false)];
    add(metrics, &[(tenant, Counts::default())].into(), errors, &[("", [0; 4])].into());
}

fn add(
    metrics: &mut Metrics,
    tenants: &BTreeMap<TenantId, Counts>,
    errors: Vec<([String; 3], bool)>,
    alertmanagers: &BTreeMap<&str, [u64; 4]>,
) {
    let mut m = metrics.group("sextant_ruler");
    let mut add = |name, help, value: fn(&Counts) -> Value| {
        m.add_by(name, help, "tenant", tenants.iter().map(|(tenant, counts)| (tenant, value(counts))));
    };
    add("groups", "Rule groups that this process runs.", |c| c.groups.into());
    add("lag_seconds", "How long the oldest unfinished evaluation has been due.", |c| {
        (c.lag_ms as f64 / 1000.0).into()
    });
    add("pending_alerts", "Pending alerts that this process evaluates.", |c| c.pending.into());
    add("firing_alerts", "Firing alerts that this process evaluates.", |c| c.firing.into());
    add("iterations_total", "Evaluations of a group.", |c| c.iterations.into());
    add("iterations_missed_total", "Evaluations of a group that were skipped because it was late.", |c| {
        c.missed_iterations.into()
    });
    add("evaluations_total", "Evaluations of a rule.", |c| c.evaluations.into());
    add("evaluation_failures_total", "Evaluations of a rule that failed.", |c| c.failed_evaluations.into());
    add("evaluation_seconds_total", "Time spent evaluating groups.", |c| c.seconds.into());
    add("samples_total", "Samples that rules have written.", |c| c.samples.into());
    add("commit_failures_total", "Failed attempts to store the alerts of a group.", |c| {
        c.failed_commits.into()
    });
    m.add(
        "config_last_reload_successful",
        "Whether all rule files and PrometheusRules are loaded.",
        errors.is_empty(),
    );
    let help = "1 for each rule file or PrometheusRule whose current content cannot be loaded.";
    m.add_series("load_error", help, ["tenant", "source", "file"], errors);
    let help = "External Alertmanagers that this process sends to, whether static or discovered.";
    m.add("alertmanagers_discovered", help, alertmanagers.len().saturating_sub(1) as u64);
    let families = [
        (
            "alerts_sent_total",
            "Alerts that an Alertmanager has accepted: `builtin`, or an external one by its URL.",
        ),
        ("send_failures_total", "Failed attempts to send alerts to an Alertmanager."),
        (
            "alerts_dropped_total",
            "Alerts that an external Alertmanager rejected, or that were dropped from its queue.",
        ),
        ("alerts_queued", "Alerts that wait to be sent to an external Alertmanager."),
    ];
    for (index, (name, help)) in families.into_iter().enumerate() {
        m.add_by(name, help, "alertmanager", alertmanagers.iter().map(|(url, counts)| (url, counts[index])));
    }
}
