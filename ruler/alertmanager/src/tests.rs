//! Rulers that share a store in memory, and receivers in memory. Tests run on Tokio's paused clock.

mod api;
mod causes;
mod failover;
mod notifications;
mod owners;
mod scopes;
mod simulation;
mod teams;

use std::{net::IpAddr, sync::Arc, time::Duration};

use async_trait::async_trait;
use axum::{body::Body, http::Request};
use futures::FutureExt;
use parking_lot::Mutex;
use serde_json::{Value, json};
use sextant_alert::{Alert, AlertContext, AlertMemory, AlertSink, Annotations, Clock, Notification, rfc3339};
use sextant_alert_receivers::{AddressPolicy, Courier, DeliveryError, Memo, Trust};
use sextant_alert_routing::Config;
use sextant_alert_templates::Templates;
use sextant_kv::{
    Leases, Machine, Store,
    testing::{Link, connect},
};
use sextant_limits::{Limits, LimitsHandle, TenantLimits};
use sextant_model::{Labels, ScopedTenant, Tenancy, TenantId};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};
use tokio_util::sync::CancellationToken;
use tower::ServiceExt;

use crate::{
    Dependencies,
    dispatch::{Sending, Transport},
    manager::Manager,
    setup::{Setup, Target},
    teams::TeamLoader,
};

/// 2026-01-01T00:00:00Z, a Thursday.
const START: i64 = 1_767_225_600_000;
/// How long a request takes to arrive, and its answer to return.
const LATENCY: Duration = Duration::from_millis(100);

/// Groups by `alertname`, waits 10 s, and flushes every minute. `route` and `rest` add keys to the route and the file.
fn config(route: &str, rest: &str) -> String {
    format!(
        "route: {{receiver: hook, group_by: [alertname], group_wait: 10s, group_interval: 1m, {route}}}
receivers:
- {{name: hook, webhook_configs: [{{url: 'http://127.0.0.1:9/hook'}}]}}
- {{name: other, labels: {{team: db}}, webhook_configs: [{{url: 'http://127.0.0.1:9/other'}}]}}
- {{name: quiet, webhook_configs: [{{url: 'http://127.0.0.1:9/quiet', send_resolved: false}}]}}
{rest}"
    )
}

/// `A/1 x=y` is `{alertname="A", instance="1", x="y"}`.
fn labels(text: &str) -> Labels {
    let mut words = text.split(' ');
    let (name, instance) = words.next().and_then(|word| word.split_once('/')).unwrap();
    let more = words.map(|word| word.split_once('=').unwrap());
    Labels::from_pairs([("alertname", name), ("instance", instance)].into_iter().chain(more)).unwrap()
}

fn time(second: i64) -> String {
    rfc3339(Some(START + second * 1000))
}

/// An alert for the API, with the fields of `more`.
fn posted(text: &str, mut more: Value) -> Value {
    more["labels"] = json!(sextant_alert::LabelMap(&labels(text)));
    more
}

fn silence(name: &str, value: &str, from: i64, to: i64) -> Value {
    let matchers = json!([{"name": name, "value": value, "isRegex": value.contains(['|', '.'])}]);
    json!({"matchers": matchers, "startsAt": time(from), "endsAt": time(to), "createdBy": "me", "comment": "c"})
}

type Script = Box<dyn FnMut(&Notification, i64) -> Result<(), DeliveryError> + Send>;

/// The store, the receivers and the source of context.
#[derive(Clone)]
struct World {
    machine: Arc<Machine>,
    began: Instant,
    /// How far the clocks of new rulers are ahead.
    ahead_ms: i64,
    directory: sextant_teams::Directory,
    limits: LimitsHandle,
    alert_memory: AlertMemory,
    /// What has arrived, and in which second.
    received: Arc<Mutex<Vec<(i64, Notification)>>>,
    /// Decides, given the second, whether a request is accepted.
    script: Arc<Mutex<Script>>,
    /// The alerts whose context was asked for.
    asked: Arc<Mutex<Vec<Labels>>>,
    causes: Arc<Mutex<Vec<(Labels, String)>>>,
}

impl World {
    fn new() -> Self {
        Self {
            machine: Arc::default(),
            began: Instant::now(),
            ahead_ms: 0,
            directory: Default::default(),
            limits: LimitsHandle::new(Limits::new(TenantLimits::default())),
            alert_memory: AlertMemory::default(),
            received: Arc::default(),
            script: Arc::new(Mutex::new(Box::new(|_, _| Ok(())))),
            asked: Arc::default(),
            causes: Arc::default(),
        }
    }

    /// The only ruler.
    fn single(&self, config: &str) -> Ruler {
        self.start(config, false, connect(&self.machine))
    }

    /// One of several rulers.
    fn member(&self, config: &str) -> Ruler {
        self.start(config, true, connect(&self.machine))
    }

    fn start(&self, config: &str, is_shared: bool, (store, link): (Store, Arc<Link>)) -> Ruler {
        let stop = CancellationToken::new();
        let leases = if is_shared { Leases::shared(store.clone(), "ruler") } else { Leases::alone() };
        let dependencies = Dependencies {
            store: store.clone(),
            leases: leases.clone(),
            context: Arc::new(self.clone()),
            external_url: "http://sextant/".to_owned(),
        };
        let (clock, policy) = (
            Clock::Simulated(START + self.ahead_ms, self.began),
            AddressPolicy::new(&["127.0.0.0/8"], &[""; 0]).unwrap(),
        );
        let teams = TeamLoader {
            courier: Courier::new(policy.clone()),
            policy,
            directory: self.directory.clone(),
            ..TeamLoader::default()
        };
        let mut manager = Manager::new(
            dependencies,
            self.limits.clone(),
            clock,
            teams,
            Arc::new(self.clone()),
            Tenancy::Required,
        );
        manager.alert_memory = self.alert_memory.clone();
        let mut ruler = Ruler { manager: Arc::new(manager), link, stop: stop.clone(), tasks: JoinSet::new() };
        if !config.is_empty() {
            ruler.configure(config);
        }
        ruler.tasks.spawn(ruler.manager.clone().run(stop.clone()));
        ruler.tasks.spawn(async move {
            tokio::select! { biased; () = store.follow() => {}, () = leases.run(stop.cancelled()) => {} }
        });
        ruler
    }

    fn second(&self) -> i64 {
        self.began.elapsed().as_secs() as i64
    }

    async fn until(&self, second: u64) {
        sleep_until(self.began + Duration::from_secs(second)).await;
    }

    fn script(&self, script: impl FnMut(&Notification, i64) -> Result<(), DeliveryError> + Send + 'static) {
        *self.script.lock() = Box::new(script);
    }

    fn limit(&self, limits: TenantLimits) {
        self.limits.replace(Limits::new(limits));
    }

    /// A line for each notification, such as `10 hook +A/1 -A/2: first notification`.
    fn lines(&self) -> Vec<String> {
        let line = |(second, notification): &(i64, Notification)| {
            format!("{second} {}: {}", summary(notification), notification.reason)
        };
        self.received.lock().iter().map(line).collect()
    }

    /// The notifications without times and reasons.
    fn summaries(&self) -> Vec<String> {
        self.received.lock().iter().map(|(_, notification)| summary(notification)).collect()
    }

    /// The keys below a prefix of the tenant's.
    async fn keys(&self, prefix: &str) -> Vec<String> {
        let (store, _) = connect(&self.machine);
        store.sync().await.unwrap();
        store.view().scan(&format!("anonymous/{prefix}")).map(|(key, _)| key.to_owned()).collect()
    }
}

fn summary(notification: &Notification) -> String {
    let alerts = notification.alerts.iter().map(|Alert { labels, ends_at, .. }| {
        let [name, instance] = ["alertname", "instance"].map(|name| labels.get(name).unwrap());
        format!(" {}{name}/{instance}", if ends_at.is_some() { '-' } else { '+' })
    });
    notification.receiver.clone() + &alerts.collect::<String>()
}

#[async_trait]
impl Transport for World {
    async fn resolve(&self, host: &str) -> Vec<IpAddr> {
        match host.split('.').next() {
            Some("allowed") => vec![[127, 0, 0, 1].into()],
            Some("private") => vec![[192, 0, 2, 1].into()],
            Some("slow") => std::future::pending().await,
            _ => Vec::new(),
        }
    }

    async fn prepare(
        &self,
        _: &Target,
        _: &Templates,
        notification: Notification,
        _: &Memo,
    ) -> Result<Sending, DeliveryError> {
        let world = self.clone();
        let sending = async move {
            sleep(LATENCY).await;
            let result = world.script.lock()(&notification, world.second());
            world.received.lock().extend(result.is_ok().then(|| (world.second(), notification)));
            sleep(LATENCY).await;
            result.map(|()| Memo::new())
        };
        Ok(sending.boxed())
    }
}

impl AlertContext for World {
    /// Knows the answer from the second time that it is asked.
    fn annotations(
        &self,
        tenant: &ScopedTenant,
        labels: &Labels,
        _: i64,
        _: &str,
    ) -> Option<Arc<Annotations>> {
        if let Some(scope) = tenant.scope() {
            return Some(Arc::new([("likely_cause".to_owned(), format!("found in {scope}"))].into()));
        }
        if let Some((_, cause)) = self.causes.lock().iter().find(|(alert, _)| alert == labels) {
            return Some(Arc::new([(sextant_alert::CAUSE_OBJECT.to_owned(), cause.clone())].into()));
        }
        let mut asked = self.asked.lock();
        let is_known = asked.contains(labels);
        asked.extend((!is_known).then(|| labels.clone()));
        is_known.then(|| Arc::new([("likely_cause".to_owned(), "an edit".to_owned())].into()))
    }
}

/// Dropping it kills it.
struct Ruler {
    manager: Arc<Manager>,
    link: Arc<Link>,
    stop: CancellationToken,
    tasks: JoinSet<()>,
}

impl Ruler {
    fn configure(&self, text: &str) {
        let (config, trust) = (Config::parse(text).unwrap(), Trust::Tenant);
        self.manager.set_default(Setup::new(config, Templates::default(), &trust, &self.manager.courier));
    }

    async fn shut_down(self) {
        self.stop.cancel();
        self.tasks.join_all().await;
    }

    /// Sends alerts as a rule does. Those that start with `-` are resolved.
    async fn rule(&self, texts: &[&str]) {
        let now = self.manager.clock.now();
        let alert = |text: &&str| Alert {
            labels: labels(text.trim_start_matches('-')),
            starts_at: now,
            ends_at: text.starts_with('-').then_some(now),
            ..Alert::default()
        };
        self.send_alerts(&texts.iter().map(alert).collect::<Vec<_>>()).await;
    }

    async fn send_alerts(&self, alerts: &[Alert]) {
        let tenant = TenantId::anonymous().unrestricted();
        let incarnation = self.manager.store.view().incarnation(tenant.as_str());
        self.manager.send(&tenant, alerts, &incarnation).await.unwrap();
    }

    /// The status and body of a request such as `GET v2/alerts`. A body that is not JSON becomes a string.
    async fn call(&self, line: &str, body: impl ToString) -> (u16, Value) {
        self.call_as("anonymous", line, body.to_string().into_bytes()).await
    }

    async fn call_as(&self, tenant: &str, line: &str, body: Vec<u8>) -> (u16, Value) {
        let (method, path) = line.split_once(' ').unwrap();
        let request = Request::builder().method(method).uri(format!("/alertmanager/api/{path}"));
        let request = request.header("content-type", "application/json").header("x-scope-orgid", tenant);
        let routes = crate::api::routes(&self.manager, Tenancy::Required, 1 << 20);
        let _turn = sextant_alert::testing::listing_turn(method).await;
        let response = routes.oneshot(request.body(Body::from(body)).unwrap()).await.unwrap();
        let status = response.status().as_u16();
        let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        (status, serde_json::from_slice(&body).unwrap_or_else(|_| String::from_utf8_lossy(&body).into()))
    }

    async fn ok(&self, line: &str, body: impl ToString) -> Value {
        let (status, body) = self.call(line, body).await;
        assert!(matches!(status, 200 | 201), "{line}: {status} {body}");
        body
    }

    async fn get(&self, path: &str) -> Value {
        self.ok(&format!("GET {path}"), "").await
    }

    async fn post(&self, text: &str, more: Value) {
        self.ok("POST v2/alerts", json!([posted(text, more)])).await;
    }

    async fn silence(&self, silence: Value) -> String {
        self.ok("POST v2/silences", silence).await["silenceID"].as_str().unwrap().to_owned()
    }
}
