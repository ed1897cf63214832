//! Decides from the configuration which work an agent does, and connects to the cluster for it.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Result, bail, ensure};
use serde_json::Value;
use sextant_agent_buffer::SampleSink;
use sextant_agent_source::{Cluster, Context, Outbox, Pods, Scope, SourceSpec};
use sextant_config::Config;
use sextant_kubernetes::{items, text};
use sextant_model::TenantId;

use crate::host::host_name;

/// An API server that takes longer does not hold up the start.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);

/// The sources of all crates.
pub(crate) fn sources() -> impl Iterator<Item = &'static SourceSpec> {
    [
        crate::scrape_source::SOURCES,
        crate::alertmanager_configs::SOURCES,
        crate::profiles::SOURCES,
        crate::scrape_source::OBJECT_METRICS,
        sextant_agent_logs::SOURCES,
        sextant_agent_receivers::SOURCES,
        sextant_agent_objects::SOURCES,
        sextant_agent_ebpf::SOURCES,
    ]
    .into_iter()
    .flatten()
}

/// An agent's work.
pub(crate) struct Plan {
    pub in_kubernetes: bool,
    /// The work of a node or a plain host.
    pub does_node: bool,
    pub does_cluster: bool,
    pub tenant: TenantId,
    pub buffer_dir: PathBuf,
}

/// What the API server says about `agent.node_name`.
pub(crate) enum Node {
    ThisMachine,
    OtherMachine,
    /// There is no answer, or no right to ask.
    Unverified,
}

impl Plan {
    pub fn of(config: &Config) -> Result<Self> {
        let is_set = |key| config.optional(key).is_some();
        let (mode, is_outside) = (config.text("agent.mode"), is_set("agent.kubeconfig"));
        let in_kubernetes = is_outside || mode != "host";
        ensure!(
            !in_kubernetes || is_set("agent.cluster"),
            "agent.cluster is missing: agent.mode `{mode}` needs a name for the cluster"
        );
        ensure!(
            mode != "node" || is_set("agent.node_name"),
            "agent.node_name is missing: agent.mode `node` needs it; in a pod, take it from spec.nodeName"
        );
        let does_cluster = in_kubernetes && mode != "node";
        ensure!(
            in_kubernetes || !is_set("agent.lease"),
            "agent.lease needs agent.mode `cluster` or agent.kubeconfig"
        );
        Ok(Self {
            in_kubernetes,
            does_node: if is_outside { is_set("agent.node_name") } else { mode != "cluster" },
            does_cluster,
            tenant: TenantId::new(config.text("agent.tenant"))
                .map_err(|e| config.invalid("agent.tenant", e))?,
            buffer_dir: Path::new(config.text("data_dir")).join("agent").join("buffer"),
        })
    }

    pub fn includes(&self, spec: &SourceSpec) -> bool {
        match spec.scope {
            Scope::Node => self.does_node,
            Scope::Cluster => self.does_cluster,
            Scope::Any => true,
        }
    }

    /// Creates the client. It sends no request.
    pub async fn connect(&self, config: &Config) -> Result<Option<Cluster>> {
        match config.optional("agent.kubeconfig") {
            Some(path) => {
                Cluster::from_kubeconfig(path.as_ref(), config.optional("agent.kube_context")).await.map(Some)
            }
            None => self.in_kubernetes.then(Cluster::inside).transpose(),
        }
    }

    /// Looks up the node whose work this agent does. Fails if the cluster has no such node.
    pub async fn node(&self, config: &Config, cluster: Option<&Cluster>) -> Result<Node> {
        let Some(cluster) = cluster.filter(|_| self.does_node) else { return Ok(Node::ThisMachine) };
        let name = config.text("agent.node_name");
        let get = async |path: String| {
            let request = http::Request::get(path).body(Vec::new()).ok()?;
            tokio::time::timeout(NODE_TIMEOUT, cluster.client.request::<Value>(request)).await.ok()
        };
        let escaped: String = url::form_urlencoded::byte_serialize(name.as_bytes()).collect();
        match get(format!("/api/v1/nodes/{escaped}")).await {
            Some(Ok(node)) => {
                let boot = text(&node, "/status/nodeInfo/bootID");
                let own = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
                // A pod is on its node, even if the status still has the boot before.
                let is_here = cluster.is_inside || config.text("agent.mode") == "node" || boot == own.trim();
                Ok(if is_here { Node::ThisMachine } else { Node::OtherMachine })
            }
            Some(Err(kube::Error::Api(status))) if status.code == 404 => {
                let list = get("/api/v1/nodes?limit=5".into()).await.and_then(Result::ok).unwrap_or_default();
                let known: Vec<_> =
                    items(&list, "/items").iter().map(|n| text(n, "/metadata/name")).collect();
                let hint =
                    if known.is_empty() { String::new() } else { format!("; try {}", known.join(", ")) };
                bail!("agent.node_name: the cluster has no node {name:?}{hint}")
            }
            _ => Ok(Node::Unverified),
        }
    }

    /// What the sources work with.
    pub fn context(
        &self,
        config: &Config,
        cluster: Option<Cluster>,
        node: &Node,
        outbox: Arc<dyn Outbox>,
    ) -> Context {
        let mut config = config.clone();
        if !self.does_node || matches!(node, Node::OtherMachine) {
            // They would be stored as a node's.
            config.set("agent.host_metrics", "false");
        }
        let cluster_name = config.text("agent.cluster").to_owned();
        Context {
            samples: Arc::new(SampleSink { outbox: outbox.clone(), cluster: cluster_name.clone() }),
            outbox,
            cluster_name,
            node_name: config.optional("agent.node_name").map_or_else(host_name, str::to_owned),
            pods: (self.does_node && cluster.is_some()).then(Pods::default),
            cluster,
            host_root: config.optional("agent.host_root").unwrap_or("/").into(),
            data_dir: Path::new(config.text("data_dir")).join("agent"),
            config: Arc::new(config),
        }
    }
}
