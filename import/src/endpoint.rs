//! One side's URL and credentials, and the rules for retrying its requests. No message shows a URL's credentials or parameters.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use clap::ArgMatches;
use reqwest::{
    Certificate, Client, Response, StatusCode, Url,
    header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderValue, RETRY_AFTER},
    redirect::Policy,
};
use xxhash_rust::xxh3::xxh3_64;

use crate::progress;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Of silence. A response may take longer as a whole.
const READ_TIMEOUT: Duration = Duration::from_secs(300);
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Of an error response that is shown.
const REASON_BYTES_MAX: usize = 2000;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The same request may succeed later. The server may have said when.
    #[error("{0:#}")]
    Transient(anyhow::Error, Option<Duration>),
    /// A smaller or different request may succeed.
    #[error("{0}")]
    Rejected(String),
    #[error("{0:#}")]
    Fatal(anyhow::Error),
}

impl Failure {
    pub fn transient(error: anyhow::Error) -> Self {
        Self::Transient(error, None)
    }
}

impl From<reqwest::Error> for Failure {
    fn from(error: reqwest::Error) -> Self {
        Self::transient(error.without_url().into())
    }
}

pub struct Endpoint {
    client: Client,
    url: Url,
    token: Option<String>,
    user: Option<(String, String)>,
    patience: Duration,
    has_responded: AtomicBool,
}

impl Endpoint {
    /// Reads the option `name` and those that start with `prefix`. `operation` is `read` or `write`.
    pub fn new(
        matches: &ArgMatches,
        name: &str,
        prefix: &str,
        operation: &str,
        patience: Duration,
    ) -> Result<Self> {
        let text = |option: &str| matches.get_one::<String>(&format!("{prefix}{option}"));
        let file = |option: &str| {
            let read = |path: &String| {
                let content = sextant_config::yaml::read(path.as_ref());
                content.with_context(|| format!("--{prefix}{option} {path}"))
            };
            text(option).map(read).transpose()
        };
        let url = matches.get_one::<String>(name).and_then(|url| Url::parse(url).ok());
        let url = url.filter(|url| matches!(url.scheme(), "http" | "https"));
        let mut url =
            url.with_context(|| format!("--{name} must be a URL that starts with http:// or https://"))?;
        let path = url.path().trim_end_matches('/').to_owned();
        let is_whole =
            path.ends_with(&format!("/{operation}")) || operation == "write" && path.ends_with("/push");
        url.set_path(&if is_whole { path } else { format!("{path}/api/v1/{operation}") });

        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("snappy"));
        let version = if operation == "read" {
            "x-prometheus-remote-read-version"
        } else {
            "x-prometheus-remote-write-version"
        };
        headers.insert(version, HeaderValue::from_static("0.1.0"));
        if let Some(tenant) = text("tenant") {
            headers.insert("x-scope-orgid", tenant.parse().with_context(|| format!("--{prefix}tenant"))?);
        }
        // A redirect to a login page would look like a successful write.
        let mut client = Client::builder()
            .redirect(Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .read_timeout(READ_TIMEOUT)
            .user_agent(concat!("sextant-import/", env!("CARGO_PKG_VERSION")))
            .default_headers(headers);
        if let Some(pem) = file("ca-file")? {
            let certificates = Certificate::from_pem_bundle(pem.as_bytes()).unwrap_or_default();
            ensure!(!certificates.is_empty(), "--{prefix}ca-file holds no PEM certificate");
            client = certificates.into_iter().fold(client, |client, ca| client.add_root_certificate(ca));
        }
        let password = file("password-file")?.map(|text| text.trim_end_matches(['\r', '\n']).to_owned());
        Ok(Self {
            client: client.build()?,
            url,
            token: file("token-file")?.map(|token| token.trim().to_owned()),
            user: text("username").cloned().zip(password),
            patience,
            has_responded: AtomicBool::new(false),
        })
    }

    /// The URL without credentials and parameters.
    pub fn shown(&self) -> String {
        format!("{}{}", self.url.origin().ascii_serialization(), self.url.path())
    }

    /// Tells this endpoint from others. Parameters may select a database, but may also be secret.
    pub fn identity(&self) -> String {
        let parameters = self.url.query().map(|query| format!("#{:04x}", xxh3_64(query.as_bytes()) as u16));
        self.shown() + &parameters.unwrap_or_default()
    }

    /// Posts a compressed message once, and returns a response with a 2xx status.
    pub async fn post(&self, body: Bytes) -> Result<Response, Failure> {
        let mut request = self.client.post(self.url.clone()).body(body);
        if let Some(token) = &self.token {
            request = request.bearer_auth(token);
        }
        if let Some((name, password)) = &self.user {
            request = request.basic_auth(name, Some(password));
        }
        let mut response = match request.send().await {
            Ok(response) => response,
            Err(error) if self.has_responded.load(Relaxed) => return Err(error.into()),
            // Most likely a wrong address or certificate.
            Err(error) => return Err(Failure::Fatal(error.without_url().into())),
        };
        self.has_responded.store(true, Relaxed);
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let wait = response.headers().get(RETRY_AFTER).and_then(|wait| wait.to_str().ok()?.parse().ok());
        let body = response.chunk().await.ok().flatten().unwrap_or_default();
        let text = String::from_utf8_lossy(&body[..body.len().min(REASON_BYTES_MAX)]);
        let reason = format!("{status}: {}", text.trim().replace(|c: char| c.is_control() && c != '\n', " "));
        Err(match status.as_u16() {
            400 | 413 | 422 => Failure::Rejected(reason),
            408 | 429 | 500.. if status != StatusCode::NOT_IMPLEMENTED => {
                Failure::Transient(anyhow!(reason), wait.map(Duration::from_secs))
            }
            _ => Failure::Fatal(anyhow!(reason)),
        })
    }
}

/// The retries of one request.
#[derive(Default)]
pub struct Backoff {
    first_failure: Option<Instant>,
    pause: Duration,
}

impl Backoff {
    /// Waits for the next attempt, or returns the failure if there is none.
    pub async fn wait(&mut self, endpoint: &Endpoint, failure: Failure) -> Result<()> {
        let left =
            endpoint.patience.saturating_sub(self.first_failure.get_or_insert_with(Instant::now).elapsed());
        let wanted = match &failure {
            Failure::Transient(_, wanted) if !left.is_zero() => wanted.unwrap_or_default(),
            _ => return Err(anyhow!("{}: {failure}", endpoint.shown())),
        };
        self.pause = (self.pause * 2).clamp(BACKOFF_MIN, BACKOFF_MAX);
        let pause = self.pause.max(wanted).min(left);
        progress::note(format_args!("warning: {}: {failure}; retrying in {pause:.1?}", endpoint.shown()));
        tokio::time::sleep(pause).await;
        Ok(())
    }
}
