//! Kubernetes clients with our TLS configuration. kube's own client cannot be given a certificate verifier.

use anyhow::{Context as _, Result, bail};
use base64::{Engine, prelude::BASE64_STANDARD};
use http::Uri;
use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder};
use hyper_timeout::TimeoutConnector;
use hyper_util::{
    client::legacy::{
        self,
        connect::{
            Connection, HttpConnector,
            proxy::{SocksV5, Tunnel},
        },
    },
    rt::{TokioExecutor, TokioTimer},
};
use kube::{
    Client, Config,
    client::{Body, ConfigExt, retry::RetryPolicy},
};
use percent_encoding::percent_decode_str;
use secrecy::ExposeSecret;
use sextant_client::{Check, Tls};
use tower::{BoxError, Service, ServiceBuilder, retry::RetryLayer};

/// A client of the API server, whose requests have a path for their URI.
pub(crate) fn api_client(config: &Config) -> Result<Client> {
    let tls = tls(config)?;
    let Some(proxy) = config.proxy_url.clone() else { return client(config, &tls, tcp(), true) };
    match proxy.scheme_str() {
        Some("socks5" | "socks5h") => client(config, &tls, SocksV5::new(proxy, tcp()), true),
        Some("http" | "https") => {
            let mut tunnel = Tunnel::new(proxy.clone(), HttpsConnector::from((tcp(), tls.config())));
            if let Some((user, _)) =
                proxy.authority().and_then(|authority| authority.as_str().rsplit_once('@'))
            {
                let user = BASE64_STANDARD.encode(Vec::from_iter(percent_decode_str(user)));
                tunnel = tunnel.with_auth(format!("Basic {user}").try_into()?);
            }
            client(config, &tls, tunnel, true)
        }
        _ => bail!("a proxy's URL must start with http://, https:// or socks5://"),
    }
}

/// A client for any host, with the TLS settings and credentials of `config`. It uses no proxy, and neither retries nor follows redirects.
pub fn direct_client(config: &Config) -> Result<Client> {
    client(config, &tls(config)?, tcp(), false)
}

fn tcp() -> HttpConnector {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp
}

fn tls(config: &Config) -> Result<Tls> {
    let mut tls = Tls {
        cas: config.root_cert.clone().map(|cas| cas.into_iter().map(Into::into).collect()),
        rotating_ca_file: config.root_cert_file.clone(),
        ..Tls::default()
    };
    if config.accept_invalid_certs {
        tls.check = Check::Nothing;
    }
    let user = &config.auth_info;
    if user.exec.is_some() {
        // Only kube can run the plugin, which may return a certificate. It need not load any CA for that.
        let mut config = config.clone();
        config.root_cert = Some(Vec::new());
        tls.identity = Some(config.rustls_client_config()?.client_auth_cert_resolver);
        return Ok(tls);
    }
    let key =
        pem(user.client_key_data.as_ref().map(ExposeSecret::expose_secret), user.client_key.as_deref())?;
    if let Some(certificate) =
        pem(user.client_certificate_data.as_deref(), user.client_certificate.as_deref())?
    {
        tls.identify(&certificate, &key.unwrap_or_default())?;
    }
    Ok(tls)
}

fn pem(base64: Option<&str>, file: Option<&str>) -> Result<Option<Vec<u8>>> {
    let decode = |data: &str| {
        let decoded = BASE64_STANDARD.decode(String::from_iter(data.split_whitespace()));
        decoded.ok().context("the client certificate or key is not base64")
    };
    let read = |path: &str| std::fs::read(path).with_context(|| path.to_owned());
    let [base64, file] = [base64, file].map(|text| text.filter(|text| !text.is_empty()));
    base64.map(decode).or_else(|| file.map(read)).transpose()
}

fn client<C>(config: &Config, tls: &Tls, connector: C, is_api_server: bool) -> Result<Client>
where
    C: Service<Uri> + Clone + Send + Sync + 'static,
    C::Response: Connection + hyper::rt::Read + hyper::rt::Write + Send + Unpin + 'static,
    C::Future: Send + 'static,
    C::Error: std::error::Error + Send + Sync + 'static,
{
    let mut https = HttpsConnectorBuilder::new().with_tls_config(tls.config()).https_or_http();
    if let Some(name) = config.tls_server_name.clone() {
        https = https.with_server_name_resolver(FixedServerNameResolver::new(
            name.try_into().context("invalid server name")?,
        ));
    }
    let mut connector = TimeoutConnector::new(https.enable_http1().wrap_connector(connector));
    connector.set_connect_timeout(config.connect_timeout);
    connector.set_read_timeout(config.read_timeout);
    connector.set_write_timeout(config.write_timeout);
    let pool = legacy::Builder::new(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_max_idle_per_host(if is_api_server { usize::MAX } else { 1 })
        .build::<_, Body>(connector);
    let service = ServiceBuilder::new()
        .option_layer(is_api_server.then(|| config.base_uri_layer()))
        .option_layer(
            (is_api_server && config.default_retry).then(|| RetryLayer::new(RetryPolicy::server_retry())),
        )
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .map_err(BoxError::from)
        .service(pool);
    Ok(Client::new(service, &config.default_namespace))
}
