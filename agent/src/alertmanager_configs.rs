//! Uploads AlertmanagerConfig objects to the backend's Alertmanager.
//!
//! ```text
//! fields   the fields of the CRD
//! convert  turns an object into `alertmanager.yml`
//! prepare  fills in its Secrets, and decides whose alerts it gets
//! sync     keeps the backend's copies current
//! ```
//!
//! The values of Secrets go only to the Alertmanager's API, never to the buffer, the history or the log. If the source is turned
//! off, it still lists the objects, to report that they are unused.

mod convert;
mod fields;
mod prepare;
mod sync;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::Result;
use async_trait::async_trait;
use futures::StreamExt;
use serde_json::{Value, json};
use sextant_agent_source::{
    Cluster, Context, Finding, Resource, Scope, Selector, Source, SourceSpec, Stop, WatchEvent, stopped,
};
use sextant_config::{Key, Kind};
use sextant_kubernetes::{Verdict, text};
use sextant_runtime::metrics::Metrics;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use self::sync::{Ruler, Uploads};
pub use self::{convert::fuzz_alertmanager_config, prepare::convert_alertmanager_config};
use crate::{Agent, cluster_jobs::CHECK_TIMEOUT, scrape_source, verdicts};

const KIND: &str = "AlertmanagerConfig";
const ENABLED: &str = "agent.alertmanager_configs.enabled";
const URL: &str = "agent.alertmanager_configs.url";
const TOKEN_FILE: &str = "agent.alertmanager_configs.token_file";
const CLUSTER_WIDE: &str = "agent.alertmanager_configs.cluster_wide_namespaces";
/// The longest time between two rounds, and the shortest.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const DEBOUNCE: Duration = Duration::from_millis(500);

const KEYS: &[Key] = &[
    Key::new(
        ENABLED,
        Kind::Bool,
        "false",
        "Route alerts by AlertmanagerConfig objects. The Secrets that they refer to are sent to the backend's Alertmanager.",
    ),
    Key::new(URL, Kind::Text, "", "Base URL of a ruler, if `agent.url` leads only to distributors.")
        .checked_by(|url| if url.is_empty() { Ok(()) } else { sextant_agent_buffer::parse_url(url).map(drop) }),
    Key::new(
        TOKEN_FILE,
        Kind::Text,
        "",
        "File with a bearer token that has the `admin` permission for this cluster. Empty: the agent's own credentials.",
    ),
    Key::new(
        CLUSTER_WIDE,
        Kind::Text,
        "",
        "Namespaces whose AlertmanagerConfig objects get the alerts of the whole cluster, separated by commas, or `*` for all.",
    )
    .list_of_words(),
];

pub(crate) const SOURCES: &[SourceSpec] = &[SourceSpec {
    name: "alertmanager configs",
    scope: Scope::Cluster,
    keys: KEYS,
    open,
    describe_metrics: |_| {},
}];

/// A namespace and a name.
type Id = (String, String);
type Objects = BTreeMap<Id, Value>;
/// `None` until the first list has ended. After a good one, an error leaves the last objects.
type Listing = Option<Result<Objects, String>>;

struct AlertmanagerConfigs {
    context: Context,
    cluster: Cluster,
    agent: Arc<Agent>,
    /// `None` if the source is turned off.
    ruler: Option<Ruler>,
}

fn open(context: &Context) -> Result<Option<Arc<dyn Source>>> {
    let Some((cluster, agent)) = context.cluster.clone().zip(scrape_source::agent(context)) else {
        return Ok(None);
    };
    let ruler = context.config.flag(ENABLED).then(|| Ruler::new(context)).transpose()?;
    Ok(Some(Arc::new(AlertmanagerConfigs { context: context.clone(), cluster, agent, ruler })))
}

impl AlertmanagerConfigs {
    /// Runs `work` with the current AlertmanagerConfig and Alertmanager objects.
    async fn watching<F: Future>(
        &self,
        work: impl FnOnce(watch::Receiver<Listing>, watch::Receiver<Listing>) -> F,
    ) -> F::Output {
        // The API server stores this version, so it needs no conversion webhook.
        let config = Resource::new("monitoring.coreos.com/v1alpha1", KIND, "alertmanagerconfigs");
        let manager = Resource::new("monitoring.coreos.com/v1", "Alertmanager", "alertmanagers");
        let (configs, managers) = (watch::channel(None), watch::channel(None));
        tokio::select! {
            result = work(configs.1, managers.1) => result,
            never = self.watch(&config, configs.0) => never,
            never = self.watch(&manager, managers.0), if self.ruler.is_some() => never,
        }
    }

    async fn watch<T>(&self, resource: &Resource, listing: watch::Sender<Listing>) -> T {
        let (mut events, mut listed) = (self.cluster.watch(resource, &Selector::default()), Objects::new());
        while let Some(event) = events.next().await {
            listing.send_modify(|listing| match (event, &mut *listing) {
                (WatchEvent::Listing, _) => listed.clear(),
                (WatchEvent::Listed(object), _) => listed.extend([entry(&object)]),
                (WatchEvent::ListDone, _) => *listing = Some(Ok(std::mem::take(&mut listed))),
                (WatchEvent::Applied(object), Some(Ok(objects))) => objects.extend([entry(&object)]),
                (WatchEvent::Deleted(object), Some(Ok(objects))) => drop(objects.remove(&entry(&object).0)),
                (WatchEvent::Failed(error), None | Some(Err(_))) => {
                    let lacks_crd = error.status == Some(404);
                    *listing = Some(if lacks_crd { Ok(Objects::new()) } else { Err(error.message) });
                }
                _ => {}
            });
        }
        std::future::pending().await
    }

    async fn follow(&self, mut configs: watch::Receiver<Listing>, managers: watch::Receiver<Listing>) {
        let (mut uploads, mut logged) = (Uploads::default(), None);
        loop {
            let listing = configs.borrow_and_update().clone();
            let error = match (listing, &self.ruler) {
                (Some(Ok(objects)), ruler) => {
                    uploads.refresh(self, objects, &current(&managers)).await;
                    let error = match ruler {
                        Some(ruler) => uploads.send(ruler).await.err(),
                        None => None,
                    };
                    self.report(uploads.verdicts(error.as_deref()));
                    error
                }
                (Some(Err(error)), Some(_)) => Some(error),
                _ => None,
            };
            if let Some(error) = error.as_ref().filter(|_| error != logged) {
                tracing::warn!(error, "cannot follow {KIND} objects; the backend keeps those that it has");
            }
            logged = error;
            let _ = timeout(POLL_INTERVAL, configs.changed()).await;
            sleep(DEBOUNCE).await;
        }
    }

    async fn findings(
        &self,
        mut configs: watch::Receiver<Listing>,
        mut managers: watch::Receiver<Listing>,
    ) -> Vec<Finding> {
        let listed = async {
            drop(configs.wait_for(Option::is_some).await);
            drop(managers.wait_for(|listing| listing.is_some() || self.ruler.is_none()).await);
        };
        let _ = timeout(CHECK_TIMEOUT, listed).await;
        let listing = configs.borrow().clone().unwrap_or_else(|| Err("no response".to_owned()));
        let may_list =
            Finding::new("list alertmanagerconfigs.monitoring.coreos.com", listing.clone().map(drop));
        let mut findings = match &self.ruler {
            Some(ruler) => vec![may_list, Finding::new("reach the Alertmanager's API", ruler.check().await)],
            None => vec![may_list.optional()],
        };
        let mut uploads = Uploads::default();
        uploads.refresh(self, listing.unwrap_or_default(), &current(&managers)).await;
        let of_objects = uploads.verdicts(None).into_iter();
        findings.extend(
            of_objects
                .map(|((namespace, name), verdict)| verdicts::finding(KIND, &namespace, &name, &verdict)),
        );
        findings
    }

    fn report(&self, verdicts: Vec<(Id, Verdict)>) {
        self.agent.metrics().verdicts.set(KIND, verdicts);
    }
}

/// Without the fields that change on their own.
fn entry(object: &Value) -> (Id, Value) {
    let (namespace, name) = (text(object, "/metadata/namespace"), text(object, "/metadata/name"));
    let metadata = json!({"namespace": namespace, "name": name, "labels": object["metadata"]["labels"]});
    let kept = json!({"kind": object["kind"], "metadata": metadata, "spec": object["spec"]});
    ((namespace.to_owned(), name.to_owned()), kept)
}

fn current(listing: &watch::Receiver<Listing>) -> Listing {
    listing.borrow().clone()
}

#[async_trait]
impl Source for AlertmanagerConfigs {
    async fn run(&self, stop: Stop) -> Result<()> {
        tokio::select! {
            () = stopped(stop) => {}
            () = Box::pin(self.watching(|configs, managers| self.follow(configs, managers))) => {}
        }
        self.report(Vec::new());
        Ok(())
    }

    async fn check(&self) -> Vec<Finding> {
        Box::pin(self.watching(|configs, managers| self.findings(configs, managers))).await
    }

    fn collect_metrics(&self, _: &mut Metrics) {}
}
