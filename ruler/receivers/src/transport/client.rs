//! One HTTP exchange, with the TLS and proxy settings of an `http_config` or of its `oauth2`. It follows no redirect.

use std::{error::Error, iter::successors, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use reqwest::{
    Method, StatusCode,
    dns::{Addrs, Name, Resolve, Resolving},
    header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue},
};
use serde::Serialize;
use serde_json::Value as Json;
use sextant_client_config::{Authorization, Proxy, secret_header};
use sextant_model::with_causes;
use tokio::time::{Instant, timeout_at};
use url::{Position, Url};

use super::tls::Tls;
use crate::{
    DeliveryError,
    access::{Access, Network},
    config::{Section, parse_url},
    error::{Result, permanent, retryable},
};

/// What exceeds these limits of a response's body is not read.
const RESPONSE_BYTES_MAX: usize = 1 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(crate) struct Request {
    pub method: Method,
    pub url: Url,
    pub headers: HeaderMap,
    pub body: Bytes,
}

pub(crate) struct Response {
    /// With its port, unless that is the default.
    pub host: String,
    pub status: StatusCode,
    headers: HeaderMap,
    pub body: String,
    /// Null unless the body is JSON.
    pub json: Json,
}

/// Keeps connections until the certificates change.
#[derive(Default)]
pub(super) struct Client(Mutex<Option<(Tls, reqwest::Client)>>);

impl Request {
    pub fn post(url: Url, body: &impl Serialize) -> Result<Self> {
        let body = serde_json::to_vec(body).map_err(permanent)?;
        Ok(Self::with_body(url, "application/json", body))
    }

    pub fn form(url: Url, pairs: &[(impl AsRef<str>, impl AsRef<str>)]) -> Self {
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
        Self::with_body(url, "application/x-www-form-urlencoded", body)
    }

    pub fn get(url: Url) -> Self {
        Self { method: Method::GET, url, headers: HeaderMap::new(), body: Bytes::new() }
    }

    pub(super) fn with_body(url: Url, content_type: &'static str, body: impl Into<Bytes>) -> Self {
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(content_type))]);
        Self { method: Method::POST, url, headers, body: body.into() }
    }

    /// Sets the header `Authorization`.
    pub fn authorize(&mut self, scheme: &str, credentials: &str, access: &Access) -> Result<()> {
        access.hide(credentials);
        self.set("authorization", &format!("{scheme} {credentials}"))
    }

    /// Sets a header.
    pub fn set(&mut self, name: &str, value: &str) -> Result<()> {
        let (name, value) = header(name, value)?;
        self.headers.insert(name, value);
        Ok(())
    }
}

pub(super) fn header(name: &str, value: &str) -> Result<(HeaderName, HeaderValue)> {
    secret_header(name, value).map_err(permanent)
}

impl Response {
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }
}

impl Client {
    pub async fn exchange(&self, config: &Section, access: &Access, request: &Request) -> Result<Response> {
        let Request { method, url, headers, body } = request.clone();
        access.hide_url(&url);
        let name = url.host_str().unwrap_or_default();
        access.network.check_literal(name)?;
        if proxy_url(config, access)?.is_some() {
            access.network.check_proxied(name).await?;
        }
        let host = url[Position::BeforeHost..Position::AfterPort].to_owned();
        let failed = |error| explain(&host, error);
        let client = self.current(config, access)?;
        let mut response =
            client.request(method, url).headers(headers).body(body).send().await.map_err(failed)?;
        // The status counts even if the body is cut off: a retry after a success would deliver twice.
        let mut body = Vec::new();
        let deadline = Instant::now() + BODY_TIMEOUT;
        while body.len() < RESPONSE_BYTES_MAX
            && let Ok(Ok(Some(chunk))) = timeout_at(deadline, response.chunk()).await
        {
            body.extend_from_slice(&chunk);
        }
        Ok(Response {
            host,
            status: response.status(),
            headers: std::mem::take(response.headers_mut()),
            json: serde_json::from_slice(&body).unwrap_or_default(),
            body: String::from_utf8_lossy(&body).into_owned(),
        })
    }

    fn current(&self, config: &Section, access: &Access) -> Result<reqwest::Client> {
        let tls = Tls::read(config, access)?;
        let mut current = self.0.lock();
        if let Some((_, client)) = current.as_ref().filter(|(used, _)| *used == tls) {
            return Ok(client.clone());
        }
        let builder = sextant_client::builder(&tls.settings()?)
            .http1_title_case_headers()
            .dns_resolver(Arc::new(access.network.clone()));
        let builder = Proxy::of(config).map_err(permanent)?.apply(builder);
        let client = builder.build().map_err(|error| explain("the HTTP client", error))?;
        *current = Some((tls, client.clone()));
        Ok(client)
    }
}

fn proxy_url(config: &Section, access: &Access) -> Result<Option<Url>> {
    if access.is_tenant() && config.flag("proxy_from_environment") {
        return Err(permanent(
            "proxy_from_environment: an uploaded configuration cannot use the server's proxy",
        ));
    }
    if !config.has("proxy_url") {
        return Ok(None);
    }
    let url = parse_url(config.text("proxy_url"))
        .map_err(|reason| permanent(format_args!("proxy_url: {reason}")))?;
    access.hide_url(&url);
    if let Some(given) = Authorization::take_from(&mut url.clone()) {
        access.hide(&given.reveal().map_err(permanent)?.1);
    }
    access.network.check_literal(url.host_str().unwrap_or_default())?;
    Ok(Some(url))
}

fn explain(host: &str, error: reqwest::Error) -> DeliveryError {
    let error = error.without_url();
    let ours =
        successors(error.source(), |cause| (*cause).source()).find_map(|cause| cause.downcast_ref().cloned());
    ours.unwrap_or_else(|| retryable(with_causes(&format!("the request to {host} failed"), &error)))
}

impl Resolve for Network {
    fn resolve(&self, name: Name) -> Resolving {
        let network = self.clone();
        Box::pin(async move {
            Ok(Box::new(Self::resolve(&network, name.as_str(), 0).await?.into_iter()) as Addrs)
        })
    }
}
