//! The cluster that a discovery watches.

use std::{
    hash::{Hash, Hasher},
    path::PathBuf,
};

use anyhow::{Result, anyhow};
use http::{Uri, header::AUTHORIZATION};
use sextant_agent_source::Cluster;

use crate::scrape::tls_settings;
use sextant_client_config::{Authorization, Secret, TlsConfig};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Connection {
    /// The agent's cluster, or else that of the pod's service account.
    Own,
    Kubeconfig(PathBuf),
    Server(Box<ApiServer>),
}

/// `api_server` with its HTTP settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ApiServer {
    pub url: Uri,
    pub authorization: Option<Authorization>,
    pub tls: TlsConfig,
    pub server_name: Option<String>,
    pub proxy: Option<Uri>,
}

impl Hash for ApiServer {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.url.hash(state);
    }
}

impl Connection {
    pub(super) async fn open(&self, own: Option<&Cluster>) -> Result<Cluster> {
        match self {
            Self::Own => own.cloned().map_or_else(Cluster::inside, Ok),
            Self::Kubeconfig(path) => Cluster::from_kubeconfig(path, None).await,
            Self::Server(server) => Cluster::new(server.config()?, false),
        }
    }
}

impl ApiServer {
    fn config(&self) -> Result<kube::Config> {
        let (mut config, _) = tls_settings(&self.tls, self.server_name.as_deref()).map_err(|e| anyhow!(e))?;
        (config.cluster_url, config.proxy_url) = (self.url.clone(), self.proxy.clone());
        match &self.authorization {
            None => {}
            // The client reloads this file.
            Some(Authorization::Scheme { scheme, credentials: Secret::File(path) }) if scheme == "Bearer" => {
                config.auth_info.token_file = Some(path.to_string_lossy().into_owned());
            }
            Some(other) => config.headers.push((AUTHORIZATION, other.header().map_err(|e| anyhow!(e))?)),
        }
        Ok(config)
    }
}
