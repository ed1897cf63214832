//! One HTTP request to a target, bounded in time and in size before and after decompression.

use std::{error::Error, hash::BuildHasher, io::Read, pin::pin, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use flate2::bufread::MultiGzDecoder;
use http::{HeaderMap, Request, Response};
use http_body::Body;
use http_body_util::BodyExt;
use reqwest::{
    Client,
    header::{
        ACCEPT, ACCEPT_ENCODING, AUTHORIZATION, CONNECTION, CONTENT_ENCODING, CONTENT_TYPE, HeaderValue,
        USER_AGENT,
    },
};
use sextant_client_config::{HttpOptions, TlsConfig};
use sextant_model::with_causes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use xxhash_rust::xxh3::Xxh3Builder;

use super::{
    config::{JobConfig, JobSpec},
    connections,
    direct::{Direct, read_pem, tls_settings},
    negotiate::{BodyFormat, accept_header, body_format},
    target::Target,
};
use crate::{error::AgentError, target_errors::Denial};

/// The body size limit for jobs that set none. It bounds the memory that one bad target can use.
const BODY_BYTES_MAX: u64 = 256 << 20;
/// At most this much is allocated for the size that a response announces.
const RESERVED_BYTES_MAX: u64 = 16 << 20;
/// Targets may share an address, as those of a prober do. With fewer connections than overlapping scrapes, these would reconnect.
const IDLE_PER_ADDRESS_MAX: usize = 32;
const AGENT: &str = concat!("Sextant/", env!("CARGO_PKG_VERSION"));

/// Why a scrape returned nothing to parse. The message is the target's `lastError`.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The request failed.
    #[error("{0}")]
    Request(String),
    /// The scrape timed out.
    #[error("context deadline exceeded")]
    Timeout,
    /// The target responded with a status other than 200.
    #[error("server returned HTTP status {0}")]
    Status(String),
    /// The body is too large.
    #[error("body size limit exceeded ({0} bytes)")]
    TooLarge(u64),
    /// The body does not match its content encoding.
    #[error("body: {0}")]
    Encoding(String),
    /// The content type is unsupported and the job has no fallback protocol.
    #[error("received unsupported Content-Type {0:?} and no fallback_scrape_protocol specified for target")]
    ContentType(String),
    /// A file with credentials cannot be read.
    #[error("credentials: {0}")]
    Credentials(String),
}

/// A scrape response.
#[derive(Debug)]
pub struct Fetched {
    /// The body, decompressed.
    pub body: Bytes,
    /// Its format.
    pub format: BodyFormat,
    /// The concurrency permit for the body, released on drop.
    pub permit: OwnedSemaphorePermit,
}

/// The HTTP client for the targets of one job.
#[derive(Clone, Debug)]
pub struct Fetcher {
    transport: Transport,
    accept: HeaderValue,
    trust: u64,
    options: HttpOptions,
}

#[derive(Clone, Debug)]
enum Transport {
    Http(Client),
    Direct(Direct),
}

impl Fetcher {
    /// Creates a client with the job's TLS settings and redirect policy.
    pub fn new(job: &JobConfig) -> Result<Self, AgentError> {
        Self::http(job, "", &HttpOptions::default())
    }

    /// It verifies a `server_name`, but does not send it.
    fn http(job: &JobConfig, server_name: &str, options: &HttpOptions) -> Result<Self, AgentError> {
        let error = |reason: String| AgentError::Client { job: job.job_name.clone(), reason };
        let (mut pem, trust) = read_pem(&job.tls).map_err(error)?;
        // A CA file that is not filled in yet fails its own targets, not the whole configuration.
        pem.ca.take_if(|ca| !String::from_utf8_lossy(ca).contains("BEGIN CERTIFICATE"));
        let mut tls = job.tls.settings(server_name, &pem).map_err(|e| error(e.to_string()))?;
        tls.keeps_system_cas = server_name.is_empty();
        let builder = options
            .with_proxy(sextant_client::builder(&tls))
            .redirect(options.redirects(job.follow_redirects))
            .pool_max_idle_per_host(IDLE_PER_ADDRESS_MAX);
        let client = builder.build().map_err(|e| error(with_causes(&e.to_string(), &e)))?;
        Self::with(job, Transport::Http(client), trust)
    }

    pub(crate) fn of(job: &JobSpec) -> Result<Self, AgentError> {
        let JobSpec { config, server_name, options, .. } = job;
        let error = |reason| AgentError::Client { job: config.job_name.clone(), reason };
        let fetcher = match server_name.as_deref() {
            Some(name) if !options.has_proxy() => {
                let (settings, trust) = tls_settings(&config.tls, Some(name)).map_err(error)?;
                Self::with(config, Transport::Direct(Direct::new(&settings).map_err(error)?), trust)
            }
            name => Self::http(config, name.unwrap_or_default(), options),
        };
        Ok(Self { options: options.clone(), ..fetcher? })
    }

    /// Like [`Self::of`], but uses the client in `shared` if the job has default settings.
    pub(crate) fn sharing(job: &JobSpec, shared: &mut Option<Self>) -> Result<Self, AgentError> {
        let JobSpec { config, server_name, options, .. } = job;
        if server_name.is_some()
            || *options != HttpOptions::default()
            || config.tls != TlsConfig::default()
            || !config.follow_redirects
        {
            return Self::of(job);
        }
        match shared {
            Some(shared) => Self::with(config, shared.transport.clone(), 0),
            None => Ok(shared.insert(Self::new(config)?).clone()),
        }
    }

    /// Uses this client in place of the job's TLS settings.
    pub(crate) fn direct(job: &JobConfig, client: Direct) -> Result<Self, AgentError> {
        Self::with(job, Transport::Direct(client), 0)
    }

    fn with(job: &JobConfig, transport: Transport, trust: u64) -> Result<Self, AgentError> {
        let accept = HeaderValue::from_str(&accept_header(&job.scrape_protocols))
            .map_err(|e| AgentError::Client { job: job.job_name.clone(), reason: e.to_string() })?;
        Ok(Self { transport, accept, trust, options: HttpOptions::default() })
    }

    /// A hash of the certificates, key and options that this client was built with.
    pub(super) fn trust(&self) -> u64 {
        Xxh3Builder::new().hash_one((self.trust, &self.options))
    }

    /// Scrapes a target and reads the whole response. Reading the body requires a permit from `bodies`, so targets that
    /// do not respond hold none.
    pub async fn fetch(&self, target: &Target, bodies: &Arc<Semaphore>) -> Result<Fetched, FetchError> {
        self.fetch_or_explain(target, bodies).await.map_err(|failure| failure.0)
    }

    pub(crate) async fn fetch_or_explain(
        &self,
        target: &Target,
        bodies: &Arc<Semaphore>,
    ) -> Result<Fetched, Failure> {
        // The wait is not the target's fault, so it does not count against its timeout.
        let _connection = connections::admit().await;
        match tokio::time::timeout(target.timeout, self.request(target, bodies)).await {
            Ok(result) => result,
            Err(_) => Err(FetchError::Timeout.into()),
        }
    }

    async fn request(&self, target: &Target, bodies: &Arc<Semaphore>) -> Result<Fetched, Failure> {
        let headers = self.headers(target).await?;
        match &self.transport {
            Transport::Http(client) => {
                let response =
                    client.get(target.url.clone()).headers(headers).send().await.map_err(failed)?;
                read(Response::<reqwest::Body>::from(response), &target.job, &self.options, bodies).await
            }
            Transport::Direct(Direct(client)) => {
                let request = Request::get(target.url.as_str()).body(kube::client::Body::empty());
                let mut request = request.map_err(failed)?;
                *request.headers_mut() = headers;
                read(client.send(request).await.map_err(failed)?, &target.job, &self.options, bodies).await
            }
        }
    }

    async fn headers(&self, target: &Target) -> Result<HeaderMap, FetchError> {
        let job = &target.job;
        let encoding = if job.enable_compression { "gzip" } else { "identity" };
        let mut headers = HeaderMap::from_iter([
            (ACCEPT, self.accept.clone()),
            (USER_AGENT, HeaderValue::from_static(AGENT)),
            (ACCEPT_ENCODING, HeaderValue::from_static(encoding)),
        ]);
        if !connections::may_keep_alive(target) {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        let timeout = seconds(target.timeout).try_into().map_err(|e| failed(e).0)?;
        headers.insert("x-prometheus-scrape-timeout-seconds", timeout);
        if let Some(authorization) = job.authorization.clone() {
            let value = tokio::task::spawn_blocking(move || authorization.header()).await;
            headers.insert(AUTHORIZATION, value.map_err(|e| failed(e).0)?.map_err(FetchError::Credentials)?);
        }
        self.options.add_headers(&mut headers).await.map_err(FetchError::Credentials)?;
        Ok(headers)
    }
}

/// An error with its cause, if that has a remedy.
pub(crate) struct Failure(pub FetchError, pub Option<Denial>);

impl From<FetchError> for Failure {
    fn from(error: FetchError) -> Self {
        Self(error, None)
    }
}

fn failed(error: impl Error + 'static) -> Failure {
    Failure(FetchError::Request(with_causes(&error.to_string(), &error)), Denial::of_request(&error))
}

async fn read(
    response: Response<impl Body<Data = Bytes, Error: Error + 'static>>,
    job: &JobConfig,
    options: &HttpOptions,
    bodies: &Arc<Semaphore>,
) -> Result<Fetched, Failure> {
    if response.status() == http::StatusCode::UNAUTHORIZED {
        options.forget_token();
    }
    if response.status() != http::StatusCode::OK {
        let denial = (response.status() == http::StatusCode::FORBIDDEN).then_some(Denial::Forbidden);
        return Err(Failure(FetchError::Status(response.status().to_string()), denial));
    }
    let format = response_format(response.headers(), job)?;
    let is_gzip = response.headers().get(CONTENT_ENCODING).is_some_and(|v| v == "gzip");
    let limit = if job.body_size_limit == 0 { BODY_BYTES_MAX } else { job.body_size_limit };
    // The semaphore is never closed. The permit bounds memory use.
    let permit = Arc::clone(bodies).acquire_owned().await.map_err(|_| FetchError::Timeout)?;
    let mut frames = pin!(response.into_body());
    let mut body = BytesMut::with_capacity(RESERVED_BYTES_MAX.min(frames.size_hint().lower()) as usize);
    while let Some(frame) = frames.frame().await {
        let chunk = frame.map_err(failed)?.into_data().unwrap_or_default();
        if (body.len() + chunk.len()) as u64 > limit {
            return Err(FetchError::TooLarge(limit).into());
        }
        body.extend_from_slice(&chunk);
    }
    let body = if is_gzip { gunzip(&body, limit)? } else { body.freeze() };
    Ok(Fetched { body, format, permit })
}

fn response_format(headers: &HeaderMap, job: &JobConfig) -> Result<BodyFormat, FetchError> {
    let content_type = headers.get(CONTENT_TYPE).and_then(|v| v.to_str().ok()).unwrap_or("");
    body_format(content_type)
        .or_else(|| job.fallback_scrape_protocol.map(|p| p.format()))
        .ok_or_else(|| FetchError::ContentType(content_type.to_owned()))
}

fn gunzip(body: &[u8], limit: u64) -> Result<Bytes, FetchError> {
    // The trailer states the size, but it may be wrong.
    let stated = body.last_chunk().map_or(0, |size| u32::from_le_bytes(*size));
    let mut out = Vec::with_capacity(RESERVED_BYTES_MAX.min(stated.into()) as usize);
    let mut decoder = MultiGzDecoder::new(body).take(limit + 1);
    decoder.read_to_end(&mut out).map_err(|e| FetchError::Encoding(e.to_string()))?;
    if out.len() as u64 > limit {
        return Err(FetchError::TooLarge(limit));
    }
    Ok(out.into())
}

fn seconds(timeout: Duration) -> String {
    format!("{}", timeout.as_secs_f64())
}
