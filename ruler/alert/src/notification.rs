//! One message about a group of alerts.

use sextant_model::Labels;

use crate::Alert;

/// What one integration of a receiver delivers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notification {
    pub receiver: String,
    /// As Prometheus' Alertmanager writes it, such as `{}/{team="a"}:{alertname="Down"}`.
    pub group_key: String,
    pub group_labels: Labels,
    /// Why it is sent, in the words of Prometheus' Alertmanager, such as `first notification`.
    pub reason: String,
    /// In the order of delivery; never empty. Those with an end are resolved.
    pub alerts: Vec<Alert>,
    /// The Alertmanager's URL, without a trailing slash.
    pub external_url: String,
    /// Hexadecimal. It stays the same if this notification is delivered again.
    pub idempotency_key: String,
}

impl Notification {
    /// Whether any alert fires.
    pub fn is_firing(&self) -> bool {
        self.alerts.iter().any(|alert| alert.ends_at.is_none())
    }
}
