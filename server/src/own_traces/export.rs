//! Sends queued spans to an OTLP endpoint. A failed request is not retried.

use std::{
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use opentelemetry_proto::tonic::{
    collector::trace::v1::ExportTraceServiceRequest,
    common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value::Value},
    resource::v1::Resource,
    trace::v1::{ResourceSpans, ScopeSpans, Span},
};
use prost::Message;
use reqwest::{
    Client, Url,
    header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue},
};
use sextant_client::Tls;
use tokio::sync::mpsc;

use super::SpanCounts;

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);
const BATCH_SPANS: usize = 2048;
/// A parent that is not sampled. A Sextant that receives an export therefore makes no span for it, and exports nothing in turn.
const UNSAMPLED: &str = "00-00000000000000000000000000000001-0000000000000001-00";

pub(super) fn attribute(key: &str, value: Value) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(value) }), ..KeyValue::default() }
}

pub(super) fn text_attribute(key: &str, value: &str) -> KeyValue {
    attribute(key, Value::StringValue(value.to_owned()))
}

pub(super) fn parse_endpoint(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let mut url = url.ok_or("expected a URL that starts with http:// or https://")?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err("credentials belong in tracing.headers, which is kept secret".to_owned());
    }
    if url.path() == "/" {
        url.set_path("/v1/traces");
    }
    Ok(url)
}

/// An error does not quote the text, which is a secret.
pub(super) fn parse_headers(text: &str) -> Result<HeaderMap, String> {
    let header = |item: &str| {
        let (name, value) = item.split_once('=')?;
        let mut value = HeaderValue::from_bytes(value.trim().as_bytes()).ok()?;
        value.set_sensitive(true);
        Some((HeaderName::try_from(name.trim()).ok()?, value))
    };
    let items = (1..).zip(text.split(',')).filter(|(_, item)| !item.trim().is_empty());
    items
        .map(|(n, item)| header(item).ok_or_else(|| format!("item {n} is not a header as name=value")))
        .collect()
}

pub(super) struct Exporter {
    client: Client,
    endpoint: Url,
    resource: Resource,
    counts: Arc<SpanCounts>,
    is_failing: bool,
}

impl Exporter {
    pub(super) fn new(
        endpoint: Url,
        mut headers: HeaderMap,
        role: &str,
        version: &str,
        counts: Arc<SpanCounts>,
    ) -> reqwest::Result<Self> {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
        headers.insert("traceparent", HeaderValue::from_static(UNSAMPLED));
        // The headers must reach no other host.
        let client = sextant_client::builder(&Tls::default()).default_headers(headers).no_proxy();
        let attributes = vec![
            text_attribute("service.name", "sextant"),
            text_attribute("service.version", version),
            text_attribute("host.name", &rustix::system::uname().nodename().to_string_lossy()),
            attribute("process.pid", Value::IntValue(std::process::id().into())),
            text_attribute("sextant.role", role),
        ];
        let resource = Resource { attributes, ..Resource::default() };
        Ok(Self { client: client.timeout(TIMEOUT).build()?, endpoint, resource, counts, is_failing: false })
    }

    /// Exports the queue at intervals, and once more at shutdown.
    pub(super) async fn run(mut self, mut queue: mpsc::Receiver<Span>, shutdown: impl Future<Output = ()>) {
        let (mut shutdown, mut is_last) = (pin!(shutdown), false);
        while !is_last {
            is_last = tokio::time::timeout(INTERVAL, &mut shutdown).await.is_ok();
            for _ in 0..queue.len().div_ceil(BATCH_SPANS) {
                self.send(std::iter::from_fn(|| queue.try_recv().ok()).take(BATCH_SPANS).collect()).await;
                if self.is_failing {
                    break;
                }
            }
        }
    }

    async fn send(&mut self, spans: Vec<Span>) {
        let count = spans.len() as u64;
        let scope =
            Some(InstrumentationScope { name: "sextant".to_owned(), ..InstrumentationScope::default() });
        let resource_spans = vec![ResourceSpans {
            resource: Some(self.resource.clone()),
            scope_spans: vec![ScopeSpans { scope, spans, ..ScopeSpans::default() }],
            ..ResourceSpans::default()
        }];
        let body = ExportTraceServiceRequest { resource_spans }.encode_to_vec();
        let error = match self.client.post(self.endpoint.clone()).body(body).send().await {
            Ok(response) if response.status().is_success() => None,
            Ok(response) => Some(format!("status {}", response.status())),
            Err(error) => Some(format!("{:#}", anyhow::Error::new(error.without_url()))),
        };
        if let Some(error) = error.as_ref().filter(|_| !self.is_failing) {
            tracing::warn!(error, "cannot export own spans to tracing.otlp_endpoint");
        }
        self.is_failing = error.is_some();
        let counter = if self.is_failing { &self.counts.export_failed } else { &self.counts.exported };
        counter.fetch_add(count, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_checked_without_quoting_them() {
        assert_eq!(parse_endpoint("http://a:4318").unwrap().as_str(), "http://a:4318/v1/traces");
        assert_eq!(parse_endpoint("https://a/otlp/v1/traces").unwrap().path(), "/otlp/v1/traces");
        for bad in ["a:4318", "grpc://a", "http://me:secret@a"] {
            assert!(!parse_endpoint(bad).unwrap_err().contains("secret@"), "{bad}");
        }
        assert_eq!(parse_headers("A=1, Authorization = Basic eA==,").unwrap()["authorization"], "Basic eA==");
        for bad in ["a=1,secret", "a=1,b c=secret", "a=1,b=secret\n!"] {
            assert_eq!(parse_headers(bad).unwrap_err(), "item 2 is not a header as name=value");
        }
    }
}
