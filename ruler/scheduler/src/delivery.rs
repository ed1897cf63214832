//! Where a tenant's alerts go, and with which labels.

use std::sync::Arc;

use sextant_model::{Labels, TenantId};
use sextant_relabel::RelabelRule;

use crate::{
    external::{External, relabelled},
    messages::{Alertmanager, Alertmanagers},
};

/// `external_labels` and `alerting` of a `prometheus.yml`.
#[derive(Default)]
pub(crate) struct Alerting {
    pub external_labels: Labels,
    pub relabel: Vec<RelabelRule>,
    pub alertmanagers: Vec<Arc<External>>,
    /// The URLs of Alertmanagers that relabelling dropped.
    pub dropped: Vec<String>,
}

#[derive(Clone, Default)]
pub(crate) struct Delivery {
    /// For all tenants.
    pub alertmanagers: Vec<Arc<External>>,
    /// Whether the built-in Alertmanager gets alerts that external ones get.
    pub keeps_builtin: bool,
    /// For the tenant of the files.
    pub from_file: Option<(TenantId, Arc<Alerting>)>,
}

impl Delivery {
    fn alerting(&self, tenant: &TenantId) -> Option<&Alerting> {
        self.from_file.as_ref().filter(|(owner, _)| owner == tenant).map(|(_, alerting)| &**alerting)
    }

    pub fn all(&self) -> impl Iterator<Item = &Arc<External>> {
        self.alertmanagers.iter().chain(self.from_file.iter().flat_map(|(_, own)| &own.alertmanagers))
    }

    pub fn externals(&self, tenant: &TenantId) -> impl Iterator<Item = &Arc<External>> {
        self.alertmanagers.iter().chain(self.alerting(tenant).into_iter().flat_map(|own| &own.alertmanagers))
    }

    pub fn uses_builtin(&self, tenant: &TenantId) -> bool {
        self.keeps_builtin || self.externals(tenant).next().is_none()
    }

    pub fn external_labels(&self, tenant: &TenantId) -> Labels {
        self.alerting(tenant).map(|own| own.external_labels.clone()).unwrap_or_default()
    }

    /// The labels that an alert is sent with, unless it is dropped.
    pub fn sent_labels(&self, tenant: &TenantId, labels: &Labels) -> Option<Labels> {
        let Some(own) = self.alerting(tenant) else { return Some(labels.clone()) };
        let mut all = own.external_labels.to_builder();
        for (name, value) in labels {
            all.set(name, value);
        }
        relabelled(&own.relabel, &all.build())
    }

    /// What `/alertmanagers` shows.
    pub fn describe(&self) -> Alertmanagers {
        let item = |tenant: &str, url: &str, is_dropped| Alertmanager {
            tenant: tenant.to_owned(),
            url: url.to_owned(),
            is_dropped,
        };
        let mut items: Vec<_> = self.alertmanagers.iter().map(|a| item("", &a.name, false)).collect();
        if let Some((tenant, own)) = &self.from_file {
            items.extend(own.alertmanagers.iter().map(|a| item(tenant.as_str(), &a.name, false)));
            items.extend(own.dropped.iter().map(|url| item(tenant.as_str(), url, true)));
        }
        Alertmanagers { items }
    }
}
