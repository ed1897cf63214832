//! The transport over HTTP or HTTPS. It follows changes to the files of its credentials and certificates.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use reqwest::Url;
use sextant_client::{Api, Tls, read_body};
use sextant_model::with_causes;

use crate::{Transport, stats::Throttle};

/// A request may take this long, and a second more for each [`SLOWEST_BYTES_PER_S`].
const TIMEOUT: Duration = Duration::from_secs(30);
const SLOWEST_BYTES_PER_S: u64 = 32 << 10;
/// The rest of a response is not read.
const RESPONSE_BYTES_MAX: usize = 64 << 10;
/// How often the files are read, at most.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default)]
pub enum Credentials {
    #[default]
    None,
    /// A file with a bearer token.
    Token(PathBuf),
    Basic {
        username: String,
        password: PathBuf,
    },
}

/// PEM files.
#[derive(Clone, Debug, Default)]
pub struct TlsFiles {
    /// Replaces the system's authorities.
    pub ca: Option<PathBuf>,
    /// A client certificate and its key.
    pub identity: Option<(PathBuf, PathBuf)>,
}

pub struct HttpTransport {
    url: Url,
    credentials: Credentials,
    tls: TlsFiles,
    loaded: Mutex<Loaded>,
}

struct Loaded {
    at: Instant,
    secret: String,
    pem: Pem,
    client: Api,
    error_log: Throttle,
}

#[derive(PartialEq)]
struct Pem {
    ca: Option<Vec<u8>>,
    identity: Option<(Vec<u8>, Vec<u8>)>,
}

/// Validates the backend's base URL. An error does not quote it, since it may hold a password.
pub fn parse_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text.trim()).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or("expected a URL such as http://sextant:9009 or https://sextant.example")?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err("it must not hold credentials; use agent.username and agent.password_file".to_owned());
    }
    let path = url.path().trim_end_matches('/');
    if url.query().is_some()
        || url.fragment().is_some()
        || path.ends_with("/v1/write")
        || path.ends_with("/v1/push")
    {
        return Err("expected the base URL, without a route or parameters".to_owned());
    }
    Ok(url)
}

impl HttpTransport {
    /// Fails if a file is invalid. If one becomes invalid later, its previous content stays in use.
    pub fn new(url: &str, credentials: Credentials, tls: TlsFiles) -> Result<Self, String> {
        let (url, secret, pem) = (parse_url(url)?, credentials.read()?, tls.read()?);
        let client = new_client(&url, &tls, &pem)?;
        let loaded = Loaded { at: Instant::now(), secret, pem, client, error_log: Throttle::default() };
        Ok(Self { url, credentials, tls, loaded: Mutex::new(loaded) })
    }

    fn current(&self) -> Api {
        let mut loaded = self.loaded.lock();
        if loaded.at.elapsed() >= RELOAD_INTERVAL {
            loaded.at = Instant::now();
            let secret = self.credentials.read().map(|secret| loaded.secret = secret);
            let tls = self.tls.read().and_then(|pem| {
                if pem != loaded.pem {
                    (loaded.client, loaded.pem) = (new_client(&self.url, &self.tls, &pem)?, pem);
                    tracing::info!("reloaded the certificates for the backend");
                }
                Ok(())
            });
            if let Err(error) = secret.and(tls)
                && loaded.error_log.allows()
            {
                tracing::warn!(error, "cannot reload credentials or certificates; keeping the previous ones");
            }
        }
        let (mut client, secret) = (loaded.client.clone(), loaded.secret.clone());
        match &self.credentials {
            Credentials::None => {}
            Credentials::Token(_) => client.token = Some(secret),
            Credentials::Basic { username, .. } => client.user = Some((username.clone(), secret)),
        }
        client
    }
}

#[async_trait]
impl Transport for HttpTransport {
    async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Bytes>, String> {
        let (parts, body) = request.into_parts();
        let timeout = TIMEOUT + Duration::from_secs(body.len() as u64 / SLOWEST_BYTES_PER_S);
        let request = self.current().request(parts.method, &parts.uri.to_string()).headers(parts.headers);
        let mut response = request.timeout(timeout).body(body).send().await.map_err(explain)?;
        let body = read_body(&mut response, RESPONSE_BYTES_MAX).await.map_err(explain)?;
        Ok(http::Response::from(response).map(|_| body.into()))
    }
}

impl Credentials {
    /// The token or the password, without the line end that an editor adds.
    fn read(&self) -> Result<String, String> {
        let (Self::Token(path) | Self::Basic { password: path, .. }) = self else { return Ok(String::new()) };
        let invalid = |why: &str| format!("{}: {why}", path.display());
        let bytes = read(path)?;
        let text = sextant_config::text::decode(&bytes).map_err(|error| invalid(&error.to_string()))?;
        let secret =
            if matches!(self, Self::Token(_)) { text.trim() } else { text.trim_end_matches(['\r', '\n']) };
        if secret.is_empty() || secret.contains(char::is_control) {
            return Err(invalid("expected one line with the secret"));
        }
        Ok(secret.to_owned())
    }
}

impl TlsFiles {
    fn read(&self) -> Result<Pem, String> {
        let both = |(cert, key): &(PathBuf, PathBuf)| Ok::<_, String>((read(cert)?, read(key)?));
        Ok(Pem {
            ca: self.ca.as_deref().map(read).transpose()?,
            identity: self.identity.as_ref().map(both).transpose()?,
        })
    }
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| format!("{}: {error}", path.display()))
}

fn new_client(url: &Url, files: &TlsFiles, pem: &Pem) -> Result<Api, String> {
    let mut tls = Tls::default();
    if let (Some(path), Some(ca)) = (&files.ca, &pem.ca) {
        tls.trust(ca).map_err(|error| format!("{}: {error}", path.display()))?;
    }
    if let (Some(paths), Some((cert, key))) = (&files.identity, &pem.identity) {
        tls.identify(cert, key)
            .map_err(|error| format!("{} and {}: {error}", paths.0.display(), paths.1.display()))?;
    }
    let agent = concat!("sextant-agent/", env!("CARGO_PKG_VERSION"));
    Api::new(url.as_str(), sextant_client::builder(&tls).user_agent(agent)).map_err(explain)
}

fn explain(error: reqwest::Error) -> String {
    with_causes(&error.to_string(), &error)
}
