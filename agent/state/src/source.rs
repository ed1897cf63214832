//! The source: its keys, and the loop that writes while the watchers run.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use async_trait::async_trait;
use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use sextant_agent_source::{
    Cluster, Context, Finding, Permission, Scope, Source, SourceSpec, Stop, now_ns, stopped,
};
use sextant_config::{Config, Key, Kind, above_zero};
use sextant_kubernetes::api_group;
use sextant_proto::WriteSink;
use sextant_runtime::metrics::Metrics;
use tokio::{
    sync::watch,
    time::{MissedTickBehavior, interval, timeout},
};

use crate::{
    allow::AllowList,
    exported::Exported,
    kinds,
    rule::{Allowed, Family, Rule},
    series::ObjectSeries,
    watcher::{State, Watcher},
    writer::Writer,
};

const ENABLED: &str = "agent.state.enabled";
const INTERVAL: &str = "agent.state.interval";
const RESOURCES: &str = "agent.state.resources";
const LABELS: &str = "agent.state.labels";
const ANNOTATIONS: &str = "agent.state.annotations";
const TEAM_LABEL: &str = "agent.state.team_label";

/// An API server that takes longer to tell its version counts as lost.
const CONTACT_WAIT: Duration = Duration::from_secs(15);
/// How long the first round waits to learn what is exported. After that, writing twice is better than not at all.
const EXPORTED_WAIT: Duration = Duration::from_secs(20);

pub(crate) const KEYS: &[Key] = &[
    Key::new(ENABLED, Kind::Bool, "true", "Write the state of the cluster's objects as `kube_*` metrics."),
    Key::new(INTERVAL, Kind::Duration, "30s", "How often object metrics are written.").checked_by(above_zero),
    Key::new(
        RESOURCES,
        Kind::Text,
        "*",
        "The resources that get object metrics, such as `pods,nodes`, or `*,-secrets` for all but one.",
    )
    .list_of_words()
    .checked_by(|text| kinds::select(text).map(drop)),
    Key::new(
        LABELS,
        Kind::Text,
        "*=[app,app.kubernetes.io/name],persistentvolumeclaims=[excluded-from-alerts,excluded_from_alerts]",
        "The object labels that `kube_*_labels` carry, such as `pods=[app,team],nodes=[*]`.",
    )
    .list_of_phrases()
    .checked_by(|text| AllowList::parse(text).map(drop)),
    Key::new(
        ANNOTATIONS,
        Kind::Text,
        "statefulsets=[kubernetes.io/description]",
        "The annotations that `kube_*_annotations` carry, in the format of `agent.state.labels`.",
    )
    .list_of_phrases()
    .checked_by(|text| AllowList::parse(text).map(drop)),
    Key::new(
        TEAM_LABEL,
        Kind::Text,
        "team",
        "The label of a namespace that names its team. Built-in alerts get its value as their label `team`.",
    ),
];

pub const SOURCES: &[SourceSpec] = &[SourceSpec {
    name: "state",
    scope: Scope::Cluster,
    keys: KEYS,
    open: |context| open_beside(context, watch::channel(Some(Exported::default())).1),
    describe_metrics: |metrics| add_metrics(&[], metrics),
}];

/// A regular expression for the names of the families that are written with this configuration.
pub fn written_families(config: &Config) -> String {
    let [labels, annotations] =
        [LABELS, ANNOTATIONS].map(|key| AllowList::parse(config.text(key)).unwrap_or_default());
    let kinds = kinds::select(config.text(RESOURCES)).unwrap_or_default().into_iter().map(|kind| {
        let written = kind.families.iter().filter(|Family(_, rule, _)| match rule {
            Rule::AllowedLabels => labels.has(kind.plural),
            Rule::AllowedAnnotations => annotations.has(kind.plural),
            _ => true,
        });
        format!("{}(?:{})|", kind.prefix, Vec::from_iter(written.map(|family| family.0)).join("|"))
    });
    String::from_iter(kinds) + "kube_state_metrics_(?:list_total|watch_total|shard_ordinal|total_shards)"
}

struct ObjectMetrics {
    cluster: Cluster,
    sink: Arc<dyn WriteSink>,
    interval: Duration,
    allowed: Allowed,
    watchers: Vec<Watcher>,
    exported: watch::Receiver<Option<Exported>>,
}

/// Opens the source, which skips what is `exported`. That is `None` while it is unknown.
pub fn open_beside(
    context: &Context,
    exported: watch::Receiver<Option<Exported>>,
) -> Result<Option<Arc<dyn Source>>> {
    let config = &context.config;
    let Some(cluster) = context.cluster.clone().filter(|_| config.flag(ENABLED)) else { return Ok(None) };
    let list = |key| AllowList::parse(config.text(key)).map_err(|reason| config.invalid(key, reason));
    let kinds = kinds::select(config.text(RESOURCES)).map_err(|reason| config.invalid(RESOURCES, reason))?;
    Ok(Some(Arc::new(ObjectMetrics {
        cluster,
        sink: context.samples.clone(),
        interval: config.duration(INTERVAL),
        allowed: Allowed {
            labels: list(LABELS)?,
            annotations: list(ANNOTATIONS)?,
            team: config.text(TEAM_LABEL).to_owned(),
        },
        watchers: kinds.into_iter().map(Watcher::new).collect(),
        exported,
    })))
}

impl ObjectMetrics {
    async fn write_forever(&self) {
        let mut exported = self.exported.clone();
        // A slow list delays the other kinds by one interval at most.
        let settled = async {
            for watcher in &self.watchers {
                let _ = watcher.state.subscribe().wait_for(|state| state.is_settled).await;
            }
        };
        let _ = timeout(self.interval, settled).await;
        let _ = timeout(EXPORTED_WAIT, exported.wait_for(Option::is_some)).await;
        let mut writer = Writer::new(&*self.sink, &self.watchers);
        let mut ticks = interval(self.interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            tokio::select! {
                _ = ticks.tick() => {}
                // Until the next round, objects would count twice or not at all.
                Ok(()) = exported.changed() => {}
            }
            if let Some(current) = exported.borrow_and_update().clone() {
                writer.exported = current;
            }
            let time = now_ns() / 1_000_000;
            // A watch does not notice that its connection is cut, so its objects would look current.
            if !self.reaches_api_server().await {
                tracing::warn!("the API server does not answer; skipping the object metrics");
            } else if let Err(error) = writer.write(time).await {
                tracing::warn!(%error, "cannot write object metrics");
            }
        }
    }

    /// Any response counts, also an error.
    async fn reaches_api_server(&self) -> bool {
        let response = timeout(CONTACT_WAIT, self.cluster.client.apiserver_version()).await;
        matches!(response, Ok(Ok(_) | Err(kube::Error::Api(_) | kube::Error::SerdeError(_))))
    }

    fn forget(&self) {
        for watcher in &self.watchers {
            watcher.state.send_replace(State::default());
        }
    }
}

#[async_trait]
impl Source for ObjectMetrics {
    /// It writes no staleness markers when it stops, because the next holder of the Lease continues the series.
    async fn run(&self, stop: Stop) -> Result<()> {
        // An earlier call may have been cancelled.
        self.forget();
        let watches: FuturesUnordered<_> =
            self.watchers.iter().map(|watcher| watcher.run(&self.cluster, &self.allowed)).collect();
        tokio::select! {
            () = watches.collect::<()>() => {}
            () = self.write_forever() => {}
            () = stopped(stop.clone()) => {}
        }
        self.forget();
        stopped(stop).await;
        Ok(())
    }

    async fn check(&self) -> Vec<Finding> {
        let check = |watcher: &Watcher| {
            let (group, resource) = (api_group(watcher.kind.api_version), watcher.kind.plural);
            self.cluster.check(Permission { verbs: &["list", "watch"], group, resource })
        };
        join_all(self.watchers.iter().map(check)).await
    }

    fn collect_metrics(&self, metrics: &mut Metrics) {
        add_metrics(&self.watchers, metrics);
    }
}

fn add_metrics(watchers: &[Watcher], metrics: &mut Metrics) {
    let (mut counts, mut bytes) = (Vec::new(), 0);
    for watcher in watchers {
        if let Some(objects) = &watcher.state.borrow().objects {
            counts.push((watcher.kind.plural, objects.len() as u64));
            bytes += objects.values().map(ObjectSeries::size_bytes).sum::<usize>();
        }
    }
    let mut group = metrics.group("sextant_agent_state");
    group.add_by("objects", "Objects that have object metrics.", "resource", counts);
    group.add("bytes", "Memory that holds the series of object metrics.", bytes as u64);
}
