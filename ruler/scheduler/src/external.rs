//! Posts alerts to one external Alertmanager.
//!
//! The queue keeps the latest version of each alert, in memory. Groups add their alerts again every minute, which makes up for losses.
//! Tenants, clusters and namespaces take turns, so a storm neither delays nor displaces the alerts of others.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use reqwest::{Client, StatusCode, header};
use serde::Serialize;
use sextant_alert::{Alert, Annotations, LabelMap, rfc3339};
use sextant_client::Tls;
use sextant_client_config::{Authorization, HttpOptions};
use sextant_model::{Labels, TenantId, with_causes};
use sextant_relabel::{RelabelRule, relabel};
use sextant_server::tenants::TENANT_HEADER;
use sextant_shares::{Place, Queue};
use tokio::{sync::Notify, time::Instant};
use url::Url;

use crate::backoff::BACKOFF;

pub(crate) const ALERTS_PATH: &str = "/api/v2/alerts";
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);
const BATCH_ALERTS: usize = 256;
/// Per tenant, so that one cannot crowd out the others.
const QUEUED_ALERTS_MAX: usize = 100_000;
/// An alert that no group has renewed for this long is dropped.
const QUEUED_AGE_MAX: Duration = Duration::from_secs(15 * 60);

/// How to reach an Alertmanager, apart from its URL.
#[derive(Clone)]
pub(crate) struct Access {
    pub client: Client,
    pub credentials: Option<Authorization>,
    pub options: HttpOptions,
    pub timeout: Duration,
    pub relabel: Vec<RelabelRule>,
}

/// A client that sends credentials to no other host.
pub(crate) fn client(tls: &Tls, options: &HttpOptions) -> reqwest::Result<Client> {
    options.with_proxy(sextant_client::builder(tls)).build()
}

struct Queued {
    alert: Arc<Alert>,
    /// When a firing alert expires.
    valid_until: i64,
    since: Instant,
}

/// One tenant's alerts, by the labels that they are sent with.
#[derive(Default)]
struct Backlog {
    alerts: HashMap<Labels, Queued>,
    order: Queue<Labels>,
}

impl Backlog {
    /// Keeps the later of two versions. Returns whether an alert was dropped for lack of room.
    fn add(&mut self, labels: Labels, queued: Queued, is_retry: bool) -> bool {
        match self.alerts.get_mut(&labels) {
            Some(_) if is_retry => {}
            Some(old) => *old = queued,
            None => {
                self.order.push(Place::of_labels(queued.alert.labels.as_bytes()), labels.clone());
                self.alerts.insert(labels, queued);
            }
        }
        self.alerts.len() > QUEUED_ALERTS_MAX
            && self.order.evict().is_some_and(|labels| self.alerts.remove(&labels).is_some())
    }

    fn pop(&mut self) -> Option<(Labels, Queued)> {
        self.alerts.remove_entry(&self.order.next()?)
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Posted<'a> {
    labels: LabelMap<'a>,
    annotations: &'a Annotations,
    starts_at: String,
    ends_at: String,
    #[serde(rename = "generatorURL", skip_serializing_if = "str::is_empty")]
    generator_url: &'a str,
}

struct Failure {
    reason: String,
    is_final: bool,
}

/// An Alertmanager and its queue.
pub(crate) struct External {
    url: Url,
    /// The URL without anything that may be a secret.
    pub name: String,
    access: Access,
    queue: Mutex<BTreeMap<TenantId, Backlog>>,
    filled: Notify,
    sent: AtomicU64,
    failures: AtomicU64,
    dropped: AtomicU64,
}

impl External {
    /// `url` is that of the Alertmanager or of its alerts. Credentials in it take precedence. Errors do not quote it.
    pub fn new(url: &str, mut access: Access) -> Result<Self, String> {
        let url = Url::parse(url).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let mut url = url.ok_or("expected a URL such as http://alertmanager:9093")?;
        access.credentials = Authorization::take_from(&mut url).or(access.credentials);
        let path = format!("{}{ALERTS_PATH}", url.path().trim_end_matches('/').trim_end_matches(ALERTS_PATH));
        url.set_path(&path);
        Ok(Self {
            name: url[..url::Position::AfterPath].to_owned(),
            url,
            access,
            queue: Mutex::default(),
            filled: Notify::new(),
            sent: AtomicU64::new(0),
            failures: AtomicU64::new(0),
            dropped: AtomicU64::new(0),
        })
    }

    /// Never waits.
    pub fn enqueue(&self, tenant: &TenantId, alerts: &[Arc<Alert>], valid_until: i64) {
        let queued = alerts.iter().filter_map(|alert| {
            let labels = relabelled(&self.access.relabel, &alert.labels)?;
            Some((labels, Queued { alert: alert.clone(), valid_until, since: Instant::now() }))
        });
        self.add(tenant, queued.collect(), false);
        self.filled.notify_one();
    }

    fn add(&self, tenant: &TenantId, alerts: Vec<(Labels, Queued)>, is_retry: bool) {
        let mut queues = self.queue.lock();
        let backlog = queues.entry(tenant.clone()).or_default();
        for (labels, queued) in alerts {
            self.dropped.fetch_add(backlog.add(labels, queued, is_retry).into(), Relaxed);
        }
    }

    /// The alerts that were sent, the failed requests, and the alerts that were dropped and that are queued.
    pub fn counts(&self) -> [u64; 4] {
        let queued = self.queue.lock().values().map(|backlog| backlog.alerts.len() as u64).sum();
        [self.sent.load(Relaxed), self.failures.load(Relaxed), self.dropped.load(Relaxed), queued]
    }

    /// Empties the queue until dropped. A tenant whose request has failed waits for the backoff, and the others continue.
    pub async fn run(&self) {
        let (mut backoff, mut failed, mut retry_at) = (BACKOFF, BTreeSet::new(), None);
        loop {
            if retry_at.take_if(|at| *at <= Instant::now()).is_some() {
                failed.clear();
            }
            let due = Vec::from_iter(self.queue.lock().keys().filter(|id| !failed.contains(*id)).cloned());
            match retry_at {
                _ if !due.is_empty() => {}
                Some(at) => _ = tokio::time::timeout_at(at, self.filled.notified()).await,
                None => {
                    backoff = BACKOFF;
                    self.filled.notified().await;
                }
            }
            for tenant in due {
                let Err(error) = self.post_next(&tenant).await else { continue };
                if backoff.is_first() {
                    tracing::warn!(alertmanager = self.name, error, "cannot send alerts; retrying");
                }
                retry_at.get_or_insert_with(|| Instant::now() + backoff.next_delay());
                failed.insert(tenant);
            }
        }
    }

    fn next_batch(&self, tenant: &TenantId) -> Vec<(Labels, Queued)> {
        let (mut queues, mut batch) = (self.queue.lock(), Vec::new());
        while batch.len() < BATCH_ALERTS {
            match queues.get_mut(tenant).and_then(Backlog::pop) {
                Some(alert) if alert.1.since.elapsed() < QUEUED_AGE_MAX => batch.push(alert),
                Some(_) => _ = self.dropped.fetch_add(1, Relaxed),
                None => {
                    queues.remove(tenant);
                    break;
                }
            }
        }
        batch
    }

    /// Posts one batch. After a failure that may pass, puts it back and returns the reason.
    async fn post_next(&self, tenant: &TenantId) -> Result<(), String> {
        let batch = self.next_batch(tenant);
        if batch.is_empty() {
            return Ok(());
        }
        let Err(Failure { reason, is_final }) = self.post(tenant, &batch).await else {
            self.sent.fetch_add(batch.len() as u64, Relaxed);
            return Ok(());
        };
        self.failures.fetch_add(1, Relaxed);
        if !is_final {
            self.add(tenant, batch, true);
            return Err(reason);
        }
        tracing::warn!(alertmanager = self.name, %tenant, error = reason, "alerts were rejected");
        self.dropped.fetch_add(batch.len() as u64, Relaxed);
        Ok(())
    }

    /// Posts an empty list of alerts, which notifies nobody.
    pub async fn probe(&self, tenant: &TenantId) -> Result<(), String> {
        let result = self.post(tenant, &[]).await;
        result.map_err(|failure| format!("{} takes no alerts: {}", self.name, failure.reason))
    }

    async fn post(&self, tenant: &TenantId, batch: &[(Labels, Queued)]) -> Result<(), Failure> {
        let passing = |reason| Failure { reason, is_final: false };
        let alerts = batch.iter().map(|(labels, Queued { alert, valid_until, .. })| Posted {
            labels: LabelMap(labels),
            annotations: &alert.annotations,
            starts_at: rfc3339(Some(alert.starts_at)),
            ends_at: rfc3339(alert.ends_at.or(Some(*valid_until))),
            generator_url: &alert.generator_url,
        });
        let body = serde_json::to_vec(&alerts.collect::<Vec<_>>()).map_err(|e| passing(e.to_string()))?;
        let request = self.access.client.post(self.url.clone()).timeout(self.access.timeout).body(body);
        let mut request =
            request.header(header::CONTENT_TYPE, "application/json").header(TENANT_HEADER, tenant.as_str());
        if let Some(credentials) = &self.access.credentials {
            request = request.header(header::AUTHORIZATION, credentials.header().map_err(passing)?);
        }
        let mut headers = header::HeaderMap::new();
        self.access.options.add_headers(&mut headers).await.map_err(passing)?;
        let response = request.headers(headers).send().await.map_err(reqwest::Error::without_url);
        let status = response.map_err(|e| passing(with_causes(&e.to_string(), &e)))?.status();
        if status.is_success() {
            return Ok(());
        }
        let may_pass = matches!(status, StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS)
            || status == StatusCode::UNAUTHORIZED && self.access.options.forget_token();
        Err(Failure { reason: format!("status {status}"), is_final: !may_pass && !status.is_server_error() })
    }
}

/// The labels after relabelling, unless the alert is dropped.
pub(crate) fn relabelled(rules: &[RelabelRule], labels: &Labels) -> Option<Labels> {
    if rules.is_empty() {
        return Some(labels.clone());
    }
    let mut labels = labels.to_builder();
    relabel(rules, &mut labels).then(|| labels.build()).filter(|labels| !labels.is_empty())
}

#[cfg(test)]
mod tests {
    use axum::{Router, http::HeaderMap};
    use tokio::{net::TcpListener, sync::mpsc};

    use super::*;

    fn alerts(cluster: &str, namespace: &str, count: usize) -> Vec<Arc<Alert>> {
        let alert = |n: usize| {
            let pairs = [("cluster", cluster), ("n", &n.to_string()), ("namespace", namespace)];
            Arc::new(Alert { labels: Labels::from_pairs(pairs).unwrap(), ..Alert::default() })
        };
        (0..count).map(alert).collect()
    }

    #[tokio::test]
    async fn a_storm_neither_displaces_nor_delays_other_alerts_even_after_a_failure() {
        let (sender, mut requests) = mpsc::channel(1);
        let count = Arc::new(AtomicU64::new(0));
        let receive = async move |headers: HeaderMap, body: String| {
            _ = sender.send((headers[TENANT_HEADER].to_str().unwrap().to_owned(), body)).await;
            if count.fetch_add(1, Relaxed) == 1 { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK }
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, Router::new().fallback(receive)).into_future());
        let options = HttpOptions::default();
        let client = client(&Tls::default(), &options).unwrap();
        let access =
            Access { client, credentials: None, options, timeout: 60 * TIMEOUT, relabel: Vec::new() };
        let external = External::new(&url, access).unwrap();

        let [a, b] = ["a", "b"].map(|name| TenantId::new(name).unwrap());
        external.enqueue(&a, &alerts("eu", "storm", QUEUED_ALERTS_MAX), 0);
        for (tenant, cluster, namespace) in [(&a, "us", "storm"), (&a, "eu", "quiet"), (&b, "eu", "other")] {
            external.enqueue(tenant, &alerts(cluster, namespace, 1), 0);
        }
        assert_eq!(external.counts(), [0, 0, 2, QUEUED_ALERTS_MAX as u64 + 1]);
        let check = async {
            let (_, first) = requests.recv().await.unwrap();
            assert!(first.contains("\"us\"") && first.contains("quiet"));
            let failed = requests.recv().await.unwrap();
            assert_eq!(failed.0, "b");
            while requests.recv().await.unwrap() != failed {}
        };
        tokio::select! {
            () = external.run() => {}
            () = check => {}
        }
    }
}
