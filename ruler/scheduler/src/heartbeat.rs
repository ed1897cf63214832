//! Tells an outside service that alerting works, so that it can page when Sextant cannot.
//!
//! A heartbeat is a request of its own and never an alert, so no route can pass it to a receiver.

use std::time::Duration;

use anyhow::Result;
use futures::future::join_all;
use reqwest::{Client, header};
use sextant_client::Tls;
use sextant_client_config::{HttpOptions, Secret};
use sextant_config::Config;
use sextant_model::{ScopedTenant, TenantId, with_causes};
use sextant_proto::{InstantQuery, QueryLanguage};
use tokio::time::{MissedTickBehavior, interval, timeout};
use url::Url;

use crate::{
    Trouble,
    external::{TIMEOUT, client},
    keys::{self, GroupId, TROUBLE},
    messages::Troubles,
    supervisor::Ruler,
};

pub(crate) const URL_KEY: &str = "ruler.heartbeat_url";
pub(crate) const URL_FILE_KEY: &str = "ruler.heartbeat_url_file";
/// The outside service is set up for this period, whatever the interval of rules.
const PERIOD_MAX: Duration = Duration::from_secs(60);
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);
/// It takes the way of a rule's query, also in a tenant without rules, and reads no sample.
const PROBE: &str = "absent(sextant_heartbeat)";

pub(crate) struct Heartbeat {
    url: Secret,
    client: Client,
    /// The operator's.
    tenant: ScopedTenant,
}

impl Heartbeat {
    /// `None` without a URL.
    pub fn new(config: &Config, tenant: &TenantId) -> Result<Option<Self>> {
        let (key, url) = match (config.optional(URL_KEY), config.optional(URL_FILE_KEY)) {
            (None, None) => return Ok(None),
            (Some(url), None) => (URL_KEY, Secret::Text(url.to_owned())),
            (None, Some(path)) => (URL_FILE_KEY, Secret::File(path.into())),
            (Some(_), Some(_)) => Err(config.invalid(URL_FILE_KEY, format!("set either this or {URL_KEY}")))?,
        };
        read_url(&url).map_err(|reason| config.invalid(key, reason))?;
        if config.duration("ruler.failure_delay").is_zero() {
            Err(config.invalid(key, "needs a ruler.failure_delay above 0s, to notice rules that fail"))?;
        }
        Ok(Some(Self {
            url,
            client: client(&Tls::default(), &HttpOptions::default())?,
            tenant: tenant.unrestricted(),
        }))
    }

    /// Never returns. `stuck_receiver` names a receiver for which a notification has waited longer than its argument.
    pub async fn run(&self, ruler: &Ruler, stuck_receiver: &(dyn Fn(Duration) -> Option<String> + Sync)) {
        let mut ticks =
            interval(Duration::from_millis(ruler.default_interval.max(1).unsigned_abs()).min(PERIOD_MAX));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last = None;
        loop {
            ticks.tick().await;
            let beat = async {
                ruler.check_alerting(&self.tenant).await?;
                if let Some(receiver) = stuck_receiver(ruler.failure_delay) {
                    return Err(format!("a notification to the receiver {receiver} is not delivered"));
                }
                self.send().await
            };
            let result = beat.await;
            match &result {
                _ if last.as_ref() == Some(&result) => {}
                Ok(()) => tracing::info!("sending heartbeats"),
                Err(reason) => tracing::warn!(reason, "no heartbeat is sent"),
            }
            last = Some(result);
        }
    }

    async fn send(&self) -> Result<(), String> {
        // Some servers refuse a POST without a length.
        let request = self.client.post(read_url(&self.url)?).header(header::CONTENT_LENGTH, 0);
        let response = request.timeout(TIMEOUT).send().await.map_err(reqwest::Error::without_url);
        let status = response.map_err(|e| with_causes(&e.to_string(), &e))?.status();
        if status.is_success() { Ok(()) } else { Err(format!("its URL responds with status {status}")) }
    }
}

/// The error does not quote the URL, which is a credential.
fn read_url(secret: &Secret) -> Result<Url, String> {
    let url = Url::parse(&secret.read()?).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.ok_or_else(|| "the heartbeat needs an http:// or https:// URL".to_owned())
}

impl Ruler {
    /// Fails with the reason if a tenant's rules are not evaluated, or their alerts could not reach an Alertmanager.
    pub(crate) async fn check_alerting(&self, tenant: &ScopedTenant) -> Result<(), String> {
        let checks = async {
            self.check_rules(tenant).await?;
            self.check_alertmanagers(tenant).await
        };
        timeout(CHECK_TIMEOUT, checks).await.map_err(|_| "the backend does not respond".to_owned())?
    }

    async fn check_rules(&self, tenant: &ScopedTenant) -> Result<(), String> {
        let store = &self.dependencies.store;
        store.sync().await.map_err(|error| format!("the alerting state is unavailable: {error}"))?;
        let failure = {
            let (table, prefix) = (store.view(), keys::prefix(tenant, TROUBLE));
            // A team's slow query must not page the operator.
            let is_of_team =
                |key| GroupId::of_key(key).is_some_and(|(id, _)| id.state_owner(&table).is_some());
            let mut own = keys::scan::<Troubles>(&table, &prefix).filter(|(key, _)| !is_of_team(key));
            own.find_map(|(_, mut troubles)| troubles.descriptions.remove(Trouble::RulesNotEvaluated.name()))
        };
        if let Some(description) = failure {
            return Err(format!("rules are not evaluated: {description}"));
        }
        let probe =
            InstantQuery { language: QueryLanguage::PromQl, text: PROBE, time: self.clock.now(), window: 0 };
        let result = self.dependencies.queries.query(tenant, probe).await;
        result.map(drop).map_err(|failure| format!("queries fail: {}", failure.message))
    }

    /// External Alertmanagers are replicas of each other, so one is enough.
    async fn check_alertmanagers(&self, tenant: &TenantId) -> Result<(), String> {
        let delivery = self.delivery.borrow().clone();
        if let Some(lack) = delivery.lack() {
            return Err(lack);
        }
        let results = join_all(delivery.externals(tenant).map(|external| external.probe(tenant))).await;
        results.into_iter().reduce(Result::or).unwrap_or(Ok(()))
    }
}
