//! The cluster that a discovery watches.

use std::{
    hash::{Hash, Hasher},
    path::PathBuf,
};

use anyhow::{Result, anyhow};
use http::{HeaderValue, Uri, header::AUTHORIZATION};
use sextant_agent_source::Cluster;

use crate::scrape::{Authorization, Secret, TlsConfig, tls_settings};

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
        let read = |secret: &Secret| match secret {
            Secret::Text(text) => Ok(text.clone()),
            Secret::File(path) => match std::fs::read_to_string(path) {
                Ok(text) => Ok(text.trim().to_owned()),
                Err(error) => Err(anyhow!("{}: {error}", path.display())),
            },
        };
        let (mut config, _) = tls_settings(&self.tls, self.server_name.as_deref()).map_err(|e| anyhow!(e))?;
        (config.cluster_url, config.proxy_url) = (self.url.clone(), self.proxy.clone());
        match &self.authorization {
            None => {}
            Some(Authorization::Basic { username, password }) => {
                config.auth_info.username = Some(read(username)?);
                let password = password.as_ref().map(read).transpose()?;
                config.auth_info.password = Some(password.unwrap_or_default().into());
            }
            // The client reloads this file.
            Some(Authorization::Scheme { scheme, credentials: Secret::File(path) }) if scheme == "Bearer" => {
                config.auth_info.token_file = Some(path.to_string_lossy().into_owned());
            }
            Some(Authorization::Scheme { scheme, credentials }) => {
                let mut value = HeaderValue::try_from(format!("{scheme} {}", read(credentials)?))?;
                value.set_sensitive(true);
                config.headers.push((AUTHORIZATION, value));
            }
        }
        Ok(config)
    }
}
