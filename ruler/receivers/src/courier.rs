//! Integrations, and one attempt to deliver through them.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use sextant_alert::Notification;
use sextant_alert_templates::Templates;
use tokio::sync::Semaphore;

use crate::{
    AddressPolicy, DeliveryError, Global, Receiver, Trust,
    access::Access,
    admit::admit,
    config::{HTTP, Item, Section},
    error::{Result, retryable},
    pace::{Lane, Pacer},
    render::Fields,
    transport::{Call, Http, Mail, Message},
};
use sextant_schema::ConfigError;

/// How long an attempt may take, unless the integration has a `timeout`.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Shutdown and the handover of a tenant wait for attempts.
const TIMEOUT_MAX: Duration = Duration::from_secs(300);
/// Backoffs of 2 to 512 seconds, 17 minutes in all, which outlasts greylisting.
const DEFERRED_RETRIES: u32 = 9;
/// Bounds the memory of the mails that wait for such a retry.
static DEFERRED_MAILS: Semaphore = Semaphore::const_new(32);

/// What all integrations of a process share: the address policy, and the pace of each destination. Keep one across reloads.
#[derive(Clone, Default)]
pub struct Courier {
    policy: Arc<AddressPolicy>,
    pacer: Arc<Pacer>,
}

/// What an integration remembers about a group, such as the Slack message to update. It is usually empty. Keep it in the notification
/// log and pass it to the next notification of the group; pass an empty one to a first notification.
pub type Memo = BTreeMap<String, String>;

/// One item of a receiver's `*_configs`. Clones are cheap.
#[derive(Clone)]
pub struct Integration(Arc<Inner>);

struct Inner {
    item: Item,
    trust: Trust,
    courier: Courier,
    http: Http,
}

/// A rendered notification whose turn has come.
pub struct Attempt {
    integration: Integration,
    access: Access,
    payload: Payload,
}

enum Payload {
    Http { call: Box<Call>, lane: Arc<Lane>, idempotency_key: String },
    Mail(Mail),
}

impl Courier {
    pub fn new(policy: AddressPolicy) -> Self {
        Self { policy: Arc::new(policy), pacer: Arc::default() }
    }

    /// Checks a tenant's upload, after [`check`](crate::check): it names no file, and no address that is evidently forbidden.
    pub fn admit(&self, global: &Global, receivers: &[Receiver]) -> Result<(), ConfigError> {
        admit(&self.policy, global, receivers)
    }

    /// The integrations of a receiver that passed [`check`](crate::check). It does no I/O. What `trust` forbids fails at each attempt.
    pub fn integrations(&self, global: &Global, receiver: &Receiver, trust: &Trust) -> Vec<Integration> {
        let integration = |item: Item| {
            let config =
                item.config.schema.field("http_config").and_then(|(key, _)| item.config.section(key));
            let http = Http::new(config.cloned().unwrap_or_else(|| Section::new(&HTTP)));
            Integration(Arc::new(Inner { item, trust: trust.clone(), courier: self.clone(), http }))
        };
        receiver.items(global).map(integration).collect()
    }
}

impl Integration {
    /// The key without `_configs`, such as `slack`.
    pub fn name(&self) -> &'static str {
        self.0.item.service.key.trim_end_matches("_configs")
    }

    /// Its position among the receiver's integrations of that name.
    pub fn index(&self) -> usize {
        self.0.item.index
    }

    /// If false, the caller leaves resolved alerts out.
    pub fn send_resolved(&self) -> bool {
        self.0.item.config.flag("send_resolved")
    }

    /// Renders the notification and waits for the destination's rate limit, which may take long. Nothing is sent, so it may be cancelled.
    pub async fn prepare(
        &self,
        templates: &Templates,
        notification: &Notification,
        memo: &Memo,
    ) -> Result<Attempt, DeliveryError> {
        let Inner { item: Item { service, config, .. }, trust, courier, http } = &*self.0;
        let access = Access::new(trust, &courier.policy, config);
        let payload = match Fields::with(templates, notification, config, &access, memo, service.render)? {
            Message::Mail(mail) => Payload::Mail(mail),
            Message::Http(call) => {
                // With the credentials and the proxy in the key, nobody can hold up a destination without having access to it.
                let lane = courier.pacer.lane((service.key, &call.destination, &http.config));
                lane.turn(call.limits).await;
                Payload::Http { call, lane, idempotency_key: notification.idempotency_key.clone() }
            }
        };
        Ok(Attempt { integration: self.clone(), access, payload })
    }

    /// [`Self::prepare`], then [`Attempt::send`].
    pub async fn notify(
        &self,
        templates: &Templates,
        notification: &Notification,
        memo: &Memo,
    ) -> Result<Memo, DeliveryError> {
        self.prepare(templates, notification, memo).await?.send().await
    }
}

impl Attempt {
    /// Delivers once, within the integration's timeout. Returns the memo to keep.
    pub async fn send(mut self) -> Result<Memo, DeliveryError> {
        let memo = self.send_once().await?;
        // A failure would make the caller send the mail to the other recipients again.
        if self.deferred().is_some() {
            tokio::spawn(self.retry_deferred());
        }
        Ok(memo)
    }

    /// The mail, if some recipients still need it.
    fn deferred(&self) -> Option<&Mail> {
        match &self.payload {
            Payload::Mail(mail) if !mail.recipients.is_empty() => Some(mail),
            _ => None,
        }
    }

    async fn retry_deferred(mut self) {
        if let Ok(_permit) = DEFERRED_MAILS.try_acquire() {
            for retry in 0..DEFERRED_RETRIES {
                tokio::time::sleep(Duration::from_secs(2 << retry)).await;
                if matches!(self.send_once().await, Err(DeliveryError::Permanent { .. }))
                    || self.deferred().is_none()
                {
                    break;
                }
            }
        }
        if let Some(Mail { receiver, recipients, .. }) = self.deferred() {
            let recipients = Vec::from_iter(recipients.iter().map(ToString::to_string)).join(", ");
            tracing::warn!(receiver, recipients, "giving up on the deferred recipients of a mail");
        }
    }

    async fn send_once(&mut self) -> Result<Memo> {
        let Inner { item: Item { config, .. }, http, .. } = &*self.integration.0;
        let timeout = config
            .duration("timeout")
            .filter(|timeout| !timeout.is_zero())
            .unwrap_or(TIMEOUT)
            .min(TIMEOUT_MAX);
        let delivery = Box::pin(async {
            match &mut self.payload {
                Payload::Http { call, lane, idempotency_key } => {
                    call.send(http, &self.access, lane, idempotency_key).await
                }
                Payload::Mail(mail) => mail.send(config, &self.access).await.map(|()| Memo::new()),
            }
        });
        let result = tokio::time::timeout(timeout, delivery).await;
        result
            .unwrap_or_else(|_| Err(retryable(format_args!("no response within the timeout of {timeout:?}"))))
    }
}

impl fmt::Debug for Courier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Courier").field("policy", &self.policy).finish_non_exhaustive()
    }
}

impl fmt::Debug for Integration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}[{}]", self.name(), self.index())
    }
}
