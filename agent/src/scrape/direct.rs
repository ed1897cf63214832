//! A client for what reqwest cannot do: a TLS server name other than the URL's host, and the credentials of a kubeconfig.

use std::{fmt, hash::BuildHasher};

use base64::{Engine, prelude::BASE64_STANDARD};
use kube::{Client, Config};
use sextant_agent_source::direct_client;
use sextant_client::Tls;
use sextant_client_config::{Pem, TlsConfig, TlsVersion};
use xxhash_rust::xxh3::Xxh3Builder;

/// Sends requests without following redirects, so its credentials go nowhere else.
#[derive(Clone)]
pub(crate) struct Direct(pub Client);

impl fmt::Debug for Direct {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Direct")
    }
}

impl Direct {
    /// A client for any host, with the TLS settings and credentials of `config`.
    pub fn new(config: &Config) -> Result<Self, String> {
        direct_client(config).map(Self).map_err(|error| format!("{error:#}"))
    }
}

/// The certificates and key, and their hash, which is 0 if there are none.
pub(super) fn read_pem(tls: &TlsConfig) -> Result<(Pem, u64), String> {
    let pem = tls.read()?;
    let trust = if pem.ca.is_none() && pem.cert.is_none() { 0 } else { Xxh3Builder::new().hash_one(&pem) };
    Ok((pem, trust))
}

/// TLS settings in the form of a Kubernetes client's, and a hash of their certificates and key.
pub(crate) fn tls_settings(tls: &TlsConfig, server_name: Option<&str>) -> Result<(Config, u64), String> {
    if tls.min_version == Some(TlsVersion::Tls13) || tls.max_version == Some(TlsVersion::Tls12) {
        return Err("TLS versions cannot be restricted together with server_name or api_server".to_owned());
    }
    let (Pem { ca, cert, key }, trust) = read_pem(tls)?;
    let mut config = Config::new(http::Uri::default());
    if let Some(pem) = ca.filter(|_| !tls.insecure_skip_verify) {
        let mut parsed = Tls::default();
        parsed.trust(&pem).map_err(|e| e.to_string())?;
        config.root_cert = parsed.cas.map(|cas| cas.iter().map(|ca| ca.to_vec()).collect());
    }
    config.auth_info.client_certificate_data = cert.map(|pem| BASE64_STANDARD.encode(pem));
    config.auth_info.client_key_data = key.map(|pem| BASE64_STANDARD.encode(pem).into());
    config.accept_invalid_certs = tls.insecure_skip_verify;
    config.tls_server_name = server_name.map(str::to_owned);
    Ok((config, trust))
}
