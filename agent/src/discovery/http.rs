//! `http_sd_configs`: targets that a server lists.

use std::{
    hash::{Hash, Hasher},
    sync::Arc,
    time::Duration,
};

use http::{
    HeaderMap, StatusCode,
    header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE},
};
use sextant_client_config::{Authorization, HttpOptions, TlsConfig};
use sextant_model::{Labels, with_causes};
use url::Url;

use super::{feed::Output, groups};

const BODY_BYTES_MAX: usize = 64 << 20;
/// A request may take the refresh interval, within these bounds.
const TIMEOUT_MIN: Duration = Duration::from_secs(10);
const TIMEOUT_MAX: Duration = Duration::from_secs(300);
const JSON: &str = "application/json";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HttpSd {
    /// Without credentials.
    pub url: Url,
    /// The value of `__meta_url`.
    pub label: String,
    pub authorization: Option<Authorization>,
    pub tls: TlsConfig,
    pub server_name: String,
    pub options: HttpOptions,
    pub follows_redirects: bool,
    pub refresh: Duration,
}

impl Hash for HttpSd {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.url.hash(state);
    }
}

impl HttpSd {
    pub(super) async fn run(self, out: Arc<Output<Vec<Labels>>>) {
        loop {
            out.report(self.fetch().await.map(|targets| out.set(targets)).err());
            tokio::time::sleep(self.refresh).await;
        }
    }

    async fn fetch(&self) -> Result<Vec<Labels>, String> {
        // A new client has the current certificates.
        let tls = self.tls.settings(&self.server_name, &self.tls.read()?).map_err(|e| e.to_string())?;
        let builder = sextant_client::builder(&tls).redirect(self.options.redirects(self.follows_redirects));
        let client = self.options.with_proxy(builder).build().map_err(explain)?;
        let mut headers = HeaderMap::new();
        self.options.add_headers(&mut headers).await?;
        if let Some(authorization) = &self.authorization {
            headers.insert(AUTHORIZATION, authorization.header()?);
        }
        let request = client
            .get(self.url.clone())
            .timeout(self.refresh.clamp(TIMEOUT_MIN, TIMEOUT_MAX))
            .header(ACCEPT, JSON)
            .header("x-prometheus-refresh-interval-seconds", self.refresh.as_secs_f64().to_string())
            .headers(headers);
        let mut response = request.send().await.map_err(explain)?;
        if response.status() == StatusCode::UNAUTHORIZED {
            self.options.forget_token();
        }
        if response.status() != StatusCode::OK {
            return Err(format!("server returned HTTP status {}", response.status()));
        }
        let content_type = response.headers().get(CONTENT_TYPE).and_then(|v| v.to_str().ok()).unwrap_or("");
        if !content_type.split(';').next().is_some_and(|name| name.trim().eq_ignore_ascii_case(JSON)) {
            return Err(format!("unsupported content type {content_type:?}; expected {JSON}"));
        }
        let body = sextant_client::read_body(&mut response, BODY_BYTES_MAX).await.map_err(explain)?;
        if body.len() > BODY_BYTES_MAX {
            return Err(format!("the response is larger than {BODY_BYTES_MAX} bytes"));
        }
        let text = encoding_rs::UTF_8.decode(&body).0;
        groups::targets(groups::from_json(&text)?, "__meta_url", &self.label)
    }
}

fn explain(error: reqwest::Error) -> String {
    let error = error.without_url();
    with_causes(&error.to_string(), &error)
}
