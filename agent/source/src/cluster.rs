//! The connection to a cluster's API server.

use std::{path::Path, sync::Arc};

use anyhow::{Context as _, Result};
use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec,
};
use kube::{
    Api, Client, Config,
    config::{KubeConfigOptions, Kubeconfig},
};
use sextant_model::with_causes;
use tokio::sync::Semaphore;

use crate::{Finding, client::api_client};

/// The API server queues a client's requests together, so more lists would delay the renewals of the Lease.
const CONCURRENT_LISTS: usize = 4;

/// A client, which reloads its token.
#[derive(Clone)]
pub struct Cluster {
    pub client: Client,
    pub config: Config,
    /// Whether the agent runs in a pod, and so reaches the addresses of other pods.
    pub is_inside: bool,
    /// Shared by all of [`Self::watch`].
    pub(crate) lists: Arc<Semaphore>,
}

/// What RBAC must allow, in all namespaces.
#[derive(Clone, Copy, Debug)]
pub struct Permission<'a> {
    pub verbs: &'a [&'a str],
    pub group: &'a str,
    /// Such as `pods` or `nodes/metrics`.
    pub resource: &'a str,
}

impl Cluster {
    /// Uses the pod's service account.
    pub fn inside() -> Result<Self> {
        let config = Config::incluster()
            .context("cannot use a service account; outside a pod, set agent.kubeconfig")?;
        Self::new(config, true)
    }

    /// Uses a context of a kubeconfig file, by default the current one.
    pub async fn from_kubeconfig(path: &Path, context: Option<&str>) -> Result<Self> {
        let options = KubeConfigOptions { context: context.map(str::to_owned), ..Default::default() };
        let load = async { Config::from_custom_kubeconfig(Kubeconfig::read_from(path)?, &options).await };
        Self::new(load.await.with_context(|| format!("kubeconfig {}", path.display()))?, false)
    }

    pub fn new(config: Config, is_inside: bool) -> Result<Self> {
        let client = api_client(&config).context("cannot create the Kubernetes client")?;
        Ok(Self { client, config, is_inside, lists: Arc::new(Semaphore::new(CONCURRENT_LISTS)) })
    }

    /// Asks the API server whether the agent has a permission.
    pub async fn check(&self, permission: Permission<'_>) -> Finding {
        let Permission { verbs, group, resource } = permission;
        let subject =
            format!("{} {resource}{}{group}", verbs.join(", "), if group.is_empty() { "" } else { "." });
        let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
        for verb in verbs {
            let attributes = ResourceAttributes {
                verb: Some((*verb).to_owned()),
                group: Some(group.to_owned()),
                resource: Some(resource.to_owned()),
                subresource: Some(subresource.to_owned()),
                ..Default::default()
            };
            let spec =
                SelfSubjectAccessReviewSpec { resource_attributes: Some(attributes), ..Default::default() };
            let review = SelfSubjectAccessReview { spec, ..Default::default() };
            let problem = match Api::all(self.client.clone()).create(&Default::default(), &review).await {
                Ok(SelfSubjectAccessReview { status: Some(status), .. }) if status.allowed => continue,
                Ok(_) => format!("RBAC does not allow `{verb}`; add it to the agent's ClusterRole"),
                Err(e) => with_causes(&e.to_string(), &e),
            };
            return Finding::new(subject, Err(problem));
        }
        Finding::new(subject, Ok(()))
    }
}
