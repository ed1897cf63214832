//! Calls the server's HTTP API.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use reqwest::{Method, RequestBuilder, StatusCode, header::CONTENT_TYPE};
use serde::de::DeserializeOwned;

/// A server that is starting or overloaded gets half a minute.
const ATTEMPTS_MAX: usize = 60;
const BACKOFF: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(120);
const CONCURRENT_WRITES: usize = 4;

pub(crate) const JSON: &str = "application/json";
pub(crate) const PROTOBUF: &str = "application/x-protobuf";

/// Why the demo cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum DemoError {
    #[error(transparent)]
    Request(#[from] reqwest::Error),
    #[error("{path} responded with {status}: {body}")]
    Rejected { path: &'static str, status: StatusCode, body: String },
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Compression(#[from] snap::Error),
    #[error("cannot read the built-in rules: {0}")]
    Rules(String),
    #[error("the simulation failed: {0}")]
    Simulation(#[from] tokio::task::JoinError),
}

pub(crate) type Result<T, E = DemoError> = std::result::Result<T, E>;

/// Where the demo sends its data.
pub struct Server {
    /// Such as `http://127.0.0.1:9009`.
    pub url: String,
    pub tenant: String,
    /// A bearer token with all permissions, if the server needs one.
    pub token: Option<String>,
}

/// A `POST` request.
pub(crate) struct Write {
    pub path: &'static str,
    pub content_type: &'static str,
    pub body: Vec<u8>,
}

pub(crate) struct Client {
    http: reqwest::Client,
    server: Server,
}

impl Client {
    pub(crate) fn new(server: Server) -> Result<Self> {
        Ok(Self { http: reqwest::Client::builder().no_proxy().timeout(TIMEOUT).build()?, server })
    }

    pub(crate) async fn write(&self, write: Write) -> Result<()> {
        let Write { path, content_type, body } = write;
        let fill = |request: RequestBuilder| request.header(CONTENT_TYPE, content_type).body(body.clone());
        self.call(Method::POST, path, fill).await.map(drop)
    }

    pub(crate) async fn write_all(&self, writes: Vec<Write>) -> Result<()> {
        let calls = stream::iter(writes).map(|write| self.write(write));
        calls.buffer_unordered(CONCURRENT_WRITES).try_collect().await
    }

    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        path: &'static str,
        query: &[(&str, &str)],
    ) -> Result<T> {
        Ok(serde_json::from_str(&self.call(Method::GET, path, |request| request.query(query)).await?)?)
    }

    async fn call(
        &self,
        method: Method,
        path: &'static str,
        fill: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> Result<String> {
        let mut attempts = 0;
        loop {
            let mut request = self.http.request(method.clone(), format!("{}{path}", self.server.url));
            if let Some(token) = &self.server.token {
                request = request.bearer_auth(token);
            }
            let response = fill(request.header("X-Scope-OrgID", &self.server.tenant)).send().await?;
            let (status, body) = (response.status(), response.text().await?);
            attempts += 1;
            match status.as_u16() {
                200..300 => return Ok(body),
                429 | 503 if attempts < ATTEMPTS_MAX => tokio::time::sleep(BACKOFF).await,
                _ => return Err(DemoError::Rejected { path, status, body: body.trim().to_owned() }),
            }
        }
    }
}
