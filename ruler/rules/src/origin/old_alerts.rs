//! Recognizes the active alerts that earlier releases stored with other labels, so that an upgrade does not resolve them.

use sextant_model::Labels;

use super::{Kind, OWN_CLUSTER, Origin};

impl Origin {
    /// What an alert has in common with the one that an older ruler raised for its result. That ruler ignored a rule's fixed `cluster`.
    pub(crate) fn alert_identity(&self, alert: &Labels, has_fixed_cluster: bool) -> Labels {
        let mut labels = self.alert_series(alert);
        if let Kind::Cluster { name, .. } = &self.kind
            && (has_fixed_cluster || labels.get(OWN_CLUSTER) == Some(name))
        {
            labels.remove(OWN_CLUSTER);
        }
        labels.build()
    }
}
