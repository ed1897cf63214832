//! HTTP timeouts that scale with the size of a request, and retries after them and after throttling.
//!
//! `object_store` has one timeout for every request, body included, and does not retry a conditional put or a POST that timed out.
//! All our requests are safe to retry: blocks are immutable, and a manifest commit recognises its own write.

use std::{
    io,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use async_trait::async_trait;
use chrono::DateTime;
use futures::stream;
use http::{
    HeaderMap, Method, StatusCode,
    header::{AUTHORIZATION, DATE, ETAG},
};
use http_body_util::{BodyExt, StreamBody};
use object_store::{
    ClientConfigKey, ClientOptions, Result,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody,
        HttpService,
    },
};
use sextant_client::Tls;
use sextant_model::{
    Backoff,
    clock::{self, Witness},
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    StoreMetrics, client,
    errors::generic,
    throttle::{Throttle, Throttled, is_refusal},
};

/// Each retry doubles the timeout, so a hung connection is replaced soon and a slow store still gets through.
const RETRIES_MAX: usize = 2;
/// The upload rate that the first attempt assumes.
const BYTES_PER_SECOND: f64 = 256.0 * 1024.0;
const THROTTLED_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
/// The date of a slower response says too little about the store's clock.
const DATED_WITHIN: Duration = Duration::from_secs(2);

fn transfer_time(bytes: usize) -> Duration {
    Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND)
}

/// The extra time that all attempts to upload `bytes` may take together.
pub(super) fn upload_allowance(bytes: usize) -> Duration {
    transfer_time(bytes) * ((2 << RETRIES_MAX) - 1)
}

/// Creates clients that apply the configured timeout as this module describes.
#[derive(Clone, Debug)]
pub(super) struct Connector {
    pub retries_max: usize,
    pub retry_time_max: Duration,
    pub metrics: Arc<StoreMetrics>,
    pub tls: Tls,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> Result<HttpClient> {
        let text = options.get_config_value(&ClientConfigKey::Timeout).unwrap_or_default();
        let timeout = humantime::parse_duration(&text).ok().filter(|t| !t.is_zero());
        let timeout =
            timeout.ok_or_else(|| generic(format!("timeout {text:?} is not a duration such as 30s")))?;
        let inner =
            HttpClient::new(client::build(options, self.tls.clone()).map_err(|e| generic(e.to_string()))?);
        Ok(HttpClient::new(Client {
            inner,
            timeout,
            retries: self.retries_max.min(RETRIES_MAX),
            retry_time_max: self.retry_time_max,
            throttle: Throttle::new(),
            metrics: self.metrics.clone(),
        }))
    }
}

#[derive(Debug)]
struct Client {
    inner: HttpClient,
    timeout: Duration,
    retries: usize,
    retry_time_max: Duration,
    throttle: Throttle,
    metrics: Arc<StoreMetrics>,
}

impl Client {
    async fn attempt(&self, request: HttpRequest, factor: u32) -> Result<HttpResponse, HttpError> {
        let idle = self.timeout.saturating_mul(factor);
        let wait = idle.saturating_add(transfer_time(request.body().content_length()) * factor);
        let is_get = request.method() == Method::GET;
        // Credentials are fetched with this client too, often from a service that shares this machine's clock.
        let is_for_store = request.headers().contains_key(AUTHORIZATION) || request.method() == Method::HEAD;
        let sent = Instant::now();
        let response = timeout(wait, self.inner.execute(request)).await.map_err(|_| timed_out(wait))??;
        let (head, body) = response.into_parts();
        if is_for_store
            && sent.elapsed() <= DATED_WITHIN
            && let Some(time_ms) = date_ms(&head.headers)
        {
            clock::observe(Witness::Store, time_ms);
        }
        let frames = stream::try_unfold(body, move |mut body| async move {
            let frame = timeout(idle, body.frame()).await.map_err(|_| timed_out(idle))?;
            Ok::<_, HttpError>(frame.transpose()?.map(|frame| (frame, body)))
        });
        let body = HttpResponseBody::new(StreamBody::new(frames));
        // `object_store` resumes a stalled download by its ETag. Other bodies are small, and are read here to be retried.
        let is_resumable = is_get && head.headers.contains_key(ETAG);
        Ok(HttpResponse::from_parts(head, if is_resumable { body } else { body.bytes().await?.into() }))
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut retry = 0;
        loop {
            match self.attempt(request.clone(), 1 << retry).await {
                Err(error) if error.kind() == HttpErrorKind::Timeout => {
                    if retry == self.retries {
                        // A kind that `object_store` does not retry again.
                        return Err(HttpError::new(HttpErrorKind::Unknown, error));
                    }
                    tracing::warn!(path = request.uri().path(), %error, "retrying an object store request");
                    retry += 1;
                }
                done => return done,
            }
        }
    }
}

#[async_trait]
impl HttpService for Client {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // Writes are few, and a flush must not queue behind a scan.
        if !request.method().is_safe() {
            return self.send(request).await;
        }
        let (started, mut backoff) = (Instant::now(), THROTTLED_BACKOFF);
        let time_left = || self.retry_time_max.saturating_sub(started.elapsed());
        // Every flush and query begins with a manifest, so those reads back off but do not queue.
        let is_manifest =
            request.uri().path_and_query().is_some_and(|path| path.as_str().contains("manifest"));
        let enter = || async { if is_manifest { None } else { self.throttle.enter().await } };
        // The turn includes the backoff, which lowers the rate even if the store responds at once.
        while let Ok(_turn) = timeout(time_left(), enter()).await {
            let sent = Instant::now();
            let response = self.send(request.clone()).await?;
            if !matches!(response.status(), StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
                return Ok(response);
            }
            let (head, body) = response.into_parts();
            let body = body.bytes().await?;
            if !is_refusal(head.status, &body) {
                return Ok(HttpResponse::from_parts(head, body.into()));
            }
            self.metrics.throttled.fetch_add(1, Relaxed);
            self.throttle.refused(sent);
            sleep(backoff.next_delay().mul_f64(rand::random_range(0.5..1.0)).min(time_left())).await;
            if time_left().is_zero() {
                break;
            }
        }
        Err(HttpError::new(HttpErrorKind::Unknown, Throttled))
    }
}

/// The middle of the second in which the response was made.
fn date_ms(headers: &HeaderMap) -> Option<i64> {
    Some(DateTime::parse_from_rfc2822(headers.get(DATE)?.to_str().ok()?).ok()?.timestamp_millis() + 500)
}

fn timed_out(after: Duration) -> HttpError {
    HttpError::new(HttpErrorKind::Timeout, io::Error::other(format!("timed out after {after:.1?}")))
}
