//! The client of Sextant's HTTP API.
//!
//! A 2xx status proves nothing, since a proxy's login page has one too. So each call names the response that its route gives,
//! in every released version.

use std::{
    collections::HashMap,
    net::IpAddr,
    time::{Duration, Instant},
};

use reqwest::{
    Client, ClientBuilder, Method, RequestBuilder, Response, StatusCode, Url,
    header::{AUTHORIZATION, CONTENT_ENCODING, CONTENT_TYPE, LOCATION, RETRY_AFTER},
};
use serde::de::IgnoredAny;
use sextant_model::Backoff;

use crate::{Tls, builder};

/// In the response to a remote write, the time in Unix milliseconds before which the tenant's samples have expired.
pub const RETAINED_FROM_HEADER: &str = "X-Sextant-Retained-From";
/// In the same response, how many of the request's samples have expired. It is sent if rules give series their own periods.
pub const EXPIRED_SAMPLES_HEADER: &str = "X-Sextant-Expired-Samples";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(8));
const JSON_BYTES_MAX: usize = 1 << 30;
/// How much of an error response is read, and how much is shown.
const ERROR_BYTES_MAX: usize = 64 << 10;
const REASON_CHARS_MAX: usize = 2000;

/// A server, and the credentials for it.
#[derive(Clone)]
pub struct Api {
    http: Client,
    url: String,
    pub tenant: Option<String>,
    /// A bearer token.
    pub token: Option<String>,
    /// A name and a password.
    pub user: Option<(String, String)>,
    /// How long a request is retried while the server is busy. By default it is not.
    pub retry_timeout: Duration,
}

/// The response of a route that succeeded.
#[derive(Clone, Copy, Debug)]
pub enum Expect {
    /// This status, and no body.
    Empty(StatusCode),
    /// A JSON object with these keys.
    Json(&'static [&'static str]),
}

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    /// There is no complete response.
    #[error(transparent)]
    Request(reqwest::Error),
    #[error("{status}: {reason}")]
    Status {
        status: StatusCode,
        reason: String,
        /// Set if the same request may succeed later, to how long the server asks to wait.
        retry_after: Option<Duration>,
        /// Whether a smaller or different request may succeed.
        is_rejection: bool,
    },
    #[error("redirects are not followed ({0}); check the URL, and whether a proxy asks for a login")]
    Redirect(String),
    #[error("the response ({0}) is not Sextant's; check the URL, and whether a proxy asks for a login")]
    Foreign(String),
    #[error("the response exceeds {JSON_BYTES_MAX} bytes")]
    TooLarge,
    #[error("202 Accepted: samples were dropped as those of an HA replica that is not elected")]
    NotElected,
}

impl From<reqwest::Error> for ApiError {
    fn from(error: reqwest::Error) -> Self {
        Self::Request(error.without_url())
    }
}

impl Api {
    /// `http` comes from [`builder`]. A server on this machine is reached without a proxy.
    pub fn new(url: &str, http: ClientBuilder) -> reqwest::Result<Self> {
        let is_local = Url::parse(url).is_ok_and(|url| {
            let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
            host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
        });
        let http = if is_local { http.no_proxy() } else { http }.connect_timeout(CONNECT_TIMEOUT).build()?;
        Ok(Self {
            http,
            url: url.to_owned(),
            tenant: None,
            token: None,
            user: None,
            retry_timeout: Duration::ZERO,
        })
    }

    /// Applies a command's options `tenant`, `token-file`, `username`, `password-file` and `ca-file`. A request fails if the
    /// server is silent for `timeout`.
    pub fn for_command(
        url: &str,
        option: impl Fn(&str) -> Option<String>,
        timeout: Duration,
    ) -> Result<Self, String> {
        let url = Url::parse(url).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let url = url.ok_or("the URL must start with http:// or https://")?;
        let read = |path: &str| {
            sextant_config::text::read(path.as_ref()).map_err(|error| format!("{path}: {error}"))
        };
        let file = |name| option(name).as_deref().map(read).transpose();
        let mut tls = Tls { keeps_system_cas: true, ..Tls::default() };
        if let Some(path) = option("ca-file") {
            tls.trust(read(&path)?.as_bytes()).map_err(|error| format!("{path}: {error}"))?;
        }
        let password = file("password-file")?.map(|text| text.trim_end_matches(['\r', '\n']).to_owned());
        let api = Self {
            tenant: option("tenant"),
            token: file("token-file")?.map(|token| token.trim().to_owned()),
            user: option("username").zip(password),
            ..Self::new(url.as_str(), builder(&tls).read_timeout(timeout))
                .map_err(|error| error.to_string())?
        };
        api.request(Method::GET, "").build().map_err(|_| "the tenant and the token must be one line each")?;
        Ok(api)
    }

    /// The URL without credentials and parameters.
    pub fn shown(&self) -> String {
        Url::parse(&self.url).map(show).unwrap_or_default()
    }

    /// Starts a request with the tenant and credentials. `path` may have parameters, which join those of the URL.
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let (base, parameters) = self.url.split_once('?').unwrap_or((&self.url, ""));
        let mut url = format!("{}{path}", base.trim_end_matches('/'));
        if !parameters.is_empty() {
            url.extend([if path.contains('?') { "&" } else { "?" }, parameters]);
        }
        let mut request = self.http.request(method, url);
        if let Some(tenant) = &self.tenant {
            request = request.header("x-scope-orgid", tenant);
        }
        match (&self.token, &self.user) {
            (Some(token), _) => request.header(AUTHORIZATION, format!("Bearer {token}").into_bytes()),
            (_, Some((name, password))) => request.basic_auth(name, Some(password)),
            _ => request,
        }
    }

    /// Returns the body of the expected response.
    pub async fn call(&self, request: RequestBuilder, expected: Expect) -> Result<String, ApiError> {
        let mut response = self.send(request).await?;
        let bytes_max = if matches!(expected, Expect::Json(_)) { JSON_BYTES_MAX } else { 0 };
        let body = read_body(&mut response, bytes_max).await?;
        let is_own = match expected {
            Expect::Empty(status) => response.status() == status && body.is_empty(),
            Expect::Json(_) if body.len() > bytes_max => return Err(ApiError::TooLarge),
            Expect::Json(keys) => serde_json::from_slice::<HashMap<String, IgnoredAny>>(&body)
                .is_ok_and(|object| keys.iter().all(|key| object.contains_key(*key))),
        };
        String::from_utf8(body).ok().filter(|_| is_own).ok_or_else(|| foreign(&response))
    }

    /// Sends a compressed request of remote write 1.0. Returns the value of [`RETAINED_FROM_HEADER`].
    pub async fn write(&self, path: &str, body: impl Into<reqwest::Body>) -> Result<Option<i64>, ApiError> {
        Ok(header(&self.push(path, body.into()).await?, RETAINED_FROM_HEADER).parse().ok())
    }

    /// Like [`Self::write`], but returns how many samples are beyond retention. `times` has the timestamp of each.
    pub async fn write_counting_expired(
        &self,
        path: &str,
        body: impl Into<reqwest::Body>,
        times: &[i64],
    ) -> Result<usize, ApiError> {
        let response = self.push(path, body.into()).await?;
        let retained_from = header(&response, RETAINED_FROM_HEADER).parse().unwrap_or(i64::MIN);
        let counted = header(&response, EXPIRED_SAMPLES_HEADER).parse();
        Ok(counted.unwrap_or_else(|_| times.iter().filter(|time| **time < retained_from).count()))
    }

    async fn push(&self, path: &str, body: reqwest::Body) -> Result<Response, ApiError> {
        let request = self
            .request(Method::POST, path)
            .header(CONTENT_TYPE, "application/x-protobuf")
            .header(CONTENT_ENCODING, "snappy")
            .header("x-prometheus-remote-write-version", "0.1.0");
        let response = self.send(request.body(body)).await?;
        match response.status() {
            StatusCode::NO_CONTENT => Ok(response),
            StatusCode::ACCEPTED if header(&response, CONTENT_TYPE.as_str()).starts_with("text/plain") => {
                Err(ApiError::NotElected)
            }
            _ => Err(foreign(&response)),
        }
    }

    /// Returns any response with a 2xx status. The caller must check its body.
    pub async fn send(&self, mut request: RequestBuilder) -> Result<Response, ApiError> {
        let (started, mut backoff) = (Instant::now(), BACKOFF);
        loop {
            let (copy, response) = (request.try_clone(), request.send().await?);
            if response.status().is_success() {
                return Ok(response);
            }
            let left = self.retry_timeout.saturating_sub(started.elapsed());
            match (failure(response).await, copy) {
                (ApiError::Status { retry_after: Some(wait), is_rejection: false, .. }, Some(copy))
                    if !left.is_zero() =>
                {
                    tokio::time::sleep(wait.max(backoff.next_delay()).min(left)).await;
                    request = copy;
                }
                (error, _) => return Err(error),
            }
        }
    }
}

/// Reads a body until it ends or exceeds `bytes_max`.
pub async fn read_body(response: &mut Response, bytes_max: usize) -> reqwest::Result<Vec<u8>> {
    let mut body = Vec::new();
    while body.len() <= bytes_max
        && let Some(chunk) = response.chunk().await?
    {
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

fn show(url: Url) -> String {
    url.origin().ascii_serialization() + url.path().trim_end_matches('/')
}

fn header<'a>(response: &'a Response, name: &str) -> &'a str {
    response.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn foreign(response: &Response) -> ApiError {
    let status = response.status();
    ApiError::Foreign(match header(response, CONTENT_TYPE.as_str()) {
        "" => status.to_string(),
        content_type => format!("{status}, {content_type}"),
    })
}

async fn failure(mut response: Response) -> ApiError {
    let status = response.status();
    if status.is_redirection() {
        let to = response.url().join(header(&response, LOCATION.as_str())).map(show).unwrap_or_default();
        return ApiError::Redirect(format!("{status} to {to}"));
    }
    let body = read_body(&mut response, ERROR_BYTES_MAX).await.unwrap_or_default();
    let (text, json) = (
        String::from_utf8_lossy(&body),
        serde_json::from_slice::<serde_json::Value>(&body).unwrap_or_default(),
    );
    let reason = json["error"].as_str().unwrap_or(text.trim()).chars().take(REASON_CHARS_MAX);
    let wait = Duration::from_secs(header(&response, RETRY_AFTER.as_str()).parse().unwrap_or(0));
    ApiError::Status {
        status,
        reason: reason.map(|c| if c.is_control() && c != '\n' { ' ' } else { c }).collect(),
        retry_after: matches!(status.as_u16(), 408 | 429 | 500 | 502..).then_some(wait),
        is_rejection: matches!(status.as_u16(), 400 | 413 | 422) || json["errorType"] == "timeout",
    }
}
