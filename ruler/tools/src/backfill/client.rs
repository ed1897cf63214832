//! Range queries and remote write.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Context, Result, anyhow};
use clap::ArgMatches;
use prost::Message;
use reqwest::Method;
use serde::Deserialize;
use sextant_alert::rfc3339;
use sextant_client::{Api, ApiError, Expect};
use sextant_model::{Labels, is_stale_nan};
use sextant_promql_eval::Cell;
use sextant_proto::{
    QueryLanguage,
    remote_write::{TimeSeriesV1, WriteRequestV1},
};

use super::{histogram::JsonHistogram, job::Steps};

/// Longer than a query may take by default.
const TIMEOUT: Duration = Duration::from_secs(600);
/// Of a request that the server is too busy for.
const RETRY_TIMEOUT: Duration = Duration::from_secs(120);
/// A write ends with the series that reaches this size.
const WRITE_BYTES: usize = 1 << 20;

pub struct Client {
    reader: Api,
    writer: Api,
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
        let option = |name: &str| matches.try_get_one::<String>(name).ok().flatten().cloned();
        let api = |name| {
            let url = option(name).or_else(|| option("url")).unwrap_or_default();
            let mut api =
                Api::for_command(&url, option, TIMEOUT).map_err(|error| anyhow!("--{name}: {error}"))?;
            api.retry_timeout = RETRY_TIMEOUT;
            anyhow::Ok(api)
        };
        Ok(Self { reader: api("url")?, writer: api("write-url")? })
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
        let path = format!("{prefix}/api/v1/query_range");
        let request = self.reader.request(Method::POST, &path).form(&form);
        let body = match self.reader.call(request, Expect::Json(&["status", "data"])).await {
            Err(ApiError::Status { is_rejection: true, reason, .. }) => {
                return Err(Failure::Rejected(reason));
            }
            body => body.with_context(|| self.reader.shown() + &path)?,
        };
        Ok(points(&body, steps).context("invalid response to a range query")?)
    }

    /// Returns how many samples are beyond the tenant's retention, without staleness markers.
    pub async fn write(&self, series: Vec<TimeSeriesV1>) -> Result<usize> {
        let (mut series, mut expired) = (series.into_iter().peekable(), 0);
        while series.peek().is_some() {
            let (mut request, mut bytes) = (WriteRequestV1::default(), 0);
            while let Some(next) = series.next_if(|_| bytes < WRITE_BYTES) {
                bytes += next.encoded_len();
                request.timeseries.push(next);
            }
            let body = snap::raw::Encoder::new().compress_vec(&request.encode_to_vec())?;
            let times = Vec::from_iter(request.timeseries.iter().flat_map(|series| {
                let floats = series.samples.iter().filter(|s| !is_stale_nan(s.value)).map(|s| s.timestamp);
                floats.chain(series.histograms.iter().map(|h| h.timestamp))
            }));
            let written = self.writer.write_counting_expired("/api/v1/write", body, &times).await;
            expired +=
                written.with_context(|| format!("cannot store the samples at {}", self.writer.shown()))?;
        }
        Ok(expired)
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
