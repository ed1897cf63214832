//! What templates and webhooks see of a notification.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};
use sextant_alert::{Alert, Annotations, LabelMap, Notification, fingerprint, rfc3339};
use sextant_template::{
    Time, Value,
    notifications::{key_values, record},
};

/// The data of a notification. It serializes as the body of Alertmanager's webhook, without `version`, `groupKey` and
/// `truncatedAlerts`.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Data<'a> {
    /// Quoted as a regular expression, as in Alertmanager.
    pub receiver: String,
    /// `firing` or `resolved`.
    pub status: &'static str,
    #[serde(serialize_with = "serialize_alerts")]
    pub alerts: &'a [Alert],
    #[serde(rename = "notification_reason")]
    pub reason: &'a str,
    pub group_labels: LabelMap<'a>,
    pub common_labels: BTreeMap<&'a str, &'a str>,
    pub common_annotations: BTreeMap<&'a str, &'a str>,
    #[serde(rename = "externalURL")]
    pub external_url: &'a str,
}

impl<'a> Data<'a> {
    pub fn new(notification: &'a Notification) -> Self {
        Self::with_alerts(notification, &notification.alerts)
    }

    /// The data of some of the alerts, as for a webhook's `max_alerts`.
    pub fn with_alerts(notification: &'a Notification, alerts: &'a [Alert]) -> Self {
        let mut common_labels = BTreeMap::new();
        let mut common_annotations = BTreeMap::new();
        if let Some((first, others)) = alerts.split_first() {
            common_labels.extend(first.labels.iter());
            common_annotations.extend(pairs(&first.annotations));
            for Alert { labels, annotations, .. } in others {
                common_labels.retain(|name, value| labels.get(name) == Some(*value));
                common_annotations.retain(|name, value| annotations.get(*name).map_or("", |v| v) == *value);
            }
        }
        Self {
            receiver: quote_meta(&notification.receiver),
            status: status(alerts.iter().any(|alert| alert.ends_at.is_none())),
            alerts,
            reason: &notification.reason,
            group_labels: LabelMap(&notification.group_labels),
            common_labels,
            common_annotations,
            external_url: &notification.external_url,
        }
    }

    /// The dot of a template.
    pub(crate) fn to_value(&self) -> Value<'_> {
        let common = |pairs: &BTreeMap<&'a str, &'a str>| {
            key_values(pairs.iter().map(|(name, value)| (*name, *value)))
        };
        let fields = [
            ("Receiver", self.receiver.as_str().into()),
            ("Status", self.status.into()),
            ("Alerts", Value::List(self.alerts.iter().map(alert_value).collect())),
            ("NotificationReason", self.reason.into()),
            ("GroupLabels", key_values(self.group_labels.0)),
            ("CommonLabels", common(&self.common_labels)),
            ("CommonAnnotations", common(&self.common_annotations)),
            ("ExternalURL", self.external_url.into()),
        ];
        record("template.Data", fields)
    }
}

fn alert_value(alert: &Alert) -> Value<'_> {
    let time = |ms: Option<i64>| {
        let time =
            ms.and_then(|ms| Time::from_unix(ms.div_euclid(1000), ms.rem_euclid(1000) as u32 * 1_000_000));
        Value::Time(time.unwrap_or_else(Time::zero))
    };
    let fields = [
        ("Status", status(alert.ends_at.is_none()).into()),
        ("Labels", key_values(&alert.labels)),
        ("Annotations", key_values(pairs(&alert.annotations))),
        ("StartsAt", time(Some(alert.starts_at))),
        ("EndsAt", time(alert.ends_at)),
        ("GeneratorURL", alert.generator_url.as_str().into()),
        ("Fingerprint", format!("{:016x}", fingerprint(&alert.labels)).into()),
    ];
    record("template.Alert", fields)
}

fn status(firing: bool) -> &'static str {
    if firing { "firing" } else { "resolved" }
}

fn pairs(annotations: &Annotations) -> impl Iterator<Item = (&str, &str)> {
    annotations.iter().map(|(name, value)| (name.as_str(), value.as_str()))
}

/// Go's `regexp.QuoteMeta`.
fn quote_meta(text: &str) -> String {
    text.chars().flat_map(|c| r"\.+*?()|[]{}^$".contains(c).then_some('\\').into_iter().chain([c])).collect()
}

fn serialize_alerts<S: Serializer>(alerts: &&[Alert], serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    #[serde(rename_all = "camelCase")]
    struct Json<'a> {
        status: &'static str,
        labels: LabelMap<'a>,
        annotations: &'a Annotations,
        starts_at: String,
        ends_at: String,
        #[serde(rename = "generatorURL")]
        generator_url: &'a str,
        fingerprint: String,
    }

    serializer.collect_seq(alerts.iter().map(|alert| Json {
        status: status(alert.ends_at.is_none()),
        labels: LabelMap(&alert.labels),
        annotations: &alert.annotations,
        starts_at: rfc3339(Some(alert.starts_at)),
        ends_at: rfc3339(alert.ends_at),
        generator_url: &alert.generator_url,
        fingerprint: format!("{:016x}", fingerprint(&alert.labels)),
    }))
}
