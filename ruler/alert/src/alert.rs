//! An alert on its way to an Alertmanager.

use std::{collections::BTreeMap, hash::Hasher, sync::Arc};

use async_trait::async_trait;
use serde::{Serialize, Serializer};
use sextant_kv::Incarnation;
use sextant_model::{Labels, ScopedTenant, TenantId};
use sextant_proto::WriteError;
use sextant_tables::alerts::CONTEXT_ANNOTATIONS;

/// Up to this many alerts of a rule group may use room in the alerting state that a storm may not.
pub const FEW_ALERTS: usize = 16;

/// The annotation that identifies the likely cause. Alerts with equal values belong to one incident.
pub const CAUSE_OBJECT: &str = "cause_object";

/// Unlike labels, they may have empty values.
pub type Annotations = BTreeMap<String, String>;

/// A firing or resolved alert. Its labels identify it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Alert {
    pub labels: Labels,
    pub annotations: Annotations,
    pub starts_at: i64,
    /// `None` while it fires.
    pub ends_at: Option<i64>,
    pub generator_url: String,
}

/// Takes the alerts of rules.
#[async_trait]
pub trait AlertSink: Send + Sync + 'static {
    /// Returns once the alerts are durable. A firing alert does not expire: it fires until it is sent with an end. Sending is idempotent.
    /// Nothing is stored after the tenant's incarnation has ended. The tenant's scope becomes their [owner](crate::owner).
    async fn send(
        &self,
        tenant: &ScopedTenant,
        alerts: &[Alert],
        incarnation: &Incarnation,
    ) -> Result<(), WriteError>;
}

/// Says what caused an alert, and what changed before it began.
pub trait AlertContext: Send + Sync + 'static {
    /// Annotations to add, unless the alert has some with these names. It never waits: the first call starts a search, and later calls
    /// get the result. `None` if there is nothing to say yet. An empty value withdraws an annotation, and an absent one keeps its stored value.
    /// The expression in `generator_url` says what the alert measures.
    fn annotations(
        &self,
        tenant: &ScopedTenant,
        labels: &Labels,
        since: i64,
        generator_url: &str,
    ) -> Option<Arc<Annotations>>;
}

/// Removes what an [`AlertContext`] has found, which may name anything in the scope of its search. The links stay.
pub fn remove_findings(annotations: &mut Annotations) {
    // A search always adds its link. Without one, these names are the author's.
    if ["incident_url", "changes_url"].iter().any(|name| annotations.contains_key(*name)) {
        for name in CONTEXT_ANNOTATIONS {
            annotations.remove(name);
        }
    }
}

/// The parameter that opens a link in the right tenant.
pub fn link_query(tenant: &TenantId) -> String {
    form_urlencoded::Serializer::new(String::new()).append_pair("tenant", tenant.as_str()).finish()
}

/// Adds nothing.
pub struct NoContext;

impl AlertContext for NoContext {
    fn annotations(&self, _: &ScopedTenant, _: &Labels, _: i64, _: &str) -> Option<Arc<Annotations>> {
        None
    }
}

/// The fingerprint that Prometheus' Alertmanager shows for these labels, as `{:016x}`.
pub fn fingerprint(labels: &Labels) -> u64 {
    let mut hasher = fnv::FnvHasher::default();
    for text in labels.iter().flat_map(|(name, value)| [name, value]) {
        hasher.write(text.as_bytes());
        hasher.write_u8(0xff);
    }
    hasher.finish()
}

/// Serializes labels as a map.
#[derive(Clone, Copy, Debug)]
pub struct LabelMap<'a>(pub &'a Labels);

impl Serialize for LabelMap<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0)
    }
}
