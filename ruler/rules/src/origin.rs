//! Shows a group the labels that its own Prometheus had, and gives its results those of their origin afterwards (ADR 42).
//!
//! `rewrite` adapts an expression to the stored labels, `census` finds the metrics for which that takes more than matchers, and `query`
//! keeps that up to date. All that is guessed about series without a recorded origin is in `rewrite::inferred`.

mod census;
mod old_alerts;
mod query;
mod reading;
mod rewrite;

use std::sync::{Arc, Mutex, PoisonError, Weak};

use foldhash::HashMap;
use sextant_model::{Labels, LabelsBuilder, ScopedTenant, TenantId, place::ORIGIN_LABEL};

use self::census::Census;
pub(crate) use self::{query::Query, reading::NamedLabels, rewrite::any_of};
use crate::CLUSTER_LABEL;

/// A stored series' own `cluster`, while that label holds its origin.
const OWN_CLUSTER: &str = "exported_cluster";
/// What was in [`OWN_CLUSTER`] before.
const DISPLACED: &str = "exported_exported_cluster";
/// What a series or a rule has put in [`ORIGIN_LABEL`], where it would send the alert to another cluster's receivers.
const CLAIMED_ORIGIN: &str = "exported_sextant_cluster";

/// The Prometheus that a group was written for. By default there is none, and rules see the stored labels.
#[derive(Clone, Default)]
pub struct Origin {
    kind: Kind,
    census: Option<Arc<Census>>,
    pub(crate) home: String,
}

#[derive(Clone, Default, PartialEq)]
enum Kind {
    #[default]
    Tenant,
    /// A confined group neither reads nor raises anything with another `cluster`.
    Cluster { name: String, is_confined: bool },
    /// `added` went to each scraped series that lacked them. With `adds_origin`, their [`ORIGIN_LABEL`] is the agent's, and no external label.
    Server { added: Labels, on_alerts: Labels, adds_origin: bool },
}

/// Creates origins. Those of a tenant share what they find out about its series.
#[derive(Default)]
pub struct Origins(Mutex<HashMap<CensusKey, Weak<Census>>>);

#[derive(PartialEq, Eq, Hash)]
struct CensusKey {
    tenant: TenantId,
    scope: Option<String>,
    added: Labels,
    offset: i64,
}

impl Origins {
    /// For a PrometheusRule object. `tenant` has the scope of its queries, and `offset` is its query offset.
    pub fn cluster(&self, tenant: &ScopedTenant, offset: i64, name: &str) -> Origin {
        let is_confined = tenant.scope().is_some();
        let census = Some(self.census(tenant, offset, &Labels::empty()));
        Origin { kind: Kind::Cluster { name: name.to_owned(), is_confined }, census, ..Origin::default() }
    }

    /// For the rules of a `prometheus.yml` whose series are stored with `added`. Its alerts get `on_alerts`, which are among these.
    /// The agent that scrapes them records `agent_cluster` as their origin.
    pub fn server(
        &self,
        tenant: &ScopedTenant,
        offset: i64,
        agent_cluster: &str,
        added: &Labels,
        on_alerts: Labels,
    ) -> Origin {
        let adds_origin = added.get(ORIGIN_LABEL).is_none();
        let added = if adds_origin {
            added.to_builder().set(ORIGIN_LABEL, agent_cluster).build()
        } else {
            added.clone()
        };
        if added.is_empty() {
            return Origin::default();
        }
        let census = Some(self.census(tenant, offset, &added));
        Origin { census, kind: Kind::Server { added, on_alerts, adds_origin }, ..Origin::default() }
    }

    fn census(&self, tenant: &ScopedTenant, offset: i64, added: &Labels) -> Arc<Census> {
        let scope = tenant.scope().map(ToString::to_string);
        let key = CensusKey { tenant: tenant.id().clone(), scope, added: added.clone(), offset };
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let census = Arc::new(Census::new(added.clone(), offset));
            all.retain(|_, census| census.strong_count() > 0);
            all.insert(key, Arc::downgrade(&census));
            census
        })
    }
}

impl PartialEq for Origin {
    fn eq(&self, other: &Self) -> bool {
        (&self.kind, &self.home) == (&other.kind, &other.home)
            && self.census.as_ref().map(Arc::as_ptr) == other.census.as_ref().map(Arc::as_ptr)
    }
}

impl Origin {
    /// In a scope that has it, aggregates get this namespace.
    #[must_use]
    pub fn with_home(self, namespace: &str) -> Self {
        Self { home: namespace.to_owned(), ..self }
    }

    pub(crate) fn is_cluster(&self) -> bool {
        matches!(self.kind, Kind::Cluster { .. })
    }

    /// Turns the labels that a rule gives into those of its alert.
    pub(crate) fn label_alert(&self, labels: &mut LabelsBuilder) {
        if self.is_cluster() {
            rename(labels, ORIGIN_LABEL, CLAIMED_ORIGIN);
        }
        match &self.kind {
            Kind::Cluster { name, is_confined: false }
                if labels.get(CLUSTER_LABEL).is_some_and(|own| own != name) =>
            {
                labels.set(ORIGIN_LABEL, name);
            }
            Kind::Server { on_alerts, .. } => add_missing(labels, on_alerts.iter()),
            _ => self.label_series(labels, &[]),
        }
    }

    /// Turns the labels that a rule gives into those of a stored series. It does not add the external labels in `omitted`.
    pub(crate) fn label_series(&self, labels: &mut LabelsBuilder, omitted: &[String]) {
        match &self.kind {
            Kind::Tenant => {}
            Kind::Cluster { name, .. } => {
                if labels.get(CLUSTER_LABEL).is_some_and(|own| own != name) {
                    rename(labels, OWN_CLUSTER, DISPLACED);
                    rename(labels, CLUSTER_LABEL, OWN_CLUSTER);
                }
                labels.set(CLUSTER_LABEL, name);
            }
            Kind::Server { added, adds_origin, .. } => {
                // A result may be about any cluster of the tenant, so the agent's name is not its origin.
                let is_omitted = |name: &str| {
                    (*adds_origin && name == ORIGIN_LABEL) || omitted.iter().any(|other| other == name)
                };
                add_missing(labels, added.iter().filter(|(name, _)| !is_omitted(name)));
            }
        }
    }

    /// The labels of an alert in `ALERTS`. They are the same whichever way the alert shows its origin.
    pub(crate) fn alert_series(&self, alert: &Labels) -> LabelsBuilder {
        let mut labels = alert.to_builder();
        if matches!(&self.kind, Kind::Cluster { name, .. } if labels.get(CLUSTER_LABEL) != Some(name)) {
            labels.remove(ORIGIN_LABEL);
        }
        self.label_series(&mut labels, &[]);
        labels
    }
}

fn add_missing<'a>(labels: &mut LabelsBuilder, added: impl Iterator<Item = (&'a str, &'a str)>) {
    for (name, value) in added {
        if labels.get(name).is_none() {
            labels.set(name, value);
        }
    }
}

fn rename(labels: &mut LabelsBuilder, from: &str, to: &str) {
    if let Some(value) = labels.get(from).map(str::to_owned) {
        labels.remove(from).set(to, &value);
    }
}
