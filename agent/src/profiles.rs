//! Scrapes `/debug/pprof`.
//!
//! ```text
//! annotations  the endpoints that pods ask for
//! jobs         the endpoints of a file in Prometheus' format
//! endpoint     one kind of profile of one process
//! scraper      runs a task for each endpoint
//! ```

mod annotations;
mod endpoint;
mod jobs;
mod scraper;

use std::sync::Arc;

use anyhow::Result;
use async_trait::async_trait;
use sextant_agent_source::{Context, Finding, Permission, Scope, Source, SourceSpec, Stop, stopped};
use sextant_config::{Key, Kind, above_zero};
use sextant_runtime::metrics::Metrics;

use self::scraper::{Counts, Scraper};

const ANNOTATIONS: &str = "agent.profiles.pod_annotations";
const INTERVAL: &str = "agent.profiles.interval";
const FILE: &str = "agent.profiles.scrape_config";

pub(crate) const SOURCES: &[SourceSpec] = &[SourceSpec {
    name: "profile scraping",
    scope: Scope::Any,
    keys: KEYS,
    open,
    describe_metrics: |metrics| Counts::default().collect(metrics),
}];

const KEYS: &[Key] = &[
    Key::new(
        ANNOTATIONS,
        Kind::Bool,
        "true",
        "Scrape profiles of this node's pods that have annotations such as `profiles.grafana.com/cpu.scrape`.",
    ),
    Key::new(INTERVAL, Kind::Duration, "15s", "How often the profiles of annotated pods are scraped.")
        .checked_by(above_zero),
    Key::new(
        FILE,
        Kind::Text,
        "",
        "A file with `scrape_configs` in Prometheus' format, whose targets serve `/debug/pprof`. It is reloaded when it changes.",
    ),
];

struct Profiles {
    context: Context,
    has_pods: bool,
    counts: Arc<Counts>,
}

fn open(context: &Context) -> Result<Option<Arc<dyn Source>>> {
    let has_pods = context.pods.is_some() && context.config.flag(ANNOTATIONS);
    let file = context.config.optional(FILE);
    if let Some(path) = file {
        jobs::check(path).map_err(|e| context.config.invalid(FILE, e))?;
    }
    let source = Profiles { context: context.clone(), has_pods, counts: Arc::default() };
    Ok((has_pods || file.is_some()).then(|| Arc::new(source) as _))
}

#[async_trait]
impl Source for Profiles {
    async fn run(&self, stop: Stop) -> Result<()> {
        let context = &self.context;
        let scraper = || Scraper::new(context.outbox.clone(), self.counts.clone());
        let pods = async {
            match context.cluster.as_ref().filter(|_| self.has_pods) {
                Some(cluster) => annotations::run(context, cluster, scraper()).await,
                None => Ok(()),
            }
        };
        let file = async {
            if let Some(path) = context.config.optional(FILE) {
                jobs::run(context, path, scraper()).await;
            }
            Ok(())
        };
        tokio::select! {
            () = stopped(stop) => Ok(()),
            result = async { tokio::try_join!(pods, file) } => result.map(drop),
        }
    }

    async fn check(&self) -> Vec<Finding> {
        let Some(cluster) = self.context.cluster.as_ref().filter(|_| self.has_pods) else {
            return Vec::new();
        };
        vec![cluster.check(Permission { verbs: &["list", "watch"], group: "", resource: "pods" }).await]
    }

    fn collect_metrics(&self, metrics: &mut Metrics) {
        self.counts.collect(metrics);
    }
}
