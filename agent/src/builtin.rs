//! The agent within `sextant`, when all roles run in one process.

use std::sync::Arc;

use anyhow::Result;
use sextant_agent_buffer::Transport;
use sextant_agent_source::Stop;
use sextant_compile_once::compile_once;
use sextant_config::Config;
use sextant_model::TenantId;
use sextant_proto::WriteSink;
use sextant_runtime::metrics::Metrics;

use crate::{
    Agent, AgentConfig,
    plan::{Plan, sources},
    runtime::{Runtime, Surroundings, is_asked_for},
};

/// Collects this host's metrics, scrapes, and runs the sources that the configuration asks for.
pub struct Builtin {
    /// Writes straight to the distributor, without the label `cluster`.
    direct: Option<Arc<Agent>>,
    runtime: Option<Runtime>,
    has_scrape_file: bool,
}

impl Builtin {
    /// It succeeds even if a cluster is unreachable.
    #[compile_once]
    pub async fn open(config: &Config, sink: Arc<dyn WriteSink>) -> Result<Self> {
        let plan = Plan::of(config)?;
        let direct = if !plan.in_kubernetes {
            crate::start(config, sink).await?
        } else if !plan.does_node
            && config.flag("agent.host_metrics")
            && config.optional("agent.kubeconfig").is_some()
        {
            // A laptop's own metrics. The sources do all scraping.
            Some(Arc::new(Agent::new(AgentConfig { scrape_config_file: None, ..config.try_into()? }, sink)))
        } else {
            None
        };
        let runtime = match plan.in_kubernetes || sources().any(|spec| is_asked_for(spec, config)) {
            true => Some(Box::pin(Runtime::open(config, plan, Surroundings::Backend)).await?),
            false => None,
        };
        Ok(Self { direct, runtime, has_scrape_file: config.optional("agent.scrape_config").is_some() })
    }

    /// What scrapes, for the targets API and for reloads.
    pub fn scraper(&self) -> Option<Arc<Agent>> {
        self.runtime.as_ref().and_then(Runtime::scraper).or_else(|| self.direct.clone())
    }

    pub fn collect_metrics(&self, metrics: &mut Metrics) {
        if let Some(runtime) = &self.runtime {
            runtime.collect_metrics(metrics);
        }
        // Both would report the same names.
        if let Some(direct) =
            self.direct.as_ref().filter(|_| self.runtime.as_ref().and_then(Runtime::scraper).is_none())
        {
            direct.metrics().collect(metrics);
        }
    }

    /// Stores the backend's metrics with the host's, unless a scrape file may do so already. It never returns.
    pub async fn write_backend_metrics(&self, collect: impl Fn(&TenantId) -> Metrics) {
        match &self.direct {
            Some(direct) if !self.has_scrape_file => direct.collect_backend(collect).await,
            _ => std::future::pending().await,
        }
    }

    /// Runs until `stop`, or until a source fails. The sources' data goes to `transport`.
    #[compile_once]
    pub async fn run(&self, transport: Arc<dyn Transport>, stop: Stop) -> Result<()> {
        let direct = async {
            if let Some(direct) = &self.direct {
                direct.run(stop.clone()).await;
            }
            Ok(())
        };
        let sources = async {
            match &self.runtime {
                Some(runtime) => Box::pin(runtime.run(transport, stop.clone())).await,
                None => Ok(()),
            }
        };
        tokio::try_join!(direct, sources).map(drop)
    }
}
