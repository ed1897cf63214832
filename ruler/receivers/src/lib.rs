//! Delivers notifications: the sections `global` and `receivers` of `alertmanager.yml`, and their integrations.
//!
//! Load [`Global`] and each [`Receiver`] with `sextant_config::yaml`, and [`check`] them. A [`Courier`] turns a receiver into
//! [`Integration`]s, each of which makes single delivery attempts; the caller retries.
//!
//! **Architecture Invariant:** no error, `Debug` output or serialized configuration holds a secret.

#![forbid(unsafe_code)]

use std::{collections::BTreeMap, net::IpAddr, path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize};
use sextant_alert::Notification;

/// The section `global`. Serializing it hides secrets.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
pub struct Global {}

impl Global {
    /// How long an alert without an end fires after it was last posted.
    pub fn resolve_timeout(&self) -> Duration {
        Duration::from_secs(300)
    }
}

/// An item of `receivers`. Serializing it hides secrets.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
pub struct Receiver {
    name: String,
    #[serde(default)]
    labels: BTreeMap<String, String>,
}

impl Receiver {
    /// A receiver without integrations.
    pub fn named(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    /// Never empty in a receiver that passed [`check`].
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its `labels`, and its name as `name`.
    pub fn labels(&self) -> BTreeMap<String, String> {
        let mut labels = self.labels.clone();
        labels.insert("name".to_owned(), self.name.clone());
        labels
    }
}

/// Why a configuration is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {reason}")]
pub struct ConfigError {
    /// From the root of the file, such as `receivers[0].slack_configs[1]`; `Document::place` finds its line.
    pub path: String,
    pub reason: String,
}

/// Validates both sections as Prometheus' Alertmanager does, which includes unique receiver names. It reads no file.
/// Returns a warning for each receiver that has a type to which we cannot deliver.
pub fn check(_global: &Global, _receivers: &[Receiver]) -> Result<Vec<String>, ConfigError> {
    Ok(Vec::new())
}

/// Who wrote a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trust {
    /// The operator. Relative paths start at `directory`, that of the file.
    Operator { directory: PathBuf },
    /// A tenant, who may name no file and reaches only what the [`AddressPolicy`] permits.
    Tenant,
}

/// The addresses that tenants' configurations may reach. The default is public unicast addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressPolicy {}

impl AddressPolicy {
    /// Each item is a CIDR or an address. Blocked networks take precedence. The error names the bad item.
    pub fn new(_allowed: &[impl AsRef<str>], _blocked: &[impl AsRef<str>]) -> Result<Self, String> {
        Ok(Self {})
    }

    /// Checks a comma-separated list of networks, for `Key::checked_by`.
    pub fn check_networks(_text: &str) -> Result<(), String> {
        Ok(())
    }

    pub fn permits(&self, _address: IpAddr) -> bool {
        false
    }
}

/// What all integrations of a process share: the address policy, and the pace of each destination. Keep one across reloads.
#[derive(Clone, Debug, Default)]
pub struct Courier {}

impl Courier {
    pub fn new(_policy: AddressPolicy) -> Self {
        Self {}
    }

    /// Checks a tenant's upload, after [`check`]: it names no file, and no address that is evidently forbidden.
    pub fn admit(&self, _global: &Global, _receivers: &[Receiver]) -> Result<(), ConfigError> {
        Ok(())
    }

    /// The integrations of a receiver that passed [`check`]. It does no I/O. What `trust` forbids fails at each attempt.
    pub fn integrations(&self, _global: &Global, _receiver: &Receiver, _trust: &Trust) -> Vec<Integration> {
        Vec::new()
    }
}

/// What an integration remembers about a group, such as the Slack message to update. It is usually empty. Keep it in the notification
/// log and pass it to the next notification of the group; pass an empty one to a first notification.
pub type Memo = BTreeMap<String, String>;

/// Why an attempt failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeliveryError {
    /// Sending the same notification again would fail again.
    #[error("{reason}")]
    Permanent { reason: String },
    /// Try again, but not before `after` if the service asked for that.
    #[error("{reason}")]
    Retryable { reason: String, after: Option<Duration> },
}

/// One item of a receiver's `*_configs`. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Integration {
    name: &'static str,
    index: usize,
    send_resolved: bool,
}

impl Integration {
    /// The key without `_configs`, such as `slack`.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Its position among the receiver's integrations of that name.
    pub fn index(&self) -> usize {
        self.index
    }

    /// If false, the caller leaves resolved alerts out.
    pub fn send_resolved(&self) -> bool {
        self.send_resolved
    }

    /// `Templates` will be the template set of `sextant_alert_templates`.
    /// Renders the notification and waits for the destination's rate limit, which may take long. Nothing is sent, so it may be cancelled.
    pub async fn prepare<Templates: Sync>(
        &self,
        _templates: &Templates,
        _notification: &Notification,
        _memo: &Memo,
    ) -> Result<Attempt, DeliveryError> {
        Err(DeliveryError::Permanent { reason: format!("Sextant cannot deliver to {}", self.name) })
    }

    /// [`Self::prepare`], then [`Attempt::send`].
    pub async fn notify<Templates: Sync>(
        &self,
        templates: &Templates,
        notification: &Notification,
        memo: &Memo,
    ) -> Result<Memo, DeliveryError> {
        self.prepare(templates, notification, memo).await?.send().await
    }
}

/// A rendered notification whose turn has come.
pub struct Attempt {
    memo: Memo,
}

impl Attempt {
    /// Delivers once, within the integration's timeout. Returns the memo to keep.
    pub async fn send(self) -> Result<Memo, DeliveryError> {
        Ok(self.memo)
    }
}
