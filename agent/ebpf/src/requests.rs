//! The source `tracing`: spans and request metrics from the traffic of sockets.
//!
//! One thread parses events (`reader`), another maintains the probes (`keeper`), and the source's task delivers what they produce.

mod attribution;
mod connections;
mod edges;
mod exports;
mod handover;
mod hops;
mod hosts;
mod keeper;
mod links;
mod peers;
mod reader;
mod report;
mod spans;
mod stats;
mod tcp;
mod totals;
mod unreadable;

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use async_trait::async_trait;
use sextant_agent_source::{
    Checkpoint, Context, Finding, Permission, Request, Scope, Source, SourceSpec, Stop, stopped,
};
use sextant_config::{Key, Kind, above_zero};
use sextant_ebpf_protocols::Patterns;
use sextant_model::TenantId;
use sextant_runtime::metrics::Metrics;
use tokio::{sync::mpsc, task::spawn_blocking};

use self::{
    keeper::Keeper,
    peers::Peers,
    stats::{Loss, Stats},
    totals::Snapshot,
};
use crate::{
    feature::Feature,
    selection::{self, Selection},
};

const ENABLED: Key = Key::new(
    "agent.ebpf.tracing",
    Kind::Bool,
    "false",
    "Trace the requests and TCP connections of processes with eBPF, and count them in span metrics and the service graph.",
);
const TLS: Key = Key::new(
    "agent.ebpf.tls",
    Kind::Bool,
    "true",
    "Also trace TLS, with uprobes on OpenSSL and Go programs. They also follow requests across goroutines.",
);
const SAMPLE_RATIO: Key = Key::new(
    "agent.ebpf.sample_ratio",
    Kind::Text,
    "1",
    "Share of traces that are kept, from 0 to 1. The decision of an SDK in a `traceparent` overrides it. Metrics count all requests.",
)
.checked_by(|text| match text.parse::<f64>() {
    Ok(0.0..=1.0) => Ok(()),
    _ => Err(format!("{text:?} is not a number from 0 to 1")),
});
const SPANS_PER_SECOND: Key = Key::new(
    "agent.ebpf.spans_per_second",
    Kind::Integer,
    "2000",
    "Most spans per second, with bursts of ten times as many. Beyond it, whole traces are dropped. 0: metrics only.",
);
const METRICS_INTERVAL: Key =
    Key::new("agent.ebpf.metrics_interval", Kind::Duration, "10s", "How often request metrics are written.")
        .checked_by(above_zero);
const MAX_LABEL_SETS: Key = Key::new(
    "agent.ebpf.max_label_sets",
    Kind::Integer,
    "2000",
    "Most label sets of the span metrics, and of the service graph. Further requests count in overflow series, unless their namespace is below its fair share.",
);
const ROUTES: Key = Key::new(
    "agent.ebpf.routes",
    Kind::Text,
    "",
    "Patterns such as `/patients/{name}/*`, separated by commas. One that matches replaces a request's route and its `url.path`.",
)
.list_of_words()
.checked_by(|text| parse_routes(text).map(drop));
const SKIP_INSTRUMENTED: Key = Key::new(
    "agent.ebpf.skip_instrumented",
    Kind::Bool,
    "true",
    "Stop tracing a process once it exports spans over OTLP, so that its requests do not count twice.",
);

pub(crate) const SOURCE: SourceSpec = SourceSpec {
    name: "tracing",
    scope: Scope::Node,
    keys: &[
        ENABLED,
        selection::PIDS,
        selection::CGROUPS,
        selection::NAMESPACES,
        TLS,
        SAMPLE_RATIO,
        SPANS_PER_SECOND,
        METRICS_INTERVAL,
        MAX_LABEL_SETS,
        ROUTES,
        SKIP_INSTRUMENTED,
    ],
    open,
    describe_metrics: |metrics| {
        Feature::new("tracing").collect(metrics);
        Stats::default().collect(metrics);
    },
};

/// Batches that wait for the outbox. Each has a second of spans at most.
const DELIVERIES_MAX: usize = 16;
const FIRST_LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// What the reader produces.
enum Delivery {
    Spans(Request),
    Totals(Snapshot),
    Handover(Checkpoint),
}

#[derive(Clone)]
struct Tracing {
    context: Context,
    selection: Selection,
    routes: Patterns,
    peers: Arc<Peers>,
    stats: Arc<Stats>,
    feature: Arc<Feature>,
    tls: Option<Arc<Feature>>,
    tcp: Arc<Feature>,
}

fn parse_routes(text: &str) -> Result<Patterns, String> {
    Patterns::new(text.split(',').map(str::trim).filter(|item| !item.is_empty()))
}

fn open(context: &Context) -> Result<Option<Arc<dyn Source>>> {
    if !context.config.flag(ENABLED.path) {
        return Ok(None);
    }
    let (selection, peers) = (Selection::of(context)?, Arc::new(Peers::new(context)));
    let feature = Arc::new(Feature::new("tracing"));
    let tls = context.config.flag(TLS.path).then(|| Arc::new(Feature::new("tls")));
    Ok(Some(Arc::new(Tracing {
        context: context.clone(),
        selection,
        routes: parse_routes(context.config.text(ROUTES.path)).map_err(anyhow::Error::msg)?,
        peers,
        stats: Arc::default(),
        feature,
        tls,
        tcp: Arc::new(Feature::new("tcp")),
    })))
}

impl Tracing {
    async fn deliver(&self, mut deliveries: mpsc::Receiver<Delivery>) {
        let Context { outbox, samples, node_name, .. } = &self.context;
        while let Some(delivery) = deliveries.recv().await {
            match delivery {
                Delivery::Spans(request) => {
                    let spans = request.items;
                    if let Err(error) = outbox.push(Some(request), Vec::new()).await {
                        tracing::warn!(%error, "cannot buffer spans");
                        self.stats.lose(Loss::Buffer, spans);
                    }
                }
                Delivery::Handover(checkpoint) => {
                    if let Err(error) = outbox.push(None, vec![checkpoint]).await {
                        tracing::warn!(%error, "cannot save the state of connections");
                    }
                }
                Delivery::Totals(snapshot) => {
                    for request in snapshot.requests(node_name) {
                        // The next totals include these.
                        if let Err(error) =
                            samples.write(&TenantId::anonymous().unrestricted(), request).await
                        {
                            tracing::warn!(%error, "cannot buffer request metrics");
                            break;
                        }
                    }
                }
            }
        }
    }

    /// Without the node's pods, the filter would select none of them, and requests would lack their names.
    async fn wait_for_pods(&self) {
        let listed = async {
            while self.context.pods.as_ref().is_some_and(|pods| !pods.is_synced()) {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        let _ = tokio::time::timeout(FIRST_LIST_TIMEOUT, listed).await;
    }
}

#[async_trait]
impl Source for Tracing {
    async fn run(&self, stop: Stop) -> Result<()> {
        tokio::select! {
            () = self.wait_for_pods() => {}
            () = stopped(stop.clone()) => return Ok(()),
        }
        let this = self.clone();
        let (keeper, traffic, tcp) = match spawn_blocking(move || Keeper::start(this)).await? {
            Ok(started) => started,
            Err(error) => {
                self.feature.fail(&error);
                return Ok(());
            }
        };
        tracing::info!("eBPF tracing has started");
        for Finding { subject, problem, .. } in self.selection.check() {
            problem.inspect(|problem| tracing::warn!("eBPF tracing cannot {subject}: {problem}"));
        }
        let (processes, found) = std::sync::mpsc::sync_channel(keeper::QUEUED_PROCESSES_MAX);
        let (deliveries, delivered) = mpsc::channel(DELIVERIES_MAX);
        // Detaching is slow, so nothing waits for it.
        std::thread::Builder::new().name("ebpf-keeper".into()).spawn(move || keeper.run(&found))?;
        let this = self.clone();
        let reader = spawn_blocking(move || reader::run(&this, traffic, tcp, &processes, deliveries, &stop));
        tokio::select! {
            () = self.deliver(delivered) => {}
            () = self.peers.run() => {}
        }
        Ok(reader.await?)
    }

    async fn check(&self) -> Vec<Finding> {
        let has_tls = self.tls.is_some();
        let mut findings = spawn_blocking(move || Keeper::check(has_tls)).await.unwrap_or_default();
        findings.extend(self.selection.check());
        if let Some(cluster) = &self.context.cluster {
            let permission = Permission { verbs: &["list", "watch"], group: "", resource: "services" };
            findings.push(cluster.check(permission).await);
        }
        findings
    }

    fn collect_metrics(&self, metrics: &mut Metrics) {
        self.feature.collect(metrics);
        self.tls.iter().for_each(|tls| tls.collect(metrics));
        self.tcp.collect(metrics);
        self.stats.collect(metrics);
    }
}
