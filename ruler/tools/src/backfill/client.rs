//! Range queries and remote write.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Context, Result, anyhow, ensure};
use clap::ArgMatches;
use prost::Message;
use reqwest::{
    RequestBuilder, StatusCode, Url,
    header::{AUTHORIZATION, CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderValue, RETRY_AFTER},
};
use serde::Deserialize;
use sextant_alert::rfc3339;
use sextant_model::Labels;
use sextant_promql_eval::Cell;
use sextant_proto::{
    QueryLanguage,
    remote_write::{TimeSeriesV1, WriteRequestV1},
};

use super::{histogram::JsonHistogram, job::Steps};

/// Longer than a query may take by default.
const TIMEOUT: Duration = Duration::from_secs(600);
/// Of a request that the server is too busy for.
const ATTEMPTS_MAX: u32 = 6;
const RETRY_WAIT_MAX_S: u64 = 60;
/// A write ends with the series that reaches this size.
const WRITE_BYTES: usize = 1 << 20;

pub struct Client {
    http: reqwest::Client,
    read_url: Url,
    write_url: Url,
}

#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// Another request may succeed.
    #[error("{0}")]
    Rejected(String),
    #[error(transparent)]
    Fatal(#[from] anyhow::Error),
}

#[derive(Deserialize)]
struct Response {
    data: Matrix,
}

#[derive(Deserialize)]
struct Matrix {
    result: Vec<Series>,
}

#[derive(Deserialize)]
struct Series {
    metric: BTreeMap<String, String>,
    #[serde(default)]
    values: Vec<(f64, String)>,
    #[serde(default)]
    histograms: Vec<(f64, JsonHistogram)>,
}

impl Client {
    pub fn new(matches: &ArgMatches) -> Result<Self> {
        let text = |name| matches.get_one::<String>(name);
        let mut headers = HeaderMap::new();
        if let Some(tenant) = text("tenant") {
            headers.insert("X-Scope-OrgID", tenant.parse().context("--tenant")?);
        }
        if let Some(file) = text("token-file") {
            let token = sextant_config::yaml::read(file.as_ref()).with_context(|| file.clone())?;
            let mut value =
                HeaderValue::try_from(format!("Bearer {}", token.trim())).with_context(|| file.clone())?;
            value.set_sensitive(true);
            headers.insert(AUTHORIZATION, value);
        }
        let mut http = reqwest::Client::builder().timeout(TIMEOUT).default_headers(headers);
        if let Some(file) = text("ca-file") {
            let pem = std::fs::read(file).with_context(|| file.clone())?;
            http = http
                .add_root_certificate(reqwest::Certificate::from_pem(&pem).with_context(|| file.clone())?);
        }
        let url = |name| {
            let url =
                Url::parse(text(name).map_or("", String::as_str)).with_context(|| format!("--{name}"))?;
            ensure!(matches!(url.scheme(), "http" | "https"), "--{name} must start with http:// or https://");
            Ok(url)
        };
        let write_url = url(if text("write-url").is_some() { "write-url" } else { "url" })?;
        Ok(Self { http: http.build()?, read_url: url("url")?, write_url })
    }

    /// The points of each series, by the index of their step.
    pub async fn query(
        &self,
        language: QueryLanguage,
        query: &str,
        steps: Steps,
    ) -> Result<Vec<(Labels, Vec<(usize, Cell)>)>, Failure> {
        let [start, end] = [0, steps.count - 1].map(|index| rfc3339(Some(steps.at(index))));
        let step = format!("{}ms", steps.step);
        let form = [("query", query), ("start", &start), ("end", &end), ("step", &step)];
        let prefix = if language == QueryLanguage::LogQl { "/loki" } else { "" };
        let url = join(&self.read_url, &format!("{prefix}/api/v1/query_range"));
        let body = send(self.http.post(url).form(&form)).await?;
        Ok(points(&body, steps).context("invalid response to a range query")?)
    }

    pub async fn write(&self, series: Vec<TimeSeriesV1>) -> Result<()> {
        let mut series = series.into_iter().peekable();
        while series.peek().is_some() {
            let (mut request, mut bytes) = (WriteRequestV1::default(), 0);
            while let Some(next) = series.next_if(|_| bytes < WRITE_BYTES) {
                bytes += next.encoded_len();
                request.timeseries.push(next);
            }
            let body = snap::raw::Encoder::new().compress_vec(&request.encode_to_vec())?;
            let request = self.http.post(join(&self.write_url, "/api/v1/write")).body(body);
            let request =
                request.header(CONTENT_TYPE, "application/x-protobuf").header(CONTENT_ENCODING, "snappy");
            send(request).await.context("cannot store the samples")?;
        }
        Ok(())
    }
}

fn join(base: &Url, path: &str) -> Url {
    let mut url = base.clone();
    url.set_path(&format!("{}{path}", base.path().trim_end_matches('/')));
    url
}

/// Returns the body of a successful response.
async fn send(request: RequestBuilder) -> Result<String, Failure> {
    let mut attempts = 0;
    loop {
        attempts += 1;
        let response = request
            .try_clone()
            .context("the request cannot be repeated")?
            .send()
            .await
            .context("request failed")?;
        let (status, path) = (response.status(), response.url().path().to_owned());
        let wait = response.headers().get(RETRY_AFTER).and_then(|wait| wait.to_str().ok()?.parse().ok());
        let body = response.text().await.context("incomplete response")?;
        if status.is_success() {
            return Ok(body);
        }
        let json: serde_json::Value = serde_json::from_str(&body).unwrap_or_default();
        let reason = json["error"].as_str().unwrap_or(body.trim());
        if matches!(status.as_u16(), 400 | 413 | 422) || json["errorType"] == "timeout" {
            return Err(Failure::Rejected(reason.to_owned()));
        }
        if attempts == ATTEMPTS_MAX || !(status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS)
        {
            return Err(anyhow!("{path}: {status}: {reason}").into());
        }
        tokio::time::sleep(Duration::from_secs(wait.unwrap_or(1u64 << attempts).min(RETRY_WAIT_MAX_S))).await;
    }
}

fn points(body: &str, steps: Steps) -> Result<Vec<(Labels, Vec<(usize, Cell)>)>> {
    let convert = |series: Series| {
        let floats = series.values.iter().map(|(time, value)| Ok((time, Cell::Float(value.parse()?))));
        let histograms = series
            .histograms
            .iter()
            .map(|(time, h)| Ok((time, Cell::Histogram(Arc::new(h.to_histogram()?)))));
        let indexed = |point: Result<(&f64, Cell)>| {
            let (time, cell) = point?;
            let index = steps.index((time * 1000.0).round() as i64);
            Ok((index.with_context(|| format!("{time} is not one of the requested steps"))?, cell))
        };
        Ok((
            Labels::from_pairs(&series.metric)?,
            floats.chain(histograms).map(indexed).collect::<Result<_>>()?,
        ))
    };
    serde_json::from_str::<Response>(body)?.data.result.into_iter().map(convert).collect()
}
